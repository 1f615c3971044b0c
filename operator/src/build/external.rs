//! The Services and Ingresses through which clients outside of Kubernetes reach the nodes.

use std::collections::BTreeMap;
use std::iter;

use serde_json::{Value, json};

use super::layout::profile;
use super::source_ranges::source_ranges;
use super::{DesiredCluster, Kind, Object};
use crate::crd::{Listener, ListenerType};
use crate::names;

/// The label with a pod's name, which the StatefulSet controller sets.
const POD_NAME: &str = "statefulset.kubernetes.io/pod-name";

/// Ask ingress-nginx and the HAProxy controllers to pass TLS through instead of ending it.
const PASSTHROUGH: [&str; 3] = [
    "nginx.ingress.kubernetes.io/ssl-passthrough",
    "haproxy.org/ssl-passthrough",
    "haproxy-ingress.github.io/ssl-passthrough",
];

pub(super) fn objects(desired: &DesiredCluster) -> Vec<Object> {
    let nodes = desired.nodes();
    let mut objects = Vec::new();
    for listener in desired.listeners().external() {
        objects.push(service(desired, listener, None));
        objects.extend(nodes.iter().map(|it| service(desired, listener, Some(it))));
        if listener.kind == ListenerType::Ingress {
            objects.push(ingress(desired, listener, &nodes));
        }
    }
    objects
}

/// The Service of a node, or with `None` the bootstrap Service.
fn service(desired: &DesiredCluster, listener: &Listener, node: Option<&(i32, String)>) -> Object {
    let id = node.map(|(id, _)| *id);
    let mut selector = names::selector(&desired.name);
    // During a roll, a pod may still serve this port without TLS or authentication.
    selector.insert(names::listener_label(&listener.name), profile(listener));
    selector.extend(node.map(|(_, pod)| (POD_NAME.to_owned(), pod.clone())));
    // The target is a name, so that pods with a former port number are still reached.
    let mut spec = json!({
        "type": match listener.kind {
            ListenerType::LoadBalancer => "LoadBalancer",
            ListenerType::NodePort => "NodePort",
            ListenerType::Ingress | ListenerType::Internal => "ClusterIP",
        },
        "selector": selector,
        // A node leads partitions as soon as it has joined, which is before its pod is ready.
        "publishNotReadyAddresses": node.is_some(),
        "ports": [{
            "name": listener.name,
            "port": listener.port,
            "targetPort": listener.name,
            "protocol": "TCP",
            "appProtocol": "tcp",
        }],
    });
    let node_port = match id {
        Some(id) => listener.node_port_base.map(|base| base.saturating_add(id)),
        None => listener.bootstrap_node_port,
    };
    if let Some(port) = node_port {
        spec["ports"][0]["nodePort"] = json!(port);
    }
    let mut annotations = BTreeMap::new();
    if listener.kind != ListenerType::Ingress {
        annotations = listener.service_annotations(id);
        if let Some(class) = &listener.class {
            spec["loadBalancerClass"] = json!(class);
        }
        // Otherwise the NetworkPolicy would see the address of a Kubernetes node, not the client's.
        if !listener.allowed_peers.is_empty() {
            spec["externalTrafficPolicy"] = json!("Local");
        }
    }
    // Not every network enforces the NetworkPolicy.
    if listener.kind == ListenerType::LoadBalancer
        && let Some(ranges) = source_ranges(listener)
    {
        spec["loadBalancerSourceRanges"] = json!(ranges);
    }
    let name = names::listener_service(&desired.name, &listener.name, id);
    let value = json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": desired.metadata_with(&name, names::labels(&desired.name), annotations),
        "spec": spec,
    });
    Object::new(Kind::Service, value)
}

/// One rule for the bootstrap address, and one for each node.
fn ingress(desired: &DesiredCluster, listener: &Listener, nodes: &[(i32, String)]) -> Object {
    let targets = iter::once(None).chain(nodes.iter().map(|(id, _)| Some(*id)));
    let rule = |node: Option<i32>| {
        let service = names::listener_service(&desired.name, &listener.name, node);
        json!({
            "host": listener.host(node),
            "http": { "paths": [{
                "path": "/",
                "pathType": "Prefix",
                "backend": { "service": { "name": service, "port": { "number": listener.port } } },
            }] },
        })
    };
    let rules: Vec<Value> = targets.map(rule).collect();
    let hosts: Vec<&Value> = rules.iter().map(|rule| &rule["host"]).collect();
    let mut spec = json!({ "tls": [{ "hosts": hosts }], "rules": rules });
    if let Some(class) = &listener.class {
        spec["ingressClassName"] = json!(class);
    }
    let mut annotations = BTreeMap::from(PASSTHROUGH.map(|it| (it.to_owned(), "true".to_owned())));
    annotations.extend(listener.annotations.clone());
    let name = names::ingress(&desired.name, &listener.name);
    let value = json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": desired.metadata_with(&name, names::labels(&desired.name), annotations),
        "spec": spec,
    });
    Object::new(Kind::Ingress, value)
}
