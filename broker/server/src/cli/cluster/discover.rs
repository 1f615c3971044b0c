//! Finds the admin service of the cluster that `--bootstrap` names. The default admin address may
//! belong to another cluster.

use chronik_client::DEFAULT_BOOTSTRAP;
use chronik_client::admin::voter_addresses;
use clap::ArgMatches;
use clap::parser::ValueSource;

use super::AdminArgs;
use crate::cli::address_flags::DEFAULT_ADMIN_ADDRESS;
use crate::cli::args::GlobalArgs;
use crate::cli::{Failure, exit};

/// Where a command gets its admin addresses from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::cli) enum AdminSource {
    /// `--admin`, its variable, or its default.
    #[default]
    Admin,
    /// The cluster at `--bootstrap`.
    BootstrapFlag,
    /// The cluster at `CHRONIK_BOOTSTRAP`. The variable may have been set for other commands, so the
    /// default still applies if that cluster does not answer.
    BootstrapVariable,
}

impl AdminSource {
    /// `arguments` are those of `chronik cluster`.
    pub(in crate::cli) fn of(arguments: &ArgMatches) -> Self {
        let has_admin = arguments.value_source("admin") != Some(ValueSource::DefaultValue);
        let bootstrap = arguments.get_one::<String>("bootstrap");
        if has_admin || bootstrap.is_none_or(|it| it == DEFAULT_BOOTSTRAP) {
            Self::Admin
        } else if arguments.value_source("bootstrap") == Some(ValueSource::CommandLine) {
            Self::BootstrapFlag
        } else {
            Self::BootstrapVariable
        }
    }

    /// `admin` with the addresses from this source.
    pub(super) async fn resolve(
        self,
        admin: AdminArgs,
        global: &GlobalArgs,
    ) -> Result<AdminArgs, Failure> {
        if self == Self::Admin {
            return Ok(admin);
        }
        let found = async { Ok::<_, Failure>(voter_addresses(&global.connect().await?).await?) };
        match found.await {
            Ok(addresses) => Ok(admin.at(&addresses.join(","))),
            Err(why) if self == Self::BootstrapVariable => {
                exit::note(&format!(
                    "using {DEFAULT_ADMIN_ADDRESS}, because the admin service can't be found through CHRONIK_BOOTSTRAP: {why}"
                ));
                Ok(admin)
            }
            Err(why) => Err(Failure::Failed(format!(
                "can't find the admin service through --bootstrap: {why}; give its address instead: --admin HOST:9391"
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_bootstrap_address_is_used_unless_there_is_an_admin_address() {
        for (arguments, source) in [
            ("cluster status", AdminSource::Admin),
            (
                "cluster status --bootstrap localhost:9092",
                AdminSource::Admin,
            ),
            (
                "cluster elect --bootstrap localhost:19092",
                AdminSource::BootstrapFlag,
            ),
            (
                "--bootstrap prod:9092 cluster drain 2",
                AdminSource::BootstrapFlag,
            ),
            (
                "cluster reassign list --bootstrap prod:9092",
                AdminSource::BootstrapFlag,
            ),
            (
                "cluster nodes --bootstrap prod:9092 --admin prod:9391",
                AdminSource::Admin,
            ),
        ] {
            let words = std::iter::once("chronik").chain(arguments.split(' '));
            let matches = crate::cli::command()
                .try_get_matches_from(words)
                .expect("valid");
            let cluster = matches.subcommand_matches("cluster").expect("it is given");
            assert_eq!(AdminSource::of(cluster), source, "{arguments}");
        }
    }
}
