//! `chronik cluster`: shows and administers the cluster through the gRPC port of any node.

mod accept_loss;
mod clocks;
mod connect;
mod damage;
mod discover;
mod drain;
mod elect;
mod failover;
mod maintenance;
mod nodes;
mod object_storage;
mod reassign;
mod rebalance;
mod rebuild;
mod scrub;
mod status;
mod upgrade;
mod voters;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Subcommand};
pub(super) use connect::{
    AdminArgs, AdminConnection, MirrorsServiceClient, RECONNECT_TIMEOUT, send_command,
};
pub(super) use discover::AdminSource;
pub(super) use drain::format_bytes;
pub(super) use failover::is_interrupted;
pub(super) use upgrade::upgrade_cluster;

use super::Failure;
use super::args::GlobalArgs;
use super::output::Output;
use chronik_server::admin::proto::{Partition, PartitionResult};

#[derive(Debug, Args)]
pub(super) struct ClusterArgs {
    #[command(flatten)]
    admin: AdminArgs,
    #[arg(skip)]
    pub(super) admin_source: AdminSource,
    #[command(subcommand)]
    command: ClusterCommand,
}

impl ClusterArgs {
    /// The `--admin` flag that a suggested command needs to reach the same cluster.
    pub(super) fn admin_flag(&self) -> String {
        self.admin.admin_flag()
    }
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    /// Show the nodes, the metadata's Raft group, unhealthy and damaged partitions, backups, mirrors, drains and replica moves
    Status,
    /// List the nodes
    Nodes,
    /// Move all replicas away from a node and assign no new ones to it
    Drain(drain::DrainArgs),
    /// Cancel a drain; replicas that have already moved do not move back
    Undrain(nodes::NodeArgs),
    /// Move a fair share of replicas and leaders to new or empty nodes
    Fill(nodes::FillArgs),
    /// Move leaders and replicas until the nodes' disk use, traffic and leaders are even
    Rebalance(rebalance::RebalanceArgs),
    /// Remove a node from the cluster; it must be stopped and hold no replicas
    Remove(nodes::NodeArgs),
    /// Check whether a node can be stopped now, or should wait for other replicas or voters (exit
    /// code 1); partitions without another replica become unavailable in any case, and are listed
    CanStop(nodes::NodeArgs),
    /// Keep clients from waiting for a node while you work on it, without moving its replicas
    #[command(subcommand)]
    Maintenance(maintenance::MaintenanceCommand),
    /// List, start, cancel or throttle replica moves
    Reassign(reassign::ReassignArgs),
    /// Move leadership back to the preferred leaders, or force an unclean election
    Elect(elect::ElectArgs),
    /// Check all logs of running nodes for damage now; exit code 1 if any is left after the repairs
    Scrub(scrub::ScrubArgs),
    /// Give up the records of damaged partitions that have no intact copy, so that consumers can pass them
    AcceptLoss(accept_loss::AcceptLossArgs),
    /// Show the metadata's Raft group, or change its voters and leader
    Voters(voters::VotersArgs),
    /// Enable what a new release adds, once all nodes run it; they can't return to the earlier release
    /// afterwards
    Upgrade,
}

/// Refuses `--bootstrap` with the address of another machine beside an `--admin` without an address. The
/// command would go to the admin service on this machine, which may belong to another cluster.
pub(super) fn check_address(matches: &ArgMatches) -> Result<(), Failure> {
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

pub(super) async fn run(args: ClusterArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let connection = args.admin_source.connect(&args.admin, global).await?;
    let out = global.stdout();
    match args.command {
        ClusterCommand::Status => status::show(&connection, out).await,
        ClusterCommand::Nodes => nodes::list(&connection, out).await,
        ClusterCommand::Drain(args) => drain::run(&args, &connection, out).await,
        ClusterCommand::Undrain(args) => nodes::undrain(args, &connection, out).await,
        ClusterCommand::Fill(args) => nodes::fill(args, &connection, out).await,
        ClusterCommand::Rebalance(args) => rebalance::run(&args, &connection, global).await,
        ClusterCommand::Remove(args) => nodes::remove(args, &connection, out).await,
        ClusterCommand::CanStop(args) => nodes::can_stop(args, &connection, out).await,
        ClusterCommand::Maintenance(command) => maintenance::run(command, &connection, out).await,
        ClusterCommand::Reassign(args) => reassign::run(args, &connection, out).await,
        ClusterCommand::Elect(args) => elect::run(&args, &connection, out).await,
        ClusterCommand::Scrub(args) => scrub::run(&args, &connection, out).await,
        ClusterCommand::AcceptLoss(args) => accept_loss::run(&args, &connection, out).await,
        ClusterCommand::Upgrade => upgrade::run(&connection, out).await,
        ClusterCommand::Voters(args) => voters::run(args, &connection, out).await,
    }
}

/// A topic or one of its partitions, as an argument: `TOPIC` or `TOPIC:PARTITION`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct PartitionArg {
    topic: String,
    partition: Option<i32>,
}

impl PartitionArg {
    /// For a command that takes no whole topic.
    fn to_partition(&self) -> Result<Partition, Failure> {
        let topic = self.topic.clone();
        match self.partition {
            Some(partition) => Ok(Partition { topic, partition }),
            None => Err(Failure::Usage(format!(
                "{topic}: the partition is missing, as in {topic}:0"
            ))),
        }
    }
}

impl std::fmt::Display for PartitionArg {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.partition {
            None => f.write_str(&self.topic),
            Some(partition) => write!(f, "{}:{partition}", self.topic),
        }
    }
}

impl std::str::FromStr for PartitionArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (topic, partition) = match text.rsplit_once(':') {
            None => (text, None),
            Some((topic, number)) => {
                let partition = number.parse::<i32>().ok().filter(|number| *number >= 0);
                (
                    topic,
                    Some(partition.ok_or("must be TOPIC or TOPIC:PARTITION")?),
                )
            }
        };
        if topic.is_empty() {
            return Err("must be TOPIC or TOPIC:PARTITION".to_owned());
        }
        Ok(Self {
            topic: topic.to_owned(),
            partition,
        })
    }
}

/// Prints the result of each partition: `success`, or why it was refused. Fails if any was refused.
fn print_partition_results(
    out: Output,
    results: &[PartitionResult],
    success: &str,
) -> Result<(), Failure> {
    #[derive(serde::Serialize)]
    struct Row<'a> {
        topic: &'a str,
        partition: i32,
        error: Option<&'a str>,
    }
    let rows = results.iter().map(|result| Row {
        topic: &result.topic,
        partition: result.partition,
        error: (!result.error.is_empty()).then_some(result.error.as_str()),
    });
    let rows: Vec<Row<'_>> = rows.collect();
    if rows.is_empty() {
        return out.print(&rows, |_| "there was nothing to do\n".to_owned());
    }
    out.print_table(&["TOPIC", "PARTITION", "RESULT"], &rows, |row| {
        vec![
            row.topic.to_owned(),
            row.partition.to_string(),
            row.error.unwrap_or(success).to_owned(),
        ]
    })?;
    let refused = rows.iter().filter(|row| row.error.is_some()).count();
    if refused > 0 {
        return Err(Failure::Failed(format!(
            "{refused} of {} partitions were refused",
            rows.len()
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_written_as_topic_and_number() {
        let parsed = |topic: &str, partition| {
            Ok(PartitionArg {
                topic: topic.to_owned(),
                partition,
            })
        };
        assert_eq!("t".parse(), parsed("t", None));
        assert_eq!("a.b-c:12".parse(), parsed("a.b-c", Some(12)));
        for wrong in ["", ":1", "t:", "t:x", "t:-1"] {
            assert!(wrong.parse::<PartitionArg>().is_err(), "{wrong}");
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
}
