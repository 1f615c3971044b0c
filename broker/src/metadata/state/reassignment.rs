//! Commands that reassign partitions (KIP-455). By rule 15, a partition has both the old and the
//! new replicas until the new ones are in sync, and then only the new ones.

use std::collections::BTreeSet;

use chronik_base::ids::{NodeId, PartitionEpoch, TopicPartition};

use super::State;
use crate::metadata::command::Move;
use crate::metadata::election;
use crate::metadata::image::Image;
use crate::metadata::outcome::{Outcome, Refused};
use crate::metadata::replication::MinInsync;
use crate::metadata::topology::{PartitionRegistration, Reassignment};

impl State {
    pub(super) fn begin_reassignments(&mut self, moves: Vec<Move>) -> Outcome {
        let begin = |wanted: Move| {
            let (id, replicas) = (wanted.partition, wanted.target.len());
            let before = self.image.partition(&id).map(|it| it.target().len());
            self.begin_reassignment(wanted)?;
            if before > Some(replicas) {
                self.keep_chosen_width(id.topic);
            }
            Ok(())
        };
        Outcome::Partitions(moves.into_iter().map(begin).collect())
    }

    pub(super) fn begin_reassignment(&mut self, wanted: Move) -> Result<(), Refused> {
        let Move {
            partition,
            target,
            partition_epoch,
        } = wanted;
        self.update_partition(partition, |image, min_insync, partition| {
            if partition_epoch.is_some_and(|seen| seen != partition.partition_epoch) {
                return Err(Refused::PartitionEpochChanged);
            }
            let distinct: BTreeSet<NodeId> = target.iter().copied().collect();
            let known = target.iter().all(|&node| image.node(node).is_some());
            if target.is_empty() || distinct.len() != target.len() || !known {
                return Err(Refused::InvalidAssignment);
            }
            begin(partition, target);
            // With fewer replicas the minimum ISR may be smaller from now on.
            let minimum = partition.minimum_isr(min_insync);
            election::clear_elr_if_unneeded(partition, minimum);
            Ok(())
        })
    }

    /// The proposer saw that the added replicas are in sync. This checks it again.
    pub(super) fn complete_reassignment(
        &mut self,
        partition: TopicPartition,
        partition_epoch: PartitionEpoch,
    ) -> Result<Outcome, Refused> {
        self.update_partition(partition, |image, min_insync, partition| {
            let moving = partition
                .reassignment
                .clone()
                .ok_or(Refused::NoReassignment)?;
            if partition.partition_epoch != partition_epoch {
                return Err(Refused::PartitionEpochChanged);
            }
            if !can_complete_reassignment(image, partition, min_insync) {
                return Err(Refused::NotEnoughInSync);
            }
            finish_reassignment(image, min_insync, partition, moving.target);
            Ok(Outcome::Done)
        })
    }

    pub(super) fn cancel_reassignments(&mut self, partitions: &[TopicPartition]) -> Outcome {
        Outcome::Partitions(
            partitions
                .iter()
                .map(|&id| self.cancel_reassignment(id))
                .collect(),
        )
    }

    pub(super) fn cancel_reassignment(&mut self, partition: TopicPartition) -> Result<(), Refused> {
        self.update_partition(partition, |image, min_insync, partition| {
            let moving = partition
                .reassignment
                .clone()
                .ok_or(Refused::NoReassignment)?;
            if moving.is_refill {
                return Err(Refused::RefillsLostReplicas);
            }
            if !can_cancel_reassignment(partition, &moving.original, min_insync) {
                return Err(Refused::NotEnoughInSync);
            }
            finish_reassignment(image, min_insync, partition, moving.original);
            Ok(())
        })
    }
}

/// Starts a reassignment, or changes the target of the one in progress. No replica is removed until
/// the reassignment is complete. That includes the replicas of an earlier target, because they may
/// be in the ISR.
fn begin(partition: &mut PartitionRegistration, target: Vec<NodeId>) {
    let moving = partition.reassignment.take();
    let same_nodes = target.len() == partition.replicas.len()
        && target.iter().all(|n| partition.replicas.contains(n));
    if moving.is_none() && same_nodes {
        // Only the order changes, and with it the preferred leader.
        partition.replicas = target;
        return;
    }
    let leaving = partition
        .replicas
        .iter()
        .copied()
        .filter(|node| !target.contains(node));
    let replicas = target.iter().copied().chain(leaving).collect();
    let is_refill = moving.as_ref().is_some_and(|moving| moving.is_refill);
    let original = moving.map_or_else(|| partition.replicas.clone(), |moving| moving.original);
    partition.replicas = replicas;
    partition.reassignment = Some(Box::new(Reassignment {
        original,
        target,
        is_refill,
    }));
}

/// Rule 15: all added replicas are in sync, and enough of the target replicas are in sync for
/// acks=all. A stopping node does not count, because its stop may have been granted only thanks to
/// replicas that would be removed here. This does not delay the reassignment for long: the node
/// will be fenced, register again, or lose its stop grant.
pub(in crate::metadata) fn can_complete_reassignment(
    image: &Image,
    partition: &PartitionRegistration,
    min_insync: MinInsync,
) -> bool {
    let target = partition.target();
    let stays = |member: &&NodeId| image.node(**member).is_some_and(|node| !node.stopping);
    let in_sync = partition
        .isr
        .iter()
        .filter(|member| target.contains(member))
        .filter(stays)
        .count();
    partition.adding().all(|node| partition.isr.contains(&node))
        && in_sync >= min_insync.of(target.len())
        && !image.removes_needed_copy(partition)
}

/// Whether `CancelReassignment` would succeed.
pub(in crate::metadata) fn can_roll_back(
    partition: &PartitionRegistration,
    min_insync: MinInsync,
) -> bool {
    partition.reassignment.as_ref().is_some_and(|moving| {
        !moving.is_refill && can_cancel_reassignment(partition, &moving.original, min_insync)
    })
}

/// A reassignment can be cancelled if enough of the original replicas are in sync, or if no other
/// replica may lead. Otherwise acknowledged records could be lost.
fn can_cancel_reassignment(
    partition: &PartitionRegistration,
    original: &[NodeId],
    min_insync: MinInsync,
) -> bool {
    let in_sync = partition
        .isr
        .iter()
        .filter(|member| original.contains(member))
        .count();
    if in_sync >= min_insync.of(original.len()) {
        return true;
    }
    let nobody_eligible = partition.isr.is_empty() && partition.elr.is_empty();
    let last_leader = partition.last_leader.iter().filter(|_| nobody_eligible);
    partition
        .isr
        .iter()
        .chain(&partition.elr)
        .chain(last_leader)
        .all(|node| original.contains(node))
}

/// Sets the final replicas and starts a new leader epoch, so that removed replicas can't continue
/// in the old one.
fn finish_reassignment(
    image: &Image,
    min_insync: MinInsync,
    partition: &mut PartitionRegistration,
    replicas: Vec<NodeId>,
) {
    partition.isr.retain(|member| replicas.contains(member));
    partition.elr.retain(|eligible| replicas.contains(eligible));
    partition
        .offline
        .retain(|offline| replicas.contains(offline));
    partition.last_leader = partition.last_leader.filter(|last| replicas.contains(last));
    partition.lost_leader = partition
        .lost_leader
        .filter(|(lost, _)| replicas.contains(lost));
    partition.replicas = replicas;
    partition.reassignment = None;
    partition.update_stale_replicas();
    let minimum = partition.minimum_isr(min_insync);
    election::clear_elr_if_unneeded(partition, minimum);
    match partition
        .leader
        .filter(|leader| partition.replicas.contains(leader))
    {
        Some(_) => partition.leader_epoch = partition.leader_epoch.next(),
        None => election::elect(partition, minimum, |node| image.candidate(node)),
    }
}
