//! Plans the moves that balance the nodes' disk use, traffic and leaders. There is no I/O here, and
//! the same input always gives the same plan.
//!
//! In reading order:
//! - `load`: the input, a [`ClusterLoad`]
//! - `usage`: a node's distance from its share, and what a change gains
//! - `model`: the placement, and the steps that are allowed in it
//! - `full_disks`: takes replicas from disks that are nearly full
//! - `racks`: spreads partitions over the racks
//! - `search`: decides whether the cluster is worth changing, and finds the steps
//! - `pairs`: two steps that help only together, such as a swap
//! - `detours`: a step that helps only after many others
//!
//! `docs/decisions/0029-balancing.md` has the reasons.

use chronik_base::ids::{NodeId, TopicPartition};

mod detours;
mod full_disks;
mod load;
mod model;
mod pairs;
mod racks;
mod search;
#[cfg(test)]
mod tests;
mod usage;

pub use load::{ClusterLoad, DiskSpace, NodeLoad, NodeSpec, PartitionLoad};
use model::Model;

/// When a cluster counts as balanced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Goals {
    /// How far a node may be from its share before anything moves. A plan aims at half of this.
    pub tolerance_percent: u32,
    /// A node whose disk is fuller than this is relieved.
    pub disk_limit_percent: u32,
    /// Smaller differences from a node's share are always tolerated.
    pub min_disk_bytes: u64,
    /// The same for traffic, in bytes per second.
    pub min_traffic: u64,
}

impl Default for Goals {
    fn default() -> Self {
        Self {
            tolerance_percent: 10,
            disk_limit_percent: 85,
            min_disk_bytes: 100 << 20,
            min_traffic: 100 << 10,
        }
    }
}

/// A change of one partition's replicas or leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedMove {
    pub partition: TopicPartition,
    /// The replicas that the planner saw. The move is dropped if they have changed.
    pub from: Vec<NodeId>,
    /// The new replicas. The first is the preferred leader, and is elected.
    pub to: Vec<NodeId>,
    /// The bytes that all new replicas have to copy.
    pub bytes: u64,
    /// The bytes per second that all new replicas need to keep up with the producers.
    pub write_rate: u64,
}

impl PlannedMove {
    /// The nodes that get a replica.
    pub fn adding(&self) -> impl Iterator<Item = NodeId> {
        let to = self.to.iter().copied();
        to.filter(|node| !self.from.contains(node))
    }

    /// Whether only the leader changes, so that nothing is copied.
    pub fn is_leadership(&self) -> bool {
        self.adding().next().is_none()
    }
}

/// The kinds of moves, in the order in which they begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MoveKind {
    Leadership,
    /// A replica leaves a disk that is above its limit.
    Relief,
    /// A partition gets into a further rack.
    Spread,
    Replica,
}

/// What is balanced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource {
    Disk,
    /// Bytes in and out, with those of replication.
    Traffic,
    Leaders,
}

/// Why a cluster is not balanced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Imbalance {
    /// A disk is above its limit.
    NearlyFull { node: NodeId, used_percent: u32 },
    /// So many partitions are in fewer racks than they could be.
    NotSpread { partitions: usize },
    /// The node that is farthest outside the tolerance. `percent` is negative below its share.
    Uneven {
        node: NodeId,
        resource: Resource,
        percent: i64,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// At most one move for each partition, ordered by kind.
    pub moves: Vec<(MoveKind, PlannedMove)>,
    /// The load of each node, in the order of [`ClusterLoad::nodes`].
    pub before: Vec<NodeLoad>,
    pub after: Vec<NodeLoad>,
    /// What is left after the moves.
    pub imbalance: Option<Imbalance>,
    /// How many possible steps were evaluated, as a measure of the work.
    pub evaluations: u64,
}

impl Plan {
    /// The bytes that all moves copy.
    pub fn bytes(&self) -> u64 {
        self.moves.iter().map(|(_, planned)| planned.bytes).sum()
    }
}

/// Plans at most `max_moves` moves.
///
/// - Each partition keeps its number of replicas, and is spread over racks at least as evenly. It
///   gets into as many racks as possible, as far as their nodes have room.
/// - Nodes that take no part neither give nor get anything.
/// - No disk is filled close to its limit, in whichever order the moves finish.
/// - Replicas move only if moves of leadership are not enough.
/// - Apart from that, the plan is empty if all nodes are within the tolerance, or if noise in the measurements could
///   explain what any move would gain. So planning again after the moves gives an empty plan, unless
///   they have made room on a disk, or were cut short by `max_moves` or by the bound on the work.
pub fn plan(cluster: &ClusterLoad, goals: &Goals, max_moves: usize) -> Plan {
    let mut model = Model::new(cluster, goals, max_moves);
    let relieved = full_disks::relieve(&mut model);
    racks::repair_spread(&mut model);
    if search::is_worthwhile(&model) {
        let unchanged = model.clone();
        search::improve(&mut model);
        detours::take_detours(&mut model);
        // A plan that was cut short is a beginning. Any other must be worth its moves.
        if model.may_continue(2) && !model.is_clearly_better_than(&unchanged) {
            unchanged.count_work((model.evaluations() - unchanged.evaluations()) as usize);
            model = unchanged;
        }
    }
    let kind = |planned: &PlannedMove| {
        let leaves = |node: &NodeId| planned.from.contains(node) && !planned.to.contains(node);
        if planned.is_leadership() {
            MoveKind::Leadership
        } else if relieved.iter().any(leaves) {
            MoveKind::Relief
        } else if model.adds_racks(planned) {
            MoveKind::Spread
        } else {
            MoveKind::Replica
        }
    };
    let moves = model.moves().into_iter();
    let mut moves: Vec<_> = moves.map(|planned| (kind(&planned), planned)).collect();
    moves.sort_by_key(|(kind, _)| *kind);
    let after = cluster.after(moves.iter().map(|(_, planned)| planned));
    Plan {
        moves,
        before: cluster.node_loads(),
        after: after.node_loads(),
        imbalance: Model::new(&after, goals, 0).imbalance(),
        evaluations: model.evaluations(),
    }
}
