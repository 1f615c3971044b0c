//! `chronik cluster upgrade`: raises the cluster version after all nodes were upgraded.

use serde::Serialize;

use super::voters::describe_cluster;
use crate::Failure;
use crate::admin_service::{AdminArgs, AdminConnection, send_command};
use crate::output::Output;
use chronik_server::admin::proto::{DescribeClusterResponse, SetClusterVersionRequest};

#[derive(Serialize)]
struct Upgrade {
    previous_version: u32,
    cluster_version: u32,
}

pub(super) async fn run(connection: &AdminConnection, out: Output) -> Result<(), Failure> {
    out.print(&raise_version(connection).await?, |upgrade| {
        let (from, to) = (upgrade.previous_version, upgrade.cluster_version);
        if from == to {
            format!("the cluster has version {to}, the newest that its nodes support\n")
        } else {
            format!("raised the cluster version from {from} to {to}\n")
        }
    })
}

/// Raises the version of the cluster with these admin addresses, without any output.
pub(crate) async fn upgrade_cluster(addresses: String) -> Result<(), Failure> {
    let connection = AdminArgs::new(addresses, None).connect().await?;
    raise_version(&connection).await.map(drop)
}

async fn raise_version(connection: &AdminConnection) -> Result<Upgrade, Failure> {
    let cluster = describe_cluster(connection).await?;
    let version = target_version(&cluster)?;
    if version > cluster.cluster_version {
        let request = SetClusterVersionRequest {
            version,
            operator_epoch: None,
        };
        send_command(connection.client.clone().set_cluster_version(request)).await?;
    }
    Ok(Upgrade {
        previous_version: cluster.cluster_version,
        cluster_version: version,
    })
}

/// The newest version that any node supports. The service names the nodes that are too old for it.
fn target_version(cluster: &DescribeClusterResponse) -> Result<u32, Failure> {
    let supported = cluster.nodes.iter().map(|it| it.supported_cluster_version);
    supported
        .max()
        .filter(|version| *version > 0)
        .ok_or_else(|| {
            Failure::Failed(format!(
                "node {} supports up to cluster version 1: run the new release on every node first",
                cluster.answered_by
            ))
        })
}

/// The version to which the cluster can be raised now, if there is one.
pub(super) fn available_version(cluster: &DescribeClusterResponse) -> Option<u32> {
    let supported = cluster.nodes.iter().map(|it| it.supported_cluster_version);
    supported
        .min()
        .filter(|version| *version > cluster.cluster_version)
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_server::admin::proto::Node;

    #[test]
    fn the_newest_node_sets_the_target_and_the_oldest_what_is_possible() {
        for (supported, target, available) in [
            ([0, 0], None, None),
            ([1, 2], Some(2), None),
            ([2, 2], Some(2), Some(2)),
        ] {
            let nodes = supported.map(|supported_cluster_version| Node {
                supported_cluster_version,
                ..Default::default()
            });
            let cluster = DescribeClusterResponse {
                cluster_version: 1,
                nodes: nodes.into(),
                ..Default::default()
            };
            assert_eq!(target_version(&cluster).ok(), target);
            assert_eq!(available_version(&cluster), available);
        }
    }
}
