//! Runs the committer and its background jobs: as a task, or step by step. `threads` has the way
//! of a real node.

use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc;

use chronik_base::io::disk::{Disk, OpenMode, is_full_error};
use chronik_base::io::rng::Rng;
use parking_lot::Mutex;

use super::committer::{Committer, StepResult};
use super::context::WalContext;
use super::disk_load::MAX_ROUNDS;
use super::file::WalFile;
use super::job_queue::JobQueue;
use super::journal::ring::JournalRing;
use super::messages::{Completion, Operation};
use super::reserve_file::ReserveFile;
use super::scheduler::Step;
use super::{Durability, IoContext, OnFatal, RoundDelay, WalError, WalOptions, recovery};

/// Replays the journal and opens it for new appends.
pub(super) fn open(
    disk: Arc<dyn Disk>,
    dir: &Path,
    options: WalOptions,
    skipped_rounds: u64,
) -> Result<(Arc<WalContext>, Committer), WalError> {
    let root = dir.parent().unwrap_or(dir).to_owned();
    let recover = || recovery::recover(disk.as_ref(), dir, &root, &options);
    let mut recovered = match recover() {
        Err(WalError::Io { source, .. }) if is_full_error(&source) => {
            ReserveFile::remove_for_replay(disk.as_ref(), dir)
                .context("delete the reserve file in", dir)?;
            recover()?
        }
        other => other?,
    };
    recovered.existing.next_round += skipped_rounds;
    let (file_bytes, files) = (options.journal_file_bytes, options.journal_files.max(1));
    let ring = JournalRing::open(
        disk.as_ref(),
        dir.to_owned(),
        file_bytes,
        files,
        recovered.existing,
    );
    let ring = ring.context("create a journal file in", dir)?;
    let syncfs_handle = disk
        .open(ring.path(), OpenMode::Read)
        .context("open", ring.path())?;
    let deferred = if options.durability == Durability::Fsync {
        options.deferred_bytes
    } else {
        0
    };
    let reserve_file = ReserveFile::open(disk.clone(), dir, deferred)
        .context("look for the reserve file in", dir)?;
    let context = Arc::new(WalContext::new(
        disk,
        root,
        dir.to_owned(),
        syncfs_handle,
        reserve_file,
        recovered.progress,
        options,
    )?);
    *context.discarded.lock() = recovered.discarded;
    let mut committer = Committer::new(context.clone(), ring, recovered.last_id);
    if recovered.had_rounds {
        committer.write_empty_round()?;
    }
    Ok((context, committer))
}

/// State that the workers and the WAL share.
pub(super) struct WorkerContext {
    pub(super) context: Arc<WalContext>,
    pub(super) on_fatal: OnFatal,
}

impl WorkerContext {
    /// Calls `on_fatal` before closing the queue, so that the cause is known before any waiter gets
    /// `WalError::Ended`.
    pub(super) fn fail(&self, error: &WalError) {
        (self.on_fatal)(error);
        self.context.queue.close();
    }
}

/// Runs commit rounds and background jobs one at a time, when it is called.
pub struct Stepper {
    context: Arc<WalContext>,
    committer: Committer,
    jobs: JobQueue,
    taken: Vec<Operation>,
    closed: bool,
}

impl Stepper {
    pub(super) fn new(context: Arc<WalContext>, committer: Committer) -> Self {
        Self {
            context,
            committer,
            jobs: JobQueue::default(),
            taken: Vec::new(),
            closed: false,
        }
    }

    /// Commits one round of the queued operations, and the direct syncs beside it. Returns whether
    /// there may be more to do right away. An error is fatal.
    pub fn commit(&mut self) -> Result<bool, WalError> {
        let mut has_progressed = self.begin()?;
        while self.run_task(0)? {
            has_progressed = true;
        }
        Ok(has_progressed)
    }

    /// Begins a round and the direct syncs that are due, and leaves their tasks waiting. Returns
    /// whether there may be more to begin right away.
    pub(super) fn begin(&mut self) -> Result<bool, WalError> {
        self.context.queue.take_all(&mut self.taken);
        self.committer.enqueue(&mut self.taken);
        let result = self.committer.step()?;
        self.jobs.extend(self.committer.jobs.due.drain(..));
        self.closed |= result == StepResult::Closed;
        // No time passes between two steps, so a group waits for more appends only until the next.
        let is_gathering = self.committer.direct_syncs.is_gathering();
        if is_gathering {
            self.committer.direct_syncs.stop_gathering();
        }
        Ok(result == StepResult::Progress || is_gathering)
    }

    /// Runs one of the waiting tasks, which `choice` picks. Returns false if there is none.
    pub(super) fn run_task(&mut self, choice: usize) -> Result<bool, WalError> {
        let tasks = &mut self.committer.tasks;
        let index = choice.checked_rem(tasks.len());
        let Some(mut task) = index.and_then(|index| tasks.remove(index)) else {
            return Ok(false);
        };
        task.run(&self.context)?;
        self.committer.finish(task);
        Ok(true)
    }

    #[cfg(test)]
    pub(super) fn pacing(&mut self) -> &mut super::disk_load::Pacing {
        &mut self.committer.pacing
    }

    /// Draws all that a real node decides by its measurements and its cores. No guarantee may depend
    /// on it.
    pub(super) fn draw_pacing(&mut self, random: &Rng) {
        let direct_sync_bytes = self.context.options.direct_sync_bytes as u64;
        let pacing = &mut self.committer.pacing;
        pacing.is_bandwidth_short = random.below(4) == 0;
        pacing.is_flooded = random.below(8) == 0;
        pacing.direct_bytes = (direct_sync_bytes >> random.below(3)).max(1);
        pacing.rounds = 1 + random.below(MAX_ROUNDS as u64) as usize;
        pacing.group_bytes = 1 + random.below(20_000);
        self.committer.workers.simulated_shares = random.below(4) as usize;
        let step = (random.below(4) > 0).then(|| Step {
            bytes: 512 << random.below(6),
            files: 1 + random.below(8) as usize,
        });
        self.context.scheduler.set_fixed_step(step);
    }

    /// Does the next step of the background jobs. Returns false if there is none. An error is fatal.
    pub fn run_job(&mut self) -> Result<bool, WalError> {
        let Some(mut job) = self.jobs.pop(&self.context) else {
            return Ok(false);
        };
        if !job.step(&self.context)? {
            self.jobs.push(job);
        }
        Ok(true)
    }

    /// Runs rounds and jobs until there is nothing left to do.
    pub fn run(&mut self) -> Result<(), WalError> {
        while self.commit()? || self.run_job()? {}
        Ok(())
    }

    /// Like `GroupCommitWal::retire`, but does the work itself.
    pub fn retire(&mut self, file: &Arc<WalFile>) -> Result<(), WalError> {
        self.run_until_done(|done| Operation::Retire(file.clone(), done))
    }

    /// Like `GroupCommitWal::sync_all`, but does the work itself.
    pub fn sync_all(&mut self) -> Result<(), WalError> {
        self.run_until_done(Operation::SyncAll)
    }

    /// Like `GroupCommitWal::shutdown`, but does the work itself.
    pub fn shutdown(&mut self) -> Result<(), WalError> {
        self.run_until_done(Operation::Shutdown)?;
        assert!(self.closed, "a completed shutdown has closed the journal");
        Ok(())
    }

    fn run_until_done(
        &mut self,
        operation: impl FnOnce(Completion) -> Operation,
    ) -> Result<(), WalError> {
        let (done, answer) = mpsc::sync_channel(1);
        self.context.queue.push(operation(done));
        while answer.try_recv().is_err() {
            if self.commit()? {
                continue;
            }
            if answer.try_recv().is_ok() {
                break;
            }
            if !self.run_job()? {
                return Err(WalError::Ended);
            }
        }
        Ok(())
    }
}

/// Runs the WAL as one task of the current tokio runtime. A caller that would wait for the task
/// does the work itself, so nothing here blocks.
pub(super) struct WalTask {
    shared: Arc<WorkerContext>,
    stepper: Mutex<Stepper>,
}

impl WalTask {
    pub(super) fn start(
        context: Arc<WalContext>,
        committer: Committer,
        on_fatal: OnFatal,
        round_delay: RoundDelay,
    ) -> Arc<Self> {
        let stepper = Mutex::new(Stepper::new(context.clone(), committer));
        let task = Arc::new(Self {
            shared: Arc::new(WorkerContext { context, on_fatal }),
            stepper,
        });
        tokio::spawn(task.clone().run(round_delay));
        task
    }

    pub(super) fn fail(&self, error: &WalError) {
        self.shared.fail(error);
    }

    async fn run(self: Arc<Self>, round_delay: RoundDelay) {
        let queue = &self.shared.context.queue;
        let random = Rng::seeded(round_delay().as_nanos() as u64);
        while !queue.is_closed() {
            queue.wait_until_filled().await;
            loop {
                tokio::time::sleep(round_delay()).await;
                if let Some(delay) = self.shared.context.disk.simulated_delay() {
                    delay.await;
                }
                if queue.is_closed() {
                    return;
                }
                match self.step(&random) {
                    Ok(true) => {}
                    Ok(false) => break,
                    Err(error) => return self.fail(&error),
                }
            }
        }
    }

    /// Runs most of the waiting tasks, in a random order. The others overlap with the next step,
    /// and so do the background jobs.
    fn step(&self, random: &Rng) -> Result<bool, WalError> {
        let mut stepper = self.stepper.lock();
        if random.below(16) == 0 {
            stepper.draw_pacing(random);
        }
        let mut has_progressed = stepper.begin()?;
        while !stepper.committer.tasks.is_empty() {
            has_progressed = true;
            if random.below(8) == 0 {
                break;
            }
            stepper.run_task(random.u64() as usize)?;
        }
        if !has_progressed || random.below(2) == 0 {
            has_progressed |= stepper.run_job()?;
        }
        Ok(has_progressed)
    }

    /// Runs rounds and jobs until `operation` is complete.
    pub(super) fn run_until_done(
        &self,
        operation: impl FnOnce(Completion) -> Operation,
    ) -> Result<(), WalError> {
        let mut stepper = self.stepper.lock();
        if self.shared.context.queue.is_closed() {
            return Err(WalError::Ended);
        }
        let asked = stepper.run_until_done(operation);
        if stepper.closed {
            self.shared.context.queue.close();
        }
        drop(stepper);
        asked.inspect_err(|error| self.fail(error))
    }
}
