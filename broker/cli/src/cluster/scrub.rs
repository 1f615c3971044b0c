//! `chronik cluster scrub`: has running nodes check all their logs now.

use std::time::Duration;

use chronik_client::units::{format_size, parse_size};
use clap::Args;
use futures::future::join_all;
use indicatif::ProgressBar;
use serde::Serialize;
use tonic::{Code, Status};

use super::damage::{DamageRow, damage_rows, damage_table};
use super::failover;
use crate::Failure;
use crate::admin_service::AdminConnection;
use crate::exit::status_text;
use crate::output::{Output, count_of};
use crate::progress::byte_progress;
use chronik_server::admin::proto::{Node, ScrubRequest, ScrubResult};

/// A node reports every second.
const REPORT_TIMEOUT: Duration = Duration::from_mins(1);

#[derive(Debug, Args)]
pub(super) struct ScrubArgs {
    /// Ids of the nodes (default: all)
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(i32).range(0..))]
    nodes: Vec<i32>,
    /// Bytes per second to read from each data directory, such as 100MiB (default: no limit)
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    throttle: Option<u64>,
}

#[derive(Default, Serialize)]
struct NodeReport {
    node: i32,
    replicas: u32,
    bytes: u64,
    /// The damaged parts that were found during the pass, also those that are repaired by now.
    found: u64,
    /// The replicas that are still damaged.
    damaged: u32,
    damage: Vec<DamageRow>,
    /// Why some or all logs were not checked.
    errors: Vec<String>,
}

impl NodeReport {
    fn new(node: i32, outcome: Result<(u64, ScrubResult), Status>) -> Self {
        let (bytes, mut result) = match outcome {
            Ok(done) => done,
            Err(status) => {
                let why = match status.code() {
                    Code::Unimplemented => "its release can't scrub".to_owned(),
                    _ => status_text(&status),
                };
                return Self {
                    node,
                    errors: vec![why],
                    ..Self::default()
                };
            }
        };
        let unlisted = u64::from(result.errors_total).saturating_sub(result.errors.len() as u64);
        if unlisted > 0 {
            result.errors.push(count_of(unlisted, "more error"));
        }
        Self {
            node,
            replicas: result.logs,
            bytes,
            found: result.holes_found,
            damaged: result.damaged_total,
            damage: damage_rows(&result.damaged),
            errors: result.errors,
        }
    }

    fn to_text(&self) -> String {
        let node = self.node;
        let mut lines = Vec::new();
        if self.replicas > 0 || self.errors.is_empty() {
            let outcome = match (self.found, self.damaged) {
                (0, 0) => "no damage".to_owned(),
                (found, 0) => format!("found and repaired {}", count_of(found, "damaged part")),
                (_, damaged) => format!("{damaged} damaged"),
            };
            let replicas = count_of(self.replicas.into(), "replica");
            let bytes = format_size(self.bytes);
            lines.push(format!("node {node}: {replicas}, {bytes}: {outcome}\n"));
        }
        let errors = self.errors.iter();
        lines.extend(errors.map(|why| format!("node {node}: not checked: {why}\n")));
        if !self.damage.is_empty() {
            lines.push(damage_table(&self.damage));
        }
        lines.concat()
    }
}

pub(super) async fn run(
    args: &ScrubArgs,
    connection: &AdminConnection,
    out: Output,
) -> Result<(), Failure> {
    if args.throttle == Some(0) {
        return Err(Failure::Usage("--throttle must not be 0".to_owned()));
    }
    let cluster = failover::describe(connection).await?;
    let mut nodes = cluster.nodes;
    let is_unknown = |id: &&i32| nodes.iter().all(|node| node.id != **id);
    if let Some(id) = args.nodes.iter().find(is_unknown) {
        return Err(Failure::Failed(format!(
            "there is no node {id}; see: chronik cluster nodes{}",
            connection.admin_flag()
        )));
    }
    nodes.retain(|node| args.nodes.is_empty() || args.nodes.contains(&node.id));
    let request = ScrubRequest {
        bytes_per_second: args.throttle,
    };
    let bar = byte_progress(0);
    let passes = nodes.iter().map(async |node| {
        // The given address may be a forwarded port, and the only one in reach.
        let outcome = if node.id == cluster.answered_by {
            scrub(connection, request, &bar).await
        } else {
            match connect(connection, node, &cluster.cluster_id).await {
                Ok(other) => scrub(&other, request, &bar).await,
                Err(why) => Err(why),
            }
        };
        NodeReport::new(node.id, outcome)
    });
    let reports = join_all(passes).await;
    bar.finish_and_clear();
    out.print(&reports, |reports| {
        reports.iter().map(NodeReport::to_text).collect::<String>()
    })?;
    let damaged: u64 = reports.iter().map(|it| u64::from(it.damaged)).sum();
    let incomplete = reports.iter().filter(|it| !it.errors.is_empty()).count() as u64;
    let problems = [
        (damaged > 0).then(|| format!("damage is left in {}", count_of(damaged, "replica"))),
        (incomplete > 0)
            .then(|| format!("could not check all of {}", count_of(incomplete, "node"))),
    ];
    let problems: Vec<String> = problems.into_iter().flatten().collect();
    if problems.is_empty() {
        Ok(())
    } else {
        Err(Failure::Failed(problems.join("\n")))
    }
}

async fn connect(
    connection: &AdminConnection,
    node: &Node,
    cluster_id: &str,
) -> Result<AdminConnection, Status> {
    let address = &node.grpc_address;
    let (other, found) = connection.connect_to(address).await.map_err(|why| {
        Status::unavailable(format!("can't reach {address}: {}", status_text(&why)))
    })?;
    if found.id != node.id || found.cluster_id != cluster_id {
        return Err(Status::unavailable(format!(
            "another node answers at {address}"
        )));
    }
    Ok(other)
}

/// Returns the checked bytes and the result.
async fn scrub(
    connection: &AdminConnection,
    request: ScrubRequest,
    bar: &ProgressBar,
) -> Result<(u64, ScrubResult), Status> {
    let mut reports = connection.client.clone().scrub(request).await?.into_inner();
    let (mut bytes, mut total_bytes) = (0, 0);
    loop {
        let report = tokio::time::timeout(REPORT_TIMEOUT, reports.message()).await;
        let report =
            report.map_err(|_| Status::deadline_exceeded("it has stopped answering"))??;
        let report = report.ok_or_else(|| Status::unavailable("it has ended without a result"))?;
        bar.inc_length(report.total_bytes.saturating_sub(total_bytes));
        bar.inc(report.bytes.saturating_sub(bytes));
        (bytes, total_bytes) = (report.bytes, report.total_bytes);
        if let Some(result) = report.result {
            return Ok((bytes, result));
        }
    }
}
