//! Keeps one damaged copy from costing data (rules 21 to 25).
//!
//! - `reports` tells the metadata plane which replicas of this node are damaged.
//! - `leader_check` compares the log of a new leader with the others, if it may lack records.
//!   `comparison` decides which is better.
//! - `compare` compares what the scrubber has read with the other replicas.
//! - `holes` fills holes with the batches of other replicas or of the object store, and `sources` decides with whose.

mod compare;
mod comparison;
mod holes;
mod leader_check;
mod reports;
mod sources;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset, TopicPartition};
use chronik_base::io::blocking;
use futures::future::{BoxFuture, join_all};
use tokio::time::timeout;

use super::{Partition, PartitionError, ReplicaManager};
use crate::log::{LogError, LogPiece, LogSummary, RangeDigest};
use crate::metadata::{Image, ManifestLocation, MetadataPlane, PartitionRegistration};

/// The most partitions of one call to `describe`.
pub const MAX_DESCRIBED: usize = 1000;
/// The size of the pieces in which a repair copies.
pub const PIECE_BYTES: usize = 1 << 20;
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(1);

/// A replica, as its node describes it to the others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaSummary {
    pub broker_epoch: BrokerEpoch,
    /// The newest that it knows. No earlier leader can change its log any more.
    pub leader_epoch: LeaderEpoch,
    pub log: LogSummary,
}

/// The other copies of this node's logs. Each call ends within some seconds, and an error says why it failed.
pub trait ReplicaPeers: Send + Sync + 'static {
    /// [`ReplicaManager::describe`] of a node.
    fn describe(
        &self,
        node: NodeId,
        partitions: Vec<TopicPartition>,
    ) -> BoxFuture<'_, Result<Vec<Option<ReplicaSummary>>, String>>;

    /// [`ReplicaManager::read_piece`] of a node.
    fn read_piece(
        &self,
        node: NodeId,
        partition: TopicPartition,
        from: Offset,
    ) -> BoxFuture<'_, Result<LogPiece, String>>;

    /// [`ReplicaManager::digest`] of a node.
    fn digest(
        &self,
        node: NodeId,
        partition: TopicPartition,
        offsets: Range<Offset>,
    ) -> BoxFuture<'_, Result<Option<RangeDigest>, String>>;

    /// Whether this node can read the object store.
    fn has_store(&self) -> bool;

    /// Reads the beginning of these offsets from the object store, as this manifest has them.
    fn read_uploaded(
        &self,
        partition: TopicPartition,
        manifest: ManifestLocation,
        offsets: Range<Offset>,
    ) -> BoxFuture<'_, Result<LogPiece, String>>;
}

impl ReplicaManager {
    /// `None` if this node has no open replica of the partition.
    pub fn describe(&self, id: &TopicPartition) -> Option<ReplicaSummary> {
        let partition = self.get(id)?;
        Some(ReplicaSummary {
            broker_epoch: self.broker_epoch,
            leader_epoch: partition.epoch_for_peers()?,
            log: partition.log().summary(),
        })
    }

    /// Reads for the repair of another replica.
    pub async fn read_piece(
        &self,
        id: &TopicPartition,
        from: Offset,
    ) -> Result<LogPiece, PartitionError> {
        let partition = self.get(id).filter(|it| it.epoch_for_peers().is_some());
        let partition = partition.ok_or(PartitionError::NotLeader)?;
        on_disk(&partition, move |it| {
            Ok(it.log().read_piece(from, PIECE_BYTES)?)
        })
        .await
    }

    /// Reads for the scrubber of another replica.
    pub async fn digest(
        &self,
        id: &TopicPartition,
        offsets: Range<Offset>,
    ) -> Result<Option<RangeDigest>, PartitionError> {
        let partition = self.get(id).ok_or(PartitionError::NotLeader)?;
        on_disk(&partition, move |it| Ok(it.log().digest(offsets)?)).await
    }
}

/// What the tasks of this module share.
struct Repairs {
    manager: Arc<ReplicaManager>,
    plane: Arc<dyn MetadataPlane>,
    peers: Arc<dyn ReplicaPeers>,
}

/// Checks new leaders, and reports and repairs damage. [`ReplicaManager::expect_repairs`] must have
/// been called before the first image was applied. Runs until it is dropped.
pub fn repair_replicas(
    manager: Arc<ReplicaManager>,
    plane: Arc<dyn MetadataPlane>,
    peers: Arc<dyn ReplicaPeers>,
) -> BoxFuture<'static, ()> {
    let repairs = Repairs {
        manager,
        plane,
        peers,
    };
    Box::pin(async move {
        tokio::join!(
            biased;
            repairs.report_damage(),
            repairs.check_leaders(),
            repairs.fill_holes(),
            repairs.compare_replicas()
        );
    })
}

impl Repairs {
    /// Asks each node for these of its replicas, all at once. One that does not answer is left out.
    async fn describe(
        &self,
        wanted: BTreeMap<NodeId, Vec<TopicPartition>>,
    ) -> BTreeMap<(TopicPartition, NodeId), ReplicaSummary> {
        let time_limit = self.manager.signals.timeout_scale.of(DESCRIBE_TIMEOUT);
        let ask = async |(&node, ids): (&NodeId, &Vec<TopicPartition>)| {
            let mut found = Vec::new();
            for ids in ids.chunks(MAX_DESCRIBED) {
                let answer = timeout(time_limit, self.peers.describe(node, ids.to_vec())).await;
                match answer.unwrap_or_else(|elapsed| Err(elapsed.to_string())) {
                    Ok(summaries) => {
                        let summaries = ids.iter().zip(summaries);
                        found.extend(summaries.filter_map(|(id, it)| Some(((*id, node), it?))));
                    }
                    Err(why) => {
                        tracing::debug!(%node, why, "a node does not describe its replicas");
                        break;
                    }
                }
            }
            found
        };
        let mut summaries = BTreeMap::new();
        for found in join_all(wanted.iter().map(ask)).await {
            summaries.extend(found);
        }
        summaries
    }
}

/// Whether a replica should be able to answer, as far as the metadata knows.
fn is_available(image: &Image, registration: &PartitionRegistration, node: NodeId) -> bool {
    image.active_epoch(node).is_some() && !registration.offline.contains(&node)
}

/// Does work on a thread that may block. Gives up when the replica's data directory goes offline.
async fn on_disk<T: Send + 'static>(
    partition: &Arc<Partition>,
    work: impl FnOnce(&Partition) -> Result<T, PartitionError> + Send + 'static,
) -> Result<T, PartitionError> {
    let (log, partition) = (partition.log(), Arc::clone(partition));
    tokio::select! {
        biased;
        () = log.until_offline() => Err(LogError::DirOffline(log.folder().to_owned()).into()),
        done = blocking(move || work(&partition)) => done,
    }
}
