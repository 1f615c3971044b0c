//! The factor of the timeouts between nodes.

use std::str::FromStr;
use std::time::Duration;

/// `chronik.timeout.scale`: the factor of the timeouts after which a node gives up on another one.
///
/// It does not apply to the intervals of heartbeats. So nodes with different factors work together, and the setting
/// can be changed one node at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeoutScale(u8);

impl TimeoutScale {
    /// With more, the steps of an orderly shutdown could take longer than all of it may.
    const MAX: u8 = 5;

    pub const fn factor(self) -> u8 {
        self.0
    }

    pub const fn of(self, timeout: Duration) -> Duration {
        timeout.saturating_mul(self.0 as u32)
    }
}

impl Default for TimeoutScale {
    fn default() -> Self {
        Self(1)
    }
}

impl FromStr for TimeoutScale {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse() {
            Ok(factor @ 1..=Self::MAX) => Ok(Self(factor)),
            _ => Err(format!("must be a whole number from 1 to {}", Self::MAX)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_factors_up_to_five_are_accepted() {
        let scaled = |text: &str| Ok(text.parse::<TimeoutScale>()?.of(Duration::from_secs(2)));
        assert_eq!(scaled("5"), Ok(Duration::from_secs(10)));
        for text in ["0", "6", "1.5", "-1", ""] {
            let error = "must be a whole number from 1 to 5".to_owned();
            assert_eq!(scaled(text), Err(error));
        }
    }
}
