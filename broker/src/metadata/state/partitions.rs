//! Commands that change the ISR and elect leaders.

use std::collections::BTreeSet;

use chronik_base::ids::{NodeId, TopicPartition};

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
    /// that awaits addresses hands over as soon as a member has all of its own. One that stays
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
            if change
                .isr
                .iter()
                .any(|&(node, epoch)| image.active_epoch(node) != Some(epoch))
            {
                // The new epoch makes sure that a delayed copy of the command is refused, too. The
                // replica may be eligible by then, but lack records that were acknowledged since.
                partition.partition_epoch = partition.partition_epoch.next();
                return Ok(Err(Refused::IneligibleReplica));
            }
            let resigns = !isr.contains(&change.leader);
            let minimum = partition.minimum_isr(min_insync);
            election::replace_isr(partition, isr, minimum);
            if resigns || image.awaits_addresses(change.leader) {
                election::elect(partition, minimum, |node| image.candidate(node));
            }
            if change.ends_leader_epoch && partition.leader_epoch == change.leader_epoch {
                partition.leader_epoch = partition.leader_epoch.next();
            }
            Ok(Ok(Outcome::Done))
        })?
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
