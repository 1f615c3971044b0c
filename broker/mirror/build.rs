//! Compiles the protobuf definition of the mirrors' services without an installed `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let names = ["mirror.proto", "mirror_peers.proto"];
    for name in names {
        println!("cargo:rerun-if-changed=../proto/{name}");
    }
    tonic_prost_build::configure()
        .bytes(".")
        .compile_fds(protox::compile(names, ["../proto"])?)?;
    Ok(())
}
