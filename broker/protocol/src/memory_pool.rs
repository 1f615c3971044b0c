//! A number of bytes that requests or responses reserve, and wait for.

use std::iter::Sum;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// A reservation of more than the capacity gets all of it.
#[derive(Debug)]
pub struct MemoryPool {
    /// One permit for each free byte.
    free: Arc<Semaphore>,
    capacity: u32,
    waiting: AtomicUsize,
    waits: AtomicU64,
    wait_micros: AtomicU64,
}

/// The state of one or more pools, for metrics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PoolUsage {
    pub used_bytes: usize,
    /// The reservations that wait now.
    pub waiting: usize,
    /// The reservations that have had to wait.
    pub waits: u64,
    /// The sum of the waits that have ended.
    pub wait_time: Duration,
}

impl Sum for PoolUsage {
    fn sum<I: Iterator<Item = Self>>(pools: I) -> Self {
        pools.fold(Self::default(), |sum, pool| Self {
            used_bytes: sum.used_bytes + pool.used_bytes,
            waiting: sum.waiting + pool.waiting,
            waits: sum.waits + pool.waits,
            wait_time: sum.wait_time + pool.wait_time,
        })
    }
}

impl MemoryPool {
    /// The capacity is cut to 4 GiB.
    pub fn new(capacity: usize) -> Self {
        let capacity = u32::try_from(capacity.min(Semaphore::MAX_PERMITS)).unwrap_or(u32::MAX);
        Self {
            free: Arc::new(Semaphore::new(capacity as usize)),
            capacity,
            waiting: AtomicUsize::new(0),
            waits: AtomicU64::new(0),
            wait_micros: AtomicU64::new(0),
        }
    }

    pub fn capacity(&self) -> usize {
        self.capacity as usize
    }

    /// The number of free bytes.
    pub fn available(&self) -> usize {
        self.free.available_permits()
    }

    /// Whether a reservation waits.
    pub fn is_contended(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }

    pub fn usage(&self) -> PoolUsage {
        PoolUsage {
            used_bytes: self.capacity() - self.available(),
            waiting: self.waiting.load(Ordering::Relaxed),
            waits: self.waits.load(Ordering::Relaxed),
            wait_time: Duration::from_micros(self.wait_micros.load(Ordering::Relaxed)),
        }
    }

    fn permits(&self, bytes: usize) -> u32 {
        bytes.min(self.capacity()) as u32
    }

    /// Reserves bytes if they are free now.
    #[inline]
    pub fn try_acquire(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let free = Arc::clone(&self.free);
        free.try_acquire_many_owned(self.permits(bytes)).ok()
    }

    /// Waits in first-come, first-served order.
    pub async fn acquire(&self, bytes: usize) -> OwnedSemaphorePermit {
        if let Some(permit) = self.try_acquire(bytes) {
            return permit;
        }
        let _waiter = Waiter::new(self);
        let permit = Arc::clone(&self.free).acquire_many_owned(self.permits(bytes));
        permit.await.expect("the semaphore is never closed")
    }
}

/// Counts a reservation as waiting until it is dropped.
struct Waiter<'a> {
    pool: &'a MemoryPool,
    since: Instant,
}

impl<'a> Waiter<'a> {
    fn new(pool: &'a MemoryPool) -> Self {
        pool.waiting.fetch_add(1, Ordering::Relaxed);
        pool.waits.fetch_add(1, Ordering::Relaxed);
        let since = Instant::now();
        Self { pool, since }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let micros = self.since.elapsed().as_micros() as u64;
        self.pool.wait_micros.fetch_add(micros, Ordering::Relaxed);
        self.pool.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}
