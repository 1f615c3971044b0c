//! Reads `sasl.jaas.config`: `LOGIN_MODULE required NAME="VALUE" …;`.

use std::collections::BTreeMap;
use std::str::FromStr;

const CONTROL_FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// A login module with its options. It has no `Debug`, because options may be passwords.
pub struct JaasConfig {
    pub login_module: String,
    pub options: BTreeMap<String, String>,
}

/// The reason never quotes the text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0}; write it as: LOGIN_MODULE required NAME=\"VALUE\" …;")]
pub struct InvalidJaasConfig(&'static str);

impl FromStr for JaasConfig {
    type Err = InvalidJaasConfig;

    fn from_str(mut text: &str) -> Result<Self, InvalidJaasConfig> {
        skip_comments(&mut text)?;
        let login_module = word(&mut text).to_owned();
        skip_comments(&mut text)?;
        let flag = word(&mut text);
        if !CONTROL_FLAGS.contains(&flag.to_ascii_lowercase().as_str()) {
            return Err(InvalidJaasConfig(
                "the login module is not followed by the word required",
            ));
        }
        let mut options = BTreeMap::new();
        skip_comments(&mut text)?;
        while !text.is_empty() && !text.starts_with(';') {
            // Java allows quotes around a name too.
            let name = token(&mut text)?;
            let rest = text.strip_prefix('=');
            text = rest.ok_or(InvalidJaasConfig("an option has no value"))?;
            options.insert(name, token(&mut text)?);
        }
        text = text.strip_prefix(';').unwrap_or(text);
        skip_comments(&mut text)?;
        if !text.is_empty() {
            return Err(InvalidJaasConfig("there is text after the semicolon"));
        }
        Ok(Self {
            login_module,
            options,
        })
    }
}

/// Skips blanks, `// …` and `/* … */`. A comment can't begin within a word, which may be a URL.
fn skip_comments(text: &mut &str) -> Result<(), InvalidJaasConfig> {
    loop {
        *text = text.trim_start();
        if let Some(comment) = text.strip_prefix("//") {
            *text = comment
                .split_once(['\n', '\r'])
                .map_or("", |(_, rest)| rest);
        } else if let Some(comment) = text.strip_prefix("/*") {
            let end = comment.split_once("*/");
            *text = end
                .ok_or(InvalidJaasConfig("a comment is not closed with */"))?
                .1;
        } else {
            return Ok(());
        }
    }
}

/// Takes a word from the start of the text.
fn word<'a>(text: &mut &'a str) -> &'a str {
    let rest = text.trim_start();
    let end = rest.find(|it: char| it.is_whitespace() || it == '=' || it == ';');
    let (word, rest) = rest.split_at(end.unwrap_or(rest.len()));
    *text = rest;
    word
}

/// Takes a word, or a text in quotes, and the comments around it, from the start of the text.
fn token(text: &mut &str) -> Result<String, InvalidJaasConfig> {
    skip_comments(text)?;
    let token = word_or_quoted(text)?;
    skip_comments(text)?;
    Ok(token)
}

fn word_or_quoted(text: &mut &str) -> Result<String, InvalidJaasConfig> {
    let mut characters = text.chars();
    let Some(quote @ ('"' | '\'')) = characters.next() else {
        return Ok(word(text).to_owned());
    };
    let mut value = String::new();
    while let Some(character) = characters.next() {
        match character {
            '\\' => value.extend(characters.next().map(unescaped)),
            end if end == quote => {
                *text = characters.as_str();
                return Ok(value);
            }
            other => value.push(other),
        }
    }
    Err(InvalidJaasConfig("a closing quote is missing"))
}

/// What a character stands for after a backslash, in quotes.
fn unescaped(character: char) -> char {
    match character {
        't' => '\t',
        'n' => '\n',
        'r' => '\r',
        'f' => '\x0c',
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn values_have_either_quotes_or_none() {
        for text in [
            r#"a.B required user="al ice" key='x;"y';"#,
            r#"a.B REQUIRED  "user" = 'al ice'  key="x;\"y" ; "#,
            r#"a.B optional debug=true user="al ice" key="x;\"y""#,
        ] {
            let jaas: JaasConfig = text.parse().unwrap();
            assert_eq!(jaas.login_module, "a.B");
            assert_eq!(
                (&*jaas.options["user"], &*jaas.options["key"]),
                ("al ice", "x;\"y")
            );
        }
        for text in [
            "a.B",
            "a.B user=x;",
            "a.B required user;",
            "a.B required a=\"b;",
            "a.B required; c.D required;",
        ] {
            assert!(text.parse::<JaasConfig>().is_err(), "{text}");
        }
    }

    #[test]
    fn comments_are_skipped_outside_of_values() {
        for text in [
            r#"a.B required url=http://h/*/k key="/* x */ // y"; // note"#,
            r#"/* 1 */ a.B /* 2 */ required /* a=b; */ url /**/ = /**/ http://h/*/k key="/* x */ // y"/* " */;/**/"#,
            "a.B required // it's a=b;\n url=http://h/*/k // 2\r\n key='/* x */ // y';",
        ] {
            let options = text.parse::<JaasConfig>().unwrap().options;
            let options: Vec<_> = options.iter().map(|(name, it)| (&**name, &**it)).collect();
            assert_eq!(options, [("key", "/* x */ // y"), ("url", "http://h/*/k")]);
        }
        for text in [
            "a.B required /* a=b;",
            "a.B required; /* 1 */ c.D required;",
        ] {
            assert!(text.parse::<JaasConfig>().is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_password_can_be_quoted(password in ".*") {
            let escaped = password.replace('\\', "\\\\").replace('"', "\\\"");
            let jaas: JaasConfig = format!("M required password=\"{escaped}\";").parse().unwrap();
            prop_assert_eq!(jaas.options, BTreeMap::from([("password".to_owned(), password)]));
        }
    }
}
