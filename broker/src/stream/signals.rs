//! Signals from the partitions to the background tasks: this node leads other partitions than
//! before, or an ISR needs a check.

use std::collections::BTreeSet;

use chronik_base::ids::TopicPartition;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::append_subscribers::EarlySend;

/// Partitions signal here, also in a commit round. The WAL senders and the ISR maintenance wait
/// here.
#[derive(Debug)]
pub(super) struct ReplicaSignals {
    led_partitions_version: watch::Sender<u64>,
    isr_checks: Mutex<BTreeSet<TopicPartition>>,
    isr_check_requested: Notify,
    /// The one signal in the other direction: from the metadata to all partitions.
    pub(super) early_send: EarlySend,
}

impl Default for ReplicaSignals {
    fn default() -> Self {
        Self {
            led_partitions_version: watch::Sender::new(0),
            isr_checks: Mutex::default(),
            isr_check_requested: Notify::new(),
            early_send: EarlySend::default(),
        }
    }
}

impl ReplicaSignals {
    /// This node leads other partitions than before, or for other followers.
    pub(super) fn led_partitions_changed(&self) {
        self.led_partitions_version
            .send_modify(|version| *version += 1);
    }

    /// A number that changes with each `led_partitions_changed`.
    pub(super) fn led_partitions_version(&self) -> watch::Receiver<u64> {
        self.led_partitions_version.subscribe()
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

    /// Takes the partitions for which a check was requested.
    pub(super) fn take_isr_checks(&self) -> BTreeSet<TopicPartition> {
        std::mem::take(&mut self.isr_checks.lock())
    }
}
