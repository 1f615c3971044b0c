//! The settings of the schema registry, and what they forbid.

use chronik_core::metadata::topic_names::SCHEMAS_TOPIC;
use chronik_core::metadata::{Capability, ClusterVersion};

use super::{BrokerConfig, ConfigLayers, HostPort, TopicConfig};

pub(super) const ENABLE: &str = "chronik.schema.registry.enable";

/// The port of the REST API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegistryConfig {
    pub address: HostPort,
    /// The index of the listener whose authentication and TLS settings apply.
    pub listener: usize,
}

/// Fails while nodes of an earlier release may run. They would let clients write to the topic.
pub(super) fn check_version(version: Option<ClusterVersion>) -> Result<(), String> {
    let needed = Capability::SchemaRegistry.since();
    if version.is_some_and(|it| it < needed) {
        return Err(format!(
            "{ENABLE} needs cluster version {needed}; finish the upgrade first"
        ));
    }
    Ok(())
}

/// Fails with the reason if the registry is off.
pub(super) fn check_is_on(
    broker: &BrokerConfig,
    version: Option<ClusterVersion>,
) -> Result<(), String> {
    if !broker.chronik_schema_registry_enable {
        return Err(format!("{ENABLE} is false"));
    }
    check_version(version)
}

/// Keeps retention away from the schemas.
pub(super) fn check_topic(
    layers: &ConfigLayers,
    topic: &str,
    config: &TopicConfig,
) -> Result<(), String> {
    if topic == SCHEMAS_TOPIC
        && config.cleanup_policy != ["compact"]
        && check_is_on(&layers.broker_config(), layers.cluster_version()).is_ok()
    {
        return Err(format!(
            "{SCHEMAS_TOPIC} must have cleanup.policy=compact while {ENABLE} is true"
        ));
    }
    Ok(())
}
