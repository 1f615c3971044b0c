//! The writeback state of one file.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

#[derive(Default)]
pub(super) struct WritebackState {
    /// Whether a job waits. One is enough, because it writes all that the file has by then.
    is_queued: AtomicBool,
    keeps_cache: AtomicBool,
    /// What was written since the last writeback or sync began. It only sizes the steps: a sync
    /// writes all dirty pages.
    dirty: Mutex<Range<u64>>,
}

impl WritebackState {
    /// Notes that a job waits. Returns false if one was waiting already.
    pub(super) fn try_mark_queued(&self) -> bool {
        !self.is_queued.swap(true, Ordering::AcqRel)
    }

    /// Notes that the job has ended, so that later writes need another one.
    pub(super) fn mark_done(&self) {
        self.is_queued.store(false, Ordering::Release);
    }

    pub(super) fn add_dirty(&self, range: Range<u64>) {
        let mut dirty = self.dirty.lock();
        *dirty = if dirty.is_empty() {
            range
        } else {
            dirty.start.min(range.start)..dirty.end.max(range.end)
        };
    }

    pub(super) fn dirty(&self) -> Range<u64> {
        self.dirty.lock().clone()
    }

    /// Takes the first dirty bytes, `max_bytes` at most. Also returns whether more are left.
    pub(super) fn take_dirty(&self, max_bytes: u64) -> (Range<u64>, bool) {
        let mut dirty = self.dirty.lock();
        let taken = dirty.start..dirty.end.min(dirty.start.saturating_add(max_bytes));
        dirty.start = taken.end;
        (taken, !dirty.is_empty())
    }

    /// Notes that a sync begins.
    pub(super) fn clear_dirty(&self) {
        self.take_dirty(u64::MAX);
    }

    pub(super) fn keep_cached(&self) {
        // Written only when it changes, so that readers don't contend for the cache line.
        if !self.keeps_cache() {
            self.keeps_cache.store(true, Ordering::Relaxed);
        }
    }

    /// Whether the file's pages stay in the page cache after their writeback.
    pub(super) fn keeps_cache(&self) -> bool {
        self.keeps_cache.load(Ordering::Relaxed)
    }
}
