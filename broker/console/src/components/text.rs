//! Shows what clients wrote. It stays text: markup is escaped by `maud`, and characters that are
//! invisible or reorder their neighbours appear as escapes.

use std::fmt::Write;

use maud::{Html, html};

use crate::json::{self, TokenKind};

/// Longer names are shortened in the middle, in characters.
const NAME_LENGTH: usize = 52;
const HEX_LINE_BYTES: usize = 16;

fn is_hidden(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}'
        )
        || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}')
}

/// The text with its escapes, for attributes and titles.
pub(crate) fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if is_hidden(character) {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    escaped
}

fn with_escapes(text: &str, needs_escape: impl Fn(char) -> bool + Copy) -> Html {
    html! {
        @for part in text.split_inclusive(needs_escape) {
            @let plain = part.trim_end_matches(needs_escape);
            (plain)
            @if let Some(hidden) = part.get(plain.len()..).filter(|it| !it.is_empty()) {
                span.escape { (escaped(hidden)) }
            }
        }
    }
}

/// The text in one line.
pub(crate) fn text(text: &str) -> Html {
    with_escapes(text, is_hidden)
}

/// The text with its line ends and tabs.
pub(crate) fn lines(text: &str) -> Html {
    with_escapes(text, |it| is_hidden(it) && it != '\n' && it != '\t')
}

/// The name of a topic, group, client or user. A long one keeps both ends, where names differ.
pub(crate) fn name(name: &str) -> Html {
    let length = name.chars().count();
    if length <= NAME_LENGTH {
        return html! { span.mono { (text(name)) } };
    }
    let start: String = name.chars().take(NAME_LENGTH / 2).collect();
    let end: String = name.chars().skip(length - NAME_LENGTH / 2 + 1).collect();
    html! { span.mono title=(escaped(name)) { (text(&start)) "…" (text(&end)) } }
}

/// The bytes as text, if they are UTF-8. With `is_cut`, the last character may be incomplete.
pub(crate) fn as_utf8(bytes: &[u8], is_cut: bool) -> Option<&str> {
    match std::str::from_utf8(bytes) {
        Ok(text) => Some(text),
        Err(why) if is_cut && why.error_len().is_none() => {
            std::str::from_utf8(bytes.get(..why.valid_up_to())?).ok()
        }
        Err(_) => None,
    }
}

/// Any bytes as text. Those that are not UTF-8 appear as escapes.
pub(crate) fn lossless(bytes: &[u8]) -> Html {
    html! {
        @for chunk in bytes.utf8_chunks() {
            (lines(chunk.valid()))
            @if !chunk.invalid().is_empty() { span.escape { (chunk.invalid().escape_ascii()) } }
        }
    }
}

fn token(kind: TokenKind, token: &str) -> Html {
    let token = &json::readable(token);
    match kind {
        TokenKind::Key => html! { span.json-key { (text(token)) } },
        TokenKind::String => html! { span.json-string { (text(token)) } },
        TokenKind::Literal => html! { span.json-literal { (text(token)) } },
        _ => html! { (token) },
    }
}

/// JSON, or its beginning, in one line.
pub(crate) fn compact_json(document: &str) -> Html {
    html! {
        @for (kind, content) in json::tokens(document) {
            (token(kind, content)) (json::space_after(kind))
        }
    }
}

/// JSON, or its beginning, with a line for each member.
pub(crate) fn indented_json(document: &str) -> Html {
    html! { @for (space, kind, content) in json::indented(document) { (space) (token(kind, content)) } }
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut hex, byte| {
        write!(hex, "{byte:02x} ").expect("a string accepts all text");
        hex
    })
}

/// Lines with the position, the bytes in hex, and those that are printable ASCII.
pub(crate) fn hex_dump(bytes: &[u8]) -> Html {
    let printable = |byte: &u8| {
        if (b' '..=b'~').contains(byte) {
            char::from(*byte)
        } else {
            '.'
        }
    };
    html! {
        @for (index, line) in bytes.chunks(HEX_LINE_BYTES).enumerate() {
            span.muted { (format!("{:04x}  ", index * HEX_LINE_BYTES)) }
            (format!("{:1$}", hex(line), HEX_LINE_BYTES * 3 + 1))
            span.muted { (line.iter().map(printable).collect::<String>()) } "\n"
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// What a browser shows. Fails if the markup has other elements than this module's.
    fn shown(markup: Html) -> String {
        let own = regex_lite::Regex::new(r#"<span class="[a-z-]+"( title="[^"<]*")?>|</span>"#);
        let text = own
            .unwrap()
            .replace_all(&markup.into_string(), "")
            .into_owned();
        assert!(!text.contains(['<', '>', '"']), "{text}");
        let entities = [
            ("&lt;", "<"),
            ("&gt;", ">"),
            ("&quot;", "\""),
            ("&amp;", "&"),
        ];
        (entities.iter()).fold(text, |text, (entity, plain)| text.replace(entity, plain))
    }

    #[test]
    fn hidden_characters_appear_as_escapes() {
        assert_eq!(shown(text("<b>\u{202e}a\n\0")), r"<b>\u{202e}a\n\u{0}");
        assert_eq!(shown(lossless(b"a\n\xff\r")), "a\n\\xff\\r");
    }

    #[test]
    fn indentation_keeps_digits_and_the_order_of_keys() {
        let document = r#"{"z":9223372036854775807,"a":[1.10,{}],"z":"x"}"#;
        let expected = "{\n  \"z\": 9223372036854775807,\n  \"a\": [\n    1.10,\n    {}\n  ],\n  \"z\": \"x\"\n}";
        assert_eq!(shown(indented_json(document)), expected);
    }

    #[test]
    fn a_deep_document_grows_by_a_constant_factor() {
        let page = indented_json(&"[".repeat(10_000)).into_string();
        assert!(page.len() <= 10_000 * (2 * json::MAX_INDENTATION + 2));
    }

    #[test]
    fn a_long_name_keeps_both_ends() {
        let short = shown(name(&format!("start{}end", "ü".repeat(100))));
        assert!(short.starts_with("start") && short.ends_with("end"));
        assert_eq!(short.chars().count(), NAME_LENGTH);
    }

    proptest! {
        #[test]
        fn json_is_indented_as_by_serde(tree in json::tests::values()) {
            prop_assert_eq!(shown(indented_json(&tree.to_string())), format!("{tree:#}"));
        }

        #[test]
        fn whatever_clients_write_stays_text(written in "([<>\"&{:,\\[\u{202e}\u{1b}\r]|<script>|.){0,80}") {
            let bytes = written.as_bytes();
            let markups = [
                text(&written), name(&written), compact_json(&written), indented_json(&written),
                lossless(bytes), hex_dump(bytes),
            ];
            for markup in markups {
                prop_assert!(!shown(markup).contains(|it| is_hidden(it) && it != '\n' && it != '\t'));
            }
        }
    }
}
