//! The topic settings that make records need a registered schema. Their names are Confluent's.

use chronik_core::log::{RequiredSubject, SchemaValidation};
use chronik_core::metadata::Capability;

use super::{ConfigLayers, TopicConfig, registry};

pub(super) const TOPIC_NAME_STRATEGY: &str =
    "io.confluent.kafka.serializers.subject.TopicNameStrategy";

/// The classes of Confluent's serializers, with and without their package.
pub(super) const STRATEGIES: &[&str] = &[
    "TopicNameStrategy",
    "RecordNameStrategy",
    "TopicRecordNameStrategy",
    TOPIC_NAME_STRATEGY,
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
];

/// For keys and for values: the setting that turns the validation on, and that of its strategy.
pub const SETTINGS: [(&str, &str); 2] = [
    (
        "confluent.key.schema.validation",
        "confluent.key.subject.name.strategy",
    ),
    (
        "confluent.value.schema.validation",
        "confluent.value.subject.name.strategy",
    ),
];

/// Fails for a setting of this module that an earlier release would ignore, or that would refuse every
/// record because the registry is off.
pub fn check_can_apply(layers: &ConfigLayers, name: &str, value: &str) -> Result<(), String> {
    let Some((switch, _)) = SETTINGS.into_iter().find(|it| it.0 == name || it.1 == name) else {
        return Ok(());
    };
    let (version, needed) = (
        layers.cluster_version(),
        Capability::SchemaValidation.since(),
    );
    if version.is_some_and(|it| it < needed) {
        return Err(format!(
            "{name} needs cluster version {needed}; finish the upgrade first"
        ));
    }
    if name == switch && value.trim().eq_ignore_ascii_case("true") {
        registry::check_is_on(&layers.broker_config(), version)
            .map_err(|why| format!("{name} needs this cluster's schema registry, but {why}"))?;
    }
    Ok(())
}

impl TopicConfig {
    pub(super) fn schema_validation(&self, topic: &str) -> Option<SchemaValidation> {
        let subject = |strategy: &str, part: &str| match strategy.rsplit('.').next() {
            Some("RecordNameStrategy") => RequiredSubject::OfRecord { prefix: "".into() },
            Some("TopicRecordNameStrategy") => RequiredSubject::OfRecord {
                prefix: format!("{topic}-").into(),
            },
            _ => RequiredSubject::Named(format!("{topic}-{part}").into()),
        };
        let key = (self.confluent_key_schema_validation)
            .then(|| subject(&self.confluent_key_subject_name_strategy, "key"));
        let value = (self.confluent_value_schema_validation)
            .then(|| subject(&self.confluent_value_subject_name_strategy, "value"));
        (key.is_some() || value.is_some()).then_some(SchemaValidation { key, value })
    }
}

#[cfg(test)]
mod tests {
    use chronik_core::metadata::testing::Cluster;
    use chronik_core::metadata::{ClusterVersion, Image};

    use super::*;
    use crate::check::{ConfigOverrides, check_topic};
    use crate::describe::topic_entries;
    use crate::{Settings, load};

    const VALUES: &str = SETTINGS[1].0;

    fn layers(has_registry: bool, image: &Image) -> ConfigLayers {
        let variable = (
            "CHRONIK_SCHEMA_REGISTRY_ENABLE".into(),
            has_registry.to_string(),
        );
        let settings = Settings::new(load(None, [variable], []).unwrap());
        ConfigLayers::clone(&settings.layers(image))
    }

    fn overrides(pairs: &[(&str, &str)]) -> ConfigOverrides {
        pairs
            .iter()
            .map(|&(name, value)| (name.into(), value.into()))
            .collect()
    }

    #[test]
    fn each_strategy_gives_the_subject_of_confluents_serializers() {
        let layers = layers(true, &Cluster::of(1).image());
        let validation = |pairs: &[(&str, &str)]| {
            let own = overrides(pairs);
            let config = layers.topic_config(|name| own.get(name).map(String::as_str));
            config.schema_validation("t").map(|it| (it.key, it.value))
        };
        let named = |name: &str| Some(RequiredSubject::Named(name.into()));
        let of_record = |prefix: &str| {
            Some(RequiredSubject::OfRecord {
                prefix: prefix.into(),
            })
        };
        assert_eq!(validation(&[(SETTINGS[1].1, "RecordNameStrategy")]), None);
        assert_eq!(
            validation(&[(VALUES, "true")]),
            Some((None, named("t-value")))
        );
        let expected = [named("t-key"), of_record(""), of_record("t-")];
        for (strategy, subject) in STRATEGIES.iter().zip(expected.iter().cycle()) {
            let keys = validation(&[(SETTINGS[0].0, "true"), (SETTINGS[0].1, strategy)]);
            assert_eq!(keys, Some((subject.clone(), None)), "{strategy}");
        }
    }

    #[test]
    fn validation_is_turned_on_only_with_the_registry_and_in_an_upgraded_cluster() {
        let image = Cluster::of(1).image();
        assert_eq!(image.cluster_version(), ClusterVersion::NEWEST);
        let (none, on) = (overrides(&[]), overrides(&[(VALUES, "TRUE")]));
        assert_eq!(check_topic(&layers(true, &image), "t", &none, &on), Ok(()));
        let without = layers(false, &image);
        let refusal = check_topic(&without, "t", &none, &on)
            .unwrap_err()
            .to_string();
        assert!(
            refusal.contains("chronik.schema.registry.enable is false"),
            "{refusal}"
        );
        assert_eq!(check_topic(&without, "t", &on, &on), Ok(()));
        assert_eq!(
            check_topic(&without, "t", &on, &overrides(&[(VALUES, "false")])),
            Ok(())
        );

        let old = layers(true, &Cluster::at(ClusterVersion::INTEGRITY, 1).image());
        for setting in [(VALUES, "false"), (SETTINGS[0].1, "RecordNameStrategy")] {
            let refusal = check_topic(&old, "t", &none, &overrides(&[setting])).unwrap_err();
            assert!(
                refusal.to_string().contains("needs cluster version 6"),
                "{refusal}"
            );
        }
    }

    #[test]
    fn the_settings_are_listed_only_when_they_are_set_because_tools_copy_them_to_kafka() {
        let layers = layers(true, &Cluster::of(1).image());
        let entries = topic_entries(&layers, |name| (name == VALUES).then_some("true"));
        let names = entries.iter().map(|it| it.definition.name);
        let listed: Vec<_> = names.filter(|it| it.starts_with("confluent.")).collect();
        assert_eq!(listed, [VALUES]);
    }
}
