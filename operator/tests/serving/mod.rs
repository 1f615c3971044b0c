//! Tests with clusters that serve, as far as the operator can tell. Their brokers are fake.

mod fill;
mod roll;
mod settings;

use std::time::{Duration, Instant};

use chronik_operator::crd::{ChronikCluster, STALLED};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::{ListParams, Patch, PatchParams};
use serde_json::json;

use super::fixture::{TestNamespace, test_namespace};

const CLUSTERS: usize = 20;
const MEASUREMENT: Duration = Duration::from_mins(1);
const MAX_RESIDENT_BYTES: u64 = 50 << 20;
const MAX_CORES: f64 = 0.01;

#[tokio::test]
async fn an_operator_with_twenty_settled_clusters_idles() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let Some(program) = std::env::var_os("CHRONIK_OPERATOR") else {
        chronik_test_support::skip(
            "needs the operator of profile dist in CHRONIK_OPERATOR: make release-check",
        );
        return namespace.delete().await;
    };
    let (_kubelet, admin_port) = namespace.start_kubelet();
    let operator = namespace.start_operator_process(&program, admin_port);
    let names: Vec<String> = (0..CLUSTERS)
        .map(|number| format!("events-{number}"))
        .collect();
    for name in &names {
        namespace.create_cluster(name, json!({})).await;
    }
    for name in &names {
        let status = namespace.await_ready(name).await.status.expect("a status");
        assert_eq!(status.ready.as_deref(), Some("3/3"));
    }
    // The operator may still write something after the last pod is ready.
    namespace.await_no_writes().await;

    let (from, spent) = (Instant::now(), operator.processor_time());
    let mut resident = operator.resident_bytes();
    while from.elapsed() < MEASUREMENT {
        tokio::time::sleep(Duration::from_secs(1)).await;
        resident = resident.max(operator.resident_bytes());
    }
    let cores = operator
        .processor_time()
        .saturating_sub(spent)
        .as_secs_f64()
        / from.elapsed().as_secs_f64();
    println!(
        "{CLUSTERS} clusters of 3: {} KiB resident at most, {:.2} % of a core",
        resident >> 10,
        cores * 100.0
    );
    assert!(resident < MAX_RESIDENT_BYTES, "{resident} bytes");
    assert!(cores < MAX_CORES, "{cores} cores");
    drop(operator);
    namespace.delete().await;
}

/// The UIDs of all pods.
async fn pods(namespace: &TestNamespace) -> Vec<String> {
    let pods = namespace
        .api::<Pod>()
        .list(&ListParams::default())
        .await
        .expect("pods can be listed");
    pods.iter().filter_map(ResourceExt::uid).collect()
}

#[tokio::test]
async fn a_node_that_says_it_is_another_stops_disruption_and_is_shown() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let (kubelet, admin_port) = namespace.start_kubelet();
    let operator = namespace.start_operator_with_port(admin_port);
    let clusters = namespace.api::<ChronikCluster>();
    namespace.create_cluster("events", json!({})).await;
    namespace.await_ready("events").await;
    let (brokers, before) = (kubelet.brokers("events"), pods(&namespace).await);

    brokers.report_id(1, 2);
    namespace.await_stalled("events", "WrongNode").await;
    let status = namespace
        .get::<ChronikCluster>("events")
        .await
        .status
        .expect("a status");
    let stalled = status
        .conditions
        .iter()
        .find(|it| it.type_ == STALLED)
        .expect("the condition exists");
    let id = status.cluster_id.expect("an id");
    assert_eq!(
        stalled.message,
        format!(
            "Pod events-main-1 should run node 1 of cluster {id}, but its broker reports node 2 of cluster {id}. The operator \
             stops and moves nothing until this is fixed. Check whether the pod's volume was replaced or changed."
        )
    );

    // The new image outdates every pod, but the operator replaces none.
    let next = json!({ "spec": { "image": "chronik.invalid/next:0" } });
    clusters
        .patch("events", &PatchParams::default(), &Patch::Merge(&next))
        .await
        .expect("patched");
    namespace
        .wait::<k8s_openapi::api::apps::v1::StatefulSet>(
            "events-main",
            "updated to the next image",
            |it| {
                let template = it.and_then(|it| it.spec.as_ref()?.template.spec.clone());
                template.is_some_and(|spec| {
                    spec.containers[0].image.as_deref() == Some("chronik.invalid/next:0")
                })
            },
        )
        .await;
    let before_roll = operator.reconciliations().await;
    namespace
        .await_reconciliations(&operator, before_roll + 3)
        .await;
    assert_eq!(brokers.writes(), [""; 0], "the operator takes no step");
    assert_eq!(pods(&namespace).await, before, "no pod is replaced");

    // The broker reports the right id again, and the roll continues.
    brokers.report_id(1, 1);
    namespace.await_ready("events").await;
    let after = pods(&namespace).await;
    assert!(
        before.iter().all(|pod| !after.contains(pod)),
        "every pod is replaced: {before:?} {after:?}"
    );
    assert_eq!(
        brokers
            .writes()
            .iter()
            .filter(|write| *write == "prepare_stop")
            .count(),
        3
    );
    operator.crash().await;
    namespace.delete().await;
}
