//! The writeback state of one file.

use std::sync::atomic::{AtomicBool, Ordering};

#[derive(Default)]
pub(super) struct WritebackState {
    /// Whether a job waits. One is enough, because it writes all that the file has by then.
    is_queued: AtomicBool,
    keeps_cache: AtomicBool,
}

impl WritebackState {
    /// Notes that a job waits. Returns false if one was waiting already.
    pub(super) fn try_mark_queued(&self) -> bool {
        !self.is_queued.swap(true, Ordering::AcqRel)
    }

    /// Notes that the job has started, so that later writes need another one.
    pub(super) fn mark_started(&self) {
        self.is_queued.store(false, Ordering::Release);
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
