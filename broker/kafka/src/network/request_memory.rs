//! The memory for requests that are being received or handled. All connections share it.
//!
//! A connection reserves the memory of a request as soon as it knows the length. A request that has
//! its memory can therefore be completed, and reservations never wait for each other.
//!
//! A long poll or a rebalance may last for minutes. Their handlers copy what they need and drop the
//! request before they wait, which frees its memory. So they never keep other requests waiting, and
//! no connection has to be closed for its memory while its request waits.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::limits::ConnectionLimits;

/// Larger requests have a pool of their own, because a few of them would take all memory. They are
/// rare, and only wait for each other.
const LARGE_REQUEST_BYTES: usize = 4 << 20;

/// The memory for the requests of a listener.
#[derive(Debug, Clone)]
pub(crate) struct RequestMemory {
    normal: MemoryPool,
    large: MemoryPool,
}

#[derive(Debug, Clone)]
struct MemoryPool {
    /// One permit for each free byte.
    free: Arc<Semaphore>,
    capacity: u32,
    /// The number of requests that wait for memory.
    waiters: Arc<AtomicUsize>,
}

/// The memory of one request. Dropping it frees the memory.
#[derive(Debug)]
pub(crate) struct RequestReservation {
    _permit: OwnedSemaphorePermit,
}

impl RequestReservation {
    /// Frees the memory when the last slice of `frame` is dropped.
    pub(crate) fn attach_to(self, frame: Bytes) -> Bytes {
        Bytes::from_owner(ReservedFrame {
            frame,
            _reservation: self,
        })
    }
}

/// A request together with its memory.
struct ReservedFrame {
    frame: Bytes,
    _reservation: RequestReservation,
}

impl AsRef<[u8]> for ReservedFrame {
    fn as_ref(&self) -> &[u8] {
        &self.frame
    }
}

impl RequestMemory {
    pub(crate) fn new(limits: &ConnectionLimits) -> Self {
        Self {
            normal: MemoryPool::new(limits.max_queued_bytes),
            large: MemoryPool::new(limits.max_queued_large_bytes.min(limits.max_request_bytes)),
        }
    }

    fn pool(&self, bytes: usize) -> &MemoryPool {
        if bytes > LARGE_REQUEST_BYTES.min(self.normal.capacity as usize) {
            &self.large
        } else {
            &self.normal
        }
    }

    /// Reserves memory if it is free now.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<RequestReservation> {
        let pool = self.pool(bytes);
        let permit = Arc::clone(&pool.free)
            .try_acquire_many_owned(pool.permits(bytes))
            .ok()?;
        Some(RequestReservation { _permit: permit })
    }

    /// Waits for memory, in first-come, first-served order.
    pub(crate) fn reserve(
        &self,
        bytes: usize,
    ) -> impl Future<Output = RequestReservation> + Send + 'static + use<> {
        let pool = self.pool(bytes);
        let acquired = Arc::clone(&pool.free).acquire_many_owned(pool.permits(bytes));
        let waiter = Waiter::new(&pool.waiters);
        async move {
            let _waiter = waiter;
            RequestReservation {
                _permit: acquired.await.expect("the semaphore is never closed"),
            }
        }
    }

    /// Whether other requests wait for the memory that a request of this length has reserved.
    pub(crate) fn is_contended(&self, bytes: usize) -> bool {
        self.pool(bytes).waiters.load(Ordering::Relaxed) > 0
    }
}

impl MemoryPool {
    fn new(capacity: usize) -> Self {
        let capacity = u32::try_from(capacity).unwrap_or(u32::MAX);
        Self {
            free: Arc::new(Semaphore::new(capacity as usize)),
            capacity,
            waiters: Arc::default(),
        }
    }

    /// The number of permits for a request. One that is larger than the pool takes the whole pool.
    fn permits(&self, bytes: usize) -> u32 {
        u32::try_from(bytes).unwrap_or(u32::MAX).min(self.capacity)
    }
}

/// Counts a request as waiting until it is dropped.
struct Waiter(Arc<AtomicUsize>);

impl Waiter {
    fn new(waiters: &Arc<AtomicUsize>) -> Self {
        waiters.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(waiters))
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_request_larger_than_the_memory_waits_until_all_of_it_is_free() {
        let memory = RequestMemory::new(&ConnectionLimits {
            max_request_bytes: 200,
            max_queued_bytes: 100,
            ..ConnectionLimits::default()
        });
        let first = memory.try_reserve(150).unwrap();
        assert!(memory.try_reserve(1000).is_none());
        assert!(!memory.is_contended(150));
        let second = tokio::spawn(memory.reserve(1000));
        assert!(memory.is_contended(150));
        drop(first);
        let second = second.await.unwrap();
        assert!(!memory.is_contended(150));
        assert!(memory.try_reserve(101).is_none());
        drop(second);
        assert!(memory.try_reserve(200).is_some());
    }

    #[test]
    fn an_attached_reservation_ends_with_the_last_slice_of_the_frame() {
        let memory = RequestMemory::new(&ConnectionLimits {
            max_queued_bytes: 100,
            ..ConnectionLimits::default()
        });
        let reservation = memory.try_reserve(100).expect("all memory is free");
        let frame = reservation.attach_to(Bytes::from_static(b"frame"));
        let slice = frame.slice(1..3);
        drop(frame);
        assert_eq!(slice, "ra");
        assert!(memory.try_reserve(1).is_none());
        drop(slice);
        assert!(memory.try_reserve(100).is_some());
    }

    #[test]
    fn large_requests_do_not_take_the_memory_of_normal_ones() {
        let memory = RequestMemory::new(&ConnectionLimits::default());
        let _all = memory.try_reserve(100 << 20).unwrap();
        assert!(memory.try_reserve(LARGE_REQUEST_BYTES + 1).is_none());
        assert!(memory.try_reserve(LARGE_REQUEST_BYTES).is_some());
    }
}
