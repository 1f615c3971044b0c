//! The chart gives the operator the permissions that its requests need, and no others.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::ObjectReference;
use kube::runtime::events::EventType;
use serde_json::json;

use super::Fixture;
use crate::build::Kind;
use crate::leader::LeaderElector;
use crate::reconcile::common::events;
use crate::reconcile::tests::listeners::{self, change, internal};
use crate::reconcile::tests::rbac::GRANTED;
use crate::reconcile::tests::volumes::{self, volumes};
use crate::reconcile::tests::{ApiServer, Operator, change_spec, cluster, create_pods};

/// Admission controllers ask for these: for an owner reference that blocks a deletion, and for the host
/// of an OpenShift Route.
const OF_ADMISSION: [&str; 2] = [
    "update chronikclusters.chronik.io/finalizers",
    "create routes.route.openshift.io/custom-host",
];

async fn lead() -> ApiServer {
    let server = ApiServer::new();
    let elector = LeaderElector::new(server.client(), "default", "operator", "operator");
    elector.acquire().await;
    elector.release().await;
    server
}

async fn report_on_each_resource() -> ApiServer {
    let server = ApiServer::new();
    server.put("chronikclusters", cluster("events", &json!({})));
    let of_cluster = json!({ "cluster": "events" });
    let mirror = json!({ "cluster": "events", "source": { "bootstrapServers": "old:9092" } });
    let access = json!({ "user": { "name": "app" } });
    for (plural, kind, spec) in [
        ("chronikusers", "ChronikUser", &of_cluster),
        ("chroniktopics", "ChronikTopic", &of_cluster),
        ("chronikmirrors", "ChronikMirror", &mirror),
        ("chronikaccesses", "ChronikAccess", &access),
    ] {
        let metadata = json!({ "name": "app" });
        let resource = json!({ "apiVersion": "chronik.io/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec });
        server.put(plural, resource);
    }
    let _operator = Operator::start(&server);
    let is_awaited = |it: &&String| {
        it.contains(".chronik.io") && (it.starts_with("watch") || it.starts_with("patch"))
    };
    let has_reported = |server: &ApiServer| {
        let needed = server.needed_permissions();
        let mut awaited = GRANTED.iter().filter(is_awaited);
        awaited.all(|it| needed.contains(it)).then_some(())
    };
    server
        .wait("each kind is watched, and has a status", has_reported)
        .await;
    server
}

async fn create_and_delete_each_kind() -> ApiServer {
    let external = |name: &str, port: i32, kind: &str| {
        let host = format!("{name}-{{nodeId}}.example.com");
        json!({ "name": name, "port": port, "type": kind, "tls": true, "hostTemplate": host })
    };
    let mut gateway = external("gateway", 9094, "TLSRoute");
    gateway["parentRefs"] = json!([{ "name": "edge" }]);
    let all = [
        internal(),
        external("ingress", 9093, "Ingress"),
        gateway,
        external("route", 9095, "Route"),
    ];
    let (server, operator) = listeners::start(&json!({ "listeners": all })).await;
    let kinds = Kind::WATCHED.into_iter().chain(Kind::ROUTES);
    for (.., plural) in kinds.filter(|it| *it != Kind::StatefulSet).map(Kind::api) {
        let mut surplus = server.list(plural).pop().expect(plural);
        surplus["metadata"]["name"] = json!("surplus");
        server.put(plural, surplus);
    }
    change(&server, "pods", "events-main-0", |it| {
        it["spec"]["nodeName"] = json!("machine");
    });
    operator.settle().await;
    let (context, regarding) = (operator.context(), ObjectReference::default());
    for _ in 0..2 {
        events::publish(&context, &regarding, EventType::Normal, "Again", "again").await;
    }
    server
}

/// Adds a volume, takes it back, and makes the first one larger.
async fn change_volumes() -> ApiServer {
    const CLAIMS: &str = "persistentvolumeclaims";
    let (server, operator) = volumes::start(&[], 4).await;
    change_spec(&server, &volumes(&["b"]));
    operator.settle().await;
    create_pods(&server, "events-main");
    for node in 0..3 {
        change(
            &server,
            CLAIMS,
            &format!("volume-b-events-main-{node}"),
            |it| {
                it["status"]["phase"] = json!("Pending");
                it["metadata"]["creationTimestamp"] = json!("2026-01-01T00:00:00Z");
            },
        );
    }
    let mut spec = volumes(&[]);
    change_spec(&server, &spec);
    operator.settle().await;

    change(&server, CLAIMS, "data-events-main-0", |it| {
        it["spec"]["storageClassName"] = json!("default");
    });
    spec["pools"][0]["storage"]["size"] = json!("2Gi");
    change_spec(&server, &spec);
    operator.settle().await;
    server
}

async fn evict_a_pod() -> ApiServer {
    let fixture = Fixture::start(json!({})).await;
    fixture.change(json!({ "image": "chronik:2" })).await;
    fixture.operator.reconcile().await;
    fixture.server
}

#[tokio::test]
async fn the_operator_has_the_permissions_that_it_uses_and_no_others() {
    let servers = [
        lead().await,
        report_on_each_resource().await,
        create_and_delete_each_kind().await,
        change_volumes().await,
        evict_a_pod().await,
        super::machines::with_deleted_machine(json!({}))
            .await
            .server,
    ];
    let mut needed: BTreeSet<String> = OF_ADMISSION.map(str::to_owned).into();
    needed.extend(servers.iter().flat_map(ApiServer::needed_permissions));
    let missing: Vec<_> = needed.difference(&GRANTED).collect();
    let unused: Vec<_> = GRANTED.difference(&needed).collect();
    assert!(
        missing.is_empty() && unused.is_empty(),
        "missing: {missing:#?}, unused: {unused:#?}"
    );
}
