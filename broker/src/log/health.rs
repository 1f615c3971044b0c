//! The state of logs that may be damaged, as the rest of the node sees it.

use std::collections::BTreeSet;
use std::ops::Range;

use chronik_base::ids::{Offset, TopicPartition};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

/// Whether a log has all records that it had flushed when its node stopped. Only other replicas can
/// tell: the loss of the newest records may leave no trace on the disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum EndState {
    #[default]
    Verified,
    /// There is no sign of a loss, but no proof either, as after a crash.
    Unverified,
    /// The journal was damaged, or the data directory is an old copy.
    MayLackEnd,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogDamage {
    /// The offsets that cannot be read, in order.
    pub ranges: Vec<Range<Offset>>,
    /// The producer state and the aborted transactions lack batches that were in holes.
    pub needs_replay: bool,
}

/// The logs of a node that are damaged or suspect, or were until recently.
#[derive(Debug, Default)]
pub struct DamagedLogs {
    ids: Mutex<BTreeSet<TopicPartition>>,
    additions: watch::Sender<()>,
    /// The callers of `until_reported`.
    waiters: Mutex<Vec<oneshot::Sender<()>>>,
}

impl DamagedLogs {
    pub fn insert(&self, id: TopicPartition) {
        if self.ids.lock().insert(id) {
            self.additions.send_replace(());
        }
    }

    /// Removes a log unless `is_damaged` says that it has to stay. A log that becomes damaged
    /// meanwhile is not missed.
    pub fn remove_unless(&self, id: TopicPartition, is_damaged: impl FnOnce() -> bool) {
        self.ids.lock().remove(&id);
        if is_damaged() {
            self.ids.lock().insert(id);
        }
    }

    pub fn ids(&self) -> Vec<TopicPartition> {
        self.ids.lock().iter().copied().collect()
    }

    /// Changes when a log is added, or somebody begins to wait for the reports.
    pub fn additions(&self) -> watch::Receiver<()> {
        self.additions.subscribe()
    }

    /// Waits until the metadata has all damage and all repairs that this node knew of at the call. The
    /// caller needs a timeout, because that can't happen without a leader, or once the node stops.
    pub async fn until_reported(&self) {
        let (waiter, reported) = oneshot::channel();
        self.waiters.lock().push(waiter);
        self.additions.send_replace(());
        // An error means that the task that reports has ended with its node.
        let _ = reported.await;
    }

    /// For the task that reports. It answers them when it next finds nothing to report.
    pub(crate) fn take_waiters(&self) -> Vec<oneshot::Sender<()>> {
        std::mem::take(&mut *self.waiters.lock())
    }
}
