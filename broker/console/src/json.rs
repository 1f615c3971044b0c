//! Reads JSON token by token, without recursion and without building a tree. So any depth is safe,
//! and digits and the order of keys stay as the producer wrote them.

use std::borrow::Cow;

use serde::de::IgnoredAny;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TokenKind {
    Open,
    Close,
    Comma,
    Colon,
    Key,
    String,
    /// A number, `true`, `false` or `null`.
    Literal,
}

/// Whether the text is a whole JSON object or array.
pub(crate) fn is_document(text: &str) -> bool {
    begins_like_document(text) && serde_json::from_str::<IgnoredAny>(text).is_ok()
}

pub(crate) fn begins_like_document(text: &str) -> bool {
    text.trim_start_matches(is_space).starts_with(['{', '['])
}

fn is_space(character: char) -> bool {
    matches!(character, ' ' | '\t' | '\n' | '\r')
}

/// Splits any text into tokens, so that the beginning of a document can be shown. Only the white
/// space between them is left out.
pub(crate) fn tokens(mut rest: &str) -> impl Iterator<Item = (TokenKind, &str)> {
    std::iter::from_fn(move || {
        rest = rest.trim_start_matches(is_space);
        let (kind, length) = match rest.bytes().next()? {
            b'{' | b'[' => (TokenKind::Open, 1),
            b'}' | b']' => (TokenKind::Close, 1),
            b',' => (TokenKind::Comma, 1),
            b':' => (TokenKind::Colon, 1),
            b'"' => (TokenKind::String, string_length(rest)),
            _ => {
                let end = rest.find(|it| is_space(it) || "{}[],:\"".contains(it));
                (TokenKind::Literal, end.unwrap_or(rest.len()))
            }
        };
        let token;
        (token, rest) = rest.split_at_checked(length)?;
        let is_key =
            kind == TokenKind::String && rest.trim_start_matches(is_space).starts_with(':');
        Some((if is_key { TokenKind::Key } else { kind }, token))
    })
}

/// The length of the string at the start of the text, with its quotes.
fn string_length(text: &str) -> usize {
    let mut is_escaped = true;
    let end = text.bytes().position(|byte| {
        let is_end = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    });
    end.map_or(text.len(), |end| end + 1)
}

/// The content of a string token. Other tokens stay as they are.
pub(crate) fn unquote(token: &str) -> Cow<'_, str> {
    match token.strip_prefix('"').and_then(|it| it.strip_suffix('"')) {
        Some(content) if content.contains('\\') => {
            serde_json::from_str(token).map_or(Cow::Borrowed(content), Cow::Owned)
        }
        content => Cow::Borrowed(content.unwrap_or(token)),
    }
}

/// Whether the field at this path of keys has this value. An array stands for each of its elements.
pub(crate) fn has_field(text: &str, path: &[String], value: &str) -> bool {
    // The number of open objects, and how many of their current keys are those of the path.
    let (mut depth, mut matched) = (0_usize, 0);
    for (kind, token) in tokens(text) {
        match kind {
            TokenKind::Open if token == "{" => depth += 1,
            TokenKind::Close if token == "}" => {
                depth = depth.saturating_sub(1);
                matched = matched.min(depth);
            }
            TokenKind::Key if depth > 0 && matched + 1 >= depth => {
                let is_on_path = path
                    .get(depth - 1)
                    .is_some_and(|key| *key == unquote(token));
                matched = depth - usize::from(!is_on_path);
            }
            TokenKind::String | TokenKind::Literal
                if matched == depth && depth == path.len() && unquote(token) == value =>
            {
                return true;
            }
            _ => {}
        }
    }
    false
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;

    pub(crate) fn values() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(Value::Null),
            (0..3).prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            "[01<\"\\\\:{ ü]{0,3}".prop_map(Value::from),
        ];
        leaf.prop_recursive(4, 40, 4, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
                prop::collection::vec(("[ab\"]", inner), 0..4).prop_map(Value::from_iter),
            ]
        })
    }

    fn has_field_in_tree(tree: &Value, path: &[String], value: &str) -> bool {
        match (tree, path) {
            (Value::Array(items), _) => items.iter().any(|it| has_field_in_tree(it, path, value)),
            (Value::Object(fields), [key, rest @ ..]) => {
                (fields.get(key)).is_some_and(|it| has_field_in_tree(it, rest, value))
            }
            (Value::String(text), []) => text == value,
            (Value::Number(number), []) => number.to_string() == value,
            _ => false,
        }
    }

    proptest! {
        #[test]
        fn a_field_is_found_as_in_the_parsed_document(
            tree in values(),
            path in prop::collection::vec("[ab\"]", 1..3),
            value in "[01]",
        ) {
            let found = has_field(&format!("{tree:#}"), &path, &value);
            prop_assert_eq!(found, has_field_in_tree(&tree, &path, &value));
        }

        #[test]
        fn tokens_lose_only_white_space(text in "[{}\\[\\]\",:\\\\ a1ü\n]{0,30}") {
            let joined: String = tokens(&text).map(|(_, token)| token).collect();
            prop_assert_eq!(joined.replace(is_space, ""), text.replace(is_space, ""));
        }
    }

    #[test]
    fn a_deep_document_does_not_exhaust_the_stack() {
        let deep = format!("{}{{\"a\":1}}{}", "[".repeat(200_000), "]".repeat(200_000));
        assert!(is_document(&deep));
        assert!(has_field(&deep, &["a".to_owned()], "1"));
    }
}
