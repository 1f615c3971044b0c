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

/// This setting always exists in the cluster (KIP-966), so it is set to Kafka's default instead of being
/// reset. A reset would give it the value that the answering broker was started with.
const ALWAYS_SET: (&str, &str) = ("min.insync.replicas", "1");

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
) -> ConfigChanges {
    let mut desired = config::dynamic_settings(spec);
    let value = |name: &str| {
        current
            .iter()
            .find(|it| it.name == name)
            .and_then(|it| it.value.as_deref())
    };
    let is_set = |name: &str| current.iter().any(|it| it.name == name && it.is_set);
    let mut removed = owned.clone();
    removed.retain(|name| !desired.contains_key(name));
    let (always_set, default) = ALWAYS_SET;
    if removed.remove(always_set) && value(always_set).is_some() {
        desired.insert(always_set.to_owned(), default.to_owned());
    }
    let differs = |(name, desired): &(String, String)| value(name) != Some(desired.as_str());
    ConfigChanges {
        values: desired.into_iter().filter(differs).collect(),
        reset: removed.into_iter().filter(|name| is_set(name)).collect(),
    }
}

/// The names to record: the settings in the spec, and those that still have to get their default.
pub(crate) fn to_record(
    spec: &BTreeMap<String, String>,
    owned: &BTreeSet<String>,
    changes: Option<&ConfigChanges>,
) -> BTreeSet<String> {
    let mut names: BTreeSet<String> = config::dynamic_settings(spec).into_keys().collect();
    match changes {
        Some(changes) => names.extend(changes.reset.iter().chain(changes.values.keys()).cloned()),
        // Without an answer of the brokers, any of them may still be set.
        None => names.extend(owned.iter().cloned()),
    }
    names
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
        let changes = changes(&wanted, &owned, &found);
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
        let kept = to_record(&wanted, &owned, Some(&changes));
        assert_eq!(
            kept,
            names(&["log.retention.ms", "log.roll.ms", "message.max.bytes"])
        );
        let unknown = to_record(&wanted, &owned, None);
        assert!(
            unknown.contains("log.retention.bytes"),
            "no broker has confirmed the reset"
        );
    }

    #[test]
    fn a_setting_that_is_always_there_gets_its_default_whatever_the_brokers_were_started_with() {
        let owned = names(&["min.insync.replicas"]);
        let changes = |value| {
            let found = current(&[("min.insync.replicas", value)]);
            changes(&spec(&[]), &owned, &found)
        };
        let expected = ConfigChanges {
            values: spec(&[("min.insync.replicas", "1")]),
            reset: names(&[]),
        };
        assert_eq!(changes("2"), expected);
        assert_eq!(
            to_record(&spec(&[]), &owned, Some(&expected)),
            owned,
            "it is recorded until the brokers have the default"
        );
        assert_eq!(changes("1"), ConfigChanges::default());
    }
}
