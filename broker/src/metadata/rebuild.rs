//! A rebuild as part of the metadata: the absent node whose replicas move to other nodes, and those moves.
//!
//! [`rebuild_planner`](super::controller::rebuild_planner) decides its steps. Unlike a drain, a rebuild
//! ends when its node returns, and then takes back its own moves and no others.

use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, NodeId, TopicPartition};
use imbl::OrdMap;

use super::capability::Capability;
use super::command::Move;
use super::degradation::Degradation;
use super::image::Image;
use super::topology::PartitionRegistration;

/// The settings `chronik.rebuild.*`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RebuildOptions {
    /// How long a node must be away. `None` if rebuilds are off.
    pub after: Option<Duration>,
    pub disk_limit_percent: u32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rebuild {
    pub node: NodeId,
    /// How many partitions had a replica on the node when the rebuild began.
    pub partitions: u32,
    /// The targets of the moves that it has begun. Each step forgets those that are over.
    pub moves: OrdMap<TopicPartition, Vec<NodeId>>,
    /// Why the last plan has left out partitions. Only the controller measures the disks, so it notes
    /// this for the other nodes to show.
    pub shortage: Option<Shortage>,
}

/// An obstacle that the image does not show.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Shortage {
    #[error(
        "no suitable node has disk space within chronik.rebuild.disk.limit.percent (add space or a node)"
    )]
    DiskSpace,
    #[error("a node does not tell the controller how full its disks are (check its gRPC port)")]
    Reports,
}

/// A change of the rebuild.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RebuildCommand {
    /// Refused during another rebuild, if the node is back, and while there is a [`RebuildHold`].
    Begin { node: NodeId, epoch: BrokerEpoch },
    /// The controller's next step. Each list is applied where it is still possible.
    Advance {
        node: NodeId,
        roll_back: Vec<TopicPartition>,
        begin: Vec<Move>,
        shortage: Option<Shortage>,
    },
    /// Moves that are left continue as ordinary reassignments.
    End(NodeId),
}

/// Why the rebuild of a node may not begin, or begin no further move.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RebuildHold {
    #[error("the cluster version is below 6 (see: chronik cluster upgrade)")]
    ClusterVersion,
    #[error("it is in maintenance (end that, if the node will not return)")]
    Maintenance,
    #[error("nodes {} are away at once (start them, or drain those that are gone)", list(.0))]
    ManyAway(Vec<NodeId>),
}

fn list(nodes: &[NodeId]) -> String {
    let nodes: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
    nodes.join(", ")
}

impl Image {
    pub fn rebuild(&self) -> Option<&Rebuild> {
        self.rebuild.as_ref()
    }

    /// The fenced nodes that have replicas. If any node is fenced, this looks at all partitions.
    pub fn absent_nodes(&self) -> Vec<NodeId> {
        let fenced = self.nodes().filter(|node| node.fenced);
        let mut absent: Vec<NodeId> = fenced.map(|node| node.id).collect();
        if !absent.is_empty() {
            let replicas = self.replicas_by_node();
            absent.retain(|node| replicas.contains_key(node));
        }
        absent
    }

    /// Nodes that vanish together are rather cut off than dead, and copying all they have would overload
    /// the rest. A rebuild that has begun outlasts one further failure, which may be that of its target.
    pub fn rebuild_hold(&self, node: NodeId) -> Option<RebuildHold> {
        if !self.supports(Capability::Rebuilds) {
            return Some(RebuildHold::ClusterVersion);
        }
        if self.is_in_maintenance(node) {
            return Some(RebuildHold::Maintenance);
        }
        let absent = self.absent_nodes();
        let others = absent.iter().filter(|other| **other != node).count();
        let has_begun = self.rebuild().is_some_and(|it| it.node == node);
        (others > usize::from(has_begun)).then_some(RebuildHold::ManyAway(absent))
    }

    pub(super) fn is_in_maintenance(&self, node: NodeId) -> bool {
        self.degradation(node) == Some(&Degradation::Maintenance)
    }

    /// Whether the partition is being reassigned to the target that the rebuild has given it.
    pub(super) fn is_rebuilding(&self, id: &TopicPartition) -> bool {
        let planned = self.rebuild().and_then(|it| it.moves.get(id));
        let reassignment = self.partition(id).and_then(|it| it.reassignment.as_ref());
        (planned.zip(reassignment)).is_some_and(|(planned, it)| it.target == *planned)
    }

    /// The moves of the rebuild that are in progress.
    pub(super) fn rebuild_moves(
        &self,
    ) -> impl Iterator<Item = (TopicPartition, &PartitionRegistration)> {
        let ids = self.rebuild().into_iter().flat_map(|it| it.moves.keys());
        ids.filter(|id| self.is_rebuilding(id))
            .filter_map(|id| Some((*id, &**self.partition(id)?)))
    }

    /// Whether a reassignment would remove the replica of the node that is being rebuilt, although that
    /// may have the only intact copy of some records.
    pub(super) fn removes_needed_copy(&self, partition: &PartitionRegistration) -> bool {
        self.rebuild().is_some_and(|rebuild| {
            partition.removing().any(|it| it == rebuild.node)
                && partition.is_damaged_beside(rebuild.node)
        })
    }
}

impl PartitionRegistration {
    /// Whether a replica on another node than this one has reported damage.
    pub(super) fn is_damaged_beside(&self, node: NodeId) -> bool {
        self.damaged.iter().any(|it| it.node != node)
    }

    /// Whether a rollback would remove what may be the only intact copy of some records: an original
    /// replica is damaged, and none of them is both intact and in sync.
    pub(super) fn needs_added_replicas(&self) -> bool {
        let is_damaged = |node: &NodeId| self.damaged.iter().any(|it| it.node == *node);
        let is_whole = |node: &NodeId| self.isr.contains(node) && !is_damaged(node);
        self.reassignment.as_ref().is_some_and(|moving| {
            moving.original.iter().any(is_damaged) && !moving.original.iter().any(is_whole)
        })
    }
}
