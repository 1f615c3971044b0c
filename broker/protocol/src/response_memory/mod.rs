//! Memory for the responses of Fetch and ShareFetch, from reading the records until they are sent.
//! All connections share it. Long lists, such as those of all topics or all groups, count too.
//!
//! A response reserves memory before it reads. Only a response without records waits for memory.
//! One that has records takes what is free and is sent as it is, so responses never wait for each
//! other. When memory runs low, each response gets shorter.
//!
//! Clients that read slowly can hold most of the memory. So a part of it is only for short
//! responses, which the buffer of a socket usually takes at once. A response that finds the rest in
//! use gets this memory instead of waiting.
//!
//! Regions of files take no memory, and nothing waits for them. But they rely on the page cache, so
//! responses also get shorter when many regions are unsent.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::OwnedSemaphorePermit;

use crate::memory_pool::{MemoryPool, PoolUsage};

/// The most bytes to read at once. A batch of the default `max.message.bytes` fits, and the read
/// does not delay other connections for long.
pub const MAX_READ_BYTES: usize = (1 << 20) + (64 << 10);
/// The most records in a short response, in bytes.
pub const SHORT_RESPONSE_BYTES: usize = 64 << 10;
/// One of so many bytes is for short responses. By default, the others hold two responses of the
/// largest size (`fetch.max.bytes`).
const SHORT_RESPONSE_DIVISOR: usize = 8;
/// With so many bytes of unsent regions for each byte of memory, a response has one read's worth of
/// records.
const REGION_FACTOR: usize = 4;

/// The memory for the responses of a node.
#[derive(Debug, Clone)]
pub struct ResponseMemory(Arc<Pools>);

#[derive(Debug)]
struct Pools {
    main: MemoryPool,
    short: MemoryPool,
    /// The part of `short` that lists may take. They reserve their bytes in both.
    lists: MemoryPool,
    /// The bytes of the regions in all responses.
    region_bytes: AtomicUsize,
    max_region_bytes: usize,
}

impl ResponseMemory {
    /// Creates a memory of `capacity` bytes.
    pub fn new(capacity: usize) -> Self {
        let capacity = capacity.min(u32::MAX as usize);
        let short = capacity / SHORT_RESPONSE_DIVISOR;
        Self(Arc::new(Pools {
            main: MemoryPool::new(capacity - short),
            short: MemoryPool::new(short),
            lists: MemoryPool::new(short / 2),
            region_bytes: AtomicUsize::new(0),
            max_region_bytes: capacity.saturating_mul(REGION_FACTOR),
        }))
    }

    /// Creates the reservation of a response that has no records yet.
    pub fn reservation(&self) -> ResponseReservation {
        ResponseReservation {
            memory: self.clone(),
            permit: None,
            is_short: false,
            list_share: None,
            used: 0,
            region_bytes: 0,
        }
    }

    /// The number of free bytes.
    pub fn available(&self) -> usize {
        self.0.main.available() + self.0.short.available()
    }

    /// The most bytes that one response can reserve.
    pub fn max_reservation(&self) -> usize {
        self.0.main.capacity()
    }

    pub fn usage(&self) -> PoolUsage {
        let (main, short) = (self.0.main.usage(), self.0.short.usage());
        PoolUsage {
            used_bytes: main.used_bytes + short.used_bytes,
            // A response that waits for the memory of short ones also waits for the main memory.
            ..main
        }
    }

    /// The bytes of the regions in all responses.
    pub fn region_bytes(&self) -> usize {
        self.0.region_bytes.load(Ordering::Relaxed)
    }
}

/// The memory of one response. Dropping it frees the memory.
#[derive(Debug)]
pub struct ResponseReservation {
    memory: ResponseMemory,
    permit: Option<OwnedSemaphorePermit>,
    /// Whether the permit is for the memory of short responses. Such a permit does not grow.
    is_short: bool,
    /// Set if a list has the memory of short responses.
    list_share: Option<OwnedSemaphorePermit>,
    /// The bytes of the records that have been read into memory.
    used: usize,
    /// The bytes of the records that are sent from their files.
    region_bytes: usize,
}

impl ResponseReservation {
    fn reserved(&self) -> usize {
        self.permit
            .as_ref()
            .map_or(0, OwnedSemaphorePermit::num_permits)
    }

    fn unused(&self) -> usize {
        self.reserved().saturating_sub(self.used)
    }

    fn has_records(&self) -> bool {
        self.used + self.region_bytes > 0
    }

    /// Reserves memory for the next read and returns how many bytes to read, at most `wanted` and
    /// [`MAX_READ_BYTES`]. Waits only if the response has no records yet, and there is no memory
    /// even for a short one.
    pub async fn reserve(&mut self, wanted: usize) -> usize {
        let pools = &self.memory.0;
        let mut wanted = wanted.min(MAX_READ_BYTES);
        if self.memory.region_bytes() >= pools.max_region_bytes {
            wanted = wanted.min(MAX_READ_BYTES.saturating_sub(self.used + self.region_bytes));
        }
        let missing = wanted.saturating_sub(self.unused());
        // The second half of the memory is left to responses that have no records yet.
        let may_grow = !self.has_records() || pools.main.available() >= pools.main.capacity() / 2;
        let is_reserved = missing == 0 || (may_grow && self.try_reserve(missing));
        if !is_reserved && !self.has_records() && self.unused() == 0 {
            self.wait_for_any(wanted).await;
        }
        wanted.min(self.unused())
    }

    /// Counts bytes that were read into memory. Returns false if they exceed the reservation and no
    /// more memory is free. The caller must drop them then.
    #[must_use]
    pub fn add_read(&mut self, bytes: usize) -> bool {
        let missing = (self.used + bytes)
            .min(self.memory.0.main.capacity())
            .saturating_sub(self.reserved());
        if missing > 0 && !self.try_reserve(missing) {
            return false;
        }
        self.used += bytes;
        true
    }

    /// Counts records that are sent from their file.
    pub fn add_region(&mut self, bytes: usize) {
        self.region_bytes += bytes;
        let total = &self.memory.0.region_bytes;
        total.fetch_add(bytes, Ordering::Relaxed);
    }

    fn try_reserve(&mut self, bytes: usize) -> bool {
        if self.is_short {
            return false;
        }
        let Some(permit) = self.memory.0.main.try_acquire(bytes) else {
            return false;
        };
        match &mut self.permit {
            Some(reserved) => reserved.merge(permit),
            None => self.permit = Some(permit),
        }
        true
    }

    /// Waits until `bytes` are reserved, or as many as a short response has.
    async fn wait_for_any(&mut self, bytes: usize) {
        let Pools { main, short, .. } = &*self.memory.0;
        let short_bytes = bytes.min(SHORT_RESPONSE_BYTES);
        // Not in line for the main memory, because waiters close the connections that hold it.
        let (permit, is_short) = if let Some(permit) = short.try_acquire(short_bytes) {
            (permit, true)
        } else {
            tokio::select! {
                biased;
                permit = main.acquire(bytes) => (permit, false),
                permit = short.acquire(short_bytes) => (permit, true),
            }
        };
        (self.permit, self.is_short) = (Some(permit), is_short);
    }

    /// Waits until `bytes` are reserved, for a batch that exceeds the reservation. The response must
    /// not have records, because other responses may be waiting for their memory.
    pub async fn wait_for(&mut self, bytes: usize) {
        assert!(
            !self.has_records(),
            "a response with records does not wait for more memory"
        );
        (self.permit, self.is_short) = (None, false);
        if bytes <= SHORT_RESPONSE_BYTES.min(self.memory.0.short.capacity()) {
            if !self.try_reserve(bytes) {
                self.wait_for_any(bytes).await;
            }
        } else {
            self.permit = Some(self.memory.0.main.acquire(bytes).await);
        }
    }

    /// Waits until `bytes` are reserved for a response that can't get shorter, such as the list of all
    /// topics. It may use half of the memory for short responses, so that it does not wait behind slow
    /// consumers.
    pub async fn wait_for_list(&mut self, bytes: usize) {
        let Pools {
            main, short, lists, ..
        } = &*self.memory.0;
        assert!(
            self.permit.is_none(),
            "a response with memory does not wait for more"
        );
        let from_short = async { (lists.acquire(bytes).await, short.acquire(bytes).await) };
        tokio::select! {
            biased;
            permit = main.acquire(bytes) => self.permit = Some(permit),
            (share, permit) = from_short, if bytes <= lists.capacity() => {
                (self.permit, self.is_short, self.list_share) = (Some(permit), true, Some(share));
            }
        }
    }

    /// Frees the memory that was reserved but not read into.
    pub fn release_unused(&mut self) {
        let unused = self.unused();
        if self.used == 0 {
            (self.permit, self.is_short) = (None, false);
        } else if let Some(permit) = &mut self.permit {
            drop(permit.split(unused));
        }
    }

    /// Whether other responses wait for memory that this one has.
    pub fn is_contended(&self) -> bool {
        let Pools {
            main, short, lists, ..
        } = &*self.memory.0;
        let pool = if self.is_short { short } else { main };
        (self.reserved() > 0 && pool.is_contended())
            || (self.list_share.is_some() && lists.is_contended())
    }
}

impl Drop for ResponseReservation {
    fn drop(&mut self) {
        if self.region_bytes > 0 {
            let total = &self.memory.0.region_bytes;
            total.fetch_sub(self.region_bytes, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests;
