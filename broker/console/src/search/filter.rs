//! What a search looks for. There are no scripts: only a substring, a regular expression without
//! backtracking, or the value of a JSON field.

use regex_lite::{Regex, RegexBuilder};

use crate::failure::Failure;
use crate::json;
use crate::params::Params;

const MAX_PATTERN_BYTES: usize = 1024;
/// The time of a match grows with the compiled size of the expression and the length of the text,
/// and a match can't be interrupted. So both are limited, in bytes.
const MAX_REGEX_SIZE: usize = 16 << 10;
const REGEX_SEARCHED_BYTES: usize = 64 << 10;

#[derive(Debug)]
pub(crate) enum Filter {
    All,
    Text(String),
    Regex(Regex),
    Field { path: Vec<String>, value: String },
}

impl Filter {
    /// Reads the parameters `q` and `match`.
    pub(crate) fn from_params(params: &Params) -> Result<Self, Failure> {
        type Parser = fn(&str) -> Result<Filter, Failure>;
        let parsers: [(&str, Parser); 3] = [
            ("text", |text| Ok(Self::Text(text.to_owned()))),
            ("regex", Self::regex),
            ("field", Self::field),
        ];
        let parse = params.choice("match", &parsers)?;
        match params.get("q") {
            None => Ok(Self::All),
            Some(pattern) if pattern.len() > MAX_PATTERN_BYTES => Err(Self::invalid(format!(
                "A search has at most {MAX_PATTERN_BYTES} bytes."
            ))),
            Some(pattern) => parse(pattern),
        }
    }

    fn invalid(message: String) -> Failure {
        Failure {
            message,
            ..Failure::invalid("q", "")
        }
    }

    fn regex(pattern: &str) -> Result<Self, Failure> {
        let regex = RegexBuilder::new(pattern)
            .size_limit(MAX_REGEX_SIZE)
            .build();
        let invalid = |why| Self::invalid(format!("The regular expression is not valid: {why}."));
        regex.map(Self::Regex).map_err(invalid)
    }

    fn field(pattern: &str) -> Result<Self, Failure> {
        let (path, value) = pattern.split_once('=').ok_or_else(|| {
            Self::invalid("Write a field and its value, such as customer.id=42.".to_owned())
        })?;
        Ok(Self::Field {
            path: path.trim().split('.').map(str::to_owned).collect(),
            value: json::unquote(value.trim()).into_owned(),
        })
    }

    /// Whether one of the names and values of a record's headers matches. A regular expression has one
    /// limit for all of them, or a single record could block the console for minutes.
    pub(crate) fn matches_headers<'a>(&self, mut parts: impl Iterator<Item = &'a [u8]>) -> bool {
        let is_regex = matches!(self, Self::Regex(_));
        let mut left = if is_regex {
            REGEX_SEARCHED_BYTES
        } else {
            usize::MAX
        };
        parts.any(|part| {
            let searched = part.get(..left).unwrap_or(part);
            let is_match = left > 0 && self.matches(searched);
            left -= searched.len();
            is_match
        })
    }

    /// Whether a key, a value, or the name or value of a header matches. Text is also found inside
    /// binary formats.
    pub(crate) fn matches(&self, bytes: &[u8]) -> bool {
        match self {
            Self::All => true,
            Self::Text(text) => bytes.utf8_chunks().any(|it| it.valid().contains(text)),
            Self::Regex(regex) => {
                let searched = bytes.get(..REGEX_SEARCHED_BYTES).unwrap_or(bytes);
                regex.is_match(&String::from_utf8_lossy(searched))
            }
            Self::Field { path, value } => {
                // A schema registry's serializer puts five bytes before the document.
                let document = match bytes {
                    [0, _, _, _, _, document @ ..] => document,
                    _ => bytes,
                };
                std::str::from_utf8(document).is_ok_and(|text| {
                    json::begins_like_document(text) && json::has_field(text, path, value)
                })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::params::Url;

    fn filter(kind: &str, pattern: &str) -> Result<Filter, Failure> {
        Filter::from_params(
            Url::new("/")
                .with("match", kind)
                .with("q", pattern)
                .params(),
        )
    }

    #[test]
    fn each_kind_finds_its_records_and_no_others() {
        let cases: [(&str, &str, &[u8], &[u8]); 5] = [
            ("text", "Zürich", b"\xff\x02Z\xc3\xbcrich\x80", b"Zurich"),
            ("regex", r"^o-\d+$", b"o-17", b"o-17x"),
            (
                "field",
                "a.id = 9223372036854775807",
                br#"{"a":{"id":9223372036854775807}}"#,
                br#"{"a":{"id":9223372036854775806}}"#,
            ),
            (
                "field",
                r#"tags="a b""#,
                br#"{"tags":["x","a b"]}"#,
                br#"{"x":{"tags":"a b"}}"#,
            ),
            ("field", "a=1", b"\0\0\0\0\x07{\"a\":1}", b"\"a\":1"),
        ];
        for (kind, pattern, hit, miss) in cases {
            let filter = filter(kind, pattern).unwrap();
            assert!(filter.matches(hit) && !filter.matches(miss), "{pattern}");
        }
    }

    #[test]
    fn a_regular_expression_has_one_limit_for_all_headers() {
        let half = vec![b'x'; REGEX_SEARCHED_BYTES / 2];
        let finds = |kind: &str, halves: usize| {
            let parts = std::iter::repeat_n(half.as_slice(), halves).chain([b"a".as_slice()]);
            filter(kind, "a").unwrap().matches_headers(parts)
        };
        assert!(finds("regex", 1) && !finds("regex", 2) && finds("text", 2));
    }

    #[test]
    fn an_expensive_or_broken_pattern_is_refused() {
        for (kind, pattern) in [("regex", "("), ("regex", "(a{100}){100}"), ("field", "id")] {
            assert_eq!(filter(kind, pattern).unwrap_err().field.unwrap(), "q");
        }
    }
}
