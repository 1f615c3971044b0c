//! Dynamic settings of running brokers. The operator owns exactly the settings in the spec.
//!
//! The names of owned settings are recorded on the volume claims before the settings are set. So a
//! setting that is removed from the spec is reset, and one that somebody else has set is left
//! alone. The brokers keep the settings on the same volumes, so a resource that is created again
//! finds both.

use std::collections::{BTreeMap, BTreeSet};

use kube::ResourceExt;

use crate::admin::proto::NodesConfig;
use crate::build::{Kind, config};
use crate::lifecycle::ConfigChanges;
use crate::names;
use crate::reconcile::observe::claims;
use crate::reconcile::observe::dereference::ObservedObjects;

/// Before this cluster version, the metadata always has a value for this setting (KIP-966), and a reset would
/// lower it to 1. So the value stays until then.
const MIN_INSYNC_REPLICAS: (&str, u32) = ("min.insync.replicas", 7);

/// The recorded names of the settings that the operator has set, or was about to set.
pub(crate) fn owned(observed: &ObservedObjects, cluster_id: &str) -> BTreeSet<String> {
    let claims = observed.claims.iter().filter(|claim| {
        claims::is_of(claim, cluster_id) && claim.metadata.deletion_timestamp.is_none()
    });
    // Earlier versions recorded them on the ConfigMap.
    let config_map = observed
        .objects
        .get(&(Kind::ConfigMap, names::config_map(&observed.name)));
    let annotations = claims
        .map(|claim| claim.annotations())
        .chain(config_map.map(|map| map.annotations()));
    annotations
        .filter_map(|annotations| annotations.get(names::OWNED_SETTINGS))
        .flat_map(|names| names.split(','))
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
        .collect()
}

/// The value of the annotation that records these names.
pub(crate) fn annotation(names: &BTreeSet<String>) -> String {
    names
        .iter()
        .map(String::as_str)
        .collect::<Vec<_>>()
        .join(",")
}

/// The dynamic settings to change, so that `current` becomes what the spec says.
pub(crate) fn changes(
    spec: &BTreeMap<String, String>,
    owned: &BTreeSet<String>,
    current: &[NodesConfig],
    cluster_version: u32,
) -> ConfigChanges {
    let is_set = |name: &str| current.iter().any(|it| it.name == name && it.is_set);
    let removed = owned.iter();
    let removed = removed.filter(|name| !spec.contains_key(*name) && is_set(name));
    let (always_set, until) = MIN_INSYNC_REPLICAS;
    let (reset_later, reset) = removed
        .cloned()
        .partition(|name| name == always_set && cluster_version < until);
    ConfigChanges {
        values: config::changed_dynamic_settings(spec, current),
        reset,
        reset_later,
    }
}

/// The names to record: the settings in the spec, and those that still have to get their default.
///
/// `changes` are those that the brokers have checked and accepted. Without them no name is added, because
/// another tool may have set that setting, and reverting the spec would reset it. A cluster that has not formed
/// yet has no such settings.
pub(crate) fn to_record(
    spec: &BTreeMap<String, String>,
    owned: &BTreeSet<String>,
    changes: Option<&ConfigChanges>,
    is_formed: bool,
) -> BTreeSet<String> {
    let of_spec = config::dynamic_settings(spec).into_keys();
    match changes {
        Some(changes) => {
            let to_reset = changes.reset.union(&changes.reset_later);
            of_spec.chain(to_reset.cloned()).collect()
        }
        None if is_formed => owned.clone(),
        None => of_spec.chain(owned.iter().cloned()).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn current(values: &[(&str, &str)]) -> Vec<NodesConfig> {
        let of = |(name, value): &(&str, &str)| NodesConfig {
            name: (*name).to_owned(),
            value: Some((*value).to_owned()),
            is_set: true,
            dynamic: true,
            has_effect: true,
        };
        values.iter().map(of).collect()
    }

    fn spec(values: &[(&str, &str)]) -> BTreeMap<String, String> {
        values
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect()
    }

    fn names(values: &[&str]) -> BTreeSet<String> {
        values.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn exactly_the_keys_of_the_spec_are_owned() {
        let wanted = spec(&[
            ("log.retention.ms", "1"),
            ("message.max.bytes", "2"),
            ("num.partitions", "3"),
        ]);
        let found = current(&[
            ("log.retention.ms", "1"),
            ("log.roll.ms", "9"),
            ("log.segment.bytes", "7"),
        ]);
        let owned = names(&["log.roll.ms", "log.retention.bytes"]);
        let changes = changes(&wanted, &owned, &found, 7);
        assert_eq!(
            changes.values,
            spec(&[("message.max.bytes", "2")]),
            "num.partitions is not dynamic, so it needs a restart"
        );
        assert_eq!(
            changes.reset,
            names(&["log.roll.ms"]),
            "somebody else has set log.segment.bytes"
        );
        let kept = to_record(&wanted, &owned, Some(&changes), true);
        assert_eq!(
            kept,
            names(&["log.retention.ms", "log.roll.ms", "message.max.bytes"])
        );
        assert_eq!(
            to_record(&wanted, &owned, None, true),
            owned,
            "no broker has confirmed a reset, or accepted a value"
        );
    }
}
