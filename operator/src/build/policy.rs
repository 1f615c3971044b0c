//! The ServiceAccount, the NetworkPolicy and the PodDisruptionBudgets of a cluster.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::web_ports::DesiredWebPort;
use super::{DesiredCluster, Kind, Object};
use crate::names;

pub(super) fn service_account(desired: &DesiredCluster) -> Object {
    let value = json!({
        "apiVersion": "v1",
        "kind": "ServiceAccount",
        "metadata": desired.metadata(&desired.policy_name(Kind::ServiceAccount)),
        "automountServiceAccountToken": false,
    });
    Object::new(Kind::ServiceAccount, value)
}

/// Allows each listener's peers to connect to it, metric collectors from everywhere, connections between
/// the nodes, and operators to reach the admin service. The ports for nodes and operators also require
/// a certificate; the policy keeps other pods from connecting at all.
///
/// The ports are numbers, because some networks take a named port for all ports.
pub(super) fn network_policy(desired: &DesiredCluster) -> Object {
    let nodes = json!({ "podSelector": { "matchLabels": names::selector(&desired.name) } });
    let mut rules = kafka_rules(desired, &nodes);
    rules.extend([
        json!({ "ports": [port(names::HTTP_PORT)] }),
        json!({ "from": [nodes], "ports": [port(names::WAL_PORT), port(names::GRPC_PORT)] }),
        json!({
            "from": [{
                "namespaceSelector": {},
                "podSelector": { "matchLabels": { "app.kubernetes.io/name": names::MANAGER } },
            }],
            "ports": [port(names::GRPC_PORT)],
        }),
    ]);
    let web_ports = DesiredWebPort::all(desired).filter(DesiredWebPort::is_exposed);
    rules.extend(web_ports.filter_map(|it| web_rule(desired, &it, &nodes)));
    let value = json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": desired.metadata(&desired.policy_name(Kind::NetworkPolicy)),
        "spec": {
            "podSelector": { "matchLabels": names::selector(&desired.name) },
            "policyTypes": ["Ingress"],
            "ingress": rules,
        },
    });
    Object::new(Kind::NetworkPolicy, value)
}

/// Allows connections to the listeners, also on former ports that pods still serve. Ports with the same
/// peers share a rule.
fn kafka_rules(desired: &DesiredCluster, nodes: &Value) -> Vec<Value> {
    let mut numbers: BTreeSet<i32> = desired.existing.kafka_ports().map(|it| it.number).collect();
    numbers.extend(desired.listeners().all.iter().map(|it| it.port));
    let mut groups: Vec<(Value, Vec<Value>)> = Vec::new();
    for number in numbers {
        let peers = allowed_peers(desired, number, nodes);
        match groups.iter_mut().find(|(it, _)| *it == peers) {
            Some((_, ports)) => ports.push(port(number)),
            None => groups.push((peers, vec![port(number)])),
        }
    }
    let rules = groups.into_iter().map(|(peers, ports)| rule(peers, ports));
    rules.collect()
}

/// Allows the peers of the port's listener. While pods have the logins of another listener, the
/// former peers stay, and a closed port stays closed.
fn web_rule(desired: &DesiredCluster, web: &DesiredWebPort<'_>, nodes: &Value) -> Option<Value> {
    let (existing, number) = (&desired.existing, web.port.number());
    let peers = if existing.has_other_web_listener(web.port, web.listener_name.as_deref()) {
        existing.allowed_peers(number)?.clone()
    } else {
        allowed_peers(desired, web.listener.port, nodes)
    };
    Some(rule(peers, vec![port(number)]))
}

fn rule(peers: Value, ports: Vec<Value>) -> Value {
    match peers {
        Value::Null => json!({ "ports": ports }),
        peers => json!({ "from": peers, "ports": ports }),
    }
}

/// The peers that may connect to a port; `null` for all. A port keeps its peers while a pod serves it in
/// another way than the spec says, because the new peers may be meant for a listener with authentication.
fn allowed_peers(desired: &DesiredCluster, number: i32, nodes: &Value) -> Value {
    let listeners = &desired.spec.listeners;
    let listener = listeners.iter().find(|it| it.port == number);
    let mut served = desired
        .existing
        .kafka_ports()
        .filter(|it| it.number == number);
    let is_current = listener.is_some_and(|listener| served.all(|it| it.has_profile_of(listener)));
    if let Some(former) = desired
        .existing
        .allowed_peers(number)
        .filter(|_| !is_current)
    {
        return former.clone();
    }
    let peers = listener
        .or(listeners.first())
        .map_or(&[][..], |it| &it.allowed_peers);
    if peers.is_empty() {
        return Value::Null;
    }
    peers
        .iter()
        .map(|it| json!(it))
        .chain([nodes.clone()])
        .collect()
}

fn port(number: i32) -> Value {
    json!({ "port": number, "protocol": "TCP" })
}

/// Allows one eviction at a time while all data is safe, and none otherwise. That holds for pods that are not
/// ready, too: the last node that runs is cut off from the others, and so is not ready. This can't wait for an
/// operator, which may have been lost with them.
///
/// A pod is ready before its replicas are in sync, so readiness alone would allow the next eviction too
/// early. Therefore the first budget counts only pods with the label [`names::IN_SYNC`], which the
/// operator sets. The second budget forbids the eviction of pods without the label. They may have the last
/// copy of some data, and only a running operator can find that out.
///
/// One pod can be left out of both. That takes its label [`names::EVICTABLE`] and its UID in the selectors, so
/// either write ends it if the other is refused, and the pod's successor is protected without an operator.
pub fn disruption_budgets(desired: &DesiredCluster) -> [Object; 2] {
    // Kubernetes would apply `maxUnavailable` to the pools that have a pod with the label, and a pool may
    // have only one pod. Pods that are about to be removed still count as available.
    let replicas = desired.pools.iter().map(|pool| pool.replicas).sum::<i32>();
    let nodes = replicas.max(desired.existing.pods());
    let in_sync = budget(
        desired,
        desired.metadata(&desired.policy_name(Kind::PodDisruptionBudget)),
        ("minAvailable", (nodes - desired.max_unavailable).max(0)),
        "Exists",
    );
    // Kubernetes does not count the pods of this budget again when one gets the label, but it does when
    // the budget changes.
    let unsynced = desired.existing.unsynced_pods().to_string();
    let metadata = desired.metadata_with(
        &names::unsynced_policy(&desired.name),
        names::labels(&desired.name),
        [(names::UNSYNCED_PODS.to_owned(), unsynced)].into(),
    );
    let unsynced = budget(desired, metadata, ("maxUnavailable", 0), "DoesNotExist");
    [in_sync, unsynced]
}

/// `operator` says whether the budget is for the pods that have the label [`names::IN_SYNC`].
fn budget(
    desired: &DesiredCluster,
    metadata: Value,
    (limit, pods): (&str, i32),
    operator: &str,
) -> Object {
    let mut expressions = vec![json!({ "key": names::IN_SYNC, "operator": operator })];
    if let Some(uid) = &desired.evictable_pod {
        expressions.push(json!({ "key": names::EVICTABLE, "operator": "NotIn", "values": [uid] }));
    }
    let value = json!({
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": metadata,
        "spec": {
            limit: pods,
            "selector": {
                "matchLabels": names::selector(&desired.name),
                "matchExpressions": expressions,
            },
            "unhealthyPodEvictionPolicy": "IfHealthyBudget",
        },
    });
    Object::new(Kind::PodDisruptionBudget, value)
}
