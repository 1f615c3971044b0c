//! `GroupCommitWal`: a write-ahead log with group commit for any number of files. It handles files
//! and bytes, and has no knowledge of Kafka or Raft.
//!
//! Guarantee: an append that was reported as flushed survives `kill -9` and power loss. Appends
//! that were not reported may be lost, but only from the end of a file.
//!
//! All appends of a commit round are written to the commit journal with one direct write and one
//! fsync. They are also written to their own files, through the page cache; small appends are
//! deferred, so that one write covers several of them. The background thread syncs the files later,
//! which frees the journal. Bulk data bypasses the journal: its files are synced directly.
//!
//! In reading order:
//! - `messages`, `queue` and `backlog`: what the callers ask of the committer, and how it gets there
//! - `committer`: from there to the acknowledgement
//! - `file_appends`, `round` and `direct_sync`: the two ways on which appends become durable
//! - `disk_load`: the measurements that choose between them
//! - `file`, `deferred_writes`, `writeback_state` and `shared_sync`: a file, its unwritten end, its
//!   cached pages and its syncs
//! - `journal`, `journal::ring` and `journal::progress`: the journal's format, and its files
//! - `job_schedule`, `job_queue`, `background` and `writeback`: syncing journalled files
//! - `scheduler`: when that, and all other background I/O of the data directory, may use the disk
//! - `reserve_file`: disk space for deferred writes
//! - `recovery`: replay, and damage to the journal
//! - `threads`, `io_threads`, `round_workers` and `driver`: what runs the committer
//! - `event_loops` and `inline_commit`: threads of callers that run it themselves for small rounds

mod background;
mod backlog;
mod committer;
mod context;
mod deferred_writes;
mod direct_sync;
mod disk_load;
mod driver;
mod event_loops;
mod file;
mod file_appends;
mod handle_cache;
mod inline_commit;
mod io_threads;
mod job_queue;
mod job_schedule;
pub mod journal;
mod messages;
mod pinned_file;
mod queue;
mod recovery;
mod reserve_file;
mod round;
mod round_workers;
mod scheduler;
mod shared_sync;
mod stats;
#[cfg(test)]
mod tests;
mod threads;
mod writeback;
mod writeback_state;

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak, mpsc};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::io::disk::{Disk, ReadAt};
use chronik_base::io::rng::Rng;
use tokio::runtime::Runtime;
use tokio::sync::OwnedSemaphorePermit;

use self::context::WalContext;
pub use self::driver::Stepper;
use self::driver::WalTask;
pub use self::event_loops::EventLoops;
pub(crate) use self::file::MAX_FILES_SYNCED_SINGLY;
pub use self::file::WalFile;
use self::messages::{Completion, Operation};
pub use self::pinned_file::PinnedFile;
pub use self::recovery::{DiscardedAppend, DiscardedRounds, JournalFinding, check_journal};
pub(crate) use self::scheduler::{IoClass, IoScheduler, Step, Waiter};
pub use self::stats::{FSYNC_BUCKETS_US, WalStats};
use self::threads::WalThreads;

/// A start skips a random count of round numbers, below this one. Recovery searches the remains of
/// old appends for rounds, and a producer that knew the numbers could put one into its records.
const MAX_SKIPPED_ROUNDS: u64 = 1 << 36;

/// When an append counts as flushed (`chronik.durability`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// After an fsync.
    Fsync,
    /// As soon as the page cache has it, like Apache Kafka with its defaults.
    Os,
}

#[derive(Debug, Clone)]
pub struct WalOptions {
    /// Size of one journal file.
    pub journal_file_bytes: u64,
    /// Maximum number of journal files. If all of them hold appends whose files are not synced yet,
    /// commits wait.
    pub journal_files: usize,
    /// Maximum number of bytes that are admitted and not yet committed. `admit` waits for room.
    pub queue_bytes: usize,
    /// A file with at least this many queued bytes is synced directly instead of being journalled.
    /// While the disk's bandwidth is short, fewer are enough.
    pub direct_sync_bytes: usize,
    /// A file is written back in the background each time it has grown by this much, or by a part of it
    /// if there are many. 0 disables that; [`Durability::Os`] leaves it to the kernel.
    pub writeback_bytes: u64,
    /// Maximum number of bytes that are in the journal and not yet in their files. The reserve file
    /// keeps as much disk space for them. 0 disables deferred writes; [`Durability::Os`] never
    /// defers.
    pub deferred_bytes: u64,
    /// Appends are refused while less than this is free on the disk.
    pub reserve_bytes: u64,
    /// Maximum number of open files. With [`Durability::Fsync`], rounds wait while this many files
    /// are written and not synced, because such files must stay open.
    pub open_files: usize,
    pub durability: Durability,
    /// Event loops commit their own appends while a round takes less than this on average. Their
    /// other tasks wait that long. Rounds that take longer are written by other threads, and overlap.
    /// Zero disables inline commits.
    pub inline_commit_time: Duration,
    /// So many threads share the work of a large round, the committer's included.
    pub round_threads: usize,
    /// Whether the caller has recorded that the last run ended with [`GroupCommitWal::shutdown`].
    /// Then no damage to the journal has cost an append.
    pub was_clean_shutdown: bool,
}

/// Why an append was refused. The file's length is the same as before the append.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The disk is full, or less than `reserve_bytes` is free.
    #[error("no space left on the disk for {0}")]
    DiskFull(PathBuf),
    /// The file could not be opened because no file descriptor was left.
    #[error("no file descriptor is left to open {0}")]
    NoDescriptor(PathBuf),
}

#[derive(Debug, thiserror::Error)]
pub enum WalError {
    #[error("{action} {path}: {source}")]
    Io {
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// A change of a log's files was interrupted; the next start completes it.
    #[error(
        "a change of the log's files was interrupted, and the next start will complete it: {0}"
    )]
    HalfDone(String),
    /// The WAL was shut down, or has failed.
    #[error("the WAL has ended")]
    Ended,
}

/// Adds the failed action and its path to an I/O error.
trait IoContext<T> {
    fn context(self, action: &'static str, path: &Path) -> Result<T, WalError>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn context(self, action: &'static str, path: &Path) -> Result<T, WalError> {
        self.map_err(|source| WalError::Io {
            action,
            path: path.to_owned(),
            source,
        })
    }
}

/// Receives the results of a file's appends. Called on the thread that commits the round, so it
/// must return at once and never block. Files in different directories may be reported at the same
/// time.
pub trait FlushListener: Send + Sync {
    /// All appends up to and including this token are durable and readable. The tokens of a file
    /// increase.
    fn flushed(&self, token: u64);
    /// The append with this token was refused, and so are all later ones to this file until
    /// `GroupCommitWal::resume`. None of their bytes are in the file. Called only for the first
    /// refused append.
    fn refused(&self, token: u64, why: &Refusal);
}

/// An append to a file. The appends of a file are written in the order in which they were queued.
#[derive(Debug)]
pub struct Append {
    /// Position in the file. It must be the end of the append before.
    pub position: u64,
    pub data: Bytes,
    /// Whether `data` has an allocation of its own size. Otherwise it is copied if its write is
    /// deferred, because it would keep more in memory for that long.
    pub owns_data: bool,
    /// Identifies the append in `FlushListener`. Increases with each append to a file.
    pub token: u64,
    /// Released when the append is committed.
    pub admission: Admission,
}

/// Room in the queue, from `GroupCommitWal::admit`. Released when dropped.
#[derive(Debug)]
pub struct Admission {
    _permit: Option<OwnedSemaphorePermit>,
    /// For appends that may use only a part of the queue. Boxed, so that the others stay small.
    _part_permit: Option<Box<OwnedSemaphorePermit>>,
    is_catch_up: bool,
}

impl Admission {
    /// Takes no room in the queue. For appends whose size is limited in another way, and for tests.
    pub const fn unbounded() -> Self {
        Self {
            _permit: None,
            _part_permit: None,
            is_catch_up: false,
        }
    }
}

/// A write-ahead log: one commit journal that all files share.
pub struct GroupCommitWal {
    context: Arc<WalContext>,
    worker: Worker,
    weak_self: Weak<Self>,
}

/// Where commit rounds and background jobs run.
enum Worker {
    Threads(WalThreads),
    Task(Arc<WalTask>),
    /// By calls to a [`Stepper`].
    Stepped,
}

/// The simulated duration of each commit round; see [`WalRunMode::Task`].
pub type RoundDelay = Arc<dyn Fn() -> Duration + Send + Sync>;

/// Where the WAL runs its commit rounds and background jobs.
#[derive(Clone)]
pub enum WalRunMode {
    /// On threads of its own, which may block on the disk.
    Threads,
    /// As a task of the current tokio runtime, with this delay before each round. For the
    /// simulation, whose disk never blocks.
    Task(RoundDelay),
}

/// Called with an error after which nothing may be acknowledged. The default handler ends the
/// process.
pub type OnFatal = Box<dyn Fn(&WalError) + Send + Sync>;

fn end_process(error: &WalError) {
    chronik_base::io::set_exit_deadline(|| std::process::abort());
    tracing::error!(%error, "fatal WAL error: ending the process");
    // The log may be written asynchronously, and the process ends now.
    eprintln!("chronik: fatal: {error}");
    std::process::abort();
}

impl GroupCommitWal {
    /// Opens the journal in `dir`, replays its appends to their files, and starts the threads. On
    /// return, every append that was ever reported as flushed is in its file and synced, unless
    /// [`Self::may_lack_end`].
    ///
    /// If a write or sync fails later, the process ends: after such an error, the page cache may
    /// differ from the disk.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        options: WalOptions,
    ) -> Result<Arc<Self>, WalError> {
        Self::open_with(
            disk,
            dir,
            options,
            WalRunMode::Threads,
            Box::new(end_process),
        )
    }

    /// Like `open`, but calls `on_fatal` instead of ending the process. Nothing is acknowledged
    /// after `on_fatal` has returned.
    pub fn open_with(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        options: WalOptions,
        run_mode: WalRunMode,
        on_fatal: OnFatal,
    ) -> Result<Arc<Self>, WalError> {
        let skipped_rounds = match run_mode {
            WalRunMode::Threads => Rng::from_os().below(MAX_SKIPPED_ROUNDS),
            WalRunMode::Task(_) => 0,
        };
        let (context, committer) = driver::open(disk, &dir, options, skipped_rounds)?;
        let worker = match run_mode {
            WalRunMode::Threads => {
                Worker::Threads(WalThreads::start(context.clone(), committer, on_fatal)?)
            }
            WalRunMode::Task(round_delay) => Worker::Task(WalTask::start(
                context.clone(),
                committer,
                on_fatal,
                round_delay,
            )),
        };
        Ok(Self::new(context, worker))
    }

    /// Like `open`, but without threads: the returned stepper does the work when it is called. For
    /// simulations and tests. Call `retire`, `sync_all` and `shutdown` of the stepper: those of the
    /// WAL would wait forever.
    pub fn open_stepped(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        options: WalOptions,
    ) -> Result<(Arc<Self>, Stepper), WalError> {
        let (context, committer) = driver::open(disk, &dir, options, 0)?;
        let stepper = Stepper::new(context.clone(), committer);
        Ok((Self::new(context, Worker::Stepped), stepper))
    }

    fn new(context: Arc<WalContext>, worker: Worker) -> Arc<Self> {
        Arc::new_cyclic(|weak_self| Self {
            context,
            worker,
            weak_self: weak_self.clone(),
        })
    }

    /// Whether damage to the journal may have cost appends that were reported as flushed. Files may
    /// then lack their ends, or have zeros in the place of an append. Stays true across restarts,
    /// until [`Self::forget_lost_appends`]. Does not block.
    ///
    /// A crash never makes it true. Damage that looks like a crash doesn't either: that to the last
    /// four rounds, or an older copy of the newest journal file.
    pub fn may_lack_end(&self) -> bool {
        self.context.progress.may_lack_end()
    }

    /// Takes what this start has found in the last rounds that it could not replay.
    pub fn take_discarded_rounds(&self) -> DiscardedRounds {
        std::mem::take(&mut self.context.discarded.lock())
    }

    /// Resets [`Self::may_lack_end`], once the caller has made the loss durable in its own
    /// way. Blocks.
    pub fn forget_lost_appends(&self) -> Result<(), WalError> {
        let progress = &self.context.progress;
        progress.update(|it| it.may_lack_end = false)
    }

    /// Registers a file. If it does not exist, the first append creates it, and its directory entry
    /// is durable before that append is reported as flushed.
    pub fn file(&self, path: PathBuf, listener: Weak<dyn FlushListener>) -> Arc<WalFile> {
        WalFile::new(
            path,
            self.context.cache.clone(),
            self.context.reserve_file.clone(),
            listener,
        )
    }

    /// Closes the files that were not used since the last call, and have no unsynced writes. Blocks.
    pub(crate) fn close_idle_files(&self) {
        self.context.cache.close_idle();
    }

    /// Waits until there is room for `bytes` in the queue. An append larger than the whole queue
    /// waits until the queue is empty.
    pub async fn admit(&self, bytes: usize) -> Admission {
        self.context.admission_control.admit(bytes).await
    }

    /// Like `admit`, for mirrors. They leave half of the queue to other appends.
    pub async fn admit_mirrored(&self, bytes: usize) -> Admission {
        self.context.admission_control.admit_mirrored(bytes).await
    }

    /// Like `admit`, for an append that no acknowledgement to a client waits for. It is committed as
    /// background I/O.
    pub async fn admit_catch_up(&self, bytes: usize) -> Admission {
        self.context.admission_control.admit_catch_up(bytes).await
    }

    /// The scheduler for all background I/O in the WAL's data directory.
    pub(crate) fn scheduler(&self) -> &IoScheduler {
        &self.context.scheduler
    }

    /// Brings a range of a file into the page cache while background I/O is paced, so that the read
    /// which follows does not delay commits. Leaves small ranges, and any error, to that read. Blocks.
    pub(crate) fn load_in_steps(&self, class: IoClass, file: &WalFile, range: Range<u64>) {
        let scheduler = self.scheduler();
        let is_large = |step: Step| range.end.saturating_sub(range.start) > step.bytes / 2;
        if !scheduler.step().is_some_and(is_large)
            || file.read_cached_at(&mut [0], range.end - 1).is_ok()
        {
            return;
        }
        let loaded = (file.handle()).and_then(|handle| scheduler.load(class, &*handle, range));
        if let Err(error) = loaded {
            tracing::debug!(path = %file.path().display(), %error, "a read is not paced");
        }
    }

    /// Whether appends are refused because the disk is full or its free space is below
    /// `reserve_bytes`.
    pub fn is_full(&self) -> bool {
        // While the disk is full nothing is appended, so no append triggers the next check of the
        // free space.
        self.context.is_full() && self.context.check_free_space().unwrap_or(true)
    }

    /// The last result of `is_full`. Does not block.
    pub fn was_full(&self) -> bool {
        self.context.is_full()
    }

    /// Whether `bytes` more may be written for work that can wait. It leaves twice `reserve_bytes`
    /// free, so that no append is refused because of it. While appends are refused anyway, it
    /// leaves half of `reserve_bytes`, because the work may be what frees space.
    pub fn has_space_to_spare(&self, bytes: u64) -> Result<bool, WalError> {
        let reserve = self.context.options.reserve_bytes;
        let kept = if self.is_full() {
            reserve / 2
        } else {
            reserve.saturating_mul(2)
        };
        Ok(self.context.free_bytes()? >= kept.saturating_add(bytes))
    }

    /// Fails if the WAL's directory is no longer where it was opened.
    pub fn check_in_place(&self) -> Result<(), WalError> {
        self.context.check_in_place()
    }

    /// Queues an append. The appends of a file are written in the order of these calls.
    pub fn append(&self, file: &Arc<WalFile>, append: Append) {
        let is_inline = matches!(&self.worker, Worker::Threads(threads)
        if threads.max_inline_bytes().is_some_and(|most| {
            inline_commit::request(&self.weak_self, append.data.len(), most)
        }));
        let operation = Operation::Append(file.clone(), append);
        if is_inline {
            self.context.queue.push_without_waking(operation);
        } else {
            self.context.queue.push(operation);
        }
    }

    /// Commits a round on this thread, which has left `runtime` for that. See
    /// [`WalThreads::commit_inline`].
    fn commit_inline(&self, runtime: &Arc<Runtime>, may_adopt: bool) -> bool {
        matches!(&self.worker, Worker::Threads(threads) if threads.commit_inline(runtime, may_adopt))
    }

    /// Accepts appends to a file again after a refusal. The next append must start at the current
    /// end of the file.
    pub fn resume(&self, file: &Arc<WalFile>) {
        self.context.queue.push(Operation::Resume(file.clone()));
    }

    /// Must be called before a file is changed by anything but an append: before it is truncated,
    /// replaced or deleted. Waits until all its queued appends are committed and synced in the file
    /// itself; its journal records are never replayed after that. Blocks, so it must not be called
    /// from async code. The next append may start at any position. After a refusal, the file also
    /// needs `resume`.
    pub fn retire(&self, file: &Arc<WalFile>) -> Result<(), WalError> {
        // Syncing here saves the committer most of the work. If it fails, the file stays
        // unsynced, so the committer would fail as well.
        if let Err(error) = file.sync() {
            let error = WalError::Io {
                action: "sync",
                path: file.path().to_owned(),
                source: error,
            };
            self.fail(&error);
            return Err(error);
        }
        self.wait_for(|done| Operation::Retire(file.clone(), done))
    }

    /// Syncs all files that have unsynced appends. Blocks.
    pub fn sync_all(&self) -> Result<(), WalError> {
        let _waiter = self.scheduler().waiter();
        self.sync_all_with_pauses()
    }

    /// The same for a caller that has time: with many files it may take some seconds longer.
    pub(crate) fn sync_all_with_pauses(&self) -> Result<(), WalError> {
        self.wait_for(Operation::SyncAll)
    }

    /// Commits all queued appends, syncs all files and stops the threads. Blocks.
    pub fn shutdown(&self) -> Result<(), WalError> {
        let closed = self.wait_for(Operation::Shutdown);
        if let Worker::Threads(threads) = &self.worker {
            threads.join();
        }
        closed
    }

    pub fn stats(&self) -> WalStats {
        let context = &self.context;
        let queue_bytes = context.admission_control.held();
        (context.counters).read(queue_bytes, context.scheduler.paced_turns())
    }

    fn wait_for(&self, operation: impl FnOnce(Completion) -> Operation) -> Result<(), WalError> {
        if let Worker::Task(task) = &self.worker {
            return task.run_until_done(operation);
        }
        let (done, answer) = mpsc::sync_channel(1);
        self.context.queue.push(operation(done));
        answer.recv().map_err(|_| WalError::Ended)
    }

    /// Handles a fatal error: calls the `on_fatal` handler, which ends the process by default.
    /// Nothing is acknowledged afterwards.
    pub fn fail(&self, error: &WalError) {
        match &self.worker {
            Worker::Threads(threads) => threads.fail(error),
            Worker::Task(task) => task.fail(error),
            Worker::Stepped => {}
        }
    }
}

impl Drop for GroupCommitWal {
    fn drop(&mut self) {
        self.context.queue.close();
        if let Worker::Threads(threads) = &self.worker {
            threads.join();
        }
    }
}
