//! Decides when background jobs start: sync passes, further journal files, the reserve file.

use std::collections::VecDeque;
use std::sync::Arc;

use super::context::WalContext;
use super::disk_load::Pacing;
use super::file::{MAX_FILES_SYNCED_SINGLY, WalFile};
use super::file_appends::FileAppends;
use super::journal::ring::JournalRing;
use super::messages::{BackgroundJob, Completion, JobResult, SyncPass, Urgency, notify};
use super::stats::add;
use super::writeback::UnsyncedFiles;

/// A sync pass begins when so many eighths of the journal are unspent.
const DUE_EIGHTHS: u64 = 3;
/// While bandwidth is short, the journal would be full before a paced pass ends from here.
const FLOODED_EIGHTHS: u64 = 4;
/// From here on a pass no longer waits for turns.
const LATE_EIGHTHS: u64 = 6;

/// A pass of at most this many files is short: it needs no pauses, and frees a journal file in time.
pub(super) const FEW_FILES: usize = 2 * MAX_FILES_SYNCED_SINGLY;

/// The kernel writes all dirty pages at once when they are old, or when any process calls `sync`. So
/// more files than this are written back in smaller parts, which keeps the sum of their dirty pages.
const FILES_WITH_FULL_WRITEBACK: usize = 16;
/// The smallest part is the small unit of deferred writes, so each write is followed by its writeback.
const MAX_WRITEBACK_DIVISOR: usize = 32;

pub(super) struct JobSchedule {
    /// Files with appends since the last sync pass began.
    dirty: Vec<Arc<WalFile>>,
    /// Number of files in the running sync pass, if there is one, without those in `dirty`.
    syncing_files: Option<usize>,
    begun_passes: u64,
    sync_waiters: Vec<Completion>,
    /// What the background thread was told last.
    urgency: Urgency,
    /// Whether the reserve file is being created, and the journal generation of the last attempt.
    creating_reserve_file: bool,
    reserve_file_tried_in: u64,
    /// The jobs to run. Their results come back as operations.
    pub(super) due: VecDeque<BackgroundJob>,
}

impl JobSchedule {
    pub(super) fn new() -> Self {
        Self {
            dirty: Vec::new(),
            syncing_files: None,
            begun_passes: 0,
            sync_waiters: Vec::new(),
            urgency: Urgency::InTime,
            creating_reserve_file: false,
            reserve_file_tried_in: 0,
            due: VecDeque::new(),
        }
    }

    /// The number of files that wait for a sync pass, or are in one.
    pub(super) fn unsynced_files(&self) -> usize {
        self.dirty.len() + self.syncing_files.unwrap_or(0)
    }

    pub(super) fn is_all_synced(&self) -> bool {
        self.dirty.is_empty() && self.syncing_files.is_none()
    }

    /// Notifies a caller after the next sync pass.
    pub(super) fn await_sync_pass(&mut self, done: Completion) {
        self.sync_waiters.push(done);
    }

    /// Notes that a round has written to these files. Each is written back whenever it has grown by
    /// `writeback_bytes`, or by less if many files are written and the node is not at its limit.
    pub(super) fn note_written(
        &mut self,
        round: &[FileAppends],
        writeback_bytes: u64,
        pacing: &Pacing,
    ) {
        let divisor = if pacing.is_bandwidth_short || pacing.is_flooded {
            1
        } else {
            self.unsynced_files().div_ceil(FILES_WITH_FULL_WRITEBACK)
        };
        let writeback_bytes =
            writeback_bytes / divisor.next_power_of_two().min(MAX_WRITEBACK_DIVISOR) as u64;
        for appends in round.iter().filter(|appends| !appends.is_refused()) {
            let file = &appends.file;
            let mut commit = file.commit.lock();
            if !std::mem::replace(&mut commit.dirty, true) {
                self.dirty.push(file.clone());
                if let Some(count) = &mut self.syncing_files {
                    *count -= usize::from(commit.last_pass == self.begun_passes);
                }
            }
            if appends.pass_step(writeback_bytes) && file.writeback.try_mark_queued() {
                let files = VecDeque::from([file.clone()]);
                self.due.push_back(BackgroundJob::WriteBack(files));
            }
        }
    }

    pub(super) fn finish(
        &mut self,
        context: &WalContext,
        ring: &mut JournalRing,
        result: JobResult,
    ) {
        match result {
            JobResult::Prepared(file) => ring.prepared(file),
            JobResult::ReserveFileCreated => self.creating_reserve_file = false,
            JobResult::Synced(pass) => {
                self.syncing_files = None;
                ring.advance_spent(pass.upto);
                add(&context.counters.sync_passes, 1);
                pass.waiters.into_iter().for_each(notify);
            }
        }
    }

    /// Starts the jobs that are due. With `needs_sync_pass`, a sync pass is, and something waits
    /// for it.
    pub(super) fn start(
        &mut self,
        context: &WalContext,
        ring: &mut JournalRing,
        needs_sync_pass: bool,
        pacing: &Pacing,
    ) {
        let live_eighths = ring.live_eighths();
        let is_flooded = if pacing.is_bandwidth_short {
            live_eighths >= FLOODED_EIGHTHS
        } else {
            pacing.is_flooded
        };
        let lacks_descriptors = 4 * self.unsynced_files() >= 3 * context.options.open_files;
        let has_spare_descriptors = self.unsynced_files() < context.options.open_files / 2;
        let urgency = if needs_sync_pass || is_flooded || lacks_descriptors {
            Urgency::Immediate
        } else if live_eighths >= LATE_EIGHTHS || ring.is_next_file_late() {
            Urgency::Late
        } else if live_eighths < DUE_EIGHTHS && has_spare_descriptors {
            Urgency::Early
        } else {
            Urgency::InTime
        };
        if std::mem::replace(&mut self.urgency, urgency) != urgency {
            *context.urgency.lock() = urgency;
        }
        let many_open = self.dirty.len() >= (context.options.open_files / 2).max(1);
        // Filling another journal file with zeros costs more than syncing a few files.
        let reuses_file = self.unsynced_files() <= FEW_FILES && ring.can_free_next_file();
        let is_due = needs_sync_pass
            || many_open
            || (reuses_file && ring.is_in_use())
            || !self.sync_waiters.is_empty()
            || live_eighths >= DUE_EIGHTHS;
        if is_due && self.syncing_files.is_none() {
            let files = std::mem::take(&mut self.dirty);
            self.syncing_files = Some(files.len());
            self.begun_passes += 1;
            for file in &files {
                let mut commit = file.commit.lock();
                (commit.dirty, commit.last_pass) = (false, self.begun_passes);
            }
            self.due.push_back(BackgroundJob::Sync(SyncPass {
                total_files: files.len(),
                unsynced: UnsyncedFiles::new(files),
                was_urgent: false,
                upto: ring.end(),
                waiters: std::mem::take(&mut self.sync_waiters),
            }));
        }
        if !reuses_file && let Some((path, bytes)) = ring.next_file_to_prepare() {
            self.due
                .push_back(BackgroundJob::PrepareJournalFile(path, bytes));
        }
        // Like a journal file, the reserve file is created once the node has enough load to need
        // it. After a failure it is tried again in the next generation.
        let generation = ring.end().generation;
        if ring.is_in_use()
            && context.reserve_file.is_missing()
            && !self.creating_reserve_file
            && self.reserve_file_tried_in < generation
        {
            self.creating_reserve_file = true;
            self.reserve_file_tried_in = generation;
            self.due.push_back(BackgroundJob::CreateReserveFile);
        }
    }
}
