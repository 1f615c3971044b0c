//! Delays between the attempts of uploads and recoveries.

use std::time::Duration;

use chronik_base::io::rng::Rng;

/// Delays that double from `min` to `max`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    pub min: Duration,
    pub max: Duration,
}

impl Backoff {
    /// The delay after so many failures in a row. Up to half of it is left out at random, so that
    /// the partitions don't all come back to the store at the same moment.
    pub(crate) fn delay(self, failures: u32, rng: &Rng) -> Duration {
        let delay = self.full_delay(failures);
        delay.saturating_sub(Duration::from_micros(
            rng.below(delay.as_micros() as u64 / 2),
        ))
    }

    /// The same, with nothing left out.
    pub(crate) fn full_delay(self, failures: u32) -> Duration {
        let doublings = failures.saturating_sub(1).min(20);
        self.min.saturating_mul(1 << doublings).min(self.max)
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
            assert!((full / 2..=full).contains(&backoff.delay(failures, &rng)));
        }
    }
}
