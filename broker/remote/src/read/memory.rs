//! Counts memory for as long as it is allocated, whoever holds it last.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A number of bytes that its owner hands out as leases.
#[derive(Debug)]
pub(super) struct MemoryPool {
    capacity: usize,
    used: AtomicUsize,
    peak: AtomicUsize,
}

impl MemoryPool {
    pub(super) fn new(capacity: usize) -> Arc<Self> {
        Arc::new(Self {
            capacity,
            used: AtomicUsize::new(0),
            peak: AtomicUsize::new(0),
        })
    }

    pub(super) fn capacity(&self) -> usize {
        self.capacity
    }

    pub(super) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    pub(super) fn peak(&self) -> usize {
        self.peak.load(Ordering::Relaxed)
    }

    pub(super) fn has_room(&self, bytes: usize) -> bool {
        self.used() + bytes <= self.capacity
    }

    /// Counts the bytes even if there is no room. The owner checks that first, under its lock.
    pub(super) fn lease(self: &Arc<Self>, bytes: usize) -> Lease {
        let used = self.used.fetch_add(bytes, Ordering::Relaxed) + bytes;
        self.peak.fetch_max(used, Ordering::Relaxed);
        Lease {
            pool: Arc::clone(self),
            bytes,
        }
    }
}

/// Bytes of a pool. Dropping it frees them.
#[derive(Debug)]
pub(super) struct Lease {
    pool: Arc<MemoryPool>,
    bytes: usize,
}

impl Lease {
    /// Frees what is beyond `bytes`.
    pub(super) fn shrink_to(&mut self, bytes: usize) {
        let freed = self.bytes.saturating_sub(bytes);
        self.bytes -= freed;
        self.pool.used.fetch_sub(freed, Ordering::Relaxed);
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}
