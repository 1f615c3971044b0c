//! The clock. It is passed to all code whose decisions depend on the time, so that tests and the
//! simulation can replace it.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// A source of time.
pub trait Clock: Send + Sync + 'static {
    /// Milliseconds since the Unix epoch, like record timestamps. May jump, so nothing may be deleted
    /// by it. A node that doubts its system's clock returns the later of the times that may be right.
    fn wall_ms(&self) -> i64;

    /// The time by which things expire, never after `wall_ms`. `None` while nothing may expire,
    /// because a node does not know the time.
    fn expiry_ms(&self) -> Option<i64> {
        Some(self.wall_ms())
    }

    /// What the system's clock shows, even if it is doubted. The times of files come from it.
    fn system_ms(&self) -> i64 {
        self.wall_ms()
    }

    fn monotonic(&self) -> Duration;
}

/// The system clocks.
#[derive(Debug)]
pub struct SystemClock {
    start: Instant,
}

impl SystemClock {
    pub fn start() -> Self {
        Self {
            start: Instant::now(),
        }
    }
}

impl Clock for SystemClock {
    fn wall_ms(&self) -> i64 {
        unix_ms(SystemTime::now())
    }

    fn monotonic(&self) -> Duration {
        self.start.elapsed()
    }
}

/// Milliseconds since the Unix epoch; 0 for a time before it.
pub fn unix_ms(time: SystemTime) -> i64 {
    time.duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as i64)
}
