//! The messages between the callers, the committer and the threads that work for it.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use super::context::WalContext;
use super::direct_sync::GroupTask;
use super::file::WalFile;
use super::journal::Position;
use super::journal::ring::JournalFile;
use super::round::CommitRound;
use super::writeback::UnsyncedFiles;
use super::{Append, WalError};

/// Notifies a caller that its operation is complete. Dropped without a message if the WAL ends
/// first.
pub(super) type Completion = SyncSender<()>;

pub(super) fn notify(done: Completion) {
    // The caller may have stopped waiting.
    let _ = done.try_send(());
}

/// A message to the committer.
pub(super) enum Operation {
    Append(Arc<WalFile>, Append),
    Resume(Arc<WalFile>),
    Retire(Arc<WalFile>, Completion),
    SyncAll(Completion),
    Shutdown(Completion),
    TaskFinished(IoTask),
    JobFinished(JobResult),
}

/// Work on the disk that an acknowledgement waits for.
pub(super) enum IoTask {
    Round(Box<CommitRound>),
    Group(GroupTask),
}

impl IoTask {
    /// An error is fatal.
    pub(super) fn run(&mut self, context: &WalContext) -> Result<(), WalError> {
        match self {
            Self::Round(round) => round.commit(context),
            Self::Group(task) => task.run(context),
        }
    }
}

/// A job for the background thread.
pub(super) enum BackgroundJob {
    Sync(SyncPass),
    /// Writes the dirty pages of busy files to the disk, before the kernel writes them all at once.
    WriteBack(VecDeque<Arc<WalFile>>),
    /// Creates a journal file with this path and size.
    PrepareJournalFile(PathBuf, u64),
    /// Creates the reserve file, which keeps disk space for deferred writes.
    CreateReserveFile,
}

/// The result of a job.
pub(super) enum JobResult {
    Synced(SyncPass),
    /// `None` if the disk is full, or no file descriptor is free.
    Prepared(Option<JournalFile>),
    /// The reserve file was created, or the disk is full, or no file descriptor is free.
    ReserveFileCreated,
}

/// How soon the running sync pass must end, and a new journal file be ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    /// The journal has much room. It takes turns, and with many files it pauses between them.
    Early,
    /// It takes turns with other background I/O.
    InTime,
    /// The journal is running out. It does large steps, and waits for no turn.
    Late,
    /// Commits or the shutdown wait for it, or the node is flooded. It does everything at once.
    Immediate,
}

/// Syncs all files that have journal records before `upto`. Afterwards those records are spent:
/// they need no replay.
#[derive(Default)]
pub(super) struct SyncPass {
    pub(super) unsynced: UnsyncedFiles,
    /// The number of files at its beginning.
    pub(super) total_files: usize,
    /// Whether it has done a step without waiting for its turn.
    pub(super) was_urgent: bool,
    pub(super) upto: Position,
    pub(super) waiters: Vec<Completion>,
}
