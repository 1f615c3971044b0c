//! Numbers, sizes, durations and times as the pages show them.

use chronik_client::units::size_parts;
use jiff::Timestamp;

/// Stands for a figure that is not known, which is not the same as 0.
pub(crate) const UNKNOWN: &str = "–";

/// What a figure measures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unit {
    Bytes,
    BytesPerSecond,
    Count,
    PerSecond,
    Milliseconds,
}

impl Unit {
    /// The number and its unit. Sizes are shown as in commands, and other numbers with three digits.
    pub(crate) fn parts(self, value: f64) -> (String, String) {
        const COUNTS: [&str; 5] = ["", "k", "M", "G", "T"];
        let size = |per: &str| {
            let (number, unit) = size_parts(value.round() as u64);
            (number, format!("{unit}{per}"))
        };
        let count = |unit: &str| {
            let (digits, prefix) = in_thousands(value, &COUNTS);
            (format!("{digits}{prefix}"), unit.to_owned())
        };
        match self {
            Self::Bytes => size(""),
            Self::BytesPerSecond => size("/s"),
            Self::Count => count(""),
            Self::PerSecond => count("/s"),
            Self::Milliseconds => in_thousands(value, &["ms", "s"]),
        }
    }

    pub(crate) fn show(self, value: impl Into<Option<f64>>) -> String {
        let Some(value) = value.into() else {
            return UNKNOWN.to_owned();
        };
        let (number, unit) = self.parts(value);
        match self {
            Self::Count | Self::PerSecond => format!("{number}{unit}"),
            _ => format!("{number} {unit}"),
        }
    }
}

/// Three digits, and one of the units, each of which is 1000 times the one before it.
fn in_thousands(mut value: f64, units: &[&str]) -> (String, String) {
    let mut unit = "";
    for (index, next) in units.iter().enumerate() {
        if index > 0 {
            if value < 999.5 {
                break;
            }
            value /= 1000.0;
        }
        unit = next;
    }
    (three_digits(value), unit.to_owned())
}

fn three_digits(value: f64) -> String {
    let decimals = match value {
        _ if value >= 99.95 || value.fract() == 0.0 => 0,
        _ if value >= 9.995 => 1,
        _ => 2,
    };
    format!("{value:.decimals$}")
}

pub(crate) fn size(bytes: impl Into<Option<u64>>) -> String {
    Unit::Bytes.show(bytes.into().map(|bytes| bytes as f64))
}

/// Every digit of a number, in groups of three.
pub(crate) fn exact(number: impl Into<Option<i64>>) -> String {
    let Some(number) = number.into() else {
        return UNKNOWN.to_owned();
    };
    let digits = number.unsigned_abs().to_string();
    let mut grouped = String::from(if number < 0 { "-" } else { "" });
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped
}

/// "1 topic", "1,200 topics".
pub(crate) fn count(number: impl TryInto<i64>, noun: &str) -> String {
    let number = number.try_into().unwrap_or(i64::MAX);
    let ending = if number == 1 { "" } else { "s" };
    format!("{} {noun}{ending}", exact(number))
}

/// A duration in at most two units.
pub(crate) fn duration(ms: impl Into<Option<i64>>) -> String {
    let Some(ms) = ms.into() else {
        return UNKNOWN.to_owned();
    };
    let two_units = |large, large_unit, small, small_unit| match small {
        0 => format!("{large} {large_unit}"),
        _ => format!("{large} {large_unit} {small} {small_unit}"),
    };
    match ms / 1000 {
        _ if ms <= 0 => "0 s".to_owned(),
        0 => "< 1 s".to_owned(),
        s @ ..60 => format!("{s} s"),
        s @ 600..3600 => format!("{} min", s / 60),
        s @ 60..600 => two_units(s / 60, "min", s % 60, "s"),
        s @ 3600..86_400 => two_units(s / 3600, "h", s % 3600 / 60, "min"),
        s => two_units(s / 86_400, "d", s % 86_400 / 3600, "h"),
    }
}

/// How long ago something was, in its largest unit.
pub(crate) fn age(then_ms: i64, now_ms: i64) -> String {
    match now_ms.saturating_sub(then_ms) / 1000 {
        ..1 => "just now".to_owned(),
        s @ ..60 => format!("{s} s ago"),
        s @ ..3600 => format!("{} min ago", s / 60),
        s @ ..86_400 => format!("{} h ago", s / 3600),
        s => format!("{} d ago", s / 86_400),
    }
}

/// A time in UTC by a `strftime` pattern. Clients choose timestamps, so one that is no date stays a
/// number.
pub(crate) fn time(ms: i64, pattern: &str) -> String {
    match Timestamp::from_millisecond(ms) {
        Ok(time) if ms >= 0 => time.strftime(pattern).to_string(),
        _ => ms.to_string(),
    }
}

pub(crate) const DATE_AND_TIME: &str = "%Y-%m-%d %H:%M:%S%.3f";

#[cfg(test)]
mod tests {
    use chronik_client::units::Time;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn sizes_are_shown_as_in_commands() {
        assert_eq!(size(3_440_000_u64), "3.28 MiB");
        let rate = |value| Unit::BytesPerSecond.show(value);
        assert_eq!(rate(0.0), "0 B/s");
        assert_eq!(rate(1023.4), "1023 B/s");
        assert_eq!(rate(1023.6), "1.00 KiB/s");
        assert_eq!(rate(12_345_678.0), "11.77 MiB/s");
    }

    #[test]
    fn other_figures_have_three_digits() {
        assert_eq!(Unit::Count.show(999.4), "999");
        assert_eq!(Unit::Count.show(999.6), "1.00k");
        assert_eq!(Unit::Count.show(12_345_678.0), "12.3M");
        assert_eq!(Unit::PerSecond.show(1234.0), "1.23k/s");
        assert_eq!(Unit::Milliseconds.show(2_500_000.0), "2500 s");
        assert_eq!(Unit::Count.show(None), UNKNOWN);
    }

    #[test]
    fn durations_have_their_two_largest_units() {
        let shown = [0, 250, 59_999, 61_000, 3_600_000, 90_000_000].map(duration);
        assert_eq!(
            shown,
            ["0 s", "< 1 s", "59 s", "1 min 1 s", "1 h", "1 d 1 h"]
        );
    }

    proptest! {
        #[test]
        fn exact_numbers_keep_every_digit(number: i64) {
            prop_assert_eq!(exact(number).replace(',', "").parse(), Ok(number));
        }

        #[test]
        fn a_time_that_is_shown_can_be_typed_in(ms in 0..1_i64 << 42) {
            prop_assert_eq!(time(ms, DATE_AND_TIME).parse().map(Time::ms), Ok(ms));
        }
    }
}
