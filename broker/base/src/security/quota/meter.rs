//! Measures what a client uses of a quota, and computes its throttle time.
//!
//! Usage is kept in seconds of the quota: 3 MB at 1 MB/s are 3 seconds. `now` is monotonic.
//!
//! Two measures apply. The sampled rate is Kafka's (KIP-13). It forgets usage after the window, even
//! if the client has not waited for it yet, so large requests get up to twice the quota. The token
//! bucket (KIP-599) remembers the excess, and so holds the quota in the long run.

use std::collections::VecDeque;
use std::time::Duration;

/// The longest throttle time. Clients wait as long as a response says, even if the quota is
/// corrected meanwhile.
pub const MAX_THROTTLE_TIME: Duration = Duration::from_mins(5);

/// The time over which usage is measured: `quota.window.num` samples of
/// `quota.window.size.seconds` each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuotaWindow {
    pub samples: u32,
    pub sample_length: Duration,
}

impl QuotaWindow {
    /// The window that two settings define. Both are at least 1.
    pub fn new(samples: i32, sample_seconds: i32) -> Self {
        Self {
            samples: samples.unsigned_abs(),
            sample_length: Duration::from_secs(sample_seconds.unsigned_abs().into()),
        }
    }

    fn seconds(self) -> f64 {
        f64::from(self.samples) * self.sample_length.as_secs_f64()
    }
}

/// The usage of one quota by all clients that share it.
#[derive(Debug)]
pub struct Meter {
    window: QuotaWindow,
    /// The quota, in units per second.
    limit: f64,
    /// The oldest is first. Empty if only the token bucket is used.
    samples: VecDeque<Sample>,
    /// When the token bucket is full again, in seconds. It holds one window.
    full_at: f64,
}

/// All fields are seconds.
#[derive(Debug)]
struct Sample {
    start: f64,
    last_use: f64,
    used: f64,
}

impl Meter {
    pub fn new(window: QuotaWindow, limit: f64) -> Self {
        Self {
            window,
            limit,
            samples: VecDeque::new(),
            full_at: 0.0,
        }
    }

    /// Changes the quota. A higher one shortens the wait for past usage. A lower one does not
    /// lengthen it, because that usage was allowed at its time.
    pub fn set_limit(&mut self, limit: f64, now: Duration) {
        let now = now.as_secs_f64();
        let factor = (self.limit / limit).min(1.0);
        for sample in &mut self.samples {
            sample.used *= factor;
        }
        self.full_at = now + (self.full_at - now).max(0.0) * factor;
        self.limit = limit;
    }

    /// Adds usage to the sampled rate and to the token bucket. An excess beyond
    /// [`MAX_THROTTLE_TIME`] is forgotten.
    pub fn record(&mut self, amount: f64, now: Duration) {
        self.take_tokens(amount, now);
        let now = now.as_secs_f64();
        let max_owed = self.window.seconds() + MAX_THROTTLE_TIME.as_secs_f64();
        self.full_at = self.full_at.min(now + max_owed);
        self.expire_samples(now);
        let used = self.seconds_of(amount);
        match self.samples.back_mut() {
            Some(sample) if now - sample.start < self.window.sample_length.as_secs_f64() => {
                sample.last_use = sample.last_use.max(now);
                sample.used += used;
            }
            _ => self.samples.push_back(Sample {
                start: now,
                last_use: now,
                used,
            }),
        }
    }

    /// Adds usage to the token bucket only, as Kafka does for controller mutations. The bucket may
    /// be overdrawn.
    pub fn take_tokens(&mut self, amount: f64, now: Duration) {
        self.full_at = self.full_at.max(now.as_secs_f64()) + self.seconds_of(amount);
    }

    /// How long the clients must wait until they are within the quota. Zero if they are.
    pub fn throttle_time(&mut self, now: Duration) -> Duration {
        let now = now.as_secs_f64();
        self.expire_samples(now);
        // As in Kafka, a rate is measured over all samples but one at least. That allows a burst.
        let shortest = self.window.seconds() - self.window.sample_length.as_secs_f64();
        let elapsed = self.samples.front().map_or(0.0, |first| now - first.start);
        let used: f64 = self.samples.iter().map(|sample| sample.used).sum();
        let by_rate = used - elapsed.max(shortest);
        let by_bucket = self.full_at - now - self.window.seconds();
        let seconds = by_rate.max(by_bucket);
        let millis = (seconds.clamp(0.0, MAX_THROTTLE_TIME.as_secs_f64()) * 1000.0).round();
        Duration::from_millis(millis as u64)
    }

    /// Whether no usage counts any more, so that a new meter would do the same.
    pub fn is_idle(&mut self, now: Duration) -> bool {
        self.expire_samples(now.as_secs_f64());
        self.samples.is_empty() && self.full_at <= now.as_secs_f64()
    }

    /// The result is finite even for a quota near 0.
    fn seconds_of(&self, amount: f64) -> f64 {
        (amount / self.limit).min(f64::from(u32::MAX))
    }

    fn expire_samples(&mut self, now: f64) {
        let is_expired = |sample: &Sample| now - sample.last_use >= self.window.seconds();
        let expired = self.samples.iter().take_while(|it| is_expired(it)).count();
        self.samples.drain(..expired);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    /// Kafka's default.
    const WINDOW: QuotaWindow = QuotaWindow {
        samples: 11,
        sample_length: SECOND,
    };

    fn throttled_after(meter: &mut Meter, amount: f64, now: Duration) -> Duration {
        meter.record(amount, now);
        meter.throttle_time(now)
    }

    /// The figures are those that Kafka's own test of its quotas expects.
    #[test]
    fn a_spike_is_throttled_as_long_as_in_kafka() {
        let mut meter = Meter::new(WINDOW, 500.0);
        for second in 0..10 {
            assert!(throttled_after(&mut meter, 400.0, SECOND * second).is_zero());
        }
        let now = Duration::from_millis(10_500);
        assert_eq!(throttled_after(&mut meter, 2300.0, now).as_millis(), 2100);
    }

    #[test]
    fn a_new_client_may_use_ten_seconds_at_once() {
        let mut meter = Meter::new(WINDOW, 100.0);
        assert!(throttled_after(&mut meter, 1000.0, SECOND).is_zero());
        assert_eq!(throttled_after(&mut meter, 200.0, SECOND), 2 * SECOND);
        assert!(!meter.is_idle(12 * SECOND));
        assert!(meter.is_idle(13 * SECOND));
    }

    #[test]
    fn the_token_bucket_holds_one_window_and_may_be_overdrawn() {
        let mut meter = Meter::new(WINDOW, 5.0);
        meter.take_tokens(55.0, SECOND);
        assert!(meter.throttle_time(SECOND).is_zero());
        meter.take_tokens(60.0, SECOND);
        assert_eq!(meter.throttle_time(SECOND), 12 * SECOND);
        assert_eq!(meter.throttle_time(12 * SECOND), SECOND);
        assert!(meter.throttle_time(13 * SECOND).is_zero());
    }

    #[test]
    fn a_higher_quota_ends_the_wait_and_a_lower_one_does_not_punish_the_past() {
        let mut meter = Meter::new(WINDOW, 100.0);
        assert_eq!(throttled_after(&mut meter, 6000.0, SECOND), 50 * SECOND);
        meter.set_limit(1000.0, SECOND);
        assert!(meter.throttle_time(SECOND).is_zero());
        meter.set_limit(1.0, SECOND);
        assert!(meter.throttle_time(SECOND).is_zero());
        assert_eq!(throttled_after(&mut meter, 5.0, SECOND), SECOND);
    }

    #[test]
    fn the_throttle_time_has_an_end_for_any_quota() {
        for limit in [f64::MIN_POSITIVE, 1.0] {
            let mut meter = Meter::new(WINDOW, limit);
            assert_eq!(throttled_after(&mut meter, 1e9, SECOND), MAX_THROTTLE_TIME);
            assert!(meter.throttle_time(SECOND + MAX_THROTTLE_TIME).is_zero());
            meter.set_limit(f64::MAX, SECOND);
            assert!(throttled_after(&mut meter, 1e9, SECOND).is_zero());
        }
    }

    fn windows() -> impl Strategy<Value = QuotaWindow> {
        (1..20u32, 1..4u32).prop_map(|(samples, seconds)| QuotaWindow {
            samples,
            sample_length: SECOND * seconds,
        })
    }

    proptest! {
        /// Each connection sends as soon as it can. The broker reads its next request after the
        /// throttle time. A client that obeys that time sends it a round trip later.
        #[test]
        fn greedy_clients_get_their_quota_in_the_long_run_and_not_more(
            window in windows(),
            limit in 1e3..1e9f64,
            // In seconds of the quota.
            sizes in prop::collection::vec(0.2..60f64, 1..6),
            obeys in prop::collection::vec(any::<bool>(), 1..5),
        ) {
            const HORIZON: Duration = Duration::from_hours(2);
            let mut meter = Meter::new(window, limit);
            let mut next_request = vec![Duration::ZERO; obeys.len()];
            let mut used = 0.0;
            for size in sizes.iter().cycle() {
                let (connection, &now) =
                    next_request.iter().enumerate().min_by_key(|(_, at)| **at).unwrap();
                if now >= HORIZON {
                    break;
                }
                used += size;
                let throttle_time = throttled_after(&mut meter, size * limit, now);
                let round_trip = Duration::from_millis(if obeys[connection] { 20 } else { 1 });
                next_request[connection] = now + throttle_time + round_trip;
                prop_assert!(meter.samples.len() <= window.samples as usize + 1);
            }
            let largest = sizes.iter().copied().fold(0.0, f64::max);
            let burst = window.seconds() + largest * obeys.len() as f64;
            prop_assert!(used <= HORIZON.as_secs_f64() + burst + 0.01, "used {used} s");
            prop_assert!(used >= 0.98 * HORIZON.as_secs_f64(), "used {used} s");
        }

        #[test]
        fn a_client_within_its_quota_is_never_throttled(
            limit in 1e3..1e9f64,
            pauses_ms in prop::collection::vec(1..1000u64, 1..500),
        ) {
            let mut meter = Meter::new(WINDOW, limit);
            let mut now = Duration::ZERO;
            for pause in pauses_ms.into_iter().map(Duration::from_millis) {
                now += pause;
                let amount = 0.9 * limit * pause.as_secs_f64();
                prop_assert!(throttled_after(&mut meter, amount, now).is_zero());
            }
        }
    }
}
