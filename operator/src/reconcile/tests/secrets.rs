//! The Secrets with certificates.

use serde_json::{Value, json};

use super::reconciler::{condition, settled_cluster};
use super::{ApiServer, change_spec, cluster};
use crate::certificates::ROTATE_ANNOTATION;

/// Asks for a new CA, as a person does.
fn rotate_authority(server: &ApiServer) {
    let mut secret = server
        .get("secrets", "events-authority")
        .expect("it exists");
    secret["metadata"]["annotations"][ROTATE_ANNOTATION] = json!("now");
    server.put("secrets", secret);
}

/// Whether all certificates are accompanied by the next CA.
fn trusts_next_authority(server: &ApiServer) -> bool {
    let data = |name: &str| server.get("secrets", name).expect("it exists")["data"].clone();
    let next = data("events-authority")["next.crt"].clone();
    let authorities =
        ["events-main-tls", "events-operator-tls"].map(|it| data(it)["ca.crt"].clone());
    let is_new = |authorities: &Value| authorities != &data("events-authority")["ca.crt"];
    !next.is_null() && authorities.iter().all(is_new)
}

#[tokio::test]
async fn a_copy_of_a_secret_is_neither_a_problem_nor_deleted() {
    let (server, operator) = settled_cluster().await;
    let mut copy = server
        .get("secrets", "events-authority")
        .expect("it exists");
    copy["metadata"] = json!({ "name": "copy", "labels": copy["metadata"]["labels"] });
    server.put("secrets", copy.clone());
    rotate_authority(&server);
    operator.settle().await;
    assert_eq!(condition(&server, "Stalled")["status"], "False");
    assert!(trusts_next_authority(&server));
    assert_eq!(
        server.get("secrets", "copy").expect("it stays")["data"],
        copy["data"]
    );
}

#[tokio::test]
async fn certificates_are_renewed_whatever_is_wrong_with_the_spec() {
    let (server, operator) = settled_cluster().await;
    let mut pool = cluster("events", &json!({}))["spec"]["pools"][0].clone();
    pool["name"] = json!("renamed");
    change_spec(&server, &json!({ "pools": [pool] }));
    rotate_authority(&server);
    operator.settle().await;
    assert_eq!(condition(&server, "Stalled")["reason"], "NodeIdsOverlap");
    assert!(trusts_next_authority(&server));
}

#[tokio::test]
async fn certificates_are_renewed_although_the_resource_cannot_be_read() {
    let (server, operator) = settled_cluster().await;
    change_spec(&server, &json!({ "future": true }));
    rotate_authority(&server);
    operator.settle().await;
    assert_eq!(condition(&server, "Stalled")["reason"], "Unreadable");
    assert!(trusts_next_authority(&server));
}
