//! Finds the admin service of the cluster that `--bootstrap` names. The default admin address may
//! belong to another cluster.

use chronik_client::DEFAULT_BOOTSTRAP;
use chronik_client::admin::voter_addresses;
use clap::ArgMatches;
use clap::parser::ValueSource;

use super::AdminArgs;
use super::connect::AdminConnection;
use super::failover::ask_broker;
use crate::address_flags::DEFAULT_ADMIN_ADDRESS;
use crate::args::GlobalArgs;
use crate::{Failure, exit};

/// Where a command gets its admin addresses from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum AdminSource {
    /// `--admin`, its variable, or its default.
    #[default]
    Admin,
    /// The cluster at `--bootstrap`.
    Bootstrap,
    /// The same, but the default applies if that cluster or its admin service does not answer:
    /// `CHRONIK_BOOTSTRAP` may have been set for other commands, and both default addresses usually
    /// belong to one node.
    BootstrapOrDefault,
}

impl AdminSource {
    /// `arguments` are those of a command with [`AdminArgs`].
    pub(crate) fn of(arguments: &ArgMatches) -> Self {
        let has_admin = arguments.value_source("admin") != Some(ValueSource::DefaultValue);
        let bootstrap = arguments.get_one::<String>("bootstrap");
        let is_default = bootstrap.is_none_or(|it| it == DEFAULT_BOOTSTRAP);
        match arguments.value_source("bootstrap") {
            _ if has_admin => Self::Admin,
            None | Some(ValueSource::DefaultValue) => Self::Admin,
            Some(ValueSource::CommandLine) if !is_default => Self::Bootstrap,
            Some(_) => Self::BootstrapOrDefault,
        }
    }

    /// Connects to an admin service from this source, with the credentials of `admin`.
    pub(crate) async fn connect(
        self,
        admin: &AdminArgs,
        global: &GlobalArgs,
    ) -> Result<AdminConnection, Failure> {
        if self == Self::Admin {
            return admin.connect().await;
        }
        let voters = async {
            let client = global.connect().await?;
            Ok::<_, Failure>(ask_broker(async || voter_addresses(&client).await).await?)
        };
        let connect = |addresses: String| async move { admin.at(&addresses).connect().await };
        self.connect_to_voters(voters.await, connect).await
    }

    /// The voters' own addresses may be unreachable from here, for example if they run in containers.
    async fn connect_to_voters<T, F: Future<Output = Result<T, Failure>>>(
        self,
        voters: Result<Vec<String>, Failure>,
        connect: impl Fn(String) -> F,
    ) -> Result<T, Failure> {
        let connected = match voters {
            Ok(addresses) => connect(addresses.join(",")).await,
            Err(why) => Err(Failure::Failed(format!(
                "can't find the admin service through the bootstrap address: {why}; give its address instead: --admin HOST:9391"
            ))),
        };
        match connected {
            Err(why) if self == Self::BootstrapOrDefault => {
                exit::note(&format!(
                    "using {DEFAULT_ADMIN_ADDRESS}, not the cluster at the bootstrap address: {why}"
                ));
                connect(DEFAULT_ADMIN_ADDRESS.to_owned()).await
            }
            connected => connected,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_one_source_falls_back_to_the_default_address() {
        use AdminSource::{Bootstrap, BootstrapOrDefault};
        let connect = |addresses: String| {
            std::future::ready(if addresses == "container:9391" {
                Err(Failure::Failed("unreachable".to_owned()))
            } else {
                Ok(addresses)
            })
        };
        let default = Some(DEFAULT_ADMIN_ADDRESS);
        for (source, voter, expected) in [
            (Bootstrap, Some("prod:9391"), Some("prod:9391")),
            (Bootstrap, Some("container:9391"), None),
            (Bootstrap, None, None),
            (BootstrapOrDefault, Some("prod:9391"), Some("prod:9391")),
            (BootstrapOrDefault, Some("container:9391"), default),
            (BootstrapOrDefault, None, default),
        ] {
            let voters = voter
                .map(|address| vec![address.to_owned()])
                .ok_or_else(|| Failure::Failed("no answer".to_owned()));
            let used = source.connect_to_voters(voters, connect).await.ok();
            assert_eq!(used.as_deref(), expected, "{source:?}, {voter:?}");
        }
    }

    #[test]
    fn a_given_bootstrap_address_is_used_unless_there_is_an_admin_address() {
        for (arguments, source) in [
            ("cluster status", AdminSource::Admin),
            (
                "cluster status --bootstrap localhost:9092",
                AdminSource::BootstrapOrDefault,
            ),
            (
                "cluster elect --bootstrap localhost:19092",
                AdminSource::Bootstrap,
            ),
            (
                "--bootstrap prod:9092 cluster drain 2",
                AdminSource::Bootstrap,
            ),
            (
                "cluster reassign list --bootstrap prod:9092",
                AdminSource::Bootstrap,
            ),
            (
                "cluster nodes --bootstrap prod:9092 --admin prod:9391",
                AdminSource::Admin,
            ),
        ] {
            let words = std::iter::once("chronik").chain(arguments.split(' '));
            let matches = crate::command().try_get_matches_from(words).expect("valid");
            let cluster = matches.subcommand_matches("cluster").expect("it is given");
            assert_eq!(AdminSource::of(cluster), source, "{arguments}");
        }
    }
}
