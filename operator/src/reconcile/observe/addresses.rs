//! Finds the addresses of external listeners. Kubernetes assigns them late, and may change them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{Node, NodeAddress, Pod};
use kube::ResourceExt;
use kube::api::Api;
use serde_json::json;

use super::dereference::ObservedObjects;
use crate::build::{self, DesiredCluster, Kind};
use crate::crd::{IpFamily, Listener, ListenerType};
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::is_refusal;
use crate::reconcile::common::memory::ClusterMemory;

/// The port on which Ingress controllers, Gateways and routers usually accept TLS.
const PROXY_PORT: i64 = 443;
/// How long the address of a Kubernetes node is remembered.
const CACHE_TTL: SignedDuration = SignedDuration::from_mins(1);
/// The types of a Kubernetes node's addresses, in the default order of preference.
const ADDRESS_TYPES: [&str; 3] = ["ExternalDNS", "ExternalIP", "InternalIP"];

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Address {
    /// Written as in a parsed certificate.
    pub(crate) host: String,
    port: i64,
}

impl Address {
    fn new(host: &str, port: i64) -> Self {
        let host = host
            .parse::<IpAddr>()
            .map_or_else(|_| host.to_owned(), |ip| ip.to_string());
        Self { host, port }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        Some(Self::new(host.trim_matches(['[', ']']), port.parse().ok()?))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') {
            write!(f, "[{host}]:{port}")
        } else {
            write!(f, "{host}:{port}")
        }
    }
}

/// The known addresses of an external listener.
#[derive(Debug, Default)]
pub(crate) struct ListenerAddresses {
    pub(crate) bootstrap: BTreeSet<Address>,
    /// By the name of the node's pod.
    pub(crate) nodes: BTreeMap<String, Address>,
    /// Why the address that the spec gives to a node can't be used.
    pub(crate) mistake: Option<String>,
}

impl ListenerAddresses {
    /// Adds the address of a pod's node, unless clients could not reach this node there.
    fn add_node(&mut self, pod: String, address: Address) {
        let other = self.nodes.iter().find(|(_, it)| **it == address);
        let why = match other {
            Some((other, _)) => format!("which pod {other} has, too"),
            None if u16::try_from(address.port).is_err() => "whose port is above 65535".to_owned(),
            None => {
                self.nodes.insert(pod, address);
                return;
            }
        };
        self.mistake
            .get_or_insert(format!("pod {pod} the address {address}, {why}"));
    }

    pub(crate) fn hosts(&self) -> impl Iterator<Item = String> {
        let all = self.bootstrap.iter().chain(self.nodes.values());
        all.map(|it| it.host.clone())
    }
}

/// By the name of the listener.
pub(crate) type Addresses = BTreeMap<String, ListenerAddresses>;

pub(crate) async fn find(
    context: &Context,
    observed: &ObservedObjects,
    desired: &DesiredCluster,
    memory: &mut ClusterMemory,
) -> Addresses {
    let mut all = Addresses::new();
    for listener in desired.listeners().external() {
        let mut found = ListenerAddresses::default();
        found
            .bootstrap
            .extend(address(observed, listener, None, None));
        for (id, name) in desired.nodes() {
            let mut machine = None;
            let lacks_host = |node| listener.endpoint(node).host.is_none();
            if listener.kind == ListenerType::NodePort
                && (lacks_host(Some(id)) || lacks_host(None))
                && let Some(pod) = observed.pods.iter().find(|it| it.name_any() == name)
            {
                machine = machine_address(context, memory, listener, pod).await;
            }
            let machine = machine.as_deref();
            found
                .bootstrap
                .extend(address(observed, listener, None, machine));
            if let Some(own) = address(observed, listener, Some(id), machine) {
                found.add_node(name, own);
            }
        }
        all.insert(listener.name.clone(), found);
    }
    all
}

/// The address of a node, or with `None` a bootstrap address. `machine` is the address of a Kubernetes
/// node. `None` until Kubernetes has assigned it.
fn address(
    observed: &ObservedObjects,
    listener: &Listener,
    node: Option<i32>,
    machine: Option<&str>,
) -> Option<Address> {
    let name = names::listener_service(&observed.name, &listener.name, node);
    let service_host = format!("{name}.{}.svc", observed.namespace);
    let service = &observed.objects.get(&(Kind::Service, name))?.data;
    let ports = &service["spec"]["ports"][0];
    let (assigned, port) = match listener.kind {
        ListenerType::LoadBalancer => {
            let balancer = &service["status"]["loadBalancer"]["ingress"][0];
            let host = balancer["hostname"].as_str().or(balancer["ip"].as_str())?;
            (Some(host), ports["port"].as_i64()?)
        }
        ListenerType::NodePort => (machine, ports["nodePort"].as_i64()?),
        ListenerType::ClusterIp | ListenerType::Internal => {
            (Some(service_host.as_str()), ports["port"].as_i64()?)
        }
        ListenerType::Ingress | ListenerType::TlsRoute | ListenerType::Route => (None, PROXY_PORT),
    };
    let endpoint = listener.endpoint(node);
    let host = endpoint.host.as_deref().or(assigned)?;
    Some(Address::new(host, endpoint.port.map_or(port, i64::from)))
}

/// The address of the Kubernetes node that a pod runs on. If the operator may not read nodes, it is the
/// one in the pod's status. `None` if it is not known now.
async fn machine_address(
    context: &Context,
    memory: &mut ClusterMemory,
    listener: &Listener,
    pod: &Pod,
) -> Option<String> {
    let name = pod.spec.as_ref()?.node_name.as_ref()?;
    let now = Timestamp::now();
    let known = &mut memory.machine_addresses;
    known.retain(|_, (read_at, _)| now.duration_since(*read_at) < CACHE_TTL);
    if let Some((_, addresses)) = known.get(name) {
        return preferred(addresses, listener);
    }
    let addresses = match Api::<Node>::all(context.client.clone()).get_opt(name).await {
        Ok(node) => node?.status?.addresses?,
        Err(why) if is_refusal(&why) => {
            let status = pod.status.as_ref()?;
            let others = status.host_ips.iter().flatten().map(|it| it.ip.clone());
            let internal = |address| NodeAddress {
                address,
                type_: "InternalIP".to_owned(),
            };
            let all = status.host_ip.clone().into_iter().chain(others);
            all.map(internal).collect()
        }
        Err(why) => {
            tracing::warn!(%why, node_name = name, "failed to read the address of a Kubernetes node, will retry");
            return None;
        }
    };
    let address = preferred(&addresses, listener)?;
    known.insert(name.clone(), (now, addresses));
    Some(address)
}

/// The address of a Kubernetes node that a listener prefers, among those that its Services have ports on.
fn preferred(addresses: &[NodeAddress], listener: &Listener) -> Option<String> {
    let families = &listener.ip_families;
    let is_served = |it: &&NodeAddress| match it.address.parse() {
        Ok(IpAddr::V4(_)) => families.is_empty() || families.contains(&IpFamily::IPv4),
        Ok(IpAddr::V6(_)) => families.is_empty() || families.contains(&IpFamily::IPv6),
        Err(_) => true,
    };
    let of_type = |kind: &str| {
        addresses
            .iter()
            .filter(is_served)
            .find(|it| it.type_ == kind)
    };
    let chosen = json!(listener.preferred_address_type);
    let mut types = chosen.as_str().into_iter().chain(ADDRESS_TYPES);
    types.find_map(of_type).map(|it| it.address.clone())
}

/// The address of a listener in a pod's annotation.
pub(crate) fn annotated(pod: &Pod, listener: &Listener) -> Option<Address> {
    let prefix = format!("{}://", build::broker_name(listener));
    let mut entries = pod
        .annotations()
        .get(names::ADVERTISED_LISTENERS)?
        .split(',');
    entries.find_map(|entry| Address::parse(entry.strip_prefix(&prefix)?))
}

/// Whether a pod has an external listener for which it was given no address yet.
pub(crate) fn awaits_addresses(pod: &Pod) -> bool {
    let prefix = names::listener_label("");
    let external = pod
        .labels()
        .iter()
        .filter(|(_, profile)| build::is_external_profile(profile));
    let mut listeners = external.filter_map(|(label, _)| label.strip_prefix(&prefix));
    listeners.any(|name| {
        let listener = Listener {
            name: name.to_owned(),
            ..Listener::default()
        };
        annotated(pod, &listener).is_none()
    })
}
