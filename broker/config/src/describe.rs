//! Lists the effective settings of topics, brokers, groups and client-metrics subscriptions with
//! their sources, for DescribeConfigs and CreateTopics responses.

use super::broker::quota_definitions;
use super::{
    CLIENT_METRICS_DEFINITIONS, ConfigDefinition, ConfigLayers, ConfigSource, ConfigSynonym,
    UpdateMode, broker_definition, broker_definitions, broker_synonym, group_definitions,
    group_synonym, topic_definitions,
};

/// A setting of a resource with its effective value.
#[derive(Debug, Clone, PartialEq)]
pub struct ConfigEntry {
    pub definition: &'static ConfigDefinition,
    /// `None` is Kafka's null, or a secret.
    pub value: Option<String>,
    pub source: ConfigSource,
    /// Whether the setting cannot change while the broker runs.
    pub read_only: bool,
    /// The values in all layers, the strongest first.
    pub synonyms: Vec<ConfigSynonym>,
}

impl ConfigEntry {
    fn new(
        definition: &'static ConfigDefinition,
        value: Option<String>,
        read_only: bool,
        synonyms: Vec<ConfigSynonym>,
    ) -> Self {
        let source = synonyms
            .first()
            .map_or(ConfigSource::Default, |first| first.source);
        let value = value.filter(|_| !definition.sensitive());
        Self {
            definition,
            value,
            source,
            read_only,
            synonyms,
        }
    }
}

/// Lists all settings of a topic. `overrides` returns the values that are set on the topic.
pub fn topic_entries<'a>(
    layers: &ConfigLayers,
    overrides: impl Fn(&str) -> Option<&'a str>,
) -> Vec<ConfigEntry> {
    let entry = |definition: &'static ConfigDefinition| {
        let value = layers
            .topic_value(&overrides, definition)
            .map(|value| value.to_string());
        let own_synonym = overrides(definition.name).map(|_| ConfigSynonym {
            name: definition.name,
            value: value.clone(),
            source: ConfigSource::DynamicTopic,
        });
        let broker_setting = broker_synonym(definition.name).and_then(broker_definition);
        let broker_synonyms = broker_setting.map(|it| layers.synonyms(it));
        let synonyms = own_synonym
            .into_iter()
            .chain(broker_synonyms.into_iter().flatten())
            .collect();
        ConfigEntry::new(definition, value, false, synonyms)
    };
    // Chronik's own settings are listed only when they are set, because tools copy settings to Kafka.
    let entries = topic_definitions().iter().map(entry);
    entries
        .filter(|it| !it.definition.is_own() || it.source != ConfigSource::Default)
        .collect()
}

/// Lists all settings of a new topic for CreateTopics responses (KIP-525). As in Kafka, they differ
/// from `topic_entries` where a value comes from a broker setting in another unit, such as
/// `log.retention.hours`: the source is that of the other unit.
pub fn new_topic_entries<'a>(
    layers: &ConfigLayers,
    overrides: impl Fn(&str) -> Option<&'a str>,
) -> Vec<ConfigEntry> {
    let mut entries = topic_entries(layers, &overrides);
    for entry in &mut entries {
        if overrides(entry.definition.name).is_none() {
            entry.source = layers.topic_default_source(entry.definition);
        }
    }
    entries
}

/// Lists all settings of this broker.
pub fn broker_entries(layers: &ConfigLayers) -> Vec<ConfigEntry> {
    let entry = |definition: &'static ConfigDefinition| {
        let value = layers.value(definition).map(|value| value.to_string());
        ConfigEntry::new(
            definition,
            value,
            definition.update_mode == UpdateMode::ReadOnly,
            layers.synonyms(definition),
        )
    };
    let quotas = quota_definitions()
        .iter()
        .map(entry)
        .filter(|it| it.source != ConfigSource::Default);
    // Like the quotas, Chronik's own settings are listed only when they are set.
    broker_definitions()
        .iter()
        .filter(|it| !it.is_own() || layers.is_set(it.name))
        .map(entry)
        .chain(quotas)
        .collect()
}

/// Lists the settings that are set dynamically for all brokers.
pub fn broker_default_entries(layers: &ConfigLayers) -> Vec<ConfigEntry> {
    let entry = |definition: &'static ConfigDefinition| {
        let synonyms: Vec<_> = layers
            .synonyms(definition)
            .into_iter()
            .filter(|it| it.source == ConfigSource::DynamicDefaultBroker)
            .collect();
        let value = synonyms.first()?.value.clone();
        Some(ConfigEntry::new(
            definition,
            value,
            definition.update_mode == UpdateMode::ReadOnly,
            synonyms,
        ))
    };
    let definitions = broker_definitions().iter().chain(quota_definitions());
    definitions.filter_map(entry).collect()
}

/// Lists all settings of a group. `overrides` returns the values that are set on the group.
pub fn group_entries<'a>(
    layers: &ConfigLayers,
    overrides: impl Fn(&str) -> Option<&'a str>,
) -> Vec<ConfigEntry> {
    let entry = |definition: &'static ConfigDefinition| {
        let own_value = overrides(definition.name)
            .and_then(|text| definition.parse(text).ok())
            .map(|value| value.to_string());
        let value = own_value.clone().or_else(|| {
            layers
                .group_default(definition)
                .map(|value| value.to_string())
        });
        let own_synonym = own_value
            .map(|value| ConfigSynonym {
                name: definition.name,
                value: Some(value),
                source: ConfigSource::DynamicGroup,
            })
            .into_iter();
        let broker_synonyms = group_synonym(definition.name).map_or_else(Vec::new, |name| {
            match broker_definition(name) {
                Some(broker_setting) => layers.synonyms(broker_setting),
                None => vec![ConfigSynonym {
                    name,
                    value: definition.default.map(str::to_owned),
                    source: ConfigSource::Default,
                }],
            }
        });
        ConfigEntry::new(
            definition,
            value,
            false,
            own_synonym.chain(broker_synonyms).collect(),
        )
    };
    group_definitions().iter().map(entry).collect()
}

/// Lists all settings of a client-metrics subscription. `overrides` returns the values that are set
/// on it.
pub fn client_metrics_entries<'a>(overrides: impl Fn(&str) -> Option<&'a str>) -> Vec<ConfigEntry> {
    let entry = |definition: &'static ConfigDefinition| {
        let own_value = overrides(definition.name)
            .and_then(|text| definition.parse(text).ok())
            .map(|value| value.to_string());
        let synonyms = own_value
            .iter()
            .map(|value| ConfigSynonym {
                name: definition.name,
                value: Some(value.clone()),
                source: ConfigSource::DynamicClientMetrics,
            })
            .collect();
        ConfigEntry::new(
            definition,
            own_value.or_else(|| definition.default.map(str::to_owned)),
            false,
            synonyms,
        )
    };
    CLIENT_METRICS_DEFINITIONS.iter().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find<'a>(entries: &'a [ConfigEntry], name: &str) -> &'a ConfigEntry {
        entries
            .iter()
            .find(|entry| entry.definition.name == name)
            .unwrap_or_else(|| panic!("{name} is not listed"))
    }

    /// The numbers are those of Apache Kafka 4.4.
    #[test]
    fn as_many_settings_are_listed_as_by_kafka() {
        let layers = ConfigLayers::default();
        assert_eq!(topic_entries(&layers, |_| None).len(), 37);
        assert_eq!(broker_entries(&layers).len(), 350);
        assert_eq!(group_entries(&layers, |_| None).len(), 21);
        assert_eq!(client_metrics_entries(|_| None).len(), 3);
        assert!(broker_default_entries(&layers).is_empty());
    }

    #[test]
    fn a_value_of_the_topic_is_listed_first_and_in_its_canonical_form() {
        let overrides =
            |name: &str| (name == "cleanup.policy").then_some("compact , delete, compact");
        let entries = topic_entries(&ConfigLayers::default(), overrides);
        let policy = find(&entries, "cleanup.policy");
        assert_eq!(
            (policy.value.as_deref(), policy.source),
            (Some("compact,delete"), ConfigSource::DynamicTopic)
        );
        let names: Vec<_> = policy.synonyms.iter().map(|it| it.name).collect();
        assert_eq!(names, ["cleanup.policy", "log.cleanup.policy"]);
        let retention = find(&entries, "retention.ms");
        assert_eq!(
            (retention.value.as_deref(), retention.source),
            (Some("604800000"), ConfigSource::Default)
        );
        assert!(retention.synonyms.is_empty());
    }

    #[test]
    fn replication_quotas_are_listed_once_they_are_set() {
        const RATE: &str = "leader.replication.throttled.rate";
        let set = [(RATE.to_owned(), "1000".to_owned())].into();
        let layers = ConfigLayers::default().with_dynamic(set, [].into());
        let entries = broker_entries(&layers);
        let rate = find(&entries, RATE);
        assert_eq!(
            (rate.value.as_deref(), rate.source),
            (Some("1000"), ConfigSource::DynamicBroker)
        );
        assert_eq!(entries.len(), 351);
    }

    #[test]
    fn secrets_are_not_listed() {
        let config = crate::load(
            None,
            [],
            [("ssl.key.password".to_owned(), "hunter2".to_owned())],
        )
        .expect("valid");
        let entries = broker_entries(&ConfigLayers::from_static(&config));
        let password = find(&entries, "ssl.key.password");
        assert_eq!(
            (password.value.as_deref(), password.source),
            (None, ConfigSource::StaticBroker)
        );
        assert!(password.synonyms.iter().all(|it| it.value.is_none()));
    }

    #[test]
    fn groups_inherit_the_settings_of_the_broker() {
        let entries = group_entries(&ConfigLayers::default(), |_| None);
        assert_eq!(
            find(&entries, "consumer.session.timeout.ms")
                .value
                .as_deref(),
            Some("45000")
        );
        assert_eq!(
            find(&entries, "streams.assignor.name").value.as_deref(),
            Some("sticky")
        );
        let reset = find(&entries, "share.auto.offset.reset");
        assert_eq!(
            reset.synonyms.iter().map(|it| it.name).collect::<Vec<_>>(),
            ["share.auto.offset.reset"]
        );
    }
}
