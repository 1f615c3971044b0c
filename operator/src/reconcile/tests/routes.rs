//! Listeners with routes, whose kinds a Kubernetes cluster may lack.

use serde_json::{Value, json};

use super::listeners::{change, internal, names_of, outside, status};
use super::reconciler::{Reconciler, condition};
use super::{ApiServer, change_spec, cluster, create_pods};

const GATEWAY_VERSIONS: [&str; 3] = [
    "gateway.networking.k8s.io/v1",
    "gateway.networking.k8s.io/v1alpha3",
    "gateway.networking.k8s.io/v1alpha2",
];
const ROUTES: [&str; 4] = [
    "events-outside-0",
    "events-outside-1",
    "events-outside-2",
    "events-outside-bootstrap",
];

/// The listener has a person's certificate, because new addresses wait some seconds for one of the operator.
fn spec(kind: &str) -> Value {
    let mut listener = outside(kind, true);
    listener["hostTemplate"] = json!("k-{nodeId}.example.com");
    listener["certificate"] = json!({ "secretName": "own" });
    if kind == "TLSRoute" {
        listener["parentRefs"] = json!([{ "name": "edge", "namespace": "infra", "port": 8443 }]);
    }
    json!({ "listeners": [internal(), listener] })
}

fn put_certificate(server: &ApiServer) {
    let issued =
        rcgen::generate_simple_self_signed(["*.example.com".to_owned()]).expect("a certificate");
    let entry = |pem: String| json!(k8s_openapi::ByteString(pem.into_bytes()));
    let data = json!({ "tls.crt": entry(issued.cert.pem()), "tls.key": entry(issued.signing_key.serialize_pem()) });
    server.put(
        "secrets",
        json!({ "metadata": { "name": "own" }, "data": data }),
    );
}

/// Creates the cluster with a listener of this type.
async fn run(server: &ApiServer, kind: &str) -> Reconciler {
    put_certificate(server);
    server.put("chronikclusters", cluster("events", &spec(kind)));
    let operator = Reconciler::new(server);
    operator.settle().await;
    create_pods(server, "events-main");
    operator.settle().await;
    operator
}

#[track_caller]
fn assert_condition(server: &ApiServer, kind: &str, reason: &str, part: &str) {
    let found = condition(server, kind);
    assert!(
        found["reason"] == reason && found["message"].to_string().contains(part),
        "{found}"
    );
}

#[tokio::test]
async fn a_cluster_runs_without_gateway_api_says_so_and_uses_the_version_that_is_installed_later() {
    let server = ApiServer::new();
    server.serve_all_but(&GATEWAY_VERSIONS);
    let operator = run(&server, "TLSRoute").await;
    for kind in ["Stalled", "ListenersReady"] {
        assert_condition(
            &server,
            kind,
            "RoutesUnavailable",
            "definitions of Gateway API",
        );
    }
    assert!(server.get("services", "events-outside-2").is_some());
    assert_eq!(
        status(&server)["listeners"][1]["bootstrapServers"],
        "k-bootstrap.example.com:8443"
    );

    server.serve_all_but(&GATEWAY_VERSIONS[..2]);
    server.forbid("tlsroutes");
    operator.settle().await;
    assert_condition(
        &server,
        "Stalled",
        "RoutesUnavailable",
        "permissions for tlsroutes.gateway.networking.k8s.io",
    );

    server.allow("tlsroutes");
    operator.settle().await;
    assert_eq!(condition(&server, "Stalled")["status"], "False");
    assert_eq!(names_of(&server, "tlsroutes"), ROUTES);
    let route = server.get("tlsroutes", ROUTES[1]).expect("a route");
    assert_eq!(route["apiVersion"], GATEWAY_VERSIONS[2]);
    let expected = json!({
        "parentRefs": [{ "name": "edge", "namespace": "infra", "port": 8443 }],
        "hostnames": ["k-1.example.com"],
        "rules": [{ "backendRefs": [{ "name": "events-outside-1", "port": 9094 }] }],
    });
    assert_eq!(route["spec"], expected);

    let writes = server.writes();
    server.serve_all_but(&[]);
    operator.settle().await;
    assert_eq!(
        server.writes(),
        writes,
        "an upgrade of Gateway API changes no route"
    );
}

#[tokio::test]
async fn a_failed_list_of_routes_is_not_blamed_on_permissions_and_deletes_none() {
    let server = ApiServer::new();
    let operator = run(&server, "Route").await;
    server.fail_next_read("routes", "");
    operator.reconcile().await;
    let message = "try again later. It tries again.";
    assert_condition(&server, "ListenersReady", "RoutesUnavailable", message);
    assert_eq!(names_of(&server, "routes"), ROUTES);
    operator.settle().await;
    assert_eq!(condition(&server, "Stalled")["status"], "False");
}

#[tokio::test]
async fn listeners_are_ready_once_their_routes_are_accepted() {
    for (kind, plural, proxies, accepted) in [
        ("TLSRoute", "tlsroutes", "parents", "Accepted"),
        ("Route", "routes", "ingress", "Admitted"),
    ] {
        let server = ApiServer::new();
        let operator = run(&server, kind).await;
        assert_condition(
            &server,
            "ListenersReady",
            "RouteNotAccepted",
            "events-outside-bootstrap is not",
        );
        let answer = |name: &str, status: &str| {
            let condition = json!({ "type": accepted, "status": status, "reason": "Why", "message": "Not here." });
            change(&server, plural, name, |it| {
                it["status"][proxies] = json!([{ "conditions": [condition] }]);
            });
        };
        for name in ROUTES {
            answer(name, "True");
        }
        operator.settle().await;
        assert_eq!(condition(&server, "ListenersReady")["status"], "True");
        answer(ROUTES[2], "False");
        operator.settle().await;
        assert_condition(
            &server,
            "ListenersReady",
            "RouteNotAccepted",
            "events-outside-2 is refused (Why): Not here.",
        );
    }
}

#[tokio::test]
async fn routes_of_a_former_spec_are_deleted_even_by_a_restarted_operator() {
    let server = ApiServer::new();
    drop(run(&server, "TLSRoute").await);
    change_spec(&server, &spec("Route"));
    let operator = Reconciler::new(&server);
    operator.settle().await;
    assert_eq!(names_of(&server, "tlsroutes"), [""; 0]);
    assert_eq!(names_of(&server, "routes"), ROUTES);
    let expected = json!({
        "host": "k-0.example.com",
        "to": { "kind": "Service", "name": "events-outside-0" },
        "port": { "targetPort": "outside" },
        "tls": { "termination": "passthrough" },
    });
    assert_eq!(
        server.get("routes", ROUTES[0]).expect("a route")["spec"],
        expected
    );
    assert_eq!(
        status(&server)["listeners"][1]["bootstrapServers"],
        "k-bootstrap.example.com:443"
    );
    change_spec(&server, &spec("TLSRoute"));
    operator.settle().await;
    assert_eq!(names_of(&server, "routes"), [""; 0]);
    assert_eq!(names_of(&server, "tlsroutes"), ROUTES);
}

#[tokio::test]
async fn a_cluster_without_routes_needs_neither_their_kinds_nor_permissions() {
    let server = ApiServer::new();
    server.serve_all_but(&GATEWAY_VERSIONS);
    server.forbid("routes");
    let _operator = run(&server, "Ingress").await;
    assert_eq!(condition(&server, "Stalled")["status"], "False");
    assert_eq!(condition(&server, "ListenersReady")["status"], "True");
}
