//! A rebalance as part of the metadata: the moves that are left of its plan, and what holds them back.
//!
//! [`balance`](super::balance) makes the plan. The controller executes it from the image alone, so a
//! rebalance continues after any restart. Its throttle is kept here too, and so ends with it.

use std::sync::Arc;

use chronik_base::ids::{NodeId, TopicPartition};
use imbl::{OrdMap, Vector};

use super::balance::PlannedMove;
use super::capability::Capability;
use super::image::Image;
use super::topology::PartitionRegistration;

/// The most moves of one rebalance. They take about 500 KB of the metadata log.
pub const MAX_PLANNED_MOVES: usize = 10_000;

/// How fast a rebalance may copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MoveLimits {
    /// The bytes per second that each node sends to new replicas, in addition to what producers write
    /// to their partitions.
    pub throttle: u64,
    /// How many partitions are copied at the same time.
    pub max_moves: u32,
}

impl Default for MoveLimits {
    fn default() -> Self {
        Self {
            throttle: 50 << 20,
            max_moves: 10,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RebalanceState {
    Running,
    Done,
    Cancelled,
    /// It was on hold for so long that its plan is out of date.
    Expired,
}

/// A change of the rebalance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RebalanceCommand {
    /// Stores a plan. Refused while a rebalance is running.
    Begin {
        /// The id of the last rebalance that the proposer saw, or 0. If there was another one since,
        /// the plan is out of date, and is refused.
        after: u64,
        moves: Vec<PlannedMove>,
        limits: MoveLimits,
        /// Whether the operator asked for it, and not a person.
        by_operator: bool,
    },
    /// The controller's next step. Each list is applied where it is still possible.
    Advance {
        id: u64,
        /// Moves in progress whose reassignment is over. Their new leaders are elected.
        finish: Vec<TopicPartition>,
        /// Moves to drop. Those in progress are rolled back.
        skip: Vec<TopicPartition>,
        begin: Vec<TopicPartition>,
    },
    SetLimits {
        id: u64,
        limits: MoveLimits,
    },
    /// Drops the moves that are left, and rolls back those in progress.
    Cancel {
        id: u64,
        is_expired: bool,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rebalance {
    /// The Raft index at which it began.
    pub id: u64,
    pub state: RebalanceState,
    pub limits: MoveLimits,
    pub by_operator: bool,
    /// The moves that have not begun, in their order, and those that are being copied. Both are empty
    /// unless it is running.
    pub pending: Vector<Arc<PlannedMove>>,
    pub moving: OrdMap<TopicPartition, Arc<PlannedMove>>,
    /// The number of planned moves, of finished ones, and of those that were dropped because their
    /// partition or one of their nodes had changed.
    pub total: u32,
    pub done: u32,
    pub skipped: u32,
    /// The bytes that all planned moves copy.
    pub bytes: u64,
}

impl Rebalance {
    /// The moves that are in progress or have not begun.
    pub fn moves_left(&self) -> impl Iterator<Item = &PlannedMove> {
        self.moving.values().chain(&self.pending).map(Arc::as_ref)
    }
}

/// Why no move of a rebalance may begin now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Hold {
    #[error("the cluster version is below 4 (see: chronik cluster upgrade)")]
    ClusterVersion,
    #[error("node {0} is stopping")]
    Stopping(NodeId),
    #[error("node {0} is down")]
    NodeDown(NodeId),
    #[error("partitions are offline or under-replicated (see: chronik cluster status)")]
    UnhealthyPartitions,
    #[error("node {0} is being drained")]
    Draining(NodeId),
    #[error("other partitions are being reassigned (see: chronik cluster reassign list)")]
    Reassigning,
}

impl Image {
    /// The running rebalance, or else the last one.
    pub fn rebalance(&self) -> Option<&Rebalance> {
        self.rebalance.as_ref()
    }

    pub fn running_rebalance(&self) -> Option<&Rebalance> {
        self.rebalance()
            .filter(|it| it.state == RebalanceState::Running)
    }

    /// Why no move of a rebalance may begin. This looks at all partitions.
    pub fn rebalance_hold(&self) -> Option<Hold> {
        if !self.supports(Capability::Rebalances) {
            return Some(Hold::ClusterVersion);
        }
        if let Some(hold) = self.hold_by_nodes() {
            return Some(hold);
        }
        let (mut drained, mut is_reassigning) = (None, false);
        for (id, partition) in self.partitions() {
            if !is_healthy(partition) {
                return Some(Hold::UnhealthyPartitions);
            }
            let mut replicas = partition.replicas.iter().copied();
            drained = drained.or_else(|| replicas.find(|node| self.drain(*node).is_some()));
            is_reassigning |= partition.reassignment.is_some() && !self.is_rebalancing(&id);
        }
        let reassigning = is_reassigning.then_some(Hold::Reassigning);
        drained.map(Hold::Draining).or(reassigning)
    }

    /// A drained node may stop and stay down. While it has replicas, its drain is the hold.
    pub(super) fn hold_by_nodes(&self) -> Option<Hold> {
        let nodes = || self.nodes_for_replicas();
        let stopping = nodes().find(|node| node.stopping).map(|node| node.id);
        let stopping = self.stop.map(|grant| grant.node).or(stopping);
        let down = || nodes().find(|node| node.fenced);
        (stopping.map(Hold::Stopping)).or_else(|| down().map(|node| Hold::NodeDown(node.id)))
    }

    /// Whether a rebalance may give replicas and leaders to the node, and take them from it.
    pub fn takes_part_in_rebalance(&self, node: NodeId) -> bool {
        self.node(node).is_some() && self.drain(node).is_none() && !self.awaits_addresses(node)
    }

    /// Whether the partition is being reassigned to the target that the rebalance has planned.
    pub(super) fn is_rebalancing(&self, id: &TopicPartition) -> bool {
        let planned = self.rebalance().and_then(|it| it.moving.get(id));
        let reassignment = self.partition(id).and_then(|it| it.reassignment.as_ref());
        (planned.zip(reassignment)).is_some_and(|(planned, it)| it.target == planned.to)
    }

    /// Whether a move's partition or its new nodes are no longer as the planner saw them.
    pub(super) fn is_outdated(&self, planned: &PlannedMove) -> bool {
        let is_unchanged = self
            .partition(&planned.partition)
            .is_some_and(|it| it.reassignment.is_none() && it.replicas == planned.from);
        let mut gaining = planned.adding().chain(planned.to.first().copied());
        !is_unchanged || !gaining.all(|node| self.takes_part_in_rebalance(node))
    }

    /// The rate at which the leader of a partition that the rebalance moves may send to all new
    /// replicas. It includes what producers write to them, because otherwise a busy partition would
    /// never catch up.
    pub fn rebalance_throttle(&self, id: &TopicPartition) -> Option<u64> {
        let rebalance = self.rebalance().filter(|_| self.is_rebalancing(id))?;
        let leader_of = |id: &TopicPartition| self.partition(id)?.leader;
        let leader = leader_of(id);
        let moves = rebalance.moving.values();
        let rates = moves
            .filter(|planned| leader_of(&planned.partition) == leader)
            .map(|planned| planned.write_rate);
        Some(rates.fold(rebalance.limits.throttle, u64::saturating_add))
    }
}

/// Whether the partition has a leader, and all replicas are in sync but those that are being added.
pub(super) fn is_healthy(partition: &PartitionRegistration) -> bool {
    let is_fine = |node| partition.isr.contains(node) || partition.adding().any(|it| it == *node);
    partition.leader.is_some() && partition.replicas.iter().all(is_fine)
}
