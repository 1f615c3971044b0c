//! Decides which settings a mirror topic gets (mirroring rule 13). No I/O.

use std::collections::BTreeMap;

use chronik_config::check::{CheckError, ConfigOverrides, check_topic, check_topic_value_applies};
use chronik_config::schema_validation;
use chronik_config::topic_rules::check_cluster_knows;
use chronik_config::{ConfigLayers, topic_definition};
use chronik_core::metadata::ConfigChange;
use chronik_core::metadata::mirror::is_local_setting;
#[cfg(any(test, feature = "testing"))]
use chronik_core::planted_bugs::{PlantedBug, is_planted};

use super::retention::Retention;
use crate::findings::{error, line, some_of, warning};
use crate::proto::Finding;
use crate::source_admin::{MIRROR_NAME, Origin, SourceSettings};

const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
/// Kafka 3.6 has replaced this setting by the other two.
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";
const TIMESTAMP_LIMITS: [&str; 2] = [
    "message.timestamp.before.max.ms",
    "message.timestamp.after.max.ms",
];

/// The settings that are not copied, with the reason and their topics. Most are inherited, so that a
/// finding for each topic would say the same many times.
#[derive(Debug, Default)]
pub(crate) struct SkippedSettings(BTreeMap<(String, String), Vec<String>>);

impl SkippedSettings {
    fn add(&mut self, topic: &str, setting: &str, reason: String) {
        let topics = self.0.entry((setting.to_owned(), reason)).or_default();
        topics.push(topic.to_owned());
    }

    pub(crate) fn findings(self) -> impl Iterator<Item = Finding> {
        self.0.into_iter().map(|((setting, reason), topics)| {
            let message = format!("it is not copied for {}: {reason}", some_of(topics));
            warning(format!("setting {setting}"), message)
        })
    }
}

/// The finding about a topic that gets none of the source's settings.
pub(crate) fn not_copied(topic: &str, why: &str, is_compacted: bool) -> Finding {
    let advice = if is_compacted {
        "; it is still compacted by the old ones, unless you pause it"
    } else {
        ""
    };
    let message = format!("its settings are not copied: {why}{advice}");
    error(format!("topic {topic}"), message)
}

/// Whether a setting decides which records are removed. A new default of this cluster must not change
/// that, even while the source can't be asked.
fn removes_records(name: &str, is_compacted: bool) -> bool {
    #[cfg(any(test, feature = "testing"))]
    if is_planted(PlantedBug::MirrorInheritsPolicy) {
        return false;
    }
    match name {
        "cleanup.policy" | "retention.ms" | "retention.bytes" => true,
        "delete.retention.ms" | "min.compaction.lag.ms" => is_compacted,
        _ => false,
    }
}

/// Fails for a setting of schema validation with which the promoted topic would refuse valid records.
fn check_validation(
    layers: &ConfigLayers,
    source: &SourceSettings,
    name: &str,
    text: &str,
) -> Result<(), String> {
    schema_validation::check_can_apply(layers, name, text)?;
    for (switch, strategy) in schema_validation::SETTINGS {
        if name == switch
            && let Some(((class, _), definition)) =
                source.get(strategy).zip(topic_definition(strategy))
            && definition.parse(class).is_err()
        {
            return Err(format!("Chronik does not know the class in {strategy}"));
        }
    }
    Ok(())
}

/// The settings to store on a topic that has `current`: those that are set on the source's topic, those
/// that it inherits there but would not here, and those that remove records.
pub(crate) fn wanted(
    layers: &ConfigLayers,
    topic: &str,
    current: &ConfigOverrides,
    source: &SourceSettings,
    skipped: &mut SkippedSettings,
) -> Result<ConfigOverrides, CheckError> {
    let mut wanted = current.clone();
    wanted.retain(|name, _| is_local_setting(name));
    let is_compacted = Retention::at_source(source).is_compacted;
    let replacements = TIMESTAMP_LIMITS
        .into_iter()
        .filter(|name| !source.contains_key(*name))
        .filter_map(|name| Some((name, source.get(TIMESTAMP_DIFFERENCE)?)));
    let settings = source.iter().map(|(name, value)| (name.as_str(), value));
    for (name, (text, origin)) in settings.chain(replacements) {
        if is_local_setting(name) || [MIRROR_NAME, TIMESTAMP_DIFFERENCE].contains(&name) {
            continue;
        }
        let Some(definition) = topic_definition(name) else {
            if *origin != Origin::Default {
                skipped.add(topic, name, "Chronik has no such setting".to_owned());
            }
            continue;
        };
        if let Err(reason) = check_cluster_knows(layers, name)
            .and_then(|()| check_validation(layers, source, name, text))
            .and_then(|()| check_topic_value_applies(layers, name, text).map_err(line))
        {
            // Confluent's brokers list their settings for every topic.
            if *origin != Origin::Default {
                skipped.add(topic, name, reason);
            }
            continue;
        }
        match definition.parse(text) {
            Ok(value) => {
                let differs = layers.topic_default(definition).as_ref() != Some(&value);
                if *origin == Origin::Topic
                    || removes_records(name, is_compacted)
                    || differs && definition.has_effect()
                {
                    wanted.insert(name.to_owned(), value.to_string());
                }
            }
            Err(invalid) => {
                let reason = format!("it is {}, but here it {}", invalid.shown, invalid.reason);
                skipped.add(topic, name, reason);
                if let Some(value) = current.get(name) {
                    wanted.insert(name.to_owned(), value.clone());
                }
            }
        }
    }
    check_topic(layers, topic, current, &wanted)?;
    Ok(wanted)
}

/// Gives a topic with the settings `wanted` at least the source's `min.insync.replicas`. A value that the
/// topic has here is never lowered, and this cluster's default only for one that is set on the source's
/// topic, and that the rules for topics allow.
pub(crate) fn copy_minimum(
    layers: &ConfigLayers,
    source: &SourceSettings,
    wanted: &mut ConfigOverrides,
) {
    let number = |text: &String| text.trim().parse::<i32>().ok();
    let Some((there, origin)) = source.get(MIN_INSYNC_REPLICAS) else {
        return;
    };
    let least = match wanted.get(MIN_INSYNC_REPLICAS).and_then(number) {
        Some(own) => own,
        None if *origin == Origin::Topic => {
            let rule = layers
                .broker_config()
                .chronik_topic_rules_min_insync_replicas;
            rule.unwrap_or(1)
        }
        None => {
            let default =
                topic_definition(MIN_INSYNC_REPLICAS).and_then(|it| layers.topic_default(it));
            // Without a setting, the default is at most 2.
            default
                .and_then(|it| number(&it.to_string()))
                .unwrap_or(0)
                .max(2)
        }
    };
    if let Some(there) = number(there).filter(|it| *it >= least) {
        wanted.insert(MIN_INSYNC_REPLICAS.to_owned(), there.to_string());
    }
}

pub(crate) fn changes(current: &ConfigOverrides, wanted: ConfigOverrides) -> Vec<ConfigChange> {
    let removed = current.keys().filter(|name| !wanted.contains_key(*name));
    let mut changes: Vec<ConfigChange> = removed.map(|name| (name.clone(), None)).collect();
    let set = wanted
        .into_iter()
        .filter(|(name, value)| current.get(name) != Some(value));
    changes.extend(set.map(|(name, value)| (name, Some(value))));
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overrides(pairs: &[(&str, &str)]) -> ConfigOverrides {
        pairs
            .iter()
            .map(|&(name, value)| (name.into(), value.into()))
            .collect()
    }

    fn copy(
        current: &[(&str, &str)],
        source: &[(&str, &str, Origin)],
    ) -> (ConfigOverrides, Vec<Finding>) {
        let source = source
            .iter()
            .map(|&(name, value, origin)| (name.into(), (value.into(), origin)));
        let mut skipped = SkippedSettings::default();
        let layers = ConfigLayers::default();
        let wanted = wanted(
            &layers,
            "t",
            &overrides(current),
            &source.collect(),
            &mut skipped,
        );
        (wanted.unwrap(), skipped.findings().collect())
    }

    #[test]
    fn mirror_rule_13_inherited_settings_are_stored_where_they_differ() {
        let (wanted, findings) = copy(
            &[("min.insync.replicas", "2"), ("segment.ms", "5")],
            &[
                ("retention.ms", "-1", Origin::Broker),
                ("segment.ms", "604800000", Origin::Default),
                ("cleanup.policy", "delete", Origin::Topic),
                ("min.insync.replicas", "3", Origin::Topic),
                ("message.format.version", "2.1-IV2", Origin::Default),
                (TIMESTAMP_DIFFERENCE, "9223372036854775807", Origin::Default),
            ],
        );
        let expected = [
            ("cleanup.policy", "delete"),
            ("message.timestamp.after.max.ms", "9223372036854775807"),
            ("min.insync.replicas", "2"),
            ("retention.ms", "-1"),
        ];
        assert_eq!((wanted, findings), (overrides(&expected), vec![]));
    }

    #[test]
    fn mirror_rule_13_the_minimum_isr_is_copied_but_a_default_of_the_source_lowers_none() {
        let default_3 = Some((MIN_INSYNC_REPLICAS, "3"));
        let rule_2 = Some(("chronik.topic.rules.min.insync.replicas", "2"));
        // This cluster's setting, the topic's value here, the source's, and the result.
        for (setting, own, there, expected) in [
            (None, None, ("1", Origin::Default), None),
            (None, None, ("1", Origin::Broker), None),
            (None, None, ("1", Origin::Topic), Some("1")),
            (None, None, ("2", Origin::Default), Some("2")),
            (None, None, ("2", Origin::Broker), Some("2")),
            (None, Some("2"), ("3", Origin::Broker), Some("3")),
            (None, Some("3"), ("2", Origin::Topic), Some("3")),
            (default_3, None, ("2", Origin::Broker), None),
            (default_3, None, ("2", Origin::Topic), Some("2")),
            (rule_2, None, ("1", Origin::Topic), None),
        ] {
            let settings = overrides(setting.as_slice());
            let layers =
                ConfigLayers::from_static(&chronik_config::load(None, [], settings).unwrap());
            let source = [(MIN_INSYNC_REPLICAS.into(), (there.0.into(), there.1))];
            let mut wanted = overrides(own.map(|it| (MIN_INSYNC_REPLICAS, it)).as_slice());
            copy_minimum(&layers, &source.into(), &mut wanted);
            let found = wanted.get(MIN_INSYNC_REPLICAS).map(String::as_str);
            assert_eq!(found, expected, "{setting:?} {own:?} {there:?}");
        }
    }

    #[test]
    fn mirror_rule_13_settings_that_remove_records_are_stored_although_they_are_the_defaults() {
        for (policy, count) in [("delete", 3), ("compact", 5)] {
            let settings = [
                ("cleanup.policy", policy),
                ("retention.ms", "604800000"),
                ("retention.bytes", "-1"),
                ("delete.retention.ms", "86400000"),
                ("min.compaction.lag.ms", "0"),
            ];
            let source = settings.map(|(name, value)| (name, value, Origin::Default));
            assert_eq!(copy(&[], &source).0, overrides(&settings[..count]));
        }
    }

    #[test]
    fn mirror_rule_13_schema_validation_is_copied_only_if_it_would_accept_the_same_records() {
        let [_, (switch, strategy)] = schema_validation::SETTINGS;
        let copied = |has_registry: bool, class: &str| {
            let variable = (
                "CHRONIK_SCHEMA_REGISTRY_ENABLE".into(),
                has_registry.to_string(),
            );
            let layers =
                ConfigLayers::from_static(&chronik_config::load(None, [variable], []).unwrap());
            let source = [(switch, "true"), (strategy, class)]
                .map(|(name, value)| (name.into(), (value.into(), Origin::Topic)));
            let mut skipped = SkippedSettings::default();
            let wanted =
                wanted(&layers, "t", &overrides(&[]), &source.into(), &mut skipped).unwrap();
            (wanted.contains_key(switch), skipped.findings().count())
        };
        assert_eq!(copied(true, "RecordNameStrategy"), (true, 0));
        assert_eq!(copied(false, "RecordNameStrategy"), (false, 1));
        assert_eq!(copied(true, "com.example.OwnStrategy"), (false, 2));
    }

    #[test]
    fn mirror_rule_13_a_compacted_topic_without_new_settings_says_how_to_keep_its_records() {
        for is_compacted in [false, true] {
            let message = not_copied("t", "it is denied", is_compacted).message;
            assert_eq!(message.contains("pause it"), is_compacted, "{message}");
        }
    }

    #[test]
    fn mirror_rule_13_unknown_and_invalid_settings_are_findings_and_change_nothing() {
        let current = [("segment.bytes", "2000000")];
        let (wanted, findings) = copy(
            &current,
            &[
                ("segment.bytes", "14", Origin::Topic),
                ("vendor.x", "1", Origin::Topic),
            ],
        );
        assert_eq!(changes(&overrides(&current), wanted), []);
        let invalid = "it is not copied for t: it is 14, but here it must be at least 1048576";
        let unknown = "it is not copied for t: Chronik has no such setting";
        assert_eq!(
            findings,
            [
                warning("setting segment.bytes", invalid),
                warning("setting vendor.x", unknown)
            ]
        );
    }
}
