//! The committer makes queued appends durable: small ones in commit rounds, and large ones by direct
//! syncs. It does one step per call, and leaves the waiting for the disk to tasks. So tests and
//! simulations can run it without threads, and end its tasks in any order.
//!
//! Rounds overlap, but are reported in the order in which they began, because recovery replays the
//! journal only up to the first round that a crash has torn.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::backlog::{Backlog, FileOperation, Need};
use super::context::WalContext;
use super::direct_sync::{DirectSyncs, SyncedFile};
use super::disk_load::Pacing;
use super::file::WalFile;
use super::job_schedule::JobSchedule;
use super::journal::ring::JournalRing;
use super::journal::{ENTRY_BYTES, FileId, REGISTRATION_BYTES};
use super::messages::{Completion, IoTask, Operation, notify};
use super::round::CommitRound;
use super::round_workers::RoundWorkers;
use super::stats::add;
use super::{Durability, WalError};

/// The result of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StepResult {
    /// A round has begun. There may be more to do.
    Progress,
    /// Nothing to do until an operation is queued, or a task or a background job ends.
    Idle,
    /// The journal is full, or too many files are unsynced, until a background job ends.
    Blocked,
    /// Everything is synced and the journal is marked as clean. There are no more steps.
    Closed,
}

/// Maximum size of a round when there is no journal to limit it.
const UNJOURNALLED_ROUND_BYTES: u64 = 16 << 20;

/// While bandwidth is short, a file goes back to the journal after so many small direct syncs in a
/// row.
const SMALL_DIRECT_SYNCS: u8 = 3;

/// Commits the queued operations.
pub(super) struct Committer {
    context: Arc<WalContext>,
    ring: JournalRing,
    /// Whether rounds are journalled. Not with `Durability::Os`.
    journals: bool,
    backlog: Backlog,
    /// Files whose appends wait for a round.
    for_round: VecDeque<Arc<WalFile>>,
    /// Synced files that wait for a round to retire their entries in the journal.
    for_retired_entry: VecDeque<SyncedFile>,
    /// The rounds after `reported_rounds`. `None` while the task of a round runs.
    rounds: VecDeque<Option<Box<CommitRound>>>,
    reported_rounds: u64,
    #[expect(clippy::vec_box, reason = "rounds travel in boxes")]
    spare_rounds: Vec<Box<CommitRound>>,
    next_id: u64,
    shutdown_waiter: Option<Completion>,
    pub(super) direct_syncs: DirectSyncs,
    catch_ups: DirectSyncs,
    pub(super) pacing: Pacing,
    /// Tasks to run, in any order or at once. They come back through `finish`.
    pub(super) tasks: VecDeque<IoTask>,
    pub(super) jobs: JobSchedule,
    pub(super) workers: RoundWorkers,
}

impl Committer {
    pub(super) fn new(context: Arc<WalContext>, ring: JournalRing, next_id: u64) -> Self {
        Self {
            journals: context.options.durability == Durability::Fsync,
            pacing: Pacing::unmeasured(&context.options),
            context,
            ring,
            backlog: Backlog::default(),
            for_round: VecDeque::new(),
            for_retired_entry: VecDeque::new(),
            rounds: VecDeque::new(),
            reported_rounds: 0,
            spare_rounds: Vec::new(),
            next_id,
            shutdown_waiter: None,
            direct_syncs: DirectSyncs::default(),
            catch_ups: DirectSyncs::for_catch_up(),
            tasks: VecDeque::new(),
            jobs: JobSchedule::new(),
            workers: RoundWorkers::default(),
        }
    }

    /// Accepts queued operations, and handles the results of tasks and background jobs.
    pub(super) fn enqueue(&mut self, operations: &mut Vec<Operation>) {
        for operation in operations.drain(..) {
            match operation {
                Operation::Append(file, append) => {
                    self.backlog.push(file, FileOperation::Append(append));
                }
                Operation::Resume(file) => self.backlog.push(file, FileOperation::Resume),
                Operation::Retire(file, done) => self.backlog.push_retirement(file, done),
                Operation::SyncAll(done) => self.backlog.push_barrier(done),
                Operation::Shutdown(done) => self.shutdown_waiter = Some(done),
                Operation::TaskFinished(task) => self.finish(task),
                Operation::JobFinished(result) => {
                    self.jobs.finish(&self.context, &mut self.ring, result);
                }
            }
        }
    }

    /// Whether another step may be needed, even if no further operation is queued.
    pub(super) fn has_backlog(&self) -> bool {
        !self.backlog.is_empty() || self.shutdown_waiter.is_some()
    }

    /// Whether rounds wait until a sync pass has freed the journal, or it has got another file.
    pub(super) fn is_journal_full(&self) -> bool {
        self.ring.is_full()
    }

    /// The number of rounds that have begun and are not reported.
    pub(super) fn running_rounds(&self) -> usize {
        self.rounds.len()
    }

    /// Begins what can begin, but one round at most. An error is fatal: nothing more will be
    /// acknowledged.
    pub(super) fn step(&mut self) -> Result<StepResult, WalError> {
        self.route_arrivals();
        let result = self.begin_round()?;
        for line in [&mut self.direct_syncs, &mut self.catch_ups] {
            line.start(
                &mut self.backlog,
                &self.pacing,
                self.reported_rounds,
                &mut self.tasks,
            );
        }
        // A task that has failed closes the queue before it drops its tickets.
        while let Some(done) = self.backlog.next_retired() {
            if !self.context.queue.is_closed() {
                notify(done);
            }
        }
        while let Some(done) = self.backlog.next_passed_barrier() {
            if !self.context.queue.is_closed() {
                self.jobs.await_sync_pass(done);
            }
        }
        let is_quiet = self.backlog.is_empty() && self.rounds.is_empty();
        let is_closing = is_quiet && self.shutdown_waiter.is_some();
        let needs_sync_pass =
            result == StepResult::Blocked || (is_closing && !self.jobs.is_all_synced());
        self.jobs
            .start(&self.context, &mut self.ring, needs_sync_pass, &self.pacing);
        if is_closing && self.jobs.is_all_synced() {
            self.close_journal()?;
            self.shutdown_waiter.take().into_iter().for_each(notify);
            return Ok(StepResult::Closed);
        }
        if is_quiet {
            let spare = self.spare_rounds.iter_mut();
            spare.for_each(|round| round.encoder.shrink());
        }
        Ok(result)
    }

    /// Sends each file with new operations to the journal, or to a direct sync.
    fn route_arrivals(&mut self) {
        while let Some(file) = self.backlog.next_arrival() {
            match self.backlog.need(&file) {
                Need::Nothing => self.backlog.release(file),
                Need::Commit(_) if self.journals && self.backlog.is_catching_up(&file) => {
                    self.catch_ups.push(file);
                }
                Need::Commit(bytes) if self.is_bulk(&file, bytes) => self.direct_syncs.push(file),
                Need::Commit(_) => self.for_round.push_back(file),
                Need::Retirement if self.is_settled(&file) => {
                    let synced = SyncedFile::take_retirement(&mut self.backlog, file);
                    self.file_synced(synced);
                }
                Need::Retirement => self.direct_syncs.push(file),
            }
        }
    }

    fn is_bulk(&self, file: &WalFile, bytes: u64) -> bool {
        self.journals
            && (bytes >= self.pacing.direct_bytes
                || (self.pacing.is_bandwidth_short && file.commit.lock().direct_syncs_left > 0))
    }

    /// Whether all appends of a file are reported, and it is durable with its names.
    fn is_settled(&self, file: &WalFile) -> bool {
        let last_round = file.commit.lock().last_round;
        last_round <= self.reported_rounds
            && !file.has_unsynced_writes()
            && file.name_state().durable
    }

    fn begin_round(&mut self) -> Result<StepResult, WalError> {
        let has_work = !self.for_round.is_empty() || !self.for_retired_entry.is_empty();
        // All rounds of a journal file are durable before the next file gets one.
        let must_wait = self.rounds.len() >= self.pacing.rounds
            || (!self.rounds.is_empty() && self.ring.is_nearly_full());
        if !has_work || must_wait {
            return Ok(StepResult::Idle);
        }
        let writable_files = self.writable_files();
        let Some(budget) = self.round_budget()?.filter(|_| writable_files > 0) else {
            return Ok(StepResult::Blocked);
        };
        let mut round = self.spare_rounds.pop().unwrap_or_default();
        round.number = self.reported_rounds + self.rounds.len() as u64 + 1;
        self.fill_round(&mut round, budget, writable_files);
        round.is_shared = self.workers.is_shared(&round.files);
        self.workers.write(&self.context, &mut round.files)?;
        if round.is_empty() {
            self.spare_rounds.push(round);
            return Ok(StepResult::Progress);
        }
        let mut writeback_bytes = 0;
        if self.journals {
            self.add_entries(&mut round);
            writeback_bytes = self.context.options.writeback_bytes;
        }
        self.jobs
            .note_written(&round.files, writeback_bytes, &self.pacing);
        let counters = &self.context.counters;
        add(
            &counters.overlapping_rounds,
            self.rounds.len().min(1) as u64,
        );
        self.rounds.push_back(None);
        if round.place.is_some() {
            self.tasks.push_back(IoTask::Round(round));
        } else {
            self.finish(IoTask::Round(round));
        }
        Ok(StepResult::Progress)
    }

    /// Maximum size of the next round in the journal, or `None` if the journal is full. Switches to
    /// the next journal file if the current one is nearly full.
    fn round_budget(&mut self) -> Result<Option<u64>, WalError> {
        if !self.journals {
            return Ok(Some(UNJOURNALLED_ROUND_BYTES));
        }
        let budget = self.ring.budget();
        if !self.ring.needs_empty_round() {
            return Ok(budget);
        }
        self.write_empty_round()?;
        Ok(self.ring.budget())
    }

    /// How many more files may be written until some are synced. Unsynced files stay open, and the
    /// number of open files is limited.
    fn writable_files(&self) -> usize {
        if self.journals {
            let most = self.context.options.open_files.max(1);
            most.saturating_sub(self.jobs.unsynced_files())
        } else {
            usize::MAX
        }
    }

    /// Takes waiting files until the round is full.
    fn fill_round(&mut self, round: &mut CommitRound, budget: u64, writable_files: usize) {
        let mut cost = 0;
        while cost + ENTRY_BYTES as u64 <= budget
            && let Some(synced) = self.for_retired_entry.pop_front()
        {
            cost += ENTRY_BYTES as u64;
            round.synced_files.push(synced);
        }
        while round.files.len() < writable_files
            && let Some(file) = self.for_round.pop_front()
        {
            // It may have got more appends while it waited.
            let bytes = self.backlog.queued_bytes(&file);
            if self.is_bulk(&file, bytes) || (self.journals && bytes >= budget / 2) {
                self.direct_syncs.push(file);
                continue;
            }
            let registration = REGISTRATION_BYTES + file.path().as_os_str().len();
            cost += bytes + (ENTRY_BYTES + registration) as u64;
            if cost > budget && !round.is_empty() {
                self.for_round.push_front(file);
                break;
            }
            let appends = self.backlog.take_appends(&file, u64::MAX);
            file.commit.lock().last_round = round.number;
            round.files.push(appends);
            self.backlog.release(file);
        }
    }

    /// Encodes the entries of a round, and gives it a place in the journal if it has any.
    fn add_entries(&mut self, round: &mut CommitRound) {
        let (encoder, here) = (&mut round.encoder, self.ring.end());
        for synced in &round.synced_files {
            let id = synced.file().commit.lock().id;
            encoder.retired(id.expect("a file with entries in the journal has an id"));
        }
        for appends in round.files.iter().filter(|appends| !appends.is_refused()) {
            let mut commit = appends.file.commit.lock();
            let id = *commit.id.get_or_insert_with(|| {
                self.next_id += 1;
                FileId(self.next_id)
            });
            if commit.registered_in != here.generation {
                commit.registered_in = here.generation;
                encoder.registered(id, self.context.journal_path(appends.file.path()));
            }
            encoder.appended(id, appends.start, appends.bytes);
            commit.last_record = Some(here);
            if appends.start == 0 {
                commit.record_of_start = Some(here);
            }
        }
        if encoder.has_entries() {
            round.place = Some(self.ring.reserve(encoder.round_bytes(), false));
        }
    }

    /// Handles a task that has run, and reports the appends that are durable now.
    pub(super) fn finish(&mut self, task: IoTask) {
        match task {
            IoTask::Round(round) => {
                let index = round.number - self.reported_rounds - 1;
                self.rounds[index as usize] = Some(round);
                while let Some(Some(round)) = self.rounds.pop_front_if(|round| round.is_some()) {
                    self.report_round(round);
                }
            }
            IoTask::Group(task) => {
                let line = if task.is_catch_up() {
                    &mut self.catch_ups
                } else {
                    &mut self.direct_syncs
                };
                for synced in line.finish(task, &self.backlog, &mut self.tasks) {
                    self.file_synced(synced);
                }
            }
        }
    }

    fn report_round(&mut self, mut round: Box<CommitRound>) {
        self.reported_rounds += 1;
        add(&self.context.counters.rounds, 1);
        if let Some(place) = round.place.take() {
            self.ring.committed(&place);
        }
        self.workers.report(&self.context, &mut round.files);
        for synced in round.synced_files.drain(..) {
            synced.file().commit.lock().forget_entries();
            self.report_synced(synced);
        }
        round.encoder.clear();
        self.spare_rounds.push(round);
    }

    /// Handles a file that is durable with its names. It is reported once no replay of its entries
    /// in the journal can harm it.
    fn file_synced(&mut self, synced: SyncedFile) {
        let commit = synced.file().commit.lock();
        let harmful = match &synced {
            SyncedFile::Appended(appends) if appends.is_refused() => None,
            // The replay of a file's first bytes takes the journal for the whole file, and may cut it.
            SyncedFile::Appended(_) => commit.record_of_start,
            SyncedFile::Retired { .. } => commit.last_record,
        };
        drop(commit);
        // Records that are durably marked as spent are not replayed in any case.
        if harmful.is_some_and(|record| record >= self.ring.durably_spent()) {
            self.for_retired_entry.push_back(synced);
        } else {
            self.report_synced(synced);
        }
    }

    fn report_synced(&mut self, synced: SyncedFile) {
        let file = synced.file().clone();
        let mut commit = file.commit.lock();
        if let SyncedFile::Appended(appends) = synced {
            commit.direct_syncs_left = if appends.bytes >= self.pacing.direct_bytes {
                SMALL_DIRECT_SYNCS
            } else {
                commit.direct_syncs_left.saturating_sub(1)
            };
            drop(commit);
            appends.report(&self.context);
        } else {
            commit.forget_entries();
            commit.end = None;
            drop(commit);
            file.reset_after_retire();
        }
        self.backlog.release(file);
    }

    /// Writes an empty round, which durably marks the older part of the journal as spent. After an
    /// opening that is everything. Must come first after an opening, because afterwards files may
    /// be truncated or deleted without a journal record, which is safe only if none of their old
    /// records is live.
    pub(super) fn write_empty_round(&mut self) -> Result<(), WalError> {
        self.commit_empty_round(false).map(drop)
    }

    /// Writes an empty round only to learn its time. `None` if there is no journal, or no room to
    /// spare in its file. No other round may be running.
    pub(super) fn measure_empty_round(&mut self) -> Result<Option<Duration>, WalError> {
        let can_write = self.journals && self.ring.is_nearly_empty();
        can_write
            .then(|| self.commit_empty_round(false))
            .transpose()
    }

    /// Marks the journal as clean: nothing must be replayed or synced after this shutdown.
    fn close_journal(&mut self) -> Result<(), WalError> {
        if !self.journals || self.ring.budget().is_some() {
            self.ring.advance_spent(self.ring.end());
            self.commit_empty_round(true)?;
        }
        self.note_spent_before(self.ring.end().generation + 1)
    }

    fn note_spent_before(&self, generation: u64) -> Result<(), WalError> {
        self.context.progress.update(|it| it.spent = generation)
    }

    /// Returns the time that it took.
    fn commit_empty_round(&mut self, clean: bool) -> Result<Duration, WalError> {
        assert!(self.rounds.is_empty(), "an empty round overlaps no other");
        let mut round = CommitRound::default();
        let place = self.ring.reserve(round.encoder.round_bytes(), clean);
        // A power loss may tear the first round of a reused file. That must not look like damage to
        // a live one.
        let spent = place.header.spent.generation;
        if self.ring.needs_empty_round() && spent > self.ring.durably_spent().generation {
            self.note_spent_before(spent)?;
        }
        round.place = Some(place.clone());
        round.commit(&self.context)?;
        self.ring.committed(&place);
        Ok(round.took)
    }
}
