//! Compiles the protobuf definitions of the admin service and of the console without an installed `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let names = ["admin.proto", "console.proto"];
    for name in names {
        println!("cargo:rerun-if-changed=../proto/{name}");
    }
    tonic_prost_build::configure()
        .bytes(".")
        .skip_debug([".chronik.admin.v1.SetUserPasswordRequest"])
        .compile_fds(protox::compile(names, ["../proto"])?)?;
    Ok(())
}
