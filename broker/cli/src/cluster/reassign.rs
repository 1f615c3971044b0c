//! `chronik cluster reassign`: lists, starts, cancels and throttles replica moves. Plans have the
//! format of `kafka-reassign-partitions`.

use std::collections::BTreeSet;
use std::path::PathBuf;

use chronik_client::units::{format_size, parse_size};
use clap::{Args, Subcommand};
use serde::{Deserialize, Serialize};
use tonic::Status;

use super::args::PartitionArg;
use super::failover::{self, describe, has_leader};
use super::partition_results::print_partition_results;
use super::voters::RaftGroupStatus;
use crate::admin_service::{AdminConnection, send_command};
use crate::args::parse_file;
use crate::output::{ActionResult, Output, join_ids};
use crate::replica_moves::warn_of_fenced_targets;
use crate::{Failure, exit};
use chronik_server::admin::proto::{
    DescribeClusterResponse, ListReassignmentsRequest, ReassignPartitionsRequest, Reassignment,
    SetThrottleRequest, Target,
};

#[derive(Debug, Args)]
pub(super) struct ReassignArgs {
    #[command(subcommand)]
    command: Option<ReassignCommand>,
}

#[derive(Debug, Subcommand)]
enum ReassignCommand {
    /// List the replica moves in progress
    List,
    /// Start the moves of a plan
    Start(StartArgs),
    /// Cancel moves and restore the replicas from before them
    Cancel(CancelArgs),
    /// Limit the rate at which each node sends data to replicas that are being added
    Throttle(ThrottleArgs),
}

#[derive(Debug, Args)]
struct StartArgs {
    /// Plan in the format of kafka-reassign-partitions:
    /// {"partitions":[{"topic":"t","partition":0,"replicas":[1,2]}]}
    #[arg(value_name = "FILE")]
    plan: PathBuf,
    /// Only check the plan
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Args)]
struct CancelArgs {
    /// Topics or partitions (default: all moves in progress)
    #[arg(value_name = "TOPIC[:PARTITION]")]
    partitions: Vec<PartitionArg>,
}

#[derive(Debug, Args)]
struct ThrottleArgs {
    /// Bytes per second, such as 50MiB, or none for no limit
    #[arg(value_name = "BYTES", value_parser = parse_rate_limit)]
    rate: RateLimit,
}

/// Bytes per second; `None` for no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct RateLimit(Option<u64>);

fn parse_rate_limit(text: &str) -> Result<RateLimit, String> {
    match text {
        "none" => Ok(RateLimit(None)),
        _ => match parse_size(text) {
            Ok(rate) if rate > 0 => Ok(RateLimit(Some(rate))),
            _ => Err("must be a number of bytes above 0, such as 50MiB, or none".to_owned()),
        },
    }
}

pub(super) async fn run(
    args: ReassignArgs,
    connection: &AdminConnection,
    out: Output,
) -> Result<(), Failure> {
    match args.command.unwrap_or(ReassignCommand::List) {
        ReassignCommand::List => show(connection, out).await,
        ReassignCommand::Start(args) => start(&args, connection, out).await,
        ReassignCommand::Cancel(args) => cancel(&args.partitions, connection, out).await,
        ReassignCommand::Throttle(ThrottleArgs {
            rate: RateLimit(bytes_per_second),
        }) => {
            let request = SetThrottleRequest {
                bytes_per_second,
                ..Default::default()
            };
            send_command(connection.client.clone().set_throttle(request)).await?;
            let limit = bytes_per_second.map_or_else(
                || "none".to_owned(),
                |rate| format!("{}/s", format_size(rate)),
            );
            out.print_results(&[ActionResult::new("changed", "throttle", limit)])
        }
    }
}

/// Checks a plan, and starts its moves if all of them are valid.
async fn start(args: &StartArgs, connection: &AdminConnection, out: Output) -> Result<(), Failure> {
    let targets = parse_file(&args.plan, parse_plan)?;
    let mut client = connection.client.clone();
    let cluster = describe(connection).await?;
    let fenced = cluster
        .nodes
        .iter()
        .filter(|node| node.fenced)
        .map(|node| node.id)
        .collect();
    warn_of_fenced_targets(
        targets
            .iter()
            .flat_map(|target| target.replicas.iter().copied()),
        &fenced,
    );
    let check = ReassignPartitionsRequest {
        targets,
        validate_only: true,
        ..Default::default()
    };
    let checked = send_command(client.reassign_partitions(check.clone())).await?;
    if args.dry_run
        || checked
            .results
            .iter()
            .any(|result| !result.error.is_empty())
    {
        return print_partition_results(
            out,
            &checked.results,
            if args.dry_run {
                "valid"
            } else {
                "valid, not started"
            },
        );
    }
    let start = ReassignPartitionsRequest {
        validate_only: false,
        ..check
    };
    print_partition_results(
        out,
        &send_command(client.reassign_partitions(start))
            .await?
            .results,
        "started",
    )
}

/// A replica move in the output.
#[derive(Serialize)]
pub(super) struct MoveRow {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    adding: Vec<i32>,
    removing: Vec<i32>,
    bytes_left: Option<u64>,
}

impl From<Reassignment> for MoveRow {
    fn from(it: Reassignment) -> Self {
        Self {
            topic: it.topic,
            partition: it.partition,
            replicas: it.replicas,
            adding: it.adding,
            removing: it.removing,
            bytes_left: it.bytes_left,
        }
    }
}

/// The replica moves in progress.
pub(super) async fn list_moves(connection: &AdminConnection) -> Result<Vec<Reassignment>, Status> {
    let answer = connection
        .client
        .clone()
        .list_reassignments(ListReassignmentsRequest::default())
        .await?;
    Ok(answer.into_inner().reassignments)
}

impl MoveRow {
    pub(super) const HEADINGS: [&str; 6] = [
        "TOPIC",
        "PARTITION",
        "REPLICAS",
        "ADDING",
        "REMOVING",
        "LEFT",
    ];

    pub(super) fn cells(&self) -> Vec<String> {
        vec![
            self.topic.clone(),
            self.partition.to_string(),
            join_ids(&self.replicas),
            join_ids(&self.adding),
            join_ids(&self.removing),
            self.bytes_left.map_or_else(|| "?".to_owned(), format_size),
        ]
    }
}

/// The moves in progress, and the cluster as the same node knows it.
pub(super) async fn fetch(
    connection: &AdminConnection,
) -> Result<(Vec<Reassignment>, DescribeClusterResponse), Failure> {
    let query = async |node: &AdminConnection| Ok((list_moves(node).await?, describe(node).await?));
    failover::read(connection, query, |(_, cluster)| has_leader(cluster)).await
}

async fn show(connection: &AdminConnection, out: Output) -> Result<(), Failure> {
    let (moves, cluster) = fetch(connection).await?;
    let rows: Vec<MoveRow> = moves.into_iter().map(MoveRow::from).collect();
    out.print_table(&MoveRow::HEADINGS, &rows, MoveRow::cells)?;
    RaftGroupStatus::from(cluster.raft.unwrap_or_default())
        .require_leader(connection)
        .await
}

async fn cancel(
    selected: &[PartitionArg],
    connection: &AdminConnection,
    out: Output,
) -> Result<(), Failure> {
    let all = list_moves(connection).await?;
    if let Some(unmoved) = selected
        .iter()
        .find(|arg| !all.iter().any(|it| arg.matches(it)))
    {
        return Err(Failure::Failed(format!(
            "{unmoved} is not being reassigned; see: chronik cluster reassign{}",
            connection.admin_flag()
        )));
    }
    let targets = all
        .into_iter()
        .filter(|it| is_selected(selected, it))
        .map(|it| Target {
            topic: it.topic,
            partition: it.partition,
            ..Default::default()
        });
    let request = ReassignPartitionsRequest {
        targets: targets.collect(),
        ..Default::default()
    };
    let answer = send_command(connection.client.clone().reassign_partitions(request)).await?;
    print_partition_results(out, &answer.results, "cancelled")
}

/// Whether a move is selected by the arguments. Without arguments, all moves are.
fn is_selected(selected: &[PartitionArg], it: &Reassignment) -> bool {
    selected.is_empty() || selected.iter().any(|arg| arg.matches(it))
}

impl PartitionArg {
    fn matches(&self, it: &Reassignment) -> bool {
        self.topic == it.topic && self.partition.is_none_or(|number| number == it.partition)
    }
}

/// A plan in the format of `kafka-reassign-partitions`. Its other fields are ignored.
#[derive(Deserialize)]
struct ReassignmentPlan {
    partitions: Vec<PlannedPartition>,
}

#[derive(Deserialize)]
struct PlannedPartition {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    log_dirs: Option<Vec<String>>,
}

fn parse_plan(plan: &str) -> Result<Vec<Target>, String> {
    let plan: ReassignmentPlan = serde_json::from_str(plan).map_err(|why| why.to_string())?;
    let mut seen = BTreeSet::new();
    let target = |planned: PlannedPartition| {
        let PlannedPartition {
            topic,
            partition,
            replicas,
            log_dirs,
        } = planned;
        if log_dirs.iter().flatten().any(|dir| dir != "any") {
            exit::note(&format!(
                "the log_dirs of {topic}:{partition} are ignored; see: chronik broker move-replica"
            ));
        }
        if replicas.is_empty() {
            return Err(format!(
                "{topic}:{partition} has an empty list of replicas (to cancel a move: chronik cluster reassign cancel)"
            ));
        }
        if !seen.insert((topic.clone(), partition)) {
            return Err(format!("{topic}:{partition} is named twice"));
        }
        Ok(Target {
            topic,
            partition,
            replicas,
            ..Default::default()
        })
    };
    plan.partitions.into_iter().map(target).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_is_read_as_kafkas_tool_writes_it() {
        let plan = r#"{"version":1,"partitions":[{"topic":"t","partition":1,"replicas":[2,0],"log_dirs":["any","any"]}]}"#;
        let expected = Target {
            topic: "t".to_owned(),
            partition: 1,
            replicas: vec![2, 0],
            ..Default::default()
        };
        assert_eq!(parse_plan(plan), Ok(vec![expected]));
        assert!(
            parse_plan(r#"{"partitions":[{"topic":"t","partition":1,"replicas":[]}]}"#).is_err()
        );
        assert!(parse_plan("{}").is_err());
        let twice = r#"{"partitions":[{"topic":"t","partition":1,"replicas":[0]},{"topic":"t","partition":1,"replicas":[1]}]}"#;
        assert_eq!(parse_plan(twice), Err("t:1 is named twice".to_owned()));
    }

    #[test]
    fn cancel_selects_the_given_partitions_or_all() {
        let it = Reassignment {
            topic: "t".to_owned(),
            partition: 1,
            ..Default::default()
        };
        let args = |text: &str| vec![text.parse::<PartitionArg>().expect("valid")];
        assert!(is_selected(&[], &it) && is_selected(&args("t"), &it));
        assert!(is_selected(&args("t:1"), &it));
        assert!(!is_selected(&args("t:0"), &it) && !is_selected(&args("other"), &it));
    }

    #[test]
    fn a_rate_limit_is_a_positive_number_or_none() {
        assert_eq!(parse_rate_limit("none"), Ok(RateLimit(None)));
        assert_eq!(parse_rate_limit("5"), Ok(RateLimit(Some(5))));
        assert!(parse_rate_limit("0").is_err() && parse_rate_limit("fast").is_err());
    }
}
