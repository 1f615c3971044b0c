//! The Services through which clients outside of Kubernetes reach the nodes.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::layout::profile;
use super::source_ranges::source_ranges;
use super::{DesiredCluster, Kind, Object};
use crate::crd::{Endpoint, Listener, ListenerType, TrafficPolicy};
use crate::names;

/// The label with a pod's name, which the StatefulSet controller sets.
const POD_NAME: &str = "statefulset.kubernetes.io/pod-name";

pub(super) fn services(desired: &DesiredCluster) -> Vec<Object> {
    let nodes = desired.nodes();
    let mut objects = Vec::new();
    for listener in desired.listeners().external() {
        objects.push(service(desired, listener, None));
        objects.extend(nodes.iter().map(|it| service(desired, listener, Some(it))));
    }
    objects
}

/// The Service of a node, or with `None` the bootstrap Service.
fn service(desired: &DesiredCluster, listener: &Listener, node: Option<&(i32, String)>) -> Object {
    let id = node.map(|(id, _)| *id);
    let mut endpoint = listener.endpoint(id);
    let mut selector = names::selector(&desired.name);
    // During a roll, a pod may still serve this port without TLS or authentication.
    selector.insert(names::listener_label(&listener.name), profile(listener));
    selector.extend(node.map(|(_, pod)| (POD_NAME.to_owned(), pod.clone())));
    // The target is a name, so that pods with a former port number are still reached.
    let mut spec = json!({
        "type": match listener.kind {
            ListenerType::LoadBalancer => "LoadBalancer",
            ListenerType::NodePort => "NodePort",
            _ => "ClusterIP",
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
    if let Some(port) = endpoint.node_port {
        spec["ports"][0]["nodePort"] = json!(port);
    }
    for (field, value) in options(listener, &endpoint) {
        if !value.is_null() {
            spec[field] = value;
        }
    }
    if listener.kind.routes_by_host_name() {
        // They are for the Ingress or the routes.
        endpoint.annotations = BTreeMap::new();
    }
    let name = names::listener_service(&desired.name, &listener.name, id);
    let value = json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": metadata(desired, &name, endpoint),
        "spec": spec,
    });
    Object::new(Kind::Service, value)
}

/// The optional fields of a Service's spec. Those that are `null` are left to Kubernetes.
fn options(listener: &Listener, endpoint: &Endpoint) -> Vec<(&'static str, Value)> {
    let families = Some(&listener.ip_families).filter(|it| !it.is_empty());
    let mut options = vec![
        ("ipFamilyPolicy", json!(listener.ip_family_policy)),
        ("ipFamilies", json!(families)),
    ];
    if let ListenerType::LoadBalancer | ListenerType::NodePort = listener.kind {
        // Otherwise the NetworkPolicy would see the address of a Kubernetes node, not the client's.
        let for_peers = (!listener.allowed_peers.is_empty()).then_some(TrafficPolicy::Local);
        let policy = listener.external_traffic_policy.or(for_peers);
        options.push(("externalTrafficPolicy", json!(policy)));
    }
    if listener.kind == ListenerType::LoadBalancer {
        options.extend([
            ("loadBalancerClass", json!(listener.class)),
            ("loadBalancerIP", json!(endpoint.load_balancer_ip)),
            // Not every network enforces the NetworkPolicy.
            ("loadBalancerSourceRanges", json!(source_ranges(listener))),
        ]);
    }
    options
}

/// The metadata of an endpoint's object.
pub(super) fn metadata(desired: &DesiredCluster, name: &str, endpoint: Endpoint) -> Value {
    let mut labels = endpoint.labels;
    labels.extend(names::labels(&desired.name));
    desired.metadata_with(name, labels, endpoint.annotations)
}
