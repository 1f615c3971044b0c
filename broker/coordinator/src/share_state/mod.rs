//! The share coordinator stores what share groups have done with the records of each partition
//! (rule share-state). Its clients are nodes: the group coordinator creates and deletes the state,
//! and the leader of the partition reads and writes it.
//!
//! In reading order:
//! - `state`: what is stored
//! - [`ShareCoordinator`] takes an operation to the node that has the state, with retries
//! - `rpc`: the calls between nodes
//! - `shard`: the rules of the operations
//! - `records` encodes the state for `__share_group_state`

mod records;
mod rpc;
mod shard;
mod state;

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, NodeId, Offset, TopicPartition};
use chronik_config::Settings;
use chronik_core::metadata::Capability;
pub use chronik_core::metadata::topic_names::SHARE_STATE_TOPIC;
use chronik_core::stream::Partition;
use chronik_protocol::ErrorCode;
use tokio::time::{sleep, timeout};

pub use self::shard::StoredState;
use self::shard::{ShareCoordinatorShard, ShareRequest, StateOperation, StateResult};
pub use self::state::{
    ArchiveCause, RecordState, SharePartitionKey, ShareState, StateBatch, StateEpoch,
};
use super::context::CoordinatorContext;
use super::internal_topic::{InternalTopic, segment_bytes};
use super::runtime::CoordinatorRuntime;

/// How long an operation is retried while its coordinator moves. Clients wait 30 s.
const RETRY_TIME: Duration = Duration::from_secs(10);
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(10);
const MAX_RETRY_DELAY: Duration = Duration::from_millis(200);
/// How often the epoch of a state is looked up, if it has changed before the state was replaced.
const MAX_REPLACE_ATTEMPTS: usize = 3;
/// Counted from the start of the node. With Kafka's five minutes, the log of a leader that keeps
/// restarting would grow for as long as it does.
const PRUNE_INTERVAL: Duration = Duration::from_mins(1);

/// This node's share coordinator, and the way to those of the other nodes.
pub struct ShareCoordinator {
    context: CoordinatorContext,
    runtime: Arc<CoordinatorRuntime<ShareCoordinatorShard>>,
    write_timeout: Duration,
}

impl ShareCoordinator {
    pub(super) fn start(context: &CoordinatorContext) -> Arc<Self> {
        let broker = context.settings.static_broker_config();
        let updates = broker.share_coordinator_snapshot_update_records_per_snapshot;
        let coordinator = Arc::new(Self {
            context: context.clone(),
            runtime: CoordinatorRuntime::start(
                context,
                state_topic(&context.settings),
                move |_, _| ShareCoordinatorShard::new(updates),
            ),
            write_timeout: Duration::from_millis(broker.share_coordinator_write_timeout_ms as u64),
        });
        let pruner = Arc::clone(&coordinator);
        context.tasks.spawn(async move {
            loop {
                sleep(PRUNE_INTERVAL).await;
                pruner.prune().await;
            }
        });
        coordinator
    }

    /// The node that has the state of a share partition. Creates the topic if it does not exist.
    pub async fn find_coordinator(&self, key: &SharePartitionKey) -> Option<NodeId> {
        self.runtime.find_coordinator(&key.coordinator_key()).await
    }

    /// Creates the state of a share partition, unless it exists.
    pub async fn initialize(
        &self,
        key: &SharePartitionKey,
        start_offset: Option<Offset>,
    ) -> Result<(), ErrorCode> {
        self.call(key, StateOperation::Initialize { start_offset })
            .await
            .map(drop)
    }

    /// Resets the state of a share partition.
    pub async fn reset(
        &self,
        key: &SharePartitionKey,
        start_offset: Option<Offset>,
    ) -> Result<(), ErrorCode> {
        self.initialize(key, start_offset).await?;
        self.replace(key, |state_epoch| StateOperation::Reset {
            state_epoch,
            start_offset,
        })
        .await
    }

    pub async fn delete(&self, key: &SharePartitionKey) -> Result<(), ErrorCode> {
        self.replace(key, |state_epoch| StateOperation::Delete { state_epoch })
            .await
    }

    /// Applies an operation in the current state epoch, if there is a state. A copy of the
    /// operation that arrives late is fenced.
    async fn replace(
        &self,
        key: &SharePartitionKey,
        operation: impl Fn(StateEpoch) -> StateOperation,
    ) -> Result<(), ErrorCode> {
        for _ in 0..MAX_REPLACE_ATTEMPTS {
            let Some(stored) = self.describe(key).await? else {
                return Ok(());
            };
            match self.call(key, operation(stored.state_epoch)).await {
                Err(ErrorCode::FencedStateEpoch) => {}
                result => return result.map(drop),
            }
        }
        Err(ErrorCode::CoordinatorNotAvailable)
    }

    pub async fn describe(
        &self,
        key: &SharePartitionKey,
    ) -> Result<Option<StoredState>, ErrorCode> {
        self.call(key, StateOperation::Describe).await
    }

    /// Returns the state to the leader of the partition. Former leaders cannot write afterwards.
    pub async fn read(
        &self,
        key: &SharePartitionKey,
        leader_epoch: LeaderEpoch,
    ) -> Result<Option<StoredState>, ErrorCode> {
        Box::pin(self.rewind_after_truncation(key)).await?;
        self.call(key, StateOperation::Read { leader_epoch }).await
    }

    /// Forgets what a group has done with records that an unclean election has removed, because their
    /// offsets get other records (rule same-records). The leader does so before its first read.
    async fn rewind_after_truncation(&self, key: &SharePartitionKey) -> Result<(), ErrorCode> {
        let image = self.context.metadata.image();
        let unclean_epoch = (image.partition(&key.partition)).and_then(|it| it.unclean_epoch);
        let Some((unclean_epoch, log)) =
            unclean_epoch.zip(self.context.partitions.get(&key.partition))
        else {
            return Ok(());
        };
        let stored = self.describe(key).await?;
        let Some(stored) = stored.filter(|it| it.leader_epoch < unclean_epoch) else {
            return Ok(());
        };
        let Some((_, end)) = log.end_offset_for_epoch(stored.leader_epoch) else {
            return Ok(());
        };
        let ShareState {
            start_offset,
            batches,
        } = stored.state;
        if start_offset <= Some(end) && batches.iter().all(|it| it.last_offset < end.get()) {
            return Ok(());
        }
        let reset = StateOperation::Reset {
            state_epoch: stored.state_epoch,
            start_offset: start_offset.min(Some(end)),
        };
        self.call(key, reset).await.map(drop)
    }

    /// Stores a change. After COORDINATOR_NOT_AVAILABLE it may or may not be stored.
    pub async fn write(
        &self,
        key: &SharePartitionKey,
        state_epoch: StateEpoch,
        leader_epoch: LeaderEpoch,
        change: ShareState,
    ) -> Result<(), ErrorCode> {
        self.call(
            key,
            StateOperation::Write {
                state_epoch,
                leader_epoch,
                change,
            },
        )
        .await
        .map(drop)
    }

    async fn call(&self, key: &SharePartitionKey, operation: StateOperation) -> StateResult {
        let CoordinatorContext { clock, peers, .. } = &self.context;
        let deadline = clock.monotonic() + RETRY_TIME;
        let mut delay = FIRST_RETRY_DELAY;
        while clock.monotonic() < deadline {
            let result = match self.find_coordinator(key).await {
                Some(node) if node == self.context.node => {
                    self.operate_here(key.clone(), operation.clone()).await
                }
                Some(node) => rpc::operate(peers, node, key, &operation).await,
                None => Err(ErrorCode::CoordinatorNotAvailable),
            };
            match result {
                Err(
                    ErrorCode::NotCoordinator
                    | ErrorCode::CoordinatorLoadInProgress
                    | ErrorCode::CoordinatorNotAvailable,
                ) => sleep(delay).await,
                result => return result,
            }
            delay = MAX_RETRY_DELAY.min(delay * 2);
        }
        Err(ErrorCode::CoordinatorNotAvailable)
    }

    /// Passes an operation to a shard of this node.
    async fn operate_here(&self, key: SharePartitionKey, operation: StateOperation) -> StateResult {
        self.runtime
            .request_with_timeout(&key.coordinator_key(), self.write_timeout, |reply| {
                ShareRequest::Operation(key, operation, reply)
            })
            .await?
    }

    /// Asks the leader of a partition for its high watermark. `None` if no leader knows it now.
    pub async fn high_watermark(&self, partition: TopicPartition) -> Option<Offset> {
        let leader = self
            .context
            .metadata
            .image()
            .partition(&partition)?
            .leader?;
        if leader == self.context.node {
            return self.own_high_watermark(partition);
        }
        rpc::high_watermark(&self.context.peers, leader, partition).await
    }

    fn own_high_watermark(&self, partition: TopicPartition) -> Option<Offset> {
        let offsets = self.context.partitions.get(&partition)?.latest_offsets();
        Some(offsets.ok()?.high_watermark)
    }

    /// The share partitions with records that wait for a dead-letter topic, of those whose state this
    /// node has. Shards that are not ready are left out.
    pub async fn archiving_partitions(&self) -> Vec<SharePartitionKey> {
        let shards = self.runtime.request_all(ShareRequest::ListArchiving).await;
        shards.into_iter().flatten().flatten().collect()
    }

    /// Deletes the records that newer snapshots make redundant. Compaction cannot do that, because
    /// all updates of a share partition have the same key.
    pub async fn prune(&self) {
        let image = self.context.metadata.image();
        if !image.supports(Capability::Coordinators) {
            return;
        }
        let count = image
            .topic(SHARE_STATE_TOPIC)
            .map_or(0, |it| it.partitions.len());
        for index in 0..count as i32 {
            if let Some(partition) = self.context.partitions.by_name(SHARE_STATE_TOPIC, index) {
                self.prune_partition(&partition).await;
            }
        }
    }

    /// Leaves a partition whose shard is not ready to the next round.
    async fn prune_partition(&self, partition: &Partition) {
        let Ok(shard) = self.runtime.shard(partition.index()) else {
            return;
        };
        let before = partition.offsets();
        let log_records = before.high_watermark.since(before.log_start);
        let snapshots = shard.request(|reply| ShareRequest::SnapshotAll { log_records, reply });
        if timeout(self.write_timeout, snapshots).await == Ok(Ok(true))
            && let Err(error) = partition.delete_records(before.high_watermark)
        {
            tracing::info!(partition = %partition.index(), %error, "could not prune {SHARE_STATE_TOPIC}");
        }
    }
}

fn state_topic(settings: &Settings) -> InternalTopic {
    let broker = settings.static_broker_config();
    InternalTopic::new(
        settings,
        SHARE_STATE_TOPIC,
        broker.share_coordinator_state_topic_num_partitions,
        (
            "share.coordinator.state.topic.replication.factor",
            broker.share_coordinator_state_topic_replication_factor,
        ),
        vec![
            ("cleanup.policy", "delete".to_owned()),
            ("compression.type", "producer".to_owned()),
            (
                "min.insync.replicas",
                broker.share_coordinator_state_topic_min_isr.to_string(),
            ),
            // Whatever the broker's defaults are, only pruning may delete records.
            ("retention.bytes", "-1".to_owned()),
            ("retention.ms", "-1".to_owned()),
            segment_bytes(
                "share.coordinator.state.topic.segment.bytes",
                broker.share_coordinator_state_topic_segment_bytes,
            ),
        ],
    )
}
