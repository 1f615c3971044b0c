//! `chronik cluster rebalance`: balances the load of the nodes, and shows the progress.

mod report;

use std::time::{Duration, Instant};

use chronik_client::units::parse_size;
use clap::Args;
pub(super) use report::RebalanceRow;
use report::Report;
use tonic::{Code, Response, Status};

use crate::Failure;
use crate::admin_service::{AdminConnection, RECONNECT_TIMEOUT};
use crate::args::GlobalArgs;
use crate::output::OutputFormat;
use crate::replica_moves::{MoveProgress, wait_unless_interrupted};
use chronik_server::admin::proto::{
    BalanceGoals, CancelRebalanceRequest, DescribeClusterRequest, PlanRebalanceRequest, Rebalance,
    RebalanceState, StartRebalanceRequest,
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A node that does not answer for this time hangs, and another one is asked.
const POLL_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct RebalanceArgs {
    /// Only show the moves, and each node's load before and after them
    #[arg(long, group = "mode")]
    dry_run: bool,
    /// Return as soon as the rebalance has started; it continues in the background
    #[arg(long, group = "mode")]
    detach: bool,
    /// Only show the progress of the running rebalance, or how the last one ended
    #[arg(long, group = "mode")]
    status: bool,
    /// Cancel the running rebalance; moves in progress are rolled back, finished ones stay
    #[arg(long, group = "mode")]
    cancel: bool,
    /// Bytes per second that each node may copy to new replicas, such as 100MiB; also changes a running
    /// rebalance (default: 50MiB)
    #[arg(long, value_name = "SIZE", value_parser = parse_size, conflicts_with_all = ["status", "cancel"])]
    throttle: Option<u64>,
    /// How many partitions are copied at the same time; also changes a running rebalance (default: 10)
    #[arg(long, value_name = "COUNT", conflicts_with_all = ["status", "cancel"])]
    max_moves: Option<u32>,
    /// How far a node may be from its share before anything moves (default: 10)
    #[arg(long, value_name = "PERCENT", value_parser = parse_percent, conflicts_with_all = ["status", "cancel"])]
    tolerance: Option<u32>,
    /// Relieve disks that are fuller than this first (default: 85)
    #[arg(long, value_name = "PERCENT", value_parser = parse_percent, conflicts_with_all = ["status", "cancel"])]
    disk_limit: Option<u32>,
    /// Always tolerate this difference from a node's share of the stored bytes (default: 100MiB)
    #[arg(long, value_name = "SIZE", value_parser = parse_size, conflicts_with_all = ["status", "cancel"])]
    min_disk: Option<u64>,
    /// Always tolerate this difference from a node's share of the traffic, per second (default: 100KiB)
    #[arg(long, value_name = "SIZE", value_parser = parse_size, conflicts_with_all = ["status", "cancel"])]
    min_traffic: Option<u64>,
}

fn parse_percent(text: &str) -> Result<u32, &'static str> {
    let number = text.strip_suffix('%').unwrap_or(text).trim_end().parse();
    number.map_err(|_| "give a whole number of percent, such as 10")
}

impl RebalanceArgs {
    fn goals(&self) -> BalanceGoals {
        BalanceGoals {
            tolerance_percent: self.tolerance,
            disk_limit_percent: self.disk_limit,
            min_disk_bytes: self.min_disk,
            min_traffic_bytes_per_second: self.min_traffic,
        }
    }
}

pub(super) async fn run(
    args: &RebalanceArgs,
    connection: &AdminConnection,
    global: &GlobalArgs,
) -> Result<(), Failure> {
    let mut client = connection.client.clone();
    let (out, goals) = (global.stdout(), Some(args.goals()));
    if args.dry_run {
        let plan = answer(client.plan_rebalance(PlanRebalanceRequest { goals }).await)?;
        return out.print(&Report::new(Some(plan), None), Report::text);
    }
    let (rebalance, otherwise) = if args.status {
        let cluster = client.describe_cluster(DescribeClusterRequest { latest: true });
        let rebalance = answer(cluster.await)?.rebalance;
        (rebalance, "there has been no rebalance\n")
    } else if args.cancel {
        let cancelled = client.cancel_rebalance(CancelRebalanceRequest::default());
        let rebalance = answer(cancelled.await)?.rebalance;
        (rebalance, "no rebalance is running\n")
    } else {
        return start(args, connection, global).await;
    };
    out.print(&Report::new(None, rebalance), |report| {
        let row = report.rebalance.as_ref();
        row.map_or_else(|| otherwise.to_owned(), |row| row.line() + "\n")
    })
}

fn answer<T>(response: Result<Response<T>, Status>) -> Result<T, Failure> {
    match response {
        Ok(response) => Ok(response.into_inner()),
        Err(status) if status.code() == Code::Unimplemented => Err(Failure::Failed(
            "the node runs a release that can't rebalance; upgrade the cluster first".to_owned(),
        )),
        Err(status) => Err(status.into()),
    }
}

/// Starts a rebalance, or joins the one that is running.
async fn start(
    args: &RebalanceArgs,
    connection: &AdminConnection,
    global: &GlobalArgs,
) -> Result<(), Failure> {
    let request = StartRebalanceRequest {
        operator_epoch: None,
        goals: Some(args.goals()),
        throttle_bytes_per_second: args.throttle,
        max_moves: args.max_moves,
    };
    let response = answer(connection.client.clone().start_rebalance(request).await)?;
    if let Some(plan) = response.plan.as_ref().filter(|plan| plan.hold.is_some()) {
        return Err(Failure::Failed(plan.summary.clone()));
    }
    let mut report = Report::new(response.plan, response.rebalance.clone());
    let Some(begun) = response.rebalance.filter(|_| !args.detach) else {
        return global.stdout().print(&report, Report::text);
    };
    // People see the plan while they wait. Programs get one document at the end.
    if global.output == OutputFormat::Table {
        report.rebalance = None;
        global.stdout().print(&report, Report::text)?;
        report.plan = None;
    }
    let admin = connection.admin_flag();
    let still_running = format!(
        "the rebalance continues in the background; see: chronik cluster rebalance --status{admin}; to cancel it: chronik cluster rebalance --cancel{admin}"
    );
    let ended = wait_unless_interrupted(&still_running, watch(connection, begun)).await?;
    let is_done = ended.state() == RebalanceState::Done;
    report.rebalance = Some(RebalanceRow::from(ended));
    global.stdout().print(&report, Report::text)?;
    if is_done {
        return Ok(());
    }
    Err(Failure::Failed("the rebalance did not finish".to_owned()))
}

/// Shows the progress until no rebalance is running. If the connection is lost or the node hangs,
/// continues through another node.
async fn watch(
    connection: &AdminConnection,
    mut rebalance: Rebalance,
) -> Result<Rebalance, Failure> {
    let mut progress = MoveProgress::new();
    let mut client = connection.client.clone();
    let mut last_update = Instant::now();
    while rebalance.state() == RebalanceState::Running {
        let row = RebalanceRow::from(rebalance.clone());
        let over = rebalance.moves_done + rebalance.moves_skipped;
        progress.show(over.into(), rebalance.moves_total.into(), row.details());
        tokio::time::sleep(POLL_INTERVAL).await;
        // A node that is cut off must fail here, and not repeat its last state for ever.
        let cluster = client.describe_cluster(DescribeClusterRequest { latest: true });
        let cluster = (tokio::time::timeout(POLL_TIMEOUT, cluster).await).unwrap_or_else(|_| {
            Err(Status::deadline_exceeded(
                "the node does not report the progress of the rebalance any more; the rebalance continues",
            ))
        });
        match cluster {
            Ok(cluster) => {
                last_update = Instant::now();
                rebalance = cluster.into_inner().rebalance.ok_or_else(|| {
                    Failure::Failed(
                        "the node knows no rebalance; it may belong to another cluster".to_owned(),
                    )
                })?;
            }
            Err(status) if last_update.elapsed() > RECONNECT_TIMEOUT => return Err(status.into()),
            Err(_) => {
                if let Ok(other) = connection.reconnect().await {
                    client = other.client;
                }
            }
        }
    }
    Ok(rebalance)
}
