//! The maintenance of a node, and how degraded nodes are described.

use chronik_core::metadata::{Command, Degradation, Outcome};
use tonic::{Code, Request};

use super::super::proto::SetMaintenanceRequest;
use super::super::proto::admin_server::Admin;
use super::fixture::{Cluster, id};

/// Returns how many partitions the node leads afterwards, and in how many ISRs it is.
async fn set_maintenance(
    cluster: &Cluster,
    node: i32,
    on: bool,
    operator_epoch: Option<u64>,
) -> Result<(u32, u32), Code> {
    let request = Request::new(SetMaintenanceRequest {
        operator_epoch,
        node,
        on,
    });
    let response = cluster.service().set_maintenance(request).await;
    let response = response.map_err(|status| status.code())?.into_inner();
    Ok((response.leaders, response.in_sync))
}

/// The degraded nodes, each with its cause and description.
async fn degraded(cluster: &Cluster) -> Vec<String> {
    let nodes = cluster.describe().await.nodes.into_iter();
    let lines = nodes.filter_map(|node| {
        let it = node.degradation?;
        Some(format!("{} {}: {}", node.id, it.cause, it.description))
    });
    lines.collect()
}

#[tokio::test]
async fn a_node_in_maintenance_keeps_only_the_partitions_that_need_it() {
    let cluster = Cluster::of(3).await;
    cluster.topic(&[&[0, 1, 2], &[0, 1], &[0]], 10).await;
    for _ in 0..2 {
        assert_eq!(set_maintenance(&cluster, 0, true, None).await, Ok((1, 2)));
        assert_eq!(
            degraded(&cluster).await,
            ["0 maintenance: it is in maintenance"]
        );
    }
    for _ in 0..2 {
        assert!(set_maintenance(&cluster, 0, false, None).await.is_ok());
        assert_eq!(degraded(&cluster).await, [""; 0]);
    }
}

#[tokio::test]
async fn the_end_of_maintenance_also_clears_a_mark_of_the_controller() {
    let cluster = Cluster::of(3).await;
    let (node, cause) = (id(1), Degradation::Unreliable { outages: 3 });
    let marked = cluster.apply(Command::DegradeNode { node, cause }).await;
    assert_eq!(marked, Outcome::Done);
    assert_eq!(
        degraded(&cluster).await,
        ["1 unreliable: it has lost contact with the controller 3 times"]
    );
    assert!(set_maintenance(&cluster, 1, false, None).await.is_ok());
    assert_eq!(degraded(&cluster).await, [""; 0]);
}

#[tokio::test]
async fn maintenance_is_refused_for_a_wrong_node_or_a_stale_lease() {
    let cluster = Cluster::of(3).await;
    let stale = cluster.lease().await;
    cluster.lease().await;
    for (node, epoch, code) in [
        (-1, None, Code::InvalidArgument),
        (7, None, Code::NotFound),
        (0, Some(stale), Code::PermissionDenied),
    ] {
        for on in [true, false] {
            assert_eq!(set_maintenance(&cluster, node, on, epoch).await, Err(code));
        }
    }
}
