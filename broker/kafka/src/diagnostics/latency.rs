//! A histogram that is fine enough for a chart of a percentile.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Four for each power of two, up to 2³⁰ µs.
const BUCKETS: usize = 4 * 30;

pub struct LatencyHistogram([AtomicU64; BUCKETS]);

/// The counts of a histogram at one moment.
#[derive(Debug, Clone)]
pub struct LatencyCounts([u64; BUCKETS]);

impl Default for LatencyHistogram {
    fn default() -> Self {
        Self([const { AtomicU64::new(0) }; BUCKETS])
    }
}

impl LatencyHistogram {
    pub(crate) fn record(&self, latency: Duration) {
        let micros = latency.as_micros().clamp(4, (1 << 30) - 1) as u32;
        let power = micros.ilog2();
        let quarter = (micros >> (power - 2)) & 3;
        self.0[(4 * power + quarter) as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub fn counts(&self) -> LatencyCounts {
        LatencyCounts(self.0.each_ref().map(|it| it.load(Ordering::Relaxed)))
    }
}

impl LatencyCounts {
    /// The 99th percentile of what was recorded after `earlier`. It is at most a quarter too high.
    pub fn p99_since(&self, earlier: &Self) -> Option<Duration> {
        let counts = self.0.iter().zip(&earlier.0).map(|(now, then)| now - then);
        let mut above = counts.clone().sum::<u64>() / 100;
        let bucket = counts.rev().position(|count| {
            let is_reached = count > above;
            above = above.saturating_sub(count);
            is_reached
        })?;
        let bucket = (BUCKETS - 1 - bucket) as u64;
        Some(Duration::from_micros(
            ((5 + bucket % 4) << (bucket / 4)) / 4,
        ))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_percentile_is_at_most_a_quarter_too_high(mut micros in vec(4..60_000_000_u64, 1..400)) {
            let histogram = LatencyHistogram::default();
            histogram.record(Duration::MAX);
            let earlier = histogram.counts();
            prop_assert_eq!(earlier.p99_since(&earlier), None);
            for latency in &micros {
                histogram.record(Duration::from_micros(*latency));
            }
            micros.sort_unstable();
            let exact = Duration::from_micros(micros[micros.len() - 1 - micros.len() / 100]);
            let p99 = histogram.counts().p99_since(&earlier).unwrap();
            prop_assert!(exact <= p99 && p99 <= exact * 5 / 4, "{exact:?} {p99:?}");
        }
    }
}
