//! The rules for the settings of tiered topics (KIP-405), and for turning them off (KIP-950).

use chronik_core::metadata::{Capability, topic_names};

use super::{ConfigLayers, TopicConfig};

/// The value of `local.retention.ms` and `local.retention.bytes` that stands for the total retention.
const AS_TOTAL_RETENTION: i64 = -2;

/// A limit of local retention, with the limit of total retention in the same unit.
struct Retention {
    unit: &'static str,
    local: i64,
    total: i64,
}

impl TopicConfig {
    fn retentions(&self) -> [Retention; 2] {
        [
            Retention {
                unit: "ms",
                local: self.local_retention_ms,
                total: self.retention_ms,
            },
            Retention {
                unit: "bytes",
                local: self.local_retention_bytes,
                total: self.retention_bytes,
            },
        ]
    }

    /// The local retention in ms and in bytes. A negative number means that there is no limit.
    pub(super) fn local_retention(&self) -> [i64; 2] {
        self.retentions().map(|it| match it.local {
            AS_TOTAL_RETENTION => it.total,
            local => local,
        })
    }
}

/// Checks the settings of a topic after a change. `was_tiered` is false for a new topic.
pub(super) fn check(
    layers: &ConfigLayers,
    topic: &str,
    was_tiered: bool,
    config: &TopicConfig,
) -> Result<(), String> {
    if !config.remote_storage_enable {
        if was_tiered && !config.remote_log_delete_on_disable {
            return Err(
                "remote.storage.enable cannot be turned off without giving up the records that are only in the \
                 store. To keep them readable, leave it on and set remote.log.copy.disable=true. To delete them, \
                 also set remote.log.delete.on.disable=true"
                    .to_owned(),
            );
        }
        return Ok(());
    }
    if !was_tiered {
        check_is_available(layers, topic)
            .map_err(|why| format!("remote.storage.enable cannot be true, because {why}"))?;
    }
    if config.cleanup_policy.iter().any(|it| it == "compact") {
        return Err(
            "a topic with remote.storage.enable=true cannot have compact in its cleanup.policy"
                .to_owned(),
        );
    }
    config
        .retentions()
        .iter()
        .try_for_each(|it| check_retention(it, config.remote_log_copy_disable))
}

fn check_is_available(layers: &ConfigLayers, topic: &str) -> Result<(), String> {
    let needed = Capability::ObjectStorage.since();
    if topic_names::is_internal(topic) {
        Err(format!("{topic} is an internal topic"))
    } else if !layers.has_store() {
        Err("the node has no object store (chronik.remote.url)".to_owned())
    } else if !layers.broker_config().remote_log_storage_system_enable {
        Err("tiered storage is disabled on the node (remote.log.storage.system.enable)".to_owned())
    } else if layers.cluster_version().is_some_and(|it| it < needed) {
        Err(format!(
            "tiered storage needs cluster version {needed}; finish the upgrade first"
        ))
    } else {
        Ok(())
    }
}

fn check_retention(retention: &Retention, is_copy_disabled: bool) -> Result<(), String> {
    let &Retention { unit, local, total } = retention;
    if local == AS_TOTAL_RETENTION || local == total {
        Ok(())
    } else if total >= 0 && local < 0 {
        Err(format!(
            "local.retention.{unit} cannot be unlimited (-1), because retention.{unit} is {total}"
        ))
    } else if total >= 0 && local > total {
        Err(format!(
            "local.retention.{unit} ({local}) is more than retention.{unit} ({total})"
        ))
    } else if is_copy_disabled {
        Err(format!(
            "with remote.log.copy.disable=true, local.retention.{unit} ({local}) must be -2 or the same as \
             retention.{unit} ({total}), because new records stay on the disks"
        ))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::NodeId;
    use chronik_core::metadata::ClusterVersion;
    use chronik_core::metadata::Image;

    use super::*;
    use crate::check::{ConfigOverrides, check_topic};

    type Settings<'a> = &'a [(&'a str, &'a str)];

    const URL: (&str, &str) = ("chronik.remote.url", "file:///store");
    const SYSTEM: (&str, &str) = ("remote.log.storage.system.enable", "true");
    const TIERED: (&str, &str) = ("remote.storage.enable", "true");

    fn owned(settings: Settings<'_>) -> ConfigOverrides {
        let owned = |&(name, value): &(&str, &str)| (name.to_owned(), value.to_owned());
        settings.iter().map(owned).collect()
    }

    fn layers(settings: Settings<'_>, version: ClusterVersion) -> ConfigLayers {
        let config = crate::load(None, [], owned(settings)).unwrap();
        ConfigLayers::from_static(&config)
            .with_image(&Image::empty_at("c", version), NodeId::new(0))
    }

    /// Returns the refusal, or nothing.
    fn change(layers: &ConfigLayers, topic: &str, from: Settings<'_>, to: Settings<'_>) -> String {
        let checked = check_topic(layers, topic, &owned(from), &owned(to));
        checked.err().map_or_default(|it| it.to_string())
    }

    #[test]
    fn a_topic_is_tiered_only_if_the_node_and_the_cluster_can_do_that() {
        let (old, new) = (ClusterVersion::SECURITY, ClusterVersion::OPERATIONS);
        let both = &[URL, SYSTEM][..];
        assert_eq!(change(&layers(both, new), "t", &[], &[TIERED]), "");
        for (layers, topic, part) in [
            (layers(&[SYSTEM], new), "t", URL.0),
            (layers(&[URL], new), "t", SYSTEM.0),
            (layers(both, old), "t", "cluster version 4"),
            (layers(both, new), "__consumer_offsets", "internal topic"),
        ] {
            let refusal = change(&layers, topic, &[], &[TIERED]);
            assert!(refusal.contains(part), "{refusal:?} lacks {part:?}");
        }
        let other_change = [TIERED, ("retention.ms", "1")];
        let without_system = layers(&[URL], new);
        assert_eq!(change(&without_system, "t", &[TIERED], &other_change), "");
    }

    #[test]
    fn the_settings_of_a_tiered_topic_must_agree() {
        let layers = layers(&[URL, SYSTEM], ClusterVersion::OPERATIONS);
        let no_copy = ("remote.log.copy.disable", "true");
        let cases: &[(Settings<'_>, &str)] = &[
            (&[("local.retention.ms", "604800000")], ""),
            (&[("local.retention.bytes", "5")], ""),
            (&[("local.retention.bytes", "-1")], ""),
            (&[("cleanup.policy", "")], ""),
            (&[no_copy], ""),
            (&[no_copy, ("local.retention.ms", "604800000")], ""),
            (&[("cleanup.policy", "delete,compact")], "have compact"),
            (&[("local.retention.ms", "604800001")], "is more than"),
            (&[("local.retention.ms", "-1")], "cannot be unlimited"),
            (
                &[("local.retention.bytes", "6"), ("retention.bytes", "5")],
                "local.retention.bytes (6) is more than retention.bytes (5)",
            ),
            (&[no_copy, ("local.retention.bytes", "5")], "must be -2"),
        ];
        for (settings, part) in cases {
            let refusal = change(&layers, "t", &[], &[&[TIERED], *settings].concat());
            assert_eq!(refusal.is_empty(), part.is_empty(), "{settings:?}");
            assert!(refusal.contains(part), "{refusal:?} lacks {part:?}");
            // Earlier releases have stored such settings.
            assert_eq!(change(&layers, "t", &[], settings), "");
        }
    }

    #[test]
    fn turning_it_off_needs_consent_to_the_deletion() {
        let layers = layers(&[URL, SYSTEM], ClusterVersion::OPERATIONS);
        let off = ("remote.storage.enable", "false");
        for to in [&[off][..], &[]] {
            assert!(change(&layers, "t", &[TIERED], to).contains("delete.on.disable=true"));
        }
        let consent = ("remote.log.delete.on.disable", "true");
        assert_eq!(change(&layers, "t", &[TIERED], &[off, consent]), "");
    }
}
