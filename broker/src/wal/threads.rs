//! Runs the committer on the commit thread, its tasks on two pools, and its jobs on the background
//! thread. `round_workers` has the threads that share its large rounds.
//!
//! A context switch costs as much as a small round. So other threads do steps of the committer while
//! it is idle: an event loop for its own appends, and a pool's thread for the task that it has ended.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::runtime::Runtime;

use super::committer::{Committer, StepResult};
use super::context::WalContext;
use super::direct_sync::MAX_TASKS;
use super::disk_load::{DiskLoad, MAX_ROUNDS};
use super::driver::WorkerContext;
use super::io_threads::{IoThreads, TaskRunner};
use super::job_queue::JobQueue;
use super::messages::{BackgroundJob, IoTask, Operation};
use super::stats::add;
use super::{Durability, IoContext, OnFatal, WalError};

/// More bytes go to the commit thread, so that the event loop receives the next ones meanwhile. An
/// event loop that only begins a round saves less, and takes a quarter of this.
const MAX_INLINE_BYTES: usize = 256 << 10;

/// So many empty rounds measure the latency at the start, because a flood has no small rounds.
const LATENCY_PROBES: usize = 4;

/// The scheduler is told of commits at most once in this time.
const COMMIT_NOTE_INTERVAL: Duration = Duration::from_millis(50);

/// A moving average of times.
#[derive(Default)]
struct AverageTime {
    nanos: AtomicU64,
}

impl AverageTime {
    /// The newest time counts for this fraction.
    const WEIGHT: u64 = 8;

    fn get(&self) -> Duration {
        Duration::from_nanos(self.nanos.load(Ordering::Relaxed))
    }

    fn record(&self, time: Duration) {
        let average = self.nanos.load(Ordering::Relaxed);
        let average = average - average / Self::WEIGHT + time.as_nanos() as u64 / Self::WEIGHT;
        self.nanos.store(average, Ordering::Relaxed);
    }
}

/// What the thread that does a step needs.
struct CommitWorker {
    committer: Committer,
    taken: Vec<Operation>,
    jobs: Sender<BackgroundJob>,
    /// Two pools, so that a round never waits for a thread behind direct syncs.
    round_threads: IoThreads<IoTask>,
    sync_threads: IoThreads<IoTask>,
    load: DiskLoad,
    /// When the next group of direct syncs stops waiting for more appends.
    gathering_until: Option<Instant>,
    next_commit_note: Instant,
}

/// What a step leaves to do.
struct StepOutcome {
    /// Whether another step is due at once.
    has_more: bool,
    /// The latest time for the next step.
    deadline: Option<Instant>,
}

/// State that the WAL's threads and the event loops share.
struct SharedState {
    worker: WorkerContext,
    /// `None` once the WAL has ended, which ends the other threads too. The queue decides which
    /// thread may do a step, so a thread rarely waits for this lock.
    commit_worker: Mutex<Option<Box<CommitWorker>>>,
    /// The time of a round in the journal.
    round_time: AverageTime,
    /// The time for which a round occupies the thread that begins it.
    step_time: AverageTime,
    handles: Mutex<Vec<JoinHandle<()>>>,
}

/// The threads of a WAL.
pub(super) struct WalThreads {
    shared: Arc<SharedState>,
}

impl WalThreads {
    pub(super) fn start(
        context: Arc<WalContext>,
        mut committer: Committer,
        on_fatal: OnFatal,
    ) -> Result<Self, WalError> {
        let mut load = DiskLoad::new(&context.options, Instant::now());
        for _ in 0..LATENCY_PROBES {
            if let Some(took) = committer.measure_empty_round()? {
                load.record_round(0, took);
            }
        }
        let workers = (1..context.options.round_threads)
            .map(|_| committer.workers.start_thread(context.clone()))
            .collect::<Result<Vec<_>, _>>()
            .context("start a thread for", &context.root)?;
        let (jobs, work) = mpsc::channel();
        let shared = Arc::new_cyclic(|shared: &Weak<SharedState>| {
            let shared = shared.clone();
            let runner: TaskRunner<IoTask> = Arc::new(move |task| {
                if let Some(shared) = shared.upgrade() {
                    shared.run_task(task);
                }
            });
            SharedState {
                commit_worker: Mutex::new(Some(Box::new(CommitWorker {
                    committer,
                    taken: Vec::new(),
                    jobs,
                    round_threads: IoThreads::new("wal-round", MAX_ROUNDS, runner.clone()),
                    sync_threads: IoThreads::new("wal-io", MAX_TASKS, runner),
                    load,
                    gathering_until: None,
                    next_commit_note: Instant::now(),
                }))),
                worker: WorkerContext { context, on_fatal },
                round_time: AverageTime::default(),
                step_time: AverageTime::default(),
                handles: Mutex::default(),
            }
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
        shared
            .handles
            .lock()
            .extend(handles.into_iter().chain(workers));
        Ok(Self { shared })
    }

    pub(super) fn fail(&self, error: &WalError) {
        self.shared.worker.fail(error);
    }

    /// The most bytes that an event loop commits itself. `None` while steps take too long for it.
    pub(super) fn max_inline_bytes(&self) -> Option<usize> {
        let shared = &self.shared;
        let are_steps_short =
            shared.step_time.get() < shared.worker.context.options.inline_commit_time;
        let bytes = if shared.is_disk_fast() {
            MAX_INLINE_BYTES
        } else {
            MAX_INLINE_BYTES / 4
        };
        are_steps_short.then_some(bytes)
    }

    /// Does one step on this thread, unless another thread is doing one. With `may_adopt`, returns
    /// whether the caller must do that again soon, for appends that others have queued meanwhile.
    pub(super) fn commit_inline(&self, runtime: &Arc<Runtime>, may_adopt: bool) -> bool {
        let context = &self.shared.worker.context;
        if !context.queue.begin_inline_commit(runtime) {
            return false;
        }
        if self.shared.is_disk_fast() {
            add(&context.counters.inline_rounds, 1);
        }
        let has_backlog = self.shared.step_once(Some(runtime));
        let may_adopt = may_adopt && self.max_inline_bytes().is_some();
        context.queue.end_inline_commit(has_backlog, may_adopt)
    }

    /// Waits for the threads to end. Not on one of them, where a listener may drop the WAL: the
    /// others end only after its step.
    pub(super) fn join(&self) {
        let handles = &self.shared.handles;
        let current = std::thread::current().id();
        if handles.lock().iter().any(|it| it.thread().id() == current) {
            return;
        }
        // A step may start further threads until the commit thread, which is the first, has ended.
        let next = || handles.lock().pop();
        while let Some(handle) = next() {
            // A panic of the thread needs no handling: what it had not acknowledged may be lost.
            drop(handle.join());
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
            let Some(outcome) = self.step(None) else {
                return;
            };
            deadline = if outcome.has_more {
                Some(Instant::now())
            } else {
                outcome.deadline
            };
        }
    }

    /// Runs a task on a pool's thread.
    fn run_task(&self, mut task: IoTask) {
        let context = &self.worker.context;
        if let Err(error) = task.run(context) {
            return self.worker.fail(&error);
        }
        if matches!(&task, IoTask::Round(round) if round.is_shared) {
            // The next step is long, so a context switch costs little, and this thread is soon needed.
            context.queue.push(Operation::TaskFinished(task));
        } else if context
            .queue
            .push_and_begin_turn(Operation::TaskFinished(task))
        {
            context.queue.end_turn(self.step_once(None));
        }
    }

    /// Does a step in place of the commit thread. Returns whether that thread must do the next.
    fn step_once(&self, event_loop: Option<&Runtime>) -> bool {
        self.step(event_loop)
            .is_none_or(|outcome| outcome.has_more || outcome.deadline.is_some())
    }

    /// Does one step of the committer. Returns `None` if the WAL has ended. `event_loop` is the runtime
    /// that this thread has left for that.
    fn step(&self, event_loop: Option<&Runtime>) -> Option<StepOutcome> {
        let mut slot = self.commit_worker.lock();
        // If a listener panics, the worker is dropped, and its waiters with it.
        let mut worker = slot.take()?;
        let queue = &self.worker.context.queue;
        if !queue.take_all(&mut worker.taken) {
            return None;
        }
        let result = self.advance(&mut worker, event_loop);
        let result = result.inspect_err(|error| self.worker.fail(error)).ok()?;
        for job in worker.committer.jobs.due.drain(..) {
            worker.jobs.send(job).ok()?;
        }
        if result == StepResult::Closed {
            queue.close();
            return None;
        }
        let outcome = StepOutcome {
            has_more: result == StepResult::Progress && worker.committer.has_backlog(),
            deadline: worker.gathering_until,
        };
        *slot = Some(worker);
        Some(outcome)
    }

    fn advance(
        &self,
        worker: &mut CommitWorker,
        event_loop: Option<&Runtime>,
    ) -> Result<StepResult, WalError> {
        let context = &self.worker.context;
        (worker.load).record_paced_turns(context.scheduler.paced_turns());
        let mut is_awaited = false;
        for operation in &worker.taken {
            match operation {
                Operation::TaskFinished(task) => self.measure(&mut worker.load, task),
                Operation::Append(_, append) => is_awaited |= !append.admission.is_catch_up,
                _ => {}
            }
        }
        let committer = &mut worker.committer;
        committer.enqueue(&mut worker.taken);
        let start = Instant::now();
        committer.pacing = worker.load.pacing(start);
        if is_awaited
            && start >= worker.next_commit_note
            && context.options.durability == Durability::Fsync
            && let Some(limits) = committer.pacing.step_limits
        {
            context.scheduler.note_commit(start, limits);
            worker.next_commit_note = start + COMMIT_NOTE_INTERVAL;
        }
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
        if result == StepResult::Blocked && committer.is_journal_full() {
            worker.load.record_full_journal();
        }
        // A round is worth another thread only if it is slow or large, and something can run beside
        // it.
        let is_written_here = (self.is_disk_fast() || committer.pacing.rounds == 1)
            && committer.running_rounds() == 1
            && committer.direct_syncs.is_empty();
        while let Some(mut task) = worker.committer.tasks.pop_front() {
            match &task {
                IoTask::Round(round) if is_written_here && !round.is_shared => {
                    task.run(context)?;
                    self.measure(&mut worker.load, &task);
                    // Within its runtime a task is woken without a system call. Reports never block.
                    match event_loop {
                        Some(runtime) => runtime.block_on(async { worker.committer.finish(task) }),
                        None => worker.committer.finish(task),
                    }
                }
                IoTask::Round(_) => self.submit(&mut worker.round_threads, task)?,
                IoTask::Group(_) => self.submit(&mut worker.sync_threads, task)?,
            }
        }
        if result == StepResult::Progress {
            self.step_time.record(start.elapsed());
        }
        Ok(result)
    }

    fn submit(&self, threads: &mut IoThreads<IoTask>, task: IoTask) -> Result<(), WalError> {
        let root = &self.worker.context.root;
        let started = threads.submit(task).context("start a thread for", root)?;
        if let Some(thread) = started {
            let mut handles = self.handles.lock();
            // The handle of a thread that has ended keeps its stack.
            handles.retain(|it| !it.is_finished());
            handles.push(thread);
        }
        Ok(())
    }

    fn measure(&self, load: &mut DiskLoad, task: &IoTask) {
        match task {
            IoTask::Round(round) => {
                let bytes = round.place.as_ref().map_or(0, |place| place.bytes);
                load.record_round(bytes, round.took);
                self.round_time.record(round.took);
            }
            IoTask::Group(task) => load.record_direct_sync(task.synced_bytes()),
        }
    }

    fn is_disk_fast(&self) -> bool {
        self.round_time.get() < self.worker.context.options.inline_commit_time
    }

    fn run_jobs(&self, work: &Receiver<BackgroundJob>) {
        let context = &self.worker.context;
        let mut jobs = JobQueue::default();
        loop {
            jobs.extend(work.try_iter());
            let Some(mut job) = jobs.pop(context).or_else(|| work.recv().ok()) else {
                return;
            };
            match job.step(context) {
                Ok(true) => {}
                Ok(false) => jobs.push(job),
                Err(error) => return self.worker.fail(&error),
            }
        }
    }
}
