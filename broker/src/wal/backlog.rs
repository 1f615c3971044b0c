//! The operations that the committer has accepted and not begun, in one queue for each file.
//!
//! The operations of a file keep their order, and those of different files overtake each other. So
//! a caller that waits for everything before it gets a *barrier*. A retirement waits only for its file.

use std::collections::VecDeque;
use std::collections::hash_map::Entry;
use std::sync::{Arc, Weak};

use foldhash::HashMap;

use super::Append;
use super::file::WalFile;
use super::file_appends::FileAppends;
use super::messages::Completion;

const MAX_SPARE_QUEUES: usize = 1024;
const MAX_SPARE_CAPACITY: usize = 8;

/// Held by an operation until it is complete. All operations between two barriers share one.
#[derive(Clone, Default)]
pub(super) struct Ticket(Arc<()>);

pub(super) enum FileOperation {
    Append(Append),
    Resume,
    /// With a ticket of its own.
    Retire(Ticket),
}

/// What a file needs next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    Nothing,
    /// A commit of appends. With the bytes of all its queued appends.
    Commit(u64),
    Retirement,
}

#[derive(Default)]
struct FileQueue {
    operations: VecDeque<(FileOperation, Ticket)>,
    bytes: u64,
    /// Whether nobody waits for the last append.
    is_catching_up: bool,
}

/// A file that has a queue is in exactly one place: in `arrived`, or, from `next_arrival` until
/// `release`, with the caller.
#[derive(Default)]
pub(super) struct Backlog {
    /// By the address of the file.
    queues: HashMap<usize, FileQueue>,
    /// Empty queues, so that a round allocates none.
    spare_queues: Vec<FileQueue>,
    arrived: VecDeque<Arc<WalFile>>,
    ticket: Ticket,
    barriers: VecDeque<(Weak<()>, Completion)>,
    retirements: Vec<(Weak<()>, Completion)>,
}

fn key(file: &Arc<WalFile>) -> usize {
    Arc::as_ptr(file).addr()
}

impl Backlog {
    /// Whether no file has a queue, and no caller waits.
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty() && !self.has_waiting_callers()
    }

    pub(super) fn has_waiting_callers(&self) -> bool {
        !self.barriers.is_empty() || !self.retirements.is_empty()
    }

    pub(super) fn push(&mut self, file: Arc<WalFile>, operation: FileOperation) {
        let queue = self.queues.entry(key(&file)).or_insert_with(|| {
            self.arrived.push_back(file);
            self.spare_queues.pop().unwrap_or_default()
        });
        if let FileOperation::Append(append) = &operation {
            queue.bytes += append.data.len() as u64;
            queue.is_catching_up = append.admission.is_catch_up;
        }
        queue.operations.push_back((operation, self.ticket.clone()));
    }

    pub(super) fn push_retirement(&mut self, file: Arc<WalFile>, done: Completion) {
        let ticket = Ticket::default();
        self.retirements.push((Arc::downgrade(&ticket.0), done));
        self.push(file, FileOperation::Retire(ticket));
    }

    /// The caller of a retirement that is complete.
    pub(super) fn next_retired(&mut self) -> Option<Completion> {
        let mut all = self.retirements.iter();
        let at = all.position(|(ticket, _)| ticket.strong_count() == 0)?;
        Some(self.retirements.swap_remove(at).1)
    }

    pub(super) fn push_barrier(&mut self, done: Completion) {
        let earlier = std::mem::take(&mut self.ticket);
        self.barriers.push_back((Arc::downgrade(&earlier.0), done));
    }

    /// The caller at the oldest barrier, if all operations before it are complete.
    pub(super) fn next_passed_barrier(&mut self) -> Option<Completion> {
        let passed = self
            .barriers
            .pop_front_if(|(earlier, _)| earlier.strong_count() == 0);
        passed.map(|(_, done)| done)
    }

    /// Takes the next file with new operations. The caller holds it until `release`.
    pub(super) fn next_arrival(&mut self) -> Option<Arc<WalFile>> {
        self.arrived.pop_front()
    }

    /// Gives a file back. It arrives again if it has further operations.
    pub(super) fn release(&mut self, file: Arc<WalFile>) {
        let Entry::Occupied(queue) = self.queues.entry(key(&file)) else {
            unreachable!("a file has a queue until it is released");
        };
        if !queue.get().operations.is_empty() {
            return self.arrived.push_back(file);
        }
        let queue = queue.remove();
        if self.spare_queues.len() < MAX_SPARE_QUEUES
            && queue.operations.capacity() <= MAX_SPARE_CAPACITY
        {
            self.spare_queues.push(queue);
        }
    }

    /// What a taken file needs next. Drops the appends that follow a refused one.
    pub(super) fn need(&mut self, file: &Arc<WalFile>) -> Need {
        let queue = self.queue(file);
        let mut commit = file.commit.lock();
        loop {
            match queue.operations.front() {
                None => return Need::Nothing,
                Some((FileOperation::Retire(_), _)) => return Need::Retirement,
                Some((FileOperation::Resume, _)) => commit.refusing = false,
                Some((FileOperation::Append(append), _)) if commit.refusing => {
                    queue.bytes -= append.data.len() as u64;
                }
                Some((FileOperation::Append(_), _)) => return Need::Commit(queue.bytes),
            }
            queue.operations.pop_front();
        }
    }

    /// Whether nobody waits for the appends of a file that needs a commit.
    pub(super) fn is_catching_up(&mut self, file: &Arc<WalFile>) -> bool {
        self.queue(file).is_catching_up
    }

    /// The bytes of all queued appends of a file.
    pub(super) fn queued_bytes(&self, file: &Arc<WalFile>) -> u64 {
        self.queues.get(&key(file)).map_or(0, |queue| queue.bytes)
    }

    /// Takes the next appends of a file that needs a commit, until they have at least `enough`
    /// bytes.
    pub(super) fn take_appends(&mut self, file: &Arc<WalFile>, enough: u64) -> FileAppends {
        let queue = self.queue(file);
        let Some((FileOperation::Append(first), ticket)) = queue.operations.pop_front() else {
            unreachable!("a file that needs a commit has an append first");
        };
        // Barriers are passed in order, so the oldest ticket stands for the later ones.
        let mut appends = FileAppends::new(file.clone(), first, ticket);
        while appends.bytes < enough
            && let Some((FileOperation::Append(append), _)) = queue
                .operations
                .pop_front_if(|(next, _)| matches!(next, FileOperation::Append(_)))
        {
            appends.push(append);
        }
        queue.bytes -= appends.bytes;
        appends
    }

    /// Takes the next operation of a file that needs a retirement.
    pub(super) fn take_retirement(&mut self, file: &Arc<WalFile>) -> [Ticket; 2] {
        match self.queue(file).operations.pop_front() {
            Some((FileOperation::Retire(own), shared)) => [own, shared],
            _ => unreachable!("a file that needs a retirement has it first"),
        }
    }

    fn queue(&mut self, file: &Arc<WalFile>) -> &mut FileQueue {
        let queue = self.queues.get_mut(&key(file));
        queue.expect("a file has a queue until it is released")
    }
}
