//! Reads Java's properties format, as `java.util.Properties` defines it.

use std::collections::BTreeMap;
use std::str::Chars;

use chronik_base::io::text::decode_text;
use chronik_base::security::jaas::unescaped;

use super::PropertyError;

const BLANKS: [char; 3] = [' ', '\t', '\x0c'];

/// Settings by name. There is no `Debug`, because values may be secret.
#[derive(Default)]
pub struct Properties(BTreeMap<String, String>);

impl Properties {
    /// Reads a file's content. It may have a byte-order mark. If it is not UTF-8, it is ISO 8859-1,
    /// as Java writes it. Of two lines with the same name the last one counts.
    pub fn parse(bytes: &[u8]) -> Result<Self, PropertyError> {
        let text =
            decode_text(bytes).unwrap_or_else(|_| bytes.iter().copied().map(char::from).collect());
        let text = text.replace("\r\n", "\n");
        let mut lines = text
            .split(['\n', '\r'])
            .map(|line| line.trim_start_matches(BLANKS))
            .zip(1..);
        let mut values = BTreeMap::new();
        while let Some((first, number)) = lines.next() {
            if first.is_empty() || first.starts_with(['#', '!']) {
                continue;
            }
            let (mut line, mut part) = (String::new(), first);
            while let Some(start) = without_continuation(part) {
                line.push_str(start);
                part = lines.next().map_or("", |(next, _)| next);
            }
            line.push_str(part);
            let (name, value) = split(&line);
            let (name, value) = unescape(name).zip(unescape(value)).ok_or_else(|| {
                PropertyError(format!(
                    "line {number}: \\u is not followed by the four hexadecimal digits of a character; write a backslash as \\\\"
                ))
            })?;
            values.insert(name, value);
        }
        Ok(Self(values))
    }

    /// The value without blanks around it, as Kafka takes it. `None` if it is missing or empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.get_even_if_empty(name)
            .filter(|value| !value.is_empty())
    }

    pub(super) fn get_even_if_empty(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.trim())
    }

    /// The first of these names that has a value, and its value.
    pub(super) fn first<'a>(&self, names: &[&'a str]) -> Option<(&'a str, &str)> {
        names.iter().find_map(|name| Some((*name, self.get(name)?)))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (&**name, &**value))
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
        Self(values.into_iter().collect())
    }
}

/// The line without its last backslash, if that continues it on the next line.
fn without_continuation(line: &str) -> Option<&str> {
    let backslashes = line.bytes().rev().take_while(|byte| *byte == b'\\').count();
    line.strip_suffix('\\').filter(|_| backslashes % 2 == 1)
}

/// Splits a line at the first `=`, `:` or blank that is not escaped.
fn split(line: &str) -> (&str, &str) {
    let mut is_escaped = false;
    let end = line.find(|character: char| {
        let ends = !is_escaped && (['=', ':'].contains(&character) || BLANKS.contains(&character));
        is_escaped = !is_escaped && character == '\\';
        ends
    });
    let (name, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start_matches(BLANKS);
    let value = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (name, value.trim_start_matches(BLANKS))
}

/// `None` if a `\u` is malformed. It stands for a UTF-16 unit, so a character may need two.
fn unescape(text: &str) -> Option<String> {
    let mut units = Vec::with_capacity(text.len());
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        let character = match character {
            '\\' => match characters.next()? {
                'u' => {
                    units.push(hexadecimal_unit(&mut characters)?);
                    continue;
                }
                escaped => unescaped(escaped),
            },
            other => other,
        };
        units.extend_from_slice(character.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).ok()
}

fn hexadecimal_unit(characters: &mut Chars<'_>) -> Option<u16> {
    (0..4).try_fold(0, |unit, _| {
        Some((unit << 4) | characters.next()?.to_digit(16)? as u16)
    })
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use proptest::prelude::*;

    use super::*;

    fn parse(bytes: &[u8]) -> Vec<(String, String)> {
        Properties::parse(bytes).unwrap().0.into_iter().collect()
    }

    #[test]
    fn a_line_is_read_as_java_reads_it() {
        for (text, name, value) in [
            ("a=b=c", "a", "b=c"),
            ("  a : b", "a", "b"),
            ("a\tb c", "a", "b c"),
            ("a", "a", ""),
            ("a = = b", "a", "= b"),
            ("a\\=\\ b=c", "a= b", "c"),
            ("a=1\na=2\n\n", "a", "2"),
            ("# x=y \\\n! z\r\na=b # c", "a", "b # c"),
            ("a=b \\\r\n    c\\\r  #d", "a", "b c#d"),
            ("a=b\\\\\n", "a", "b\\"),
            ("a=b\\", "a", "b"),
            ("a=\\t\\n\\q\\u00e4\\uD83D\\uDE00", "a", "\t\nqä😀"),
        ] {
            assert_eq!(
                parse(text.as_bytes()),
                [(name.to_owned(), value.to_owned())],
                "{text:?}"
            );
        }
    }

    #[test]
    fn the_encoding_does_not_matter() {
        let utf16: Vec<u8> = "\u{feff}a=ä\r\n"
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        for bytes in [
            "a=ä".as_bytes(),
            "\u{feff}a=ä\r\n".as_bytes(),
            b"a=\xe4",
            &utf16,
        ] {
            assert_eq!(
                parse(bytes),
                [("a".to_owned(), "ä".to_owned())],
                "{bytes:?}"
            );
        }
    }

    proptest! {
        #[test]
        fn escaped_text_is_read_back(name in ".+", value in "(?s).*") {
            let escape = |text: &str| text.encode_utf16().fold(String::new(), |mut out, unit| {
                write!(out, "\\u{unit:04x}").unwrap();
                out
            });
            let text = format!("{} = \\\r\n  {}", escape(&name), escape(&value));
            prop_assert_eq!(parse(text.as_bytes()), [(name, value)]);
        }

        #[test]
        fn any_text_gives_properties_or_the_number_of_a_line(text in "[a=: \\\\u0ä#\r\n]{0,30}") {
            let error = Properties::parse(text.as_bytes()).err();
            prop_assert!(error.is_none_or(|error| error.0.starts_with("line ")));
        }
    }
}
