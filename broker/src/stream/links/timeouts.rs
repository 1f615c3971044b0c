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
        let length = delay.saturating_mul(DELAY_FACTOR).min(MAX_EXTENSION);
        let mut extension = self.extension.lock();
        if extension.is_none_or(|it| it.at(now) < length) {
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

    #[test]
    fn a_delay_extends_the_timeouts_by_a_limited_amount_for_a_limited_time() {
        let (timeouts, start) = (LinkTimeouts::default(), Instant::now());
        for (second, delay_ms, expected_ms) in [
            (0, 20, 0),
            (0, 420, 4_000),
            (15, 120, 2_000),
            (30, 0, 0),
            (30, 3_600_000, 10_000),
            (45, 620, 6_000),
            (75, 0, 0),
        ] {
            let now = start + Duration::from_secs(second);
            (timeouts.clone()).record_delay(Duration::from_millis(delay_ms), now);
            let extension = Duration::from_millis(expected_ms);
            assert_eq!(timeouts.link(now), LINK_TIMEOUT + extension, "{second}");
            assert_eq!(timeouts.handshake(now), HANDSHAKE_TIMEOUT + extension);
        }
    }
}
