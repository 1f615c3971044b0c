//! Validates dynamic settings of topics, brokers, groups and client-metrics subscriptions before
//! they are stored. Where Kafka has the same error, the text is Kafka's.

use std::collections::BTreeMap;

use chronik_core::metadata::topic_names;

use super::{
    CLIENT_METRICS_DEFINITIONS, ConfigDefinition, ConfigLayers, InvalidValue, UpdateMode,
    dynamic_broker_definition, group_definition, registry, safeguards, schema_validation, tiering,
    topic_definition, topic_rules,
};

/// An error in dynamic settings.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CheckError {
    #[error("Unknown {resource_type} config name: {name}")]
    UnknownSetting {
        resource_type: &'static str,
        name: String,
    },
    #[error(transparent)]
    InvalidValue(#[from] InvalidValue),
    /// The setting can only be set at start.
    #[error("Cannot update this config dynamically: {0}")]
    ReadOnly(&'static str),
    /// The setting cannot have a default for all brokers.
    #[error("Cannot update this config as the default of all brokers: {0}")]
    PerBroker(&'static str),
    /// The value is meant to protect data, and would be ignored.
    #[error("Cannot apply {name}: {reason}")]
    NotApplicable {
        name: &'static str,
        reason: &'static str,
    },
    /// Values that are valid by themselves but not together, or not on this broker.
    #[error("{0}")]
    Contradiction(String),
}

/// The settings that are set on a resource itself, by name.
pub type ConfigOverrides = BTreeMap<String, String>;

/// Checks all settings of a topic as they are after a change. `previous` is empty for a new topic.
pub fn check_topic(
    layers: &ConfigLayers,
    topic: &str,
    previous: &ConfigOverrides,
    overrides: &ConfigOverrides,
) -> Result<(), CheckError> {
    for (name, value) in overrides {
        require_definition("topic", topic_definition(name), name)?.parse(value)?;
        topic_rules::check_cluster_knows(layers, name).map_err(CheckError::Contradiction)?;
        // The registry may be off for a while, which must not keep other settings from changing.
        if previous.get(name) != Some(value) {
            schema_validation::check_can_apply(layers, name, value)
                .map_err(CheckError::Contradiction)?;
            check_topic_value_applies(layers, name, value)?;
        }
    }
    let config = layers.topic_config(|name| overrides.get(name).map(String::as_str));
    let (min_lag, max_lag) = (config.min_compaction_lag_ms, config.max_compaction_lag_ms);
    if min_lag > max_lag {
        return Err(CheckError::Contradiction(format!(
            "min.compaction.lag.ms ({min_lag}) is more than max.compaction.lag.ms ({max_lag})"
        )));
    }
    registry::check_topic(layers, topic, &config).map_err(CheckError::Contradiction)?;
    let previous = layers.topic_config(|name| previous.get(name).map(String::as_str));
    tiering::check(layers, topic, previous.remote_storage_enable, &config)
        .map_err(CheckError::Contradiction)
}

/// Fails for a value of a topic setting that is meant to protect data, and would be ignored.
pub fn check_topic_value_applies(
    layers: &ConfigLayers,
    name: &str,
    value: &str,
) -> Result<(), CheckError> {
    let definition = require_definition("topic", topic_definition(name), name)?;
    let name = definition.name;
    safeguards::objection(layers, definition, value).map_or(Ok(()), |reason| {
        Err(CheckError::NotApplicable { name, reason })
    })
}

/// Checks all dynamic settings of a broker as they are after a change. With `is_default`, they are
/// the defaults of all brokers.
pub fn check_broker(
    layers: &ConfigLayers,
    overrides: &ConfigOverrides,
    is_default: bool,
) -> Result<(), CheckError> {
    for (name, value) in overrides {
        let definition = require_definition("broker", dynamic_broker_definition(name), name)?;
        // An earlier release may have stored what is refused now, which must not prevent other changes.
        let is_stored = layers.has_dynamic_value(name, value, is_default);
        match definition.update_mode {
            UpdateMode::ReadOnly if is_stored => continue,
            UpdateMode::ReadOnly => return Err(CheckError::ReadOnly(definition.name)),
            UpdateMode::PerBroker if is_default => {
                return Err(CheckError::PerBroker(definition.name));
            }
            UpdateMode::PerBroker | UpdateMode::ClusterWide => definition.parse(value)?,
        };
        if !is_stored && let Some(reason) = safeguards::dynamic_objection(layers, definition, value)
        {
            let name = definition.name;
            return Err(CheckError::NotApplicable { name, reason });
        }
        if !is_default && (name == registry::ENABLE || topic_rules::is_of_cluster(name)) {
            let message = format!("{name} can only be set for all brokers");
            return Err(CheckError::Contradiction(message));
        }
        topic_rules::check_cluster_knows(layers, name).map_err(CheckError::Contradiction)?;
    }
    if overrides.contains_key(registry::ENABLE) {
        registry::check_version(layers.cluster_version()).map_err(CheckError::Contradiction)?;
    }
    let (broker, default_broker) = if is_default {
        (ConfigOverrides::new(), overrides.clone())
    } else {
        (overrides.clone(), ConfigOverrides::new())
    };
    layers
        .with_dynamic(broker, default_broker)
        .broker_config()
        .check()
        .map_err(CheckError::Contradiction)
}

/// Checks all settings of a group as they are after a change. Numbers must be within the bounds
/// that the broker settings define.
pub fn check_group(layers: &ConfigLayers, overrides: &ConfigOverrides) -> Result<(), CheckError> {
    for (name, value) in overrides {
        let definition = require_definition("group", group_definition(name), name)?;
        let Some(number) = definition.parse(value)?.as_integer() else {
            continue;
        };
        let (min, max) = (
            layers.group_bound(name, "min"),
            layers.group_bound(name, "max"),
        );
        if min.is_some_and(|min| number < min) || max.is_some_and(|max| number > max) {
            let text = |bound: Option<i64>| {
                bound.map_or_else(|| "any".to_owned(), |bound| bound.to_string())
            };
            return Err(CheckError::Contradiction(format!(
                "{name} must be in the range {} to {} inclusive",
                text(min),
                text(max)
            )));
        }
    }
    check_assignment_tags(overrides)?;
    let config = layers.group_config(|name| overrides.get(name).map(String::as_str));
    check_dead_letter_topic_name(&config.errors_deadletterqueue_topic_name)?;
    for (group_type, heartbeat_interval, session_timeout) in [
        (
            "consumer",
            config.consumer_heartbeat_interval_ms,
            config.consumer_session_timeout_ms,
        ),
        (
            "share",
            config.share_heartbeat_interval_ms,
            config.share_session_timeout_ms,
        ),
        (
            "streams",
            config.streams_heartbeat_interval_ms,
            config.streams_session_timeout_ms,
        ),
    ] {
        if session_timeout <= heartbeat_interval {
            return Err(CheckError::Contradiction(format!(
                "{group_type}.session.timeout.ms must be greater than {group_type}.heartbeat.interval.ms"
            )));
        }
    }
    Ok(())
}

/// Checks a value of `errors.deadletterqueue.topic.name`. The empty one names no topic.
pub fn check_dead_letter_topic_name(name: &str) -> Result<(), CheckError> {
    let reason = match topic_names::check_name(name) {
        _ if name.starts_with("__") => "the name must not start with '__'".to_owned(),
        Err(error) if !name.is_empty() => error.to_string(),
        _ => return Ok(()),
    };
    Err(CheckError::Contradiction(format!(
        "errors.deadletterqueue.topic.name: {reason}"
    )))
}

fn check_assignment_tags(overrides: &ConfigOverrides) -> Result<(), CheckError> {
    const NAME: &str = "streams.rack.aware.assignment.tags";
    let list = overrides.get(NAME).filter(|list| !list.trim().is_empty());
    let mut tags = list
        .into_iter()
        .flat_map(|list| list.split(','))
        .map(str::trim);
    let mut seen = std::collections::BTreeSet::new();
    if tags.all(|tag| !tag.is_empty() && seen.insert(tag)) {
        return Ok(());
    }
    Err(CheckError::Contradiction(format!(
        "{NAME} has an empty tag, or a tag twice"
    )))
}

/// Checks all settings of a client-metrics subscription (KIP-714) as they are after a change.
pub fn check_client_metrics(overrides: &ConfigOverrides) -> Result<(), CheckError> {
    for (name, value) in overrides {
        let definition = CLIENT_METRICS_DEFINITIONS.iter().find(|it| it.name == name);
        require_definition("client metrics", definition, name)?.parse(value)?;
    }
    Ok(())
}

/// Checks the setting `match` of a client-metrics subscription: a list of `selector=pattern` with
/// the selectors of KIP-714.
pub fn check_client_match(value: &str) -> Result<(), CheckError> {
    const SELECTORS: &[&str] = &[
        "client_instance_id",
        "client_id",
        "client_software_name",
        "client_software_version",
        "client_source_address",
        "client_source_port",
    ];
    for item in value
        .split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
    {
        let valid = item.split_once('=').is_some_and(|(selector, pattern)| {
            SELECTORS.contains(&selector.trim()) && !pattern.trim().is_empty()
        });
        if !valid {
            return Err(CheckError::Contradiction(format!(
                "Illegal client matching pattern: {item}"
            )));
        }
    }
    Ok(())
}

fn require_definition(
    resource_type: &'static str,
    definition: Option<&'static ConfigDefinition>,
    name: &str,
) -> Result<&'static ConfigDefinition, CheckError> {
    definition.ok_or_else(|| CheckError::UnknownSetting {
        resource_type,
        name: name.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overrides(settings: &[(&str, &str)]) -> ConfigOverrides {
        settings
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect()
    }

    /// Release 0.2 accepts them.
    #[test]
    fn the_type_of_a_store_can_be_set_dynamically() {
        let layers = ConfigLayers::from_static(&crate::load(None, [], []).unwrap());
        for name in ["ssl.keystore.type", "ssl.truststore.type"] {
            let checked = check_broker(&layers, &overrides(&[(name, "a")]), false);
            assert_eq!(checked, Ok(()), "{name}");
            assert!(
                !dynamic_broker_definition(name)
                    .unwrap()
                    .has_dynamic_effect()
            );
        }
    }

    #[test]
    fn topic_settings_are_checked() {
        let layers = ConfigLayers::default();
        let error = |settings: &[(&str, &str)]| {
            check_topic(&layers, "t", &overrides(&[]), &overrides(settings))
                .err()
                .map(|it| it.to_string())
        };
        for valid in [
            &[][..],
            &[("cleanup.policy", "")],
            &[("cleanup.policy", "delete,delete")],
            &[("retention.ms", " 5 ")],
        ] {
            assert_eq!(error(valid), None);
        }
        for (invalid, part) in [
            (
                &[("no.such", "1")][..],
                "Unknown topic config name: no.such",
            ),
            (&[("retention.ms", "soon")], "must be a whole number"),
            (&[("segment.bytes", "1")], "at least 1048576"),
            (&[("cleanup.policy", "delete,x")], "one of compact, delete"),
            (&[("cleanup.policy", "delete,")], "one of compact, delete"),
            (
                &[
                    ("min.compaction.lag.ms", "10"),
                    ("max.compaction.lag.ms", "5"),
                ],
                "(10) is more than",
            ),
            (&[("remote.storage.enable", "true")], "no object store"),
        ] {
            assert!(
                error(invalid).is_some_and(|text| text.contains(part)),
                "{invalid:?}"
            );
        }
    }

    #[test]
    fn broker_settings_are_checked() {
        let layers = ConfigLayers::default();
        let check = |settings: &[(&str, &str)], is_default| {
            check_broker(&layers, &overrides(settings), is_default)
        };
        assert_eq!(check(&[("log.cleaner.threads", "2")], true), Ok(()));
        // `kafka-reassign-partitions --throttle` sets these.
        for quota in [
            "leader.replication.throttled.rate",
            "follower.replication.throttled.rate",
            "replica.alter.log.dirs.io.max.bytes.per.second",
        ] {
            assert_eq!(check(&[(quota, "1000")], false), Ok(()));
            assert!(check(&[(quota, "-1")], false).is_err());
        }
        assert_eq!(check(&[("ssl.provider", "x")], false), Ok(()));
        assert_eq!(
            check(&[("num.partitions", "2")], false),
            Err(CheckError::ReadOnly("num.partitions"))
        );
        let per_broker = CheckError::PerBroker("ssl.provider");
        assert_eq!(check(&[("ssl.provider", "x")], true), Err(per_broker));
        assert!(matches!(
            check(&[("message.max.bytes", "-1")], true),
            Err(CheckError::InvalidValue(_))
        ));
        assert!(matches!(
            check(&[("log.retention.ms", "0")], true),
            Err(CheckError::Contradiction(_))
        ));
        assert!(matches!(
            check(&[("no.such", "0")], true),
            Err(CheckError::UnknownSetting { .. })
        ));
    }

    #[test]
    fn group_settings_must_be_within_the_bounds_of_the_broker() {
        let layers = ConfigLayers::default();
        let check = |name: &str, value: &str| check_group(&layers, &overrides(&[(name, value)]));
        assert_eq!(check("consumer.session.timeout.ms", "45000"), Ok(()));
        let error = check("consumer.session.timeout.ms", "1")
            .expect_err("too short")
            .to_string();
        assert_eq!(
            error,
            "consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive"
        );
        assert!(check("streams.num.standby.replicas", "3").is_err());
        assert!(check("streams.assignor.name", "other").is_err());
        for (tags, is_valid) in [("", true), ("a,b", true), ("a, a", false), ("a,,b", false)] {
            assert_eq!(
                check("streams.rack.aware.assignment.tags", tags).is_ok(),
                is_valid
            );
        }
        for (topic, is_valid) in [("", true), ("other", true), ("__a", false), ("a b", false)] {
            let checked = check("errors.deadletterqueue.topic.name", topic);
            assert_eq!(checked.is_ok(), is_valid, "{topic}");
        }
        assert!(matches!(
            check("no.such", "1"),
            Err(CheckError::UnknownSetting { .. })
        ));
    }

    #[test]
    fn client_metrics_settings_are_checked() {
        assert_eq!(
            check_client_metrics(&overrides(&[("interval.ms", "100")])),
            Ok(())
        );
        for (name, value) in [
            ("interval.ms", "99"),
            ("interval.ms", "3600001"),
            ("no.such", "1"),
        ] {
            assert!(
                check_client_metrics(&overrides(&[(name, value)])).is_err(),
                "{name}={value}"
            );
        }
        assert_eq!(
            check_client_match("client_id=a.*, client_source_port=1"),
            Ok(())
        );
        for invalid in ["foo", "client_id=", "planet=x"] {
            assert!(check_client_match(invalid).is_err(), "{invalid}");
        }
    }
}
