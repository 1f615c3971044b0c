//! Reads Java's properties format, as `java.util.Properties` defines it.

use std::str::Chars;

use super::text::decode_text;

const BLANKS: [char; 3] = [' ', '\t', '\x0c'];

/// Why a file is not in the properties format. The text never quotes the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SyntaxError {
    #[error(
        "line {0}: \\u is not followed by the four hexadecimal digits of a character; write a backslash as \\\\"
    )]
    Escape(usize),
    #[error(
        "line {0} has a zero byte, so the file is binary, or UTF-16 without a byte-order mark; save it as UTF-8"
    )]
    ZeroByte(usize),
}

/// A name with its value. There is no `Debug`, because the value may be secret.
pub struct Property {
    pub name: String,
    /// The value as it is written, with continued lines joined.
    pub escaped_value: String,
    /// Whether it has more than one line.
    pub is_continued: bool,
    /// Where it begins. The first line is 1.
    pub line: usize,
}

impl Property {
    pub fn value(&self) -> Result<String, SyntaxError> {
        unescape(&self.escaped_value).ok_or(SyntaxError::Escape(self.line))
    }

    /// Whether the name has only the characters that settings have. To Java any line is a property,
    /// even a heading, or one with an invisible character before the name.
    pub fn has_plain_name(&self) -> bool {
        let is_plain = |it: u8| it.is_ascii_alphanumeric() || b"._-".contains(&it);
        !self.name.is_empty() && self.name.bytes().all(is_plain)
    }
}

/// Decodes a file's content. It may have a byte-order mark. If it is not UTF-8, it is ISO 8859-1, as
/// Java writes it.
pub fn decode(bytes: &[u8]) -> String {
    decode_text(bytes).unwrap_or_else(|_| {
        let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
        bytes.iter().copied().map(char::from).collect()
    })
}

/// Returns the properties in the order of the text. A name may occur several times.
pub fn parse(text: &str) -> Result<Vec<Property>, SyntaxError> {
    let text = text.replace("\r\n", "\n");
    let lines = || text.split(['\n', '\r']);
    if let Some(index) = lines().position(|line| line.contains('\0')) {
        return Err(SyntaxError::ZeroByte(index + 1));
    }
    // A file that was joined from several has their byte-order marks at the start of lines.
    let lines = lines().map(|line| line.trim_start_matches('\u{feff}'));
    let mut lines = lines.map(|line| line.trim_start_matches(BLANKS)).zip(1..);
    let mut properties = Vec::new();
    while let Some((first, number)) = lines.next() {
        if first.trim().is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let (mut line, mut part) = (String::new(), first);
        while let Some(start) = without_continuation(part) {
            line.push_str(start);
            part = lines.next().map_or("", |(next, _)| next);
        }
        line.push_str(part);
        let (name, value) = split(&line);
        properties.push(Property {
            name: unescape(name).ok_or(SyntaxError::Escape(number))?,
            escaped_value: value.to_owned(),
            is_continued: without_continuation(first).is_some(),
            line: number,
        });
    }
    Ok(properties)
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
                't' => '\t',
                'n' => '\n',
                'r' => '\r',
                'f' => '\x0c',
                other => other,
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

    fn read(bytes: &[u8]) -> Result<Vec<(String, String)>, SyntaxError> {
        let properties = super::parse(&decode(bytes))?.into_iter();
        properties
            .map(|it| Ok((it.name.clone(), it.value()?)))
            .collect()
    }

    fn parse(bytes: &[u8]) -> Vec<(String, String)> {
        read(bytes).unwrap()
    }

    #[test]
    fn utf16_without_a_mark_is_refused() {
        assert_eq!(read(b"a\0=\0b\0"), Err(SyntaxError::ZeroByte(1)));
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
            ("\n\u{feff}a=2\n\u{a0}\n", "a", "2"),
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
            b"\xef\xbb\xbfa=\xe4",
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
            let error = read(text.as_bytes()).err();
            prop_assert!(error.is_none_or(|error| error.to_string().starts_with("line ")));
        }
    }
}
