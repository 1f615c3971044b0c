//! The definition of a Kafka setting, as in Kafka's `ConfigDef`: its name, type, default and valid
//! values, and whether it can change while the broker runs.

use std::fmt;

use super::connection_overrides::parse_connection_overrides;
use super::offset_reset::OffsetReset;
use super::value::{ConfigType, ConfigValue};

/// The values that a setting accepts, besides being of its type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Validator {
    Any,
    AtLeast(i64),
    /// A range that includes both ends.
    Between(i64, i64),
    /// One of these texts. For a list, every item must be one of them.
    OneOf(&'static [&'static str]),
    OneOfIgnoringCase(&'static [&'static str]),
    /// 1 to 9, or -1 for the default level.
    GzipLevel,
    NonEmpty,
    /// `*`, or a list of `partition:broker`.
    ThrottledReplicas,
    /// A list of `host:count`.
    ConnectionOverrides,
    /// `latest`, `earliest`, or `by_duration:` with an ISO 8601 duration.
    ShareOffsetReset,
}

impl Validator {
    /// Checks a value. The error says what is allowed.
    pub fn check(self, value: &ConfigValue) -> Result<(), String> {
        let accepted = match self {
            Self::Any => true,
            Self::AtLeast(minimum) => compare(value, minimum).is_none_or(std::cmp::Ordering::is_ge),
            Self::Between(minimum, maximum) => {
                compare(value, minimum).is_none_or(std::cmp::Ordering::is_ge)
                    && compare(value, maximum).is_none_or(std::cmp::Ordering::is_le)
            }
            Self::OneOf(allowed) => match value {
                ConfigValue::List(items) => {
                    items.iter().all(|item| allowed.contains(&item.as_str()))
                }
                other => allowed.contains(&other.to_string().as_str()),
            },
            Self::OneOfIgnoringCase(allowed) => {
                let text = value.to_string();
                allowed
                    .iter()
                    .any(|option| option.eq_ignore_ascii_case(&text))
            }
            Self::GzipLevel => value
                .as_integer()
                .is_some_and(|level| level == -1 || (1..=9).contains(&level)),
            Self::NonEmpty => !value.to_string().is_empty(),
            Self::ThrottledReplicas => throttled_replicas(value),
            Self::ConnectionOverrides => parse_connection_overrides(&value.to_string()).is_some(),
            Self::ShareOffsetReset => OffsetReset::parse(&value.to_string()).is_some(),
        };
        if accepted {
            Ok(())
        } else {
            Err(format!("must be {self}"))
        }
    }
}

impl fmt::Display for Validator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any => f.write_str("anything"),
            Self::AtLeast(minimum) => write!(f, "at least {minimum}"),
            Self::Between(minimum, maximum) => write!(f, "between {minimum} and {maximum}"),
            Self::OneOf(allowed) | Self::OneOfIgnoringCase(allowed) => {
                write!(f, "one of {}", allowed.join(", "))
            }
            Self::GzipLevel => f.write_str("between 1 and 9, or -1"),
            Self::NonEmpty => f.write_str("non-empty"),
            Self::ThrottledReplicas => f.write_str("* or a list of partition:broker"),
            Self::ConnectionOverrides => f.write_str("a list of host:count"),
            Self::ShareOffsetReset => f.write_str("latest, earliest or by_duration:PnDTnHnMn.nS"),
        }
    }
}

fn compare(value: &ConfigValue, bound: i64) -> Option<std::cmp::Ordering> {
    match value {
        ConfigValue::Double(number) => number.partial_cmp(&(bound as f64)),
        other => other.as_integer().map(|number| number.cmp(&bound)),
    }
}

fn throttled_replicas(value: &ConfigValue) -> bool {
    let ConfigValue::List(items) = value else {
        return false;
    };
    if items.iter().map(String::as_str).eq(["*"]) {
        return true;
    }
    items.iter().all(|item| {
        let number =
            |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        item.split_once(':')
            .is_some_and(|(partition, broker)| number(partition) && number(broker))
    })
}

/// Whether a broker setting can change while the broker runs. These are the update modes of Kafka's
/// documentation (KIP-226).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UpdateMode {
    /// Only set at start.
    ReadOnly,
    /// Can be changed for one broker.
    PerBroker,
    /// Can be changed for one broker, and as the default of all brokers.
    ClusterWide,
}

/// The definition of a setting, as in Kafka's `ConfigKey`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ConfigDefinition {
    pub name: &'static str,
    pub kind: ConfigType,
    /// `None` is Kafka's null.
    pub default: Option<&'static str>,
    pub validator: Validator,
    pub update_mode: UpdateMode,
    /// Empty if the setting has no effect in Chronik.
    pub documentation: &'static str,
}

/// A value that a setting does not accept. The text is that of Kafka's `ConfigException`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("Invalid value {shown} for configuration {name}: {reason}")]
pub struct InvalidValue {
    pub name: &'static str,
    /// The value, or a placeholder if it is a secret.
    pub shown: String,
    pub reason: String,
}

impl ConfigDefinition {
    /// Returns whether the value is a secret.
    pub const fn sensitive(&self) -> bool {
        matches!(self.kind, ConfigType::Password)
    }

    /// Whether Apache Kafka lacks this setting.
    pub(crate) fn is_own(&self) -> bool {
        self.name.starts_with("chronik.") || self.name.starts_with("confluent.")
    }

    /// Returns whether the setting does anything in Chronik. Settings without an effect are
    /// accepted, so that configurations and tools made for Kafka work.
    pub const fn has_effect(&self) -> bool {
        !self.documentation.is_empty()
    }

    /// Like [`Self::has_effect`], for a value that is set dynamically. The types of stores
    /// can be set that way, as in release 0.2, but listeners read their settings only at the start.
    pub fn has_dynamic_effect(&self) -> bool {
        self.has_effect() && !self.name.starts_with("ssl.")
    }

    /// Parses a value and validates it.
    pub fn parse(&self, text: &str) -> Result<ConfigValue, InvalidValue> {
        let refuse = |reason: String| InvalidValue {
            name: self.name,
            shown: if self.sensitive() {
                "[hidden]".to_owned()
            } else {
                text.to_owned()
            },
            reason,
        };
        let mut value = self
            .kind
            .parse(text)
            .ok_or_else(|| refuse(format!("must be {}", self.kind.expected())))?;
        self.validator.check(&value).map_err(refuse)?;
        if let (ConfigValue::List(items), Validator::OneOf(_)) = (&mut value, self.validator) {
            // Repeated items count once.
            let mut seen = std::collections::HashSet::new();
            items.retain(|item| seen.insert(item.clone()));
        }
        Ok(value)
    }

    pub fn default_value(&self) -> Option<ConfigValue> {
        self.default.map(|text| {
            self.kind
                .parse(text)
                .expect("the table's defaults parse because a test parses them")
        })
    }
}

/// Declares settings that have an effect in Chronik: a struct with a typed field for each setting,
/// and the table of their definitions.
macro_rules! settings {
    (
        $(#[$meta:meta])*
        $set:ident, $table:ident {
            $($field:ident: $type:ty = $kind:ident $name:literal, $default:expr, $validator:expr, $update_mode:ident,
                $doc:literal;)*
        }
    ) => {
        $(#[$meta])*
        #[derive(Debug, Clone, PartialEq)]
        pub struct $set {
            $(#[doc = concat!("`", $name, "`: ", $doc)] pub $field: $type,)*
        }

        impl $set {
            /// Builds the struct from a function that returns the effective value of each setting.
            pub(super) fn read(value: impl Fn(&'static str) -> Option<$crate::ConfigValue>) -> Self {
                Self { $($field: $crate::value::FromConfigValue::from_value(value($name)),)* }
            }
        }

        const $table: &[$crate::ConfigDefinition] = &[
            $($crate::ConfigDefinition {
                name: $name,
                kind: $crate::ConfigType::$kind,
                default: $default,
                validator: $validator,
                update_mode: $crate::definition::UpdateMode::$update_mode,
                documentation: $doc,
            },)*
        ];
    };
}
pub(super) use settings;

/// Declares the table of settings that Kafka has and that have no effect in Chronik.
macro_rules! settings_without_effect {
    ($($kind:ident $name:literal, $default:expr, $validator:expr, $update_mode:ident;)*) => {
        &[$($crate::ConfigDefinition {
            name: $name,
            kind: $crate::ConfigType::$kind,
            default: $default,
            validator: $validator,
            update_mode: $crate::definition::UpdateMode::$update_mode,
            documentation: "",
        },)*]
    };
}
pub(super) use settings_without_effect;

/// Merges tables into one that is sorted by name.
pub(super) fn sorted(tables: &[&[ConfigDefinition]]) -> Vec<ConfigDefinition> {
    let mut all = tables.concat();
    all.sort_by_key(|definition| definition.name);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validators() {
        for (validator, kind, good, bad) in [
            (Validator::AtLeast(0), ConfigType::Int, "0", "-1"),
            (Validator::Between(0, 1), ConfigType::Double, "1", "1.01"),
            (
                Validator::OneOf(&["compact", "delete"]),
                ConfigType::List,
                "delete,compact",
                "delete,",
            ),
            (
                Validator::OneOf(&["compact", "delete"]),
                ConfigType::List,
                "compact",
                "compact,erase",
            ),
            (
                Validator::OneOfIgnoringCase(&["DISABLED"]),
                ConfigType::String,
                "disabled",
                "off",
            ),
            (Validator::GzipLevel, ConfigType::Int, "-1", "0"),
            (Validator::NonEmpty, ConfigType::String, "x", ""),
            (
                Validator::ThrottledReplicas,
                ConfigType::List,
                "0:1,2:3",
                "0:a",
            ),
            (Validator::ThrottledReplicas, ConfigType::List, "*", "*,1:1"),
            (
                Validator::ShareOffsetReset,
                ConfigType::String,
                "by_duration:PT1H",
                "soon",
            ),
        ] {
            let check =
                |text: &str| validator.check(&kind.parse(text).expect("the text is of the type"));
            assert_eq!(check(good), Ok(()), "{good} is {validator}");
            assert!(check(bad).is_err(), "{bad} is not {validator}");
        }
    }
}
