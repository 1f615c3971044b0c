//! Commands that change the ISR and elect leaders.

use std::collections::BTreeSet;

use chronik_base::ids::{BrokerEpoch, LeaderEpoch, NodeId, TopicPartition};

use super::State;
use crate::metadata::command::{AlterPartition, ElectionKind};
use crate::metadata::election;
use crate::metadata::image::Image;
use crate::metadata::outcome::{Outcome, Refused};
use crate::metadata::topology::PartitionRegistration;

impl State {
    /// Rule 8: the leader and its epochs must be those that the proposer saw. Otherwise the
    /// partition has changed meanwhile, and the command is refused.
    ///
    /// A leader that is not in the ISR that it proposes resigns, and another member is elected. One
    /// that is degraded or awaits addresses hands over as soon as a better member joins. One that stays
    /// gets a new epoch if it asks for that (rule 18).
    pub(super) fn alter_partition(&mut self, change: &AlterPartition) -> Result<Outcome, Refused> {
        self.registered(change.leader, change.leader_broker_epoch)?;
        self.update_partition(change.partition, |image, min_insync, partition| {
            if partition.leader != Some(change.leader)
                || partition.leader_epoch != change.leader_epoch
            {
                return Err(Refused::FencedLeaderEpoch);
            }
            if partition.partition_epoch != change.partition_epoch {
                return Err(Refused::PartitionEpochChanged);
            }
            let isr: Vec<NodeId> = change.isr.iter().map(|&(node, _)| node).collect();
            let distinct: BTreeSet<NodeId> = isr.iter().copied().collect();
            let all_replicas = isr.iter().all(|member| partition.replicas.contains(member));
            if isr.is_empty() || distinct.len() != isr.len() || !all_replicas {
                return Err(Refused::InvalidIsr);
            }
            if partition.recovery.is_some() && isr != [change.leader] {
                return Err(Refused::LeaderRecovering);
            }
            if partition.pending_reset().is_some() && isr != [change.leader] {
                return Err(Refused::ResetPending);
            }
            if change.isr.iter().any(|&(node, epoch)| {
                image.active_epoch(node) != Some(epoch)
                    || partition.offline.contains(&node)
                    || partition.is_too_damaged_to_join(node)
            }) {
                // The new epoch makes sure that a delayed copy of the command is refused, too. The
                // replica may be eligible by then, but lack records that were acknowledged since.
                partition.partition_epoch = partition.partition_epoch.next();
                return Ok(Err(Refused::IneligibleReplica));
            }
            let resigns = !isr.contains(&change.leader);
            let minimum = partition.minimum_isr(min_insync);
            election::replace_isr(partition, isr, minimum);
            if resigns || image.awaits_addresses(change.leader) || image.is_degraded(change.leader)
            {
                election::elect(partition, minimum, |node| image.candidate(node));
            }
            election::exclude_damaged(partition, minimum, |node| image.candidate(node));
            if change.ends_leader_epoch && partition.leader_epoch == change.leader_epoch {
                partition.leader_epoch = partition.leader_epoch.next();
            }
            Ok(Ok(Outcome::Done))
        })?
    }

    /// Nothing that was proposed in the old epoch can be applied afterwards.
    pub(super) fn renew_leader_epoch(
        &mut self,
        id: TopicPartition,
        leader_epoch: LeaderEpoch,
    ) -> Result<Outcome, Refused> {
        self.update_partition(id, |_, _, partition| {
            if partition.leader.is_none() || partition.leader_epoch != leader_epoch {
                return Err(Refused::FencedLeaderEpoch);
            }
            partition.leader_epoch = leader_epoch.next();
            Ok(Outcome::Done)
        })
    }

    /// A replica that is online again may be elected from the ELR.
    pub(super) fn set_offline_replicas(
        &mut self,
        node: NodeId,
        epoch: BrokerEpoch,
        partitions: Vec<TopicPartition>,
    ) -> Result<Outcome, Refused> {
        self.registered(node, epoch)?;
        let offline: BTreeSet<TopicPartition> = partitions.into_iter().collect();
        self.update_partitions_by_id(
            |partition| partition.replicas.contains(&node),
            |id, image, minimum, partition| {
                let is_offline = offline.contains(&id);
                election::set_offline(partition, node, is_offline, minimum);
                if partition
                    .leader
                    .is_none_or(|leader| leader == node && is_offline)
                {
                    election::elect(partition, minimum, |node| image.candidate(node));
                }
            },
        );
        Ok(Outcome::Done)
    }

    pub(super) fn elect_leaders(
        &mut self,
        kind: ElectionKind,
        partitions: &[TopicPartition],
    ) -> Outcome {
        let elect = |image: &Image, min_insync, partition: &mut PartitionRegistration| {
            let minimum = partition.minimum_isr(min_insync);
            match kind {
                ElectionKind::Preferred => {
                    election::elect_preferred(partition, minimum, |node| image.candidate(node))
                }
                ElectionKind::Unclean => {
                    election::elect_unclean(partition, |node| image.candidate(node))
                }
            }
        };
        Outcome::Partitions(
            partitions
                .iter()
                .map(|&id| self.update_partition(id, elect))
                .collect(),
        )
    }
}
