//! The properties of a client, from a file for Kafka's tools or for librdkafka.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::io::properties::{self, Property};

use super::PropertyError;

/// Only librdkafka has these. Its files have no escapes.
const OF_LIBRDKAFKA: [&str; 8] = [
    "sasl.username",
    "sasl.password",
    "sasl.oauthbearer.client.id",
    "sasl.oauthbearer.client.secret",
    "ssl.ca.location",
    "ssl.certificate.location",
    "ssl.key.location",
    "https.ca.location",
];
/// How the names of the properties begin that decide how a client connects.
const IMPORTANT: [&str; 4] = ["security.", "ssl.", "sasl.", "bootstrap."];

/// Settings by name. There is no `Debug`, because values may be secret.
#[derive(Default)]
pub struct Properties {
    values: BTreeMap<String, String>,
    /// The names of those whose backslashes were taken as escapes.
    escaped: BTreeSet<String>,
}

impl Properties {
    /// Reads a file's content, in Java's format and any of its encodings. Of two lines with the same
    /// name the last one counts.
    pub fn parse(bytes: &[u8]) -> Result<Self, PropertyError> {
        let invalid = |why: properties::SyntaxError| PropertyError(why.to_string());
        let mut parsed = Self::default();
        for property in properties::parse(&properties::decode(bytes)).map_err(invalid)? {
            check_name(&property)?;
            let value = if is_literal(&property) {
                property.escaped_value.clone()
            } else {
                property.value().map_err(invalid)?
            };
            parsed.escaped.remove(&property.name);
            if property.is_continued || value != property.escaped_value {
                parsed.escaped.insert(property.name.clone());
            }
            parsed.values.insert(property.name, value);
        }
        Ok(parsed)
    }

    /// The value without blanks around it, as Kafka takes it. `None` if it is missing or empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.get_even_if_empty(name)
            .filter(|value| !value.is_empty())
    }

    /// The files and folders with certificates and keys that the properties name.
    pub fn files(&self) -> impl Iterator<Item = &str> {
        let names = self.values.keys().filter(|it| it.ends_with(".location"));
        names.filter_map(|name| self.get(name))
    }

    pub(super) fn get_even_if_empty(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(|value| value.trim())
    }

    /// The first of these names that has a value, and its value.
    pub(super) fn first<'a>(&self, names: &[&'a str]) -> Option<(&'a str, &str)> {
        names.iter().find_map(|name| Some((*name, self.get(name)?)))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.values.iter().map(|(name, value)| (&**name, &**value))
    }

    /// The end of an error about one of these passwords. Empty unless it has lost a backslash.
    pub(super) fn note_on_escapes(&self, names: &[&str]) -> String {
        let escaped = names.iter().find(|name| self.escaped.contains(**name));
        escaped.map_or_else(String::new, |name| {
            format!("; a backslash in {name} was read as an escape, as in Java: write each as \\\\")
        })
    }

    /// Refuses values that Java's clients get from a config provider, such as `${env:PASSWORD}`.
    pub(super) fn check_no_placeholders(&self) -> Result<(), PropertyError> {
        let is_placeholder = |(name, value): &(&str, &str)| {
            (name.starts_with("ssl.") || name.starts_with("sasl.")) && value.contains("${")
        };
        match self
            .get("config.providers")
            .and(self.iter().find(is_placeholder))
        {
            Some((name, _)) => Err(PropertyError::new(
                name,
                "config.providers are not supported; write the value itself",
            )),
            None => Ok(()),
        }
    }
}

impl FromIterator<(String, String)> for Properties {
    fn from_iter<T: IntoIterator<Item = (String, String)>>(values: T) -> Self {
        Self {
            values: values.into_iter().collect(),
            escaped: BTreeSet::new(),
        }
    }
}

/// Whether a value is librdkafka's, with a backslash that stands for itself. It does not if all of them
/// are escapes that people and Java write, because such files are in use too.
fn is_literal(property: &Property) -> bool {
    let without_pairs = property.escaped_value.replace("\\\\", "");
    let mut after_backslashes = without_pairs.split('\\').skip(1);
    OF_LIBRDKAFKA.contains(&property.name.as_str())
        && (property.value().is_err()
            || after_backslashes.any(|it| !it.starts_with(['=', ':', '#', '!', ' ', 'u'])))
}

/// Unknown properties are ignored. But one with quotes or an invisible character in its name would
/// leave the client without its TLS or its login.
fn check_name(property: &Property) -> Result<(), PropertyError> {
    let is_visible = |it: &char| it.is_ascii_alphanumeric() || *it == '.';
    let name: String = property.name.chars().filter(is_visible).collect();
    if property.has_plain_name() || !IMPORTANT.iter().any(|it| name.starts_with(it)) {
        return Ok(());
    }
    Err(PropertyError(format!(
        "line {} is not NAME=VALUE: its name has quotes, or another character that no name has, which may be \
         invisible",
        property.line
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backslash_stays_in_the_values_of_librdkafka() {
        for (name, written, value) in [
            ("sasl.password", r"a\b", r"a\b"),
            ("sasl.password", r"a\t\\b", r"a\t\\b"),
            ("sasl.username", r"CORP\ursula", r"CORP\ursula"),
            ("sasl.password", r"a\\b\=\u00e4", r"a\b=ä"),
            ("ssl.key.password", r"a\b", "ab"),
        ] {
            let text = format!("{name}=first\\\\\n{name}={written}");
            let properties = Properties::parse(text.as_bytes()).unwrap();
            assert_eq!(properties.get(name), Some(value));
            let note = properties.note_on_escapes(&[name]);
            assert_eq!(note.contains(name), written != value, "{written}");
        }
    }

    #[test]
    fn a_damaged_name_is_not_ignored() {
        for line in [
            "\u{a0}security.protocol=SSL",
            "\"ssl.key.location\"=k",
            "sasl.mechanism\u{200b}=PLAIN",
        ] {
            let error = Properties::parse(format!("[section]\n{line}").as_bytes()).err();
            assert!(error.unwrap().0.starts_with("line 2 "), "{line}");
        }
    }
}
