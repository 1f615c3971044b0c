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
        let (login_module, flag) = (word(&mut text).to_owned(), word(&mut text));
        if !CONTROL_FLAGS.contains(&flag.to_ascii_lowercase().as_str()) {
            return Err(InvalidJaasConfig(
                "the login module is not followed by the word required",
            ));
        }
        let mut options = BTreeMap::new();
        while !matches!(text.trim(), "" | ";") {
            if text.trim_start().starts_with(';') {
                return Err(InvalidJaasConfig("there is text after the semicolon"));
            }
            // Java allows quotes around a name too.
            let name = token(&mut text)?;
            let rest = text.trim_start().strip_prefix('=');
            text = rest.ok_or(InvalidJaasConfig("an option has no value"))?;
            options.insert(name, token(&mut text)?);
        }
        Ok(Self {
            login_module,
            options,
        })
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

/// Takes a word, or a text in quotes, from the start of the text.
fn token(text: &mut &str) -> Result<String, InvalidJaasConfig> {
    let mut characters = text.trim_start().chars();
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

/// What a character stands for after a backslash, in Java's configuration files.
pub fn unescaped(character: char) -> char {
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

    proptest! {
        #[test]
        fn any_password_can_be_quoted(password in ".*") {
            let escaped = password.replace('\\', "\\\\").replace('"', "\\\"");
            let jaas: JaasConfig = format!("M required password=\"{escaped}\";").parse().unwrap();
            prop_assert_eq!(jaas.options, BTreeMap::from([("password".to_owned(), password)]));
        }
    }
}
