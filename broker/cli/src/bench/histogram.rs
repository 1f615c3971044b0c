//! A histogram of latencies. A quantile is at most 1 % too high.

use std::time::Duration;

const SIGNIFICANT_DIGITS: u8 = 2;

/// Counts durations, with a resolution of microseconds.
#[derive(Debug, Clone)]
pub(super) struct Histogram {
    micros: hdrhistogram::Histogram<u64>,
    /// The exact maximum. The library rounds it up.
    largest: u64,
}

impl Histogram {
    pub(super) fn new() -> Self {
        let micros = hdrhistogram::Histogram::new_with_max(u64::MAX, SIGNIFICANT_DIGITS);
        Self {
            micros: micros.expect("the library supports up to five digits"),
            largest: 0,
        }
    }

    pub(super) fn record(&mut self, duration: Duration) {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        self.micros.saturating_record(micros);
        self.largest = self.largest.max(micros);
    }

    /// The quantile `q` (0 to 1) in milliseconds; 0 if nothing was recorded.
    pub(super) fn quantile_ms(&self, q: f64) -> f64 {
        self.micros.value_at_quantile(q).min(self.largest) as f64 / 1000.0
    }

    /// The longest duration in milliseconds.
    pub(super) fn max_ms(&self) -> f64 {
        self.largest as f64 / 1000.0
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_quantile_is_slightly_above_its_value(micros in 0..u64::MAX, shift in 0..64) {
            let micros = micros >> shift;
            let mut histogram = Histogram::new();
            histogram.record(Duration::from_micros(micros));
            histogram.record(Duration::MAX);
            let (median, exact) = (histogram.quantile_ms(0.5), micros as f64 / 1000.0);
            prop_assert!((exact..=exact * 1.01).contains(&median), "{} {}", exact, median);
        }
    }

    #[test]
    fn quantiles_match_the_recorded_durations() {
        let mut histogram = Histogram::new();
        assert!(histogram.quantile_ms(0.99).abs() < f64::EPSILON);
        for micros in 1..=100 {
            histogram.record(Duration::from_micros(micros));
        }
        assert!((histogram.quantile_ms(0.5) - 0.050).abs() < 1e-9);
        assert!((histogram.quantile_ms(0.99) - 0.099).abs() < 1e-9);
        assert!((histogram.max_ms() - 0.1).abs() < 1e-9);
    }
}
