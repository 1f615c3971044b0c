//! Escapes text from clients before it reaches a log or a terminal. There, control characters would
//! begin lines, move the cursor, or change the order in which text is shown.

use std::borrow::Cow;
use std::fmt::{self, Write as _};
use std::io;

/// Control characters, and those of Unicode that end a line or change the direction of text.
fn is_unprintable(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        )
}

fn replace(
    text: &str,
    is_replaced: impl Fn(char) -> bool,
    push_escape: impl Fn(&mut String, char),
) -> Cow<'_, str> {
    if !text.contains(&is_replaced) {
        return text.into();
    }
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if is_replaced(character) {
            push_escape(&mut escaped, character);
        } else {
            escaped.push(character);
        }
    }
    escaped.into()
}

fn push_rust_escape(text: &mut String, character: char) {
    text.extend(character.escape_default());
}

/// Escapes a text that must stay within its line, as `\n` or `\u{1b}`.
pub fn escape(text: &str) -> Cow<'_, str> {
    replace(text, is_unprintable, push_rust_escape)
}

/// Like [`escape`], but keeps line ends and tabs.
pub fn escape_lines(text: &str) -> Cow<'_, str> {
    let is_replaced = |it| is_unprintable(it) && !matches!(it, '\n' | '\t');
    replace(text, is_replaced, push_rust_escape)
}

/// Escapes what encoders of JSON may leave in strings. The document keeps its meaning.
pub fn escape_json(json: &str) -> Cow<'_, str> {
    let push_escape = |text: &mut String, character: char| {
        write!(text, "\\u{:04x}", u32::from(character)).expect("a string accepts any text");
    };
    replace(json, |it| it > ' ' && is_unprintable(it), push_escape)
}

/// Passes all text through one of the functions above. As an [`io::Write`], it must be given whole
/// characters.
pub struct EscapingWriter<W> {
    out: W,
    escape: fn(&str) -> Cow<'_, str>,
}

impl<W> EscapingWriter<W> {
    pub fn new(out: W, escape: fn(&str) -> Cow<'_, str>) -> Self {
        Self { out, escape }
    }
}

impl<W: fmt::Write> fmt::Write for EscapingWriter<W> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.out.write_str(&(self.escape)(text))
    }
}

impl<W: io::Write> io::Write for EscapingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(bytes);
        self.out.write_all((self.escape)(&text).as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_unprintable_characters_are_escaped() {
        let text = "a\n\t\r\u{1b}[2J\u{7f}\u{9b}\u{202e}é 日本\\";
        let rest = r"\r\u{1b}[2J\u{7f}\u{9b}\u{202e}é 日本\";
        assert_eq!(escape(text), format!(r"a\n\t{rest}"));
        assert_eq!(escape_lines(text), format!("a\n\t{rest}"));
    }

    proptest! {
        #[test]
        fn escaped_text_is_printable_and_json_keeps_its_meaning(text in "[\\x00-\\xff\u{2000}-\u{2070}😀]*") {
            let escaped = escape(&text);
            prop_assert!(!escaped.contains(is_unprintable));
            prop_assert_eq!(escape(&escaped), &*escaped);

            let mut json = Vec::new();
            serde_json::to_writer(EscapingWriter::new(&mut json, escape_json), &text).unwrap();
            let json = String::from_utf8(json).unwrap();
            prop_assert!(!json.contains(is_unprintable));
            prop_assert_eq!(&serde_json::from_str::<String>(&json).unwrap(), &text);
        }
    }
}
