//! Plans where the replicas of drained nodes go: to a rack that has no replica of the partition,
//! and there to the node with the fewest replicas. A node without room is the last choice.
//! A partition waits for a node that is stopped, if only that can give it a further rack.
//! A partition that all clients can reach keeps a replica that they can reach.

use std::collections::BTreeMap;

use chronik_base::ids::NodeId;

use crate::metadata::command::Move;
use crate::metadata::heartbeat::FullDisks;
use crate::metadata::image::Image;
use crate::metadata::spread::Racks;
use crate::metadata::topology::PartitionRegistration;

/// The reason for which a partition can't leave a drained node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum DrainBlocker {
    /// No replica can send its data to a new one.
    #[error("no leader to copy from")]
    Leaderless,
    /// No node can hold a new replica.
    #[error("no other node that is alive and is not drained")]
    NoNode,
    /// Some clients could reach none of the new replicas.
    #[error("the other nodes have no addresses for some of their listeners yet")]
    NoAddresses,
    /// The node that is to hold the new replica is fenced.
    #[error("moving to node {0}, which is fenced (start it, or drain it)")]
    Fenced(NodeId),
    /// Without this node, which is fenced or stopping, the partition would be in too few racks.
    #[error("waiting for node {0}, whose rack has no other node that runs (start it, or drain it)")]
    RackAway(NodeId),
}

/// What keeps a partition from leaving a drained node. `None` if it is being moved, or will be as
/// soon as there is capacity.
pub fn drain_blocker(image: &Image, partition: &PartitionRegistration) -> Option<DrainBlocker> {
    if partition.leader.is_none() {
        return Some(DrainBlocker::Leaderless);
    }
    if needs_new_target(image, partition) {
        return target_without_drained(
            image,
            &FullDisks::new(),
            &ReplicaCounts::default(),
            partition,
        )
        .err();
    }
    partition
        .adding()
        .find(|node| image.active_epoch(*node).is_none())
        .map(DrainBlocker::Fenced)
}

/// The next reassignments away from drained nodes, so that at most `max_moves` are in progress.
/// Partitions without a leader, or without a node to go to, are skipped. Partitions that are moving
/// to a node that is now drained or unregistered get another target.
pub fn next_drain_moves(image: &Image, full_disks: &FullDisks, max_moves: usize) -> Vec<Move> {
    // Blocked reassignments don't count, because they may never finish.
    let under_way = image.partitions().filter(|(_, partition)| {
        let on_its_way = partition.reassignment.is_some() && !needs_new_target(image, partition);
        on_its_way
            && involves_drained_node(image, partition)
            && drain_blocker(image, partition).is_none()
    });
    let mut room = max_moves.saturating_sub(under_way.count());
    let mut counts = ReplicaCounts::of(image);
    let mut moves = Vec::new();
    for (id, partition) in image.partitions() {
        if room == 0 {
            break;
        }
        if partition.leader.is_none() || !needs_new_target(image, partition) {
            continue;
        }
        let Ok(target) = target_without_drained(image, full_disks, &counts, partition) else {
            continue;
        };
        counts.replace(partition.target(), &target);
        moves.push(Move {
            partition: id,
            target,
            partition_epoch: Some(partition.partition_epoch),
        });
        room -= 1;
    }
    moves
}

/// Whether the node may keep replicas and get new ones, which is so if it is registered and not
/// drained.
fn can_hold_replicas(image: &Image, node: NodeId) -> bool {
    image.node(node).is_some() && image.drain(node).is_none()
}

/// Whether one of the partition's replicas, current or planned, is on a drained node.
fn involves_drained_node(image: &Image, partition: &PartitionRegistration) -> bool {
    partition
        .replicas
        .iter()
        .any(|node| image.drain(*node).is_some())
}

/// Whether the partition must leave a drained node and has no suitable target yet.
fn needs_new_target(image: &Image, partition: &PartitionRegistration) -> bool {
    involves_drained_node(image, partition)
        && partition
            .target()
            .iter()
            .any(|node| !can_hold_replicas(image, *node))
}

/// The number of replicas on each node after all reassignments in progress.
#[derive(Default)]
pub(super) struct ReplicaCounts(BTreeMap<NodeId, usize>);

impl ReplicaCounts {
    pub(super) fn of(image: &Image) -> Self {
        let mut counts = BTreeMap::new();
        for (_, partition) in image.partitions() {
            for &node in partition.target() {
                *counts.entry(node).or_insert(0) += 1;
            }
        }
        Self(counts)
    }

    fn get(&self, node: NodeId) -> usize {
        self.0.get(&node).copied().unwrap_or(0)
    }

    pub(super) fn replace(&mut self, before: &[NodeId], after: &[NodeId]) {
        for node in before {
            if let Some(count) = self.0.get_mut(node) {
                *count = count.saturating_sub(1);
            }
        }
        for &node in after {
            *self.0.entry(node).or_insert(0) += 1;
        }
    }
}

/// The target replicas, with each drained or unregistered node replaced. The order stays the same,
/// so that preferred leaders remain evenly spread.
fn target_without_drained(
    image: &Image,
    full_disks: &FullDisks,
    counts: &ReplicaCounts,
    partition: &PartitionRegistration,
) -> Result<Vec<NodeId>, DrainBlocker> {
    let mut target = partition.target().to_vec();
    for place in 0..target.len() {
        if !can_hold_replicas(image, target[place]) {
            target[place] =
                replacement(image, full_disks, counts, partition, &target, place, |_| {
                    true
                })
                .ok_or(DrainBlocker::NoNode)?;
        }
    }
    let is_reachable = |node: &NodeId| image.is_reachable(*node);
    if partition.replicas.iter().any(is_reachable) && !target.iter().any(is_reachable) {
        return Err(DrainBlocker::NoAddresses);
    }
    match awaited_node(image, partition, &target) {
        Some(node) => Err(DrainBlocker::RackAway(node)),
        None => Ok(target),
    }
}

/// The stopped node for which a partition waits, instead of moving to `target`. A move to that node
/// could not end. A partition that lacks a replica does not wait, because a further copy matters more
/// than its rack.
fn awaited_node(
    image: &Image,
    partition: &PartitionRegistration,
    target: &[NodeId],
) -> Option<NodeId> {
    let (before, racks) = (partition.target(), Racks::of(image));
    let replaces_dead =
        |node: &NodeId| !target.contains(node) && image.active_epoch(*node).is_none();
    let is_misplaced = |node: &NodeId| !before.contains(node) && racks.can_spare(*node, target);
    if racks.is_spread(target)
        || before.iter().any(replaces_dead)
        || !target.iter().any(is_misplaced)
    {
        return None;
    }
    let lacking = || (image.nodes_for_replicas()).filter(|node| racks.adds_rack(node.id, target));
    let are_away = lacking().all(|node| node.fenced || node.stopping);
    lacking().next().filter(|_| are_away).map(|node| node.id)
}

/// The best allowed node for one place in `target`. Nodes without room come last, and so do those that
/// await addresses, unless clients reach another replica. Among equally good
/// racks, a node that already has the partition's data from an earlier target comes first.
pub(super) fn replacement(
    image: &Image,
    full_disks: &FullDisks,
    counts: &ReplicaCounts,
    partition: &PartitionRegistration,
    target: &[NodeId],
    place: usize,
    is_allowed: impl Fn(NodeId) -> bool,
) -> Option<NodeId> {
    let stays = |node: &NodeId| *node != target[place] && can_hold_replicas(image, *node);
    let others: Vec<NodeId> = target.iter().copied().filter(stays).collect();
    let is_reached = others.iter().any(|node| image.is_reachable(*node));
    let racks = Racks::of(image);
    image
        .nodes_for_replicas()
        .filter(|node| !node.fenced && !node.stopping && !target.contains(&node.id))
        .filter(|node| is_allowed(node.id))
        .min_by_key(|node| {
            (
                full_disks.contains(&node.id) || counts.get(node.id) >= image.max_replicas(node.id),
                !is_reached && image.awaits_addresses(node.id),
                racks.sharing(node.id, &others),
                image.is_degraded(node.id),
                !partition.replicas.contains(&node.id),
                counts.get(node.id),
                node.id,
            )
        })
        .map(|node| node.id)
}
