//! Parses YAML without changing a value. A setting's own type decides what its text means, so the rack `1.10`
//! or the password `0x1F` must not become a number on the way.

use std::fmt;

use serde::Deserialize as _;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_yaml::Value;

/// Parses a document. Values that look like numbers or booleans are strings, as they are written.
pub(super) fn parse(text: &str) -> Result<Value, serde_yaml::Error> {
    let mut document = serde_yaml::from_str(text)?;
    // The parser keeps a scalar's text only if it is asked for a string, which needs the shape first.
    if matches!(document, Value::Mapping(_)) {
        Verbatim(&mut document).deserialize(serde_yaml::Deserializer::from_str(text))?;
    }
    Ok(document)
}

/// Reads the same value again, and replaces its numbers and booleans.
struct Verbatim<'a>(&'a mut Value);

impl<'de> DeserializeSeed<'de> for Verbatim<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        match self.0 {
            Value::Bool(_) | Value::Number(_) => {
                *self.0 = Value::String(String::deserialize(parser)?);
                Ok(())
            }
            Value::Sequence(_) | Value::Mapping(_) => parser.deserialize_any(self),
            Value::Null | Value::String(_) | Value::Tagged(_) => {
                IgnoredAny::deserialize(parser).map(drop)
            }
        }
    }
}

impl<'de> Visitor<'de> for Verbatim<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list or a map")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        for item in self.0.as_sequence_mut().into_iter().flatten() {
            items.next_element_seed(Verbatim(item))?;
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        for (_, value) in self.0.as_mapping_mut().into_iter().flatten() {
            entries.next_key::<IgnoredAny>()?;
            entries.next_value_seed(Verbatim(value))?;
        }
        Ok(())
    }
}
