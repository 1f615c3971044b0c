//! Finds a replica in the rack of the consumer, so that the consumer can fetch from it instead of
//! from the leader (KIP-392).

use chronik_base::ids::{NodeId, Offset};
use chronik_config::{BrokerConfig, ReplicaSelector};
use chronik_core::metadata::{Image, ListenerId};
use chronik_core::stream::Partition;

/// Selects replicas in the rack of a consumer.
pub(super) struct RackAwareReplicaSelector<'a> {
    image: &'a Image,
    /// This node.
    node: NodeId,
    /// The listener that the consumer uses.
    listener: &'a ListenerId,
    /// The rack of the consumer.
    rack: &'a str,
}

impl<'a> RackAwareReplicaSelector<'a> {
    /// Returns `None` if consumers always fetch from the leader, or if this consumer has no rack.
    pub(super) fn new(
        image: &'a Image,
        settings: &BrokerConfig,
        node: NodeId,
        listener: &'a ListenerId,
        rack: &'a str,
    ) -> Option<Self> {
        let is_enabled =
            settings.replica_selector() == ReplicaSelector::RackAware && !rack.is_empty();
        is_enabled.then_some(Self {
            image,
            node,
            listener,
            rack,
        })
    }

    /// Returns the follower that the consumer should fetch from: one in the consumer's rack and in
    /// the ISR, whose log contains `offset`. If there are several, the one that has flushed the
    /// most is selected. Returns `None` if the leader, which is this node, is in the consumer's
    /// rack too.
    pub(super) fn preferred_replica(&self, leader: &Partition, offset: i64) -> Option<NodeId> {
        let offset = Offset::try_from(offset).ok()?;
        let is_in_rack = |node: NodeId| {
            let node = self
                .image
                .node(node)
                .filter(|node| !node.fenced)
                .filter(|node| self.image.client_address(node, self.listener).is_some());
            node.is_some_and(|node| node.rack.as_deref() == Some(self.rack))
        };
        // For a consumer before the log start, only the leader can say where to continue.
        if is_in_rack(self.node) || offset < leader.offsets().log_start {
            return None;
        }
        let followers = leader
            .followers_with(offset)
            .into_iter()
            .filter(|(node, _)| is_in_rack(*node));
        followers.max_by_key(|(_, end)| *end).map(|(node, _)| node)
    }
}
