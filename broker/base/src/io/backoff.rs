//! Delays between the attempts of an operation that keeps failing.

use std::time::Duration;

use super::rng::Rng;

/// Delays that double from `min` to `max`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    pub min: Duration,
    pub max: Duration,
}

impl Backoff {
    /// The delay after so many failures in a row.
    pub fn after(self, failures: u32) -> Duration {
        let doublings = failures.saturating_sub(1).min(20);
        self.min.saturating_mul(1 << doublings).min(self.max)
    }

    /// The same, with up to half of it left out at random, so that many callers don't all come back at
    /// the same moment.
    pub fn with_jitter(self, failures: u32, rng: &Rng) -> Duration {
        let delay = self.after(failures);
        delay.saturating_sub(Duration::from_micros(
            rng.below(delay.as_micros() as u64 / 2),
        ))
    }

    /// The delay that follows `last`, for a caller that does not count its failures.
    pub fn next(self, last: Duration) -> Duration {
        last.saturating_mul(2).max(self.min).min(self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_limit_and_are_never_less_than_half() {
        let backoff = Backoff {
            min: Duration::from_secs(1),
            max: Duration::from_secs(10),
        };
        let rng = Rng::seeded(1);
        for (failures, seconds) in [(1, 1), (2, 2), (4, 8), (5, 10), (u32::MAX, 10)] {
            let full = Duration::from_secs(seconds);
            assert_eq!(backoff.after(failures), full);
            assert_eq!(
                backoff.next(full),
                backoff.after(failures.saturating_add(1))
            );
            assert!((full / 2..=full).contains(&backoff.with_jitter(failures, &rng)));
        }
    }
}
