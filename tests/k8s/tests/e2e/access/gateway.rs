//! A listener of the type `TLSRoute`, with Gateway API's own definitions. The test plays the Gateway's
//! controller: it configures HAProxy from the routes, and accepts them. It needs Go, which fetches the
//! definitions.

use std::fmt::Write;

use chronik_k8s_tests::kube::kubectl;
use chronik_k8s_tests::operator::image;
use chronik_k8s_tests::tool::run;
use chronik_k8s_tests::{Cluster, Namespace, wait_for};
use chronik_tests::skip;
use serde_json::{Value, json};

use super::{Fixture, TIMEOUT};

const DEFINITION: &str = "tlsroutes.gateway.networking.k8s.io";
/// The label of the definition that this test has installed. It deletes no other.
const INSTALLED: &str = "chronik.io/e2e=true";
const PORT: u16 = 8443;

/// Installs the definition of `TLSRoute` from a release of Gateway API.
fn install_definition(release: &str, channel: &str) {
    let module = format!("sigs.k8s.io/gateway-api@{release}");
    let found =
        run("go", &["-C", "/", "mod", "download", "-json", &module], "").expect("go mod download");
    let found: Value = serde_json::from_str(&found).expect("go writes JSON");
    let folder = found["Dir"].as_str().expect("the module's directory");
    let file = format!("{folder}/config/crd/{channel}/gateway.networking.k8s.io_tlsroutes.yaml");
    kubectl(&["create", "-f", &file], "").expect("installing TLSRoute");
    kubectl(&["label", "crd", DEFINITION, INSTALLED], "").expect("labelling the definition");
    kubectl(
        &["wait", "--for=condition=Established", "crd", DEFINITION],
        "",
    )
    .expect("serving TLSRoute");
}

fn delete_definition() {
    kubectl(&["delete", "crd", "-l", INSTALLED], "").expect("deleting the definition");
}

fn await_reason(cluster: &Cluster, kind: &str, reason: &str) {
    cluster.wait_for_resource(reason, 2 * TIMEOUT, |resource| {
        let mut conditions = resource["status"]["conditions"]
            .as_array()
            .into_iter()
            .flatten();
        conditions.any(|it| it["type"] == kind && it["reason"] == reason)
    });
}

/// Waits for the routes of the bootstrap address and of the node. They are read without kubectl's discovery,
/// whose cache may have the former version.
fn await_routes(cluster: &Cluster, version: &str) -> Vec<Value> {
    wait_for("the routes", TIMEOUT, || {
        let listed = kubectl(&["get", "--raw", &routes_path(cluster, version)], "")
            .expect("listing the routes");
        let listed: Value = serde_json::from_str(&listed).expect("JSON");
        listed["items"]
            .as_array()
            .filter(|it| it.len() == 2)
            .cloned()
    })
}

fn routes_path(cluster: &Cluster, version: &str) -> String {
    format!(
        "/apis/gateway.networking.k8s.io/{version}/namespaces/{}/tlsroutes",
        cluster.namespace.name()
    )
}

fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object
        .pointer(pointer)
        .and_then(Value::as_str)
        .unwrap_or_else(|| panic!("no {pointer} in {object}"))
}

fn accept(cluster: &Cluster, route: &Value) {
    let condition = json!({
        "type": "Accepted", "status": "True", "reason": "Accepted", "message": "",
        "observedGeneration": route["metadata"]["generation"], "lastTransitionTime": "2026-01-01T00:00:00Z",
    });
    let mut route = route.clone();
    route["status"] = json!({ "parents": [{
        "parentRef": route["spec"]["parentRefs"][0], "controllerName": "example.com/haproxy", "conditions": [condition],
    }] });
    let path = format!(
        "{}/{}/status",
        routes_path(cluster, "v1"),
        text(&route, "/metadata/name")
    );
    kubectl(&["replace", "--raw", &path, "-f", "-"], &route.to_string())
        .expect("accepting a route");
}

/// The proxy has no certificate and no default backend, so only the name in the handshake leads anywhere.
fn proxy_config(routes: &[Value]) -> String {
    let mut config = format!(
        "global\n maxconn 100\n nbthread 1\n log stdout format raw daemon\n\
         defaults\n mode tcp\n log global\n option logasap\n log-format \"routed to %b\"\n\
         \x20timeout connect 10s\n timeout client 1m\n timeout server 1m\n\
         frontend tls\n bind :{PORT}\n tcp-request inspect-delay 10s\n\
         \x20tcp-request content accept if {{ req.ssl_hello_type 1 }}\n use_backend %[req.ssl_sni,lower]\n"
    );
    for route in routes {
        let backend = &route["spec"]["rules"][0]["backendRefs"][0];
        let (host, namespace) = (
            text(route, "/spec/hostnames/0"),
            text(route, "/metadata/namespace"),
        );
        let (service, port) = (text(backend, "/name"), &backend["port"]);
        writeln!(
            config,
            "backend {host}\n server service {service}.{namespace}.svc:{port}"
        )
        .expect("a string");
    }
    config
}

/// Starts the proxy, and returns its address.
fn start_proxy(namespace: &Namespace, routes: &[Value]) -> String {
    let metadata = json!({ "name": "proxy" });
    let config = json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": { "haproxy.cfg": proxy_config(routes) },
    });
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": metadata,
        "spec": {
            "terminationGracePeriodSeconds": 1,
            "securityContext": { "runAsNonRoot": true, "runAsUser": 65532, "seccompProfile": { "type": "RuntimeDefault" } },
            "containers": [{
                "name": "haproxy", "image": image("chronik-clients"), "command": ["/haproxy", "-f", "/config/haproxy.cfg"],
                "volumeMounts": [{ "name": "config", "mountPath": "/config" }],
                "readinessProbe": { "tcpSocket": { "port": PORT }, "periodSeconds": 1 },
                "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } },
            }],
            "volumes": [{ "name": "config", "configMap": metadata }],
        },
    });
    namespace
        .apply(&json!({ "apiVersion": "v1", "kind": "List", "items": [config, pod] }).to_string());
    namespace.kubectl(&[
        "wait",
        "--for=condition=Ready",
        "--timeout=60s",
        "pod/proxy",
    ]);
    let pod = namespace.get("pod", "proxy").expect("it is ready");
    text(&pod, "/status/podIP").to_owned()
}

#[test]
#[ignore = "needs Kubernetes: make e2e-long"]
fn gateway_api_accepts_the_routes_and_a_client_gets_through_a_proxy_that_follows_them() {
    delete_definition();
    if kubectl(&["get", "crd", DEFINITION], "").success {
        skip("this Kubernetes cluster has its own definition of TLSRoute");
        return;
    }
    let listener = json!({
        "name": "gateway", "port": 9093, "type": "TLSRoute", "tls": true, "authentication": { "type": "ScramSha512" },
        "hostTemplate": "kafka-{nodeId}.chronik.test",
        "parentRefs": [{ "name": "edge", "namespace": super::APPLICATIONS, "sectionName": "kafka", "port": PORT }],
    });
    let fixture = Fixture::create("routed", &listener);
    let cluster = &fixture.cluster;
    await_reason(cluster, "Stalled", "RoutesUnavailable");
    // The cluster serves its other listener meanwhile.
    fixture.grant("inside", "scram-sha-512", None);

    install_definition("v1.3.0", "experimental");
    await_routes(cluster, "v1alpha2");
    delete_definition();
    install_definition("v1.6.3", "standard");
    let routes = await_routes(cluster, "v1");
    await_reason(cluster, "ListenersReady", "RouteNotAccepted");
    let address = start_proxy(&fixture.applications, &routes);
    for route in &routes {
        accept(cluster, route);
    }
    cluster.wait_until_settled();
    let accepted = await_routes(cluster, "v1");

    fixture.grant("outside", "scram-sha-512", Some("gateway"));
    let hosts: Vec<&str> = routes
        .iter()
        .map(|it| text(it, "/spec/hostnames/0"))
        .collect();
    assert_eq!(
        hosts,
        ["kafka-0.chronik.test", "kafka-bootstrap.chronik.test"]
    );
    fixture.assert_application_works("outside", &json!([{ "ip": address, "hostnames": hosts }]));
    let log = fixture.applications.kubectl(&["logs", "proxy"]);
    for host in hosts {
        assert!(log.contains(&format!("routed to {host}")), "{log}");
    }
    assert_eq!(await_routes(cluster, "v1"), accepted);
    fixture.finish();
    delete_definition();
}
