//! The layers in which a broker setting can be set: dynamically for one broker, dynamically for all
//! brokers, at start, and the default (KIP-226). Kafka has this in `DynamicBrokerConfig`.

use std::collections::BTreeMap;

use super::broker::names_by_unit;
use super::{
    BrokerConfig, ConfigDefinition, ConfigType, ConfigValue, GroupConfig, HostPort, ListenerConfig,
    NodeConfig, TopicConfig, broker_definition, broker_synonym, dynamic_broker_definition,
    group_definition, group_synonym, topic_definition, usable_segment_bytes,
};
use chronik_base::ids::NodeId;
use chronik_core::metadata::{
    Capability, ClusterVersion, ConfigResource, DEFAULT_REPLICAS, Image, MIN_INSYNC_REPLICAS,
    MinInsync,
};
use chronik_core::wal::Durability;

const DEFAULT_REPLICATION_FACTOR: &str = "default.replication.factor";

/// The layer that a value comes from, as in Kafka's `ConfigSource`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigSource {
    DynamicTopic,
    /// Set dynamically for one broker.
    DynamicBroker,
    /// Set dynamically for all brokers.
    DynamicDefaultBroker,
    /// Set at start, in the file, the environment or on the command line.
    StaticBroker,
    Default,
    DynamicClientMetrics,
    DynamicGroup,
}

impl ConfigSource {
    /// The number of this source in DescribeConfigs responses.
    pub const fn wire(self) -> i8 {
        match self {
            Self::DynamicTopic => 1,
            Self::DynamicBroker => 2,
            Self::DynamicDefaultBroker => 3,
            Self::StaticBroker => 4,
            Self::Default => 5,
            Self::DynamicClientMetrics => 7,
            Self::DynamicGroup => 8,
        }
    }
}

/// A value of a setting in one layer. Only the value in the strongest layer applies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigSynonym {
    pub name: &'static str,
    /// The value as it was set, or `None` if it is a secret.
    pub value: Option<String>,
    pub source: ConfigSource,
}

/// The settings of one broker in all layers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConfigLayers {
    dynamic_per_broker: BTreeMap<String, String>,
    dynamic_default: BTreeMap<String, String>,
    static_config: BTreeMap<&'static str, String>,
    has_store: bool,
    /// `chronik.durability=os`.
    skips_flushes: bool,
    /// `None` without an image.
    cluster_version: Option<ClusterVersion>,
    /// The number of replicas of the topic in question, or else of one that is created without settings.
    /// `None` without an image.
    replicas: Option<usize>,
}

impl ConfigLayers {
    /// Returns the layers of a broker without dynamic settings. Chronik's own settings appear under
    /// Kafka's names.
    pub fn from_static(config: &NodeConfig) -> Self {
        let mut static_config = config.broker.clone();
        static_config.insert("node.id", config.node_id.to_string());
        static_config.insert("broker.id", config.node_id.to_string());
        let list = |address: fn(&ListenerConfig) -> Option<&HostPort>| {
            let listeners = config.listeners.iter();
            let items =
                listeners.filter_map(|it| Some(format!("{}://{}", it.name(), address(it)?)));
            items.collect::<Vec<_>>().join(",")
        };
        static_config.insert("listeners", list(|it| Some(&it.address)));
        let dirs = config.data_dirs.iter().map(|dir| dir.to_string_lossy());
        static_config.insert("log.dirs", dirs.collect::<Vec<_>>().join(","));
        let advertised = list(|it| it.advertised.as_ref());
        if !advertised.is_empty() {
            static_config.insert("advertised.listeners", advertised);
        }
        Self {
            static_config,
            has_store: config.remote.is_some(),
            skips_flushes: config.durability == Durability::Os,
            ..Self::default()
        }
    }

    /// Returns these layers with the dynamic settings of an image.
    #[must_use]
    pub fn with_image(&self, image: &Image, node: NodeId) -> Self {
        let configs = |resource: &ConfigResource| -> BTreeMap<String, String> {
            image
                .configs(resource)
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect()
        };
        let mut layers = Self {
            cluster_version: Some(image.cluster_version()),
            replicas: Some(image.default_replicas()),
            ..self.with_dynamic(
                configs(&ConfigResource::Broker(node)),
                configs(&ConfigResource::BrokerDefault),
            )
        };
        // It applies only once the node has stored it for the cluster.
        if !layers.dynamic_default.contains_key(MIN_INSYNC_REPLICAS) {
            layers.static_config.remove(MIN_INSYNC_REPLICAS);
        }
        layers
    }

    /// Returns these layers for a topic with so many replicas, on which the default of its minimum ISR depends.
    #[must_use]
    pub fn with_replicas(&self, replicas: usize) -> Self {
        Self {
            replicas: Some(replicas),
            ..self.clone()
        }
    }

    /// The default of a setting, which is lower than that in the table if there are too few replicas for it.
    fn default_of(&self, definition: &ConfigDefinition) -> Option<&'static str> {
        let replicas = self.replicas.unwrap_or(DEFAULT_REPLICAS);
        let has_default_minimum = || {
            let version = self.cluster_version;
            version.is_none_or(|it| it.supports(Capability::DefaultReplication))
        };
        let number = match definition.name {
            DEFAULT_REPLICATION_FACTOR => replicas.clamp(1, DEFAULT_REPLICAS),
            MIN_INSYNC_REPLICAS if has_default_minimum() => MinInsync::Default.value(replicas),
            MIN_INSYNC_REPLICAS => 1,
            _ => return definition.default,
        };
        Some(["1", "2", "3"][number - 1])
    }

    /// Whether new topics get as many replicas as the cluster has nodes, up to three.
    pub fn has_default_replicas(&self) -> bool {
        !self.is_set(DEFAULT_REPLICATION_FACTOR)
    }

    /// Returns these layers with other dynamic settings.
    #[must_use]
    pub fn with_dynamic(
        &self,
        dynamic_per_broker: BTreeMap<String, String>,
        dynamic_default: BTreeMap<String, String>,
    ) -> Self {
        Self {
            dynamic_per_broker,
            dynamic_default,
            static_config: self.static_config.clone(),
            ..*self
        }
    }

    /// Returns the layers before and after a dynamic layer is replaced. With `is_default` it is that of
    /// all brokers, and this broker's own values are left out.
    pub(super) fn before_and_after(
        &self,
        overrides: &BTreeMap<String, String>,
        is_default: bool,
    ) -> (Self, Self) {
        let default = self.dynamic_default.clone();
        if is_default {
            let with_default = |values| self.with_dynamic(BTreeMap::new(), values);
            (with_default(default), with_default(overrides.clone()))
        } else {
            (self.clone(), self.with_dynamic(overrides.clone(), default))
        }
    }

    /// Whether the broker has an object store.
    pub(super) fn has_store(&self) -> bool {
        self.has_store
    }

    pub(super) fn flushes_each_write(&self) -> bool {
        !self.skips_flushes
    }

    pub(super) fn cluster_version(&self) -> Option<ClusterVersion> {
        self.cluster_version
    }

    /// Whether this value is stored for this broker, or with `is_default` for all.
    pub(super) fn has_dynamic_value(&self, name: &str, value: &str, is_default: bool) -> bool {
        let layer = if is_default {
            &self.dynamic_default
        } else {
            &self.dynamic_per_broker
        };
        layer.get(name).is_some_and(|stored| stored == value)
    }

    /// Returns the values that were set for a setting, the strongest layer first.
    fn set_values(&self, name: &str) -> impl Iterator<Item = (ConfigSource, &str)> {
        [
            (
                ConfigSource::DynamicBroker,
                self.dynamic_per_broker.get(name),
            ),
            (
                ConfigSource::DynamicDefaultBroker,
                self.dynamic_default.get(name),
            ),
            (ConfigSource::StaticBroker, self.static_config.get(name)),
        ]
        .into_iter()
        .filter_map(|(source, value)| Some((source, value?.as_str())))
    }

    /// Whether a layer above the default has a value for this setting.
    pub(super) fn is_set(&self, name: &str) -> bool {
        self.set_values(name).next().is_some()
    }

    /// Returns the effective value of a setting. `None` is Kafka's null. Ignores values that this
    /// version does not accept: a newer version may have stored them.
    pub fn value(&self, definition: &ConfigDefinition) -> Option<ConfigValue> {
        self.set_values(definition.name)
            .find_map(|(_, text)| definition.parse(text).ok())
            .or_else(|| {
                let default = self.default_of(definition);
                ConfigDefinition {
                    default,
                    ..*definition
                }
                .default_value()
            })
    }

    /// Returns all effective settings of the broker.
    pub fn broker_config(&self) -> BrokerConfig {
        BrokerConfig::read(|name| {
            self.value(broker_definition(name).expect("the name is from the table"))
        })
    }

    /// Returns all values of a broker setting and of the same setting in other units, the strongest
    /// first. As in Kafka, the list begins with the first value under the setting's own name.
    pub fn synonyms(&self, definition: &'static ConfigDefinition) -> Vec<ConfigSynonym> {
        let synonyms_from = |source: ConfigSource| {
            names_by_unit(definition).iter().filter_map(move |name| {
                let synonym = dynamic_broker_definition(name)?;
                let value = match source {
                    ConfigSource::Default => self.default_of(synonym),
                    _ => self
                        .set_values(name)
                        .find(|(layer, _)| *layer == source)
                        .map(|(_, value)| value),
                }?;
                let value = (!synonym.sensitive()).then(|| value.to_owned());
                Some(ConfigSynonym {
                    name: synonym.name,
                    value,
                    source,
                })
            })
        };
        [
            ConfigSource::DynamicBroker,
            ConfigSource::DynamicDefaultBroker,
            ConfigSource::StaticBroker,
            ConfigSource::Default,
        ]
        .into_iter()
        .flat_map(synonyms_from)
        .skip_while(|synonym| synonym.name != definition.name)
        .collect()
    }

    /// Returns the value of a topic setting for topics that do not set it.
    pub fn topic_default(&self, definition: &ConfigDefinition) -> Option<ConfigValue> {
        let Some(synonym) = broker_synonym(definition.name).and_then(broker_definition) else {
            return definition.default_value();
        };
        // Any negative value means that there is no limit.
        let milliseconds = |value: i64, unit: i64| {
            ConfigValue::Long(if value < 0 {
                -1
            } else {
                value.saturating_mul(unit)
            })
        };
        let value = names_by_unit(synonym).iter().find_map(|name| {
            let in_unit = broker_definition(name)
                .expect("all units are broker settings because a test looks them up");
            let value = self.value(in_unit)?;
            Some(match (value.as_integer(), name.rsplit('.').next()) {
                (Some(number), Some("hours")) => milliseconds(number, 3_600_000),
                (Some(number), Some("minutes")) => milliseconds(number, 60_000),
                (Some(number), Some("ms"))
                    if in_unit.kind == ConfigType::Long && synonym.name == "log.retention.ms" =>
                {
                    milliseconds(number, 1)
                }
                _ => value,
            })
        });
        value.or_else(|| definition.default_value())
    }

    /// Returns the source of the value that `topic_default` returns.
    pub fn topic_default_source(&self, definition: &ConfigDefinition) -> ConfigSource {
        broker_synonym(definition.name)
            .and_then(broker_definition)
            .and_then(|synonym| {
                names_by_unit(synonym)
                    .iter()
                    .find_map(|name| self.set_values(name).next())
            })
            .map_or(ConfigSource::Default, |(source, _)| source)
    }

    /// Returns the effective value of a topic setting. `overrides` returns the values that are set
    /// on the topic.
    pub fn topic_value<'a>(
        &self,
        overrides: impl Fn(&str) -> Option<&'a str>,
        definition: &ConfigDefinition,
    ) -> Option<ConfigValue> {
        overrides(definition.name)
            .and_then(|text| match (definition.name, text.parse::<i32>()) {
                // Release 0.2 has created internal topics with less than the lower bound.
                ("segment.bytes", Ok(bytes)) => Some(ConfigValue::Int(usable_segment_bytes(bytes))),
                _ => definition.parse(text).ok(),
            })
            .or_else(|| self.topic_default(definition))
    }

    /// Returns all effective settings of a topic. `overrides` returns the values that are set on
    /// the topic.
    pub fn topic_config<'a>(&self, overrides: impl Fn(&str) -> Option<&'a str>) -> TopicConfig {
        TopicConfig::read(|name| {
            self.topic_value(
                &overrides,
                topic_definition(name).expect("the name is from the table"),
            )
        })
    }

    /// Returns a bound of a group setting. `min_or_max` is the word in the name of the broker setting
    /// that defines the bound: `group.consumer.min.session.timeout.ms` for
    /// `consumer.session.timeout.ms`.
    pub(super) fn group_bound(&self, name: &str, min_or_max: &str) -> Option<i64> {
        let (protocol, rest) = name.split_once('.')?;
        let rest = rest.strip_prefix("num.").unwrap_or(rest);
        self.value(broker_definition(&format!(
            "group.{protocol}.{min_or_max}.{rest}"
        ))?)?
        .as_integer()
    }

    /// Returns all effective settings of a group. `overrides` returns the values that are set on the
    /// group. They are clamped, because the broker's bounds may have changed since they were set.
    pub fn group_config<'a>(&self, overrides: impl Fn(&str) -> Option<&'a str>) -> GroupConfig {
        GroupConfig::read(|name| {
            let definition = group_definition(name).expect("the name is from the table");
            match overrides(name).and_then(|text| definition.parse(text).ok()) {
                Some(ConfigValue::Int(number)) => {
                    let bound = |which| i32::try_from(self.group_bound(name, which)?).ok();
                    let number = bound("min").map_or(number, |min| number.max(min));
                    Some(ConfigValue::Int(
                        bound("max").map_or(number, |max| number.min(max)),
                    ))
                }
                Some(value) => Some(value),
                None => match self.group_default(definition) {
                    // The broker has a list of assignors, and a group uses the first.
                    Some(ConfigValue::List(items)) if definition.kind == ConfigType::String => {
                        items.into_iter().next().map(ConfigValue::Text)
                    }
                    value => value,
                },
            }
        })
    }

    /// Returns the value of a group setting for groups that do not set it.
    pub fn group_default(&self, definition: &ConfigDefinition) -> Option<ConfigValue> {
        group_synonym(definition.name)
            .and_then(broker_definition)
            .and_then(|synonym| self.value(synonym))
            .or_else(|| definition.default_value())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layers(static_settings: &[(&'static str, &str)]) -> ConfigLayers {
        let static_config = static_settings
            .iter()
            .map(|(name, value)| (*name, (*value).to_owned()))
            .collect();
        ConfigLayers {
            static_config,
            ..ConfigLayers::default()
        }
    }

    fn dynamic(settings: &[(&str, &str)]) -> BTreeMap<String, String> {
        settings
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect()
    }

    #[test]
    fn retention_in_ms_has_priority_over_minutes_and_hours() {
        let week = 604_800_000;
        for (given, expected) in [
            (&[][..], week),
            (&[("log.retention.hours", "1")][..], 3_600_000),
            (
                &[("log.retention.hours", "1"), ("log.retention.minutes", "1")][..],
                60_000,
            ),
            (
                &[("log.retention.hours", "1"), ("log.retention.ms", "5")][..],
                5,
            ),
            (
                &[
                    ("log.retention.hours", "1"),
                    ("log.retention.minutes", "-1"),
                ][..],
                -1,
            ),
            (&[("log.retention.hours", "-1")][..], -1),
        ] {
            assert_eq!(
                layers(given).topic_config(|_| None).retention_ms,
                expected,
                "{given:?}"
            );
        }
    }

    #[test]
    fn the_strongest_layer_applies() {
        let at_start = layers(&[("message.max.bytes", "1"), ("min.insync.replicas", "2")]);
        let all = at_start.with_dynamic(dynamic(&[]), dynamic(&[("message.max.bytes", "2")]));
        let one = at_start.with_dynamic(
            dynamic(&[("message.max.bytes", "3")]),
            dynamic(&[("message.max.bytes", "2")]),
        );
        assert_eq!(at_start.broker_config().message_max_bytes, 1);
        assert_eq!(all.broker_config().message_max_bytes, 2);
        assert_eq!(one.broker_config().message_max_bytes, 3);
        assert_eq!(one.topic_config(|_| None).max_message_bytes, 3);
        let overrides = |name: &str| (name == "max.message.bytes").then_some("4");
        assert_eq!(one.topic_config(overrides).max_message_bytes, 4);
        assert_eq!(one.topic_config(|_| None).min_insync_replicas, 2);
        let definition = broker_definition("message.max.bytes").expect("exists");
        let sources: Vec<_> = one
            .synonyms(definition)
            .into_iter()
            .map(|it| (it.source, it.value))
            .collect();
        assert_eq!(
            sources,
            [
                (ConfigSource::DynamicBroker, Some("3".to_owned())),
                (ConfigSource::DynamicDefaultBroker, Some("2".to_owned())),
                (ConfigSource::StaticBroker, Some("1".to_owned())),
                (ConfigSource::Default, Some("1048588".to_owned())),
            ]
        );
    }

    #[test]
    fn a_group_has_its_own_settings_within_the_bounds_of_the_broker() {
        let layers = layers(&[("group.consumer.session.timeout.ms", "46000")]);
        for (own, effective) in [
            (None, 46_000),
            (Some("50000"), 50_000),
            (Some("1"), 45_000),
            (Some("99000"), 60_000),
        ] {
            let config =
                layers.group_config(|name| own.filter(|_| name == "consumer.session.timeout.ms"));
            assert_eq!(config.consumer_session_timeout_ms, effective);
        }
    }

    #[test]
    fn synonyms_begin_with_the_setting_itself() {
        let layers = layers(&[("log.retention.hours", "9")]);
        let names = |name: &str| -> Vec<_> {
            let synonyms = layers.synonyms(broker_definition(name).expect("exists"));
            synonyms
                .into_iter()
                .map(|it| (it.name, it.source))
                .collect()
        };
        assert_eq!(names("log.retention.ms"), []);
        let hours = "log.retention.hours";
        assert_eq!(
            names(hours),
            [
                (hours, ConfigSource::StaticBroker),
                (hours, ConfigSource::Default)
            ]
        );
    }

    #[test]
    fn a_value_that_this_version_does_not_accept_is_ignored() {
        let layers = layers(&[("message.max.bytes", "7")])
            .with_dynamic(dynamic(&[("message.max.bytes", "many")]), dynamic(&[]));
        assert_eq!(layers.broker_config().message_max_bytes, 7);
    }

    #[test]
    fn every_synonym_is_a_broker_setting_of_the_same_type() {
        for definition in super::super::topic_definitions() {
            if let Some(synonym) = broker_synonym(definition.name) {
                let broker_setting = broker_definition(synonym)
                    .unwrap_or_else(|| panic!("{synonym} is not in the table"));
                assert_eq!(broker_setting.kind, definition.kind, "{synonym}");
            }
            layers(&[]).topic_default(definition);
        }
        for definition in super::super::group_definitions() {
            if let Some(synonym) =
                group_synonym(definition.name).filter(|it| *it != definition.name)
            {
                assert!(
                    broker_definition(synonym).is_some(),
                    "{synonym} is not in the table"
                );
            }
            layers(&[]).group_default(definition);
        }
    }
}
