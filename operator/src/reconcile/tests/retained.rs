//! The CAs that applications depend on last as long as the cluster's data.

use serde_json::{Value, json};

use super::listeners::{change, names_of, secret_data, start};
use super::reconciler::condition;
use super::{ApiServer, change_spec, cluster, create_pods};

const LASTING: [&str; 3] = [
    "events-clients-authority",
    "events-cluster-ca-cert",
    "events-listeners-authority",
];

fn spec() -> Value {
    json!({ "listeners": [{ "name": "kafka", "tls": true, "authentication": { "type": "Tls" } }] })
}

/// Leaves these Secrets with one owner, as release 0.2 has written them.
fn keep_first_owner(server: &ApiServer) {
    for name in LASTING {
        change(server, "secrets", name, |it| {
            let owners = &mut it["metadata"]["ownerReferences"];
            *owners = json!([owners[0]]);
        });
    }
}

#[tokio::test]
async fn a_cluster_that_is_created_again_with_its_volumes_has_the_same_authorities() {
    let (server, operator) = start(&spec()).await;
    let (before, pods) = (
        LASTING.map(|it| secret_data(&server, it)),
        server.list("pods"),
    );
    keep_first_owner(&server);
    operator.settle().await;
    assert_eq!(server.list("pods"), pods);

    server.delete("chronikclusters", "events");
    assert_eq!(names_of(&server, "secrets"), LASTING);
    server.put("chronikclusters", cluster("events", &spec()));
    operator.settle().await;
    create_pods(&server, "events-main");
    operator.settle().await;
    assert_eq!(condition(&server, "Stalled")["status"], "False");
    assert_eq!(LASTING.map(|it| secret_data(&server, it)), before);

    server.delete("chronikclusters", "events");
    for claim in names_of(&server, "persistentvolumeclaims") {
        server.delete("persistentvolumeclaims", &claim);
    }
    assert_eq!(names_of(&server, "secrets"), [""; 0]);
}

#[tokio::test]
async fn the_authorities_of_a_cluster_with_a_problem_are_retained_too() {
    let (server, operator) = start(&spec()).await;
    let mut pool = cluster("events", &json!({}))["spec"]["pools"][0].clone();
    pool["name"] = json!("renamed");
    change_spec(&server, &json!({ "pools": [pool] }));
    keep_first_owner(&server);
    operator.settle().await;
    assert_eq!(condition(&server, "Stalled")["reason"], "NodeIdsOverlap");
    server.delete("chronikclusters", "events");
    assert_eq!(names_of(&server, "secrets"), LASTING);
}

#[tokio::test]
async fn with_the_policy_delete_no_authority_is_left() {
    let (server, operator) = start(&spec()).await;
    change_spec(&server, &json!({ "deletionPolicy": "Delete" }));
    operator.settle().await;
    server.delete("chronikclusters", "events");
    assert_eq!(names_of(&server, "secrets"), [""; 0]);
}
