//! Persistent volumes outlast their claims as long as their data is needed, and no longer.

use serde_json::{Value, json};

use super::Fixture;
use crate::names;
use crate::reconcile::tests::listeners::change;
use crate::reconcile::tests::{ApiServer, cluster};

const CLAIMS: &str = "persistentvolumeclaims";
pub(super) const VOLUMES: &str = "persistentvolumes";

/// Binds the claim of a node to the volume `pv-NODE`, which has this reclaim policy.
pub(super) fn bind(server: &ApiServer, node: i32, policy: &str) {
    let (claim, name) = (format!("data-events-main-{node}"), format!("pv-{node}"));
    change(server, CLAIMS, &claim, |it| {
        it["spec"]["volumeName"] = json!(name);
    });
    let uid = server.get(CLAIMS, &claim).expect("the claim")["metadata"]["uid"].take();
    let spec = json!({
        "persistentVolumeReclaimPolicy": policy, "claimRef": { "namespace": "default", "name": claim, "uid": uid },
    });
    server.put(
        VOLUMES,
        json!({ "metadata": { "name": name }, "spec": spec }),
    );
}

impl Fixture {
    pub(super) fn reclaim_policies(&self) -> Vec<Value> {
        let volumes = self.server.list(VOLUMES).into_iter();
        volumes
            .map(|mut it| it["spec"]["persistentVolumeReclaimPolicy"].take())
            .collect()
    }
}

/// The volume of node 0 has the policy `Retain` by itself.
async fn start() -> Fixture {
    let fixture = Fixture::start(json!({})).await;
    for (node, policy) in (0..).zip(["Retain", "Delete", "Delete"]) {
        bind(&fixture.server, node, policy);
    }
    fixture.operator.settle().await;
    fixture
}

#[tokio::test]
async fn volumes_are_retained_until_the_deletion_policy_is_delete() {
    let mut fixture = start().await;
    assert_eq!(fixture.reclaim_policies(), ["Retain"; 3]);
    fixture.restart_operator();
    fixture.assert_no_writes().await;
    fixture.change(json!({ "deletionPolicy": "Delete" })).await;
    assert_eq!(fixture.reclaim_policies(), ["Retain", "Delete", "Delete"]);
    assert!(
        !json!(fixture.server.list(VOLUMES))
            .to_string()
            .contains("chronik.io/")
    );
}

#[tokio::test]
async fn the_claims_that_the_volumes_describe_bring_the_cluster_back() {
    let fixture = start().await;
    let server = ApiServer::new();
    for volume in fixture.server.list(VOLUMES) {
        let manifest = volume["metadata"]["annotations"]["chronik.io/claim"].as_str();
        let claim: Value = serde_json::from_str(manifest.expect("a manifest")).expect("JSON");
        assert_eq!(claim["spec"]["volumeName"], volume["metadata"]["name"]);
        server.put(CLAIMS, claim);
    }
    server.put("chronikclusters", cluster("events", &json!({})));
    super::Reconciler::new(&server).settle().await;
    let status = server
        .get("chronikclusters", "events")
        .expect("the cluster")["status"]
        .take();
    assert_eq!(status["clusterId"], fixture.status()["clusterId"]);
    assert_eq!(status["initialVoters"], json!([0]));
    assert!(server.get("statefulsets", "events-main").is_some());
}

#[tokio::test]
async fn the_volume_of_a_node_that_has_left_or_that_a_person_replaces_gets_its_own_policy_back() {
    let fixture = start().await;
    let mut pools = cluster("events", &json!({}))["spec"]["pools"].take();
    pools[0]["replicas"] = json!(2);
    fixture.change(json!({ "pools": pools })).await;
    assert_eq!(
        fixture.reclaim_policies(),
        ["Retain"; 3],
        "it is not drained yet"
    );
    fixture.brokers().nodes.truncate(2);
    fixture.server.delete("pods", "events-main-2");
    fixture.operator.settle().await;
    assert_eq!(fixture.reclaim_policies(), ["Retain", "Retain", "Delete"]);

    change(&fixture.server, "pods", "events-main-1", |it| {
        it["status"] = json!({});
        it["metadata"]["annotations"][names::REPLACE_VOLUME] = json!("true");
    });
    fixture.operator.settle().await;
    assert_eq!(fixture.server.get(CLAIMS, "data-events-main-1"), None);
    assert_eq!(fixture.reclaim_policies(), ["Retain", "Delete", "Delete"]);
}

#[tokio::test]
async fn a_claim_cannot_make_the_operator_change_the_volume_of_another() {
    let fixture = Fixture::start(json!({})).await;
    bind(&fixture.server, 0, "Delete");
    change(&fixture.server, VOLUMES, "pv-0", |it| {
        it["spec"]["claimRef"]["uid"] = json!("other");
    });
    fixture.operator.settle().await;
    assert_eq!(fixture.reclaim_policies(), ["Delete"]);
}

#[tokio::test]
async fn an_operator_without_the_permission_says_so_once_and_carries_on() {
    let fixture = Fixture::start(json!({})).await;
    fixture.server.forbid(VOLUMES);
    bind(&fixture.server, 0, "Delete");
    fixture.operator.settle().await;
    assert_eq!(fixture.condition("Ready"), "True Serving");
    let events = fixture.events();
    assert!(
        events.iter().any(|it| it.contains("can't retain")),
        "{events:?}"
    );
    fixture.assert_no_writes().await;
}
