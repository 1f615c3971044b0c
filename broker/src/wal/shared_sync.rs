//! The syncs of a file that several threads write.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

/// Runs one sync of a file at a time, and fails all after one has failed. Linux reports lost pages
/// only once for an open file. So another thread's sync would succeed, and that thread could
/// acknowledge them before the process ends.
#[derive(Default)]
pub(super) struct SharedSync {
    /// The number of syncs that `cover_writes` has begun.
    begun: AtomicU64,
    /// Held during a sync; no other lock is taken meanwhile.
    has_failed: Mutex<bool>,
}

impl SharedSync {
    pub(super) fn run(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let mut has_failed = self.has_failed.lock();
        if *has_failed {
            return Err(io::Error::other("an earlier sync of the file has failed"));
        }
        sync().inspect_err(|_| *has_failed = true)
    }

    /// Makes the caller's finished writes durable. Threads that wait for the same running sync
    /// share the next one.
    pub(super) fn cover_writes(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let begun_before = self.begun.load(Ordering::SeqCst);
        self.run(|| {
            if self.begun.load(Ordering::SeqCst) > begun_before {
                return Ok(());
            }
            self.begun.fetch_add(1, Ordering::SeqCst);
            sync()
        })
    }
}
