//! The sources of settings: the YAML file and the environment. Values are still text, under the
//! names by which they were given.

use std::fmt;
use std::path::Path;

use chronik_base::io::path;

use super::listeners::PREFIX;
use super::{console, remote, yaml};
use crate::error::ConfigError;
use crate::origin::ConfigOrigin;
use crate::{ConfigDefinition, NODE_SETTINGS, broker_definition, broker_definitions};

/// The prefix of some of Chronik's own settings. The names of their variables do not repeat it:
/// `CHRONIK_DURABILITY` sets `chronik.durability`.
const OWN_PREFIX: &str = "chronik.";

/// Stands for a secret in errors.
const HIDDEN: &str = "[hidden]";

/// A setting as it was given.
#[derive(Debug, Clone)]
pub(super) struct RawSetting {
    /// Any of the setting's names.
    pub(super) name: String,
    pub(super) value: String,
    pub(super) origin: ConfigOrigin,
}

impl RawSetting {
    /// Returns the value, or a placeholder if it is a secret.
    pub(super) fn displayed_value(&self) -> &str {
        if broker_definition(&self.name).is_some_and(ConfigDefinition::sensitive)
            || console::SECRETS.contains(&self.name.as_str())
            || path::looks_secret(&self.value)
            || remote::may_be_secret(&self.name, &self.value)
        {
            HIDDEN
        } else {
            &self.value
        }
    }

    /// Refuses a file's content where its path belongs, before any error or response can quote it.
    pub(super) fn check_path(&self) -> Result<(), ConfigError> {
        let last_word = self.name.rsplit(['.', '_']).next().unwrap_or_default();
        if !["location", "file", "dir", "dirs", "path"].contains(&last_word) {
            return Ok(());
        }
        let advice = match last_word {
            "location" => {
                "; PEM text belongs in ssl.keystore.key, ssl.keystore.certificate.chain or ssl.truststore.certificates"
            }
            _ => "",
        };
        path::check(&self.value).map_err(|why| ConfigError::InvalidValue {
            name: self.name.clone(),
            value: HIDDEN.to_owned(),
            origin: self.origin.clone(),
            reason: format!("{why}{advice}"),
        })
    }
}

impl fmt::Display for RawSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}={} ({})",
            self.name,
            self.displayed_value(),
            self.origin
        )
    }
}

/// Reads a YAML file, which is a map of settings. Kafka's settings can also be in a nested map
/// `config`.
pub(super) fn read_yaml(path: &Path, text: &str) -> Result<Vec<RawSetting>, ConfigError> {
    let mut settings = Vec::new();
    let invalid = |reason: String| ConfigError::InvalidFile {
        path: path.into(),
        reason,
    };
    let document =
        yaml::parse(text).map_err(|error| invalid(error.to_string().replace('\n', " ")))?;
    let top_level = match document {
        serde_yaml::Value::Null => serde_yaml::Mapping::new(),
        serde_yaml::Value::Mapping(map) => map,
        _ => {
            return Err(invalid(
                "it has no names at the top level; it must be YAML, with lines such as `name: value`, or properties, with lines such as `name=value`".to_owned(),
            ));
        }
    };
    let mut add = |name: &serde_yaml::Value,
                   value: &serde_yaml::Value,
                   is_nested: bool|
     -> Result<(), ConfigError> {
        let name = scalar_text(name).ok_or_else(|| invalid("a name is not a text".to_owned()))?;
        let line = line_of(text, &name, is_nested);
        let value = value_text(value).ok_or_else(|| {
            let position = line.map_or_default(|line| format!(" (line {line})"));
            invalid(match value {
                serde_yaml::Value::Null => format!("{name}{position} has no value"),
                _ => format!("the value of {name}{position} is not a text, number or list"),
            })
        })?;
        settings.push(RawSetting {
            name,
            value,
            origin: ConfigOrigin::File(path.into(), line),
        });
        Ok(())
    };
    for (name, value) in &top_level {
        match value {
            serde_yaml::Value::Mapping(nested) if name.as_str() == Some("config") => {
                for (name, value) in nested {
                    add(name, value, true)?;
                }
            }
            serde_yaml::Value::Null if name.as_str() == Some("config") => {}
            _ => add(name, value, false)?,
        }
    }
    // It may have been cut off, or not have been filled in, and the defaults leave a node open. The
    // operator's `config: {}` says that there are none on purpose.
    if settings.is_empty()
        && !top_level
            .get("config")
            .is_some_and(serde_yaml::Value::is_mapping)
    {
        return Err(invalid("it has no settings".to_owned()));
    }
    Ok(settings)
}

/// Finds the line of a setting in a YAML file, because the parser does not keep it. Returns `None`
/// if the file does not have one setting on each line.
fn line_of(text: &str, name: &str, is_nested: bool) -> Option<usize> {
    let has_name = |line: &str| {
        let trimmed = line.trim_start();
        let after_name = trimmed.strip_prefix(name).or_else(|| {
            let quote = trimmed
                .chars()
                .next()
                .filter(|first| matches!(first, '"' | '\''))?;
            trimmed[1..].strip_prefix(name)?.strip_prefix(quote)
        });
        (trimmed.len() < line.len()) == is_nested
            && after_name.is_some_and(|after| after.trim_start().starts_with(':'))
    };
    text.lines().position(has_name).map(|index| index + 1)
}

fn scalar_text(value: &serde_yaml::Value) -> Option<String> {
    match value {
        serde_yaml::Value::String(text) => Some(text.clone()),
        _ => None,
    }
}

/// Returns the text of a scalar or a list. The items of a list are separated by commas, as in
/// Kafka's properties files.
fn value_text(value: &serde_yaml::Value) -> Option<String> {
    match value {
        serde_yaml::Value::Sequence(items) => Some(
            items
                .iter()
                .map(scalar_text)
                .collect::<Option<Vec<_>>>()?
                .join(","),
        ),
        scalar => scalar_text(scalar),
    }
}

/// Variables, without `CHRONIK_`, that are not settings of a node. They set flags of the command line,
/// or are for developers.
const FLAG_VARIABLES: &[&str] = &[
    "CONFIG",
    "LOG",
    "LOG_FORMAT",
    "BOOTSTRAP",
    "ADMIN",
    "COMMAND_CONFIG",
    "SCHEMA_REGISTRY",
    "PORTABLE_IO",
];

/// Variables, without `CHRONIK_`, that the first release ignored. Somebody may still set them.
const IGNORED_VARIABLES: &[&str] = &[
    "OUTPUT",
    "BIN",
    "PEER",
    "LAB",
    "CASES",
    "KILL_ROUNDS",
    "SOAK_CLIENTS",
    "SOAK_SECONDS",
];

/// Returns whether Kubernetes sets such a variable for a Service. It does so for every Service in
/// the namespace, and the name of the variable begins with `CHRONIK_` if the Service is named
/// `chronik` or `chronik-…`.
fn is_from_kubernetes_service(name: &str, value: &str) -> bool {
    name.ends_with("SERVICE_HOST")
        || name.contains("SERVICE_PORT")
        || name.contains("PORT_")
        || name == "PORT"
        || name.ends_with("_PORT") && value.contains("://")
}

/// Reads the variables that begin with `CHRONIK_`.
pub(super) fn read_environment(
    environment: impl IntoIterator<Item = (String, String)>,
    settings: &mut Vec<RawSetting>,
) -> Result<(), ConfigError> {
    for (variable, value) in environment {
        let Some(suffix) = variable.strip_prefix("CHRONIK_") else {
            continue;
        };
        let with_underscores = suffix.to_ascii_lowercase();
        let with_dots = with_underscores.replace('_', ".");
        let with_prefix = format!("{OWN_PREFIX}{with_dots}");
        let name = [&with_underscores, &with_dots, &with_prefix]
            .into_iter()
            .find(|name| canonical_name(name).is_some() || name.starts_with(PREFIX));
        match name {
            Some(name) => settings.push(RawSetting {
                name: name.clone(),
                value,
                origin: ConfigOrigin::Environment(variable),
            }),
            None if FLAG_VARIABLES.contains(&suffix)
                || IGNORED_VARIABLES.contains(&suffix)
                || is_from_kubernetes_service(suffix, &value) => {}
            None => {
                return Err(ConfigError::UnknownVariable {
                    suggestion: similar_name(&with_dots).map(variable_of),
                    variable,
                });
            }
        }
    }
    Ok(())
}

/// Returns the environment variable of a setting.
fn variable_of(name: &str) -> String {
    let name = name.strip_prefix(OWN_PREFIX).unwrap_or(name);
    format!("CHRONIK_{}", name.replace('.', "_").to_ascii_uppercase())
}

/// Returns the canonical name of a setting. Some of Chronik's own settings can also be given by
/// Kafka's names.
pub fn canonical_name(name: &str) -> Option<&'static str> {
    NODE_SETTINGS
        .iter()
        .find(|setting| setting.name == name || setting.synonyms.contains(&name))
        .map(|setting| setting.name)
        .or_else(|| broker_definition(name).map(|definition| definition.name))
}

/// Whether a setting was given under any of the names of `canonical`.
pub(super) fn is_named(raw: &RawSetting, canonical: &str) -> bool {
    canonical_name(&raw.name).unwrap_or(&raw.name) == canonical
}

/// Returns the name of the setting that was probably meant, if there is a similar one.
pub(super) fn similar_name(unknown: &str) -> Option<&'static str> {
    // Users forget the prefix, and mix up `_` and `.`.
    let comparable = |name: &str| {
        let name = name.replace('_', ".").to_ascii_lowercase();
        name.trim_start_matches(OWN_PREFIX).to_owned()
    };
    let unknown = comparable(unknown);
    let node = NODE_SETTINGS.iter().map(|setting| setting.name);
    let synonyms = NODE_SETTINGS.iter().flat_map(|it| it.synonyms).copied();
    let broker = broker_definitions()
        .iter()
        .filter(|it| it.has_effect())
        .map(|it| it.name);
    node.chain(synonyms)
        .chain(broker)
        .filter_map(|name| {
            let known = comparable(name);
            let distance = edit_distance(&known, &unknown);
            (distance <= 3.min(known.len() / 3)).then_some((distance, name))
        })
        .min()
        .map(|(_, name)| name)
}

/// Returns the Levenshtein distance, counted in bytes.
pub(super) fn edit_distance(a: &str, b: &str) -> usize {
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.bytes().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], i + 1);
        for (j, y) in b.bytes().enumerate() {
            let cost = (diagonal + usize::from(x != y))
                .min(row[j] + 1)
                .min(row[j + 1] + 1);
            diagonal = std::mem::replace(&mut row[j + 1], cost);
        }
    }
    row[b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_of_a_setting_is_found_by_its_name() {
        let text = "# node_id: 3\nnode_id: 1\nnum.partitions : 2\nconfig:\n  node_id: 7\n  \"log.dirs\": /d\nlist:\n- node_id\n";
        for (name, is_nested, line) in [
            ("node_id", false, Some(2)),
            ("node_id", true, Some(5)),
            ("num.partitions", false, Some(3)),
            ("num.partition", false, None),
            ("log.dirs", true, Some(6)),
            ("log.dirs", false, None),
            ("", false, None),
        ] {
            assert_eq!(line_of(text, name, is_nested), line, "{name}");
        }
        assert_eq!(
            line_of("{node_id: 1}", "node_id", false),
            None,
            "several settings can be on this line"
        );
    }
}
