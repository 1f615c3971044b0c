//! Reads Kafka's `server.properties`.
//!
//! It differs from the YAML file in more than its syntax, because it was written for Kafka: it may have
//! settings of plugins and of other versions, and its controllers say which cluster the node belongs to.

#[cfg(test)]
mod tests;

use std::path::Path;

use chronik_base::io::properties::{self, Property};

use super::invalid_value;
use super::listeners::PREFIX;
use super::sources::{RawSetting, canonical_name, edit_distance, is_named, similar_name};
use crate::origin::ConfigOrigin;
use crate::{ConfigError, NamedAddress, broker_definitions};

/// The only setting of Kafka's older versions without a dot in its name.
const PORT: &str = "port";

/// Whether a file is in Java's properties format. Lines such as `name: value` are valid in both formats.
pub(super) fn is_properties(path: &Path, text: &str) -> bool {
    let mut lines = text.split(['\n', '\r']).map(str::trim);
    let first = lines.find(|line| !line.is_empty() && !line.starts_with(['#', '!']));
    let name = first.and_then(|line| line.split_once('='));
    let is_yaml = || {
        let map = serde_yaml::from_str::<serde_yaml::Mapping>(text);
        map.is_ok_and(|it| {
            !it.is_empty()
                && !it.contains_key("process.roles")
                && !it.contains_key("zookeeper.connect")
        })
    };
    // YAML may begin with `---` and a comment.
    name.is_some_and(|(name, _)| !name.contains([':', '{', '#']))
        || path.extension().is_some_and(|it| it == "properties") && !is_yaml()
}

/// The content of a file.
#[derive(Default)]
pub(super) struct ServerProperties {
    pub(super) settings: Vec<RawSetting>,
    /// The names that Kafka 4 does not know either, and ignores.
    pub(super) unknown: Vec<String>,
}

/// Leaves out what `overrides` sets, under whichever of its names, so that the file can stay as it is.
pub(super) fn read(
    path: &Path,
    text: &str,
    overrides: &[RawSetting],
) -> Result<ServerProperties, ConfigError> {
    let invalid = |reason: String| ConfigError::InvalidFile {
        path: path.into(),
        reason,
    };
    let mut given: Vec<RawSetting> = Vec::new();
    for property in properties::parse(text).map_err(|why| invalid(why.to_string()))? {
        check_name(&property).map_err(invalid)?;
        given.retain(|earlier| earlier.name != property.name);
        given.push(RawSetting {
            value: property.value().map_err(|why| invalid(why.to_string()))?,
            origin: ConfigOrigin::File(path.into(), Some(property.line)),
            name: property.name,
        });
    }
    if given.is_empty() {
        return Err(invalid("it has no settings".to_owned()));
    }
    let has_log_dirs = given.iter().any(|raw| raw.name == "log.dirs");
    given.retain(|raw| {
        let name = canonical_name(&raw.name).unwrap_or(&raw.name);
        !(has_log_dirs && raw.name == "log.dir" || overrides.iter().any(|it| is_named(it, name)))
    });
    check_is_for_a_broker(&[overrides, &given].concat()).map_err(invalid)?;
    given.iter().try_for_each(check_no_quotes)?;
    check_controller_listener(&given, overrides).map_err(invalid)?;

    let mut file = ServerProperties::default();
    for raw in given {
        // A mistyped name is kept, and so refused.
        let is_meant = canonical_name(&raw.name).is_some()
            || raw.name.starts_with(PREFIX)
            || raw.name.starts_with("chronik.")
            || similar_name(&raw.name).is_some()
            || broker_definitions()
                .iter()
                .any(|it| edit_distance(it.name, &raw.name) <= 2);
        if is_meant {
            file.settings.push(raw);
        } else {
            file.unknown.push(raw.name);
        }
    }
    Ok(file)
}

/// The error does not quote the line, which may be the rest of a password or of a key.
fn check_name(property: &Property) -> Result<(), String> {
    let Property { name, line, .. } = property;
    if name == "clientPort" || name == "dataDir" {
        return Err("it is ZooKeeper's own file, and Chronik needs no ZooKeeper: use a broker's server.properties".to_owned());
    }
    if !property.has_plain_name() {
        return Err(format!(
            "line {line} is not NAME=VALUE: its name is missing, or has a character that no name has, which may be \
             invisible"
        ));
    }
    if name.contains('.') || name == PORT || similar_name(name).is_some() {
        return Ok(());
    }
    Err(format!(
        "line {line} does not begin with the name of a setting; begin a comment with #, and end a line with \\ if its \
         value continues"
    ))
}

/// Quotes would be a part of the value. Only a password may be meant to have them.
fn check_no_quotes(raw: &RawSetting) -> Result<(), ConfigError> {
    let value = raw.value.trim();
    let is_quoted = |quote| value.len() > 1 && value.starts_with(quote) && value.ends_with(quote);
    let is_known = canonical_name(&raw.name).is_some();
    if is_known && !raw.name.ends_with(".password") && (is_quoted('"') || is_quoted('\'')) {
        let reason = "a properties file has no quotes around values; remove them";
        return Err(invalid_value(raw, reason.to_owned()));
    }
    Ok(())
}

/// Unless it is named, the controller's listener would be opened for clients, often in plaintext.
fn check_controller_listener(file: &[RawSetting], overrides: &[RawSetting]) -> Result<(), String> {
    let value = |name| {
        let raw = overrides.iter().chain(file).find(|raw| is_named(raw, name));
        raw.map_or("", |raw| raw.value.as_str())
    };
    let listeners = file.iter().find(|raw| raw.name == "listeners");
    let Some(Ok(listeners)) = listeners.map(|raw| NamedAddress::parse_list(raw.value.trim()))
    else {
        return Ok(());
    };
    let is_listener = |name: &str| {
        listeners
            .iter()
            .any(|it| it.name_or_default().eq_ignore_ascii_case(name.trim()))
    };
    if value("process.roles").contains("controller")
        && !value("controller.listener.names")
            .split(',')
            .any(is_listener)
    {
        return Err("process.roles has controller, but controller.listener.names names none of the listeners".to_owned());
    }
    Ok(())
}

/// Refuses files with which a node would start, but not as the one that the file describes.
fn check_is_for_a_broker(settings: &[RawSetting]) -> Result<(), String> {
    let value = |name| {
        let raw = settings.iter().find(|raw| is_named(raw, name));
        raw.map(|raw| raw.value.trim()).filter(|it| !it.is_empty())
    };
    let has_cluster = value("initial_voters").or(value("seeds")).is_some();
    let placeholder = settings.iter().find(|raw| raw.value.contains("${"));
    if let Some(raw) = placeholder.filter(|_| value("config.providers").is_some()) {
        return Err(format!(
            "{} refers to one of config.providers, which are not supported: write the value itself, or set it with \
             a CHRONIK_ variable",
            raw.name
        ));
    }
    Err(match value("process.roles") {
        Some("controller") => {
            "it is for a dedicated controller (process.roles=controller), but every node of Chronik is a broker. \
             Don't start this node, and list 3 or 5 of the brokers in controller.quorum.voters instead; or set \
             process.roles=broker,controller and add a listener for clients"
        }
        None if value("zookeeper.connect").is_some() && !has_cluster => {
            "it is for Kafka with ZooKeeper (zookeeper.connect), and Chronik's nodes find each other without it. \
             For a single node, remove zookeeper.connect. For a cluster, set cluster_id, and list 3 or 5 of the \
             brokers as ID@HOST:9391 in initial_voters"
        }
        None if value("bootstrap.servers").is_some() && value("node_id").is_none() => {
            "it is a client's file (bootstrap.servers): use a broker's server.properties"
        }
        _ => return Ok(()),
    }
    .to_owned())
}
