//! The hosts and ports that a listener's spec makes nodes advertise.

use serde_json::{Value, json};

use super::listeners::{advertised, change, internal, outside, start, status};
use super::merge::merge;
use super::reconciler::condition;
use super::{ApiServer, change_spec};

fn spec(kind: &str, fields: &Value) -> Value {
    let mut listener = outside(kind, false);
    merge(&mut listener, fields);
    json!({ "listeners": [internal(), listener] })
}

/// The bootstrap address, and those of the nodes.
fn addresses(server: &ApiServer) -> String {
    let bootstrap = status(server)["listeners"][1]["bootstrapServers"].take();
    let nodes = (0..3).map(|id| advertised(server, &format!("events-main-{id}")));
    let text = |it: Value| it.as_str().unwrap_or("-").replace("OUTSIDE://", "");
    let all: Vec<String> = std::iter::once(bootstrap).chain(nodes).map(text).collect();
    all.join(" ")
}

#[tokio::test]
async fn a_cluster_ip_listener_advertises_any_host_and_port_without_a_restart() {
    let (server, operator) = start(&spec("ClusterIP", &json!({}))).await;
    let service = server
        .get("services", "events-outside-1")
        .expect("a Service");
    assert_eq!(service["spec"]["type"], "ClusterIP");
    assert!(addresses(&server).starts_with(
        "events-outside-bootstrap.default.svc:9094 events-outside-0.default.svc:9094"
    ));
    let set = server.get("statefulsets", "events-main");
    let own = json!([{ "id": 1, "advertisedHost": "2001:db8::1" }, { "id": 2, "advertisedPort": 7 }, { "id": 9 }]);
    for (fields, expected) in [
        (
            json!({ "hostTemplate": "k{nodeId}.example", "advertisedPort": 443 }),
            "kbootstrap.example:443 k0.example:443 k1.example:443 k2.example:443",
        ),
        (
            json!({ "advertisedHost": "k.example", "advertisedPort": 9000, "advertisedPortBase": 9100, "nodes": own }),
            "k.example:9000 k.example:9100 [2001:db8::1]:9101 k.example:7",
        ),
    ] {
        change_spec(&server, &spec("ClusterIP", &fields));
        operator.settle().await;
        assert_eq!(addresses(&server), expected);
        assert_eq!(condition(&server, "ListenersReady")["status"], "True");
    }
    assert_eq!(server.get("statefulsets", "events-main"), set);
}

#[tokio::test]
async fn an_address_that_cannot_lead_to_its_node_is_reported_and_not_advertised() {
    for (fields, expected, part) in [
        (
            json!({ "advertisedHost": "k.example" }),
            "k.example:9094 k.example:9094 - -",
            "events-main-1 the address k.example:9094, which pod events-main-0 has, too",
        ),
        (
            json!({ "advertisedHost": "k.example", "advertisedPortBase": 65534 }),
            "k.example:9094 k.example:65534 k.example:65535 -",
            "above 65535",
        ),
    ] {
        let (server, _operator) = start(&spec("ClusterIP", &fields)).await;
        assert_eq!(addresses(&server), expected);
        let ready = condition(&server, "ListenersReady");
        assert_eq!(ready["reason"], "AddressInvalid");
        assert!(ready["message"].to_string().contains(part), "{ready}");
    }
}

#[tokio::test]
async fn a_node_port_has_the_preferred_address_of_its_machine() {
    let (server, operator) = start(&spec("NodePort", &json!({ "nodePortBase": 31000 }))).await;
    let all = [
        ("InternalIP", "10.0.0.7"),
        ("InternalIP", "fd00::7"),
        ("ExternalIP", "203.0.113.7"),
        ("Hostname", "m"),
    ];
    let all = all.map(|(kind, address)| json!({ "type": kind, "address": address }));
    server.put(
        "nodes",
        json!({ "metadata": { "name": "m" }, "status": { "addresses": all } }),
    );
    change(&server, "pods", "events-main-0", |it| {
        it["spec"]["nodeName"] = json!("m");
    });
    for (mut fields, host) in [
        (json!({ "preferredAddressType": "InternalIP" }), "10.0.0.7"),
        (json!({ "preferredAddressType": "Hostname" }), "m"),
        (
            json!({ "preferredAddressType": "InternalDNS" }),
            "203.0.113.7",
        ),
        (json!({ "ipFamilies": ["IPv6"] }), "[fd00::7]"),
    ] {
        fields["nodePortBase"] = json!(31000);
        change_spec(&server, &spec("NodePort", &fields));
        operator.settle().await;
        assert_eq!(
            advertised(&server, "events-main-0"),
            format!("OUTSIDE://{host}:31000")
        );
    }
}
