//! All replicas of this node. They follow the metadata image.
//!
//! Requests look replicas up in an immutable map, which is replaced as a whole: no lock, no
//! allocation. One task applies images, and one moves replicas between data directories.

mod directories;
mod image_changes;
mod mirror_resets;
mod moves;
mod offline;
mod remote;
mod replication;

use std::collections::HashMap;
use std::sync::Arc;

use arc_swap::{ArcSwap, ArcSwapOption};
use chronik_base::ids::{
    BrokerEpoch, LeaderEpoch, NodeId, PartitionIndex, TopicId, TopicPartition,
};
use chronik_base::timeouts::TimeoutScale;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

pub use self::directories::report_directories;
use self::image_changes::ImageChanges;
pub use self::mirror_resets::finish_mirror_resets;
pub use self::moves::move_replicas;
pub use self::offline::resign_offline_replicas;
pub use self::remote::skip_recoveries;
use super::signals::ReplicaSignals;
use super::{LeadershipListener, Partition, TopicSettings};
use crate::log::{LogDirs, LogError};
use crate::metadata::Image;

/// All replicas of this node.
pub struct ReplicaManager {
    pub(super) node: NodeId,
    pub(super) broker_epoch: BrokerEpoch,
    pub(super) logs: Arc<LogDirs>,
    settings: Arc<dyn TopicSettings>,
    replicas: ArcSwap<ReplicaMap>,
    /// Locked while an image is applied, so that new listeners neither miss a leadership nor get it
    /// twice.
    listeners: Mutex<LeadershipListeners>,
    /// The image that was applied last, or is being applied.
    pub(super) image: ArcSwapOption<Image>,
    applied_index: watch::Sender<u64>,
    pub(super) signals: Arc<ReplicaSignals>,
}

/// The replicas that requests look up. The maps are persistent: a change copies a few nodes of the
/// tree, not ten thousand entries.
#[derive(Clone, Default)]
struct ReplicaMap {
    by_id: imbl::OrdMap<TopicId, Arc<TopicReplicas>>,
    by_name: imbl::HashMap<Arc<str>, Arc<TopicReplicas>>,
    /// Replicas of this node that are not open: the disk is full, the data directory is offline or
    /// lost, or the replica is `switching`. `apply` tries them again.
    offline: imbl::OrdSet<TopicPartition>,
    /// The offline replicas that were open before. Each may still be changing its log.
    suspended: imbl::OrdMap<TopicPartition, Arc<Partition>>,
    /// The leader epochs in which replicas were suspended as leaders. They need newer ones to lead
    /// again, because they have forgotten their proposals (rule 6).
    ended_epochs: imbl::OrdMap<TopicPartition, LeaderEpoch>,
    /// The replica that is closed for the last step of its move to another data directory.
    switching: Option<TopicPartition>,
}

/// The replicas of one topic by partition index; `None` where this node has none.
#[derive(Clone)]
struct TopicReplicas {
    name: Arc<str>,
    partitions: Vec<Option<Arc<Partition>>>,
}

impl TopicReplicas {
    fn get(&self, partition: i32) -> Option<&Arc<Partition>> {
        self.partitions
            .get(usize::try_from(partition).ok()?)?
            .as_ref()
    }

    fn set(&mut self, partition: PartitionIndex, replica: Option<Arc<Partition>>) {
        let index = partition.get() as usize;
        if self.partitions.len() <= index {
            self.partitions.resize(index + 1, None);
        }
        self.partitions[index] = replica;
    }
}

/// The listeners of each topic.
#[derive(Default)]
struct LeadershipListeners(HashMap<Arc<str>, Vec<Arc<dyn LeadershipListener>>>);

/// A change of leadership. Listeners are notified after requests can see it.
enum LeadershipEvent {
    Elected(Arc<Partition>, LeaderEpoch),
    Resigned(Arc<Partition>),
}

impl ReplicaManager {
    /// Starts without replicas; `apply` adds them.
    ///
    /// `broker_epoch` is the registration of this process. The process leads only partitions whose
    /// leadership was given to this registration (rule 1).
    pub fn new(
        node: NodeId,
        broker_epoch: BrokerEpoch,
        logs: Arc<LogDirs>,
        settings: Arc<dyn TopicSettings>,
        timeout_scale: TimeoutScale,
    ) -> Arc<Self> {
        Arc::new(Self {
            node,
            broker_epoch,
            logs,
            settings,
            replicas: ArcSwap::default(),
            listeners: Mutex::default(),
            image: ArcSwapOption::empty(),
            signals: Arc::new(ReplicaSignals::new(timeout_scale)),
            applied_index: watch::Sender::new(0),
        })
    }

    /// Notifies the listener of each leadership of this node in one topic: at once of the current
    /// ones, and of later ones as they begin and end.
    ///
    /// The listener may look up replicas. It must not call `apply` or `listen`.
    pub fn listen(&self, topic: &str, listener: Arc<dyn LeadershipListener>) {
        let mut listeners = self.listeners.lock();
        if let Some(replicas) = self.replicas.load().by_name.get(topic) {
            for partition in replicas.partitions.iter().flatten() {
                if let Some(epoch) = partition.led_epoch() {
                    listener.elected(partition, epoch);
                }
            }
        }
        listeners.0.entry(topic.into()).or_default().push(listener);
    }

    /// Opens, updates and deletes replicas until they match the image. Blocks on the disk; called
    /// only by the task that follows images.
    ///
    /// A replica whose log cannot be opened because the disk is full stays offline, and the others
    /// are not affected. Applying the same image again tries to open it again.
    ///
    /// An image from before this process registered is ignored. It is older than the logs on disk,
    /// so a log that it does not contain must not be deleted.
    pub fn apply(&self, image: &Arc<Image>) -> Result<(), LogError> {
        if image
            .node(self.node)
            .is_none_or(|node| node.epoch < self.broker_epoch)
        {
            return Ok(());
        }
        let listeners = self.listeners.lock();
        // Before the replicas get their registrations: by an older image, a leader would remove
        // members from its new ISR that were fenced then.
        let before = self.image.swap(Some(Arc::clone(image)));
        self.signals.version.set(image.cluster_version());
        self.logs.raise_format(image.cluster_version().get())?;
        let mut changes = ImageChanges::new(self, image);
        match &before {
            None => changes.apply_first()?,
            Some(before) => changes.apply_since(before)?,
        }
        self.logs.set_has_topic_settings();
        self.publish(changes, &listeners);
        self.applied_index.send_replace(image.index());
        self.logs.remove_leftovers()
    }

    /// Makes replicas rely on [`super::repair_replicas`]: one that may lack records does not lead before
    /// that has checked it.
    pub fn expect_repairs(&self) {
        self.signals.enable_repairs();
    }

    /// Until when no other node can have taken over from this one (rule leader-lease). With `None`, leaders
    /// don't ask.
    pub fn set_lease(&self, end: Option<Instant>) {
        if self.signals.lease.set_end(end) {
            for partition in self.replicas.load().iter() {
                partition.on_lease_renewed();
            }
        }
    }

    /// Applies the current registrations of these replicas again, because they have met a prerequisite.
    /// Blocks.
    pub(super) fn register_again(&self, partitions: &[Arc<Partition>]) {
        let listeners = self.listeners.lock();
        let Some(image) = self.image.load_full() else {
            return;
        };
        let mut changes = ImageChanges::new(self, &image);
        for partition in partitions {
            changes.register_again(partition);
        }
        self.publish(changes, &listeners);
    }

    /// Lets requests see the changes, and notifies the listeners.
    fn publish(&self, changes: ImageChanges<'_>, listeners: &LeadershipListeners) {
        let ImageChanges {
            replicas,
            events,
            followers_changed,
            ..
        } = changes;
        self.replicas.store(Arc::new(replicas));
        if followers_changed || !events.is_empty() {
            self.signals.led_partitions_changed();
        }
        for event in events {
            listeners.notify(&event);
        }
    }

    /// Waits until the image of this Raft index is applied.
    pub async fn applied(&self, index: u64) {
        // Cannot fail: `self` holds the sender.
        let _ = self
            .applied_index
            .subscribe()
            .wait_for(|applied| *applied >= index)
            .await;
    }

    /// Whether this node's replica has no log that it can use, because the disk is full or the data
    /// directory is offline or lost.
    pub fn is_offline(&self, id: &TopicPartition) -> bool {
        let replicas = self.replicas.load();
        replicas.offline.contains(id) && replicas.switching != Some(*id)
    }

    /// Whether any replica is offline, so that `apply` should be called again.
    pub fn has_offline(&self) -> bool {
        !self.replicas.load().offline.is_empty()
    }

    /// A replica by topic id.
    pub fn get(&self, id: &TopicPartition) -> Option<Arc<Partition>> {
        self.replicas
            .load()
            .by_id
            .get(&id.topic)?
            .get(id.partition.get())
            .cloned()
    }

    /// A replica by topic name.
    pub fn by_name(&self, topic: &str, partition: i32) -> Option<Arc<Partition>> {
        self.replicas
            .load()
            .by_name
            .get(topic)?
            .get(partition)
            .cloned()
    }

    /// All replicas, by topic id and partition.
    pub fn all(&self) -> Vec<Arc<Partition>> {
        self.replicas.load().iter().cloned().collect()
    }
}

impl ReplicaMap {
    fn iter(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.by_id
            .values()
            .flat_map(|topic| topic.partitions.iter().flatten())
    }
}

impl LeadershipListeners {
    fn notify(&self, event: &LeadershipEvent) {
        let (LeadershipEvent::Elected(partition, _) | LeadershipEvent::Resigned(partition)) = event;
        for listener in self.0.get(partition.topic()).into_iter().flatten() {
            match event {
                LeadershipEvent::Elected(partition, epoch) => listener.elected(partition, *epoch),
                LeadershipEvent::Resigned(partition) => {
                    listener.resigned(partition.topic(), partition.index());
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
