//! The template of `consume --format`, such as `%k=%v`.

use chronik_base::io::printable::escape_lines;
use chronik_client::records::ConsumerRecord;

use crate::cli::escape::unescape;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Piece {
    Text(String),
    Key,
    Value,
    Topic,
    Partition,
    Offset,
    Timestamp,
    Headers,
}

/// A parsed template.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RecordFormat(Vec<Piece>);

/// Parses a template: `%k %v %t %p %o %T %h %%`, and `\n \t \0 \\`.
pub(super) fn parse(text: &str) -> Result<RecordFormat, String> {
    let mut pieces = Vec::new();
    let mut literal = String::new();
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        let piece = match character {
            '%' => match characters.next() {
                Some('k') => Piece::Key,
                Some('v') => Piece::Value,
                Some('t') => Piece::Topic,
                Some('p') => Piece::Partition,
                Some('o') => Piece::Offset,
                Some('T') => Piece::Timestamp,
                Some('h') => Piece::Headers,
                Some('%') => {
                    literal.push('%');
                    continue;
                }
                other => {
                    let shown = other.map(String::from).unwrap_or_default();
                    return Err(format!(
                        "unknown directive '%{shown}': use one of %k %v %t %p %o %T %h %%"
                    ));
                }
            },
            '\\' => {
                let escape = characters.next();
                let Some(unescaped) = escape.and_then(unescape) else {
                    let shown = escape.map(String::from).unwrap_or_default();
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
        if !literal.is_empty() {
            pieces.push(Piece::Text(std::mem::take(&mut literal)));
        }
        pieces.push(piece);
    }
    if !literal.is_empty() {
        pieces.push(Piece::Text(literal));
    }
    Ok(RecordFormat(pieces))
}

impl RecordFormat {
    /// Appends a record. Keys and values are written byte for byte; null is written as nothing.
    pub(super) fn write(
        &self,
        topic: &str,
        partition: i32,
        record: &ConsumerRecord,
        is_terminal: bool,
        out: &mut Vec<u8>,
    ) {
        let push = |bytes: Option<&[u8]>, out: &mut Vec<u8>| {
            let bytes = bytes.unwrap_or_default();
            if is_terminal {
                out.extend_from_slice(escape_lines(&String::from_utf8_lossy(bytes)).as_bytes());
            } else {
                out.extend_from_slice(bytes);
            }
        };
        for piece in &self.0 {
            match piece {
                Piece::Text(text) => out.extend_from_slice(text.as_bytes()),
                Piece::Key => push(record.key.as_deref(), out),
                Piece::Value => push(record.value.as_deref(), out),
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
                        push(Some(name.as_bytes()), out);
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
                ("a".to_owned(), Some(Bytes::from_static(b"1"))),
                ("b".to_owned(), None),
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
    }

    #[test]
    fn unknown_directives_are_refused() {
        for wrong in ["%x", "%", r"\q", r"\"] {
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
            headers: vec![("\r".to_owned(), Some(bytes))],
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
