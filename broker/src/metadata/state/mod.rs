//! The replicated state machine. `apply` executes one command at one Raft index.
//!
//! It is pure (no I/O, clock or randomness), deterministic (the same log gives the same state on
//! every node) and total (a command that can't be executed is refused and changes nothing). A
//! command carries its preconditions. They are checked here and not when a request arrives, because
//! the state may change in between.
//!
//! This file dispatches the commands and has the functions that they share. Each group of commands
//! has its own file. The rules that comments cite by their number are those in
//! `docs/internals/replication.md`.

use std::sync::Arc;

use chronik_base::ids::{BrokerEpoch, NodeId, TopicPartition};

use super::capability::Capability;
use super::command::{Command, DirectoryReport};
use super::image::Image;
use super::membership::VotingRole;
use super::outcome::{Outcome, Refused};
use super::replication::MinInsync;
use super::topology::{Node, PartitionRegistration, Topic};

mod cluster;
mod damage;
mod degradation;
mod drain;
mod mirror;
mod nodes;
mod partitions;
mod quorum_recovery;
mod reassignment;
mod rebalance;
mod rebuild;
mod remote;
mod restore;
mod security;
mod stop;
mod topics;
mod widening;

pub use cluster::PRODUCER_ID_BLOCK;
pub(super) use reassignment::{can_complete_reassignment, can_roll_back};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct State {
    image: Image,
}

impl State {
    /// Starts from an empty image or from a snapshot's.
    pub fn new(image: Image) -> Self {
        Self { image }
    }

    /// The current image. This is cheap, because images share their data.
    pub fn image(&self) -> Arc<Image> {
        Arc::new(self.image.clone())
    }

    /// The Raft index of the last applied command.
    pub fn index(&self) -> u64 {
        self.image.index
    }

    /// Advances to `index` without a command, for the entries that Raft itself adds to the log.
    pub fn skip(&mut self, index: u64) {
        assert!(
            index > self.image.index,
            "entries are applied once, in order: {index} after {}",
            self.image.index
        );
        self.image.index = index;
        self.image.since_revision = 0;
    }

    /// Stores the voters and learners of Raft's configuration, as of the last applied entry.
    pub fn set_voting_roles(
        &mut self,
        voting_roles: impl IntoIterator<Item = (NodeId, VotingRole)>,
    ) {
        self.image.set_voting_roles(voting_roles);
    }

    /// Applies the command of the log entry at `index`.
    pub fn apply(&mut self, index: u64, command: Command) -> Outcome {
        let revision = self.image.revision();
        self.skip(index);
        if command.keeps_revision() && self.image.allows(&command) {
            self.image.since_revision = index - revision;
        }
        self.execute(command)
            .unwrap_or_else(|why| Outcome::Refused { why, index })
    }

    fn execute(&mut self, command: Command) -> Result<Outcome, Refused> {
        if !self.image.allows(&command) {
            return Err(Refused::ClusterVersionTooOld);
        }
        self.image.check_room_for_entries(&command)?;
        match command {
            Command::RegisterNode {
                node,
                acked_may_be_lost,
            } => self.register_node(node, acked_may_be_lost, DirectoryReport::default()),
            Command::RegisterWithDirectories {
                node,
                acked_may_be_lost,
                directories,
            } => self.register_node(node, acked_may_be_lost, directories),
            Command::SetOfflineReplicas {
                node,
                epoch,
                partitions,
            } => self.set_offline_replicas(node, epoch, partitions),
            Command::RenewLeaderEpoch {
                partition,
                leader_epoch,
            } => self.renew_leader_epoch(partition, leader_epoch),
            Command::ReportDamage {
                node,
                epoch,
                replicas,
            } => self.report_damage(node, epoch, replicas),
            Command::HandOver {
                partition,
                leader_epoch,
                to,
                to_epoch,
            } => self.hand_over(partition, leader_epoch, (to, to_epoch)),
            Command::AcceptLoss(partition, epoch) => self.accept_loss(partition, epoch),
            Command::FenceNode { node, epoch } => self.fence_node(node, epoch),
            Command::UnfenceNode { node, epoch } => self.unfence_node(node, epoch),
            Command::DegradeNode { node, cause } => self.degrade_node(node, cause),
            Command::EndDegradation { node, is_manual } => self.end_degradation(node, is_manual),
            Command::UnregisterNode {
                node,
                only_if_empty,
            } => self.unregister_node(node, only_if_empty),
            Command::BeginStop { node, epoch } => self.begin_stop(node, epoch),
            Command::PrepareStop { node, epoch } => self.prepare_stop(node, epoch),
            Command::EndStop { node, epoch, as_of } => self.end_stop(node, epoch, as_of),
            Command::CreateTopic(topic) => self.create_topic(topic),
            Command::CreateNarrowTopic(topic) => self.create_narrow_topic(topic),
            Command::DeleteTopic(id) => {
                self.check_mirror_allows_deletion(id)?;
                self.image.check_not_protected(id)?;
                self.delete_topic(id)
            }
            Command::CreatePartitions {
                topic,
                existing,
                assignment,
            } => {
                if self.image.is_mirror_topic(topic) {
                    return Err(Refused::MirrorTopic);
                }
                self.create_partitions(topic, existing, &assignment)
            }
            Command::SetConfigs { resource, changes } => {
                self.check_mirror_allows_changes(&resource, &changes)?;
                self.set_configs(resource, changes)
            }
            Command::AlterPartition(change) => self.alter_partition(&change),
            Command::ElectLeaders { kind, partitions } => Ok(self.elect_leaders(kind, &partitions)),
            Command::BeginReassignment(moves) => Ok(self.begin_reassignments(moves)),
            Command::CompleteReassignment {
                partition,
                partition_epoch,
            } => self.complete_reassignment(partition, partition_epoch),
            Command::CancelReassignment(partitions) => Ok(self.cancel_reassignments(&partitions)),
            Command::BeginDrain(node) => self.begin_drain(node),
            Command::CancelDrain(node) => self.cancel_drain(node),
            Command::Rebalance(command) => self.change_rebalance(command),
            Command::Rebuild(command) => self.change_rebuild(command),
            Command::CommitRemoteLogs(commits) => Ok(self.commit_remote_logs(&commits)),
            Command::RecordBackup(backup) => self.record_backup(backup),
            Command::RecordBackupCheck(check) => self.record_backup_check(check),
            Command::Timeline(command) => self.change_timeline(command),
            Command::PlaceRestoredTopics(topics) => self.place_restored_topics(&topics),
            Command::Restore(command) => self.execute_for_restores(command),
            Command::Mirror(command) => self.execute_for_mirrors(command),
            Command::AllocateProducerIds {
                node,
                epoch,
                skipped,
            } => self.allocate_producer_ids(node, epoch, skipped),
            Command::SetReplicaLimit { node, max } => self.set_replica_limit(node, max),
            Command::SetRack { node, epoch, rack } => self.set_rack(node, epoch, rack),
            Command::ReserveSchemaIds(highest) => Ok(self.reserve_schema_ids(highest)),
            Command::AcquireOperatorLease { holder } => Ok(self.acquire_operator_lease(holder)),
            Command::SetClusterVersion(version) => self.set_cluster_version(version),
            Command::UpdateFeatures(updates) => self.update_features(&updates),
            Command::SetEndpoints {
                node,
                epoch,
                endpoints,
                awaits_addresses,
            } => self.set_endpoints(node, epoch, endpoints, awaits_addresses),
            Command::AlterAcls { delete, create } => Ok(self.alter_acls(&delete, create)),
            Command::AlterScramCredentials {
                alterations,
                mock_salt_key,
            } => Ok(self.alter_scram_credentials(alterations, mock_salt_key)),
            Command::AlterClientQuotas(alterations) => Ok(self.alter_client_quotas(alterations)),
            Command::SetThrottle(bytes_per_second) => {
                self.image.throttle = bytes_per_second;
                Ok(Outcome::Done)
            }
            Command::AdmitMember {
                node,
                directory,
                address,
                vote,
            } => self.image.admit_member(node, directory, address, vote),
            Command::SetMemberVote {
                node,
                directory,
                vote,
            } => self.image.set_member_vote(node, directory, vote),
            Command::RemoveMember { node, directory } => self.image.remove_member(node, directory),
            Command::UnderLease { epoch, command } => self.execute_under_lease(epoch, *command),
        }
    }

    /// The node, if `epoch` is its current broker epoch.
    fn registered(&self, id: NodeId, epoch: BrokerEpoch) -> Result<&Node, Refused> {
        let node = self.image.node(id).ok_or(Refused::UnknownNode)?;
        if node.epoch == epoch {
            Ok(node)
        } else {
            Err(Refused::StaleBrokerEpoch)
        }
    }

    /// Changes a node's registration.
    fn update_node(&mut self, id: NodeId, update: impl FnOnce(&mut Node)) {
        if let Some(node) = self.image.nodes.get_mut(&id) {
            update(Arc::make_mut(node));
        }
    }

    fn insert_topic(&mut self, topic: Topic) {
        let topic = Arc::new(topic);
        self.image
            .topics_by_name
            .insert(Arc::clone(&topic.name), Arc::clone(&topic));
        self.image.topics_by_id.insert(topic.id, topic);
    }

    /// Removes from a changed registration what does not apply to it.
    fn remove_needless_marks(&self, id: TopicPartition, partition: &mut PartitionRegistration) {
        // Nodes of all releases must come to the same state.
        if !self.image.supports(Capability::DamageReports) {
            partition.unclean_epoch = None;
        }
        let replicas = &partition.replicas;
        partition.damaged.retain(|it| replicas.contains(&it.node));
        // A new leader has nothing to recover from if the partition has no remote log. Nor can it get
        // one from an earlier leader.
        partition.recovery = partition
            .recovery
            .filter(|_| self.image.remote_log(&id).is_some());
    }

    /// Calls `update` for each partition that `concerns` selects, and increments the partition
    /// epoch of those that it changed. `update` also gets the image and the partition's minimum ISR.
    /// `concerns` is called for every partition, so it should be cheap.
    fn update_partitions(
        &mut self,
        concerns: impl Fn(&PartitionRegistration) -> bool,
        update: impl Fn(&Image, usize, &mut PartitionRegistration),
    ) {
        self.update_partitions_by_id(concerns, |_, image, minimum, partition| {
            update(image, minimum, partition);
        });
    }

    /// Like `update_partitions`, but `update` also gets the partition's id.
    fn update_partitions_by_id(
        &mut self,
        concerns: impl Fn(&PartitionRegistration) -> bool,
        update: impl Fn(TopicPartition, &Image, usize, &mut PartitionRegistration),
    ) {
        let mut changed = Vec::new();
        for topic in self.image.topics_by_id.values() {
            let mut updated: Option<Topic> = None;
            for (id, before) in topic.indexed().filter(|(_, partition)| concerns(partition)) {
                let mut after = PartitionRegistration::clone(before);
                update(
                    id,
                    &self.image,
                    self.image.minimum_isr(topic, before),
                    &mut after,
                );
                self.remove_needless_marks(id, &mut after);
                if after != **before {
                    after.partition_epoch = after.partition_epoch.next();
                    updated
                        .get_or_insert_with(|| Topic::clone(topic))
                        .partitions
                        .replace(id.partition.get() as usize, after);
                }
            }
            changed.extend(updated);
        }
        for topic in changed {
            self.insert_topic(topic);
        }
    }

    /// Calls `update` for one partition, and increments its partition epoch if that changed it.
    /// `update` also gets the image and the topic's `min.insync.replicas`. From these it can compute
    /// the minimum ISR after its change.
    fn update_partition<T>(
        &mut self,
        id: TopicPartition,
        update: impl FnOnce(&Image, MinInsync, &mut PartitionRegistration) -> Result<T, Refused>,
    ) -> Result<T, Refused> {
        let topic = self
            .image
            .topics_by_id
            .get(&id.topic)
            .ok_or(Refused::UnknownTopic)?;
        let index = id.partition.get() as usize;
        let before = topic
            .partitions
            .get(index)
            .ok_or(Refused::UnknownPartition)?;
        let mut after = PartitionRegistration::clone(before);
        let done = update(
            &self.image,
            self.image.min_insync_replicas(&topic.name),
            &mut after,
        )?;
        self.remove_needless_marks(id, &mut after);
        if after != **before {
            after.partition_epoch = before.partition_epoch.next();
            let mut topic = Topic::clone(topic);
            topic.partitions.replace(index, after);
            self.insert_topic(topic);
        }
        Ok(done)
    }
}
