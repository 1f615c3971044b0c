//! Opens a data directory with the code of a real start, but keeps all changes in memory. So the check
//! reports what a start would find and do, the replay of the journal included.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::Offset;
use chronik_base::io::clock::SystemClock;
use chronik_base::io::disk::Disk;

use super::overlay::OverlayDisk;
use crate::log::checkpoint::LogCheckpoint;
use crate::log::error::LogError;
use crate::log::segment::{Hole, Segment};
use crate::log::set_aside::{DAMAGED_DIR, SetAside};
use crate::log::{Log, LogManager, LogManagerOptions};
use crate::wal::{Durability, GroupCommitWal, WalOptions, WalRunMode};

/// A data directory after a start.
pub(super) struct TrialStart {
    /// Has the files as the start has left them.
    pub disk: Arc<dyn Disk>,
    /// By directory.
    pub logs: BTreeMap<PathBuf, RecoveredLog>,
    pub set_aside: Vec<SetAside>,
}

pub(super) struct RecoveredLog {
    /// Has the offsets, epochs and segments of the whole log.
    pub content: LogCheckpoint,
    /// By the base of their segment. A start does not read what the checkpoint has, so there may be more.
    pub holes: BTreeMap<Offset, Vec<Hole>>,
}

impl TrialStart {
    /// Blocks.
    pub(super) fn run(
        disk: &Arc<dyn Disk>,
        data_dir: &Path,
        is_clean: bool,
    ) -> Result<Self, LogError> {
        let root = data_dir.join("wal");
        let is_wanted = |dir: &Path| dir.starts_with(&root) && dir != root.join("__meta");
        let sink = data_dir.join(DAMAGED_DIR);
        let overlay = OverlayDisk::new(Arc::clone(disk), data_dir, sink, is_wanted);
        let disk: Arc<dyn Disk> = Arc::new(overlay.map_err(LogError::io("listing", &root))?);
        let wal = GroupCommitWal::open_with(
            Arc::clone(&disk),
            root.join("__commit"),
            wal_options(is_clean),
            WalRunMode::Threads,
            // The call that meets the error returns it.
            Box::new(|_| {}),
        )?;
        let manager = LogManager::open(
            Arc::clone(&disk),
            data_dir.to_owned(),
            wal,
            Arc::new(SystemClock::start()),
            manager_options(),
            is_clean,
            Arc::default(),
        )?;
        let logs = manager.logs().into_iter();
        let logs = logs.map(|log| (log.folder().to_owned(), RecoveredLog::of(&log)));
        let set_aside = std::mem::take(&mut *manager.context().set_aside_by_recovery.lock());
        Ok(Self {
            disk,
            logs: logs.collect(),
            set_aside,
        })
    }
}

impl RecoveredLog {
    fn of(log: &Log) -> Self {
        let state = log.state();
        let segments = state.segments().iter();
        Self {
            content: LogCheckpoint {
                recovery_point: state.log_end(),
                epochs: state.epochs().clone(),
                segments: segments.clone().map(Segment::checkpoint).collect(),
                ..LogCheckpoint::empty(state.local_start())
            },
            holes: segments.map(|it| (it.base(), it.holes())).collect(),
        }
    }
}

/// Nothing is appended, so all is small.
fn wal_options(was_clean_shutdown: bool) -> WalOptions {
    WalOptions {
        journal_file_bytes: 1 << 16,
        journal_files: 2,
        queue_bytes: 1 << 20,
        direct_sync_bytes: 1 << 20,
        writeback_bytes: 1 << 20,
        deferred_bytes: 0,
        reserve_bytes: 0,
        open_files: 64,
        durability: Durability::Fsync,
        inline_commit_time: Duration::ZERO,
        round_threads: 1,
        was_clean_shutdown,
    }
}

/// No background work is done.
fn manager_options() -> LogManagerOptions {
    LogManagerOptions {
        retention_check_interval_ms: u64::MAX,
        cleaner_backoff_ms: u64::MAX,
        cleaner_dedupe_bytes: 0,
        cleaner_threads: 1,
        recovery_threads: 1,
        read_ahead_bytes: 0,
        is_internal_topic: |_| false,
        cleaner_io_bytes_per_second: None,
        producer_id_expiration_ms: u64::MAX,
        max_producer_states: u64::MAX,
        producer_eviction_idle_ms: u64::MAX,
    }
}
