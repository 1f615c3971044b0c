//! The objects that make a proxy pass TLS through to the node that a client names in its handshake: an
//! Ingress, `TLSRoute`s of Gateway API, or Routes of OpenShift.

use std::iter;

use serde_json::{Value, json};

use super::external::metadata;
use super::{DesiredCluster, Kind, Object};
use crate::crd::{Listener, ListenerType};
use crate::names;

/// Ask ingress-nginx and the HAProxy controllers to pass TLS through instead of ending it.
const PASSTHROUGH: [&str; 3] = [
    "nginx.ingress.kubernetes.io/ssl-passthrough",
    "haproxy.org/ssl-passthrough",
    "haproxy-ingress.github.io/ssl-passthrough",
];

/// The kind of the route that each of a listener's Services has. A route has the name of its Service.
pub fn route_kind(listener: &Listener) -> Option<Kind> {
    match listener.kind {
        ListenerType::TlsRoute => Some(Kind::TlsRoute),
        ListenerType::Route => Some(Kind::Route),
        _ => None,
    }
}

pub(super) fn objects(desired: &DesiredCluster) -> Vec<Object> {
    let nodes = desired.nodes().into_iter().map(|(id, _)| Some(id));
    let targets: Vec<Option<i32>> = iter::once(None).chain(nodes).collect();
    let mut objects = Vec::new();
    for listener in desired.listeners().external() {
        if let Some(kind) = route_kind(listener) {
            objects.extend(targets.iter().map(|it| route(desired, listener, kind, *it)));
        } else if listener.kind == ListenerType::Ingress {
            objects.push(ingress(desired, listener, &targets));
        }
    }
    objects
}

/// The route of a node, or with `None` that of the bootstrap address.
fn route(desired: &DesiredCluster, listener: &Listener, kind: Kind, node: Option<i32>) -> Object {
    let endpoint = listener.endpoint(node);
    let name = names::listener_service(&desired.name, &listener.name, node);
    let spec = if kind == Kind::TlsRoute {
        json!({
            "parentRefs": listener.parent_refs,
            "hostnames": [endpoint.host],
            "rules": [{ "backendRefs": [{ "name": name, "port": listener.port }] }],
        })
    } else {
        json!({
            "host": endpoint.host,
            "to": { "kind": "Service", "name": name },
            "port": { "targetPort": listener.name },
            "tls": { "termination": "passthrough" },
        })
    };
    let (group, version, ..) = kind.api();
    let value = json!({
        "apiVersion": format!("{group}/{version}"),
        "kind": kind.as_str(),
        "metadata": metadata(desired, &name, endpoint),
        "spec": spec,
    });
    Object::new(kind, value)
}

/// One rule for the bootstrap address, and one for each node.
fn ingress(desired: &DesiredCluster, listener: &Listener, targets: &[Option<i32>]) -> Object {
    let rule = |node: &Option<i32>| {
        let service = names::listener_service(&desired.name, &listener.name, *node);
        json!({
            "host": listener.endpoint(*node).host,
            "http": { "paths": [{
                "path": "/",
                "pathType": "Prefix",
                "backend": { "service": { "name": service, "port": { "number": listener.port } } },
            }] },
        })
    };
    let rules: Vec<Value> = targets.iter().map(rule).collect();
    let hosts: Vec<&Value> = rules.iter().map(|rule| &rule["host"]).collect();
    let mut spec = json!({ "tls": [{ "hosts": hosts }], "rules": rules });
    if let Some(class) = &listener.class {
        spec["ingressClassName"] = json!(class);
    }
    let mut endpoint = listener.endpoint(None);
    // The Ingress is for all nodes, so `{nodeId}` stands for nothing in its annotations.
    let passthrough = PASSTHROUGH.map(|it| (it.to_owned(), "true".to_owned()));
    let own = listener.bootstrap.iter().map(|it| it.annotations.clone());
    endpoint.annotations = passthrough.into();
    endpoint.annotations.extend(listener.annotations.clone());
    endpoint.annotations.extend(own.flatten());
    let name = names::ingress(&desired.name, &listener.name);
    let value = json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": metadata(desired, &name, endpoint),
        "spec": spec,
    });
    Object::new(Kind::Ingress, value)
}
