//! Generates the admin service, and those that consoles and replicas use between nodes.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let builder = chronik_protogen::configure().bytes(".");
    chronik_protogen::compile(
        builder,
        "../proto",
        &["admin.proto", "console.proto", "replicas.proto"],
    )
}
