//! What a schema says that a number or some bytes stand for. The types of a reader and a writer can match
//! while this differs. The reader then gets another value without an error, such as 0.1250 for 12.50.

use std::fmt;

use crate::json::Json;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Meaning {
    Decimal {
        scale: i64,
        precision: Option<i64>,
    },
    /// Any other logical type, by its name in Avro or in Avro's manner.
    Other(&'static str),
}

const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";
pub(crate) const BIG_DECIMAL: Meaning = Meaning::Other("big-decimal");

/// The logical types of Kafka Connect and of Debezium that count units of time.
const CONNECT_TIMES: [(&str, &str); 13] = [
    ("org.apache.kafka.connect.data.Date", "date"),
    ("org.apache.kafka.connect.data.Time", "time-millis"),
    (
        "org.apache.kafka.connect.data.Timestamp",
        "timestamp-millis",
    ),
    ("io.debezium.time.Date", "date"),
    ("io.debezium.time.Year", "year"),
    ("io.debezium.time.Time", "time-millis"),
    ("io.debezium.time.MicroTime", "time-micros"),
    ("io.debezium.time.NanoTime", "time-nanos"),
    ("io.debezium.time.Timestamp", "timestamp-millis"),
    ("io.debezium.time.MicroTimestamp", "timestamp-micros"),
    ("io.debezium.time.NanoTimestamp", "timestamp-nanos"),
    ("io.debezium.time.MicroDuration", "duration-micros"),
    ("io.debezium.time.NanoDuration", "duration-nanos"),
];

impl Meaning {
    /// Of a logical type of Kafka Connect, by its name and the schema's `connect.parameters`.
    pub(crate) fn of_connect(name: &str, parameters: Option<&Json>) -> Option<Self> {
        if name != DECIMAL {
            let known = CONNECT_TIMES.iter().find(|(known, _)| *known == name);
            return known.map(|(_, logical)| Self::Other(logical));
        }
        let number = |key| parameters?.get(key)?.as_text()?.parse().ok();
        Some(Self::Decimal {
            scale: number("scale")?,
            precision: number("connect.decimal.precision"),
        })
    }

    /// Whether its bytes are nothing like those of its text or of any other type.
    pub(crate) fn is_decimal(self) -> bool {
        matches!(self, Self::Decimal { .. }) || self == BIG_DECIMAL
    }

    /// Why a reader with this meaning does not get the values of a writer with that one.
    pub(crate) fn conflict(self, written: Self) -> Option<String> {
        match (self, written) {
            (
                Self::Decimal { scale, precision },
                Self::Decimal {
                    scale: old,
                    precision: digits,
                },
            ) if scale == old => {
                let (read, written) = precision
                    .zip(digits)
                    .filter(|(read, written)| read < written)?;
                Some(format!(
                    "the reader's decimal has {read} digits, the writer's {written}"
                ))
            }
            _ => (self != written).then(|| changed(self, written)),
        }
    }
}

pub(crate) fn changed(read: impl fmt::Display, written: impl fmt::Display) -> String {
    format!("the values change their meaning: the reader has {read}, the writer {written}")
}

impl fmt::Display for Meaning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Decimal { scale, .. } => write!(f, "a decimal with scale {scale}"),
            Self::Other(name) => f.write_str(name),
        }
    }
}
