//! Dynamic settings of running brokers.

use std::collections::BTreeMap;

use chronik_operator::crd::ChronikCluster;
use k8s_openapi::api::core::v1::Pod;
use kube::api::DeleteParams;
use serde_json::json;

use crate::fixture::test_namespace;

#[tokio::test]
async fn settings_of_a_deleted_resource_are_reset_by_the_next_one() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let (kubelet, admin_port) = namespace.start_kubelet();
    let operator = namespace.start_operator_with_port(admin_port);
    let clusters = namespace.api::<ChronikCluster>();
    let config = json!({ "config": { "log.retention.ms": "3600000" } });
    namespace.create_cluster("events", config).await;
    namespace.await_ready("events").await;
    let brokers = kubelet.brokers("events");
    let retention = ("log.retention.ms".to_owned(), "3600000".to_owned());
    assert_eq!(brokers.settings(), BTreeMap::from([retention]));

    clusters
        .delete("events", &DeleteParams::default())
        .await
        .expect("deleted");
    for ordinal in 0..3 {
        namespace
            .wait::<Pod>(&format!("events-main-{ordinal}"), "gone", |it| it.is_none())
            .await;
    }
    brokers.stop().await;
    namespace.create_cluster("events", json!({})).await;
    namespace.await_ready("events").await;
    assert_eq!(brokers.settings(), BTreeMap::new());
    operator.crash().await;
    namespace.delete().await;
}
