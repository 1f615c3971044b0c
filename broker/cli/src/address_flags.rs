//! The address flags that a suggested command needs to reach the same cluster as the command that
//! suggests it.

use std::path::Path;

use chronik_client::DEFAULT_BOOTSTRAP;

/// The admin address of a node on this machine with default settings.
pub(super) const DEFAULT_ADMIN_ADDRESS: &str = "localhost:9391";

/// The address flags of the command that was run. A flag is empty if commands use that address
/// without it.
#[derive(Debug, Default)]
pub(super) struct AddressFlags {
    /// ` --bootstrap HOST:PORT --command-config FILE`
    pub(super) bootstrap: String,
    /// ` --admin HOST:PORT`
    pub(super) admin: String,
}

pub(super) fn bootstrap_flag(address: &str) -> String {
    flag(
        "--bootstrap",
        address,
        DEFAULT_BOOTSTRAP,
        "CHRONIK_BOOTSTRAP",
    )
}

pub(super) fn command_config_flag(path: Option<&Path>) -> String {
    let path = path.map_or_default(Path::to_string_lossy);
    flag("--command-config", &path, "", "CHRONIK_COMMAND_CONFIG")
}

pub(super) fn admin_flag(address: &str) -> String {
    flag("--admin", address, DEFAULT_ADMIN_ADDRESS, "CHRONIK_ADMIN")
}

/// The flag with a leading space; empty if the address is the default or is set in the environment.
fn flag(name: &str, address: &str, default: &str, variable: &str) -> String {
    if address == default || std::env::var(variable).is_ok_and(|value| value == address) {
        return String::new();
    }
    format!(" {name} {address}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_address_that_is_not_the_default_needs_a_flag() {
        assert_eq!(bootstrap_flag(DEFAULT_BOOTSTRAP), "");
        assert_eq!(bootstrap_flag("h:1"), " --bootstrap h:1");
        assert_eq!(admin_flag(DEFAULT_ADMIN_ADDRESS), "");
        assert_eq!(admin_flag("h:2"), " --admin h:2");
    }
}
