//! The clocks of a machine. The monotonic clock is the paused time of the runtime. The wall clock
//! can be wrong.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use chronik_base::io::clock::Clock;
use tokio::time::Instant;

/// The wall-clock time at the start of each run, in ms since the epoch.
pub(super) const START_MS: i64 = 1_700_000_000_000;

pub(super) struct SimClock {
    start: Instant,
    /// The error of the wall clock.
    offset_ms: AtomicI64,
}

impl SimClock {
    pub(super) fn new() -> Self {
        Self {
            start: Instant::now(),
            offset_ms: AtomicI64::new(0),
        }
    }

    pub(super) fn set_offset(&self, ms: i64) {
        self.offset_ms.store(ms, Ordering::Relaxed);
    }
}

impl Clock for SimClock {
    fn wall_ms(&self) -> i64 {
        START_MS + self.start.elapsed().as_millis() as i64 + self.offset_ms.load(Ordering::Relaxed)
    }

    fn monotonic(&self) -> Duration {
        self.start.elapsed()
    }
}
