//! The initial voters, and clusters that are created again over the volumes of a former one.

use std::sync::Arc;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use serde_json::{Value, json};

use super::nodes::observed;
use super::{ApiServer, Operator, await_object, await_stalled, cluster, create_pods};
use crate::crd::ChronikCluster;
use crate::decode::decode;
use crate::lifecycle::Problem;
use crate::names;
use crate::reconcile::observe::dereference::ObservedObjects;
use crate::reconcile::validate::identity::{self, ClusterIdentity, determine};

/// The initial voters of a new cluster. `pools`: name and pod template. Each pool has two nodes.
fn initial_voters(pools: &[(&str, Value)]) -> Vec<i32> {
    let pools = pools.iter().enumerate().map(|(index, (name, template))| {
        json!({
            "name": name, "replicas": 2, "firstNodeId": index * 10, "storage": { "size": "1Gi" },
            "template": template,
        })
    });
    let cluster = cluster("events", &json!({ "pools": pools.collect::<Vec<_>>() }));
    let cluster: ChronikCluster = decode(&cluster).expect("a cluster");
    let mut observed = observed(&[], &[], &[]);
    observed.cluster = Arc::new(cluster);
    let identity = determine(&observed, "chronik:1").expect("a new cluster");
    identity.initial_voters
}

#[test]
fn the_initial_voters_are_spread_over_zones_and_then_over_pools() {
    let selector = |zone: &str| json!({ "nodeSelector": { "topology.kubernetes.io/zone": zone } });
    let affinity = |zone: &str| {
        let expression =
            json!({ "key": "topology.kubernetes.io/zone", "operator": "In", "values": [zone] });
        let terms = json!({ "nodeSelectorTerms": [{ "matchExpressions": [expression] }] });
        let required = json!({ "requiredDuringSchedulingIgnoredDuringExecution": terms });
        json!({ "affinity": { "nodeAffinity": required } })
    };
    let pools = [
        ("fast", selector("a")),
        ("slow", affinity("a")),
        ("b", selector("b")),
        ("c", affinity("c")),
    ];
    assert_eq!(initial_voters(&pools), [0, 20, 30]);
    let pools = ["x", "y"].map(|name| (name, json!({})));
    assert_eq!(initial_voters(&pools), [0, 10, 1]);
}

/// The pool `new` has the node ids of the first, removed pool. Its nodes would form a second cluster if they
/// did not reach the others at their first start.
#[test]
fn a_cluster_is_not_formed_again_by_new_nodes_with_the_ids_of_its_first_ones() {
    let mut observed = observed(&[("new", 0, 3), ("other", 10, 3)], &[("main", 0)], &[]);
    let former =
        json!({ "name": "main", "firstNodeId": 0, "replicas": 3, "storage": { "size": "1Gi" } });
    let main = observed.stateful_sets.get_mut("main").expect("it is there");
    main.metadata.annotations = Some([(names::POOL_SPEC.to_owned(), former.to_string())].into());
    let mut forming_pods = |voters: &[i32]| {
        let cluster = Arc::make_mut(&mut observed.cluster);
        let status = json!({ "conditions": [], "metadata": { "voters": voters } });
        cluster.status = serde_json::from_value(status).expect("a status");
        let voters = identity::initial_voters(&observed, &[0, 1, 2]);
        let pods = voters.into_iter().map(|voter| voter.pod);
        pods.collect::<Vec<_>>()
    };
    let others = ["events-other-0", "events-other-1", "events-other-2"];
    assert_eq!(forming_pods(&[10, 11, 12]), others);
    // Voters are changing.
    assert_eq!(forming_pods(&[0, 10, 11, 12]), others);
    assert_eq!(
        forming_pods(&[0, 10, 11]),
        ["events-other-0", "events-other-1", "events-new-0"]
    );
    // Without two of these nodes there is no majority, and they don't form a cluster if one has data.
    let initial = ["events-new-0", "events-new-1", "events-new-2"];
    assert_eq!(forming_pods(&[0, 1, 10]), initial);
    assert_eq!(forming_pods(&[]), initial);
}

/// A new resource with a pool of five nodes, and the volumes that a former one has left. `voters` are recorded
/// on the claims.
fn created_again(nodes: &[i32], voters: Option<&str>) -> Result<ClusterIdentity, Problem> {
    let claims: Vec<(String, i32)> = nodes.iter().map(|id| (format!("main-{id}"), 0)).collect();
    let claims: Vec<(&str, i32)> = claims.iter().map(|(pod, id)| (pod.as_str(), *id)).collect();
    let mut observed: ObservedObjects = observed(&[("main", 0, 5)], &[], &claims);
    for claim in &mut observed.claims {
        let mut noted: PersistentVolumeClaim = claim.as_ref().clone();
        let annotations = noted.metadata.annotations.get_or_insert_default();
        annotations.extend(voters.map(|it| ("chronik.io/voters".to_owned(), it.to_owned())));
        *claim = Arc::new(noted);
    }
    determine(&observed, "chronik:1")
}

#[test]
fn the_id_of_a_former_cluster_is_taken_over_only_with_the_volumes_of_most_voters() {
    let voters = |nodes: &[i32], voters| {
        let identity = created_again(nodes, voters).expect("it is restored");
        assert_eq!(identity.cluster_id, "c");
        identity.initial_voters
    };
    assert_eq!(voters(&[0, 1, 2, 3, 4], Some("0,3,4")), [0, 3, 4]);
    assert_eq!(voters(&[3, 4], Some("0,3,4")), [3, 4, 0]);
    assert_eq!(voters(&[0, 1, 2, 3], Some("0,1,2,3")), [0, 1, 2]);
    // Earlier operators did not record them.
    assert_eq!(voters(&[0, 1, 2], None), [0, 1, 2]);
    for (nodes, recorded) in [
        (&[3][..], None),
        (&[3], Some("0,1,2")),
        (&[0, 1, 2], Some("0,3,4")),
        // Node 5 is not in the spec.
        (&[0, 5], Some("0,4,5")),
    ] {
        let problem = created_again(nodes, recorded).expect_err("most voters are lost");
        assert_eq!(problem.reason, "VolumesIncomplete");
        let claim = format!("data-events-main-{}", nodes[0]);
        assert!(problem.message.contains(&claim), "{problem:?}");
    }
}

#[tokio::test]
async fn the_claim_of_a_removed_node_gives_no_id_to_the_next_cluster() {
    let server = ApiServer::new();
    let mut events = cluster("events", &json!({}));
    events["status"] = json!({ "conditions": [], "metadata": { "voters": [0, 1, 2] } });
    server.put("chronikclusters", events);
    let operator = Operator::start(&server);
    await_object(&server, "statefulsets", "events-main").await;
    create_pods(&server, "events-main");
    let are_noted = |server: &ApiServer| {
        let claims = server.list("persistentvolumeclaims");
        let is_noted =
            |claim: &Value| claim["metadata"]["annotations"]["chronik.io/voters"] == "0,1,2";
        claims.iter().all(is_noted).then_some(())
    };
    server.wait("the voters are recorded", are_noted).await;
    drop(operator);

    server.delete("chronikclusters", "events");
    for node in 0..2 {
        server.delete(
            "persistentvolumeclaims",
            &format!("data-events-main-{node}"),
        );
    }
    server.put("chronikclusters", cluster("events", &json!({})));
    let _operator = Operator::start(&server);
    let message = await_stalled(&server, "VolumesIncomplete").await;
    assert!(message.contains("data-events-main-2"), "{message}");
    server.delete("persistentvolumeclaims", "data-events-main-2");
    await_object(&server, "statefulsets", "events-main").await;
}
