//! Generates the messages and services of the metadata plane.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let builder = chronik_protogen::configure().bytes(".");
    chronik_protogen::compile(
        builder,
        "proto",
        &["metadata.proto", "peers.proto", "raft.proto"],
    )
}
