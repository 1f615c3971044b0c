//! State that the committer, the background jobs and the callers share.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use chronik_base::io::disk::{Disk, DiskFile};
use parking_lot::Mutex;

use super::handle_cache::HandleCache;
use super::journal::progress::ProgressFile;
use super::messages::Urgency;
use super::queue::{AdmissionControl, OperationQueue};
use super::reserve_file::ReserveFile;
use super::scheduler::IoScheduler;
use super::shared_sync::SharedSync;
use super::stats::WalCounters;
use super::{DiscardedRounds, IoContext, WalError, WalOptions};

/// The free space is checked after each `reserve_bytes / CHECKS_PER_RESERVE` written bytes.
const CHECKS_PER_RESERVE: u64 = 8;

pub(super) struct WalContext {
    pub(super) disk: Arc<dyn Disk>,
    /// The directory that contains the journal's directory and those of the logs.
    pub(super) root: PathBuf,
    journal_dir: PathBuf,
    /// Handle for `syncfs`. Linux reports a writeback error to each handle that was open when the
    /// error occurred, so this one is opened before anything is written, and never closed.
    pub(super) syncfs_handle: Arc<dyn DiskFile>,
    pub(super) options: WalOptions,
    pub(super) queue: OperationQueue,
    pub(super) admission_control: AdmissionControl,
    pub(super) cache: Arc<HandleCache>,
    pub(super) reserve_file: Arc<ReserveFile>,
    pub(super) progress: ProgressFile,
    /// Until the caller takes it.
    pub(super) discarded: Mutex<DiscardedRounds>,
    /// Only one journal file is written at a time, so all share this.
    pub(super) journal_sync: SharedSync,
    pub(super) counters: WalCounters,
    pub(super) scheduler: IoScheduler,
    pub(super) urgency: Mutex<Urgency>,
    full: AtomicBool,
    written_since_check: AtomicU64,
}

impl WalContext {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        root: PathBuf,
        journal_dir: PathBuf,
        syncfs_handle: Arc<dyn DiskFile>,
        reserve_file: ReserveFile,
        progress: ProgressFile,
        options: WalOptions,
    ) -> Result<Self, WalError> {
        let keep_unsynced = options.durability == super::Durability::Fsync;
        let context = Self {
            cache: HandleCache::new(disk.clone(), options.open_files, keep_unsynced),
            reserve_file: Arc::new(reserve_file),
            admission_control: AdmissionControl::new(options.queue_bytes),
            queue: OperationQueue::default(),
            journal_sync: SharedSync::default(),
            counters: WalCounters::default(),
            scheduler: IoScheduler::default(),
            urgency: Mutex::new(Urgency::InTime),
            full: AtomicBool::new(false),
            written_since_check: AtomicU64::new(0),
            disk,
            root,
            journal_dir,
            syncfs_handle,
            progress,
            discarded: Mutex::default(),
            options,
        };
        context.check_free_space()?;
        Ok(context)
    }

    /// The path under which the journal registers a file: relative to `root`, so that the data
    /// directory can be moved or mounted elsewhere even after a crash. Paths outside of `root` stay
    /// as they are.
    pub(super) fn journal_path<'a>(&self, path: &'a Path) -> &'a Path {
        path.strip_prefix(&self.root).unwrap_or(path)
    }

    /// Fails if `root` was moved or unmounted. A new file would then be created in its place, apart
    /// from the journal and all other files.
    pub(super) fn check_in_place(&self) -> Result<(), WalError> {
        let found = match self.disk.exists(&self.journal_dir) {
            Ok(false) => Err(io::ErrorKind::NotFound.into()),
            other => other.map(drop),
        };
        found.context("look for", &self.journal_dir)
    }

    /// Counts written bytes, which trigger the next check of the free space.
    pub(super) fn count_written(&self, bytes: u64) {
        self.written_since_check.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Whether the disk is full. Checks the free space if much was written since the last check,
    /// and always while the disk is full.
    pub(super) fn check_full(&self) -> Result<bool, WalError> {
        let due = self.written_since_check.load(Ordering::Relaxed)
            >= self.options.reserve_bytes / CHECKS_PER_RESERVE;
        if due || self.is_full() {
            self.check_free_space()
        } else {
            Ok(false)
        }
    }

    /// The result of the last check.
    pub(super) fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    /// The space that will be free once the deferred writes are in their files.
    pub(super) fn free_bytes(&self) -> Result<u64, WalError> {
        let free = self.disk.free_bytes(&self.root);
        let free = free.context("read the free space of", &self.root)?;
        Ok(free.saturating_sub(self.reserve_file.reserved()))
    }

    /// Checks the free space. A full disk must have somewhat more than `reserve_bytes` free before
    /// appends are accepted again, so that the state does not flap.
    pub(super) fn check_free_space(&self) -> Result<bool, WalError> {
        let reserve = self.options.reserve_bytes;
        if reserve == 0 {
            return Ok(false);
        }
        let free = self.free_bytes()?;
        let enough = if self.is_full() {
            reserve + reserve / CHECKS_PER_RESERVE
        } else {
            reserve
        };
        self.written_since_check.store(0, Ordering::Relaxed);
        let full = free < enough;
        match (self.full.swap(full, Ordering::Relaxed), full) {
            (false, true) => tracing::warn!(
                folder = %self.root.display(),
                free,
                reserve,
                "the disk is full: appends are refused until more than the reserve is free"
            ),
            (true, false) => {
                tracing::info!(folder = %self.root.display(), free, "the disk has room: accepting appends");
            }
            _ => {}
        }
        Ok(full)
    }
}
