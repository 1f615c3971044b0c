//! The size of a step follows the time that the last ones took, so the disk's bandwidth need not be
//! known.

use std::time::Duration;

use super::Step;

/// Cloud volumes count this as one request, and the smallest ones need 2 ms for it.
pub(in crate::wal) const MIN_STEP_BYTES: u64 = 256 << 10;
const MAX_STEP_BYTES: u64 = 4 << 20;
/// Steps are multiples of this, so that the kernel caches them in large folios.
const UNIT_BYTES: u64 = 64 << 10;
/// The smallest cloud volumes transfer about so many bytes in the time that they allow for a request.
const BYTES_PER_FILE: u64 = 32 << 10;
/// A step may occupy the disk for twice its latency, and at least for this long.
const MIN_BUSY_TIME: Duration = Duration::from_millis(2);

/// What is known of the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::wal) struct StepLimits {
    latency: Duration,
    min_bytes: u64,
}

impl StepLimits {
    /// For a disk that needs `latency` for a small request. Steps have at least `min_bytes`, however
    /// long they take.
    pub(in crate::wal) fn new(latency: Duration, min_bytes: u64) -> Self {
        Self {
            latency,
            min_bytes: min_bytes.clamp(MIN_STEP_BYTES, MAX_STEP_BYTES),
        }
    }

    /// How long a step should take.
    pub(in crate::wal) fn time(self) -> Duration {
        self.latency + MIN_BUSY_TIME.max(2 * self.latency)
    }
}

#[derive(Default)]
pub(super) struct StepSize {
    bytes: u64,
}

impl StepSize {
    pub(super) fn step(&self, limits: StepLimits) -> Step {
        let bytes = self.bytes(limits);
        Step {
            bytes: bytes - bytes % UNIT_BYTES,
            files: (bytes / BYTES_PER_FILE) as usize,
        }
    }

    fn bytes(&self, limits: StepLimits) -> u64 {
        self.bytes.clamp(limits.min_bytes, MAX_STEP_BYTES)
    }

    /// Shrinks at once and grows slowly, because a volume that was idle allows a short burst.
    pub(super) fn record(&mut self, limits: StepLimits, bytes: u64, took: Duration) {
        let size = self.bytes(limits);
        // The time of a small step is the disk's latency, and a faster one has not used the disk.
        if bytes < size / 2 || took <= limits.latency {
            return;
        }
        let fitting = bytes as f64 * limits.time().div_duration_f64(took);
        self.bytes = (fitting as u64).min(size + size / 8);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn steps_come_to_take_their_time_on_any_disk_and_after_it_has_slowed_down(
            latency_us in 50..4000_u64,
            mb_per_second in 20.0..4000.0_f64,
            slowdown in 1.0..20.0_f64,
        ) {
            let latency = Duration::from_micros(latency_us);
            let (limits, mut size) = (StepLimits::new(latency, 0), StepSize::default());
            for (steps, rate) in [(50, mb_per_second), (5, mb_per_second / slowdown)] {
                let time = |bytes| latency + Duration::from_secs_f64(bytes as f64 / 1e6 / rate);
                for _ in 0..steps {
                    let bytes = size.step(limits).bytes;
                    size.record(limits, bytes, time(bytes));
                }
                let bytes = size.step(limits).bytes;
                let share = time(bytes).div_duration_f64(limits.time());
                prop_assert!(share < 1.1 || bytes == MIN_STEP_BYTES, "{bytes}: {share}");
                prop_assert!(share > 0.7 || bytes == MAX_STEP_BYTES, "{bytes}: {share}");
            }
        }
    }

    #[test]
    fn small_steps_and_reads_from_the_page_cache_change_nothing() {
        let limits = StepLimits::new(Duration::from_millis(1), 0);
        let mut size = StepSize::default();
        for _ in 0..100 {
            size.record(limits, 4096, Duration::from_micros(1100));
            size.record(limits, MIN_STEP_BYTES, Duration::from_micros(50));
        }
        assert_eq!(size.step(limits).bytes, MIN_STEP_BYTES);
    }
}
