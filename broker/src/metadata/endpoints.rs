//! The addresses at which clients reach the nodes, for each listener.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ids::NodeId;

use super::image::Image;
use super::topology::Node;

/// The advertised address of each listener of a node, by the listener's name.
pub type ListenerEndpoints = BTreeMap<Arc<str>, super::Endpoint>;

/// Identifies a listener on all nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListenerId {
    /// `None` on a node that has one plaintext listener and gives it no name.
    pub name: Option<Arc<str>>,
    /// The address of a node's first listener is part of its registration.
    pub is_first: bool,
}

impl ListenerId {
    pub const UNNAMED: Self = Self {
        name: None,
        is_first: true,
    };
}

impl Image {
    /// The addresses of a node's named listeners. `None` if it has published none.
    pub fn endpoints(&self, node: &Node) -> Option<&ListenerEndpoints> {
        self.endpoints.get(&node.id).map(Arc::as_ref)
    }

    /// Whether a node has a listener without an address, for example until its load balancer has one.
    /// The clients of that listener can't reach it, so it leads only what no other replica can.
    /// Never before cluster version 4.
    pub fn awaits_addresses(&self, node: NodeId) -> bool {
        self.awaiting_addresses.contains(&node)
    }

    /// Whether a node is alive, and has an address for each of its listeners.
    pub(super) fn is_reachable(&self, node: NodeId) -> bool {
        self.active_epoch(node).is_some() && !self.awaits_addresses(node)
    }

    /// The host and port of a node for the clients of a listener. `None` if the node lacks it.
    ///
    /// Unless both sides have names, the first listeners correspond to each other. So clients keep
    /// working while the nodes of a cluster get their names one by one, and before cluster version 3.
    pub fn client_address<'a>(
        &'a self,
        node: &'a Node,
        listener: &ListenerId,
    ) -> Option<(&'a str, u16)> {
        match (&listener.name, self.endpoints(node)) {
            (Some(name), Some(endpoints)) => {
                let endpoint = endpoints.get(name)?;
                Some((&endpoint.host, endpoint.port))
            }
            _ => listener.is_first.then_some((&node.host, node.port)),
        }
    }
}
