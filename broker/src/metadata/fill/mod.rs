//! Plans reassignments that give new or empty nodes their share of the replicas, with as few moves
//! as possible.
//!
//! Each step moves a replica from the node with the most replicas to the given node with the
//! fewest, as long as this makes them more even. So every move is necessary, and planning again
//! after the moves gives an empty plan. Before that, `repair` spreads the partitions over the racks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use chronik_base::ids::{NodeId, PartitionEpoch, TopicId, TopicPartition};

use crate::metadata::command::Move;
use crate::metadata::heartbeat::FullDisks;
use crate::metadata::image::Image;
use crate::metadata::spread::{NodeKey as _, Racks};

mod ranks;
mod repair;
#[cfg(test)]
mod tests;

/// The reason for which a node can't be filled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FillError {
    #[error("there is no node {0}")]
    Unknown(NodeId),
    #[error("node {0} is being drained")]
    Draining(NodeId),
    #[error("node {0} is fenced: it is not running, or is not heard")]
    Fenced(NodeId),
    #[error("node {0} is about to stop")]
    Stopping(NodeId),
    #[error("node {0} has no addresses for some of its listeners yet")]
    NoAddresses(NodeId),
}

/// Plans the reassignments that even out the replicas and preferred leaders between `nodes` and the
/// other nodes, and where possible also the replicas of each topic.
///
/// Partitions that are being reassigned or have no leader are left as they are. The others get
/// into as many racks as possible, for which any node may get replicas. Drained nodes are ignored, because their drains move their
/// replicas. Nodes that are no longer registered lose all their replicas, even if this needs many
/// moves.
pub fn fill_moves(
    image: &Image,
    full_disks: &FullDisks,
    nodes: &BTreeSet<NodeId>,
) -> Result<Vec<Move>, FillError> {
    for &id in nodes {
        let node = image.node(id).ok_or(FillError::Unknown(id))?;
        if image.drain(id).is_some() {
            return Err(FillError::Draining(id));
        }
        if node.fenced {
            return Err(FillError::Fenced(id));
        }
        if node.stopping {
            return Err(FillError::Stopping(id));
        }
        if image.awaits_addresses(id) {
            return Err(FillError::NoAddresses(id));
        }
    }
    let mut plan = FillPlan::of(image, full_disks, nodes);
    while plan.move_one() {}
    while plan.swap_leaders() {}
    Ok(plan.moves())
}

/// Added to the replica count of a node that is no longer registered, so that its replicas move
/// first, and all of them.
const UNREGISTERED_NODE_LOAD: usize = usize::MAX / 2;

struct MovablePartition {
    id: TopicPartition,
    epoch: PartitionEpoch,
    before: Vec<NodeId>,
    target: Vec<NodeId>,
}

/// The assignment of replicas after the planned moves.
struct FillPlan<'a> {
    nodes: &'a BTreeSet<NodeId>,
    partitions: Vec<MovablePartition>,
    /// For each node that takes part: the number of its replicas, and of the partitions for which
    /// it is the preferred leader.
    replica_counts: BTreeMap<NodeId, usize>,
    leader_counts: BTreeMap<NodeId, usize>,
    /// The number of replicas that a node has of a topic.
    topic_counts: BTreeMap<(NodeId, TopicId), usize>,
    /// The partitions that can be moved away from a node, by topic, as indexes into `partitions`.
    movable_from: BTreeMap<NodeId, BTreeMap<TopicId, Vec<usize>>>,
    racks: Racks,
    /// For each pair of nodes (from, to): the topics of which a partition may be movable between
    /// them, each with its rank. See `ranks`.
    ranked_topics: BTreeMap<(NodeId, NodeId), BTreeSet<(isize, TopicId)>>,
    /// How many topics were searched for a movable partition.
    #[cfg(test)]
    searched_topics: usize,
}

impl<'a> FillPlan<'a> {
    /// The plan after the repairs of the spread.
    fn of(image: &Image, full_disks: &FullDisks, nodes: &'a BTreeSet<NodeId>) -> Self {
        let zero = || {
            image
                .nodes_for_replicas()
                .map(|node| (node.id, 0))
                .collect()
        };
        let (replica_counts, leader_counts) = (zero(), zero());
        let (topic_counts, movable_from) = (BTreeMap::new(), BTreeMap::new());
        let mut plan = Self {
            nodes,
            partitions: Vec::new(),
            replica_counts,
            leader_counts,
            topic_counts,
            movable_from,
            racks: Racks::of(image),
            ranked_topics: BTreeMap::new(),
            #[cfg(test)]
            searched_topics: 0,
        };
        for (id, partition) in image.partitions() {
            let target = partition.target();
            for &node in target {
                if image.node(node).is_none() {
                    plan.replica_counts
                        .entry(node)
                        .or_insert(UNREGISTERED_NODE_LOAD);
                }
                plan.count(node, id.topic, 1);
            }
            if let Some(count) = target
                .first()
                .and_then(|head| plan.leader_counts.get_mut(head))
            {
                *count += 1;
            }
            if partition.reassignment.is_some() || partition.leader.is_none() {
                continue;
            }
            let (before, target, epoch) =
                (target.to_vec(), target.to_vec(), partition.partition_epoch);
            plan.partitions.push(MovablePartition {
                id,
                epoch,
                before,
                target,
            });
        }
        plan.repair_spread(image, full_disks);
        plan.find_movable();
        plan.rank_all_topics();
        plan
    }

    fn find_movable(&mut self) {
        for (index, partition) in self.partitions.iter().enumerate() {
            for node in &partition.target {
                if !self.nodes.contains(node) && self.replica_counts.contains_key(node) {
                    let topics = self.movable_from.entry(*node).or_default();
                    topics.entry(partition.id.topic).or_default().push(index);
                }
            }
        }
    }

    fn count(&mut self, node: NodeId, topic: TopicId, change: isize) {
        let add = |count: &mut usize| {
            *count = count
                .checked_add_signed(change)
                .expect("only replicas that were counted are removed");
        };
        if let Some(replicas) = self.replica_counts.get_mut(&node) {
            add(replicas);
            add(self.topic_counts.entry((node, topic)).or_insert(0));
        }
    }

    fn topic_replicas(&self, node: NodeId, topic: TopicId) -> usize {
        self.topic_counts.get(&(node, topic)).copied().unwrap_or(0)
    }

    /// Moves one replica to the given node that has the fewest and can take one. Returns `false` if
    /// the replicas are even.
    fn move_one(&mut self) -> bool {
        let mut destinations: Vec<(usize, NodeId)> = self
            .nodes
            .iter()
            .map(|node| (self.replica_counts[node], *node))
            .collect();
        destinations.sort_unstable();
        let given = self
            .movable_from
            .keys()
            .map(|node| (Reverse(self.replica_counts[node]), *node));
        let mut sources: Vec<(Reverse<usize>, NodeId)> = given.collect();
        sources.sort_unstable();
        for &(few, to) in &destinations {
            for &(_, from) in sources
                .iter()
                .take_while(|(Reverse(many), _)| *many >= few + 2)
            {
                if let Some(index) = self.best_partition(from, to) {
                    self.replace(index, from, to);
                    return true;
                }
            }
        }
        false
    }

    fn may_replace(&self, replicas: &[NodeId], from: NodeId, to: NodeId) -> bool {
        !replicas.contains(&to) && self.racks.keeps_spread(replicas, from, to)
    }

    /// Moves a replica, and counts it on its new node.
    fn change_replica(&mut self, index: usize, from: NodeId, to: NodeId) {
        let partition = &mut self.partitions[index];
        let topic = partition.id.topic;
        let place = partition
            .target
            .iter()
            .position(|node| *node == from)
            .expect("only partitions with a replica on the node are movable from it");
        partition.target[place] = to;
        if place == 0 {
            self.change_preferred_leader(from, to);
        }
        self.count(from, topic, -1);
        self.count(to, topic, 1);
    }

    fn replace(&mut self, index: usize, from: NodeId, to: NodeId) {
        let topic = self.partitions[index].id.topic;
        let pairs = self.remove_ranks(topic, from, to);
        self.change_replica(index, from, to);
        self.add_ranks(topic, pairs);
        if let Some(given) = self
            .movable_from
            .get_mut(&from)
            .and_then(|topics| topics.get_mut(&topic))
        {
            given.retain(|other| *other != index);
        }
        self.rank_again(index);
    }

    fn change_preferred_leader(&mut self, before: NodeId, after: NodeId) {
        if let Some(count) = self.leader_counts.get_mut(&before) {
            *count -= 1;
        }
        if let Some(count) = self.leader_counts.get_mut(&after) {
            *count += 1;
        }
    }

    /// Changes preferred leaders where this makes their numbers more even, in the partitions of the
    /// given nodes. Returns `false` if nothing changed. Each swap reduces the sum of squares, so
    /// repeating this ends.
    fn swap_leaders(&mut self) -> bool {
        let mut swapped = false;
        for index in 0..self.partitions.len() {
            let target = &self.partitions[index].target;
            if !target.iter().any(|node| self.nodes.contains(node)) {
                continue;
            }
            let leader_count = |place: &usize| self.leader_counts.get(&target[*place]).copied();
            let Some(most) = leader_count(&0) else {
                continue;
            };
            let others = (1..target.len()).filter_map(|place| Some((leader_count(&place)?, place)));
            if let Some((_, place)) = others.min().filter(|(few, _)| most >= few + 2) {
                let (before, after) = (target[0], target[place]);
                self.partitions[index].target.swap(0, place);
                self.change_preferred_leader(before, after);
                swapped = true;
            }
        }
        swapped
    }

    fn moves(self) -> Vec<Move> {
        // `apply` would refuse a target with an unregistered node.
        let registered = |target: &[NodeId]| {
            target
                .iter()
                .all(|node| node.rack_in(&self.racks).is_some())
        };
        let changed = self
            .partitions
            .into_iter()
            .filter(|it| it.target != it.before && registered(&it.target));
        let wanted = |MovablePartition {
                          id, epoch, target, ..
                      }| Move {
            partition: id,
            target,
            partition_epoch: Some(epoch),
        };
        changed.map(wanted).collect()
    }
}
