//! What all logs of a data directory share.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use chronik_base::io::clock::Clock;
use chronik_base::io::disk::Disk;
use chronik_base::limit::Limit;
use parking_lot::Mutex;

use super::broker_topic_stats::BrokerTopicStats;
use super::checkpoint::CheckpointFile;
use super::config::RemotePolicy;
use super::dir_status::DirStatus;
pub(super) use super::dir_status::LogCounters;
use super::error::LogError;
use super::format::DataFormat;
use super::health::EndState;
use super::producer_state::EVICTED_BATCHES_PER_PRODUCER;
use super::read_ahead::ReadAheadPool;
use super::set_aside::SetAside;
use super::shutdown::ShutdownSignal;
use crate::wal::{DiscardedRounds, GroupCommitWal, WalError};

/// The disk, the WAL and the bookkeeping that all logs of a data directory share.
pub(super) struct LogContext {
    pub disk: Arc<dyn Disk>,
    pub wal: Arc<GroupCommitWal>,
    pub clock: Arc<dyn Clock>,
    pub counters: Arc<LogCounters>,
    pub topic_stats: Arc<BrokerTopicStats>,
    pub status: Arc<DirStatus>,
    pub checkpoints: CheckpointFile,
    /// Directory for the logs of partitions that this node should not have.
    pub stray_dir: PathBuf,
    /// Where this start has moved the directories that had no topic id, by their former paths.
    pub unidentified: Mutex<BTreeMap<PathBuf, PathBuf>>,
    /// Directory for the bytes that recovery removes from logs.
    pub damaged_dir: PathBuf,
    pub set_aside_by_recovery: Mutex<Vec<SetAside>>,
    /// Each log takes its appends when it is opened.
    pub discarded_rounds: Mutex<DiscardedRounds>,
    /// What a log gets that is opened or created now.
    pub end_state: Mutex<EndState>,
    pub delayed_deletions: Mutex<Vec<DelayedDeletion>>,
    pub shutdown: ShutdownSignal,
    /// See [`Self::compaction_rate`]; 0 is unlimited.
    pub compaction_bytes_per_second: AtomicU64,
    pub running_compactions: AtomicU64,
    pub format: Arc<DataFormat>,
    pub read_ahead: Arc<ReadAheadPool>,
}

/// A renamed file or directory that will be deleted.
pub(super) struct DelayedDeletion {
    /// In ms of the monotonic clock.
    pub due_ms: u64,
    pub path: PathBuf,
    /// The size of the log, if the path is the directory of one that was deleted. Otherwise 0.
    pub log_bytes: u64,
}

impl LogContext {
    pub(super) fn monotonic_ms(&self) -> i64 {
        self.clock.monotonic().as_millis() as i64
    }

    /// The limit for the producers of all logs of the node.
    pub(super) fn producer_limit(&self) -> &Arc<Limit> {
        &self.status.node.producer_limit
    }

    /// Counts the batches of evicted producers, in all logs of the node.
    pub(super) fn evicted_batches(&self) -> &Arc<Limit> {
        &self.status.node.evicted_batches
    }

    pub(super) fn max_evicted_batches(&self) -> u64 {
        (self.producer_limit().max()).saturating_mul(EVICTED_BATCHES_PER_PRODUCER)
    }

    pub(super) fn remote_policy(&self) -> RemotePolicy {
        *self.status.node.remote_policy.lock()
    }

    /// How many bytes all compactions together may read and write in a second; `None` is unlimited.
    pub(super) fn compaction_rate(&self) -> Option<u64> {
        Some(self.compaction_bytes_per_second.load(Ordering::Relaxed)).filter(|rate| *rate > 0)
    }

    /// Applies to running compactions too.
    pub(super) fn set_compaction_rate(&self, rate: Option<u64>) {
        self.compaction_bytes_per_second
            .store(rate.unwrap_or(0), Ordering::Relaxed);
        self.shutdown.recheck_sleepers();
    }

    /// Deletes a file or directory after a delay. It was renamed before.
    pub(super) fn delete_later(&self, path: PathBuf, delay_ms: u64, log_bytes: u64) {
        let now_ms = self.clock.monotonic().as_millis() as u64;
        self.delayed_deletions.lock().push(DelayedDeletion {
            due_ms: now_ms.saturating_add(delay_ms),
            path,
            log_bytes,
        });
    }

    /// Fails the data directory because a log's files were left half changed. They no longer match
    /// the state in memory, and only recovery at the next start can repair that.
    pub(super) fn fail_half_done(&self, error: &LogError) -> LogError {
        let fatal = WalError::HalfDone(error.to_string());
        self.wal.fail(&fatal);
        fatal.into()
    }
}
