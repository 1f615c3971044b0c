//! Compiles the protobuf definitions of the metadata plane without an installed `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let names = ["metadata.proto", "peers.proto", "raft.proto"];
    for name in names {
        println!("cargo:rerun-if-changed=proto/{name}");
    }
    tonic_prost_build::configure()
        .bytes(".")
        .compile_fds(protox::compile(names, ["proto"])?)?;
    Ok(())
}
