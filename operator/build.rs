//! Generates the clients of the brokers' services from the broker's `admin.proto` and `mirror.proto`. This
//! works without an installed `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let folder = "../broker/proto";
    let names = ["admin.proto", "mirror.proto"];
    let files = protox::compile(names, [folder])?;
    for name in names {
        println!("cargo:rerun-if-changed={folder}/{name}");
    }
    tonic_prost_build::configure()
        .skip_debug([".chronik.admin.v1.SetUserPasswordRequest"])
        .compile_fds(files)?;
    Ok(())
}
