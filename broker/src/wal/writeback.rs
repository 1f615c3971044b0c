//! Writes busy files to the disk in steps, and frees the page cache that no reader needs.
//!
//! The journal's sync waits for all that the disk is writing. So a sync pass that finds many
//! megabytes in the page cache delays every acknowledgement. Durability does not depend on
//! writeback: only a sync pass frees the journal. Decision 21 has the figures.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_base::io::rate_limited_log::RateLimitedLog;

use super::context::WalContext;
use super::file::{MAX_FILES_SYNCED_SINGLY, WalFile};
use super::file_appends::FileAppends;
use super::messages::BackgroundJob;

/// So many times `writeback_bytes` at the end of a file stay in the page cache. After a failover,
/// consumers continue there.
const CACHED_STEPS: u64 = 8;

static NOT_EVICTED: RateLimitedLog = RateLimitedLog::new("failed evictions from the page cache");

/// The files whose writeback is due. Files that grow alike are all due at once, and would occupy the
/// disk for long. So writeback runs only a little faster than the files grow.
pub(super) struct WritebackSchedule {
    due: VecDeque<Arc<WalFile>>,
    /// How many bytes may be written back now.
    credit: u64,
}

impl WritebackSchedule {
    pub(super) fn new() -> Self {
        Self {
            due: VecDeque::new(),
            credit: u64::MAX,
        }
    }

    /// Starts the writebacks that the appends of a round make due, with steps of this size.
    pub(super) fn start(
        &mut self,
        context: &WalContext,
        round: &[FileAppends],
        step: u64,
        jobs: &mut VecDeque<BackgroundJob>,
    ) {
        self.credit = self.credit.min(step);
        for appends in round.iter().filter(|appends| !appends.is_refused()) {
            self.credit += appends.bytes + appends.bytes / 4;
            if appends.pass_step(step) && request(context, &appends.file) {
                self.due.push_back(appends.file.clone());
            }
        }
        while self.credit >= step
            && let Some(file) = self.due.pop_front()
        {
            self.credit -= step;
            jobs.push_back(BackgroundJob::WriteBack(file));
        }
    }

    /// Starts all that are due, so that none waits for appends that never come.
    pub(super) fn start_all(&mut self, jobs: &mut VecDeque<BackgroundJob>) {
        jobs.extend(self.due.drain(..).map(BackgroundJob::WriteBack));
    }
}

/// Returns whether a job must call `write_back`. Few jobs may wait, because a sync pass waits behind
/// them, and writes many files faster.
fn request(context: &WalContext, file: &WalFile) -> bool {
    let is_due = context.queued_writebacks.load(Ordering::Relaxed) < MAX_FILES_SYNCED_SINGLY
        && file.writeback.try_mark_queued();
    if is_due {
        context.queued_writebacks.fetch_add(1, Ordering::Relaxed);
    }
    is_due
}

/// Writes a file's dirty pages to the disk, and waits for that. Deferred writes stay deferred.
pub(super) fn write_back(context: &WalContext, file: &WalFile) -> io::Result<()> {
    context.queued_writebacks.fetch_sub(1, Ordering::Relaxed);
    file.writeback.mark_started();
    // A file is closed only after it was synced.
    let Some(handle) = file.handle_if_open() else {
        return Ok(());
    };
    let length = handle.len()?;
    if file.has_unsynced_writes() {
        file.syncs.run(|| handle.sync_data())?;
    }
    evict_old_pages(context, file, length);
    Ok(())
}

/// Evicts all but the end of a file of this length from the page cache, unless it may be read.
pub(super) fn evict_old_pages(context: &WalContext, file: &WalFile, length: u64) {
    let step_bytes = context.options.writeback_bytes;
    let old_steps = (length / step_bytes).saturating_sub(CACHED_STEPS);
    if !file.writeback.keeps_cache()
        && let Some(handle) = file.handle_if_open()
        && let Err(error) = handle.evict_before(old_steps * step_bytes)
        && let Some(line) = NOT_EVICTED.line()
    {
        let (path, left_out) = (file.path().display(), line.left_out());
        tracing::warn!(%path, %error, left_out, "old records of a follower stay in the page cache");
    }
}
