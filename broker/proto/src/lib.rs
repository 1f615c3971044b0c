//! Generates Rust from the `.proto` files of this directory, without an installed `protoc`. Build
//! scripts call it.

use std::collections::BTreeSet;
use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

pub use tonic_prost_build::{Builder, configure};

/// Compiles the files `names` of `directory` into `OUT_DIR`, for `tonic::include_proto!`.
///
/// Services are implemented with plain `async fn`, without `#[async_trait]`.
pub fn compile(builder: Builder, directory: &str, names: &[&str]) -> Result<(), Box<dyn Error>> {
    let files = protox::compile(names, [directory])?;
    let mut packages = BTreeSet::new();
    for file in &files.file {
        println!("cargo:rerun-if-changed={directory}/{}", file.name());
        packages.insert(file.package().to_owned());
    }
    builder
        .skip_debug([".chronik.admin.v1.SetUserPasswordRequest"])
        .compile_fds(files)?;
    let out_dir = PathBuf::from(env::var("OUT_DIR")?);
    for package in packages {
        let path = out_dir.join(format!("{package}.rs"));
        fs::write(&path, without_async_trait(&fs::read_to_string(&path)?))?;
    }
    Ok(())
}

/// Rewrites the traits of services so that their methods return `impl Future + Send`.
///
/// `#[async_trait]` gives each method bounds on its lifetimes. With those, rustc does not reuse its
/// proofs that types are `Send`, and goes through all types of a node again: about a second for each
/// rpc, in every build and check (rust-lang/rust#87012).
fn without_async_trait(generated: &str) -> String {
    let mut code = String::new();
    let mut rest = generated;
    while let Some((before, service)) = rest.split_once("#[async_trait]") {
        let service = service.trim_start();
        let end = service.find("\n    }").unwrap_or(service.len());
        code.push_str(before);
        let mut is_in_signature = false;
        for line in service[..end].split_inclusive('\n') {
            is_in_signature |= line.trim_start().starts_with("async fn ");
            if is_in_signature {
                is_in_signature = !line.contains(';');
                let line = line
                    .replacen("async fn ", "fn ", 1)
                    .replacen(") -> ", ") -> impl std::future::Future<Output = ", 1)
                    .replacen(';', "> + std::marker::Send;", 1);
                code.push_str(&line);
            } else {
                code.push_str(line);
            }
        }
        rest = &service[end..];
    }
    code + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_methods_of_a_service_are_rewritten() {
        let generated = "
    #[async_trait]
    pub trait Admin {
        type WatchStream: Stream;
        /// Waits; see async fn watch() -> x.
        async fn watch(
            &self,
        ) -> Result<
            Self::WatchStream,
        >;
        async fn ping(&self) -> Result<()>;
    }
    pub async fn connect() -> Client;
";
        let expected = "
    pub trait Admin {
        type WatchStream: Stream;
        /// Waits; see async fn watch() -> x.
        fn watch(
            &self,
        ) -> impl std::future::Future<Output = Result<
            Self::WatchStream,
        >> + std::marker::Send;
        fn ping(&self) -> impl std::future::Future<Output = Result<()>> + std::marker::Send;
    }
    pub async fn connect() -> Client;
";
        assert_eq!(without_async_trait(generated), expected);
    }
}
