//! Which nodes may get a replica from a rebuild. Among them, the rule of drains chooses.
//!
//! A drain takes a poor node rather than none, because a person has asked for it. A rebuild waits instead.

use std::collections::BTreeMap;

use chronik_base::ids::{NodeId, TopicPartition};

use super::disks::DiskRoom;
use crate::metadata::controller::drain_planner::{ReplicaCounts, replacement};
use crate::metadata::heartbeat::FullDisks;
use crate::metadata::image::Image;
use crate::metadata::rebuild::Shortage;
use crate::metadata::spread::Racks;
use crate::metadata::topology::PartitionRegistration;

/// The reason for which a partition can't leave an absent node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum RebuildBlocker {
    #[error("no leader to copy from, so the node may have the last copy (start it)")]
    Leaderless,
    #[error("another replica is damaged, so the node may have the last intact copy")]
    Damaged,
    #[error("the leader is still loading or resetting its log")]
    Recovering,
    #[error("another reassignment is in progress (wait for it, or cancel it)")]
    Reassigning,
    #[error("no other healthy node is without a replica (add a node)")]
    NoNode,
    #[error("the other nodes would make the spread over racks worse (add a node in its rack)")]
    Spread,
    #[error("the suitable nodes have reached chronik.max.replicas (raise it, or add a node)")]
    ReplicaLimit,
    #[error(transparent)]
    Short(Shortage),
    #[error("moving to node {0}, which is away too (another one takes over if it stays away)")]
    TargetAway(NodeId),
    #[error("fewer than min.insync.replicas of the new replicas are in sync")]
    TooFewInSync,
}

/// What forbids the rebuild of `absent` to give the partition a target, wherever that would be.
pub(super) fn source_blocker(
    image: &Image,
    absent: NodeId,
    id: &TopicPartition,
    partition: &PartitionRegistration,
) -> Option<RebuildBlocker> {
    if partition.leader.is_none() {
        Some(RebuildBlocker::Leaderless)
    } else if partition.is_damaged_beside(absent) {
        Some(RebuildBlocker::Damaged)
    } else if partition.recovery.is_some() || partition.pending_reset().is_some() {
        Some(RebuildBlocker::Recovering)
    } else if partition.reassignment.is_some() && !image.is_rebuilding(id) {
        Some(RebuildBlocker::Reassigning)
    } else {
        None
    }
}

/// A place in a partition's target that needs another node.
pub(super) struct Vacancy<'a> {
    pub(super) id: TopicPartition,
    pub(super) partition: &'a PartitionRegistration,
    place: usize,
}

impl<'a> Vacancy<'a> {
    pub(super) fn of(
        id: TopicPartition,
        partition: &'a PartitionRegistration,
        leaving: NodeId,
    ) -> Option<Self> {
        let place = partition.target().iter().position(|it| *it == leaving)?;
        Some(Self {
            id,
            partition,
            place,
        })
    }

    /// The order stays the same, so that preferred leaders remain evenly spread.
    fn target_with(&self, node: NodeId) -> Vec<NodeId> {
        let mut target = self.partition.target().to_vec();
        target[self.place] = node;
        target
    }
}

pub(super) struct Targets<'a> {
    image: &'a Image,
    absent: NodeId,
    racks: Racks,
    full_disks: &'a FullDisks,
    /// The replicas that each node has or is getting, which is what its limit counts.
    held: BTreeMap<NodeId, u64>,
    counts: ReplicaCounts,
}

impl<'a> Targets<'a> {
    pub(super) fn new(image: &'a Image, absent: NodeId, full_disks: &'a FullDisks) -> Self {
        Self {
            image,
            absent,
            racks: Racks::of(image),
            full_disks,
            held: image.replicas_by_node(),
            counts: ReplicaCounts::of(image),
        }
    }

    /// The nodes that may fill the place if they have the disk space. There is at least one.
    pub(super) fn candidates(&self, vacancy: &Vacancy<'_>) -> Result<Vec<NodeId>, RebuildBlocker> {
        let image = self.image;
        let narrow = |mut nodes: Vec<NodeId>, is_fit: &dyn Fn(NodeId) -> bool, blocker| {
            nodes.retain(|node| is_fit(*node));
            Some(nodes).filter(|it| !it.is_empty()).ok_or(blocker)
        };
        let alive = (image.nodes_for_replicas()).filter(|node| !node.fenced && !node.stopping);
        let is_free = |node| {
            !vacancy.partition.replicas.contains(&node)
                && !image.is_degraded(node)
                && !image.awaits_addresses(node)
        };
        let is_below_limit = |node| {
            let held = self.held.get(&node).copied().unwrap_or(0);
            held < image.max_replicas(node) as u64
        };
        let keeps_spread = |node| self.keeps_spread(vacancy.partition, node);
        let nodes = alive.map(|node| node.id).collect();
        let nodes = narrow(nodes, &is_free, RebuildBlocker::NoNode)?;
        let nodes = narrow(nodes, &keeps_spread, RebuildBlocker::Spread)?;
        narrow(nodes, &is_below_limit, RebuildBlocker::ReplicaLimit)
    }

    /// Compares with the replicas before the rebuild. A node without a rack does not replace one that has
    /// a rack, because it may well be in the same place as the others.
    fn keeps_spread(&self, partition: &PartitionRegistration, node: NodeId) -> bool {
        let has_rack = |id| self.image.node(id).is_some_and(|it| it.rack.is_some());
        let moving = partition.reassignment.as_ref();
        let original = moving.map_or(&partition.replicas, |it| &it.original);
        (has_rack(node) || !has_rack(self.absent))
            && self.racks.keeps_spread(original, self.absent, node)
    }

    /// Chooses a node, and counts the replica as its own from now on. Returns the partition's target.
    pub(super) fn fill(
        &mut self,
        vacancy: &Vacancy<'_>,
        room: &mut DiskRoom<'_>,
    ) -> Result<Vec<NodeId>, RebuildBlocker> {
        let (partition, candidates) = (vacancy.partition, self.candidates(vacancy)?);
        let bytes = room.size(&vacancy.id, partition);
        let bytes = bytes.ok_or(RebuildBlocker::Short(Shortage::Reports))?;
        let fits = |node| candidates.contains(&node) && room.shortage(node, bytes).is_none();
        let chosen = replacement(
            self.image,
            self.full_disks,
            &self.counts,
            partition,
            partition.target(),
            vacancy.place,
            fits,
        );
        let Some(node) = chosen else {
            let shortages = candidates.iter().filter_map(|it| room.shortage(*it, bytes));
            return Err((shortages.max()).map_or(RebuildBlocker::NoNode, RebuildBlocker::Short));
        };
        let target = vacancy.target_with(node);
        room.take(node, bytes);
        *self.held.entry(node).or_default() += 1;
        self.counts.replace(partition.target(), &target);
        Ok(target)
    }
}
