//! The variables of Kafka's container images, so that a Compose file needs only another image.
//!
//! They are read only where they configure a broker's listeners and nothing else does. A machine
//! may have `KAFKA_` variables for other programs. Whether they are read or not, a node never starts
//! with less `protection` than they ask for, apart from their `quorum`, or beside its `data_dir`.

mod data_dir;
mod protection;
mod quorum;
mod secrets;
#[cfg(test)]
mod tests;

use super::listeners::PREFIX;
use super::sources::{RawSetting, canonical_name, is_named, similar_name};
use super::{build_config, default_value, parse};
use crate::origin::ConfigOrigin;
use crate::{ConfigError, Machine, NamedAddress, NodeConfig, broker_definition};

const AUTHORIZER: &str = "authorizer.class.name";
const ADDRESSES: [&str; 2] = ["kafka_addr", "advertised_addr"];

/// Builds the configuration from Chronik's own settings, and from those in `KAFKA_*` and
/// `KAFKA_CFG_*` that they don't override.
pub(super) fn configure(
    environment: &[(String, String)],
    own: &[RawSetting],
    machine: &dyn Machine,
) -> Result<NodeConfig, ConfigError> {
    let mut variables = Variables::new(environment, own);
    variables.derive_listeners();
    let mut warnings = Vec::new();
    secrets::derive(&mut variables, machine, &mut warnings)?;
    let given = variables.effective("data_dir");
    // An invalid value is reported when the configuration is built.
    let given = given.map(|raw| parse::data_dirs(&raw.name, &raw.value).unwrap_or_default());
    let data_dir = match &given {
        Some(dirs) => dirs.first().cloned().unwrap_or_default(),
        None => data_dir::choose(&mut variables, machine, &mut warnings)?,
    };
    let has_quorum_variables = quorum::derive(&mut variables, &data_dir, machine, &mut warnings)?;

    let used = variables.all().filter(|raw| variables.is_used(raw));
    let mut config = build_config(used.chain(own).cloned().collect(), machine)?;
    protection::check(&variables, &config)?;
    if given.is_none() {
        config.data_dirs = vec![data_dir];
    }
    config.has_quorum_variables = has_quorum_variables;
    config.warnings.extend(warnings);
    config.without_effect.extend(variables.without_effect());
    Ok(config)
}

/// Replaces the controllers among the settings of a `server.properties` with the settings that connect the
/// node to them, as for the variables. Returns whether there are any.
pub(super) fn derive_quorum_of_file(
    settings: &mut Vec<RawSetting>,
    machine: &dyn Machine,
    warnings: &mut Vec<String>,
) -> Result<bool, ConfigError> {
    let is_own = |raw: &&RawSetting| broker_definition(&raw.name).is_none();
    let own: Vec<RawSetting> = settings.iter().filter(is_own).cloned().collect();
    let mut variables = Variables {
        mode: Mode::File,
        // The first of a name counts.
        given: settings.iter().rev().cloned().collect(),
        derived: Vec::new(),
        interpreted: Vec::new(),
        own: &own,
    };
    let given = variables.get("data_dir");
    let data_dir = given.and_then(|raw| {
        parse::data_dirs(&raw.name, &raw.value)
            .ok()?
            .into_iter()
            .next()
    });
    let data_dir = data_dir.unwrap_or_else(|| default_value("data_dir", parse::folder));
    let has_quorum = quorum::derive(&mut variables, &data_dir, machine, warnings)?;
    if let Some(seeds) = variables.derived.iter().find(|raw| raw.name == "seeds") {
        warnings.push(format!(
            "this node waits until it can join the controllers at {}, which must be nodes of Chronik",
            seeds.value
        ));
    }
    settings.retain(|raw| !variables.is_interpreted(raw));
    settings.extend(variables.derived);
    Ok(has_quorum)
}

/// Whether the variables are read.
#[derive(Debug, Clone, Copy)]
enum Mode<'a> {
    Read,
    /// They are no variables, but the settings of a `server.properties`.
    File,
    /// They have no listeners, so they may be meant for a client.
    NoListeners,
    /// This setting of Chronik gives an address.
    Replaced(&'a RawSetting),
}

struct Variables<'a> {
    mode: Mode<'a>,
    given: Vec<RawSetting>,
    /// Settings that follow from the given ones.
    derived: Vec<RawSetting>,
    /// The names of given settings whose effect is something other than being a setting.
    interpreted: Vec<&'static str>,
    /// Chronik's own settings.
    own: &'a [RawSetting],
}

impl<'a> Variables<'a> {
    fn new(environment: &[(String, String)], own: &'a [RawSetting]) -> Self {
        let given: Vec<RawSetting> = environment.iter().filter_map(as_setting).collect();
        let is_address = |raw: &&RawSetting| ADDRESSES.iter().any(|name| is_named(raw, name));
        let mode = match (given.iter().find(is_address), own.iter().find(is_address)) {
            (None, _) => Mode::NoListeners,
            (Some(_), Some(own)) => Mode::Replaced(own),
            (Some(_), None) => Mode::Read,
        };
        Self {
            mode,
            given,
            derived: Vec::new(),
            interpreted: Vec::new(),
            own,
        }
    }

    fn is_read(&self) -> bool {
        matches!(self.mode, Mode::Read | Mode::File)
    }

    fn is_file(&self) -> bool {
        matches!(self.mode, Mode::File)
    }

    /// Whether they are certainly meant for a broker.
    fn has_listeners(&self) -> bool {
        !matches!(self.mode, Mode::NoListeners)
    }

    /// Why a variable has no effect.
    fn why_unused(&self) -> String {
        match self.mode {
            Mode::Read | Mode::File => {
                "Chronik does not know it, or one of Chronik's own settings overrides it".to_owned()
            }
            Mode::NoListeners => {
                "KAFKA_* variables are read only with KAFKA_LISTENERS or KAFKA_ADVERTISED_LISTENERS"
                    .to_owned()
            }
            Mode::Replaced(own) => format!("KAFKA_* variables are not read, because of {own}"),
        }
    }

    fn all(&self) -> impl Iterator<Item = &RawSetting> {
        self.given.iter().chain(&self.derived)
    }

    fn get(&self, name: &str) -> Option<&RawSetting> {
        self.all().find(|raw| is_named(raw, name))
    }

    fn value(&self, name: &str) -> &str {
        self.get(name).map_or("", |raw| raw.value.trim())
    }

    fn own(&self, name: &str) -> Option<&'a RawSetting> {
        self.own.iter().rfind(|raw| is_named(raw, name))
    }

    /// The setting that the node gets.
    fn effective(&self, name: &str) -> Option<&RawSetting> {
        self.own(name).or(self.get(name).filter(|_| self.is_read()))
    }

    /// An invalid list counts as empty. It is reported when the listeners are built.
    fn addresses(&self, name: &str) -> Vec<NamedAddress> {
        NamedAddress::parse_list(self.value(name)).unwrap_or_default()
    }

    /// The names of the controllers' listeners, in capitals.
    fn controller_listeners(&self) -> Vec<String> {
        let name = "controller.listener.names";
        let names = self.own(name).or(self.get(name)).into_iter();
        let names = names.flat_map(|raw| raw.value.split(','));
        names.map(|it| it.trim().to_ascii_uppercase()).collect()
    }

    /// Adds a setting that follows from the variable `from`.
    fn derive(&mut self, from: &RawSetting, name: &str, value: String) {
        if self.get(name).is_none() {
            let (name, origin) = (name.to_owned(), from.origin.clone());
            self.derived.push(RawSetting {
                name,
                value,
                origin,
            });
        }
    }

    /// Confluent's image listens on the advertised ports if `KAFKA_LISTENERS` is missing.
    fn derive_listeners(&mut self) {
        let Some(advertised) = self.get("advertised_addr").cloned() else {
            return;
        };
        let listeners: Vec<String> = self
            .addresses("advertised_addr")
            .iter()
            .map(|it| format!("{}://0.0.0.0:{}", it.name_or_default(), it.address.port))
            .collect();
        if !listeners.is_empty() {
            self.derive(&advertised, "kafka_addr", listeners.join(","));
        }
    }

    fn is_interpreted(&self, raw: &RawSetting) -> bool {
        self.interpreted.iter().any(|name| is_named(raw, name))
    }

    /// Whether it becomes a setting of the node.
    fn is_used(&self, raw: &RawSetting) -> bool {
        if !self.is_read() || self.is_interpreted(raw) {
            return false;
        }
        match canonical_name(&raw.name) {
            Some(name) => self.own(name).is_none(),
            // A mistyped name is kept, and so refused, if ignoring it could leave the node open.
            None => raw.name.starts_with(PREFIX) || similar_name(&raw.name).is_some_and(protects),
        }
    }

    /// The variables to name in the log. Of those that may be a client's, only the ones for security.
    fn without_effect(&self) -> impl Iterator<Item = String> {
        self.given
            .iter()
            .filter(|raw| !self.is_used(raw) && !self.is_interpreted(raw))
            .filter(|raw| self.has_listeners() || canonical_name(&raw.name).is_some_and(protects))
            .map(|raw| variable_name(raw).to_owned())
    }
}

fn protects(setting: &str) -> bool {
    ["authorizer.", "listener.", "ssl.", "sasl."]
        .iter()
        .any(|prefix| setting.starts_with(prefix))
}

fn variable_name(raw: &RawSetting) -> &str {
    match &raw.origin {
        ConfigOrigin::Environment(variable) => variable,
        _ => &raw.name,
    }
}

fn as_setting((variable, value): &(String, String)) -> Option<RawSetting> {
    let name = match variable.as_str() {
        "CLUSTER_ID" | "KAFKA_CLUSTER_ID" | "KAFKA_KRAFT_CLUSTER_ID" => "cluster_id".to_owned(),
        _ => {
            let suffix = variable.strip_prefix("KAFKA_")?;
            let suffix = suffix.strip_prefix("CFG_").unwrap_or(suffix);
            suffix.to_ascii_lowercase().replace('_', ".")
        }
    };
    Some(RawSetting {
        name,
        value: value.clone(),
        origin: ConfigOrigin::Environment(variable.clone()),
    })
}
