//! Whether a data directory works, and what all directories of a node share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use chronik_base::limit::{Limit, LimitKind};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::broker_topic_stats::BrokerTopicStats;
use super::config::RemotePolicy;
use super::digest::DigestQueue;
use super::health::DamagedLogs;

/// What all data directories of a node share.
#[derive(Debug, Clone)]
pub struct NodeLogState {
    pub(super) producer_limit: Arc<Limit>,
    /// Only counts. Its maximum follows from the other limit.
    pub(super) evicted_batches: Arc<Limit>,
    pub(super) counters: Arc<LogCounters>,
    pub(super) topic_stats: Arc<BrokerTopicStats>,
    pub(super) remote_policy: Arc<Mutex<RemotePolicy>>,
    pub(super) damaged_logs: Arc<DamagedLogs>,
    pub(super) digests: Arc<DigestQueue>,
    /// Sent when a directory changes its state, or a move may begin.
    pub(super) changes: watch::Sender<()>,
}

impl Default for NodeLogState {
    fn default() -> Self {
        Self {
            producer_limit: Limit::new(LimitKind::ProducerStates),
            evicted_batches: Limit::new(LimitKind::ProducerStates),
            counters: Arc::default(),
            topic_stats: Arc::default(),
            remote_policy: Arc::default(),
            damaged_logs: Arc::default(),
            digests: Arc::default(),
            changes: watch::Sender::default(),
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum DirState {
    #[default]
    Online,
    /// Offline until its disk answers again.
    Stalled,
    /// Offline until the next start, for this reason.
    Failed(Arc<str>),
}

/// The state of a data directory. The one with the metadata is always online: its failure ends the
/// node, and its stall gets the node fenced.
#[derive(Debug, Default)]
pub struct DirStatus {
    pub(super) node: NodeLogState,
    state: watch::Sender<DirState>,
    /// Follows `state`, so that appends take no lock.
    is_offline: AtomicBool,
}

impl DirStatus {
    pub fn new(node: &NodeLogState) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            ..Self::default()
        })
    }

    pub fn state(&self) -> DirState {
        self.state.borrow().clone()
    }

    pub fn is_offline(&self) -> bool {
        self.is_offline.load(Ordering::Acquire)
    }

    pub fn has_failed(&self) -> bool {
        matches!(*self.state.borrow(), DirState::Failed(_))
    }

    /// Changes the state, unless the directory has failed. Returns whether it changed.
    pub fn set(&self, new: DirState) -> bool {
        let is_changed = self.state.send_if_modified(|state| {
            if *state == new || matches!(state, DirState::Failed(_)) {
                return false;
            }
            self.is_offline
                .store(new != DirState::Online, Ordering::Release);
            *state = new;
            true
        });
        if is_changed {
            self.node.changes.send_replace(());
        }
        is_changed
    }

    /// Takes the directory offline until the next start.
    pub fn fail(&self, path: &std::path::Path, why: &dyn std::fmt::Display) {
        if self.set(DirState::Failed(why.to_string().into())) {
            tracing::error!(data_dir = %path.display(), %why, "a data directory has failed: its replicas are offline until the node is restarted with a working disk");
        }
    }

    /// Resolves once the directory is offline.
    pub async fn offline(&self) {
        let mut states = self.state.subscribe();
        let offline = states.wait_for(|state| *state != DirState::Online).await;
        drop(offline.expect("`self` has the sender"));
    }
}

/// Totals of all logs of a node since its start.
#[derive(Debug, Default)]
pub struct LogCounters {
    /// Bytes appended as a follower.
    pub replication_bytes_in: AtomicU64,
    /// New segments.
    pub segments_rolled: AtomicU64,
    /// Segments removed by retention and DeleteRecords.
    pub segments_deleted: AtomicU64,
    pub compaction_bytes_read: AtomicU64,
    pub compaction_bytes_written: AtomicU64,
    /// Appends that were taken back because the disk was full.
    pub appends_refused: AtomicU64,
    /// Damaged parts of segments.
    pub holes_found: AtomicU64,
    /// Scrubbed ranges whose records no other replica has confirmed, and at least one has contradicted.
    pub replica_mismatches: AtomicU64,
    /// Bytes that repairs have copied from other replicas.
    pub repair_bytes: AtomicU64,
    pub scrubbed_bytes: AtomicU64,
    /// Producers that were removed from a log before their expiry.
    pub producers_evicted: AtomicU64,
}

impl LogCounters {
    pub(super) fn add(counter: &AtomicU64, count: u64) {
        counter.fetch_add(count, Ordering::Relaxed);
    }
}
