//! Reads the options of `sasl.jaas.config`: `LOGIN_MODULE required NAME="VALUE" …;`.

use super::properties::control_character;
use super::{Properties, PropertyError};

pub(super) const JAAS_CONFIG: &str = "sasl.jaas.config";
const CONTROL_FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// The options of the login module, or none if the property is missing. The module's name does not
/// matter, because `sasl.mechanism` says what to do.
pub(super) fn options(properties: &Properties) -> Result<Properties, PropertyError> {
    let Some(text) = properties.get(JAAS_CONFIG) else {
        return Ok(Properties::default());
    };
    parse(text).map_err(|why| {
        let form = "write it as: LOGIN_MODULE required NAME=\"VALUE\" …;";
        PropertyError::new(JAAS_CONFIG, format!("{why}; {form}"))
    })
}

fn parse(mut text: &str) -> Result<Properties, &'static str> {
    let (_module, flag) = (word(&mut text), word(&mut text));
    if !CONTROL_FLAGS.contains(&flag.to_ascii_lowercase().as_str()) {
        return Err("the login module is not followed by the word required");
    }
    let mut options = Vec::new();
    while !matches!(text.trim(), "" | ";") {
        if text.trim_start().starts_with(';') {
            return Err("there is text after the semicolon");
        }
        let name = word(&mut text);
        let rest = text.trim_start().strip_prefix('=');
        text = rest.ok_or("an option has no value")?.trim_start();
        let value = match text.chars().next() {
            Some(quote @ ('"' | '\'')) => quoted(&mut text, quote)?,
            _ => word(&mut text).to_owned(),
        };
        options.push((name.to_owned(), value));
    }
    Ok(options.into_iter().collect())
}

/// Takes a word from the start of the text.
fn word<'a>(text: &mut &'a str) -> &'a str {
    let rest = text.trim_start();
    let end = rest.find(|it: char| it.is_whitespace() || it == '=' || it == ';');
    let (word, rest) = rest.split_at(end.unwrap_or(rest.len()));
    *text = rest;
    word
}

/// Takes a value in quotes from the start of the text.
fn quoted(text: &mut &str, quote: char) -> Result<String, &'static str> {
    let mut characters = text[1..].chars();
    let mut value = String::new();
    while let Some(character) = characters.next() {
        match character {
            '\\' => value.extend(characters.next().map(control_character)),
            end if end == quote => {
                *text = characters.as_str();
                return Ok(value);
            }
            other => value.push(other),
        }
    }
    Err("a closing quote is missing")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn values_have_either_quotes_or_none() {
        for text in [
            r#"a.B required user="al ice" key='x;"y';"#,
            r#"a.B REQUIRED  user = 'al ice'  key="x;\"y" ; "#,
            r#"a.B optional debug=true user="al ice" key="x;\"y""#,
        ] {
            let options = parse(text).unwrap();
            assert_eq!(
                (options.get("user"), options.get("key")),
                (Some("al ice"), Some("x;\"y"))
            );
        }
        for text in [
            "a.B",
            "a.B user=x;",
            "a.B required user;",
            "a.B required a=\"b;",
            "a.B required; c.D required;",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_password_can_be_quoted(password in ".*") {
            let escaped = password.replace('\\', "\\\\").replace('"', "\\\"");
            let options = parse(&format!("M required password=\"{escaped}\";")).unwrap();
            prop_assert_eq!(options.iter().collect::<Vec<_>>(), [("password", &*password)]);
        }
    }
}
