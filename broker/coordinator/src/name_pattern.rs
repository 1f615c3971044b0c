//! Regular expressions that clients send. As in Kafka, the syntax is that of RE2, and an expression
//! must match a whole name. Unicode classes (`\p{L}`) are not supported.

use chronik_core::metadata::mirror::NameFilter;
use regex_lite::{Error, Regex, RegexBuilder};

/// Maximum size of a compiled expression. It bounds the time of a match, which is linear in it.
const MAX_COMPILED_BYTES: usize = 512 << 10;

#[derive(Debug, Clone)]
pub struct NamePattern(Regex);

impl NamePattern {
    pub fn new(pattern: &str) -> Result<Self, Error> {
        let compile = |text: &str| {
            RegexBuilder::new(text)
                .size_limit(MAX_COMPILED_BYTES)
                .build()
        };
        let unquoted = escape_quotations(pattern);
        // It is compiled alone first, because the parentheses would make `a)(b` valid.
        compile(&unquoted)?;
        compile(&format!("^(?:{unquoted})$")).map(Self)
    }

    pub fn matches(&self, name: &str) -> bool {
        self.0.is_match(name)
    }
}

/// Selects the names that match one of the included expressions, and none of the excluded ones.
#[derive(Debug, Clone)]
pub struct NameMatcher {
    include: Vec<NamePattern>,
    exclude: Vec<NamePattern>,
}

#[derive(Debug, Clone, thiserror::Error)]
#[error("{pattern:?} is not a valid regular expression: {cause}")]
pub struct InvalidPattern {
    pattern: String,
    cause: Error,
}

impl NameMatcher {
    pub fn new(filter: &NameFilter) -> Result<Self, InvalidPattern> {
        let compile = |pattern: &String| {
            NamePattern::new(pattern).map_err(|cause| InvalidPattern {
                pattern: pattern.clone(),
                cause,
            })
        };
        let compile_all =
            |patterns: &[String]| patterns.iter().map(compile).collect::<Result<_, _>>();
        Ok(Self {
            include: compile_all(&filter.include)?,
            exclude: compile_all(&filter.exclude)?,
        })
    }

    pub fn matches(&self, name: &str) -> bool {
        let matches = |pattern: &NamePattern| pattern.matches(name);
        self.include.iter().any(matches) && !self.exclude.iter().any(matches)
    }
}

/// Replaces each `\Q…\E` by its escaped text. Java's `Pattern.quote` writes this form, which the
/// library does not know.
fn escape_quotations(pattern: &str) -> String {
    let mut escaped = String::with_capacity(pattern.len());
    let mut rest = pattern.chars();
    while let Some(next) = rest.next() {
        if next != '\\' {
            escaped.push(next);
        } else if let Some(quoted) = rest.as_str().strip_prefix('Q') {
            let (text, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            escaped.push_str(&regex_lite::escape(text));
            rest = after.chars();
        } else {
            escaped.push(next);
            escaped.extend(rest.next());
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expression_matches_whole_names() {
        for (pattern, matching, other) in [
            ("a|ab", "ab", "abc"),
            ("(^foo.*)|(^bar)", "food", "bars"),
            (r"(?i)t-\d{2}", "T-12", "at-12"),
            (r"\Qa.b\E.*", "a.bc", "axbc"),
            (r"\\Q|\Qa-.", "a-.", "a-b"),
            ("[[:alpha:]]+", "abc", "ab1"),
        ] {
            let regex = NamePattern::new(pattern).expect("valid");
            assert!(
                regex.matches(matching) && !regex.matches(other),
                "{pattern}"
            );
        }
    }

    #[test]
    fn an_excluded_name_is_not_selected() {
        let filter = |include: &[&str], exclude: &[&str]| NameFilter {
            include: include.iter().map(|it| (*it).to_owned()).collect(),
            exclude: exclude.iter().map(|it| (*it).to_owned()).collect(),
        };
        let matcher = NameMatcher::new(&filter(&["a.*", "b"], &[".*-test"])).expect("valid");
        let selected = ["a1", "b", "b1", "a-test"].map(|name| matcher.matches(name));
        assert_eq!(selected, [true, true, false, false]);
        assert!(
            !NameMatcher::new(&filter(&[], &[]))
                .expect("valid")
                .matches("a")
        );
        let error = NameMatcher::new(&filter(&["a"], &["["])).expect_err("malformed");
        assert!(error.to_string().starts_with("\"[\" is not"), "{error}");
    }

    #[test]
    fn malformed_and_huge_expressions_are_refused() {
        for pattern in [
            "[",
            "a)(b",
            "*",
            "(?!a)b",
            r"(a)\1",
            "\\",
            "(a{1000}){1000}",
            &"(".repeat(30_000),
        ] {
            NamePattern::new(pattern).expect_err(pattern);
        }
    }
}
