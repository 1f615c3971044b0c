//! Generates the services that coordinators offer each other.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let builder = chronik_protogen::configure().bytes(".");
    chronik_protogen::compile(builder, "../proto", &["coordinators.proto"])
}
