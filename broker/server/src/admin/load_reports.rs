//! The load of the cluster. Each node knows only its own, so the node that plans a rebalance asks the
//! others.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{NodeId, PartitionIndex, TopicId, TopicPartition};
use chronik_core::metadata::balance::{ClusterLoad, DiskSpace, NodeSpec, PartitionLoad};
use chronik_core::metadata::{Image, Node};
use chronik_core::stream::{LoadReport, ReplicaLoad};
use futures::future::join_all;

use super::proto;
use super::service::AdminService;

pub(super) type LoadReports = BTreeMap<NodeId, LoadReport>;

/// A node whose load is needed did not report it.
#[derive(Debug, thiserror::Error)]
#[error("node {node} did not report its load: {why}")]
pub(super) struct MissingReport {
    node: NodeId,
    why: String,
}

pub(super) fn report_to(node: NodeId, report: &LoadReport) -> proto::DescribeLoadResponse {
    let replica = |(id, load): (&TopicPartition, &ReplicaLoad)| proto::ReplicaLoad {
        topic_id: Bytes::copy_from_slice(&id.topic.to_bytes()),
        partition: id.partition.get(),
        bytes: load.bytes,
        bytes_in_per_second: load.bytes_in,
        bytes_out_per_second: load.bytes_out,
    };
    proto::DescribeLoadResponse {
        node: node.get(),
        replicas: report.replicas.iter().map(replica).collect(),
        capacity_bytes: report.space.map(|space| space.capacity),
        free_bytes: report.space.map(|space| space.free),
        warm_up_ms: report.warm_up.as_millis() as u64,
    }
}

/// `None` if a replica's id is invalid.
fn report_from(response: &proto::DescribeLoadResponse) -> Option<LoadReport> {
    let replica = |replica: &proto::ReplicaLoad| {
        let id = TopicPartition {
            topic: TopicId::from_bytes(replica.topic_id.as_ref().try_into().ok()?)?,
            partition: PartitionIndex::try_from(replica.partition).ok()?,
        };
        let load = ReplicaLoad {
            bytes: replica.bytes,
            bytes_in: replica.bytes_in_per_second,
            bytes_out: replica.bytes_out_per_second,
        };
        Some((id, load))
    };
    let space = response.capacity_bytes.zip(response.free_bytes);
    Some(LoadReport {
        replicas: response
            .replicas
            .iter()
            .map(replica)
            .collect::<Option<_>>()?,
        space: space.map(|(capacity, free)| DiskSpace { capacity, free }),
        warm_up: Duration::from_millis(response.warm_up_ms),
    })
}

/// Combines the reports. A partition's rates are the sums over all nodes, and its size is the mean of
/// its replicas. So neither depends on which replica leads. Partitions without a leader are left out.
pub(super) fn cluster_load(image: &Image, reports: &LoadReports) -> ClusterLoad {
    /// The sums over the reports of a partition, and how many of them had a size.
    #[derive(Clone, Copy, Default)]
    struct Sums {
        bytes: u64,
        sizes: u64,
        bytes_in: u64,
        bytes_out: u64,
    }
    let mut sums: BTreeMap<TopicPartition, Sums> = BTreeMap::new();
    for (id, load) in reports.values().flat_map(|report| &report.replicas) {
        let sums = sums.entry(*id).or_default();
        sums.bytes += load.bytes.unwrap_or(0);
        sums.sizes += u64::from(load.bytes.is_some());
        sums.bytes_in += load.bytes_in;
        sums.bytes_out += load.bytes_out;
    }
    let partitions = image.partitions().filter_map(|(id, partition)| {
        let sums = sums.get(&id).copied().unwrap_or_default();
        Some(PartitionLoad {
            id,
            replicas: partition.replicas.clone(),
            leader: partition.leader?,
            bytes: sums.bytes / sums.sizes.max(1),
            bytes_in: sums.bytes_in,
            bytes_out: sums.bytes_out,
        })
    });
    let node = |node: &Node| NodeSpec {
        id: node.id,
        rack: node.rack.clone(),
        space: reports.get(&node.id).and_then(|report| report.space),
        max_replicas: image.replica_limit(node.id),
        takes_part: image.takes_part_in_rebalance(node.id),
    };
    ClusterLoad {
        nodes: image.nodes().map(node).collect(),
        partitions: partitions.collect(),
    }
}

impl AdminService {
    /// The reports of all nodes that are alive.
    pub(super) async fn load_reports(&self, image: &Image) -> Result<LoadReports, MissingReport> {
        let alive = image.nodes().filter(|node| !node.fenced);
        let reports = alive.map(|node| async move {
            let (node, report) = (node.id, self.load_report(node).await);
            report
                .map(|report| (node, report))
                .map_err(|why| MissingReport { node, why })
        });
        join_all(reports).await.into_iter().collect()
    }

    pub(super) async fn load_report(&self, node: &Node) -> Result<LoadReport, String> {
        if node.id == self.options.node {
            return Ok(self.options.load.report());
        }
        let address = node.grpc.as_ref().ok_or("it has no gRPC address")?;
        let response = (self.options.nodes.load(node.id, &address.to_string()).await)
            .map_err(|status| status.message().to_owned())?;
        if response.node != node.id.get() {
            return Err(format!("node {} answers at {address}", response.node));
        }
        report_from(&response).ok_or_else(|| "it names an invalid partition".to_owned())
    }
}
