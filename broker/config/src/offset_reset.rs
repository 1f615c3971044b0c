//! The values of `share.auto.offset.reset`.

use std::time::Duration;

/// Where a share group starts in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetReset {
    Latest,
    Earliest,
    /// At the first record that is no older than this (KIP-1106).
    ByDuration(Duration),
}

impl OffsetReset {
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "latest" => Some(Self::Latest),
            "earliest" => Some(Self::Earliest),
            _ => iso_duration(text.strip_prefix("by_duration:")?).map(Self::ByDuration),
        }
    }
}

/// Reads `PnDTnHnMn.nS` of ISO 8601. Each part is optional, but one is needed.
fn iso_duration(text: &str) -> Option<Duration> {
    let text = text.to_ascii_uppercase();
    let parts = text
        .strip_prefix('P')
        .filter(|it| !it.is_empty() && !it.ends_with('T'))?;
    let (date, time) = parts.split_once('T').unwrap_or((parts, ""));
    let days = seconds(date, &[('D', 86_400.0)])?;
    let rest = seconds(time, &[('H', 3600.0), ('M', 60.0), ('S', 1.0)])?;
    Duration::try_from_secs_f64(days + rest).ok()
}

/// Adds up numbers with units, which must come in the given order. Only seconds have fractions.
fn seconds(mut text: &str, units: &[(char, f64)]) -> Option<f64> {
    let mut sum = 0.0;
    for &(unit, length) in units {
        if let Some((number, rest)) = text.split_once(unit) {
            if !number
                .chars()
                .all(|it| it.is_ascii_digit() || (it == '.' && unit == 'S'))
            {
                return None;
            }
            sum += number.parse::<f64>().ok()? * length;
            text = rest;
        }
    }
    text.is_empty().then_some(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_days_hours_minutes_and_seconds() {
        for (text, ms) in [
            ("P1D", 86_400_000),
            ("pt90m", 5_400_000),
            ("P1DT1H1M1.5S", 90_061_500),
        ] {
            assert_eq!(iso_duration(text), Some(Duration::from_millis(ms)));
        }
        for text in [
            "",
            "P",
            "P1DT",
            "P1M",
            "PT1S1H",
            "PT-1S",
            "PT1.5H",
            "PTS",
            "P999999999999999999D",
        ] {
            assert_eq!(iso_duration(text), None, "{text}");
        }
    }
}
