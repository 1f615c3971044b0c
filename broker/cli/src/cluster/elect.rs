//! `chronik cluster elect`: elects partition leaders.

use clap::Args;

use super::args::PartitionArg;
use super::partition_results::print_partition_results;
use crate::Failure;
use crate::admin_service::{AdminConnection, send_command};
use crate::confirm::{self, ConfirmArgs};
use crate::output::{Output, count_of};
use chronik_server::admin::proto::{ElectLeadersRequest, ElectionKind};

#[derive(Debug, Args)]
pub(super) struct ElectArgs {
    /// Partitions (default: all that are not led by their preferred leader)
    #[arg(value_name = "TOPIC:PARTITION")]
    partitions: Vec<PartitionArg>,
    /// If no in-sync replica is alive, elect any other one; acknowledged records may be lost
    #[arg(long, requires = "partitions")]
    unclean: bool,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

pub(super) async fn run(
    args: &ElectArgs,
    connection: &AdminConnection,
    out: Output,
) -> Result<(), Failure> {
    let partitions = args
        .partitions
        .iter()
        .map(PartitionArg::to_partition)
        .collect::<Result<Vec<_>, _>>()?;
    if args.unclean && args.confirm.asks() {
        confirm::require(
            "The new leaders may lack acknowledged records, which are then lost. They can't be counted, because only the replicas that are away have them.\n",
            &format!(
                "allow an unclean election in {}",
                count_of(partitions.len() as u64, "partition")
            ),
        )?;
    }
    // These results are also true for partitions that needed no election.
    let (kind, success) = if args.unclean {
        (ElectionKind::Unclean, "has a leader")
    } else {
        (ElectionKind::Preferred, "led by its preferred node")
    };
    let request = ElectLeadersRequest {
        kind: kind.into(),
        partitions,
        ..Default::default()
    };
    let answer = send_command(connection.client.clone().elect_leaders(request)).await?;
    print_partition_results(out, &answer.results, success)
}
