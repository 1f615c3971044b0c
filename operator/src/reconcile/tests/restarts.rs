//! Restarts that a person asks for.

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::reconciler::settled_cluster;
use super::{ApiServer, cluster, create_pods};
use crate::names;
use crate::reconcile::apply::restart::{RESTART, RESTARTED_AT};

fn pod_uids(server: &ApiServer) -> Vec<Value> {
    let pods = server.list("pods").into_iter();
    pods.map(|pod| pod["metadata"]["uid"].clone()).collect()
}

/// Does what `kubectl rollout restart statefulset` does at this time.
fn restart_rollout(server: &ApiServer, at: Timestamp) {
    let mut set = server.get("statefulsets", "events-main").expect("the set");
    set["spec"]["template"]["metadata"]["annotations"][RESTARTED_AT] = json!(at.to_string());
    server.put("statefulsets", set);
}

#[tokio::test]
async fn an_annotated_pod_is_replaced_once_whatever_is_applied_to_the_cluster() {
    let (server, operator) = settled_cluster().await;
    let before = pod_uids(&server);
    let mut pod = server.get("pods", "events-main-1").expect("the pod");
    pod["metadata"]["annotations"][RESTART] = json!("true");
    server.put("pods", pod);
    // Flux applies its manifest again.
    server.put("chronikclusters", cluster("events", &json!({})));
    operator.settle().await;
    assert_eq!(pod_uids(&server), [before[0].clone(), before[2].clone()]);

    create_pods(&server, "events-main");
    let after = pod_uids(&server);
    operator.settle().await;
    assert_eq!(pod_uids(&server), after, "the new pod stays");
}

#[tokio::test]
async fn kubectl_rollout_restart_replaces_all_pods_once() {
    let (server, operator) = settled_cluster().await;
    restart_rollout(&server, Timestamp::now());
    operator.settle().await;
    assert_eq!(pod_uids(&server), [Value::Null; 0]);
    create_pods(&server, "events-main");
    let after = pod_uids(&server);
    operator.settle().await;
    assert_eq!(pod_uids(&server), after);
}

/// Earlier versions of the operator ignored these requests.
#[tokio::test]
async fn an_upgrade_of_the_operator_follows_no_old_request() {
    let (server, operator) = settled_cluster().await;
    let before = pod_uids(&server);
    restart_rollout(&server, Timestamp::now() - SignedDuration::from_hours(2));
    operator.settle().await;
    assert_eq!(pod_uids(&server), before);
}

#[tokio::test]
async fn a_changed_source_of_a_mirror_touches_the_pods_and_restarts_none() {
    let (server, operator) = settled_cluster().await;
    let before = pod_uids(&server);
    for content in ["YQ==", "Yg=="] {
        let labels = names::entity_labels("events");
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "data": { "old.properties": content },
            "metadata": { "name": "events-chronikmirrors", "labels": labels },
        });
        server.put("secrets", secret);
        operator.settle().await;
        let secret = server.get("secrets", "events-chronikmirrors");
        let version = &secret.expect("it is kept")["metadata"]["resourceVersion"];
        for pod in server.list("pods") {
            let annotations = &pod["metadata"]["annotations"];
            assert_eq!(annotations[names::MIRROR_SOURCES], *version);
        }
    }
    assert_eq!(pod_uids(&server), before);
}
