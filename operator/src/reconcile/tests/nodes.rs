//! The state that the lifecycle decides on, put together from Kubernetes objects and answers of the brokers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use proptest::prelude::*;
use proto::{DescribeClusterResponse, RaftGroup, RaftMember};
use serde_json::{Value, json};

use crate::admin::{AdminResponses, proto};
use crate::cases::cases;
use crate::decode::decode;
use crate::lifecycle::{ClaimPhase, ClusterState, decide};
use crate::reconcile::common::memory::ClusterMemory;
use crate::reconcile::decide::cluster_state::cluster_state;
use crate::reconcile::observe::dereference::ObservedObjects;
use crate::reconcile::observe::pods::claim_phase;
use crate::reconcile::validate::identity::ClusterIdentity;

/// The objects of the cluster `events`.
///
/// `pools`: name, first node id and replicas in the spec. `stateful_sets`: pool and replicas.
/// `claims`: pod without the cluster's name, and first node id of its pool.
pub(super) fn observed(
    pools: &[(&str, i32, i32)],
    stateful_sets: &[(&str, i32)],
    claims: &[(&str, i32)],
) -> ObservedObjects {
    let spec: Vec<Value> = pools
        .iter()
        .map(|(name, first, replicas)| {
            json!({ "name": name, "firstNodeId": first, "replicas": replicas, "storage": { "size": "1Gi" } })
        })
        .collect();
    let cluster = json!({
        "apiVersion": "chronik.io/v1alpha1", "kind": "ChronikCluster",
        "metadata": { "name": "events" }, "spec": { "pools": spec },
    });
    let stateful_sets = stateful_sets.iter().map(|(pool, replicas)| {
        let set = json!({ "metadata": {}, "spec": {
            "replicas": replicas, "selector": {}, "template": {}, "serviceName": "events-nodes",
        } });
        let set: StatefulSet = decode(&set).expect("a StatefulSet");
        ((*pool).to_owned(), set)
    });
    let claim = |(pod, first): &(&str, i32)| {
        let pool = pod.rsplit_once('-').expect("an ordinal").0;
        let claim = json!({ "metadata": {
            "name": format!("data-events-{pod}"), "labels": { "chronik.io/pool": pool },
            "annotations": { "chronik.io/cluster-id": "c", "chronik.io/first-node-id": first.to_string() },
        } });
        let claim: PersistentVolumeClaim = decode(&claim).expect("a claim");
        Arc::new(claim)
    };
    ObservedObjects {
        route_apis: Default::default(),
        cluster: Arc::new(decode(&cluster).expect("a cluster")),
        name: "events".to_owned(),
        namespace: "default".to_owned(),
        uid: "uid".to_owned(),
        objects: BTreeMap::new(),
        foreign_objects: vec![],
        stateful_sets: stateful_sets.collect(),
        pods: vec![],
        claims: claims.iter().map(claim).collect(),
        all_claims: BTreeMap::new(),
    }
}

/// The answers of a cluster with these nodes (id and pod). The first one leads the Raft group.
fn responses(nodes: &[(i32, &str)]) -> AdminResponses {
    let address = |pod: &str| format!("events-{pod}.events-nodes.default.svc:9391");
    let node = |(id, pod): &(i32, &str)| proto::Node {
        id: *id,
        grpc_address: address(pod),
        replicas: 3,
        fenced: *id >= 100,
        ..proto::Node::default()
    };
    let member = |(id, pod): &(i32, &str)| RaftMember {
        node: *id,
        grpc_address: address(pod),
        ..RaftMember::default()
    };
    AdminResponses {
        cluster: Some(DescribeClusterResponse {
            cluster_id: "c".to_owned(),
            raft: Some(RaftGroup {
                leader: nodes.first().map(|(id, _)| *id),
                members: nodes.iter().map(member).collect(),
                ..RaftGroup::default()
            }),
            nodes: nodes.iter().map(node).collect(),
            ..DescribeClusterResponse::default()
        }),
        ..AdminResponses::default()
    }
}

fn state(observed: &ObservedObjects, responses: &AdminResponses) -> ClusterState {
    let identity = ClusterIdentity {
        cluster_id: "c".to_owned(),
        image: None,
        initial_voters: vec![0],
    };
    let (hashes, growth_obstacles) = (BTreeMap::new(), BTreeMap::new());
    cluster_state(
        observed,
        &identity,
        responses,
        &hashes,
        &growth_obstacles,
        &ClusterMemory::default(),
    )
}

const MAIN: [(&str, i32); 3] = [("main-0", 0), ("main-1", 0), ("main-2", 0)];
const SERVING: [(i32, &str); 4] = [(0, "main-0"), (1, "main-1"), (2, "main-2"), (100, "old-0")];

#[test]
fn a_node_of_a_removed_pool_is_not_taken_for_one_of_another_pool() {
    let responses = responses(&SERVING);
    for left in [[].as_slice(), &[("old-0", 100)]] {
        let claims = [MAIN.as_slice(), left].concat();
        let observed = observed(&[("main", 0, 3)], &[("main", 3)], &claims);
        let decision = decide(&state(&observed, &responses));
        assert_eq!(decision.replicas, [("main".to_owned(), 3)].into());
        assert_eq!(decision.problems[0].reason, "NodeWithoutPool");
    }
}

#[test]
fn a_removed_pool_comes_back_with_its_volume() {
    let pools = [("main", 0, 3), ("old", 100, 1)];
    // A former operator had taken node 100 for main-100. That claim still exists.
    let claims = [MAIN.as_slice(), &[("main-100", 0), ("old-0", 100)]].concat();
    let observed = observed(&pools, &[("main", 3)], &claims);
    let decision = decide(&state(&observed, &responses(&SERVING)));
    let sizes = [("main".to_owned(), 3), ("old".to_owned(), 1)];
    assert_eq!(
        (decision.replicas, decision.problems),
        (sizes.into(), vec![])
    );
}

#[test]
fn a_pool_does_not_grow_over_the_volume_of_a_removed_one() {
    let claims = [MAIN.as_slice(), &[("old-0", 4)]].concat();
    let grown = observed(&[("main", 0, 6)], &[("main", 3)], &claims);
    let decision = decide(&state(&grown, &responses(&SERVING[..3])));
    assert_eq!(decision.replicas["main"], 4);
    let [problem] = decision.problems.as_slice() else {
        panic!("{:?}", decision.problems)
    };
    assert!(problem.message.contains("data-events-old-0"), "{problem:?}");
}

#[test]
fn a_node_without_pod_and_volume_is_known_by_its_address() {
    let responses = responses(&[(0, "main-0"), (3, "main-3"), (4, "old-4")]);
    let state = state(
        &observed(&[("main", 0, 3)], &[("main", 3)], &MAIN),
        &responses,
    );
    assert_eq!(state.place(3).map(|(_, ordinal)| ordinal), Some(3));
    assert_eq!(state.place(4), None);
}

/// The pod `events-main-1`, whose volume a person has marked as lost.
fn pod(created: &str) -> Pod {
    let pod = json!({
        "metadata": {
            "name": "events-main-1", "creationTimestamp": created, "labels": { "chronik.io/pool": "main" },
            "annotations": { "chronik.io/replace-volume": "true" },
        },
        "spec": { "containers": [{ "name": "chronik", "image": "chronik:1" }] },
    });
    decode(&pod).expect("a pod")
}

#[test]
fn a_mark_on_a_pod_is_about_the_claim_that_the_pod_was_created_with() {
    let mut observed = observed(&[("main", 0, 3)], &[("main", 3)], &MAIN);
    observed.pods = vec![Arc::new(pod("2026-01-01T00:00:10Z"))];
    let mut is_lost = |claim_created: &str| {
        let mut claim = observed.claims[1].as_ref().clone();
        let created = serde_json::from_value(json!(claim_created)).expect("a time");
        claim.metadata.creation_timestamp = Some(created);
        observed.claims[1] = Arc::new(claim);
        state(&observed, &responses(&SERVING[..3])).nodes[&1].is_marked()
    };
    assert!(is_lost("2026-01-01T00:00:09Z"));
    assert!(
        !is_lost("2026-01-01T00:00:11Z"),
        "it has replaced the lost one"
    );
}

#[test]
fn a_claim_holds_nothing_only_if_nothing_can_be_restored_to_it() {
    let phase = |phase: &str, spec: Value| {
        let claim = json!({ "metadata": {}, "spec": spec, "status": { "phase": phase } });
        claim_phase(&decode(&claim).expect("a claim"))
    };
    assert_eq!(phase("Pending", json!({})), ClaimPhase::Pending);
    let snapshot = json!({ "dataSource": { "kind": "VolumeSnapshot", "name": "monday" } });
    assert_eq!(phase("Pending", snapshot), ClaimPhase::Other);
    assert_eq!(
        phase("Pending", json!({ "volumeName": "disk-1" })),
        ClaimPhase::Other
    );
    assert_eq!(phase("Lost", json!({})), ClaimPhase::Other);
    assert_eq!(phase("Bound", json!({})), ClaimPhase::Bound);
}

#[test]
fn a_pool_does_not_take_the_id_of_a_node_whose_pool_is_gone() {
    let grown = observed(&[("main", 0, 6)], &[("main", 3)], &MAIN);
    let members = [(0, "main-0"), (1, "main-1"), (2, "main-2"), (4, "old-0")];
    let decision = decide(&state(&grown, &responses(&members)));
    assert_eq!(decision.replicas["main"], 4);
    let [problem] = decision.problems.as_slice() else {
        panic!("{:?}", decision.problems)
    };
    assert_eq!(problem.reason, "NodeIdsOverlap");
    let advice = "chronik cluster remove 4";
    assert!(problem.message.contains(advice), "{problem:?}");
}

/// Nodes of the pool `main`, and of the removed pool `old`, whose node ids may overlap with it.
type Nodes = (BTreeSet<i32>, BTreeSet<i32>);

fn any_nodes() -> impl Strategy<Value = Nodes> {
    let ordinals = |end| prop::collection::btree_set(0..end, 0..4);
    (ordinals(9), ordinals(3))
}

proptest! {
    #![proptest_config(cases(200, 1000))]

    #[test]
    fn no_pool_is_inflated_and_no_node_id_is_used_twice(
        replicas in 1..9_i32,
        current in 0..9_i32,
        first_old in 0..9_i32,
        with_claims in any_nodes(),
        members in any_nodes(),
    ) {
        let names = |(main, old): &Nodes| -> Vec<(String, i32, i32)> {
            let main = main.iter().map(|it| (format!("main-{it}"), 0, *it));
            let old = old.iter().map(|it| (format!("old-{it}"), first_old, *it));
            main.chain(old).collect()
        };
        let (claims, nodes) = (names(&with_claims), names(&members));
        let claims: Vec<(&str, i32)> = claims.iter().map(|(pod, first, _)| (pod.as_str(), *first)).collect();
        let nodes: BTreeMap<i32, &str> =
            nodes.iter().map(|(pod, first, ordinal)| (first + ordinal, pod.as_str())).collect();
        let nodes: Vec<(i32, &str)> = nodes.into_iter().collect();
        let observed = observed(&[("main", 0, replicas)], &[("main", current)], &claims);
        let size = decide(&state(&observed, &responses(&nodes))).replicas["main"];

        let has_claim = |ordinal: &i32| with_claims.0.contains(ordinal);
        let end = with_claims.0.last().map_or(0, |last| last + 1);
        prop_assert!(size <= replicas.max(current).max(end), "{size}");
        for id in (current..size).filter(|id| !has_claim(id)) {
            let old = id - first_old;
            let is_member = nodes.iter().any(|(it, pod)| *it == id && pod.starts_with("old"));
            prop_assert!(!with_claims.1.contains(&old) && !is_member, "node {id} is used twice");
        }
    }
}
