//! The cluster as the clients of one listener see it. A broker that lacks the listener is offline
//! for them.

use chronik_base::ids::NodeId;
use chronik_core::metadata::{Image, ListenerId, Node, PartitionRegistration};
use chronik_protocol::ErrorCode;

use crate::RequestContext;

#[derive(Clone, Copy)]
pub(crate) struct ListenerView<'a> {
    pub image: &'a Image,
    pub listener: &'a ListenerId,
}

impl<'a> ListenerView<'a> {
    /// The view of the listener that a request came in on.
    pub(crate) fn new(context: &'a RequestContext, image: &'a Image) -> Self {
        Self {
            image,
            listener: &context.session.listener,
        }
    }

    /// The nodes that have the listener, with its host and port. Some may be fenced.
    pub(crate) fn nodes(self) -> impl Iterator<Item = (&'a Node, (&'a str, u16))> {
        self.image.nodes().filter_map(move |node| {
            let node: &Node = node;
            Some((node, self.image.client_address(node, self.listener)?))
        })
    }

    /// The host and port of a node that is alive and has the listener.
    pub(crate) fn address(self, id: NodeId) -> Option<(&'a str, u16)> {
        let node = self.image.node(id).filter(|node| !node.fenced)?;
        self.image.client_address(node, self.listener)
    }

    pub(crate) fn is_online(self, id: NodeId) -> bool {
        self.address(id).is_some()
    }

    /// The leader of a partition, or the reason why clients cannot reach it.
    pub(crate) fn leader(self, partition: &PartitionRegistration) -> Result<NodeId, ErrorCode> {
        let leader = partition.leader.and_then(|id| self.image.node(id));
        let leader = leader
            .filter(|node| !node.fenced)
            .ok_or(ErrorCode::LeaderNotAvailable)?;
        let address = self.image.client_address(leader, self.listener);
        address
            .map(|_| leader.id)
            .ok_or(ErrorCode::ListenerNotFound)
    }

    pub(crate) fn offline_replicas(self, partition: &PartitionRegistration) -> Vec<i32> {
        let offline = partition
            .replicas
            .iter()
            .filter(|id| !self.is_online(**id) || partition.offline.contains(id));
        offline.map(|id| id.get()).collect()
    }

    /// The node that clients send metadata changes to. This is the leader of the metadata plane, if
    /// known, or any broker that is online, because all brokers forward such requests.
    pub(crate) fn controller_id(self, leader: Option<NodeId>) -> i32 {
        let mut candidates = leader
            .into_iter()
            .chain(self.image.nodes().map(|node| node.id));
        candidates
            .find(|id| self.is_online(*id))
            .map_or(-1, NodeId::get)
    }
}

#[cfg(test)]
impl<'a> ListenerView<'a> {
    /// The view of a node's only listener.
    pub(crate) fn unnamed(image: &'a Image) -> Self {
        static UNNAMED: ListenerId = ListenerId::UNNAMED;
        Self {
            image,
            listener: &UNNAMED,
        }
    }
}
