//! The part of share groups (KIP-932) that runs on the leader of a partition: it hands out records
//! to members, and takes their acknowledgements (rule share-state).
//!
//! In reading order:
//! - [`SharePartitions`] has the sessions and the share partitions of this node
//! - `sessions`: the partitions that each member fetches
//! - `partition`: one partition as one group sees it, and the task that stores its state
//! - `in_flight`: the rules for its records, without I/O
//! - `log_batches` prepares what was read from the log for these rules
//! - `dead_letters` writes the records that a group gives up to its dead-letter topic

mod dead_letters;
mod error;
mod in_flight;
mod log_batches;
mod metrics;
mod options;
mod partition;
mod sessions;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use chronik_base::ids::TopicPartition;
use chronik_coordinator::share_state::{ShareCoordinator, SharePartitionKey};
use chronik_coordinator::{CoordinatorContext, CoordinatorTasks};
use chronik_core::stream::Partition;
use chronik_remote::read::RemoteReader;
use parking_lot::{Mutex, MutexGuard};

pub use self::dead_letters::DeadLetterService;
use self::dead_letters::DeadLetterWriter;
pub use self::error::ShareError;
pub use self::in_flight::{
    AcknowledgeType, Acknowledgement, AcquireMode, AcquireRequest, Acquisition, DeliveryLimits,
    LogBatch,
};
pub use self::log_batches::split_batches;
pub use self::metrics::{DeadLetterCounters, ShareCounters, ShareMetrics, SharePartitionMetrics};
pub use self::options::ShareOptions;
use self::partition::PartitionContext;
pub use self::partition::SharePartition;
pub use self::sessions::{
    FINAL_EPOCH, INITIAL_EPOCH, SessionPartition, ShareSessionCache, ShareSessionKey,
};

type PartitionsOfGroup = BTreeMap<TopicPartition, Arc<SharePartition>>;

/// The share partitions that members fetch from this node.
pub struct SharePartitions {
    context: Arc<PartitionContext>,
    tasks: CoordinatorTasks,
    sessions: Mutex<ShareSessionCache>,
    groups: Mutex<BTreeMap<Arc<str>, PartitionsOfGroup>>,
}

impl SharePartitions {
    pub fn new(
        context: &CoordinatorContext,
        coordinator: &Arc<ShareCoordinator>,
        remote: Option<Arc<RemoteReader>>,
    ) -> Arc<Self> {
        let broker = context.settings.static_broker_config();
        let shares = Arc::new(Self {
            context: Arc::new(PartitionContext {
                coordinator: Arc::clone(coordinator),
                clock: Arc::clone(&context.clock),
                dead_letters: DeadLetterWriter::new(context, remote.clone()),
                remote,
                counters: Mutex::default(),
            }),
            tasks: context.tasks.clone(),
            sessions: Mutex::new(ShareSessionCache::new(
                broker.group_share_max_share_sessions as usize,
            )),
            groups: Mutex::default(),
        });
        let service = DeadLetterService::new(&shares);
        context.tasks.spawn(service.remind_leaders());
        shares
    }

    pub fn sessions(&self) -> MutexGuard<'_, ShareSessionCache> {
        self.sessions.lock()
    }

    /// Ends a session, and releases the records of its member.
    pub fn close_session(&self, key: &ShareSessionKey) {
        self.sessions().remove(key);
        self.release_records(key);
    }

    /// Ends the sessions of a connection. So the records of a consumer that has died are delivered
    /// again long before their locks expire.
    pub fn connection_closed(&self, connection: SocketAddr) {
        let keys = self.sessions().remove_connection(connection);
        for key in &keys {
            self.release_records(key);
        }
    }

    fn release_records(&self, key: &ShareSessionKey) {
        let partitions = self.groups.lock().get(&key.group).cloned();
        for partition in partitions.iter().flat_map(BTreeMap::values) {
            partition.release_member(&key.member);
        }
    }

    /// Returns a share partition, which starts to load its state if it is new. `options` apply
    /// from now on.
    pub fn open(
        self: &Arc<Self>,
        group: &Arc<str>,
        replica: Arc<Partition>,
        options: ShareOptions,
    ) -> Result<Arc<SharePartition>, ShareError> {
        let leader_epoch = replica.led_epoch().ok_or(ShareError::NotLeader)?;
        let mut groups = self.groups.lock();
        let partitions = groups.entry(Arc::clone(group)).or_default();
        if let Some(partition) = partitions.get(&replica.id())
            && partition.reuse(leader_epoch, options)
        {
            return Ok(Arc::clone(partition));
        }
        let key = SharePartitionKey::new(group, replica.id());
        let partition =
            SharePartition::new(&self.context, key.clone(), replica, leader_epoch, options);
        partitions.insert(key.partition, Arc::clone(&partition));
        let (all, running) = (Arc::clone(self), Arc::clone(&partition));
        self.tasks.spawn(async move {
            running.run().await;
            all.remove(&key, &running);
        });
        Ok(partition)
    }

    /// Removes a share partition that has ended, unless another has replaced it.
    fn remove(&self, key: &SharePartitionKey, ended: &Arc<SharePartition>) {
        let mut groups = self.groups.lock();
        if let Some(partitions) = groups.get_mut(&key.group)
            && partitions
                .get(&key.partition)
                .is_some_and(|it| Arc::ptr_eq(it, ended))
        {
            partitions.remove(&key.partition);
            if partitions.is_empty() {
                groups.remove(&key.group);
            }
        }
    }

    pub fn metrics(&self) -> ShareMetrics {
        let groups = self.groups.lock().clone();
        let sessions = self.sessions().count();
        let counters = *self.context.counters.lock();
        let partitions = groups.values().flat_map(BTreeMap::values);
        ShareMetrics {
            sessions,
            counters,
            dead_letters: self.context.dead_letters.counters(),
            partitions: partitions.filter_map(|it| it.metrics()).collect(),
        }
    }
}
