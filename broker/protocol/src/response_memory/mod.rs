//! Memory for the responses of Fetch and ShareFetch, from reading the records until they are sent.
//! All connections share it.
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

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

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

/// The memory for the Fetch and ShareFetch responses of a node.
#[derive(Debug, Clone)]
pub struct ResponseMemory(Arc<Pools>);

#[derive(Debug)]
struct Pools {
    main: Pool,
    short: Pool,
    /// The bytes of the regions in all responses.
    region_bytes: AtomicUsize,
    max_region_bytes: usize,
}

#[derive(Debug)]
struct Pool {
    /// One permit for each free byte.
    free: Arc<Semaphore>,
    capacity: usize,
    /// The number of responses that wait for this memory.
    waiters: AtomicUsize,
}

impl Pool {
    fn new(capacity: usize) -> Self {
        Self {
            free: Arc::new(Semaphore::new(capacity)),
            capacity,
            waiters: AtomicUsize::new(0),
        }
    }

    fn permits(&self, bytes: usize) -> u32 {
        u32::try_from(bytes.min(self.capacity)).expect("capacities are below 4 GiB")
    }

    fn try_acquire(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let free = Arc::clone(&self.free);
        free.try_acquire_many_owned(self.permits(bytes)).ok()
    }

    /// Waits in first-come, first-served order. A request for more than the capacity gets all of it.
    async fn acquire(&self, bytes: usize) -> OwnedSemaphorePermit {
        let _waiter = Waiter::new(self);
        let permit = Arc::clone(&self.free).acquire_many_owned(self.permits(bytes));
        permit.await.expect("the semaphore is never closed")
    }
}

impl ResponseMemory {
    /// Creates a memory of `capacity` bytes.
    pub fn new(capacity: usize) -> Self {
        let capacity = capacity.min(u32::MAX as usize).min(Semaphore::MAX_PERMITS);
        let short = capacity / SHORT_RESPONSE_DIVISOR;
        Self(Arc::new(Pools {
            main: Pool::new(capacity - short),
            short: Pool::new(short),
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
            used: 0,
            region_bytes: 0,
        }
    }

    /// The number of free bytes.
    pub fn available(&self) -> usize {
        self.0.main.free.available_permits() + self.0.short.free.available_permits()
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
        let may_grow =
            !self.has_records() || pools.main.free.available_permits() >= pools.main.capacity / 2;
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
            .min(self.memory.0.main.capacity)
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
        if bytes <= SHORT_RESPONSE_BYTES.min(self.memory.0.short.capacity) {
            if !self.try_reserve(bytes) {
                self.wait_for_any(bytes).await;
            }
        } else {
            self.permit = Some(self.memory.0.main.acquire(bytes).await);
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
        let Pools { main, short, .. } = &*self.memory.0;
        let pool = if self.is_short { short } else { main };
        self.reserved() > 0 && pool.waiters.load(Ordering::Relaxed) > 0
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

/// Counts a response as waiting until it is dropped.
struct Waiter<'a>(&'a Pool);

impl<'a> Waiter<'a> {
    fn new(pool: &'a Pool) -> Self {
        pool.waiters.fetch_add(1, Ordering::Relaxed);
        Self(pool)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.waiters.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests;
