//! The memory for requests that are being received or handled. All connections share it.
//!
//! A connection reserves the memory of a request as soon as it knows the length. A request that has
//! its memory can therefore be completed, and reservations never wait for each other.
//!
//! Clients on slow links can hold that memory for seconds. So a part of it is kept for short requests,
//! such as heartbeats, which then don't wait behind them.
//!
//! A long poll or a rebalance may last for minutes. Their handlers copy what they need and drop the
//! request before they wait, which frees its memory. So they never keep other requests waiting, and
//! no connection has to be closed for its memory while its request waits.

use std::sync::Arc;

use bytes::Bytes;
use chronik_protocol::memory_pool::{MemoryPool, PoolUsage};
use tokio::sync::OwnedSemaphorePermit;

use super::limits::ConnectionLimits;

/// A request of up to this length fits into what a connection reads without a reservation. It
/// reserves its memory when it has arrived, so no slow client can hold the reserve for such requests.
pub(crate) const TINY_REQUEST_BYTES: usize = 4000;
/// Requests of up to this length have a reserve too. Even on a slow link they hold it only briefly.
const SMALL_REQUEST_BYTES: usize = 64 << 10;
/// One of so many bytes is in each of the two reserves.
const RESERVE_DIVISOR: usize = 16;
/// Larger requests have a pool of their own, because a few of them would take all memory. They are
/// rare, and only wait for each other.
const LARGE_REQUEST_BYTES: usize = 4 << 20;

/// The memory for the requests of a listener.
#[derive(Debug, Clone)]
pub(crate) struct RequestMemory {
    /// By `PoolKind`.
    pools: Arc<[MemoryPool; 4]>,
    max_normal_bytes: usize,
}

#[derive(Debug, Clone, Copy)]
enum PoolKind {
    TinyReserve,
    SmallReserve,
    Normal,
    Large,
}

/// The memory of one request. Dropping it frees the memory.
#[derive(Debug)]
pub(crate) struct RequestReservation {
    _permit: OwnedSemaphorePermit,
    pool: PoolKind,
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
        let reserve = limits.max_queued_bytes / RESERVE_DIVISOR;
        let normal = limits.max_queued_bytes - 2 * reserve;
        let large = limits.max_queued_large_bytes.min(limits.max_request_bytes);
        Self {
            pools: Arc::new([reserve, reserve, normal, large].map(MemoryPool::new)),
            max_normal_bytes: LARGE_REQUEST_BYTES.min(limits.max_queued_bytes),
        }
    }

    fn pool(&self, kind: PoolKind) -> &MemoryPool {
        &self.pools[kind as usize]
    }

    /// The pool that a request asks first.
    fn first_choice(&self, bytes: usize) -> PoolKind {
        if bytes > self.max_normal_bytes {
            PoolKind::Large
        } else {
            PoolKind::Normal
        }
    }

    /// Reserves memory if it is free now, and not from a reserve.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<RequestReservation> {
        let pool = self.first_choice(bytes);
        Some(RequestReservation {
            _permit: self.pool(pool).try_acquire(bytes)?,
            pool,
        })
    }

    /// Waits for memory, in first-come, first-served order among requests of a similar length.
    pub(crate) fn reserve(
        &self,
        bytes: usize,
    ) -> impl Future<Output = RequestReservation> + Send + 'static + use<> {
        let fits = |max: usize| bytes <= max.min(self.pool(PoolKind::SmallReserve).capacity());
        let pool = if fits(TINY_REQUEST_BYTES) {
            PoolKind::TinyReserve
        } else if fits(SMALL_REQUEST_BYTES) {
            PoolKind::SmallReserve
        } else {
            self.first_choice(bytes)
        };
        let pools = Arc::clone(&self.pools);
        async move {
            RequestReservation {
                _permit: pools[pool as usize].acquire(bytes).await,
                pool,
            }
        }
    }

    /// Whether other requests wait for the memory of this one.
    pub(crate) fn is_contended(&self, reservation: &RequestReservation) -> bool {
        self.pool(reservation.pool).is_contended()
    }

    /// Of the pool for normal requests with its reserves, and of that for large ones.
    pub(crate) fn usage(&self) -> [PoolUsage; 2] {
        let [normal @ .., large] = &*self.pools;
        [normal.iter().map(MemoryPool::usage).sum(), large.usage()]
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt as _;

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
        assert!(!memory.is_contended(&first));
        let mut second = Box::pin(memory.reserve(1000));
        assert!(second.as_mut().now_or_never().is_none());
        assert!(memory.is_contended(&first));
        drop(first);
        let second = second.await;
        assert!(!memory.is_contended(&second));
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

    #[tokio::test(start_paused = true)]
    async fn short_requests_do_not_wait_behind_longer_ones() {
        const BYTES: usize = 16 * SMALL_REQUEST_BYTES;
        let memory = RequestMemory::new(&ConnectionLimits {
            max_queued_bytes: BYTES,
            ..ConnectionLimits::default()
        });
        let mut held = Vec::new();
        let mut waiting = Vec::new();
        for bytes in [BYTES, SMALL_REQUEST_BYTES] {
            held.push(memory.reserve(bytes).now_or_never().unwrap());
            let mut next = Box::pin(memory.reserve(bytes));
            assert!(next.as_mut().now_or_never().is_none());
            waiting.push(next);
        }
        let tiny = memory.reserve(100).now_or_never().unwrap();
        assert!(!memory.is_contended(&tiny));
        assert!(held.iter().all(|it| memory.is_contended(it)));
        assert_eq!(memory.usage()[0].waiting, 2);

        tokio::time::advance(Duration::from_secs(3)).await;
        drop(waiting);
        let normal = PoolUsage {
            used_bytes: 15 * SMALL_REQUEST_BYTES + 100,
            waiting: 0,
            waits: 2,
            wait_time: Duration::from_secs(6),
        };
        assert_eq!(memory.usage(), [normal, PoolUsage::default()]);
    }

    #[test]
    fn large_requests_do_not_take_the_memory_of_normal_ones() {
        let memory = RequestMemory::new(&ConnectionLimits::default());
        let _all = memory.try_reserve(100 << 20).unwrap();
        assert!(memory.try_reserve(LARGE_REQUEST_BYTES + 1).is_none());
        assert!(memory.try_reserve(LARGE_REQUEST_BYTES).is_some());
    }
}
