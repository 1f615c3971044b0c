//! The parameters of a request, from its query and its body, and the URLs that carry them.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::str::FromStr;

use chronik_client::units::Time;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode, utf8_percent_encode};
use serde_json::Value;

use crate::failure::Failure;

/// The longest string of the Kafka protocol, in bytes.
const MAX_NAME_BYTES: usize = i16::MAX as usize;
const MAX_PARAMETERS: usize = 64;
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// Of several parameters with one name, the last counts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Params(BTreeMap<String, String>);

impl Params {
    pub(crate) fn add_query(&mut self, query: &[u8]) -> Result<(), Failure> {
        self.add_encoded(query, |value| value)
    }

    /// Browsers send the line ends of a text area as CRLF, whatever was typed.
    pub(crate) fn add_form(&mut self, body: &[u8]) -> Result<(), Failure> {
        self.add_encoded(body, |value| value.replace("\r\n", "\n"))
    }

    fn add_encoded(&mut self, pairs: &[u8], clean: fn(String) -> String) -> Result<(), Failure> {
        let decode = |part: Option<&[u8]>| {
            let spaced = part.unwrap_or_default().iter();
            let spaced: Vec<u8> = spaced
                .map(|it| if *it == b'+' { b' ' } else { *it })
                .collect();
            String::from_utf8(percent_decode(&spaced).collect())
                .map_err(|_| Failure::bad_request("A parameter is not UTF-8."))
        };
        for pair in pairs
            .split(|byte| *byte == b'&')
            .filter(|it| !it.is_empty())
        {
            let mut parts = pair.splitn(2, |byte| *byte == b'=');
            self.add(decode(parts.next())?, clean(decode(parts.next())?))?;
        }
        Ok(())
    }

    /// Reads an object whose members are strings, numbers or booleans.
    pub(crate) fn add_json(&mut self, body: &[u8]) -> Result<(), Failure> {
        let members: BTreeMap<String, Value> = serde_json::from_slice(body).map_err(|why| {
            Failure::bad_request(format!("The body is not a JSON object: {why}."))
        })?;
        for (name, value) in members {
            match value {
                Value::Null => {}
                Value::String(text) => self.add(name, text)?,
                Value::Bool(_) | Value::Number(_) => self.add(name, value.to_string())?,
                Value::Array(_) | Value::Object(_) => {
                    let why = "must be a string, a number or a boolean";
                    return Err(Failure::invalid(&name, why));
                }
            }
        }
        Ok(())
    }

    fn add(&mut self, name: String, value: String) -> Result<(), Failure> {
        self.0.insert(name, value);
        if self.0.len() > MAX_PARAMETERS {
            let message = format!("A request has at most {MAX_PARAMETERS} parameters.");
            return Err(Failure::bad_request(message));
        }
        Ok(())
    }

    /// The parameter as it was sent, even if it is empty.
    pub(crate) fn raw(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// An empty field of a form counts as missing.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.raw(name).filter(|value| !value.is_empty())
    }

    pub(crate) fn text(&self, name: &str) -> &str {
        self.raw(name).unwrap_or_default()
    }

    pub(crate) fn flag(&self, name: &str) -> bool {
        let is_off = |value: &str| {
            ["false", "0", "no", "off"]
                .iter()
                .any(|it| value.eq_ignore_ascii_case(it))
        };
        self.get(name).is_some_and(|value| !is_off(value))
    }

    /// Refuses all other parameters. This is for actions in which a misspelt parameter would select
    /// everything, or make something that can't be changed afterwards.
    pub(crate) fn allow_only(&self, names: &[&str]) -> Result<(), Failure> {
        match self.iter().find(|(name, _)| !names.contains(name)) {
            Some((name, _)) => Err(Failure::invalid(
                name,
                &format!("is not one of the parameters {}", names.join(", ")),
            )),
            None => Ok(()),
        }
    }

    /// A parameter that names something in a Kafka request.
    pub(crate) fn name(&self, name: &str) -> Result<&str, Failure> {
        match self.get(name) {
            None => Err(Failure::invalid(name, "is missing")),
            Some(value) if value.len() > MAX_NAME_BYTES => {
                Err(Failure::invalid(name, "is too long"))
            }
            Some(value) => Ok(value),
        }
    }

    /// A whole number that is not negative. It may have commas, as the pages show it.
    pub(crate) fn number<T: TryFrom<u64>>(&self, name: &str) -> Result<Option<T>, Failure> {
        let parse = |text: &str| match whole_number(text.trim()) {
            Some(number) => T::try_from(number).map_err(|_| Failure::invalid(name, "is too large")),
            None => Err(Failure::invalid(name, "must be a whole number, 0 or more")),
        };
        self.get(name).map(parse).transpose()
    }

    pub(crate) fn required_number<T: TryFrom<u64>>(&self, name: &str) -> Result<T, Failure> {
        let number = self.number(name)?;
        number.ok_or_else(|| Failure::invalid(name, "is missing"))
    }

    /// A time as the commands take it.
    pub(crate) fn time(&self, name: &str) -> Result<Time, Failure> {
        let time = self.name(name)?.parse::<Time>();
        time.map_err(|why| Failure::invalid(name, &format!("is not valid: {why}")))
    }

    /// One of some named values. The first is the default.
    pub(crate) fn choice<T: Copy>(&self, name: &str, choices: &[(&str, T)]) -> Result<T, Failure> {
        let given = self.get(name);
        let mut chosen = (choices.iter()).filter(|(it, _)| given.is_none_or(|given| given == *it));
        chosen.next().map(|(_, value)| *value).ok_or_else(|| {
            let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
            Failure::invalid(name, &format!("must be one of {}", names.join(", ")))
        })
    }

    /// Lines of the form `name=value`.
    pub(crate) fn pairs(&self, name: &str) -> Result<Vec<(String, String)>, Failure> {
        let lines = self.text(name).lines().filter(|it| !it.trim().is_empty());
        let pair = |line: &str| match line.split_once('=') {
            Some((key, value)) => Ok((key.trim().to_owned(), value.trim().to_owned())),
            None => Err(Failure::invalid(name, "must have name=value in each line")),
        };
        lines.map(pair).collect()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (&**name, &**value))
    }
}

/// Commas may only separate thousands, so that the list `1,2` is not taken for 12.
fn whole_number(text: &str) -> Option<u64> {
    let is_grouped = text.split(',').skip(1).all(|group| group.len() == 3);
    u64::from_str(&text.replace(',', ""))
        .ok()
        .filter(|_| is_grouped)
}

/// A URL of the console. Its path is a constant, so that no name can lead elsewhere.
#[derive(Debug, Clone)]
pub(crate) struct Url {
    path: &'static str,
    params: Params,
}

impl Url {
    pub(crate) fn new(path: &'static str) -> Self {
        Self::with_params(path, Params::default())
    }

    pub(crate) fn with_params(path: &'static str, params: Params) -> Self {
        Self { path, params }
    }

    pub(crate) fn with(mut self, name: &str, value: impl Display) -> Self {
        self.params.0.insert(name.to_owned(), value.to_string());
        self
    }

    pub(crate) fn without(mut self, name: &str) -> Self {
        self.params.0.remove(name);
        self
    }

    pub(crate) fn path(&self) -> &'static str {
        self.path
    }

    pub(crate) fn params(&self) -> &Params {
        &self.params
    }
}

impl Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.path)?;
        let encode = |text| utf8_percent_encode(text, RESERVED);
        for (index, (name, value)) in self.params.iter().enumerate() {
            let separator = if index == 0 { '?' } else { '&' };
            write!(f, "{separator}{}={}", encode(name), encode(value))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_name_survives_a_link(name in "(?s).{0,20}") {
            let url = Url::new("/group").with("group", &name).to_string();
            let mut params = Params::default();
            params.add_query(url.strip_prefix("/group?").unwrap().as_bytes()).unwrap();
            prop_assert_eq!(params.raw("group"), Some(&*name));
        }
    }

    #[test]
    fn forms_and_json_give_the_same_parameters() {
        let (mut form, mut json) = (Params::default(), Params::default());
        form.add_form(b"offset=9223372036854775807&value=a+b%0D%0Ac&all=true")
            .unwrap();
        json.add_json(
            br#"{"offset": 9223372036854775807, "value": "a b\nc", "all": true, "key": null}"#,
        )
        .unwrap();
        assert_eq!(form, json);
        assert_eq!(json.required_number::<i64>("offset").unwrap(), i64::MAX);
    }

    #[test]
    fn a_list_is_not_taken_for_a_number() {
        let number = |text: &str| {
            Url::new("/")
                .with("n", text)
                .params()
                .number::<i64>("n")
                .ok()
        };
        assert_eq!(number("1,234,567"), Some(Some(1_234_567)));
        assert_eq!([number("1,2"), number("0,1"), number("1,")], [None; 3]);
    }

    #[test]
    fn the_usual_words_for_no_turn_a_flag_off() {
        let flag = |text: &str| Url::new("/").with("reset", text).params().flag("reset");
        assert_eq!(
            ["", "false", "False", "0", "no", "off"].map(flag),
            [false; 6]
        );
        assert!(flag("true") && flag("1"));
    }

    #[test]
    fn an_error_names_its_parameter() {
        let mut params = Params::default();
        params.add_query(b"a=-1&b=70000&c=up&d=x").unwrap();
        let errors = [
            params.number::<i32>("a").unwrap_err(),
            params.number::<i16>("b").unwrap_err(),
            params
                .choice("c", &[("left", 1), ("right", 2)])
                .unwrap_err(),
            params.pairs("d").unwrap_err(),
            params.name("e").unwrap_err(),
        ];
        assert_eq!(
            errors.map(|it| it.field.unwrap()),
            ["a", "b", "c", "d", "e"]
        );
    }
}
