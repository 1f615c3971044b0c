//! Rolls of clusters with single-replica partitions, and changes of the spec during a roll.

use chronik_operator::crd::ChronikCluster;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use super::pods;
use crate::fixture::{TestNamespace, test_namespace};

/// Changes the image, and waits until every pod is replaced.
async fn roll(namespace: &TestNamespace, image: &str) {
    let before = pods(namespace).await;
    let next = json!({ "spec": { "image": image } });
    namespace
        .api::<ChronikCluster>()
        .patch("events", &PatchParams::default(), &Patch::Merge(&next))
        .await
        .expect("patched");
    namespace.await_ready("events").await;
    let after = pods(namespace).await;
    assert!(
        after.len() == 3 && before.iter().all(|pod| !after.contains(pod)),
        "every pod is replaced: {before:?} {after:?}"
    );
}

#[tokio::test]
async fn leaders_without_another_replica_hold_no_roll_up() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let (kubelet, admin_port) = namespace.start_kubelet();
    let operator = namespace.start_operator_with_port(admin_port);
    namespace.create_cluster("events", json!({})).await;
    namespace.await_ready("events").await;
    let brokers = kubelet.brokers("events");
    roll(&namespace, "chronik.invalid/next:0").await;
    // This is more than a response of the brokers can list.
    brokers.set_single_replica_partitions(5000);
    brokers.disable_cancel_stop();
    roll(&namespace, "chronik.invalid/next:1").await;
    operator.crash().await;
    namespace.delete().await;
}

#[tokio::test]
async fn a_stop_that_no_spec_asks_for_any_more_is_cancelled() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let (kubelet, admin_port) = namespace.start_kubelet();
    let operator = namespace.start_operator_with_port(admin_port);
    namespace.create_cluster("events", json!({})).await;
    namespace.await_ready("events").await;
    let (brokers, before) = (kubelet.brokers("events"), pods(&namespace).await);
    operator.crash().await;
    // The operator crashed after it had got the grant, and the spec changed back before it
    // restarted.
    brokers.grant(2);
    let operator = namespace.start_operator_with_port(admin_port);
    namespace.await_reconciliations(&operator, 3).await;
    namespace.await_ready("events").await;
    assert_eq!(brokers.writes(), ["cancel_stop"]);
    assert_eq!(pods(&namespace).await, before);
    operator.crash().await;
    namespace.delete().await;
}
