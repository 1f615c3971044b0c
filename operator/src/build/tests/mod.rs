//! The objects of a cluster.

mod console;
mod listeners;
mod object_storage;
mod overrides;
mod released;
mod volumes;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Value, json};

use super::*;
use crate::decode::decode;

fn pool(spec: Value, replicas: i32) -> DesiredPool {
    let pool: Pool = decode(&spec).expect("a pool");
    DesiredPool {
        claim_sizes: BTreeMap::new(),
        replicas,
        former_size: None,
        surplus_from: None,
        fill: None,
        pool,
    }
}

fn main_pool() -> Value {
    json!({ "name": "main", "replicas": 3, "firstNodeId": 0, "storage": { "size": "100Gi" } })
}

fn desired(spec: Value) -> DesiredCluster {
    let spec: ChronikClusterSpec = decode(&spec).expect("a spec");
    DesiredCluster {
        name: "events".to_owned(),
        namespace: "prod".to_owned(),
        uid: "0b1c".to_owned(),
        image: "chronik:1".to_owned(),
        cluster_id: "c1".to_owned(),
        cluster_version: None,
        allows_log_dirs: false,
        initial_voters: (0..3)
            .map(|id| InitialVoter {
                node_id: id,
                pod: format!("events-main-{id}"),
            })
            .collect(),
        pools: spec
            .pools
            .iter()
            .map(|it| {
                pool(
                    serde_json::to_value(it).expect("JSON"),
                    spec.replicas_of(it),
                )
            })
            .collect(),
        owned_settings: config::dynamic_settings(&spec.config).into_keys().collect(),
        max_unavailable: 1,
        evictable_pod: None,
        assigned_ids: false,
        existing: ExistingObjects::default(),
        spec,
    }
}

fn small() -> DesiredCluster {
    desired(json!({ "pools": [main_pool()] }))
}

fn full() -> DesiredCluster {
    desired(json!({
        "pools": [{
            "name": "main", "replicas": 3, "firstNodeId": 10,
            "storage": { "size": "100Gi", "storageClassName": "fast" },
            "resources": { "requests": { "cpu": "2", "memory": "4Gi" }, "limits": { "memory": "4Gi" } },
            "template": {
                "labels": { "team": "data" },
                "annotations": { "note": "here" },
                "nodeSelector": { "disk": "nvme" },
                "tolerations": [{ "key": "brokers", "operator": "Exists" }],
                "topologySpreadConstraints": [{
                    "maxSkew": 1, "topologyKey": "topology.kubernetes.io/zone", "whenUnsatisfiable": "DoNotSchedule",
                }],
                "priorityClassName": "high",
                "imagePullSecrets": ["registry"],
            },
        }],
        "config": { "min.insync.replicas": "2", "default.replication.factor": "3" },
        "listeners": [{ "name": "clients", "port": 19092 }],
    }))
}

fn object(desired: &DesiredCluster, kind: Kind, name: &str) -> Value {
    let mut objects = build(desired).into_iter();
    let found = objects.find(|object| object.kind == kind && object.name == name);
    found.expect("the object is built").value
}

fn template_of(desired: &DesiredCluster) -> Value {
    object(desired, Kind::StatefulSet, "events-main")["spec"]["template"].clone()
}

/// The value of a variable of the broker.
fn variable(desired: &DesiredCluster, name: &str) -> String {
    let template = template_of(desired);
    let broker = &template["spec"]["containers"][0];
    let mut variables = broker["env"].as_array().expect("variables").iter();
    let variable = variables.find(|it| it["name"] == name);
    let value = variable.and_then(|it| it["value"].as_str());
    value.expect("the variable has a value").to_owned()
}

fn hash_of(desired: &DesiredCluster) -> String {
    template_hashes(desired)["main"].clone()
}

#[test]
fn a_small_cluster() {
    insta::assert_json_snapshot!(
        build(&small())
            .into_iter()
            .map(|object| object.value)
            .collect::<Vec<_>>()
    );
}

#[test]
fn everything_that_a_spec_can_say() {
    insta::assert_json_snapshot!(
        build(&full())
            .into_iter()
            .map(|object| object.value)
            .collect::<Vec<_>>()
    );
}

#[test]
fn the_pod_carries_the_hash_that_it_is_compared_by() {
    for desired in [small(), full()] {
        assert_eq!(
            template_of(&desired)["metadata"]["annotations"][names::TEMPLATE_HASH],
            hash_of(&desired)
        );
    }
}

#[test]
fn what_only_a_first_start_needs_makes_no_pod_outdated() {
    let mut later = small();
    later.initial_voters.truncate(1);
    later.max_unavailable = 0;
    later.pools[0].replicas = 7;
    later.pools[0].claim_sizes = [("data".to_owned(), "1Ti".to_owned())].into();
    assert_eq!(hash_of(&later), hash_of(&small()));
}

#[test]
fn what_brokers_start_with_makes_pods_outdated_and_dynamic_settings_do_not() {
    let with = |config: Value| {
        hash_of(&desired(
            json!({ "pools": [main_pool()], "config": config }),
        ))
    };
    assert_eq!(
        with(json!({ "min.insync.replicas": "2" })),
        hash_of(&small())
    );
    assert_ne!(with(json!({ "num.partitions": "6" })), hash_of(&small()));
    let mut other = small();
    other.image = "chronik:2".to_owned();
    assert_ne!(hash_of(&other), hash_of(&small()));
}

/// The brokers' reference page has "yes" in its last column for the settings that are dynamic for the
/// whole cluster.
#[test]
fn dynamic_settings_are_those_that_the_broker_says() {
    let reference = std::fs::read_to_string("../docs/reference/configs.md").unwrap();
    let brokers = reference
        .split("\n## ")
        .find(|section| section.starts_with("Brokers"))
        .expect("a section");
    let rows = brokers.lines().filter_map(|line| line.strip_prefix("| `"));
    let dynamic = rows.filter(|row| {
        row.trim_end()
            .trim_end_matches('|')
            .trim_end()
            .ends_with("| yes")
    });
    let mut names: Vec<&str> = dynamic.filter_map(|row| row.split('`').next()).collect();
    names.sort_unstable();
    let dynamic_settings: Vec<&str> = include_str!("../dynamic-settings.txt").lines().collect();
    assert_eq!(
        names, dynamic_settings,
        "operator/src/build/dynamic-settings.txt is stale"
    );
}

#[test]
fn an_object_notes_the_hash_of_what_was_applied() {
    let hashes = |desired: &DesiredCluster| -> BTreeMap<(Kind, String), String> {
        let hash = |object: &Object| {
            object.value["metadata"]["annotations"][names::APPLIED_HASH].to_string()
        };
        build(desired)
            .iter()
            .map(|object| ((object.kind, object.name.clone()), hash(object)))
            .collect()
    };
    let mut other = small();
    other.max_unavailable = 0;
    let (before, after) = (hashes(&small()), hashes(&other));
    let changed: Vec<_> = before
        .iter()
        .filter(|(key, hash)| after[*key] != **hash)
        .map(|(key, _)| key.0)
        .collect();
    assert_eq!(changed, [Kind::PodDisruptionBudget]);
}

/// Otherwise the budget would allow two evictions when a pool gets smaller.
#[test]
fn the_disruption_budget_counts_pods_that_are_about_to_be_removed() {
    let min_available = |desired: &DesiredCluster| {
        let budget = object(desired, Kind::PodDisruptionBudget, "events-nodes");
        budget["spec"]["minAvailable"].clone()
    };
    let mut desired = small();
    assert_eq!(min_available(&desired), 2);
    let pods = vec![Arc::default(); 4];
    desired.existing = ExistingObjects::new("events", [].iter(), [].iter(), &pods);
    assert_eq!(min_available(&desired), 3);
}
