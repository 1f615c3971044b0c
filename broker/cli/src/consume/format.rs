//! The template of `consume --format`, such as `%k=%v`.

use chronik_base::io::printable::escape_lines;
use chronik_client::records::ConsumerRecord;
use chronik_client::units::Time;

use crate::escape::unescape;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Piece {
    Text(String),
    Key,
    Value,
    KeySize,
    ValueSize,
    Topic,
    Partition,
    Offset,
    Timestamp,
    Date,
    Headers,
}

/// A parsed template.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RecordFormat {
    pieces: Vec<Piece>,
    /// What is printed for null.
    null: String,
}

impl Default for RecordFormat {
    fn default() -> Self {
        Self {
            pieces: vec![Piece::Value],
            null: String::new(),
        }
    }
}

/// Parses a template: `%k %v %s %K %V %S %t %p %o %T %D %h %%`, and `\n \t \0 \\`.
pub(super) fn parse(text: &str) -> Result<RecordFormat, String> {
    let mut pieces = Vec::new();
    let mut literal = String::new();
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        let piece = match character {
            '%' => match characters.next() {
                Some('k') => Piece::Key,
                Some('v' | 's') => Piece::Value,
                Some('K') => Piece::KeySize,
                Some('V' | 'S') => Piece::ValueSize,
                Some('t') => Piece::Topic,
                Some('p') => Piece::Partition,
                Some('o') => Piece::Offset,
                Some('T') => Piece::Timestamp,
                Some('D') => Piece::Date,
                Some('h') => Piece::Headers,
                Some('%') => {
                    literal.push('%');
                    continue;
                }
                other => {
                    let shown = other.map_or_default(String::from);
                    return Err(format!(
                        "unknown directive '%{shown}': use one of %k %v %K %V %t %p %o %T %D %h %%"
                    ));
                }
            },
            '\\' => {
                let escape = characters.next();
                let Some(unescaped) = escape.and_then(unescape) else {
                    let shown = escape.map_or_default(String::from);
                    return Err(format!(
                        "unknown escape '\\{shown}': use one of \\n \\t \\0 \\\\"
                    ));
                };
                literal.push(unescaped);
                continue;
            }
            plain => {
                literal.push(plain);
                continue;
            }
        };
        // rpk has modifiers such as `%v{base64}`. Printing them as text would look like success.
        if is_modifier(characters.as_str()) {
            return Err(
                "directives have no modifiers; for binary data, use --output json".to_owned(),
            );
        }
        if !literal.is_empty() {
            pieces.push(Piece::Text(std::mem::take(&mut literal)));
        }
        pieces.push(piece);
    }
    if !literal.is_empty() {
        pieces.push(Piece::Text(literal));
    }
    Ok(RecordFormat {
        pieces,
        null: String::new(),
    })
}

fn is_modifier(text: &str) -> bool {
    ["{base64", "{hex", "{unpack", "{go[", "{strftime["]
        .iter()
        .any(|it| text.starts_with(it))
}

impl RecordFormat {
    pub(super) fn with_line_end(mut self) -> Self {
        self.pieces.push(Piece::Text("\n".to_owned()));
        self
    }

    pub(super) fn with_null(mut self, text: &str) -> Self {
        text.clone_into(&mut self.null);
        self
    }

    /// Appends a record. Keys and values are written byte for byte.
    pub(super) fn write(
        &self,
        topic: &str,
        partition: i32,
        record: &ConsumerRecord,
        is_terminal: bool,
        out: &mut Vec<u8>,
    ) {
        let push = |bytes: Option<&[u8]>, out: &mut Vec<u8>| {
            let bytes = bytes.unwrap_or(self.null.as_bytes());
            if is_terminal {
                out.extend_from_slice(escape_lines(&String::from_utf8_lossy(bytes)).as_bytes());
            } else {
                out.extend_from_slice(bytes);
            }
        };
        let size = |bytes: Option<&[u8]>| bytes.map_or(-1, |it| it.len() as i64).to_string();
        for piece in &self.pieces {
            match piece {
                Piece::Text(text) => out.extend_from_slice(text.as_bytes()),
                Piece::Key => push(record.key.as_deref(), out),
                Piece::Value => push(record.value.as_deref(), out),
                Piece::KeySize => out.extend(size(record.key.as_deref()).bytes()),
                Piece::ValueSize => out.extend(size(record.value.as_deref()).bytes()),
                Piece::Date => {
                    let date = Time::from_ms(record.timestamp_ms).map(|it| it.to_string());
                    push(date.as_deref().map(str::as_bytes), out);
                }
                Piece::Topic => out.extend_from_slice(topic.as_bytes()),
                Piece::Partition => out.extend_from_slice(partition.to_string().as_bytes()),
                Piece::Offset => out.extend_from_slice(record.offset.to_string().as_bytes()),
                Piece::Timestamp => {
                    out.extend_from_slice(record.timestamp_ms.to_string().as_bytes());
                }
                Piece::Headers => {
                    for (index, (name, value)) in record.headers.iter().enumerate() {
                        if index > 0 {
                            out.push(b',');
                        }
                        push(Some(name), out);
                        out.push(b'=');
                        push(value.as_deref(), out);
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn printed(format: &str) -> String {
        let record = ConsumerRecord {
            offset: 42,
            timestamp_ms: 1_000,
            key: Some(Bytes::from_static(b"k")),
            value: None,
            headers: vec![
                ("a".into(), Some(Bytes::from_static(b"1"))),
                ("b".into(), None),
            ],
        };
        let mut out = Vec::new();
        parse(format)
            .unwrap()
            .write("topic", 3, &record, false, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn each_directive_prints_its_field() {
        assert_eq!(
            printed("%t-%p@%o %T [%h] %k:%v|%%"),
            "topic-3@42 1000 [a=1,b=] k:|%"
        );
        assert_eq!(printed(r"%k\t%o\n"), "k\t42\n");
        assert_eq!(printed("é%k"), "ék");
        assert_eq!(
            printed("%K %V %S [%s] %D"),
            "1 -1 -1 [] 1970-01-01T00:00:01Z"
        );
    }

    #[test]
    fn unknown_directives_are_refused() {
        for wrong in ["%x", "%", "%v{base64}", r"\q", r"\"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_terminal_gets_no_control_characters_of_a_record_and_a_pipe_its_exact_bytes() {
        let bytes = Bytes::from_static(b"\x1b\x9b\n");
        let record = ConsumerRecord {
            offset: 0,
            timestamp_ms: 0,
            key: Some(bytes.clone()),
            value: Some(bytes.clone()),
            headers: vec![("\r".into(), Some(bytes))],
        };
        let printed = |is_terminal| {
            let (format, mut out) = (parse(r"%k\0%v%h").unwrap(), Vec::new());
            format.write("t", 0, &record, is_terminal, &mut out);
            out
        };
        assert_eq!(printed(false), b"\x1b\x9b\n\0\x1b\x9b\n\r=\x1b\x9b\n");
        let shown = "\\u{1b}\u{fffd}\n";
        assert_eq!(
            printed(true),
            format!("{shown}\0{shown}\\r={shown}").as_bytes()
        );
    }
}
