//! The types and values of settings. They are parsed and written as Kafka does it in Java.

use std::fmt;

/// The type of a setting, as in Kafka's `ConfigDef.Type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigType {
    Boolean,
    String,
    /// 32 bits.
    Int,
    /// 16 bits.
    Short,
    /// 64 bits.
    Long,
    Double,
    /// Texts, separated by commas.
    List,
    /// The name of a Java class. Chronik treats it as text.
    Class,
    /// A text that is never shown.
    Password,
}

impl ConfigType {
    /// The number of this type in DescribeConfigs responses (KIP-569).
    pub const fn wire(self) -> i8 {
        match self {
            Self::Boolean => 1,
            Self::String => 2,
            Self::Int => 3,
            Self::Short => 4,
            Self::Long => 5,
            Self::Double => 6,
            Self::List => 7,
            Self::Class => 8,
            Self::Password => 9,
        }
    }

    /// Describes the accepted values, to complete the sentence "the value must be …".
    pub const fn expected(self) -> &'static str {
        match self {
            Self::Boolean => "true or false",
            Self::Short => "a whole number from -32768 to 32767",
            Self::Int => "a whole number from -2147483648 to 2147483647",
            Self::Long => "a whole number from -9223372036854775808 to 9223372036854775807",
            Self::Double => "a number",
            Self::String | Self::Class | Self::Password => "a text",
            Self::List => "a list, separated by commas",
        }
    }

    /// The name of this type in the documentation.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Boolean => "boolean",
            Self::String => "string",
            Self::Int => "int",
            Self::Short => "short",
            Self::Long => "long",
            Self::Double => "double",
            Self::List => "list",
            Self::Class => "class",
            Self::Password => "password",
        }
    }

    /// Parses a value as Kafka does. White space around it, and around the items of a list, is
    /// ignored.
    pub fn parse(self, text: &str) -> Option<ConfigValue> {
        let text = text.trim();
        Some(match self {
            Self::Boolean if text.eq_ignore_ascii_case("true") => ConfigValue::Boolean(true),
            Self::Boolean if text.eq_ignore_ascii_case("false") => ConfigValue::Boolean(false),
            Self::Boolean => return None,
            Self::Short => ConfigValue::Short(text.parse().ok()?),
            Self::Int => ConfigValue::Int(text.parse().ok()?),
            Self::Long => ConfigValue::Long(text.parse().ok()?),
            Self::Double => {
                ConfigValue::Double(text.parse().ok().filter(|number: &f64| !number.is_nan())?)
            }
            Self::List if text.is_empty() => ConfigValue::List(Vec::new()),
            Self::List => {
                ConfigValue::List(text.split(',').map(|item| item.trim().to_owned()).collect())
            }
            Self::String | Self::Class | Self::Password => ConfigValue::Text(text.to_owned()),
        })
    }
}

/// The parsed value of a setting.
#[derive(Debug, Clone, PartialEq)]
pub enum ConfigValue {
    Boolean(bool),
    Short(i16),
    Int(i32),
    Long(i64),
    Double(f64),
    /// The value of a string, class or password.
    Text(String),
    List(Vec<String>),
}

impl ConfigValue {
    /// Returns the number if the value is a short, int or long.
    pub fn as_integer(&self) -> Option<i64> {
        match self {
            Self::Short(number) => Some(i64::from(*number)),
            Self::Int(number) => Some(i64::from(*number)),
            Self::Long(number) => Some(*number),
            _ => None,
        }
    }
}

/// The canonical text of the value, as in DescribeConfigs responses. Parsing it returns the same
/// value.
impl fmt::Display for ConfigValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Boolean(flag) => flag.fmt(f),
            Self::Short(number) => number.fmt(f),
            Self::Int(number) => number.fmt(f),
            Self::Long(number) => number.fmt(f),
            Self::Double(number) => f.write_str(&java_double(*number)),
            Self::Text(text) => f.write_str(text),
            Self::List(items) => f.write_str(&items.join(",")),
        }
    }
}

/// Formats a number like Java's `Double.toString`: with an exponent outside of 10⁻³ to 10⁷, and
/// always with a fraction.
fn java_double(number: f64) -> String {
    let size = number.abs();
    if number.is_infinite() {
        return if number > 0.0 {
            "Infinity"
        } else {
            "-Infinity"
        }
        .to_owned();
    }
    if number == 0.0 || (1e-3..1e7).contains(&size) {
        return format!("{number:?}");
    }
    let text = format!("{number:E}");
    match text.split_once('E') {
        Some((mantissa, exponent)) if !mantissa.contains('.') => format!("{mantissa}.0E{exponent}"),
        _ => text,
    }
}

/// Converts the value of a setting to the type of its field. The types in the `settings!` tables
/// match because a test reads all settings.
pub(super) trait FromConfigValue {
    fn from_value(value: Option<ConfigValue>) -> Self;
}

macro_rules! from_value {
    ($($type:ty = $($variant:ident)|+;)*) => {$(
        impl FromConfigValue for $type {
            fn from_value(value: Option<ConfigValue>) -> Self {
                match value {
                    $(Some(ConfigValue::$variant(value)))|+ => value,
                    other => unreachable!("a setting with a field of type {} has the value {other:?}", stringify!($type)),
                }
            }
        }
    )*};
}
from_value! {
    bool = Boolean;
    i16 = Short;
    i32 = Int;
    i64 = Long;
    f64 = Double;
    String = Text;
    Vec<String> = List;
}

impl<T: FromConfigValue> FromConfigValue for Option<T> {
    fn from_value(value: Option<ConfigValue>) -> Self {
        value.map(|value| T::from_value(Some(value)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_parse_as_java_does() {
        let parsed = |kind: ConfigType, text: &str| kind.parse(text).map(|value| value.to_string());
        for (kind, text, expected) in [
            (ConfigType::Boolean, " TRUE ", Some("true")),
            (ConfigType::Boolean, "yes", None),
            (ConfigType::Int, "+5", Some("5")),
            (ConfigType::Int, "2147483648", None),
            (ConfigType::Int, "1.5", None),
            (ConfigType::Short, "32768", None),
            (
                ConfigType::Long,
                "-9223372036854775808",
                Some("-9223372036854775808"),
            ),
            (ConfigType::Double, "0.50", Some("0.5")),
            (ConfigType::Double, "1e10", Some("1.0E10")),
            (
                ConfigType::Double,
                "1.7976931348623157E308",
                Some("1.7976931348623157E308"),
            ),
            (ConfigType::Double, "NaN", None),
            (ConfigType::List, " a , b", Some("a,b")),
            (ConfigType::List, "", Some("")),
            (ConfigType::String, " x ", Some("x")),
        ] {
            assert_eq!(parsed(kind, text).as_deref(), expected, "{kind:?} {text:?}");
        }
    }

    proptest::proptest! {
        #[test]
        fn canonical_text_parses_back(number: f64, long: i64, items in proptest::collection::vec("[a-z]{1,5}", 0..4)) {
            for value in [ConfigValue::Double(number), ConfigValue::Long(long), ConfigValue::List(items)] {
                let kind = match value { ConfigValue::Double(_) => ConfigType::Double, ConfigValue::Long(_) => ConfigType::Long, _ => ConfigType::List };
                if number.is_finite() {
                    proptest::prop_assert_eq!(kind.parse(&value.to_string()), Some(value));
                }
            }
        }
    }
}
