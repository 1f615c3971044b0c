//! What keeps a cluster with an object store from starting, and the identity of a restored one.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::reconciler::{Reconciler, condition};
use super::{ApiServer, change_spec, cluster, create_pods};

async fn start(spec: &Value) -> (ApiServer, Reconciler) {
    let server = ApiServer::new();
    server.put("chronikclusters", cluster("events", spec));
    let operator = Reconciler::new(&server);
    operator.settle().await;
    (server, operator)
}

fn restoring() -> Value {
    json!({ "objectStorage": { "url": "file:///store" }, "restore": { "backup": "latest" } })
}

fn assert_stalled(server: &ApiServer, reason: &str, text: &str) {
    let stalled = condition(server, "Stalled");
    let message = stalled["message"].as_str().expect("a message");
    assert!(
        stalled["reason"] == reason && message.contains(text),
        "{stalled}"
    );
}

#[tokio::test]
async fn no_pod_gets_a_secret_that_lacks_its_entries() {
    let (server, operator) = start(&json!({})).await;
    let before = server.list("statefulsets");
    let store = json!({
        "url": "s3://b/p", "region": "eu-1", "credentials": "Keys", "secretName": "store", "caSecretName": "store",
    });
    change_spec(&server, &json!({ "objectStorage": store }));
    let mut data = json!({});
    for (missing, entry, value) in [
        ("secretName does not exist", "AWS_ACCESS_KEY_ID", "a"),
        (
            "no access-key-id and no secret-access-key",
            "access-key-id",
            "a",
        ),
        ("has no secret-access-key", "secret-access-key", "\n"),
        ("has no secret-access-key", "secret-access-key", "b"),
        ("caSecretName has no ca.crt", "ca.crt", "c"),
    ] {
        operator.settle().await;
        assert_stalled(&server, "StoreSecretUnusable", missing);
        assert_eq!(server.list("statefulsets"), before);
        data[entry] = json!(STANDARD.encode(value));
        let secret = json!({ "metadata": { "name": "store" }, "data": data });
        server.put("secrets", secret);
    }
    operator.settle().await;
    assert_eq!(condition(&server, "Stalled")["status"], "False");
    let set = server.list("statefulsets");
    assert!(set[0].to_string().contains("CHRONIK_REMOTE_KEYS_DIR"));

    data["secret-access-key"] = json!(STANDARD.encode("rotated"));
    let secret = json!({ "metadata": { "name": "store" }, "data": data });
    server.put("secrets", secret);
    operator.settle().await;
    assert_eq!(server.list("statefulsets"), set, "new keys restart nothing");
}

#[tokio::test]
async fn a_setting_that_has_a_field_is_refused_in_the_config() {
    let (server, _) = start(&json!({ "config": { "chronik.backup.enable": false } })).await;
    assert_stalled(&server, "ConfigConflict", "use spec.backup.enabled");
    assert!(server.list("statefulsets").is_empty());
}

#[tokio::test]
async fn a_start_that_fails_names_the_restore_or_the_image() {
    for (error, reason, advice) in [
        (
            "there is no backup",
            "RestoreFailed",
            "delete the ChronikCluster",
        ),
        (
            "unknown environment variable CHRONIK_REMOTE_URL",
            "PodCannotStart",
            "a release after 0.2",
        ),
    ] {
        let (server, operator) = start(&restoring()).await;
        create_pods(&server, "events-main");
        let mut pod = server.get("pods", "events-main-0").expect("the pod");
        pod["status"]["containerStatuses"] = json!([{
            "name": "chronik", "image": "", "imageID": "", "ready": false, "restartCount": 3,
            "state": { "waiting": { "reason": "CrashLoopBackOff" } },
            "lastState": { "terminated": { "exitCode": 1, "message": error } },
        }]);
        server.put("pods", pod);
        operator.settle().await;
        let reconciling = condition(&server, "Reconciling");
        let message = reconciling["message"].as_str().expect("a message");
        assert!(
            message.contains(error) && message.contains(advice),
            "{message}"
        );

        let mut resource = server.get("chronikclusters", "events").expect("it exists");
        let stalled = &mut resource["status"]["conditions"][2];
        (stalled["status"], stalled["reason"]) = (json!("True"), json!(reason));
        server.put("chronikclusters", resource);
        // Another operator does not wait for the end of the grace period again.
        Reconciler::new(&server).settle().await;
        assert_stalled(&server, reason, error);
    }
}

/// With the former id it would have the former ledger, and remove restored topics without a resource.
#[tokio::test]
async fn a_restored_cluster_takes_no_id_from_volumes_that_are_being_deleted() {
    let (server, operator) = start(&json!({})).await;
    create_pods(&server, "events-main");
    operator.settle().await;
    let id = || {
        server.get("chronikclusters", "events").expect("it exists")["status"]["clusterId"].take()
    };
    let former = id();
    server.delete("chronikclusters", "events");
    server.put("chronikclusters", cluster("events", &restoring()));
    operator.settle().await;
    assert_eq!(id(), former, "volumes with data are not given up");

    server.delete("chronikclusters", "events");
    for mut claim in server.list("persistentvolumeclaims") {
        claim["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        server.put("persistentvolumeclaims", claim);
    }
    server.put("chronikclusters", cluster("events", &restoring()));
    operator.settle().await;
    assert!(id().is_string() && id() != former, "{}", id());
}
