//! Turns the subject of a client's certificate into a user name (`ssl.principal.mapping.rules`).

use std::fmt::Write as _;
use std::str::FromStr;

use regex_lite::Regex;

/// A list of rules, of which the first that fits applies.
#[derive(Debug, Clone)]
pub struct SslPrincipalMapper {
    text: String,
    rules: Vec<Rule>,
}

impl PartialEq for SslPrincipalMapper {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

type CaseChange = fn(&str) -> String;

#[derive(Debug, Clone)]
enum Rule {
    /// `DEFAULT`: the name is the subject.
    Default,
    /// `RULE:pattern/replacement/`, with an optional `L` or `U`.
    Replace {
        /// The pattern, which must match the whole subject.
        whole: Regex,
        pattern: Regex,
        replacement: String,
        change_case: Option<CaseChange>,
    },
}

impl SslPrincipalMapper {
    /// `None` if no rule fits.
    pub fn user_name(&self, subject: &str) -> Option<String> {
        self.rules.iter().find_map(|rule| match rule {
            Rule::Default => Some(subject.to_owned()),
            Rule::Replace {
                whole,
                pattern,
                replacement,
                change_case,
            } => whole.is_match(subject).then(|| {
                let name = pattern.replace_all(subject, replacement.as_str());
                change_case.map_or_else(|| name.to_string(), |change| change(&name))
            }),
        })
    }
}

impl FromStr for SslPrincipalMapper {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_separator = |character: char| character == ',' || character.is_whitespace();
        let mut rules = Vec::new();
        let mut rest = text.trim_start_matches(is_separator);
        while !rest.is_empty() {
            let (rule, after) = parse_rule(rest)?;
            if !after.is_empty() && !after.trim_start().starts_with(',') && !after.trim().is_empty()
            {
                return Err(format!("a comma is missing before {after:?}"));
            }
            rules.push(rule);
            rest = after.trim_start_matches(is_separator);
        }
        if rules.is_empty() {
            return Err("there must be a rule, such as DEFAULT".to_owned());
        }
        Ok(Self {
            text: text.to_owned(),
            rules,
        })
    }
}

/// Returns the first rule, and the text after it.
fn parse_rule(text: &str) -> Result<(Rule, &str), String> {
    if let Some(rest) = text.strip_prefix("DEFAULT") {
        return Ok((Rule::Default, rest));
    }
    let invalid = || format!("{text:?} must be DEFAULT or RULE:pattern/replacement/");
    let rest = text.strip_prefix("RULE:").ok_or_else(invalid)?;
    let (pattern, rest) = split_at_slash(rest).ok_or_else(invalid)?;
    let (replacement, rest) = split_at_slash(rest).ok_or_else(invalid)?;
    let (change_case, rest): (Option<CaseChange>, _) = match rest.split_at_checked(1) {
        Some(("L", rest)) => (Some(str::to_lowercase), rest),
        Some(("U", rest)) => (Some(str::to_uppercase), rest),
        _ => (None, rest),
    };
    let compile = |expression: &str| {
        Regex::new(expression)
            .map_err(|why| format!("the pattern {pattern} is not supported: {why}"))
    };
    let compiled = compile(pattern)?;
    let rule = Rule::Replace {
        whole: compile(&format!("^(?:{pattern})$"))?,
        replacement: translate_replacement(replacement, compiled.captures_len() - 1),
        pattern: compiled,
        change_case,
    };
    Ok((rule, rest))
}

/// Splits at the first slash that has no backslash before it.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut characters = text.char_indices();
    while let Some((position, character)) = characters.next() {
        match character {
            '\\' => drop(characters.next()),
            '/' => return Some((&text[..position], &text[position + 1..])),
            _ => {}
        }
    }
    None
}

/// Translates a replacement from Java's syntax. There `$1x` is group 1 and a letter, a reference
/// takes only as many digits as there are groups, and `\` quotes. As in Kafka, a reference to a
/// group that does not exist is text.
fn translate_replacement(java: &str, groups: usize) -> String {
    let mut translated = String::new();
    let mut characters = java.chars().peekable();
    while let Some(character) = characters.next() {
        let digit = |next: Option<&char>| next?.to_digit(10).map(|digit| digit as usize);
        match (character, digit(characters.peek())) {
            ('$', Some(first)) if first <= groups => {
                let mut group = 0;
                while let Some(longer) = digit(characters.peek())
                    .map(|digit| group * 10 + digit)
                    .filter(|&longer| longer <= groups)
                {
                    group = longer;
                    characters.next();
                }
                write!(translated, "${{{group}}}").expect("a string takes all");
            }
            ('$', None) if characters.peek() == Some(&'{') => translated.push('$'),
            ('$', _) => translated.push_str("$$"),
            ('\\', _) => match characters.next() {
                Some('$') => translated.push_str("$$"),
                quoted => translated.extend(quoted),
            },
            _ => translated.push(character),
        }
    }
    translated
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn map(rules: &str, subject: &str) -> Option<String> {
        rules
            .parse::<SslPrincipalMapper>()
            .unwrap()
            .user_name(subject)
    }

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_applies() {
        let rules =
            "RULE:^CN=(.*?),OU=Apps.*$/$1/L, RULE:CN=(.*?),OU=(.*?),O=Shop/$1@$2/U,\n DEFAULT";
        for (subject, name) in [
            ("CN=Billing,OU=Apps,O=Shop", "billing"),
            ("CN=ann,OU=Ops,O=Shop", "ANN@OPS"),
            ("CN=ann,OU=Ops,O=Shop,C=DE", "CN=ann,OU=Ops,O=Shop,C=DE"),
        ] {
            assert_eq!(map(rules, subject).as_deref(), Some(name));
        }
        assert_eq!(map("RULE:CN=a/a/", "CN=ab"), None);
        assert_eq!(map("RULE:CN=a|CN=b/x/", "CN=ab"), None);
    }

    #[test]
    fn replacements_have_javas_syntax() {
        for (rule, name) in [
            ("RULE:CN=(.*)/$1x/", "a/bx"),
            ("RULE:CN=(.*)/$12/", "a/b2"),
            ("RULE:CN=(.*)/$2/", "$2"),
            ("RULE:CN=(.*)/\\$1\\//", "$1/"),
            ("RULE:CN=(.)\\/(.)/$2,$1/", "b,a"),
            ("RULE:CN=(?<name>.*)/${name}/", "a/b"),
        ] {
            assert_eq!(map(rule, "CN=a/b").as_deref(), Some(name), "{rule}");
        }
    }

    #[test]
    fn invalid_rules_are_refused() {
        for rules in [
            "",
            "default",
            "DEFAULT/L",
            "RULE:a/b",
            "RULE:a/b/X",
            "RULE:(/b/",
            "RULE:(?=a)a/b/",
        ] {
            assert!(rules.parse::<SslPrincipalMapper>().is_err(), "{rules}");
        }
    }

    proptest! {
        #[test]
        fn no_rule_causes_a_panic(
            rules in "(RULE:|DEFAULT|[/,LU$\\\\(){}0-2.*é ]){0,16}",
            subject in "\\PC{0,8}",
        ) {
            if let Ok(mapper) = rules.parse::<SslPrincipalMapper>() {
                mapper.user_name(&subject);
            }
        }
    }
}
