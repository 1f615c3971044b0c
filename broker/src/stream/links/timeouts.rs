//! How long a node waits for the other end of its links.
//!
//! A node whose own threads run late can't tell a broken link from a peer that is as busy as itself. Closing the link
//! would then add the work of sending everything again, and get a healthy peer degraded. So such a node waits longer,
//! as in the Lifeguard extension of SWIM. A node that runs on time still finds a silent peer quickly.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::timeouts::TimeoutScale;
use parking_lot::Mutex;
use tokio::time::Instant;

/// A link on which nothing was received for this long is closed. Waiting for TCP would take minutes
/// when the network drops packets silently.
pub(super) const LINK_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Limits connecting and the handshake together.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// Timers are often so late on an idle machine.
const USUAL_DELAY: Duration = Duration::from_millis(20);
/// The timeouts grow by so many times the node's own delay, because a peer's may be longer.
const DELAY_FACTOR: u32 = 10;
/// Each delay adds at most this, so that one pause of a machine hardly slows down the detection of a fault.
const MAX_STEP: Duration = LINK_TIMEOUT;
const MAX_EXTENSION: Duration = Duration::from_secs(10);
/// An extension shrinks evenly to nothing in this time.
const MEMORY: Duration = Duration::from_secs(30);

/// The timeouts of all links of a node. Clones share the delays.
#[derive(Debug, Clone, Default)]
pub struct LinkTimeouts {
    scale: TimeoutScale,
    extension: Arc<Mutex<Option<Extension>>>,
}

#[derive(Debug, Clone, Copy)]
struct Extension {
    length: Duration,
    since: Instant,
}

impl Extension {
    fn at(self, now: Instant) -> Duration {
        let left = (self.since + MEMORY).saturating_duration_since(now);
        self.length.mul_f64(left.div_duration_f64(MEMORY).min(1.0))
    }
}

impl LinkTimeouts {
    pub fn new(scale: TimeoutScale) -> Self {
        Self {
            scale,
            extension: Arc::default(),
        }
    }

    /// The timeout of a link while this node runs on time.
    pub(super) fn shortest(&self) -> Duration {
        self.scale.of(LINK_TIMEOUT)
    }

    pub(super) fn link(&self, now: Instant) -> Duration {
        self.shortest() + self.extension(now)
    }

    pub(super) fn handshake(&self, now: Instant) -> Duration {
        self.scale.of(HANDSHAKE_TIMEOUT) + self.extension(now)
    }

    /// Notes that the task of a link has run later than it had to.
    pub(super) fn record_delay(&self, delay: Duration, now: Instant) {
        let Some(delay) = delay.checked_sub(USUAL_DELAY) else {
            return;
        };
        let mut extension = self.extension.lock();
        // All links on a thread report the same delay.
        if extension.is_some_and(|it| now.saturating_duration_since(it.since) < delay) {
            return;
        }
        let current = extension.map_or(Duration::ZERO, |it| it.at(now));
        let limit = MAX_EXTENSION.min(current + MAX_STEP);
        let length = delay.saturating_mul(DELAY_FACTOR).min(limit);
        if length > current {
            *extension = Some(Extension { length, since: now });
        }
    }

    fn extension(&self, now: Instant) -> Duration {
        (self.extension.lock()).map_or(Duration::ZERO, |it| it.at(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn extension_after(delays: impl IntoIterator<Item = (u64, u64)>) -> Duration {
        let (timeouts, start) = (LinkTimeouts::default(), Instant::now());
        let mut now = start;
        for (second, delay_ms) in delays {
            now = start + Duration::from_secs(second);
            (timeouts.clone()).record_delay(Duration::from_millis(delay_ms), now);
        }
        let extension = timeouts.extension(now);
        assert_eq!(timeouts.link(now), LINK_TIMEOUT + extension);
        assert_eq!(timeouts.handshake(now), HANDSHAKE_TIMEOUT + extension);
        extension
    }

    #[test]
    fn one_delay_extends_the_timeouts_a_little_and_for_a_limited_time() {
        for (delays, expected_ms) in [
            (&[(0, 20)][..], 0),
            (&[(0, 120)], 1_000),
            (&[(0, 120), (15, 30)], 500),
            (&[(0, 120), (30, 0)], 0),
            (&[(0, 60_000), (0, 60_000), (0, 59_000)], 1_500),
        ] {
            let extension = extension_after(delays.iter().copied());
            assert_eq!(extension, Duration::from_millis(expected_ms), "{delays:?}");
        }
    }

    #[test]
    fn repeated_delays_extend_them_in_proportion_and_up_to_a_limit() {
        let repeated = |delay_ms| extension_after((0..20).map(|it| (2 * it, delay_ms)));
        assert_eq!(repeated(420), Duration::from_secs(4));
        assert_eq!(repeated(2_000), MAX_EXTENSION);
    }
}
