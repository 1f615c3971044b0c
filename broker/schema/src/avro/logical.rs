//! Avro's logical types, and their readable form in JSON.

use std::ops::Range;

use jiff::civil::{Date, DateTime, Time};
use uuid::Uuid;

use super::{Kind, Type};
use crate::calendar;
use crate::decimal::{self, Decimal};
use crate::error::{Error, Result};
use crate::json::Json;

const DAY_NANOS: i128 = 86_400_000_000_000;
const DURATION_PARTS: [&str; 3] = ["months", "days", "millis"];
/// The years 1979 to 2286, in seconds. No two units have a count in common in this range.
const LIKELY_SECONDS: Range<i128> = 300_000_000..10_000_000_000;
const UNITS: [(&str, i128); 4] = [
    ("seconds", 1_000_000_000),
    ("milliseconds", 1_000_000),
    ("microseconds", 1000),
    ("nanoseconds", 1),
];
/// As days, numbers of six to eight digits are after the year 2243.
const DATE_DIGITS: Range<i64> = 100_000..100_000_000;
/// 9999-12-31, which often stands for "no end".
const LAST_DAY: i64 = 2_932_896;
/// Databases write infinity as a number of days from here on.
const INFINITE_DAYS: i64 = 2_140_000_000;

#[derive(Clone, Copy, Debug)]
pub(super) enum Logical {
    Decimal { precision: usize, scale: usize },
    Uuid,
    Duration,
    Clock(Clock),
}

/// A count of units of time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    form: Form,
    unit_nanos: i128,
}

#[derive(Clone, Copy, Debug)]
enum Form {
    Date,
    Time,
    Timestamp,
    LocalTimestamp,
}

impl Logical {
    /// A logical type that is unknown or invalid is ignored, as the specification demands.
    pub(super) fn of(annotated: &Type) -> Option<Self> {
        let properties = &annotated.properties;
        let clock = |form, unit_nanos| Some(Self::Clock(Clock { form, unit_nanos }));
        match (properties.get("logicalType")?.as_str()?, &annotated.kind) {
            ("decimal", Kind::Bytes | Kind::Fixed(..=decimal::MAX_BYTES)) => {
                let precision = properties.get("precision")?.as_integer()?;
                let scale = properties.get("scale").map_or(Some(0), Json::as_integer)?;
                ((1..=decimal::MAX_DIGITS).contains(&precision) && scale <= precision)
                    .then_some(Self::Decimal { precision, scale })
            }
            ("uuid", Kind::String | Kind::Fixed(16)) => Some(Self::Uuid),
            ("duration", Kind::Fixed(12)) => Some(Self::Duration),
            ("date", Kind::Int) => clock(Form::Date, DAY_NANOS),
            ("time-millis", Kind::Int) => clock(Form::Time, 1_000_000),
            ("time-micros", Kind::Long) => clock(Form::Time, 1000),
            ("timestamp-millis", Kind::Long) => clock(Form::Timestamp, 1_000_000),
            ("timestamp-micros", Kind::Long) => clock(Form::Timestamp, 1000),
            ("timestamp-nanos", Kind::Long) => clock(Form::Timestamp, 1),
            ("local-timestamp-millis", Kind::Long) => clock(Form::LocalTimestamp, 1_000_000),
            ("local-timestamp-micros", Kind::Long) => clock(Form::LocalTimestamp, 1000),
            ("local-timestamp-nanos", Kind::Long) => clock(Form::LocalTimestamp, 1),
            _ => None,
        }
    }

    /// The value of `logicalType`.
    pub(super) fn name(self) -> &'static str {
        let Self::Clock(Clock { form, unit_nanos }) = self else {
            return match self {
                Self::Uuid => "uuid",
                Self::Duration => "duration",
                _ => "decimal",
            };
        };
        match (form, unit_nanos) {
            (Form::Date, _) => "date",
            (Form::Time, 1000) => "time-micros",
            (Form::Time, _) => "time-millis",
            (Form::Timestamp, 1) => "timestamp-nanos",
            (Form::Timestamp, 1000) => "timestamp-micros",
            (Form::Timestamp, _) => "timestamp-millis",
            (Form::LocalTimestamp, 1) => "local-timestamp-nanos",
            (Form::LocalTimestamp, 1000) => "local-timestamp-micros",
            (Form::LocalTimestamp, _) => "local-timestamp-millis",
        }
    }

    /// The readable form of the content of `bytes` or `fixed`, if it has one.
    pub(super) fn read_bytes(self, bytes: &[u8]) -> Option<Json> {
        match self {
            Self::Decimal { scale, .. } => decimal::from_unscaled(bytes, scale).map(Json::Number),
            Self::Uuid => Uuid::from_slice(bytes).ok().map(Json::string),
            Self::Duration => {
                let parts = bytes.as_chunks().0.iter();
                let parts = parts.map(|&part| Json::number(u32::from_le_bytes(part)));
                Some(Json::object(DURATION_PARTS.into_iter().zip(parts)))
            }
            Self::Clock(_) => None,
        }
    }

    /// Whether this is a decimal type, and the bytes are one of its values.
    pub(super) fn is_decimal(self, bytes: &[u8], size: Option<usize>) -> bool {
        let Self::Decimal { precision, .. } = self else {
            return false;
        };
        let fits = |unscaled: String| unscaled.trim_start_matches('-').len() <= precision;
        size.is_none_or(|size| size == bytes.len())
            && decimal::from_unscaled(bytes, 0).is_some_and(fits)
    }

    /// The inverse of [`Self::read_bytes`]. `size` is that of a fixed type.
    pub(super) fn write_bytes(self, value: &Json, size: Option<usize>) -> Result<Vec<u8>> {
        match self {
            Self::Decimal { precision, scale } => {
                let number = value.as_text().and_then(Decimal::parse);
                let bytes = number.and_then(|number| number.to_unscaled(scale, precision));
                let bytes = bytes.ok_or_else(|| {
                    let whole = precision - scale;
                    let quotes = value.as_str().map_or("", |_| " without quotes");
                    value.instead_of(&format!(
                        "a number{quotes} with at most {whole} digits before the point and {scale} after it"
                    ))
                })?;
                let sign = if bytes[0] < 0x80 { 0 } else { 0xff };
                let padding = size.unwrap_or(0).saturating_sub(bytes.len());
                Ok([vec![sign; padding], bytes].concat())
            }
            Self::Uuid => {
                let uuid = value.as_str().and_then(|text| Uuid::try_parse(text).ok());
                Ok(uuid.ok_or_else(|| value.instead_of("a UUID"))?.into())
            }
            Self::Duration | Self::Clock(_) => {
                let part = |key| value.get(key)?.as_integer().map(u32::to_le_bytes);
                let parts: Option<Vec<_>> = DURATION_PARTS.into_iter().map(part).collect();
                let parts = parts.filter(|_| value.as_object().is_some_and(|all| all.len() == 3));
                let expected = || value.instead_of("the integers `months`, `days` and `millis`");
                Ok(parts.ok_or_else(expected)?.concat())
            }
        }
    }
}

impl Clock {
    /// The readable form of a count, unless it is beyond the calendar.
    pub(super) fn read(self, count: i64) -> Option<Json> {
        let nanos = i128::from(count) * self.unit_nanos;
        let civil = calendar::civil(nanos)?;
        match self.form {
            Form::Date => Some(Json::string(civil.date())),
            Form::Time => (0..DAY_NANOS)
                .contains(&nanos)
                .then(|| Json::string(civil.time())),
            Form::Timestamp => Some(Json::String(format!("{civil}Z"))),
            Form::LocalTimestamp => Some(Json::string(civil)),
        }
    }

    /// The inverse of [`Self::read`]. It refuses a text of which a part would be lost.
    pub(super) fn write(self, value: &Json) -> Result<i64> {
        let nanos = value.as_str().and_then(|text| self.nanos(text));
        let nanos = nanos.filter(|nanos| nanos % self.unit_nanos == 0);
        let count = nanos.and_then(|nanos| i64::try_from(nanos / self.unit_nanos).ok());
        count.ok_or_else(|| value.instead_of(&self.example()))
    }

    /// Refuses a count that is more likely the digits of a date, or a time in another unit.
    pub(super) fn check_count(self, count: i64) -> Result<()> {
        let is_digits = match self.form {
            Form::Time => return Ok(()),
            // The largest number is a common way to say "no end".
            _ if count == i64::MAX => return Ok(()),
            Form::Date if count >= INFINITE_DAYS => return Ok(()),
            Form::Date => DATE_DIGITS.contains(&count) && count != LAST_DAY,
            Form::Timestamp | Form::LocalTimestamp => has_digits_of_date(count),
        };
        let is_likely =
            |nanos: i128| LIKELY_SECONDS.contains(&(i128::from(count) * nanos / 1_000_000_000));
        let other_unit = UNITS
            .into_iter()
            .find(|&(_, nanos)| nanos != self.unit_nanos && is_likely(nanos));
        let guess = match other_unit {
            _ if is_digits => "the digits of a date",
            Some((unit, _)) => unit,
            None => return Ok(()),
        };
        let own_unit = UNITS
            .into_iter()
            .find(|&(_, nanos)| nanos == self.unit_nanos);
        Err(Error::invalid(format!(
            "{count} looks like {guess}, but the schema counts {} since 1970; write {} in quotes",
            own_unit.map_or("days", |(unit, _)| unit),
            self.example()
        )))
    }

    fn example(self) -> String {
        let fraction = match self.unit_nanos {
            1 => "123456789",
            1000 => "123456",
            _ => "123",
        };
        match self.form {
            Form::Date => "a date such as 2024-12-31".to_owned(),
            Form::Time => format!("a time such as 23:59:00.{fraction}"),
            Form::Timestamp => format!("a time such as 2024-12-31T23:59:00.{fraction}Z"),
            Form::LocalTimestamp => format!("a time such as 2024-12-31T23:59:00.{fraction}"),
        }
    }

    fn nanos(self, text: &str) -> Option<i128> {
        let civil: DateTime = match (self.form, calendar::parse_instant(text)) {
            (Form::Timestamp, instant) => return instant,
            (_, Some(_)) => return None,
            (Form::Time, _) if text.contains(['-', '+']) => return None,
            (Form::Time, _) => Date::constant(1970, 1, 1).to_datetime(text.parse::<Time>().ok()?),
            (Form::Date | Form::LocalTimestamp, _) => text.parse().ok()?,
        };
        Some(calendar::nanos(civil))
    }
}

/// Whether a number reads as `YYYYMMDD` or `YYYYMMDDhhmmss` in the years 1900 to 2099.
fn has_digits_of_date(number: i64) -> bool {
    let is_date = |it: i64| {
        (1900..2100).contains(&(it / 10_000))
            && Date::new(
                (it / 10_000) as i16,
                (it / 100 % 100) as i8,
                (it % 100) as i8,
            )
            .is_ok()
    };
    is_date(number) || is_date(number / 1_000_000)
}
