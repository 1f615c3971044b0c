//! Signals from the partitions to the background tasks: this node leads other partitions than
//! before, an ISR needs a check, or a link has failed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use chronik_base::ids::{NodeId, TopicPartition};
use chronik_base::timeouts::TimeoutScale;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::IsrCounters;
use super::lease::LeaderLease;
use crate::metadata::{Capability, ClusterVersion};

/// The cluster version of the image that this node applies, for code that has no image.
#[derive(Debug, Clone, Default)]
pub(super) struct AppliedVersion(Arc<AtomicU32>);

impl AppliedVersion {
    pub(super) fn set(&self, version: ClusterVersion) {
        self.0.store(version.get(), Ordering::Release);
    }

    /// False before the first image.
    pub(super) fn supports(&self, capability: Capability) -> bool {
        let version = ClusterVersion::new(self.0.load(Ordering::Acquire));
        version.is_some_and(|it| it.supports(capability))
    }
}

/// Partitions signal here, also in a commit round. The WAL senders and the ISR maintenance wait
/// here.
#[derive(Debug)]
pub(super) struct ReplicaSignals {
    led_partitions_version: watch::Sender<u64>,
    isr_checks: Mutex<BTreeSet<TopicPartition>>,
    isr_check_requested: Notify,
    failed_links: Mutex<BTreeSet<NodeId>>,
    pub(super) isr_counters: IsrCounters,
    /// This and the next three go in the other direction: from the node to all partitions.
    pub(super) version: AppliedVersion,
    pub(super) lease: LeaderLease,
    has_repairs: AtomicBool,
    pub(super) timeout_scale: TimeoutScale,
}

impl ReplicaSignals {
    pub(super) fn new(timeout_scale: TimeoutScale) -> Self {
        Self {
            led_partitions_version: watch::Sender::new(0),
            isr_checks: Mutex::default(),
            isr_check_requested: Notify::new(),
            failed_links: Mutex::default(),
            isr_counters: IsrCounters::default(),
            version: AppliedVersion::default(),
            lease: LeaderLease::new(),
            has_repairs: AtomicBool::default(),
            timeout_scale,
        }
    }

    /// This node leads other partitions than before, or for other followers.
    pub(super) fn led_partitions_changed(&self) {
        self.led_partitions_version
            .send_modify(|version| *version += 1);
    }

    /// A number that changes with each `led_partitions_changed`.
    pub(super) fn led_partitions_version(&self) -> watch::Receiver<u64> {
        self.led_partitions_version.subscribe()
    }

    /// A task checks new leaders and repairs damage.
    pub(super) fn enable_repairs(&self) {
        self.has_repairs.store(true, Ordering::Release);
    }

    /// Whether that task runs, and the cluster version has its commands.
    pub(super) fn reports_damage(&self) -> bool {
        self.has_repairs.load(Ordering::Acquire) && self.version.supports(Capability::DamageReports)
    }

    /// Asks for a check whether the partition's ISR has to change.
    pub(super) fn request_isr_check(&self, partition: TopicPartition) {
        if self.isr_checks.lock().insert(partition) {
            self.isr_check_requested.notify_one();
        }
    }

    /// Waits until a check is requested.
    pub(super) async fn isr_check_requested(&self) {
        self.isr_check_requested.notified().await;
    }

    pub(super) fn note_failed_link(&self, follower: NodeId) {
        self.failed_links.lock().insert(follower);
    }

    /// Takes the followers whose links have failed since the last call.
    pub(super) fn take_failed_links(&self) -> BTreeSet<NodeId> {
        std::mem::take(&mut self.failed_links.lock())
    }

    /// Takes the partitions for which a check was requested.
    pub(super) fn take_isr_checks(&self) -> BTreeSet<TopicPartition> {
        std::mem::take(&mut self.isr_checks.lock())
    }
}
