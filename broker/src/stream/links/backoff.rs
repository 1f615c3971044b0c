//! Delays between attempts.

use std::time::Duration;

use chronik_base::io::backoff::Backoff;

/// Most failures are short, so the first delays are too.
const BACKOFF: Backoff = Backoff {
    min: Duration::from_millis(20),
    max: Duration::from_secs(1),
};

/// The failures of a link or a session since its last success.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Retries {
    failures: u32,
}

impl Retries {
    /// Counts a failure, and returns the delay before the next attempt.
    pub(super) fn next_delay(&mut self) -> Duration {
        self.failures = self.failures.saturating_add(1);
        BACKOFF.after(self.failures)
    }

    /// Whether nothing has failed since the last success.
    pub(super) fn is_fresh(self) -> bool {
        self.failures == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_grow_to_a_second() {
        let mut backoff = Retries::default();
        assert!(backoff.is_fresh());
        let delays: Vec<u128> = (0..8).map(|_| backoff.next_delay().as_millis()).collect();
        assert_eq!(delays, [20, 40, 80, 160, 320, 640, 1_000, 1_000]);
        assert!(!backoff.is_fresh());
    }
}
