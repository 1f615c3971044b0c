//! A counter that knows by how much it has grown lately.

/// The number of ticks that a meter looks back.
pub const METER_TICKS: usize = 5;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Meter {
    pub total: u64,
    /// The totals at the last ticks, the oldest first.
    ticks: [u64; METER_TICKS + 1],
}

impl Meter {
    /// Follows a counter that is kept elsewhere, and that may have begun again at zero.
    pub fn set_total(&mut self, total: u64) {
        if total < self.total {
            *self = Self::default();
        }
        self.total = total;
    }

    pub fn tick(&mut self) {
        self.ticks.rotate_left(1);
        self.ticks[METER_TICKS] = self.total;
    }

    /// The growth during the last [`METER_TICKS`] intervals between ticks.
    pub fn recent(&self) -> u64 {
        self.ticks[METER_TICKS] - self.ticks[0]
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_recent_growth_is_that_of_the_last_ticks(steps: Vec<u32>) {
            let mut meter = Meter::default();
            for step in &steps {
                meter.set_total(meter.total + u64::from(*step));
                meter.tick();
            }
            let last = steps.iter().rev().take(METER_TICKS);
            prop_assert_eq!(meter.recent(), last.copied().map(u64::from).sum::<u64>());
            meter.set_total(0);
            meter.tick();
            prop_assert_eq!(meter.recent(), 0);
        }
    }
}
