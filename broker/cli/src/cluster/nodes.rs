//! `chronik cluster nodes`, `undrain`, `fill`, `remove` and `can-stop`.

use clap::Args;
use serde::Serialize;

use super::args::NodeArgs;
use super::failover::describe_after_election;
use super::partition_results::print_partition_results;
use super::voters::{RaftGroupStatus, role_name};
use crate::Failure;
use crate::admin_service::{AdminConnection, send_command};
use crate::output::{ActionResult, Output, cell_or_dash, table};
use chronik_server::admin::proto::{
    CancelDrainRequest, FillNodesRequest, IsSafeToStopRequest, Node, Partition, RaftRole,
    RemoveNodeRequest,
};

#[derive(Debug, Args)]
pub(super) struct FillArgs {
    /// Ids of the nodes
    #[arg(value_name = "NODE", required = true, value_parser = clap::value_parser!(i32).range(0..))]
    nodes: Vec<i32>,
}

/// A node in the output.
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
#[derive(Debug, Serialize)]
pub(super) struct NodeRow {
    pub(super) node: i32,
    address: String,
    grpc_address: String,
    pub(super) rack: Option<String>,
    fenced: bool,
    draining: bool,
    stopping: bool,
    pub(super) disk_full: bool,
    degradation: Option<DegradationRow>,
    unreachable_followers: Vec<i32>,
    role: &'static str,
    leaders: u32,
    replicas: u32,
    out_of_sync: u32,
    pub(super) offline_replicas: u32,
    version: String,
}

#[derive(Debug, Serialize)]
struct DegradationRow {
    cause: String,
    description: String,
}

impl From<Node> for NodeRow {
    fn from(node: Node) -> Self {
        let role = role_name(node.role());
        Self {
            node: node.id,
            address: node.kafka_address,
            grpc_address: node.grpc_address,
            rack: node.rack,
            fenced: node.fenced,
            draining: node.draining,
            stopping: node.stopping,
            disk_full: node.disk_full,
            degradation: node.degradation.map(|it| DegradationRow {
                cause: it.cause,
                description: it.description,
            }),
            unreachable_followers: node.unreachable_followers,
            role,
            leaders: node.leaders,
            replicas: node.replicas,
            out_of_sync: node.out_of_sync,
            offline_replicas: node.offline_replicas,
            version: node.version,
        }
    }
}

impl NodeRow {
    pub(super) fn votes(&self) -> bool {
        [RaftRole::Leader, RaftRole::Voter]
            .map(role_name)
            .contains(&self.role)
    }

    /// Says why the node is degraded, if it is.
    pub(super) fn degradation_line(&self) -> Option<String> {
        let why = &self.degradation.as_ref()?.description;
        Some(format!("node {} is degraded: {why}", self.node))
    }

    pub(super) fn broken_link_lines(&self) -> impl Iterator<Item = String> {
        let line = |follower| format!("node {} can't replicate to node {follower}", self.node);
        self.unreachable_followers.iter().map(line)
    }

    fn state(&self) -> &'static str {
        match self {
            Self { fenced: true, .. } => "fenced",
            Self { stopping: true, .. } => "stopping",
            Self {
                offline_replicas: 1..,
                ..
            } => "disk offline",
            Self {
                disk_full: true, ..
            } => "disk full",
            Self {
                degradation: Some(it),
                ..
            } if it.cause == "maintenance" => "maintenance",
            Self {
                degradation: Some(_),
                ..
            } => "degraded",
            Self { draining: true, .. } => "draining",
            _ => "active",
        }
    }
}

pub(super) async fn list(connection: &AdminConnection, out: Output) -> Result<(), Failure> {
    let answer = describe_after_election(connection).await?;
    let rows: Vec<NodeRow> = answer.nodes.into_iter().map(NodeRow::from).collect();
    out.print(&rows, |rows| nodes_table(rows))?;
    RaftGroupStatus::from(answer.raft.unwrap_or_default())
        .require_leader(connection)
        .await
}

pub(super) fn nodes_table(nodes: &[NodeRow]) -> String {
    let rows = nodes.iter().map(|node| {
        vec![
            node.node.to_string(),
            node.address.clone(),
            cell_or_dash(node.rack.as_ref()),
            node.state().to_owned(),
            node.role.to_owned(),
            node.leaders.to_string(),
            node.replicas.to_string(),
            node.out_of_sync.to_string(),
            node.version.clone(),
        ]
    });
    table(
        &[
            "NODE",
            "ADDRESS",
            "RACK",
            "STATE",
            "METADATA",
            "LEADERS",
            "REPLICAS",
            "OUT OF SYNC",
            "VERSION",
        ],
        rows,
    )
}

pub(super) async fn undrain(
    args: NodeArgs,
    connection: &AdminConnection,
    out: Output,
) -> Result<(), Failure> {
    let request = CancelDrainRequest {
        node: args.node,
        ..Default::default()
    };
    send_command(connection.client.clone().cancel_drain(request)).await?;
    out.print_results(&[ActionResult::new(
        "undrained",
        "node",
        args.node.to_string(),
    )])
}

pub(super) async fn fill(
    args: FillArgs,
    connection: &AdminConnection,
    out: Output,
) -> Result<(), Failure> {
    let request = FillNodesRequest {
        nodes: args.nodes,
        ..Default::default()
    };
    let answer = send_command(connection.client.clone().fill_nodes(request)).await?;
    print_partition_results(out, &answer.results, "started")
}

pub(super) async fn remove(
    args: NodeArgs,
    connection: &AdminConnection,
    out: Output,
) -> Result<(), Failure> {
    let request = RemoveNodeRequest {
        node: args.node,
        ..Default::default()
    };
    send_command(connection.client.clone().remove_node(request)).await?;
    out.print_results(&[ActionResult::new("removed", "node", args.node.to_string())])
}

#[derive(Serialize)]
struct StopCheck {
    node: i32,
    safe: bool,
    reasons: Vec<String>,
    blocking: Vec<String>,
    unavoidable: Vec<String>,
    quorum_unavoidable: bool,
}

pub(super) async fn can_stop(
    args: NodeArgs,
    connection: &AdminConnection,
    out: Output,
) -> Result<(), Failure> {
    let request = IsSafeToStopRequest { node: args.node };
    let answer = send_command(connection.client.clone().is_safe_to_stop(request)).await?;
    let names = |partitions: Vec<Partition>| -> Vec<String> {
        partitions
            .into_iter()
            .map(|it| format!("{}:{}", it.topic, it.partition))
            .collect()
    };
    let check = StopCheck {
        node: args.node,
        safe: answer.safe,
        reasons: answer.reasons,
        blocking: names(answer.blocking),
        unavoidable: names(answer.unavoidable),
        quorum_unavoidable: answer.quorum_unavoidable,
    };
    out.print(&check, |check| {
        let verdict = if check.safe {
            "can stop"
        } else {
            "can't stop now"
        };
        let mut lines = vec![format!("node {} {verdict}", check.node)];
        lines.extend(check.reasons.iter().map(|reason| format!("  {reason}")));
        if !check.unavoidable.is_empty() {
            lines.push(format!(
                "  unavailable while it is stopped, because they have no replica to spare: {}",
                check.unavoidable.join(", ")
            ));
        }
        if check.quorum_unavoidable {
            lines.push(
                "  the metadata will have no quorum while it is stopped, because there are too few voters".to_owned(),
            );
        }
        lines.join("\n") + "\n"
    })?;
    if check.safe {
        Ok(())
    } else {
        Err(Failure::Failed(format!(
            "node {} can't stop now",
            args.node
        )))
    }
}
