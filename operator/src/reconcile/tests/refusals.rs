//! What the API server refuses is in the status, and holds up only what depends on it.

use serde_json::{Value, json};

use super::reconciler::{condition, settled_cluster};
use super::{ApiServer, Operator, await_object, await_stalled, change_spec, cluster, create_pods};

/// What [`ApiServer::protect`] answers.
const DENIED: &str = "a webhook denied the request";

/// Creates a cluster with pods whose brokers don't run. So they are replaced when their template
/// changes.
async fn start() -> (ApiServer, Operator) {
    let server = ApiServer::new();
    server.put("chronikclusters", cluster("events", &json!({})));
    let operator = Operator::start(&server);
    await_object(&server, "statefulsets", "events-main").await;
    create_pods(&server, "events-main");
    let claims = [0, 1, 2].map(|ordinal| format!("data-events-main-{ordinal}"));
    super::claims::await_kept(&server, &claims.each_ref().map(String::as_str), "events").await;
    (server, operator)
}

#[tokio::test]
async fn a_refused_object_is_reported_and_no_pod_stops() {
    let (server, _operator) = start().await;
    server.protect("statefulsets", "events-main");
    change_spec(&server, &json!({ "image": "chronik:2" }));
    let message = await_stalled(&server, "ObjectRefused").await;
    let why = format!("apply StatefulSet events-main: {DENIED}");
    assert!(message.contains(&why), "{message}");
    assert_eq!(
        server.list("pods").len(),
        3,
        "the new pods would have the former template"
    );
}

#[tokio::test]
async fn a_refused_deletion_of_a_pod_is_reported() {
    let (server, _operator) = start().await;
    server.protect("pods", "events-main-0");
    change_spec(&server, &json!({ "image": "chronik:2" }));
    let is_reported = |server: &ApiServer| {
        let cluster = server.get("chronikclusters", "events")?;
        let step = cluster["status"]["operation"]["step"].as_str()?;
        step.ends_with(&format!("delete the pod events-main-0: {DENIED}"))
            .then_some(())
    };
    server.wait("the status says why", is_reported).await;
}

#[tokio::test]
async fn volumes_that_may_not_grow_hold_up_no_other_step() {
    let (server, _operator) = start().await;
    server.protect("persistentvolumeclaims", "data-events-main-0");
    let mut pool = cluster("events", &json!({}))["spec"]["pools"][0].clone();
    pool["storage"]["size"] = json!("2Gi");
    change_spec(&server, &json!({ "image": "chronik:2", "pools": [pool] }));
    let message = await_stalled(&server, "VolumeCannotGrow").await;
    assert!(message.contains(DENIED), "{message}");
    let are_replaced = |server: &ApiServer| server.list("pods").is_empty().then_some(());
    server
        .wait("the outdated pods are replaced", are_replaced)
        .await;
}

#[tokio::test]
async fn resources_with_which_a_container_cannot_run_change_nothing() {
    let above_limit = json!({ "requests": { "cpu": "2" }, "limits": { "cpu": "1500m" } });
    let memory = |limit: &str| json!({ "limits": { "memory": limit } });
    let sidecar = json!({ "name": "proxy", "image": "proxy:1", "resources": above_limit });
    let (server, operator) = settled_cluster().await;
    let set = server.get("statefulsets", "events-main");
    let change_pool = async |field: &str, value: &Value| {
        let mut pool = cluster("events", &json!({}))["spec"]["pools"][0].take();
        pool[field] = value.clone();
        change_spec(&server, &json!({ "pools": [pool] }));
        operator.settle().await;
        condition(&server, "Stalled")
    };
    for (field, value, why) in [
        (
            "resources",
            above_limit.clone(),
            "chronik of pool main requests 2 of cpu, which is above its limit of 1500m",
        ),
        ("resources", memory("512m"), "write 512Mi"),
        ("resources", memory("31Mi"), "less than 32Mi"),
        (
            "template",
            json!({ "certificateResources": memory("64m") }),
            "Container certificate",
        ),
        (
            "template",
            json!({ "containers": [sidecar] }),
            "Container proxy",
        ),
    ] {
        let stalled = change_pool(field, &value).await;
        assert_eq!(stalled["reason"], "InvalidResources", "{value}");
        assert!(stalled["message"].to_string().contains(why), "{stalled}");
        assert_eq!(server.get("statefulsets", "events-main"), set);
        assert_eq!(server.list("pods").len(), 3);
    }
    let at_limit = json!({ "requests": { "memory": "0.5Gi" }, "limits": { "memory": "512Mi" } });
    for possible in [at_limit, memory("0")] {
        assert_eq!(change_pool("resources", &possible).await["status"], "False");
    }
}
