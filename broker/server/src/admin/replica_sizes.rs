//! The sizes of the replicas of partitions that are being moved, and the totals of this node's
//! replicas for `DescribeNode`. Each node knows only its own sizes, so the node that answers a
//! request asks the others.

use std::collections::BTreeMap;

use chronik_base::ids::{NodeId, PartitionIndex, TopicPartition};
use chronik_core::metadata::{Image, PartitionRegistration};
use chronik_core::stream::ReplicaManager;
use futures::future::join_all;

use super::progress;
use super::proto;
use super::service::AdminService;

/// The replicas in this node's data directory.
pub trait LocalReplicas: Send + Sync + 'static {
    /// The size of a partition's log in bytes, or `None` if this node has no replica.
    fn bytes(&self, partition: &TopicPartition) -> Option<u64>;

    /// Sums over all replicas.
    fn totals(&self) -> ReplicaTotals;
}

/// Sums over all replicas of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReplicaTotals {
    pub replicas: u32,
    /// The replicas that lead their partition.
    pub leaders: u32,
    /// The total size of the logs.
    pub bytes: u64,
}

impl LocalReplicas for ReplicaManager {
    fn bytes(&self, partition: &TopicPartition) -> Option<u64> {
        self.get(partition)
            .map(|partition| partition.log().size_bytes())
    }

    fn totals(&self) -> ReplicaTotals {
        let mut totals = ReplicaTotals::default();
        for partition in self.all() {
            totals.replicas += 1;
            totals.leaders += u32::from(partition.led_epoch().is_some());
            totals.bytes += partition.log().size_bytes();
        }
        totals
    }
}

/// The sizes of all replicas of the partitions that are being moved, in bytes, on each node that
/// answered.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReplicaSizes(BTreeMap<NodeId, BTreeMap<TopicPartition, u64>>);

impl ReplicaSizes {
    /// Adds the response of one node. Topics that are not in the image are ignored.
    pub fn insert(&mut self, image: &Image, response: &proto::DescribeReplicasResponse) {
        let Ok(node) = NodeId::try_from(response.node) else {
            return;
        };
        let size = |replica: &proto::Replica| {
            let topic = image.topic(&replica.topic)?.id;
            let partition = PartitionIndex::try_from(replica.partition).ok()?;
            Some((TopicPartition { topic, partition }, replica.bytes))
        };
        self.0
            .insert(node, response.replicas.iter().filter_map(size).collect());
    }

    /// The size of a replica. It is 0 if the node has no such replica, and `None` if the node did
    /// not answer.
    pub(super) fn get(&self, node: NodeId, partition: &TopicPartition) -> Option<u64> {
        self.0
            .get(&node)
            .map(|sizes| sizes.get(partition).copied().unwrap_or(0))
    }

    /// The size of the leader's replica. `None` if there is no leader, if it did not answer, or if
    /// its response lacks the replica. Then its metadata is older or newer than the image.
    pub(super) fn leader_bytes(
        &self,
        id: &TopicPartition,
        partition: &PartitionRegistration,
    ) -> Option<u64> {
        self.0.get(&partition.leader?)?.get(id).copied()
    }

    /// The bytes that the added replicas of a reassignment still lack. `None` if the size of the
    /// leader's replica is unknown, or if the node of an added replica did not answer.
    pub(super) fn bytes_left(
        &self,
        id: &TopicPartition,
        partition: &PartitionRegistration,
    ) -> Option<u64> {
        let leader_bytes = self.leader_bytes(id, partition)?;
        partition
            .adding()
            .map(|node| Some(leader_bytes.saturating_sub(self.get(node, id)?)))
            .sum()
    }

    /// The replicas that reassignments add to partitions of `drained`, with their sizes, for
    /// `TransferRate`. A size is `None` if the node did not answer.
    pub fn replacing_replicas(
        &self,
        image: &Image,
        drained: NodeId,
    ) -> BTreeMap<(TopicPartition, NodeId), Option<u64>> {
        let mut sizes = BTreeMap::new();
        let partitions = progress::partitions(image)
            .filter(|(_, _, partition)| partition.replicas.contains(&drained));
        for (_, id, partition) in partitions {
            for node in partition.adding() {
                sizes.insert((id, node), self.get(node, &id));
            }
        }
        sizes
    }
}

impl AdminService {
    /// Collects the sizes of the replicas of partitions that are being moved, from every node that
    /// has one and answers.
    pub(super) async fn replica_sizes(&self, image: &Image) -> ReplicaSizes {
        let others = progress::nodes_of_moving_partitions(image)
            .into_iter()
            .filter(|node| *node != self.options.node);
        let alive = others.filter_map(|node| image.node(node).filter(|node| !node.fenced));
        let addresses = alive.filter_map(|node| Some((node.id, node.grpc.as_ref()?.to_string())));
        let responses = addresses.map(|(node, address)| async move {
            match self.options.nodes.replicas(node, &address).await {
                // Another node may have taken over the address. Its sizes would be wrong here.
                Ok(response) if response.node == node.get() => Some(response),
                Ok(_) => None,
                Err(status) => {
                    tracing::debug!(
                        node = node.get(), address, %status,
                        "the replica sizes of a node are unknown, because it did not answer"
                    );
                    None
                }
            }
        });
        let mut sizes = ReplicaSizes::default();
        for response in join_all(responses).await.into_iter().flatten() {
            sizes.insert(image, &response);
        }
        sizes.insert(image, &self.own_replica_sizes(image));
        sizes
    }

    /// The sizes of this node's replicas of partitions that are being moved.
    pub(super) fn own_replica_sizes(&self, image: &Image) -> proto::DescribeReplicasResponse {
        let replica = |(topic, id): (&str, TopicPartition)| {
            let bytes = self.options.replicas.bytes(&id)?;
            Some(proto::Replica {
                topic: topic.to_owned(),
                partition: id.partition.get(),
                bytes,
            })
        };
        let replicas = progress::moving_partitions(image)
            .filter_map(|(topic, id, _)| replica((&topic.name, id)));
        proto::DescribeReplicasResponse {
            node: self.options.node.get(),
            replicas: replicas.collect(),
        }
    }
}
