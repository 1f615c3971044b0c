//! The memory for objects that are being uploaded, and for downloads of recoveries.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A number of bytes that are handed out in the order of the requests, so that no partition can keep
/// the others waiting.
#[derive(Debug)]
pub(crate) struct MemoryBudget {
    total: usize,
    free: Arc<Semaphore>,
    peak: AtomicUsize,
}

/// Bytes of a [`MemoryBudget`], until this is dropped.
pub(crate) type Reservation = OwnedSemaphorePermit;

impl MemoryBudget {
    pub(crate) fn new(bytes: usize) -> Self {
        // A semaphore hands out no more at once.
        let total = bytes.clamp(1, u32::MAX as usize);
        Self {
            total,
            free: Arc::new(Semaphore::new(total)),
            peak: AtomicUsize::new(0),
        }
    }

    /// Waits until so many bytes are free. A request for more than there is gets everything, so that
    /// a batch of any size can be handled, alone.
    pub(crate) async fn reserve(&self, bytes: usize) -> Reservation {
        let acquired = Arc::clone(&self.free).acquire_many_owned(bytes.min(self.total) as u32);
        let reservation = acquired.await.expect("the semaphore is never closed");
        self.peak.fetch_max(self.used(), Ordering::Relaxed);
        reservation
    }

    pub(crate) fn total(&self) -> usize {
        self.total
    }

    pub(crate) fn used(&self) -> usize {
        self.total - self.free.available_permits()
    }

    pub(crate) fn peak(&self) -> usize {
        self.peak.load(Ordering::Relaxed)
    }
}
