//! Generates the clients of the brokers' services.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let builder = chronik_protogen::configure().build_server(false);
    chronik_protogen::compile(builder, "../broker/proto", &["admin.proto", "mirror.proto"])
}
