//! What a listener's spec says about one of its addresses, after the values for single nodes were applied.

use std::collections::BTreeMap;

use super::listener::Listener;

/// Stands for a node's id in host names, labels and annotations.
const NODE_ID: &str = "{nodeId}";

/// The bootstrap address of a listener, or the address of one node. Kubernetes assigns what is `None`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// The host and the port that clients connect to. A sum may be too large for a port.
    pub host: Option<String>,
    pub port: Option<i32>,
    pub node_port: Option<i32>,
    pub load_balancer_ip: Option<String>,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
}

impl Listener {
    /// The endpoint of a node, or with `None` the bootstrap endpoint.
    pub fn endpoint(&self, node: Option<i32>) -> Endpoint {
        let id = node.map_or_else(|| "bootstrap".to_owned(), |id| id.to_string());
        let fill_in = |template: &String| template.replace(NODE_ID, &id);
        let filled = |all: &BTreeMap<String, String>| -> BTreeMap<String, String> {
            let all = all.iter();
            all.map(|(key, value)| (key.clone(), fill_in(value)))
                .collect()
        };
        let host = self.host_template.as_ref().map(fill_in);
        let gateway_port = self.parent_refs.first().and_then(|it| it.port);
        let mut endpoint = Endpoint {
            host: host.or_else(|| self.advertised_host.clone()),
            port: self.advertised_port.or(gateway_port),
            node_port: None,
            load_balancer_ip: None,
            labels: filled(&self.labels),
            annotations: filled(&self.annotations),
        };
        let Some(node) = node else {
            let own = self.bootstrap.clone().unwrap_or_default();
            endpoint.labels.extend(own.labels);
            endpoint.annotations.extend(own.annotations);
            return Endpoint {
                host: self.bootstrap_host.clone().or(endpoint.host),
                node_port: self.bootstrap_node_port,
                load_balancer_ip: own.load_balancer_ip,
                ..endpoint
            };
        };
        let own = self.nodes.iter().find(|it| it.id == node);
        let own = own.cloned().unwrap_or_default();
        let plus_id = |base: Option<i32>| base.map(|base| base.saturating_add(node));
        let port = own.advertised_port.or(plus_id(self.advertised_port_base));
        endpoint.labels.extend(own.labels);
        endpoint.annotations.extend(own.annotations);
        Endpoint {
            host: own.advertised_host.or(endpoint.host),
            port: port.or(endpoint.port),
            node_port: own.node_port.or(plus_id(self.node_port_base)),
            load_balancer_ip: own.load_balancer_ip,
            ..endpoint
        }
    }
}
