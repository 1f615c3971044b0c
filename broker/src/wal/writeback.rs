//! Writes busy files to the disk in steps of `writeback_bytes`, and frees the page cache that no
//! reader needs.
//!
//! The journal's sync waits for all that the disk is writing. So a sync pass that finds many
//! megabytes in the page cache delays every acknowledgement. Durability does not depend on
//! writeback: only a sync pass frees the journal. Decision 21 has the figures.

use std::io;
use std::sync::atomic::Ordering;

use chronik_base::io::rate_limited_log::RateLimitedLog;

use super::context::WalContext;
use super::file::{MAX_FILES_SYNCED_SINGLY, WalFile};

/// So many steps at the end of a file stay in the page cache. After a failover, consumers continue
/// there.
const CACHED_STEPS: u64 = 8;

static NOT_EVICTED: RateLimitedLog = RateLimitedLog::new("failed evictions from the page cache");

/// Returns whether the committer must queue a job that calls `write_back`. Few jobs may wait,
/// because a sync pass waits behind them, and writes many files faster.
pub(super) fn request(context: &WalContext, file: &WalFile) -> bool {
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
    let step_bytes = context.options.writeback_bytes;
    let old_steps = (handle.len()? / step_bytes).saturating_sub(CACHED_STEPS);
    if file.has_unsynced_writes() {
        file.sync_exclusively(|| handle.sync_data())?;
    }
    if !file.writeback.keeps_cache()
        && let Err(error) = handle.evict_before(old_steps * step_bytes)
        && let Some(line) = NOT_EVICTED.line()
    {
        let (path, left_out) = (file.path().display(), line.left_out());
        tracing::warn!(%path, %error, left_out, "old records of a follower stay in the page cache");
    }
    Ok(())
}
