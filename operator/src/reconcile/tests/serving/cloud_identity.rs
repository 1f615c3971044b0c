//! The identity that a cloud's webhook gives to new pods. The tests play the webhook, and the kubelet.

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::Fixture;
use crate::reconcile::tests::listeners::change;
use crate::reconcile::tests::reconciler::{Reconciler, condition};
use crate::reconcile::tests::{ApiServer, change_spec, cluster, create_pods};

const POD: &str = "events-main-0";
const ROLE: &str = "eks.amazonaws.com/role-arn";
const ROLE_VARIABLES: [&str; 2] = ["AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE"];

fn s3(credentials: &str) -> Value {
    json!({ "objectStorage": { "url": "s3://b/p", "region": "eu-1", "credentials": credentials } })
}

fn annotations(annotations: &Value) -> Value {
    json!({ "inheritedMetadata": { "annotations": annotations } })
}

async fn start(spec: &Value) -> (ApiServer, Reconciler) {
    let server = ApiServer::new();
    server.put("chronikclusters", cluster("events", spec));
    let operator = Reconciler::new(&server);
    operator.settle().await;
    create_pods(&server, "events-main");
    (server, operator)
}

fn inject(server: &ApiServer, variables: &[&str], value: &str) {
    change(server, "pods", POD, |pod| {
        let all = pod["spec"]["containers"][0]["env"].as_array_mut();
        let added = variables
            .iter()
            .map(|it| json!({ "name": it, "value": value }));
        all.expect("variables").extend(added);
    });
}

fn set_age(server: &ApiServer, seconds: i64) {
    let created = Timestamp::now() - SignedDuration::from_secs(seconds);
    change(server, "pods", POD, |pod| {
        pod["metadata"]["creationTimestamp"] = json!(created.to_string());
    });
}

/// Puts the pod's broker into this state, after it has exited.
fn set_state(server: &ApiServer, state: &Value) {
    change(server, "pods", POD, |pod| {
        pod["status"]["containerStatuses"] = json!([{
            "name": "chronik", "image": "", "imageID": "", "ready": false, "restartCount": 3,
            "state": state,
            "lastState": { "terminated": { "exitCode": 2, "message": "it has failed" } },
        }]);
    });
}

fn crash(server: &ApiServer) {
    set_state(
        server,
        &json!({ "waiting": { "reason": "CrashLoopBackOff" } }),
    );
}

/// Whether the operator replaces the pod when it has this age.
async fn is_replaced_at(server: &ApiServer, operator: &Reconciler, seconds: i64) -> bool {
    set_age(server, seconds);
    operator.settle().await;
    server.get("pods", POD).is_none()
}

/// The message of the problem, which is in its grace period at first.
fn message(server: &ApiServer) -> String {
    let messages =
        ["Reconciling", "Stalled"].map(|it| condition(server, it)["message"].to_string());
    messages.concat()
}

#[tokio::test]
async fn a_pod_that_the_webhook_has_overlooked_is_replaced_after_a_growing_delay() {
    let (server, operator) = start(&s3("WebIdentity")).await;
    let explanation = "Pod events-main-0 lacks AWS_ROLE_ARN and AWS_WEB_IDENTITY_TOKEN_FILE, which the cloud's webhook \
                       adds to new pods. Check that the webhook runs, and that the ServiceAccount events-nodes has the \
                       annotation eks.amazonaws.com/role-arn";
    for delay in [10, 20, 40, 80, 160, 300, 300] {
        crash(&server);
        assert!(
            !is_replaced_at(&server, &operator, delay - 9).await,
            "{delay}"
        );
        assert!(is_replaced_at(&server, &operator, delay).await, "{delay}");
        create_pods(&server, "events-main");
        operator.settle().await;
        assert!(
            message(&server).contains(explanation),
            "{}",
            message(&server)
        );
    }
    let events = json!(server.list("events")).to_string();
    assert!(
        events.contains("Roll: a pod lacks its cloud identity."),
        "{events}"
    );

    inject(&server, &ROLE_VARIABLES, "set");
    crash(&server);
    assert!(!is_replaced_at(&server, &operator, 3600).await);
    let message = message(&server);
    assert!(
        message.contains("it has failed") && !message.contains("webhook"),
        "{message}"
    );
}

#[tokio::test]
async fn the_message_names_what_each_cloud_needs() {
    let azure = json!({ "objectStorage": { "url": "az://c/p", "azureAccount": "abc", "credentials": "WebIdentity" } });
    for (spec, lacks, needs) in [
        (
            s3("PodIdentity"),
            "lacks AWS_CONTAINER_CREDENTIALS_FULL_URI and",
            "an association",
        ),
        (
            azure,
            "lacks AZURE_CLIENT_ID, which",
            "azure.workload.identity/client-id",
        ),
    ] {
        let (server, operator) = start(&spec).await;
        inject(
            &server,
            &["AZURE_TENANT_ID", "AZURE_FEDERATED_TOKEN_FILE"],
            "set",
        );
        inject(&server, &["AZURE_CLIENT_ID"], "");
        crash(&server);
        set_age(&server, -60);
        operator.settle().await;
        let message = message(&server);
        assert!(
            message.contains(lacks) && message.contains(needs),
            "{message}"
        );
        assert!(!message.contains("Correct the spec"), "{message}");
        assert!(is_replaced_at(&server, &operator, 10).await);
    }
}

#[tokio::test]
async fn a_pod_stays_if_its_broker_runs_or_has_not_started_or_needs_no_webhook() {
    let (server, operator) = start(&s3("WebIdentity")).await;
    assert!(!is_replaced_at(&server, &operator, 3600).await);
    set_state(&server, &json!({ "running": {} }));
    assert!(!is_replaced_at(&server, &operator, 3600).await);

    let mut own = s3("WebIdentity");
    let source = json!({ "secretKeyRef": { "name": "aws", "key": "value" } });
    let env = ROLE_VARIABLES.map(|name| json!({ "name": name, "valueFrom": source }));
    own["pools"] = cluster("events", &json!({}))["spec"]["pools"].take();
    own["pools"][0]["template"] = json!({ "env": env });
    for spec in [s3("Instance"), own] {
        let (server, operator) = start(&spec).await;
        crash(&server);
        assert!(!is_replaced_at(&server, &operator, 3600).await, "{spec}");
    }
}

#[tokio::test]
async fn a_forgotten_annotation_replaces_the_stopped_pods_at_once() {
    let (server, operator) = start(&s3("WebIdentity")).await;
    crash(&server);
    assert!(!is_replaced_at(&server, &operator, -60).await);
    change_spec(&server, &annotations(&json!({ ROLE: "backup" })));
    operator.settle().await;
    assert_eq!(server.list("pods"), [Value::Null; 0]);
}

fn template(server: &ApiServer) -> Value {
    let set = server.get("statefulsets", "events-main");
    set.expect("the StatefulSet")["spec"]["template"].take()
}

#[tokio::test]
async fn each_change_of_the_identity_rolls_the_pods_once() {
    let mut fixture = Fixture::start(annotations(&json!({ ROLE: "first" }))).await;
    for changed in [
        json!({ ROLE: "second" }),
        json!({ "azure.workload.identity/client-id": "id" }),
        json!({ ROLE: "first" }),
        json!({}),
    ] {
        change_spec(&fixture.server, &annotations(&changed));
        fixture.operator.reconcile().await;
        let cause = fixture.status()["operation"]["cause"].take();
        assert_eq!(cause, "spec.inheritedMetadata changed", "{changed}");
        fixture.restart_operator();
        assert_eq!(fixture.roll().await, ["0/3", "1/3", "2/3", "3/3"]);
        fixture.assert_no_writes().await;
    }
    let before = template(&fixture.server);
    fixture.server.delete("configmaps", "events-config");
    fixture.operator.settle().await;
    assert_eq!(fixture.server.list("configmaps").len(), 1);
    assert_eq!(template(&fixture.server), before);
}

/// Earlier operators built the same template with and without the annotations.
#[tokio::test]
async fn an_identity_that_has_not_changed_restarts_nothing() {
    let mut fixture = Fixture::start(annotations(&json!({ ROLE: "first" }))).await;
    let without = Fixture::start(json!({})).await;
    // The hash depends on the cluster's id.
    let names = |fixture: &Fixture| {
        let annotations = template(&fixture.server)["metadata"]["annotations"].take();
        Vec::from_iter(
            annotations
                .as_object()
                .expect("annotations")
                .keys()
                .cloned(),
        )
    };
    assert_eq!(names(&fixture), names(&without));
    let before = template(&fixture.server);
    change(&fixture.server, "serviceaccounts", "events-nodes", |it| {
        it["metadata"]["annotations"]["eks.amazonaws.com/audience"] = json!("by another tool");
    });
    fixture.restart_operator();
    fixture.assert_no_writes().await;
    let others = json!({ ROLE: "first", "owner": "ann", "iam.gke.io/gcp-service-account": "a" });
    fixture.change(annotations(&others)).await;
    assert_eq!(template(&fixture.server), before);
    assert_eq!(fixture.brokers().changes, [""; 0]);
}
