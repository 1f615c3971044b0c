//! Refuses values of Kafka's settings that would be ignored, although they are meant to protect data.
//! Other settings without effect are accepted, so that configurations made for Kafka work.

use chronik_core::metadata::{ConfigResource, Image};

use super::{ConfigDefinition, ConfigLayers, broker_definition};

const COMPACTION: &str = "Chronik always compacts, which removes records; remove the setting, and give topics that must keep all their records cleanup.policy=delete";

/// Why a value of a broker or topic setting is refused. One that is not valid has another error.
pub(crate) fn objection(
    layers: &ConfigLayers,
    definition: &ConfigDefinition,
    text: &str,
) -> Option<&'static str> {
    let value = definition.parse(text).ok()?;
    let is_default = text.trim().is_empty() || definition.default_value().as_ref() == Some(&value);
    Some(match definition.name {
        _ if is_default => return None,
        "log.cleaner.enable" => COMPACTION,
        "log.cleaner.threads" if value.as_integer() == Some(0) => COMPACTION,
        "alter.config.policy.class.name" | "create.topic.policy.class.name" => {
            "Chronik cannot load Java classes, so nothing would enforce this policy; replace it with the settings chronik.topic.rules.*"
        }
        "cordoned.log.dirs" => {
            "these directories would still get new replicas; remove the setting, and drain the node or move the replicas to other directories"
        }
        "flush.messages"
        | "flush.ms"
        | "log.flush.interval.messages"
        | "log.flush.interval.ms"
        | "log.flush.scheduler.interval.ms"
            if !layers.flushes_each_write() && value.as_integer() != Some(i64::MAX) =>
        {
            "with chronik.durability=os it would flush nothing; remove the setting, or use chronik.durability=fsync, which flushes each write"
        }
        _ => return None,
    })
}

/// Like [`objection`], for a dynamic setting of a broker.
pub(crate) fn dynamic_objection(
    layers: &ConfigLayers,
    definition: &ConfigDefinition,
    text: &str,
) -> Option<&'static str> {
    let is_default = text.trim().is_empty() || Some(text.trim()) == definition.default;
    match definition.name {
        _ if definition.sensitive() => Some(
            "listeners read their passwords only at the start, so it would be stored without any effect; put it into the node's own settings",
        ),
        "principal.builder.class" | "ssl.engine.factory.class" if !is_default => {
            Some("Chronik cannot load Java classes")
        }
        _ => objection(layers, definition, text),
    }
}

/// The metadata for a backup. Releases up to 0.4 have stored dynamic passwords, which nothing uses.
pub fn without_passwords(image: &Image) -> Image {
    image.without_configs(|resource, name| {
        matches!(
            resource,
            ConfigResource::Broker(_) | ConfigResource::BrokerDefault
        ) && broker_definition(name).is_some_and(ConfigDefinition::sensitive)
    })
}

#[cfg(test)]
mod tests {
    use crate::check::{ConfigOverrides, check_broker, check_topic};
    use crate::{ConfigError, ConfigLayers, NodeConfig};

    const OS: (&str, &str) = ("chronik.durability", "os");

    fn overrides(settings: &[(&str, &str)]) -> ConfigOverrides {
        let settings = settings.iter();
        settings
            .map(|&(name, value)| (name.into(), value.into()))
            .collect()
    }

    fn node(settings: &[(&str, &str)]) -> Result<NodeConfig, ConfigError> {
        crate::load(None, [], overrides(settings))
    }

    fn layers(settings: &[(&str, &str)]) -> ConfigLayers {
        ConfigLayers::from_static(&node(settings).unwrap())
    }

    #[test]
    fn a_node_does_not_start_with_a_protection_that_it_would_ignore() {
        for (name, refused, accepted, advice) in [
            ("log.cleaner.enable", "false", "TRUE", "cleanup.policy"),
            ("log.cleaner.threads", "0", "2", "cleanup.policy"),
            ("create.topic.policy.class.name", "a.B", "", "rules"),
            ("alter.config.policy.class.name", "a.B", "", "rules"),
            ("cordoned.log.dirs", "/disk", "", "drain"),
            (
                "log.flush.interval.messages",
                "1",
                "9223372036854775807",
                "fsync",
            ),
            (
                "log.flush.interval.ms",
                "1000",
                "9223372036854775807",
                "fsync",
            ),
            (
                "chronik.backup.enable",
                "true",
                "false",
                "chronik.remote.url",
            ),
        ] {
            let error = node(&[OS, (name, refused)]).unwrap_err().to_string();
            assert!(error.contains(name) && error.contains(advice), "{error}");
            node(&[OS, (name, accepted)]).unwrap();
        }
        node(&[("log.flush.interval.messages", "1")]).unwrap();
    }

    #[test]
    fn such_a_dynamic_value_is_refused_but_a_stored_one_prevents_no_other_change() {
        for (setting, is_default) in [
            (("ssl.keystore.password", "hunter2"), false),
            (("ssl.key.password", "hunter2"), false),
            (("ssl.truststore.password", "hunter2"), false),
            (("principal.builder.class", "a.B"), false),
            (("cordoned.log.dirs", "*"), false),
            (("log.cleaner.threads", "0"), true),
            (("log.flush.interval.ms", "5"), true),
        ] {
            let (layers, stored) = (layers(&[OS]), overrides(&[setting]));
            let error = check_broker(&layers, &stored, is_default)
                .unwrap_err()
                .to_string();
            assert!(
                error.contains(setting.0) && !error.contains("hunter2"),
                "{error}"
            );

            let upgraded = if is_default {
                layers.with_dynamic(overrides(&[]), stored)
            } else {
                layers.with_dynamic(stored, overrides(&[]))
            };
            assert_eq!(upgraded.broker_config().check(), Ok(()));
            let changed = overrides(&[setting, ("message.max.bytes", "5")]);
            assert_eq!(check_broker(&upgraded, &changed, is_default), Ok(()));
        }
    }

    #[test]
    fn a_topic_can_ask_for_flushes_only_where_it_gets_them() {
        let (none, flushed) = (overrides(&[]), overrides(&[("flush.messages", "1")]));
        assert_eq!(check_topic(&layers(&[]), "t", &none, &flushed), Ok(()));
        assert!(check_topic(&layers(&[OS]), "t", &none, &flushed).is_err());
        assert_eq!(check_topic(&layers(&[OS]), "t", &flushed, &flushed), Ok(()));
    }
}
