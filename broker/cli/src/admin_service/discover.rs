//! Finds the admin service of the cluster that `--bootstrap` names. The default admin address may
//! belong to another cluster.

use chronik_client::admin::voter_addresses;
use chronik_client::{ClientError, DEFAULT_BOOTSTRAP};
use clap::ArgMatches;
use clap::parser::ValueSource;
use tokio::time::{Instant, sleep};

use super::connect::{AdminArgs, AdminConnection, ELECTION_POLL_INTERVAL, ELECTION_TIMEOUT};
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

/// Repeats a Kafka request that needs the leader of the metadata, until one is elected or the time is up.
async fn ask_broker<T>(
    request: impl AsyncFn() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let deadline = Instant::now() + ELECTION_TIMEOUT;
    loop {
        match request().await {
            Err(why) if why.is_retriable() && Instant::now() < deadline => {
                sleep(ELECTION_POLL_INTERVAL).await;
            }
            outcome => return outcome,
        }
    }
}

/// Refuses `--bootstrap` with the address of another machine beside an `--admin` without an address. The
/// command would go to the admin service on this machine, which may belong to another cluster.
pub(crate) fn check_address(matches: &ArgMatches) -> Result<(), Failure> {
    let Some(("user" | "acl", arguments)) = matches.subcommand() else {
        return Ok(());
    };
    let source = |name: &str| arguments.value_source(name);
    let has_default_admin = source("admin").is_some()
        && arguments.get_one::<String>("admin").is_none()
        && std::env::var_os("CHRONIK_ADMIN").is_none();
    let is_remote = |addresses: &String| {
        let mut addresses = addresses.split(',').map(str::trim);
        addresses.any(|it| {
            !["localhost:", "127.0.0.1:", "[::1]:"]
                .iter()
                .any(|here| it.starts_with(here))
        })
    };
    if source("bootstrap") == Some(ValueSource::CommandLine)
        && has_default_admin
        && arguments.get_one("bootstrap").is_some_and(is_remote)
    {
        return Err(Failure::Usage("--admin does not use --bootstrap: give the address of an admin service, --admin HOST:9391".to_owned()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use chronik_protocol::ErrorCode;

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

    #[test]
    fn the_address_of_another_cluster_is_not_ignored() {
        let check = |arguments: &str| {
            let arguments = arguments.split(' ');
            let matches = crate::command().try_get_matches_from(arguments);
            check_address(&matches.expect("valid")).is_ok()
        };
        assert!(!check("chronik user list --bootstrap prod:9092 --admin"));
        assert!(check("chronik user list --bootstrap prod:9092"));
        assert!(check(
            "chronik acl list --bootstrap prod:9092 --admin prod:9391"
        ));
        assert!(check("chronik topic list --bootstrap prod:9092"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_broker_is_asked_until_it_knows_a_leader_or_the_time_is_up() {
        let second = Duration::from_secs(1);
        for (code, fails_for, waited) in [
            (ErrorCode::NotLeaderOrFollower, second, second),
            (
                ErrorCode::NotLeaderOrFollower,
                second * 60,
                ELECTION_TIMEOUT,
            ),
            (
                ErrorCode::ClusterAuthorizationFailed,
                second,
                Duration::ZERO,
            ),
        ] {
            let started = Instant::now();
            let outcome = ask_broker(async || {
                if started.elapsed() < fails_for {
                    return Err(ClientError::refused("ask", code.code(), None));
                }
                Ok(())
            })
            .await;
            assert_eq!(started.elapsed(), waited);
            assert_eq!(outcome.is_ok(), waited == fails_for);
        }
    }
}
