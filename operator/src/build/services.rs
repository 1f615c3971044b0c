//! The Services: a headless one that gives every pod a DNS name, and one that Kafka clients inside
//! Kubernetes connect to first.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{DesiredCluster, Kind, Object};
use crate::names;

pub(super) fn services(desired: &DesiredCluster) -> [Object; 2] {
    let kafka = kafka_ports(desired);
    let mut all = kafka.clone();
    all.extend([
        port("wal", names::WAL_PORT, "tcp"),
        port("grpc", names::GRPC_PORT, "tcp"),
        port("http", names::HTTP_PORT, "http"),
    ]);
    let nodes = json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": desired.metadata(&names::nodes_service(&desired.name)),
        "spec": {
            "clusterIP": "None",
            // Nodes must find each other before any of them is ready.
            "publishNotReadyAddresses": true,
            "selector": names::selector(&desired.name),
            "ports": all,
        },
    });
    let bootstrap = json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": desired.metadata(&names::bootstrap_service(&desired.name)),
        "spec": {
            "type": "ClusterIP",
            "selector": names::selector(&desired.name),
            "ports": kafka,
        },
    });
    [
        Object::new(Kind::Service, nodes),
        Object::new(Kind::Service, bootstrap),
    ]
}

/// The ports of the internal listeners. After a change, a former port stays until no pod serves it any more.
fn kafka_ports(desired: &DesiredCluster) -> Vec<Value> {
    let mut listeners = desired.listeners().all;
    listeners.retain(|it| !it.is_external());
    let existing = desired.existing.kafka_ports().filter(|it| it.is_internal());
    let mut former: BTreeSet<i32> = existing.map(|it| it.number).collect();
    former.retain(|number| listeners.iter().all(|it| it.port != *number));
    let current = listeners.iter().map(|it| port(&it.name, it.port, "tcp"));
    // No listener can have such a name, because it is longer than 15 characters.
    let former = former
        .into_iter()
        .map(|number| port(&format!("former-listener-{number}"), number, "tcp"));
    current.chain(former).collect()
}

/// The target is a number, because pods may have another name for the port until they are replaced.
/// Service meshes use `protocol` instead of guessing it from the name. Ports with TLS are opaque to them.
pub(super) fn port(name: &str, number: i32, protocol: &str) -> Value {
    json!({
        "name": name,
        "port": number,
        "targetPort": number,
        "protocol": "TCP",
        "appProtocol": protocol,
    })
}
