//! Times, durations and sizes as people type and read them: `2026-12-26T06:00:00Z`, `7d`, `10GiB`.
//!
//! Text that has two plausible meanings is refused, because these values decide which records are
//! skipped or deleted. An error does not repeat the text: the caller knows where it came from.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;
use std::time::Duration;

use jiff::civil::DateTime;
use jiff::tz::Offset;
use jiff::{Span, SpanRelativeTo, Timestamp};

/// As seconds, these are the years 1973 to 5138. As milliseconds they end in 1973.
pub const LIKELY_SECONDS: Range<i64> = 100_000_000..100_000_000_000;
/// The years 2001 to 2286, in milliseconds.
const LIKELY_MS: Range<i64> = 1_000_000_000_000..10_000_000_000_000;
/// Each is 1000 or 1024 times the one before it.
const SIZE_PREFIXES: [&str; 5] = ["K", "M", "G", "T", "P"];

/// Why a text is not a time, a duration or a size.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnitError {
    #[error(
        "must be a time such as 2026-12-26T06:00:00Z, a date, a duration before now such as 1h, or milliseconds since 1970"
    )]
    Time,
    #[error("it looks like {unit} since 1970, but a number means milliseconds; write {meant}")]
    TimeUnit { unit: &'static str, meant: Time },
    #[error("it looks like a date, but a number means milliseconds since 1970; write 2026-12-26")]
    DateWithoutDashes,
    #[error("it is before 1970")]
    BeforeEpoch,
    #[error("must be a duration such as 500ms, 30s, 15m, 1h30m, 7d or 2w")]
    Duration,
    #[error("write the number without a thousands separator, and 1.5s or 1500ms for a fraction")]
    Separator,
    #[error("months and years have no fixed length; write days, such as 30d")]
    CalendarUnit,
    #[error("must be a size such as 4096, 512KiB, 100MB or 10GiB")]
    Size,
    #[error("the unit is ambiguous; write {0}iB for powers of 1024, or {0}B for powers of 1000")]
    AmbiguousSize(&'static str),
    #[error("must be a whole number of {0}")]
    Fraction(&'static str),
}

/// A point in time, not before 1970. It is displayed in RFC 3339, in UTC.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Time(i64);

impl Time {
    pub fn now() -> Self {
        Self(Timestamp::now().as_millisecond())
    }

    /// `None` for a negative number, which stands for "no timestamp" in Kafka's protocol.
    pub fn from_ms(ms: i64) -> Option<Self> {
        (ms >= 0).then_some(Self(ms))
    }

    /// Milliseconds since the Unix epoch.
    pub fn ms(self) -> i64 {
        self.0
    }

    /// The time that is `duration` earlier, or the Unix epoch.
    #[must_use]
    pub fn minus(self, duration: Duration) -> Self {
        let ms = i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
        Self((self.0 - ms).max(0))
    }

    /// Parses RFC 3339, a date or a time without an offset (both in UTC, as in Kafka's tools), a
    /// duration before `now`, `now`, milliseconds since the Unix epoch, or `@SECONDS`.
    pub fn parse(text: &str, now: Self) -> Result<Self, UnitError> {
        let text = text.trim();
        let checked = |ms| Self::from_ms(ms).ok_or(UnitError::BeforeEpoch);
        if text == "now" {
            return Ok(now);
        }
        if let Some(seconds) = text.strip_prefix('@') {
            let ms = seconds
                .parse()
                .ok()
                .and_then(|it: i64| it.checked_mul(1000));
            return checked(ms.ok_or(UnitError::Time)?);
        }
        if let Ok(number) = text.parse() {
            check_milliseconds(number)?;
            return checked(number);
        }
        if let Ok(time) = text.parse::<Timestamp>() {
            return checked(time.as_millisecond());
        }
        // The parser would ignore a time zone in brackets.
        if let (Ok(time), false) = (text.parse::<DateTime>(), text.contains('[')) {
            let time = Offset::UTC.to_timestamp(time);
            return checked(time.map_err(|_| UnitError::Time)?.as_millisecond());
        }
        let ago = text.strip_prefix('-').or(text.strip_suffix(" ago"));
        match parse_duration(ago.unwrap_or(text)) {
            Ok(duration) => Ok(now.minus(duration)),
            Err(UnitError::Duration) => Err(UnitError::Time),
            Err(why) => Err(why),
        }
    }
}

/// Refuses a number that was probably not meant as milliseconds.
fn check_milliseconds(number: i64) -> Result<(), UnitError> {
    let other_unit = |unit, ms| {
        let meant = Time(ms);
        Err(UnitError::TimeUnit { unit, meant })
    };
    if LIKELY_SECONDS.contains(&number) {
        return other_unit("seconds", number * 1000);
    }
    for (unit, per_ms) in [("microseconds", 1000), ("nanoseconds", 1_000_000)] {
        // The largest number is a common way to say "the end".
        if number != i64::MAX && LIKELY_MS.contains(&(number / per_ms)) {
            return other_unit(unit, number / per_ms);
        }
    }
    let digits = number.to_string();
    if matches!(digits.len(), 8 | 12 | 14) && digits.starts_with("20") {
        return Err(UnitError::DateWithoutDashes);
    }
    Ok(())
}

impl FromStr for Time {
    type Err = UnitError;

    fn from_str(text: &str) -> Result<Self, UnitError> {
        Self::parse(text, Self::now())
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match Timestamp::from_millisecond(self.0) {
            Ok(time) => write!(f, "{time}"),
            // RFC 3339 ends with the year 9999.
            Err(_) => write!(f, "{} ms after 1970", self.0),
        }
    }
}

/// Parses `90s`, `1h30m` or `7d`, or ISO 8601 as Kafka's tools take it: `PT1H`. A day has 24 hours.
pub fn parse_duration(text: &str) -> Result<Duration, UnitError> {
    let text = text.trim();
    // The parser would take a sign, and a time of day such as 06:00:00.
    if text.starts_with(['+', '-']) || text.contains(':') {
        return Err(UnitError::Duration);
    }
    let span: Span = text.parse().map_err(|_| UnitError::Duration)?;
    if may_group_thousands(text) {
        return Err(UnitError::Separator);
    }
    if span.get_years() != 0 || span.get_months() != 0 {
        return Err(UnitError::CalendarUnit);
    }
    let signed = span.to_duration(SpanRelativeTo::days_are_24_hours());
    let duration = signed.ok().and_then(|it| Duration::try_from(it).ok());
    duration.ok_or(UnitError::Duration)
}

/// Whether a number is written like `1,440` or `1.440`, which the parser takes for a fraction.
fn may_group_thousands(text: &str) -> bool {
    text.match_indices([',', '.']).any(|(at, _)| {
        let mut whole = text[..at].bytes().rev().take_while(u8::is_ascii_digit);
        let fraction = text[at + 1..].bytes().take_while(u8::is_ascii_digit);
        fraction.count() == 3 && whole.any(|digit| digit != b'0')
    })
}

/// A duration as `parse_duration` takes it, to the millisecond: `7d`, `1h30m`.
pub fn format_duration(duration: Duration) -> String {
    const UNITS: [(&str, u128); 5] = [
        ("d", 86_400_000),
        ("h", 3_600_000),
        ("m", 60_000),
        ("s", 1000),
        ("ms", 1),
    ];
    let mut rest = duration.as_millis();
    let mut parts = Vec::new();
    for (unit, ms) in UNITS {
        if rest >= ms {
            parts.push(format!("{}{unit}", rest / ms));
            rest %= ms;
        }
    }
    if parts.is_empty() {
        return "0s".to_owned();
    }
    parts.concat()
}

/// Parses a number of bytes: `4096`, `100MB` (powers of 1000), `1.5GiB` or `10Gi` (powers of 1024).
pub fn parse_size(text: &str) -> Result<u64, UnitError> {
    let text = text.trim();
    let number_len = text.find(|it: char| !it.is_ascii_digit() && it != '.');
    let (number, unit) = text.split_at(number_len.unwrap_or(text.len()));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let unit = size_unit(unit.trim_start())?;
    // 1.000 is a thousand in many countries.
    if fraction.len() > 2 || (unit == 1 && !fraction.is_empty()) {
        return Err(UnitError::Size);
    }
    let digits: u64 = [whole, fraction]
        .concat()
        .parse()
        .or(Err(UnitError::Size))?;
    let bytes = u128::from(digits) * u128::from(unit) / 10_u128.pow(fraction.len() as u32);
    u64::try_from(bytes).map_err(|_| UnitError::Size)
}

/// The bytes of a unit.
fn size_unit(unit: &str) -> Result<u64, UnitError> {
    let unit = unit.to_ascii_uppercase();
    if unit.is_empty() || unit == "B" {
        return Ok(1);
    }
    for (power, prefix) in (1..).zip(SIZE_PREFIXES) {
        match unit.strip_prefix(prefix) {
            Some("I" | "IB") => return Ok(1024_u64.pow(power)),
            Some("B") => return Ok(1000_u64.pow(power)),
            // The JVM takes 1G for 1024³ bytes, and Kubernetes for 1000³.
            Some("") => return Err(UnitError::AmbiguousSize(prefix)),
            _ => {}
        }
    }
    Err(UnitError::Size)
}

/// The largest power of 1024 that a size reaches: its bytes, and its name.
pub fn binary_unit(bytes: u64) -> (u64, &'static str) {
    const NAMES: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    let power = bytes.checked_ilog(1024).unwrap_or(0);
    (1024_u64.pow(power), NAMES[power as usize])
}

/// The number and the unit of a size, as commands and the console show it.
pub fn size_parts(bytes: u64) -> (String, &'static str) {
    match binary_unit(bytes) {
        (1, name) => (bytes.to_string(), name),
        (unit, name) => (format!("{:.2}", bytes as f64 / unit as f64), name),
    }
}

/// A size: `512 B`, `3.28 MiB`, `10.00 GiB`.
pub fn format_size(bytes: u64) -> String {
    let (number, unit) = size_parts(bytes);
    format!("{number} {unit}")
}

/// The same figure as one word, as it is typed: `512B`, `3.28MiB`, `10GiB`. It is for settings, and for
/// tables in which scripts count on one field.
pub fn compact_size(bytes: u64) -> String {
    let (number, unit) = size_parts(bytes);
    format!("{}{unit}", number.trim_end_matches(".00"))
}

/// What a setting or a quota counts. Kafka's names say it.
#[derive(Debug, Clone, Copy)]
enum SettingUnit {
    /// Its name, and its length in milliseconds.
    Time(&'static str, u64),
    Bytes,
}

impl SettingUnit {
    fn of(name: &str) -> Option<Self> {
        if name.ends_with(".throttled.rate") {
            return Some(Self::Bytes);
        }
        name.rsplit(['.', '_']).find_map(|word| match word {
            "ms" => Some(Self::Time("milliseconds", 1)),
            "seconds" => Some(Self::Time("seconds", 1000)),
            "minutes" => Some(Self::Time("minutes", 60_000)),
            "hours" => Some(Self::Time("hours", 3_600_000)),
            "bytes" | "byte" => Some(Self::Bytes),
            _ => None,
        })
    }
}

/// The value of a setting or a quota as brokers take it: `7d` becomes `604800000` for
/// `retention.ms`. Plain numbers, and the values of other kinds of settings, stay as they are.
pub fn setting_value(name: &str, value: &str) -> Result<String, UnitError> {
    let has_unit = value.trim().parse::<f64>().is_err() && value.contains(char::is_numeric);
    match SettingUnit::of(name).filter(|_| has_unit) {
        None => Ok(value.to_owned()),
        Some(SettingUnit::Bytes) => Ok(parse_size(value)?.to_string()),
        Some(SettingUnit::Time(unit, ms)) => {
            let (nanos, per_unit) = (parse_duration(value)?.as_nanos(), ms as u128 * 1_000_000);
            if nanos % per_unit != 0 {
                return Err(UnitError::Fraction(unit));
            }
            Ok((nanos / per_unit).to_string())
        }
    }
}

/// The value of a setting or a quota with a unit, if it is a positive duration or size.
pub fn readable_setting(name: &str, value: &str) -> Option<String> {
    // The largest number stands for "unlimited".
    let number: u64 = value
        .parse()
        .ok()
        .filter(|it| (1..i64::MAX as u64).contains(it))?;
    Some(match SettingUnit::of(name)? {
        SettingUnit::Bytes => compact_size(number),
        SettingUnit::Time(_, ms) => format_duration(Duration::from_millis(number.checked_mul(ms)?)),
    })
}

#[cfg(test)]
mod tests;
