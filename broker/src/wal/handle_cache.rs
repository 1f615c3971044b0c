//! A cache of open file handles.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use chronik_base::io::disk::{Disk, is_out_of_descriptors};
use parking_lot::Mutex;

/// What a file must keep open when the cache asks it to close its handle.
#[derive(Debug, Clone, Copy)]
pub(super) struct EvictionPolicy {
    /// Handles with unsynced writes stay open.
    pub(super) keep_unsynced: bool,
    /// Handles that were used since the last call stay open this time.
    pub(super) keep_recently_used: bool,
}

/// A file whose handle the cache may close.
pub(super) trait CachedFile: Send + Sync {
    /// Closes the handle, unless it is in use or `policy` keeps it. Returns whether it is closed.
    fn evict(&self, policy: EvictionPolicy) -> bool;
}

/// Limits the number of open files. Closes the least recently used ones first (second chance
/// algorithm). A file with unsynced writes stays open, because Linux may report a writeback error
/// only to handles that were open when it occurred.
pub(super) struct HandleCache {
    pub(super) disk: Arc<dyn Disk>,
    limit: usize,
    keep_unsynced: bool,
    open: Mutex<OpenFiles>,
    /// Handles that stay open even if their file closes its own. They count towards the limit.
    pinned: AtomicUsize,
}

#[derive(Default)]
struct OpenFiles {
    files: VecDeque<Weak<dyn CachedFile>>,
    /// How many files to add before those that were dropped are removed.
    adds_until_sweep: usize,
}

impl OpenFiles {
    fn push(&mut self, file: Weak<dyn CachedFile>) {
        // A weak reference keeps the memory of a file that was deleted.
        if self.adds_until_sweep == 0 {
            self.files.retain(|it| it.strong_count() > 0);
            self.adds_until_sweep = self.files.len() / 4;
        } else {
            self.adds_until_sweep -= 1;
        }
        self.files.push_back(file);
    }
}

impl HandleCache {
    pub(super) fn new(disk: Arc<dyn Disk>, limit: usize, keep_unsynced: bool) -> Arc<Self> {
        Arc::new(Self {
            disk,
            limit: limit.max(1),
            keep_unsynced,
            open: Mutex::default(),
            pinned: AtomicUsize::new(0),
        })
    }

    /// Counts a handle that stays open until `unpin`. Returns false if such handles have a quarter
    /// of the limit already.
    pub(super) fn try_pin(&self) -> bool {
        let add = |pinned| (pinned < self.limit / 4).then_some(pinned + 1);
        self.pinned
            .try_update(Ordering::Relaxed, Ordering::Relaxed, add)
            .is_ok()
    }

    pub(super) fn unpin(&self) {
        self.pinned.fetch_sub(1, Ordering::Relaxed);
    }

    /// Adds a file that was opened, and closes others if there are too many.
    pub(super) fn add(&self, file: Weak<dyn CachedFile>) {
        let mut open = self.open.lock();
        open.push(file);
        let files = &mut open.files;
        // The first pass clears the flags of recently used files, the second one closes some.
        for _ in 0..files.len() * 2 {
            if files.len() + self.pinned.load(Ordering::Relaxed) <= self.limit {
                break;
            }
            let oldest = files.pop_front().expect("there are more than the limit");
            if self.must_stay_open(&oldest, true) {
                files.push_back(oldest);
            }
        }
    }

    /// Runs an operation that needs a file descriptor. If none is left, closes all files that can
    /// be closed and tries again. That may happen below the cache's limit, because other parts of
    /// the process and other processes use descriptors too.
    pub(super) fn with_descriptor<T>(&self, attempt: impl Fn() -> io::Result<T>) -> io::Result<T> {
        match attempt() {
            Err(error) if is_out_of_descriptors(&error) => {
                self.open
                    .lock()
                    .files
                    .retain(|file| self.must_stay_open(file, false));
                attempt()
            }
            done => done,
        }
    }

    /// Closes the files that were not used since the last call. Those with unsynced writes stay open
    /// with any durability, because nothing needs their descriptors.
    pub(super) fn close_idle(&self) {
        let policy = EvictionPolicy {
            keep_unsynced: true,
            keep_recently_used: true,
        };
        let count = self.open.lock().files.len();
        // One at a time and without the lock, so that this does not block opening a file.
        for _ in 0..count {
            let Some(oldest) = self.open.lock().files.pop_front() else {
                break;
            };
            if oldest.upgrade().is_some_and(|file| !file.evict(policy)) {
                self.open.lock().files.push_back(oldest);
            }
        }
    }

    fn must_stay_open(&self, file: &Weak<dyn CachedFile>, keep_recently_used: bool) -> bool {
        let policy = EvictionPolicy {
            keep_unsynced: self.keep_unsynced,
            keep_recently_used,
        };
        file.upgrade().is_some_and(|file| !file.evict(policy))
    }

    /// Syncs a directory, which makes the names in it durable.
    pub(super) fn sync_dir(&self, folder: &Path) -> io::Result<()> {
        self.with_descriptor(|| self.disk.sync_dir(folder))
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::io::disk::real::RealDisk;

    use super::*;

    struct OpenFile;

    impl CachedFile for OpenFile {
        fn evict(&self, _: EvictionPolicy) -> bool {
            panic!("a file was closed below the limit");
        }
    }

    #[test]
    fn dropped_files_keep_no_memory_and_close_no_others() {
        let cache = HandleCache::new(Arc::new(RealDisk), 1000, true);
        let add = || {
            let file: Arc<dyn CachedFile> = Arc::new(OpenFile);
            cache.add(Arc::downgrade(&file));
            file
        };
        let kept: Vec<_> = (0..20).map(|_| add()).collect();
        // A peak above half of the limit. Its entries are gone after the next sweep.
        drop((0..600).map(|_| add()).collect::<Vec<_>>());
        (0..200).for_each(|_| drop(add()));
        for _ in 0..5000 {
            drop(add());
            let entries = cache.open.lock().files.len();
            assert!(entries <= 2 * (kept.len() + 1), "{entries} entries");
        }
        assert!(kept.iter().all(|file| Arc::weak_count(file) == 1));
    }
}
