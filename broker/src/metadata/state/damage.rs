//! Commands about damaged replicas (rules 21 to 24).

use chronik_base::ids::{BrokerEpoch, LeaderEpoch, NodeId, PartitionEpoch, TopicPartition};

use super::State;
use crate::metadata::damage::{Damage, DamagedReplica};
use crate::metadata::election;
use crate::metadata::outcome::{Outcome, Refused};

impl State {
    pub(super) fn report_damage(
        &mut self,
        node: NodeId,
        epoch: BrokerEpoch,
        replicas: Vec<(TopicPartition, Damage)>,
    ) -> Result<Outcome, Refused> {
        self.registered(node, epoch)?;
        let report = |(id, damage): (TopicPartition, Damage)| {
            self.update_partition(id, |image, min_insync, partition| {
                if !partition.replicas.contains(&node) {
                    return Err(Refused::IneligibleReplica);
                }
                let before = partition.damaged_replica(node);
                let is_loss_accepted =
                    before.is_some_and(|it| it.is_loss_accepted && damage.is_within(&it.damage));
                let is_new_conflict = damage.conflict.is_some()
                    && before.is_none_or(|it| it.damage.conflict.is_none());
                partition.damaged.retain(|it| it.node != node);
                if !damage.is_none() {
                    let at = partition.damaged.partition_point(|it| it.node < node);
                    let replica = DamagedReplica {
                        node,
                        damage,
                        is_loss_accepted,
                    };
                    partition.damaged.insert(at, replica);
                }
                let (minimum, leader_epoch) =
                    (partition.minimum_isr(min_insync), partition.leader_epoch);
                election::exclude_damaged(partition, minimum, |node| image.candidate(node));
                // In a new epoch the leader compares its log with the others first.
                if is_new_conflict && partition.leader.is_some() {
                    partition.leader_epoch = partition.leader_epoch.max(leader_epoch.next());
                }
                Ok(())
            })
        };
        Ok(Outcome::Partitions(
            replicas.into_iter().map(report).collect(),
        ))
    }

    pub(super) fn hand_over(
        &mut self,
        id: TopicPartition,
        leader_epoch: LeaderEpoch,
        (to, to_epoch): (NodeId, BrokerEpoch),
    ) -> Result<Outcome, Refused> {
        self.update_partition(id, |image, min_insync, partition| {
            if partition.leader.is_none() || partition.leader_epoch != leader_epoch {
                return Err(Refused::FencedLeaderEpoch);
            }
            if partition.recovery.is_some() {
                return Err(Refused::LeaderRecovering);
            }
            if partition.pending_reset().is_some() {
                return Err(Refused::ResetPending);
            }
            if image.active_epoch(to) != Some(to_epoch)
                || partition.leader == Some(to)
                || !partition.replicas.contains(&to)
                || partition.offline.contains(&to)
            {
                return Err(Refused::IneligibleReplica);
            }
            let minimum = partition.minimum_isr(min_insync);
            election::hand_over(partition, (to, to_epoch), minimum);
            election::exclude_damaged(partition, minimum, |node| image.candidate(node));
            Ok(Outcome::Done)
        })
    }

    pub(super) fn accept_loss(
        &mut self,
        id: TopicPartition,
        seen: Option<PartitionEpoch>,
    ) -> Result<Outcome, Refused> {
        self.update_partition(id, |_, _, partition| {
            if seen.is_some_and(|seen| seen != partition.partition_epoch) {
                return Err(Refused::PartitionEpochChanged);
            }
            if partition.damaged.is_empty() {
                return Err(Refused::NotDamaged);
            }
            for replica in &mut partition.damaged {
                replica.is_loss_accepted = true;
            }
            if partition.has_conflict()
                || partition
                    .leader
                    .is_some_and(|it| partition.may_lack_end(it))
            {
                // As after an unclean election, the leader's log counts.
                partition.leader_epoch = partition.leader_epoch.next();
                partition.unclean_epoch = Some(partition.leader_epoch);
            }
            Ok(Outcome::Done)
        })
    }

    /// Earlier cluster versions have no record of unclean elections. A replica outside the ISR may have
    /// missed one, and must be allowed to truncate its log.
    pub(super) fn assume_unclean_elections(&mut self) {
        self.update_partitions(
            |partition| partition.isr.len() < partition.replicas.len(),
            |_, _, partition| partition.unclean_epoch = Some(partition.leader_epoch),
        );
    }
}
