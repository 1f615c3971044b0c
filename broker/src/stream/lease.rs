//! How long this node knows that no other node has taken over its partitions (rule leader-lease).

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::time::Instant;

const UNLIMITED: u64 = u64::MAX;

/// The heartbeats renew it, and commit rounds read it.
#[derive(Debug)]
pub(super) struct LeaderLease {
    origin: Instant,
    /// Since `origin`.
    end_us: AtomicU64,
    /// Whether an acknowledgement may be waiting for a renewal.
    is_awaited: AtomicBool,
}

impl LeaderLease {
    /// It has no end until the first call of `set_end`.
    pub(super) fn new() -> Self {
        Self {
            origin: Instant::now(),
            end_us: AtomicU64::new(UNLIMITED),
            is_awaited: AtomicBool::default(),
        }
    }

    /// Returns whether acknowledgements may be due now.
    pub(super) fn set_end(&self, end: Option<Instant>) -> bool {
        let end_us = end.map_or(UNLIMITED, |end| self.micros(end));
        self.end_us.store(end_us, Ordering::SeqCst);
        self.is_valid() && self.is_awaited.swap(false, Ordering::SeqCst)
    }

    /// Whether the lease is valid. If not, a later `set_end` reports that the caller waits.
    pub(super) fn check(&self) -> bool {
        self.is_valid() || {
            self.is_awaited.store(true, Ordering::SeqCst);
            // It may have been renewed in between.
            self.is_valid()
        }
    }

    /// Reads the clock, because the process may have been paused together with its heartbeats.
    fn is_valid(&self) -> bool {
        let end_us = self.end_us.load(Ordering::SeqCst);
        end_us == UNLIMITED || self.micros(Instant::now()) < end_us
    }

    fn micros(&self, time: Instant) -> u64 {
        time.saturating_duration_since(self.origin).as_micros() as u64
    }
}
