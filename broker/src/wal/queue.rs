//! The queue of operations for the committer, and the limit on the bytes in it.
//!
//! The committer is the only one that takes operations. The queue also decides who runs it: the
//! commit thread, an event loop for one round, or a thread that has just ended one of its tasks.
//! In the simulation, a task runs it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use tokio::runtime::Runtime;
use tokio::sync::{Notify, Semaphore, oneshot};

use super::Admission;
use super::messages::Operation;

/// An inline commit that lasts this long counts as stalled. It is noticed within twice this time.
const STALL_TIME: Duration = Duration::from_millis(10);

/// After its round, an event loop also commits up to so many bytes that others have queued meanwhile.
const MAX_ADOPTED_BYTES: usize = 64 << 10;

#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum CommitterState {
    /// It will look at the queue without another wake-up.
    #[default]
    Busy,
    /// The next operation must wake it, or begin an inline commit.
    Idle,
    /// It still holds operations that an inline commit has not finished.
    Backlog,
}

#[derive(Default)]
struct QueueState {
    operations: Vec<Operation>,
    /// The size of their appends.
    bytes: usize,
    committer: CommitterState,
    closed: bool,
    inline_commit: Option<InlineCommit>,
    /// The number of inline commits so far.
    inline_commits: u64,
    /// Whether the commit thread wakes up regularly to look for a stalled inline commit.
    is_watching: bool,
}

impl QueueState {
    /// Whether the committer has something to do.
    fn has_work(&self) -> bool {
        self.committer == CommitterState::Backlog || self.closed || !self.operations.is_empty()
    }

    /// Marks an idle committer as busy. Returns whether it was idle.
    fn claim_idle_committer(&mut self) -> bool {
        let is_idle = self.committer == CommitterState::Idle;
        if is_idle {
            self.committer = CommitterState::Busy;
        }
        is_idle
    }
}

/// A round that an event loop is committing.
struct InlineCommit {
    /// The runtime of the event loop.
    runtime: Arc<Runtime>,
    /// Set once the round has stalled.
    ended: Option<oneshot::Sender<()>>,
}

/// An inline commit that takes too long. The tasks of its event loop need another thread.
pub(super) struct StalledCommit {
    pub(super) runtime: Arc<Runtime>,
    /// Closed when the round has ended.
    pub(super) ended: oneshot::Receiver<()>,
}

/// The operations of all callers, in the order in which the committer handles them.
#[derive(Default)]
pub(super) struct OperationQueue {
    state: Mutex<QueueState>,
    wake: Condvar,
    /// Wakes the committer if it runs as a task.
    task: Notify,
}

impl OperationQueue {
    /// Adds an operation. Drops it if the WAL has ended.
    pub(super) fn push(&self, operation: Operation) {
        if self.add(operation, true) {
            self.wake.notify_one();
            self.task.notify_one();
        }
    }

    /// Like `push`, for a caller that calls `begin_inline_commit` soon.
    pub(super) fn push_without_waking(&self, operation: Operation) {
        self.add(operation, false);
    }

    /// With `may_claim`, returns whether the committer was idle, and marks it as busy.
    fn add(&self, operation: Operation, may_claim: bool) -> bool {
        let mut state = self.state.lock();
        if state.closed {
            drop(state);
            drop(operation);
            return false;
        }
        if let Operation::Append(_, append) = &operation {
            state.bytes += append.data.len();
        }
        state.operations.push(operation);
        may_claim && state.claim_idle_committer()
    }

    /// Returns whether the caller must commit a round. If not, the committer is busy, and takes the
    /// queued operations next.
    pub(super) fn begin_inline_commit(&self, runtime: &Arc<Runtime>) -> bool {
        let mut state = self.state.lock();
        if state.operations.is_empty() || !state.claim_idle_committer() {
            return false;
        }
        state.inline_commit = Some(InlineCommit {
            runtime: runtime.clone(),
            ended: None,
        });
        state.inline_commits += 1;
        if !std::mem::replace(&mut state.is_watching, true) {
            self.wake.notify_one();
        }
        true
    }

    /// Adds the result of a task. Returns whether the caller must do the committer's next steps,
    /// and then call `end_turn`. If not, the committer is busy, and takes the result next.
    pub(super) fn push_and_begin_turn(&self, operation: Operation) -> bool {
        self.add(operation, true)
    }

    /// Leaves the remaining work to the commit thread.
    pub(super) fn end_turn(&self, needs_step: bool) {
        let mut state = self.state.lock();
        if needs_step || state.has_work() {
            state.committer = CommitterState::Backlog;
            drop(state);
            self.wake.notify_one();
        } else if state.inline_commit.is_none() {
            state.committer = CommitterState::Idle;
        }
    }

    /// Leaves the remaining work to the commit thread. With `may_adopt`, a few new appends are left to
    /// the caller instead. If it returns true, the caller must call `begin_inline_commit` soon.
    pub(super) fn end_inline_commit(&self, has_backlog: bool, may_adopt: bool) -> bool {
        let mut state = self.state.lock();
        let commit = state.inline_commit.take();
        // After a stall the commit thread is not waiting here. It looks at the queue when it is back.
        let has_stalled = commit.as_ref().is_some_and(|commit| commit.ended.is_some());
        let adopts = may_adopt
            && state.committer == CommitterState::Busy
            && !state.closed
            && (1..=MAX_ADOPTED_BYTES).contains(&state.bytes);
        if has_backlog {
            state.committer = CommitterState::Backlog;
        } else if !has_stalled && (adopts || !state.has_work()) {
            state.committer = CommitterState::Idle;
        }
        let is_idle = state.committer == CommitterState::Idle;
        drop(state);
        if !is_idle {
            self.wake.notify_one();
        }
        is_idle && adopts
    }

    /// Blocks the commit thread until it has work, `deadline` has come or the queue is closed.
    /// Returns earlier if an inline commit has stalled.
    pub(super) fn wait(&self, deadline: Option<Instant>) -> Option<StalledCommit> {
        let mut state = self.state.lock();
        loop {
            if state.inline_commit.is_none() {
                if state.has_work() || deadline.is_some_and(|time| time <= Instant::now()) {
                    state.committer = CommitterState::Busy;
                    return None;
                }
                state.committer = CommitterState::Idle;
                if let Some(deadline) = deadline {
                    self.wake.wait_until(&mut state, deadline);
                    continue;
                }
            }
            if !state.is_watching {
                self.wake.wait(&mut state);
                continue;
            }
            let commits_before = state.inline_commits;
            let has_timed_out = self.wake.wait_for(&mut state, STALL_TIME).timed_out();
            if has_timed_out && state.inline_commits == commits_before {
                let Some(commit) = &mut state.inline_commit else {
                    state.is_watching = false;
                    continue;
                };
                let (sender, ended) = oneshot::channel();
                commit.ended = Some(sender);
                let runtime = commit.runtime.clone();
                return Some(StalledCommit { runtime, ended });
            }
        }
    }

    /// Waits until the queue has an operation or is closed. For a committer that runs as a task.
    pub(super) async fn wait_until_filled(&self) {
        loop {
            {
                let mut state = self.state.lock();
                if state.closed || !state.operations.is_empty() {
                    return;
                }
                state.committer = CommitterState::Idle;
            }
            self.task.notified().await;
        }
    }

    /// Whether the WAL has ended.
    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    /// Moves all queued operations to `into`, which must be empty. Returns false if the queue is
    /// closed.
    pub(super) fn take_all(&self, into: &mut Vec<Operation>) -> bool {
        debug_assert!(into.is_empty(), "the operations taken before were handled");
        let mut state = self.state.lock();
        std::mem::swap(&mut state.operations, into);
        state.bytes = 0;
        !state.closed
    }

    /// Closes the queue when the WAL ends, and drops all operations, queued or new.
    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        state.closed = true;
        state.committer = CommitterState::Busy;
        let dropped = std::mem::take(&mut state.operations);
        drop(state);
        self.wake.notify_one();
        self.task.notify_one();
        drop(dropped);
    }
}

const MIRROR_DIVISOR: u32 = 2;
const CATCH_UP_DIVISOR: u32 = 8;

/// Limits the bytes that are admitted and not yet committed.
pub(super) struct AdmissionControl {
    permits: Arc<Semaphore>,
    limit: u32,
    /// Half as many permits, which mirrors need besides (mirroring rule 11).
    mirror_permits: Arc<Semaphore>,
    /// An eighth as many, which replicas that catch up need besides. A checkpoint waits for their appends.
    catch_up_permits: Arc<Semaphore>,
}

impl AdmissionControl {
    pub(super) fn new(bytes: usize) -> Self {
        let limit = u32::try_from(bytes).unwrap_or(u32::MAX).max(1);
        Self {
            permits: Arc::new(Semaphore::new(limit as usize)),
            limit,
            mirror_permits: Arc::new(Semaphore::new(limit.div_ceil(MIRROR_DIVISOR) as usize)),
            catch_up_permits: Arc::new(Semaphore::new(limit.div_ceil(CATCH_UP_DIVISOR) as usize)),
        }
    }

    /// An append larger than the whole queue waits until the queue is empty.
    pub(super) async fn admit(&self, bytes: usize) -> Admission {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(self.limit);
        let permit = self.permits.clone().acquire_many_owned(bytes).await;
        Admission {
            _permit: Some(permit.expect("the semaphore is never closed")),
            ..Admission::unbounded()
        }
    }

    /// Like `admit`, but all such appends together count for at most half of the queue.
    pub(super) async fn admit_mirrored(&self, bytes: usize) -> Admission {
        self.admit_to_part(&self.mirror_permits, MIRROR_DIVISOR, bytes)
            .await
    }

    /// Like `admit`, but all such appends together count for at most an eighth of the queue.
    pub(super) async fn admit_catch_up(&self, bytes: usize) -> Admission {
        let admission = self.admit_to_part(&self.catch_up_permits, CATCH_UP_DIVISOR, bytes);
        Admission {
            is_catch_up: true,
            ..admission.await
        }
    }

    async fn admit_to_part(&self, part: &Arc<Semaphore>, divisor: u32, bytes: usize) -> Admission {
        let bytes = u32::try_from(bytes)
            .unwrap_or(u32::MAX)
            .min(self.limit.div_ceil(divisor));
        let permit = part.clone().acquire_many_owned(bytes).await;
        let permit = permit.expect("the semaphore is never closed");
        Admission {
            _part_permit: Some(Box::new(permit)),
            ..self.admit(bytes as usize).await
        }
    }

    pub(super) fn held(&self) -> u64 {
        (self.limit as usize - self.permits.available_permits()) as u64
    }
}
