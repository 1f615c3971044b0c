//! Generates the services of mirrors.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let builder = chronik_protogen::configure().bytes(".");
    chronik_protogen::compile(builder, "../proto", &["mirror.proto", "mirror_peers.proto"])
}
