//! Escapes in arguments, for characters that are hard to type in a shell.

/// Returns the character that `\n`, `\t`, `\0` or `\\` stands for, or `None` for any other escape.
pub(super) fn unescape(after_backslash: char) -> Option<char> {
    match after_backslash {
        'n' => Some('\n'),
        't' => Some('\t'),
        '0' => Some('\0'),
        '\\' => Some('\\'),
        _ => None,
    }
}

/// Replaces the escapes in a text. A backslash that begins none stays.
pub(super) fn unescape_text(text: &str) -> String {
    let mut unescaped = String::with_capacity(text.len());
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        let escaped = (character == '\\')
            .then(|| characters.peek().copied().and_then(unescape))
            .flatten();
        if escaped.is_some() {
            characters.next();
        }
        unescaped.push(escaped.unwrap_or(character));
    }
    unescaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_are_replaced_and_other_backslashes_stay() {
        for (text, expected) in [
            (r"\t", "\t"),
            (r"\\t", r"\t"),
            (r"a\nb\0", "a\nb\0"),
            (r"\", r"\"),
            (r"\x|\", r"\x|\"),
            ("=>", "=>"),
        ] {
            assert_eq!(unescape_text(text), expected, "{text}");
        }
    }
}
