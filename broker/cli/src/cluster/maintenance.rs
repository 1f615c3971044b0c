//! `chronik cluster maintenance`: begins and ends the maintenance of a node.

use clap::Subcommand;
use serde::Serialize;
use tonic::Code;

use super::args::NodeArgs;
use crate::Failure;
use crate::admin_service::{AdminConnection, send_command};
use crate::output::{Output, count_of};
use chronik_server::admin::proto::SetMaintenanceRequest;

#[derive(Debug, Clone, Copy, Subcommand)]
pub(super) enum MaintenanceCommand {
    /// Move leadership away from a node, and take it out of each ISR that can spare it
    Begin(NodeArgs),
    /// Let a node rejoin the ISRs and lead again, also one that the controller has marked as degraded
    End(NodeArgs),
}

#[derive(Serialize)]
struct Report {
    node: i32,
    maintenance: bool,
    /// The number of partitions that the node leads, and of those that have it in their ISR.
    leaders: u32,
    in_sync: u32,
}

pub(super) async fn run(
    command: MaintenanceCommand,
    connection: &AdminConnection,
    out: Output,
) -> Result<(), Failure> {
    let (node, on) = match command {
        MaintenanceCommand::Begin(args) => (args.node, true),
        MaintenanceCommand::End(args) => (args.node, false),
    };
    let request = SetMaintenanceRequest {
        operator_epoch: None,
        node,
        on,
    };
    let answer = send_command(connection.client.clone().set_maintenance(request)).await;
    let answer = answer.map_err(|failure| match failure {
        Failure::Admin(status) if status.code() == Code::Unimplemented => Failure::Failed(
            "the node runs a release without maintenance; upgrade the cluster first".to_owned(),
        ),
        other => other,
    })?;
    let report = Report {
        node,
        maintenance: on,
        leaders: answer.leaders,
        in_sync: answer.in_sync,
    };
    out.print(&report, to_text)
}

fn to_text(report: &Report) -> String {
    let node = report.node;
    if !report.maintenance {
        return format!(
            "node {node} is not in maintenance: it rejoins the ISRs by itself, and leads again after the next \
             preferred election (`chronik cluster elect`)\n"
        );
    }
    if report.leaders == 0 && report.in_sync == 0 {
        return format!("node {node} is in maintenance, and no partition needs it\n");
    }
    format!(
        "node {node} is in maintenance, but is still needed: it leads {} and stays in {}\n",
        count_of(report.leaders.into(), "partition"),
        count_of(report.in_sync.into(), "ISR"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_beginning_says_how_many_partitions_still_need_the_node() {
        let text = |maintenance, leaders, in_sync| {
            to_text(&Report {
                node: 2,
                maintenance,
                leaders,
                in_sync,
            })
        };
        assert_eq!(
            text(true, 0, 0),
            "node 2 is in maintenance, and no partition needs it\n"
        );
        assert_eq!(
            text(true, 1, 4),
            "node 2 is in maintenance, but is still needed: it leads 1 partition and stays in 4 ISRs\n"
        );
        assert!(text(false, 1, 4).starts_with("node 2 is not in maintenance: "));
    }
}
