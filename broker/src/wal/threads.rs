//! Runs the committer on the commit thread, its tasks on two pools, and its jobs on the background
//! thread.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::runtime::Runtime;

use super::committer::{Committer, StepResult};
use super::context::WalContext;
use super::direct_sync::MAX_TASKS;
use super::disk_load::{DiskLoad, MAX_ROUNDS};
use super::driver::WorkerContext;
use super::io_threads::IoThreads;
use super::messages::{BackgroundJob, IoTask, Operation};
use super::stats::add;
use super::{IoContext, OnFatal, WalError};

/// The newest round counts for this fraction of the average time of a round.
const AVERAGE_ROUNDS: u64 = 8;

/// After so many rounds in a row that overlapped no other, the commit thread writes rounds itself
/// again.
const OVERLAP_PATIENCE: u32 = 16;

/// What the thread that commits a round needs.
struct CommitWorker {
    committer: Committer,
    taken: Vec<Operation>,
    jobs: Sender<BackgroundJob>,
    /// Two pools, so that a round never waits for a thread behind direct syncs.
    round_threads: IoThreads,
    sync_threads: IoThreads,
    load: DiskLoad,
    /// When the next group of direct syncs stops waiting for more appends.
    gathering_until: Option<Instant>,
    /// How many more rounds on a slow disk go to `round_threads` without overlapping another.
    overlaps_left: u32,
}

/// State that the commit thread, the background thread and the event loops share.
struct SharedState {
    worker: Arc<WorkerContext>,
    /// `None` once the WAL has ended, which ends the other threads too. The queue decides which
    /// thread may commit, so no thread waits for this lock.
    commit_worker: Mutex<Option<Box<CommitWorker>>>,
    /// The moving average of the time of a round, in nanoseconds.
    round_nanos: AtomicU64,
    handles: Mutex<Vec<JoinHandle<()>>>,
}

/// The threads of a WAL.
pub(super) struct WalThreads {
    shared: Arc<SharedState>,
}

impl WalThreads {
    pub(super) fn start(context: Arc<WalContext>, committer: Committer, on_fatal: OnFatal) -> Self {
        let (jobs, work) = mpsc::channel();
        let worker = Arc::new(WorkerContext { context, on_fatal });
        let shared = Arc::new(SharedState {
            commit_worker: Mutex::new(Some(Box::new(CommitWorker {
                committer,
                taken: Vec::new(),
                jobs,
                round_threads: IoThreads::new("wal-round", MAX_ROUNDS, worker.clone()),
                sync_threads: IoThreads::new("wal-io", MAX_TASKS, worker.clone()),
                load: DiskLoad::new(&worker.context.options, Instant::now()),
                gathering_until: None,
                overlaps_left: 0,
            }))),
            worker,
            handles: Mutex::default(),
            round_nanos: AtomicU64::new(0),
        });
        let spawn = |name: &str, body: Box<dyn FnOnce() + Send>| {
            let thread = std::thread::Builder::new()
                .name(name.to_owned())
                .spawn(body);
            thread.expect("a starting process can create two threads")
        };
        let (committing, syncing) = (shared.clone(), shared.clone());
        let handles = [
            spawn("wal-commit", Box::new(move || committing.run_commits())),
            spawn("wal-sync", Box::new(move || syncing.run_jobs(&work))),
        ];
        shared.handles.lock().extend(handles);
        Self { shared }
    }

    pub(super) fn fail(&self, error: &WalError) {
        self.shared.worker.fail(error);
    }

    /// Whether rounds are short enough for an event loop.
    pub(super) fn is_disk_fast(&self) -> bool {
        !self.shared.is_disk_slow()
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
        // The commit thread may start further threads until it has ended.
        let next = || self.shared.handles.lock().pop();
        while let Some(handle) = next() {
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
        let mut deadline = None;
        loop {
            while let Some(stalled) = context.queue.wait(deadline) {
                add(&context.counters.stalled_inline_rounds, 1);
                // The sender is dropped without a message.
                let _ = stalled.runtime.block_on(stalled.ended);
            }
            deadline = loop {
                match self.step() {
                    Some((StepResult::Progress, _)) => {}
                    Some((_, deadline)) => break deadline,
                    None => return,
                }
            };
        }
    }

    /// Does one step of the committer. Returns its result and the latest time for the next one, or
    /// `None` if the WAL has ended.
    fn step(&self) -> Option<(StepResult, Option<Instant>)> {
        let mut slot = self.commit_worker.lock();
        // If a listener panics, the worker is dropped, and its waiters with it.
        let mut worker = slot.take()?;
        let queue = &self.worker.context.queue;
        if !queue.take_all(&mut worker.taken) {
            return None;
        }
        let result = self.advance(&mut worker);
        let result = result.inspect_err(|error| self.worker.fail(error)).ok()?;
        for job in worker.committer.jobs.due.drain(..) {
            worker.jobs.send(job).ok()?;
        }
        if result == StepResult::Closed {
            queue.close();
            return None;
        }
        let deadline = worker.gathering_until;
        *slot = Some(worker);
        Some((result, deadline))
    }

    fn advance(&self, worker: &mut CommitWorker) -> Result<StepResult, WalError> {
        let context = &self.worker.context;
        for operation in &worker.taken {
            if let Operation::TaskFinished(task) = operation {
                self.measure(&mut worker.load, task, Duration::ZERO);
            }
        }
        let committer = &mut worker.committer;
        committer.enqueue(&mut worker.taken);
        let start = Instant::now();
        committer.pacing = worker.load.pacing(start);
        let is_short = &context.counters.is_bandwidth_short;
        is_short.store(committer.pacing.is_bandwidth_short, Ordering::Relaxed);
        if worker.gathering_until.is_some_and(|end| end <= start) {
            committer.direct_syncs.stop_gathering();
        }
        let result = committer.step()?;
        worker.gathering_until = committer.direct_syncs.is_gathering().then(|| {
            let latest = start + committer.pacing.gathering;
            worker.gathering_until.unwrap_or(latest)
        });
        if result == StepResult::Blocked {
            worker.load.record_full_journal();
        }
        while let Some(task) = worker.committer.tasks.pop_front() {
            match task {
                IoTask::Round(_) if self.is_round_alone(worker) => {
                    self.run_here(worker, task, start)?;
                }
                IoTask::Round(_) => self.submit(&mut worker.round_threads, task)?,
                IoTask::Group(_) => self.submit(&mut worker.sync_threads, task)?,
            }
        }
        Ok(result)
    }

    /// Whether nothing would begin during the new round, so that the thread that has prepared it
    /// may write it too. That saves two context switches.
    fn is_round_alone(&self, worker: &mut CommitWorker) -> bool {
        let committer = &worker.committer;
        if committer.running_rounds() > 1 {
            worker.overlaps_left = OVERLAP_PATIENCE;
            return false;
        }
        worker.overlaps_left = worker.overlaps_left.saturating_sub(1);
        committer.direct_syncs.is_empty() && (worker.overlaps_left == 0 || !self.is_disk_slow())
    }

    fn run_here(
        &self,
        worker: &mut CommitWorker,
        mut task: IoTask,
        start: Instant,
    ) -> Result<(), WalError> {
        let context = &self.worker.context;
        let preparation = start.elapsed();
        task.run(context)?;
        self.measure(&mut worker.load, &task, preparation);
        if context.queue.has_operations() {
            worker.overlaps_left = OVERLAP_PATIENCE;
        }
        worker.committer.finish(task);
        Ok(())
    }

    fn submit(&self, threads: &mut IoThreads, task: IoTask) -> Result<(), WalError> {
        let root = &self.worker.context.root;
        let started = threads.submit(task).context("start a thread for", root)?;
        if let Some(thread) = started {
            self.handles.lock().push(thread);
        }
        Ok(())
    }

    fn measure(&self, load: &mut DiskLoad, task: &IoTask, preparation: Duration) {
        match task {
            IoTask::Round(round) => {
                let bytes = round.place.as_ref().map_or(0, |place| place.bytes);
                load.record_round(bytes, round.took);
                let nanos = (preparation + round.took).as_nanos() as u64;
                let average = self.round_nanos.load(Ordering::Relaxed);
                let average = average - average / AVERAGE_ROUNDS + nanos / AVERAGE_ROUNDS;
                self.round_nanos.store(average, Ordering::Relaxed);
            }
            IoTask::Group(task) => load.record_direct_sync(task.synced_bytes()),
        }
    }

    fn is_disk_slow(&self) -> bool {
        let average = Duration::from_nanos(self.round_nanos.load(Ordering::Relaxed));
        average >= self.worker.context.options.inline_commit_time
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
