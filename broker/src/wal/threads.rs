//! Runs the committer on the commit thread, and its jobs on the background thread.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::runtime::Runtime;

use super::committer::{Committer, StepResult};
use super::context::WalContext;
use super::driver::WorkerContext;
use super::messages::{BackgroundJob, Operation};
use super::stats::add;
use super::{OnFatal, WalError};

/// The newest round counts for this fraction of the average time of a round.
const AVERAGE_ROUNDS: u64 = 8;

/// What the thread that commits a round needs.
struct CommitWorker {
    committer: Committer,
    taken: Vec<Operation>,
    jobs: Sender<BackgroundJob>,
}

/// State that the commit thread, the background thread and the event loops share.
struct SharedState {
    worker: WorkerContext,
    /// `None` once the WAL has ended, which ends the background thread too. The queue decides which
    /// thread may commit, so no thread waits for this lock.
    commit_worker: Mutex<Option<Box<CommitWorker>>>,
    /// The moving average of the time of a round, in nanoseconds.
    round_nanos: AtomicU64,
}

/// The commit thread and the background thread.
pub(super) struct WalThreads {
    shared: Arc<SharedState>,
    handles: Mutex<Vec<JoinHandle<()>>>,
}

impl WalThreads {
    pub(super) fn start(context: Arc<WalContext>, committer: Committer, on_fatal: OnFatal) -> Self {
        let (jobs, work) = mpsc::channel();
        let shared = Arc::new(SharedState {
            worker: WorkerContext { context, on_fatal },
            commit_worker: Mutex::new(Some(Box::new(CommitWorker {
                committer,
                taken: Vec::new(),
                jobs,
            }))),
            round_nanos: AtomicU64::new(0),
        });
        let spawn = |name: &str, body: Box<dyn FnOnce() + Send>| {
            let thread = std::thread::Builder::new()
                .name(name.to_owned())
                .spawn(body);
            thread.expect("a starting process can create two threads")
        };
        let (committing, syncing) = (shared.clone(), shared.clone());
        let handles = vec![
            spawn("wal-commit", Box::new(move || committing.run_commits())),
            spawn("wal-sync", Box::new(move || syncing.run_jobs(&work))),
        ];
        Self {
            shared,
            handles: Mutex::new(handles),
        }
    }

    pub(super) fn fail(&self, error: &WalError) {
        self.shared.worker.fail(error);
    }

    /// Whether rounds are short enough for an event loop.
    pub(super) fn is_disk_fast(&self) -> bool {
        let average = Duration::from_nanos(self.shared.round_nanos.load(Ordering::Relaxed));
        average < self.shared.worker.context.options.inline_commit_time
    }

    /// Commits one round on this thread, unless another thread is committing.
    pub(super) fn commit_inline(&self, runtime: &Arc<Runtime>) {
        let context = &self.shared.worker.context;
        if context.queue.begin_inline_commit(runtime) {
            add(&context.counters.inline_rounds, 1);
            self.shared.step();
            let commit_worker = self.shared.commit_worker.lock();
            let has_backlog = commit_worker
                .as_ref()
                .is_none_or(|worker| worker.committer.has_backlog());
            drop(commit_worker);
            context.queue.end_inline_commit(has_backlog);
        }
    }

    /// Waits for the threads to end. Skips the current thread: a listener may drop the WAL on one
    /// of them.
    pub(super) fn join(&self) {
        let handles = std::mem::take(&mut *self.handles.lock());
        for handle in handles {
            if handle.thread().id() != std::thread::current().id() {
                // A panic of the thread needs no handling: what it had not acknowledged may be
                // lost.
                drop(handle.join());
            }
        }
    }
}

impl SharedState {
    fn run_commits(&self) {
        let context = &self.worker.context;
        loop {
            while let Some(stalled) = context.queue.wait() {
                add(&context.counters.stalled_inline_rounds, 1);
                // The sender is dropped without a message.
                let _ = stalled.runtime.block_on(stalled.ended);
            }
            loop {
                match self.step() {
                    Some(StepResult::Committed) => {}
                    Some(_) => break,
                    None => return,
                }
            }
        }
    }

    /// Commits one round. Returns `None` if the WAL has ended.
    fn step(&self) -> Option<StepResult> {
        let mut slot = self.commit_worker.lock();
        // If a listener panics, the worker is dropped, and its waiters with it.
        let mut worker = slot.take()?;
        let queue = &self.worker.context.queue;
        if !queue.take_all(&mut worker.taken) {
            return None;
        }
        worker.committer.enqueue(&mut worker.taken);
        let start = Instant::now();
        let result = worker.committer.step();
        let result = result.inspect_err(|error| self.worker.fail(error)).ok()?;
        for job in worker.committer.jobs.drain(..) {
            worker.jobs.send(job).ok()?;
        }
        match result {
            StepResult::Closed => {
                queue.close();
                return None;
            }
            StepResult::Committed => self.record_round(start.elapsed()),
            StepResult::Idle | StepResult::Blocked => {}
        }
        *slot = Some(worker);
        Some(result)
    }

    fn record_round(&self, time: Duration) {
        let average = self.round_nanos.load(Ordering::Relaxed);
        let average = average - average / AVERAGE_ROUNDS + time.as_nanos() as u64 / AVERAGE_ROUNDS;
        self.round_nanos.store(average, Ordering::Relaxed);
    }

    fn run_jobs(&self, work: &Receiver<BackgroundJob>) {
        let context = &self.worker.context;
        for mut job in work {
            match job.run(context) {
                Ok(Some(result)) => context.queue.push(Operation::JobFinished(result)),
                Ok(None) => {}
                Err(error) => return self.worker.fail(&error),
            }
        }
    }
}
