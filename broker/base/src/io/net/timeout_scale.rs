//! [`TimeoutScale`].

use std::str::FromStr;
use std::time::Duration;

/// `chronik.timeout.scale`: the factor of the timeouts after which a node gives up on another one.
///
/// It does not apply to the intervals of heartbeats. So nodes with different factors work together, and the setting
/// can be changed one node at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeoutScale(u8);

impl TimeoutScale {
    const MAX: u8 = 10;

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
    fn only_whole_factors_up_to_ten_are_accepted() {
        let scaled = |text: &str| Ok(text.parse::<TimeoutScale>()?.of(Duration::from_secs(2)));
        assert_eq!(scaled("10"), Ok(Duration::from_secs(20)));
        for text in ["0", "11", "1.5", "-1", ""] {
            let error = "must be a whole number from 1 to 10".to_owned();
            assert_eq!(scaled(text), Err(error));
        }
    }
}
