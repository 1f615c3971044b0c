//! Generates the client of the brokers' admin service from the broker's `admin.proto`. This works
//! without an installed `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let folder = "../broker/proto";
    let files = protox::compile(["admin.proto"], [folder])?;
    println!("cargo:rerun-if-changed={folder}/admin.proto");
    tonic_prost_build::configure()
        .skip_debug([".chronik.admin.v1.SetUserPasswordRequest"])
        .compile_fds(files)?;
    Ok(())
}
