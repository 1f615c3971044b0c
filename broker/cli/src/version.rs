//! `chronik version`: the version and the platform that the binary was built for.

use serde::Serialize;

use super::Failure;
use super::args::GlobalArgs;

#[derive(Serialize)]
struct VersionInfo {
    version: &'static str,
    target: String,
}

pub(super) fn run(global: &GlobalArgs) -> Result<(), Failure> {
    let info = VersionInfo {
        version: env!("CARGO_PKG_VERSION"),
        target: format!("{}-{}", std::env::consts::ARCH, std::env::consts::OS),
    };
    global.stdout().print(&info, |info| {
        format!("chronik {} ({})\n", info.version, info.target)
    })
}
