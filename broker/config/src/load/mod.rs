//! Reads the static configuration of a node from its file, the environment and the command line.
//!
//! `sources` and `server_properties` read the settings from their sources as text. This file determines
//! the value that applies for each setting. `parse` converts it to its type. `listeners` builds the
//! listeners, `remote` the object store, `console` the web console, and `kafka_variables` reads the
//! variables of Kafka's container images.

mod console;
mod kafka_variables;
#[cfg(test)]
mod listener_tests;
mod listeners;
mod parse;
mod remote;
mod server_properties;
mod sources;
mod store_url;
#[cfg(test)]
mod tests;
mod yaml;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use chronik_base::ids::NodeId;
use chronik_base::io::properties;
use chronik_base::io::text::decode_text;
use chronik_base::security::authorizer::AuthorizerConfig;
pub use sources::canonical_name;
use sources::{RawSetting, read_environment, read_yaml, similar_name};

use super::cluster::ExplicitIds;
use super::error::ConfigError;
use super::machine::{BlankMachine, Machine};
use super::origin::ConfigOrigin;
use super::{
    ClusterConfig, ConfigLayers, HostPort, LinkSecurity, ListenerConfig, NODE_SETTINGS,
    NamedAddress, NodeConfig, RegistryConfig, Resources, StoreConfig, broker_definition,
    safeguards,
};

/// The effective value of each setting that was given, by its canonical name.
type EffectiveSettings = BTreeMap<&'static str, RawSetting>;

/// Reads the configuration as [`load_on`] does, without looking at this machine.
pub fn load(
    file: Option<&Path>,
    environment: impl IntoIterator<Item = (String, String)>,
    command_line: impl IntoIterator<Item = (String, String)>,
) -> Result<NodeConfig, ConfigError> {
    load_on(&BlankMachine, file, environment, command_line)
}

/// Reads the configuration of a node on `machine` from its file, the `CHRONIK_*` and `KAFKA_*`
/// variables among `environment`, and the settings on the command line. The file is YAML, or Kafka's
/// `server.properties`.
pub fn load_on(
    machine: &dyn Machine,
    file: Option<&Path>,
    environment: impl IntoIterator<Item = (String, String)>,
    command_line: impl IntoIterator<Item = (String, String)>,
) -> Result<NodeConfig, ConfigError> {
    let environment: Vec<(String, String)> = environment.into_iter().collect();
    let overrides = read_overrides(environment.iter().cloned(), command_line)?;
    let file = match read_file(file, &overrides)? {
        ConfigFile::Yaml(settings) => {
            let settings = [settings, overrides].concat();
            return kafka_variables::configure(&environment, &settings, machine);
        }
        ConfigFile::Properties(file) => file,
    };
    let (mut settings, mut warnings) = ([file.settings, overrides].concat(), Vec::new());
    let has_quorum = kafka_variables::derive_quorum_of_file(&mut settings, machine, &mut warnings)?;
    let mut config = kafka_variables::configure(&environment, &settings, machine)?;
    config.has_quorum_variables |= has_quorum;
    config.warnings.extend(warnings);
    config.without_effect.extend(file.unknown);
    Ok(config)
}

/// Reads only the settings of the object store, from the same sources as [`load_on`]. This is for
/// commands that use the store without a node. Returns `None` if `chronik.remote.url` is not set.
pub fn load_store(
    file: Option<&Path>,
    environment: impl IntoIterator<Item = (String, String)>,
    command_line: impl IntoIterator<Item = (String, String)>,
) -> Result<Option<StoreConfig>, ConfigError> {
    let environment = environment.into_iter();
    let of_store = environment.filter(|(name, _)| name.starts_with("CHRONIK_REMOTE_"));
    let overrides = read_overrides(of_store, command_line)?;
    let mut settings = match read_file(file, &overrides)? {
        ConfigFile::Yaml(settings) => settings,
        ConfigFile::Properties(file) => file.settings,
    };
    settings.retain(|raw| remote::is_remote_setting(&raw.name));
    settings.extend(overrides);
    settings.iter().try_for_each(RawSetting::check_path)?;
    remote::store_config(&effective_settings(settings)?, &mut Vec::new())
}

/// Returns the settings of the environment and of the command line, which override the file.
fn read_overrides(
    environment: impl IntoIterator<Item = (String, String)>,
    command_line: impl IntoIterator<Item = (String, String)>,
) -> Result<Vec<RawSetting>, ConfigError> {
    let mut overrides = Vec::new();
    read_environment(environment, &mut overrides)?;
    overrides.extend(command_line.into_iter().map(|(name, value)| RawSetting {
        name,
        value,
        origin: ConfigOrigin::CommandLine,
    }));
    Ok(overrides)
}

enum ConfigFile {
    Yaml(Vec<RawSetting>),
    Properties(server_properties::ServerProperties),
}

fn read_file(file: Option<&Path>, overrides: &[RawSetting]) -> Result<ConfigFile, ConfigError> {
    let Some(path) = file else {
        return Ok(ConfigFile::Yaml(Vec::new()));
    };
    let unreadable = |source| ConfigError::Read {
        path: path.into(),
        source,
    };
    let bytes = std::fs::read(path).map_err(unreadable)?;
    let text = properties::decode(&bytes);
    if server_properties::is_properties(path, &text) {
        return server_properties::read(path, &text, overrides).map(ConfigFile::Properties);
    }
    let text = decode_text(&bytes).map_err(unreadable)?;
    read_yaml(path, &text).map(ConfigFile::Yaml)
}

/// Checks whether a node with this environment could start with a configuration file. `text` is the
/// content of the file.
pub fn check_file(
    text: &str,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<(), ConfigError> {
    let mut settings = read_yaml(Path::new("chronik.yaml"), text)?;
    read_environment(environment, &mut settings)?;
    build_config(settings, &BlankMachine).map(drop)
}

/// Returns the id of the node that this environment configures, or `None` if the environment does
/// not configure a node id. Ignores all other settings.
pub fn node_id_in_environment(
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<Option<NodeId>, ConfigError> {
    const NAMES: [&str; 4] = [
        "CHRONIK_NODE_ID",
        "CHRONIK_BROKER_ID",
        "CHRONIK_POOL_FIRST_NODE_ID",
        "CHRONIK_POD_INDEX",
    ];
    let mut settings = Vec::new();
    read_environment(
        environment
            .into_iter()
            .filter(|(name, _)| NAMES.contains(&name.as_str())),
        &mut settings,
    )?;
    let settings = effective_settings(settings)?;
    if settings.is_empty() {
        Ok(None)
    } else {
        node_id(&settings).map(Some)
    }
}

/// Determines the value that applies for each setting. `settings` is ordered by priority, the
/// lowest first. A later source overrides an earlier one only under the same name. Different names
/// of the same setting must have the same value, whatever their sources are.
fn effective_settings(settings: Vec<RawSetting>) -> Result<EffectiveSettings, ConfigError> {
    let contradiction = |one: &RawSetting, other: &RawSetting| {
        ConfigError::Contradiction(format!(
            "{one} and {other} are the same setting: remove one of them"
        ))
    };
    let mut by_name: BTreeMap<(&'static str, String), RawSetting> = BTreeMap::new();
    for next in settings {
        let Some(canonical) = canonical_name(&next.name) else {
            return Err(ConfigError::UnknownSetting {
                suggestion: similar_name(&next.name),
                name: next.name,
                origin: next.origin,
            });
        };
        let key = (canonical, next.name.clone());
        if let Some(previous) = by_name.get(&key)
            && previous.origin.priority() == next.origin.priority()
            && next.origin != ConfigOrigin::CommandLine
            && !is_same_value(canonical, previous, &next)
        {
            return Err(contradiction(previous, &next));
        }
        by_name.insert(key, next);
    }
    let mut effective = EffectiveSettings::new();
    for ((canonical, _), next) in by_name {
        if let Some(previous) = effective.get(canonical)
            && !is_same_value(canonical, previous, &next)
        {
            return Err(contradiction(previous, &next));
        }
        effective.insert(canonical, next);
    }
    Ok(effective)
}

/// Returns whether two values of a setting mean the same. Their syntax may differ, because it
/// depends on the name under which they were given.
fn is_same_value(canonical_name: &str, one: &RawSetting, other: &RawSetting) -> bool {
    if canonical_name == "data_dir" {
        return is_same_data_dirs(one, other);
    }
    let (one, other) = (one.value.trim(), other.value.trim());
    let is_same_listener = |(one, other): (&NamedAddress, &NamedAddress)| {
        let (a, b) = (&one.address, &other.address);
        one.name_or_default() == other.name_or_default()
            && (a == b || a.port == b.port && a.is_wildcard() && b.is_wildcard())
    };
    let is_same_address = || match [one, other].map(NamedAddress::parse_list) {
        [Ok(one), Ok(other)] => {
            one.len() == other.len() && one.iter().zip(&other).all(is_same_listener)
        }
        _ => false,
    };
    match canonical_name {
        "kafka_addr" | "advertised_addr" => one == other || is_same_address(),
        _ => one == other,
    }
}

/// `data_dir` agrees with a list that begins with it. The list applies then, because its names sort
/// after `data_dir`.
fn is_same_data_dirs(one: &RawSetting, other: &RawSetting) -> bool {
    match [one, other].map(|raw| parse::data_dirs(&raw.name, &raw.value)) {
        [Ok(ones), Ok(others)] if one.name == "data_dir" || other.name == "data_dir" => {
            ones[0] == others[0]
        }
        [ones, others] => ones == others,
    }
}

fn data_dirs(settings: &EffectiveSettings) -> Result<Vec<PathBuf>, ConfigError> {
    let name = settings.get("data_dir").map_or("data_dir", |raw| &raw.name);
    setting(settings, "data_dir", |text| parse::data_dirs(name, text))
}

fn build_config(
    settings: Vec<RawSetting>,
    machine: &dyn Machine,
) -> Result<NodeConfig, ConfigError> {
    settings.iter().try_for_each(RawSetting::check_path)?;
    let has_prefix = |raw: &RawSetting| raw.name.starts_with(listeners::PREFIX);
    let (prefixed, settings): (Vec<_>, Vec<_>) = settings.into_iter().partition(has_prefix);
    let settings = effective_settings(settings)?;
    let mut without_effect: Vec<String> = settings
        .keys()
        .filter(|name| broker_definition(name).is_some_and(|it| !it.has_effect()))
        .map(ToString::to_string)
        .collect();
    let authorizer = authorizer(&settings)?;
    if authorizer.is_none() {
        let names = ["super.users", "allow.everyone.if.no.acl.found"].into_iter();
        let given = names.filter(|name| settings.contains_key(*name));
        without_effect.extend(given.map(str::to_owned));
    }
    let listeners = listeners::listeners(&settings, &prefixed, &mut without_effect)?;
    let mut config = NodeConfig {
        remote: remote::remote_config(&settings, &mut without_effect)?,
        console: console::read(&settings, &listeners, &mut without_effect)?,
        registry: web_port(
            "schema_registry",
            &settings,
            &listeners,
            &mut without_effect,
        )?
        .map(|(address, listener, _)| RegistryConfig { address, listener }),
        listeners,
        without_effect,
        warnings: Vec::new(),
        has_quorum_variables: false,
        advertised_listeners_file: optional_setting(
            &settings,
            "advertised_listeners_file",
            parse::file,
        )?,
        http_tls_dir: optional_setting(&settings, "http_tls_dir", parse::folder)?,
        http_addr: setting(&settings, "http_addr", str::parse)?,
        data_dirs: data_dirs(&settings)?,
        node_id: node_id(&settings)?,
        rack_file: rack_file(&settings)?,
        cluster_id: optional_setting(&settings, "cluster_id", parse::cluster_id)?,
        cluster: cluster_config(&settings)?,
        authorizer,
        durability: setting(&settings, "chronik.durability", parse::durability)?,
        disk_stall_timeout: setting(&settings, "chronik.disk.stall.timeout.ms", parse::timeout)?,
        health_recovery_time: setting(&settings, "chronik.health.recovery.ms", parse::timeout)?,
        timeout_scale: setting(&settings, "chronik.timeout.scale", str::parse)?,
        scrub_interval: setting(&settings, "chronik.scrub.interval.ms", parse::timeout)?,
        scrub_bytes_per_second: setting(
            &settings,
            "chronik.scrub.bytes.per.second",
            parse::byte_rate,
        )?,
        load_window: setting(&settings, "chronik.load.window.ms", parse::timeout)?,
        max_decompressed_batch_bytes: setting(
            &settings,
            "chronik.max.decompressed.batch.bytes",
            parse::byte_size,
        )?,
        resources: resources(&settings, machine)?,
        response_memory_bytes: optional_setting(
            &settings,
            "chronik.response.memory.bytes",
            parse::response_memory,
        )?,
        mirror_config_dir: setting(&settings, "chronik.mirror.config.dir", |text| {
            Ok((!text.is_empty()).then(|| PathBuf::from(text)))
        })?,
        broker: broker_settings(&settings)?,
    };
    config.warnings = remote::check(&config)?;
    let layers = ConfigLayers::from_static(&config);
    check_safeguards(&layers, &settings)?;
    layers
        .broker_config()
        .check()
        .map_err(ConfigError::Contradiction)?;
    let explicit_ids = ExplicitIds {
        node: settings.contains_key("node_id") || settings.contains_key(POOL_FIRST_NODE_ID),
        cluster: settings.contains_key("cluster_id"),
    };
    config
        .cluster
        .check(config.node_id, explicit_ids)
        .map_err(ConfigError::Contradiction)?;
    Ok(config)
}

fn check_safeguards(
    layers: &ConfigLayers,
    settings: &EffectiveSettings,
) -> Result<(), ConfigError> {
    let refusal = settings.iter().find_map(|(name, raw)| {
        let reason = safeguards::objection(layers, broker_definition(name)?, &raw.value)?;
        Some(invalid_value(raw, reason.to_owned()))
    });
    refusal.map_or(Ok(()), Err)
}

/// Returns `{port}_addr` if it is set, the index of the port's listener, and all its settings. An empty value
/// counts as none, so that a later source can take a setting back.
fn web_port(
    port: &str,
    settings: &EffectiveSettings,
    listeners: &[ListenerConfig],
    without_effect: &mut Vec<String>,
) -> Result<Option<(HostPort, usize, EffectiveSettings)>, ConfigError> {
    let mut settings = settings.clone();
    settings
        .retain(|name, raw| name.starts_with(&format!("{port}_")) && !raw.value.trim().is_empty());
    let name = |suffix: &str| {
        settings
            .keys()
            .copied()
            .find(|name| name.strip_prefix(port) == Some(suffix))
    };
    let address = name("_addr").map(|name| optional_setting(&settings, name, str::parse));
    let Some(address) = address.transpose()?.flatten() else {
        without_effect.extend(settings.keys().map(ToString::to_string));
        return Ok(None);
    };
    let listener = name("_listener").map(|name| settings[name].value.trim());
    let listener = super::listeners::find_listener(listeners, port, listener)
        .map_err(ConfigError::Listener)?;
    Ok(Some((address, listener, settings)))
}

fn resources(
    settings: &EffectiveSettings,
    machine: &dyn Machine,
) -> Result<Resources, ConfigError> {
    let cores = optional_setting(settings, "chronik.cores", parse::cores)?;
    let memory = optional_setting(settings, "chronik.memory.bytes", parse::memory)?;
    let memory = memory.into_iter().chain(machine.memory_bytes()).min();
    Ok(Resources {
        cores: cores.unwrap_or_else(|| machine.cores()),
        memory_bytes: memory.unwrap_or(Resources::default().memory_bytes),
    })
}

fn cluster_config(settings: &EffectiveSettings) -> Result<ClusterConfig, ConfigError> {
    let tls_dir = optional_setting(settings, "tls_dir", parse::folder)?;
    let insecure_links = setting(settings, "insecure_links", parse::boolean)?;
    let link_security =
        LinkSecurity::from_settings(tls_dir, insecure_links).map_err(ConfigError::Contradiction)?;
    let listen_addr = |name| {
        let given = optional_setting(settings, name, str::parse)?;
        let default = default_value(name, str::parse);
        link_security
            .listen_addr(name, given, default)
            .map_err(ConfigError::Contradiction)
    };
    let peer_addresses = |name| {
        optional_setting(settings, name, parse::peer_addresses).map(Option::unwrap_or_default)
    };
    Ok(ClusterConfig {
        grpc_addr: listen_addr("grpc_addr")?,
        grpc_advertised_addr: optional_setting(
            settings,
            "grpc_advertised_addr",
            parse::peer_address,
        )?,
        wal_receiver_addr: listen_addr("wal_receiver_addr")?,
        wal_receiver_advertised_addr: optional_setting(
            settings,
            "wal_receiver_advertised_addr",
            parse::peer_address,
        )?,
        initial_voters: optional_setting(settings, "initial_voters", parse::initial_voters)?
            .unwrap_or_default(),
        seeds: peer_addresses("seeds")?,
        replication_followers: peer_addresses("replication_followers")?,
        link_security,
    })
}

/// Returns the settings of the authorizer, if `authorizer.class.name` turns it on.
fn authorizer(settings: &EffectiveSettings) -> Result<Option<AuthorizerConfig>, ConfigError> {
    let config = AuthorizerConfig {
        super_users: setting(settings, "super.users", parse::principals)?,
        allow_everyone_if_no_acl_found: setting(
            settings,
            "allow.everyone.if.no.acl.found",
            parse::boolean,
        )?,
    };
    let enabled = optional_setting(settings, "authorizer.class.name", parse::authorizer_class)?;
    Ok((enabled == Some(true)).then_some(config))
}

/// The settings that together replace `node_id` on Kubernetes.
const POOL_FIRST_NODE_ID: &str = "pool_first_node_id";
const POD_INDEX: &str = "pod_index";

/// Returns the node id: either `node_id`, or the sum of `pool_first_node_id` and `pod_index`. It is
/// an error if both are given, because it would be unclear which of them applies.
fn node_id(settings: &EffectiveSettings) -> Result<NodeId, ConfigError> {
    let contradiction = |message: String| Err(ConfigError::Contradiction(message));
    let (pool, pod) = match (settings.get(POOL_FIRST_NODE_ID), settings.get(POD_INDEX)) {
        (None, None) => return setting(settings, "node_id", parse::node_id),
        (Some(pool), None) => return contradiction(format!("{pool} is given without {POD_INDEX}")),
        (None, Some(pod)) => {
            return contradiction(format!("{pod} is given without {POOL_FIRST_NODE_ID}"));
        }
        (Some(pool), Some(pod)) => (pool, pod),
    };
    if let Some(id) = settings.get("node_id") {
        return contradiction(format!(
            "{id} cannot be combined with {pool} and {pod}: remove either the one or the others"
        ));
    }
    let number = |raw: &RawSetting| {
        parse::node_id(raw.value.trim())
            .map(NodeId::get)
            .map_err(|reason| invalid_value(raw, reason))
    };
    match number(pool)?
        .checked_add(number(pod)?)
        .map(NodeId::try_from)
    {
        Some(Ok(id)) => Ok(id),
        _ => contradiction(format!(
            "the sum of {pool} and {pod} is more than the largest node id, {}",
            i32::MAX
        )),
    }
}

fn rack_file(settings: &EffectiveSettings) -> Result<Option<PathBuf>, ConfigError> {
    const NAME: &str = "broker_rack_file";
    if let (Some(file), Some(rack)) = (settings.get(NAME), settings.get("broker.rack")) {
        return Err(ConfigError::Contradiction(format!(
            "{file} and {rack} both set the rack: remove one of them"
        )));
    }
    optional_setting(settings, NAME, parse::file)
}

/// Returns the values of Kafka's broker settings.
fn broker_settings(
    settings: &EffectiveSettings,
) -> Result<BTreeMap<&'static str, String>, ConfigError> {
    let of_kafka = settings
        .iter()
        .filter(|(name, _)| broker_definition(name).is_some());
    of_kafka
        .map(|(name, raw)| Ok((*name, valid_text(name, raw)?)))
        .collect()
}

/// Returns a value as text. That of one of Kafka's settings is checked, and written as Kafka shows it.
fn valid_text(name: &str, raw: &RawSetting) -> Result<String, ConfigError> {
    let Some(definition) = broker_definition(name) else {
        return Ok(raw.value.trim().to_owned());
    };
    let value = definition.parse(&raw.value);
    Ok(value
        .map_err(|error| invalid_value(raw, error.reason))?
        .to_string())
}

/// Returns one of Chronik's own settings, or its default.
fn setting<T>(
    settings: &EffectiveSettings,
    name: &'static str,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<T, ConfigError> {
    let value = optional_setting(settings, name, &parse)?;
    Ok(value.unwrap_or_else(|| default_value(name, parse)))
}

fn optional_setting<T>(
    settings: &EffectiveSettings,
    name: &'static str,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<Option<T>, ConfigError> {
    settings
        .get(name)
        .map(|raw| parse(raw.value.trim()).map_err(|reason| invalid_value(raw, reason)))
        .transpose()
}

fn default_value<T>(name: &str, parse: impl Fn(&str) -> Result<T, String>) -> T {
    let definition = NODE_SETTINGS
        .iter()
        .find(|definition| definition.name == name)
        .expect("the name is in the table");
    parse(definition.default).expect("the defaults are valid because a test loads them")
}

fn invalid_value(raw: &RawSetting, reason: String) -> ConfigError {
    ConfigError::InvalidValue {
        name: raw.name.clone(),
        value: raw.displayed_value().to_owned(),
        origin: raw.origin.clone(),
        reason,
    }
}
