//! The dynamic broker settings that apply to all nodes. The operator sets them under its lease.

use std::collections::BTreeSet;

use chronik_config::check::{ConfigOverrides, check_broker};
use chronik_config::topic_rules::check_topic_defaults;
use chronik_config::{Settings, UpdateMode, broker_definitions};
use chronik_core::metadata::{
    Capability, ConfigChange, ConfigResource, Image, MIN_INSYNC_REPLICAS,
};
use tonic::Status;

use super::proto::{DescribeConfigsResponse, NodesConfig, SetConfigsRequest};

/// Describes all broker settings, ordered by name.
pub fn describe(image: &Image) -> DescribeConfigsResponse {
    let current = overrides(image, &ConfigResource::BrokerDefault);
    let config = |definition: &chronik_config::ConfigDefinition| NodesConfig {
        name: definition.name.to_owned(),
        value: current
            .get(definition.name)
            .filter(|_| !definition.sensitive())
            .cloned(),
        is_set: current.contains_key(definition.name),
        dynamic: definition.update_mode == UpdateMode::ClusterWide,
        has_effect: definition.has_effect(),
    };
    let mut configs: Vec<NodesConfig> = broker_definitions().iter().map(config).collect();
    configs.sort_by(|one, other| one.name.cmp(&other.name));
    DescribeConfigsResponse { configs }
}

/// Returns the changes that a request makes. Settings that already have the requested value are
/// left out.
pub fn changes(
    settings: &Settings,
    image: &Image,
    request: &SetConfigsRequest,
) -> Result<Vec<ConfigChange>, Status> {
    let contradictory: BTreeSet<&String> = request
        .reset
        .iter()
        .filter(|name| request.values.contains_key(*name))
        .collect();
    if let Some(name) = contradictory.first() {
        return Err(Status::invalid_argument(format!(
            "change settings: the request both sets and resets {name}; do only one"
        )));
    }
    let current = overrides(image, &ConfigResource::BrokerDefault);
    let mut wanted = current.clone();
    for name in &request.reset {
        // Nodes of earlier releases would each apply the value that they were started with.
        if name == MIN_INSYNC_REPLICAS && !image.supports(Capability::DefaultReplication) {
            let configured = settings.config().broker.get(MIN_INSYNC_REPLICAS);
            wanted.insert(name.clone(), configured.map_or("1", |it| it).to_owned());
        } else {
            wanted.remove(name);
        }
    }
    wanted.extend(
        request
            .values
            .iter()
            .map(|(name, value)| (name.clone(), value.clone())),
    );
    check_broker(&settings.layers(image), &wanted, true)
        .map_err(|why| Status::invalid_argument(why.to_string()))?;
    // With this code, the operator reports the setting instead of retrying.
    check_topic_defaults(&settings.layers(image), &wanted, true)
        .map_err(|why| Status::invalid_argument(format!("POLICY_VIOLATION: {why}")))?;
    Ok(difference(&current, &wanted))
}

/// The changes that turn the current settings into the wanted ones.
pub(super) fn difference(current: &ConfigOverrides, wanted: &ConfigOverrides) -> Vec<ConfigChange> {
    let removed = current
        .keys()
        .filter(|name| !wanted.contains_key(*name))
        .map(|name| (name.clone(), None));
    let set = wanted
        .iter()
        .filter(|(name, value)| current.get(*name) != Some(*value));
    removed
        .chain(set.map(|(name, value)| (name.clone(), Some(value.clone()))))
        .collect()
}

/// The settings that are set for a resource in the metadata.
pub(super) fn overrides(image: &Image, resource: &ConfigResource) -> ConfigOverrides {
    image
        .configs(resource)
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}
