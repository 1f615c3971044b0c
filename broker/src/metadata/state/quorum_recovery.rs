//! Makes the state from which a survivor continues as the only voter. No command does this, because there
//! is no majority to commit one: the result becomes a snapshot on the stopped survivor.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, NodeId, PartitionEpoch, ProducerId, TopicPartition};
use uuid::Uuid;

use super::State;
use crate::metadata::Capability;
use crate::metadata::membership::{TargetRole, VotingRole};
use crate::metadata::quorum_recovery::{
    GENERATION_ENTRIES, PartitionRisk, QuorumRecovery, generation_at,
};
use crate::metadata::restore::{EpochsExhausted, LEADER_EPOCH_JUMP, PRODUCER_ID_JUMP};
use crate::metadata::timeline::ClaimState;
use crate::metadata::topology::{PartitionRegistration, Reassignment};

/// How far the ids of mirrors and promotions jump.
const MIRROR_ID_JUMP: u64 = 1_000_000;

/// The nodes whose replicas are still there.
struct Survivors {
    /// The only voter.
    first: NodeId,
    all: BTreeSet<NodeId>,
}

impl State {
    /// `survivor` must be a member, and not among the `lost` ones. `id` is random. Returns the partitions that
    /// may lack records, or a leader. After an error the state must not be used.
    pub fn recover_quorum(
        &mut self,
        survivor: NodeId,
        lost: &BTreeSet<NodeId>,
        id: Uuid,
    ) -> Result<Vec<(TopicPartition, PartitionRisk)>, EpochsExhausted> {
        let index = (generation_at(self.image.index) + 1) * GENERATION_ENTRIES;
        self.skip(index);
        self.raise_version_for_recovery();
        let excluded = self.replace_members(survivor, lost);
        let recovery = QuorumRecovery {
            id,
            index,
            excluded,
        };
        let recoveries = self.image.quorum_recoveries.iter().cloned();
        self.image.quorum_recoveries = recoveries.chain([recovery]).collect();

        let has_its_data = |node: &NodeId| {
            let registered = self.image.node(*node).map(|it| it.directory);
            self.image.member(*node).map(|it| it.directory) == registered
        };
        let survivors = Survivors {
            first: survivor,
            all: (self.image.members.keys().copied().filter(has_its_data)).collect(),
        };
        let risks = self.recover_partitions(&survivors)?;
        for node in self.image.nodes.keys().copied().collect::<Vec<_>>() {
            self.update_node(node, |node| node.fenced = true);
        }

        let image = &mut self.image;
        let next_producer_id = image.next_producer_id.get().checked_add(PRODUCER_ID_JUMP);
        image.next_producer_id = ProducerId::new(next_producer_id.ok_or(EpochsExhausted)?);
        (image.stop, image.operator, image.rebuild) = (None, None, None);
        image.degraded.clear();
        // The lost voters may have promoted their topics.
        image.mirrors = image.mirrors.restored();
        image.mirrors.last_id += MIRROR_ID_JUMP;
        if let Some(claim) = &mut image.claim {
            match claim.state {
                ClaimState::Confirmed => claim.state = ClaimState::Inherited,
                // Otherwise the lost voters could confirm the same claim.
                ClaimState::Pending => claim.token = id,
                ClaimState::Inherited | ClaimState::ReadOnly | ClaimState::Diverged => {}
            }
        }
        Ok(risks)
    }

    /// A node of an earlier release would not keep the lost voters out. With this version none can register.
    fn raise_version_for_recovery(&mut self) {
        let version = Capability::QuorumRecovery.since();
        let version = version.max(self.image.cluster_version);
        for node in self.image.nodes.keys().copied().collect::<Vec<_>>() {
            self.update_node(node, |it| {
                it.newest_version = it.newest_version.max(version);
            });
        }
        self.set_cluster_version(version)
            .expect("it is no lower, and all nodes understand it");
    }

    /// The other survivors are learners until the leader promotes those that are meant to vote. Returns the
    /// data directories of the lost nodes.
    fn replace_members(&mut self, survivor: NodeId, lost: &BTreeSet<NodeId>) -> Vec<Uuid> {
        let image = &mut self.image;
        let mut excluded = BTreeSet::new();
        for node in lost {
            excluded.extend(image.members.remove(node).map(|it| it.directory));
            excluded.extend(image.node(*node).map(|it| it.directory));
        }
        let member = image.members.get_mut(&survivor);
        Arc::make_mut(member.expect("the survivor is a member")).target = TargetRole::Voter;
        let staying = image
            .all_members()
            .filter(|it| it.target != TargetRole::Removed);
        let mut roles: Vec<_> = staying.map(|it| (it.node, VotingRole::Learner)).collect();
        roles.push((survivor, VotingRole::Voter));
        image.set_voting_roles(roles);
        excluded.into_iter().collect()
    }

    fn recover_partitions(
        &mut self,
        survivors: &Survivors,
    ) -> Result<Vec<(TopicPartition, PartitionRisk)>, EpochsExhausted> {
        let mut risks = Vec::new();
        for (id, partition) in self.image.partitions() {
            let highest = (partition.leader_epoch.get()).max(partition.partition_epoch.get());
            // There must be room for the cluster's own elections.
            if highest > i32::MAX - 2 * LEADER_EPOCH_JUMP {
                return Err(EpochsExhausted);
            }
            risks.extend(survivors.risk(partition).map(|risk| (id, risk)));
        }
        self.update_partitions(|_| true, |_, _, partition| survivors.take_over(partition));
        Ok(risks)
    }
}

impl Survivors {
    /// The surviving replica that is most likely to have all records.
    fn best_replica(&self, partition: &PartitionRegistration) -> Option<NodeId> {
        let replicas = partition.replicas.iter().copied();
        replicas
            .filter(|it| self.all.contains(it))
            .min_by_key(|it| {
                (
                    !partition.is_eligible(*it),
                    partition.last_leader != Some(*it),
                    !partition.was_filled(*it),
                    *it != self.first,
                )
            })
    }

    fn risk(&self, partition: &PartitionRegistration) -> Option<PartitionRisk> {
        let Some(best) = self.best_replica(partition) else {
            return Some(PartitionRisk::NoReplica);
        };
        if self.all.contains(&self.first) && partition.is_eligible(self.first) {
            None
        } else if partition.is_eligible(best) {
            Some(PartitionRisk::WaitsFor(best))
        } else {
            Some(PartitionRisk::NotInSync(best))
        }
    }

    /// Leaves the partition without a leader. The survivors are elected by the usual rules when they
    /// register.
    fn take_over(&self, partition: &mut PartitionRegistration) {
        let best = self.best_replica(partition);
        (partition.leader, partition.leader_broker_epoch) = (None, None);
        partition.leader_epoch = LeaderEpoch::new(partition.leader_epoch.get() + LEADER_EPOCH_JUMP);
        partition.partition_epoch =
            PartitionEpoch::new(partition.partition_epoch.get() + LEADER_EPOCH_JUMP);
        partition.elr.append(&mut partition.isr);
        let survives = |node: &NodeId| self.all.contains(node);
        let Some(best) = best.filter(|_| !partition.replicas.iter().all(survives)) else {
            return;
        };
        partition.elr.retain(survives);
        partition.offline.retain(survives);
        partition.damaged.retain(|it| survives(&it.node));
        // If no survivor is eligible, this one is elected as after an unclean election.
        (partition.last_leader, partition.lost_leader) = (Some(best), None);
        // The lost replicas count as being added. So the minimum ISR is at most the number of survivors, which
        // can commit all that they have, and each replacement gets the replicas of the node with its id.
        let has_records = |it: &NodeId| partition.was_filled(*it) || partition.is_eligible(*it);
        let replicas = partition.replicas.iter().copied();
        partition.reassignment = Some(Box::new(Reassignment {
            original: replicas.filter(survives).filter(has_records).collect(),
            target: partition.target().to_vec(),
            is_refill: true,
        }));
    }
}
