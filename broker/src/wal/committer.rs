//! The committer makes queued appends durable, round by round. It does one step per call, so that
//! tests and simulations can run it without a thread.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use super::context::WalContext;
use super::file::WalFile;
use super::journal::ring::JournalRing;
use super::journal::{ENTRY_BYTES, Encoder, FileId, REGISTRATION_BYTES};
use super::messages::{BackgroundJob, Completion, JobResult, Operation, SyncPass};
use super::round::CommitRound;
use super::stats::add;
use super::{Durability, IoContext, Refusal, WalError, writeback};

/// The result of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StepResult {
    /// A round was committed. There may be more to do.
    Committed,
    /// Nothing to do until an operation is queued or a background job ends.
    Idle,
    /// The journal is full, or too many files are unsynced, until a background job ends.
    Blocked,
    /// Everything is synced and the journal is marked as clean. There are no more steps.
    Closed,
}

/// Maximum size of a round when there is no journal to limit it.
const UNJOURNALLED_ROUND_BYTES: u64 = 16 << 20;

/// Commits the queued operations.
pub(super) struct Committer {
    context: Arc<WalContext>,
    ring: JournalRing,
    /// Whether rounds are journalled. Not with `Durability::Os`.
    journals: bool,
    backlog: VecDeque<Operation>,
    round: CommitRound,
    round_number: u64,
    encoder: Encoder,
    next_id: u64,
    /// Files with appends since the last sync pass began.
    dirty: Vec<Arc<WalFile>>,
    is_syncing: bool,
    /// Number of files in the running sync pass.
    syncing_files: usize,
    /// Whether the reserve file is being created, and the journal generation of the last attempt.
    creating_reserve_file: bool,
    reserve_file_tried_in: u64,
    sync_waiters: Vec<Completion>,
    shutdown_waiter: Option<Completion>,
    /// Background jobs to run. Their results come back as operations.
    pub(super) jobs: VecDeque<BackgroundJob>,
}

impl Committer {
    pub(super) fn new(context: Arc<WalContext>, ring: JournalRing, next_id: u64) -> Self {
        Self {
            journals: context.options.durability == Durability::Fsync,
            context,
            ring,
            backlog: VecDeque::new(),
            round: CommitRound::default(),
            round_number: 0,
            encoder: Encoder::new(),
            next_id,
            dirty: Vec::new(),
            is_syncing: false,
            syncing_files: 0,
            creating_reserve_file: false,
            reserve_file_tried_in: 0,
            sync_waiters: Vec::new(),
            shutdown_waiter: None,
            jobs: VecDeque::new(),
        }
    }

    /// Accepts queued operations, and handles the results of background jobs.
    pub(super) fn enqueue(&mut self, operations: &mut Vec<Operation>) {
        for operation in operations.drain(..) {
            match operation {
                Operation::JobFinished(result) => self.handle_job_result(result),
                other => self.backlog.push_back(other),
            }
        }
    }

    /// Whether another step is needed, even if no further operation is queued.
    pub(super) fn has_backlog(&self) -> bool {
        !self.backlog.is_empty() || self.shutdown_waiter.is_some()
    }

    fn handle_job_result(&mut self, result: JobResult) {
        match result {
            JobResult::Prepared(file) => self.ring.prepared(file),
            JobResult::ReserveFileCreated => self.creating_reserve_file = false,
            JobResult::Synced(pass) => {
                self.is_syncing = false;
                self.syncing_files = 0;
                self.ring.advance_spent(pass.upto);
                add(&self.context.counters.sync_passes, 1);
                pass.waiters.into_iter().for_each(notify);
            }
        }
    }

    /// Commits one round. An error is fatal: no append of the round was acknowledged, and none will
    /// be.
    pub(super) fn step(&mut self) -> Result<StepResult, WalError> {
        if self.backlog.is_empty() {
            return self.idle();
        }
        let budget = if self.journals {
            self.round_budget()?
        } else {
            Some(UNJOURNALLED_ROUND_BYTES)
        };
        let writable_files = self.writable_files();
        let Some(budget) = budget.filter(|_| writable_files > 0) else {
            self.start_jobs(true);
            return Ok(StepResult::Blocked);
        };
        self.fill_round(budget, writable_files)?;
        self.round.write()?;
        self.sync_directly(budget)?;
        if self.journals {
            self.journal()?;
            self.start_writeback();
        }
        self.acknowledge();
        self.start_jobs(false);
        Ok(StepResult::Committed)
    }

    /// Maximum size of the next round in the journal, or `None` if the journal is full. Switches to
    /// the next journal file if the current one is nearly full.
    fn round_budget(&mut self) -> Result<Option<u64>, WalError> {
        let budget = self.ring.budget();
        if !self.ring.needs_empty_round() {
            return Ok(budget);
        }
        self.write_empty_round()?;
        Ok(self.ring.budget())
    }

    fn idle(&mut self) -> Result<StepResult, WalError> {
        self.encoder.shrink();
        self.start_jobs(false);
        if self.shutdown_waiter.is_none() || self.is_syncing || !self.dirty.is_empty() {
            return Ok(StepResult::Idle);
        }
        self.close_journal()?;
        self.shutdown_waiter.take().into_iter().for_each(notify);
        Ok(StepResult::Closed)
    }

    /// How many more files may be written until some are synced. Unsynced files stay open, and the
    /// number of open files is limited.
    fn writable_files(&self) -> usize {
        if self.journals {
            let most = self.context.options.open_files.max(1);
            most.saturating_sub(self.dirty.len() + self.syncing_files)
        } else {
            usize::MAX
        }
    }

    /// Moves operations from the backlog to the round until the round is full.
    fn fill_round(&mut self, budget: u64, writable_files: usize) -> Result<(), WalError> {
        self.round_number += 1;
        let full = self.context.check_full()?;
        let mut cost = 0;
        while let Some(operation) = self.backlog.front() {
            let more = match operation {
                Operation::Append(file, append) => {
                    match self.journal_cost(file, append.data.len(), writable_files) {
                        Some(bytes) => bytes,
                        None => break,
                    }
                }
                Operation::Retire(..) => ENTRY_BYTES as u64,
                _ => 0,
            };
            if cost + more > budget && !self.round.is_empty() {
                break;
            }
            cost += more;
            let operation = self
                .backlog
                .pop_front()
                .expect("it is not empty, because it has a front");
            self.add_to_round(operation, full);
        }
        self.round.group_by_file();
        Ok(())
    }

    /// Size of an append in the journal; `None` if it must wait for the next round.
    fn journal_cost(&self, file: &WalFile, data: usize, writable_files: usize) -> Option<u64> {
        let commit = file.commit.lock();
        if commit.round == self.round_number {
            return (!commit.retiring).then_some(data as u64);
        }
        if self.round.files.len() >= writable_files {
            return None;
        }
        let registration = REGISTRATION_BYTES + file.path().as_os_str().len();
        Some((data + ENTRY_BYTES + registration) as u64)
    }

    fn add_to_round(&mut self, operation: Operation, full: bool) {
        match operation {
            Operation::Append(file, append) => {
                let mut commit = file.commit.lock();
                if commit.refusing {
                    return;
                }
                commit.refusing = full;
                drop(commit);
                if full {
                    self.context.refuse(
                        &file,
                        append.token,
                        &Refusal::DiskFull(file.path().to_owned()),
                    );
                } else {
                    self.round.add(self.round_number, file, append);
                }
            }
            Operation::Resume(file) => file.commit.lock().refusing = false,
            Operation::Retire(file, done) => {
                let mut commit = file.commit.lock();
                commit.retiring = true;
                if commit.round != self.round_number {
                    // This round has no appends to the file. Later appends wait for the next round.
                    commit.round = self.round_number;
                    commit.index = usize::MAX;
                }
                drop(commit);
                self.round.retiring.push((file, done));
            }
            Operation::SyncAll(done) => self.sync_waiters.push(done),
            Operation::Shutdown(done) => self.shutdown_waiter = Some(done),
            Operation::JobFinished(result) => self.handle_job_result(result),
        }
    }

    /// Syncs the files that get many bytes, which are not journalled, and those that are retired.
    fn sync_directly(&mut self, budget: u64) -> Result<(), WalError> {
        let context = &self.context;
        let threshold = (context.options.direct_sync_bytes as u64).min(budget / 2);
        for file_appends in self
            .round
            .files
            .iter_mut()
            .filter(|file_appends| file_appends.refused.is_none())
        {
            context.count_written(file_appends.bytes);
            if self.journals && file_appends.bytes >= threshold {
                file_appends.synced_directly = true;
                file_appends
                    .file
                    .sync_with_names(&context.root)
                    .context("sync", file_appends.file.path())?;
                add(&context.counters.directly_synced_bytes, file_appends.bytes);
            }
        }
        for (file, _) in &self.round.retiring {
            file.sync_with_names(&context.root)
                .context("sync", file.path())?;
        }
        Ok(())
    }

    /// Writes the round to the journal and syncs it.
    fn journal(&mut self) -> Result<(), WalError> {
        self.encoder.clear();
        let here = self.ring.end();
        let mut entries = 0;
        for file_appends in self
            .round
            .files
            .iter()
            .filter(|file_appends| file_appends.refused.is_none())
        {
            let mut commit = file_appends.file.commit.lock();
            let id = *commit.id.get_or_insert_with(|| {
                self.next_id += 1;
                FileId(self.next_id)
            });
            if commit.registered_in != here.generation {
                commit.registered_in = here.generation;
                self.encoder
                    .registered(id, self.context.journal_path(file_appends.file.path()));
            }
            if file_appends.synced_directly {
                self.encoder
                    .synced(id, file_appends.start, file_appends.bytes);
            } else {
                self.encoder
                    .appended(id, file_appends.start, file_appends.bytes);
                commit.last_record = Some(here);
            }
            entries += 1;
        }
        for (file, _) in &self.round.retiring {
            let commit = file.commit.lock();
            // Records that are durably marked as spent are not replayed in any case.
            if let (Some(id), Some(last)) = (commit.id, commit.last_record)
                && last >= self.ring.durably_spent()
            {
                self.encoder.retired(id);
                entries += 1;
            }
        }
        if entries > 0 {
            self.commit(false)?;
        }
        Ok(())
    }

    fn commit(&mut self, clean: bool) -> Result<(), WalError> {
        let path = self.ring.path().to_owned();
        let data = self.round.journalled_data();
        let counters = &self.context.counters;
        let written = self.ring.commit(&mut self.encoder, &data, clean, |file| {
            let start = Instant::now();
            file.sync_data()?;
            counters.record_fsync(start.elapsed());
            Ok(())
        });
        add(
            &counters.journalled_bytes,
            written.context("write and sync journal", &path)?,
        );
        Ok(())
    }

    /// Starts the writeback of the files that this round has made grow past a step.
    fn start_writeback(&mut self) {
        let step = self.context.options.writeback_bytes;
        for appends in &self.round.files {
            let passes_step = step > 0 && appends.start % step + appends.bytes >= step;
            if passes_step
                && appends.refused.is_none()
                && writeback::request(&self.context, &appends.file)
            {
                self.jobs
                    .push_back(BackgroundJob::WriteBack(appends.file.clone()));
            }
        }
    }

    /// Writes an empty round, which durably marks the older part of the journal as spent. After an
    /// opening that is everything. Must come first after an opening, because afterwards files may
    /// be truncated or deleted without a journal record, which is safe only if none of their old
    /// records is live.
    pub(super) fn write_empty_round(&mut self) -> Result<(), WalError> {
        assert!(self.round.is_empty(), "an empty round has no appends");
        self.encoder.clear();
        self.commit(false)
    }

    /// Marks the journal as clean: nothing must be replayed or synced after this shutdown.
    fn close_journal(&mut self) -> Result<(), WalError> {
        if !self.journals || self.ring.budget().is_some() {
            self.encoder.clear();
            self.ring.advance_spent(self.ring.end());
            self.commit(true)?;
        }
        Ok(())
    }

    /// Acknowledges the round: notifies the listeners of its files and the callers of `retire`.
    /// Then clears it.
    fn acknowledge(&mut self) {
        add(&self.context.counters.rounds, 1);
        add(&self.context.counters.appends, self.round.appends() as u64);
        for file_appends in &self.round.files {
            let mut commit = file_appends.file.commit.lock();
            if let Some(why) = &file_appends.refused {
                commit.end = Some(file_appends.start);
                commit.refusing = true;
                drop(commit);
                self.context
                    .refuse(&file_appends.file, file_appends.first_token, why);
                continue;
            }
            // `dirty` stays set after a direct sync: an earlier append may have gone to another
            // file of this name, which the sync does not cover.
            let newly_dirty =
                !file_appends.synced_directly && !std::mem::replace(&mut commit.dirty, true);
            drop(commit);
            if newly_dirty {
                self.dirty.push(file_appends.file.clone());
            }
            if let Some(listener) = file_appends.file.listener.upgrade() {
                listener.flushed(file_appends.last_token);
            }
        }
        for (file, done) in self.round.retiring.drain(..) {
            let mut commit = file.commit.lock();
            commit.id = None;
            commit.registered_in = 0;
            commit.last_record = None;
            commit.end = None;
            commit.retiring = false;
            drop(commit);
            file.reset_after_retire();
            notify(done);
        }
        self.round.clear();
    }

    /// Starts the background jobs that are due: a sync pass, another journal file, the reserve
    /// file.
    fn start_jobs(&mut self, blocked: bool) {
        let closing = self.shutdown_waiter.is_some() && !self.dirty.is_empty();
        let many_open = self.dirty.len() >= (self.context.options.open_files / 2).max(1);
        let due = blocked
            || closing
            || many_open
            || !self.sync_waiters.is_empty()
            || self.ring.needs_sync_pass();
        if due && !self.is_syncing {
            self.is_syncing = true;
            let files = std::mem::take(&mut self.dirty);
            self.syncing_files = files.len();
            for file in &files {
                file.commit.lock().dirty = false;
            }
            let waiters = std::mem::take(&mut self.sync_waiters);
            self.jobs.push_back(BackgroundJob::Sync(SyncPass {
                files,
                upto: self.ring.end(),
                waiters,
            }));
        }
        if let Some((path, bytes)) = self.ring.next_file_to_prepare() {
            self.jobs
                .push_back(BackgroundJob::PrepareJournalFile(path, bytes));
        }
        // Like a journal file, the reserve file is created once the node has enough load to need
        // it. After a failure it is tried again in the next generation.
        let generation = self.ring.end().generation;
        if self.ring.is_in_use()
            && self.context.reserve_file.is_missing()
            && !self.creating_reserve_file
            && self.reserve_file_tried_in < generation
        {
            self.creating_reserve_file = true;
            self.reserve_file_tried_in = generation;
            self.jobs.push_back(BackgroundJob::CreateReserveFile);
        }
    }
}

fn notify(done: Completion) {
    // The caller may have stopped waiting.
    let _ = done.try_send(());
}

impl WalContext {
    fn refuse(&self, file: &WalFile, token: u64, why: &Refusal) {
        add(&self.counters.refused, 1);
        if let Some(listener) = file.listener.upgrade() {
            listener.refused(token, why);
        }
    }
}
