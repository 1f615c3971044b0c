//! The brokers' settings. Static settings are in the configuration file that brokers read when they
//! start. Dynamic settings are changed while they run.

use std::collections::BTreeMap;

use serde_json::json;

use super::{DesiredCluster, Kind, Object, cloud_identity};
use crate::admin::proto::NodesConfig;
use crate::names;

/// The directory where the configuration file is mounted.
pub(super) const MOUNT_PATH: &str = "/etc/chronik/config";
pub(super) const FILE_NAME: &str = "chronik.yaml";

/// The cluster-wide dynamic settings, one per line. A test compares them with the brokers' reference
/// page.
const DYNAMIC_SETTINGS: &str = include_str!("dynamic-settings.txt");

fn is_dynamic(name: &str) -> bool {
    DYNAMIC_SETTINGS.lines().any(|line| line == name)
}

/// The settings that take effect when a broker starts.
pub fn static_settings(config: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    config
        .iter()
        .filter(|(name, _)| !is_dynamic(name))
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect()
}

/// The settings that take effect while brokers run.
pub fn dynamic_settings(config: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    config
        .iter()
        .filter(|(name, _)| is_dynamic(name))
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect()
}

/// The dynamic settings that have another value in the running brokers.
pub fn changed_dynamic_settings(
    config: &BTreeMap<String, String>,
    current: &[NodesConfig],
) -> BTreeMap<String, String> {
    let mut settings = dynamic_settings(config);
    settings.retain(|name, value| {
        let is_same = |it: &NodesConfig| it.name == *name && it.value.as_ref() == Some(value);
        !current.iter().any(is_same)
    });
    settings
}

/// The content of the brokers' configuration file.
pub(super) fn config_file(desired: &DesiredCluster) -> String {
    file_with(&static_settings(&desired.spec.config))
}

/// The content of a configuration file with these settings.
pub fn file_with(settings: &BTreeMap<String, String>) -> String {
    serde_yaml::to_string(&json!({ "config": settings }))
        .expect("a map of strings can be written as YAML")
}

pub(super) fn config_map(desired: &DesiredCluster) -> Object {
    let name = names::config_map(&desired.name);
    let annotations = BTreeMap::from_iter(cloud_identity::config_map_annotation(desired));
    let value = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": desired.metadata_with(&name, names::labels(&desired.name), annotations),
        "data": { FILE_NAME: config_file(desired) },
    });
    Object::new(Kind::ConfigMap, value)
}
