//! `chronik.mirror.throttled.rate` (mirroring rule 11).
//!
//! Bytes are paid for after they have arrived, and the next fetch waits until the debt is paid.
//! Fetches for a promotion wait only for their own debt. So they get the whole rate if they need it.

use std::time::Duration;

use tokio::time::Instant;

/// Unused time is credited up to this, so that the time of a fetch itself is not lost.
const MAX_CREDIT: Duration = Duration::from_millis(250);
const MIN_FETCH_BYTES: usize = 1 << 10;

#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// In bytes, of all fetches and of the urgent ones. Negative if there is credit.
    debt: f64,
    urgent_debt: f64,
    paid_at: Option<Instant>,
}

impl Throttle {
    /// How long the next fetch has to wait. `rate` is in bytes per second.
    pub(super) fn delay(&mut self, now: Instant, rate: Option<u64>, is_urgent: bool) -> Duration {
        let Some(rate) = rate.map(|rate| rate.max(1) as f64) else {
            *self = Self::default();
            return Duration::ZERO;
        };
        let before = self.paid_at.replace(now).unwrap_or(now);
        let paid = now.duration_since(before).as_secs_f64() * rate;
        let least = -MAX_CREDIT.as_secs_f64() * rate;
        self.debt = (self.debt - paid).max(least);
        self.urgent_debt = (self.urgent_debt - paid).max(least);
        let debt = if is_urgent {
            self.urgent_debt
        } else {
            self.debt
        };
        Duration::from_secs_f64(debt.max(0.0) / rate)
    }

    pub(super) fn charge(&mut self, bytes: usize, is_urgent: bool) {
        self.debt += bytes as f64;
        if is_urgent {
            self.urgent_debt += bytes as f64;
        }
    }
}

/// The size of a fetch that keeps the traffic even at this rate.
pub(super) fn fetch_bytes(rate: Option<u64>) -> usize {
    let bytes = rate.and_then(|rate| usize::try_from(rate / 4).ok());
    bytes.unwrap_or(usize::MAX).max(MIN_FETCH_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: Option<u64> = Some(1_000);

    #[test]
    fn mirror_rule_11_fetches_keep_the_rate_and_idle_time_is_not_saved_up() {
        let (mut throttle, start) = (Throttle::default(), Instant::now());
        assert_eq!(throttle.delay(start, RATE, false), Duration::ZERO);
        let begin = start + Duration::from_hours(1);
        let mut now = begin;
        for _ in 0..41 {
            now += throttle.delay(now, RATE, false);
            throttle.delay(now, RATE, false);
            throttle.charge(250, false);
        }
        assert_eq!(now - begin, Duration::from_millis(9_750));
    }

    #[test]
    fn mirror_rule_11_a_promotion_goes_first_but_counts() {
        let (mut throttle, now) = (Throttle::default(), Instant::now());
        throttle.charge(5_000, false);
        assert_eq!(throttle.delay(now, RATE, true), Duration::ZERO);
        throttle.charge(1_000, true);
        assert_eq!(throttle.delay(now, RATE, true), Duration::from_secs(1));
        assert_eq!(throttle.delay(now, RATE, false), Duration::from_secs(6));
    }

    #[test]
    fn a_new_rate_applies_to_the_debt() {
        let (mut throttle, now) = (Throttle::default(), Instant::now());
        throttle.charge(1_000, false);
        assert_eq!(throttle.delay(now, Some(0), false).as_secs(), 1_000);
        assert_eq!(throttle.delay(now, RATE, false).as_secs(), 1);
        assert_eq!(throttle.delay(now, None, false), Duration::ZERO);
        assert_eq!(throttle.delay(now, RATE, false), Duration::ZERO);
    }
}
