//! The commands that change the replicated metadata.
//!
//! The rules that comments here cite by their number are those in `docs/internals/replication.md`.

use chronik_base::ids::{
    BrokerEpoch, LeaderEpoch, NodeId, PartitionEpoch, PartitionIndex, TopicId, TopicPartition,
};
use chronik_base::security::acl::{AclBinding, AclBindingFilter};
use chronik_base::security::quota::QuotaAlteration;
use chronik_base::security::scram::{MockSaltKey, ScramAlteration};
use uuid::Uuid;

use super::backup_check::BackupCheck;
use super::damage::Damage;
use super::degradation::Degradation;
use super::endpoints::ListenerEndpoints;
use super::features::FeatureUpdate;
use super::mirror::{MirrorChange, MirrorCommand};
use super::rebalance::RebalanceCommand;
use super::rebuild::RebuildCommand;
use super::remote::{RemoteChange, RemoteCommit};
use super::restore::RestoreCommand;
use super::timeline::{BackupRecord, TimelineCommand};
use super::topology::{ClusterVersion, ConfigResource, Node};

/// A topic to create. The proposer places the replicas; `apply` checks the placement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewTopic {
    /// The topic's name, already validated.
    pub name: String,
    /// A random id, chosen by the proposer.
    pub id: TopicId,
    /// The replicas of each partition.
    pub assignment: Vec<Vec<NodeId>>,
    /// Dynamic settings, already validated.
    pub configs: Vec<(String, String)>,
}

/// The replicas of a restored topic. The controller chooses them; `apply` checks them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicPlacement {
    pub topic: TopicId,
    /// The replicas of each partition.
    pub assignment: Vec<Vec<NodeId>>,
}

/// A new ISR for a partition, proposed by the partition's leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterPartition {
    pub partition: TopicPartition,
    /// The proposer.
    pub leader: NodeId,
    /// The proposer's broker epoch.
    pub leader_broker_epoch: BrokerEpoch,
    /// The leader epoch in which the proposer leads the partition.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the proposer saw.
    pub partition_epoch: PartitionEpoch,
    /// The new ISR. Each member has the broker epoch that it had when it caught up. If the proposer
    /// leaves itself out, another member becomes the leader.
    pub isr: Vec<(NodeId, BrokerEpoch)>,
    /// Whether a new leader epoch begins even if the leader stays (rule 18).
    pub ends_leader_epoch: bool,
}

/// A setting's name and its new value. `None` removes the setting.
pub type ConfigChange = (String, Option<String>);

/// Which replica `ElectLeaders` elects (KIP-460).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ElectionKind {
    /// The preferred leader, which is the first replica, if it is alive and in sync.
    Preferred,
    /// Any replica that is alive, if the partition has no leader. Acknowledged records may be lost
    /// (rule 11).
    Unclean,
}

/// A request to reassign one partition to other replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    pub partition: TopicPartition,
    /// The new replicas, the preferred leader first.
    pub target: Vec<NodeId>,
    /// The partition epoch that the proposer saw. `None` skips the check.
    pub partition_epoch: Option<PartitionEpoch>,
}

/// What a node found in its data directories when it started.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DirectoryReport {
    /// The ids of the directories that work.
    pub online: Vec<Uuid>,
    /// The replicas in directories that don't. Their logs may come back.
    pub offline: Vec<TopicPartition>,
    /// The replicas whose directory was replaced or removed, each with the id of that directory.
    pub lost: Vec<(TopicPartition, Uuid)>,
}

/// A change of the metadata. Proposed on any node, ordered by Raft, and applied by every node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Registers a node, or replaces its registration. Returns the new broker epoch.
    RegisterNode {
        /// The node. `apply` sets its `epoch`, `fenced` and `stopping`.
        node: Node,
        /// Whether the node's logs may lack acknowledged records, because it acknowledged before it
        /// flushed (`chronik.durability=os`) and then stopped uncleanly.
        acked_may_be_lost: bool,
    },
    /// `RegisterNode` for a node that has, or had, several data directories. It is one command, so
    /// that no replica is elected before its state is known.
    RegisterWithDirectories {
        node: Node,
        acked_may_be_lost: bool,
        directories: DirectoryReport,
    },
    /// Replaces the list of a node's replicas whose data directory has failed or stalled. They leave
    /// the ISRs, and are not elected.
    SetOfflineReplicas {
        node: NodeId,
        /// The node's registration. An older registration is refused.
        epoch: BrokerEpoch,
        partitions: Vec<TopicPartition>,
    },
    /// Begins a new leader epoch with the same leader, which has reopened its replica (rule 14).
    RenewLeaderEpoch {
        partition: TopicPartition,
        /// The epoch to end. The command is refused in any other.
        leader_epoch: LeaderEpoch,
    },
    /// Replaces what is known of the damage of some of a node's replicas (rule 21). Returns a result for
    /// each partition.
    ReportDamage {
        node: NodeId,
        /// The node's registration. An older registration is refused.
        epoch: BrokerEpoch,
        replicas: Vec<(TopicPartition, Damage)>,
    },
    /// Elects a replica that has records which the leader lacks. The leader has not served in its epoch,
    /// and leaves the ISR and the ELR (rule 23).
    HandOver {
        partition: TopicPartition,
        /// The epoch to end. The command is refused in any other.
        leader_epoch: LeaderEpoch,
        to: NodeId,
        /// The registration of `to` in which it had those records.
        to_epoch: BrokerEpoch,
    },
    /// Allows the damaged replicas of a partition to give up the records that no replica has. The epoch
    /// is that of the damage that the administrator saw. `None` skips the check.
    AcceptLoss(TopicPartition, Option<PartitionEpoch>),
    /// Fences a node that is considered dead. It leaves all ISRs, and leads nothing until it is
    /// unfenced or registers again.
    FenceNode {
        node: NodeId,
        /// The registration to fence. A newer registration is not fenced.
        epoch: BrokerEpoch,
    },
    /// Unfences a node whose heartbeats have returned. The node keeps its broker epoch.
    UnfenceNode {
        node: NodeId,
        /// The registration to unfence. Another registration stays fenced.
        epoch: BrokerEpoch,
    },
    /// Marks a node as degraded. It hands over its partitions, and leaves each ISR that can spare it. Except
    /// for maintenance, this is refused unless a healthy majority remains.
    DegradeNode {
        node: NodeId,
        cause: Degradation,
    },
    /// Removes that mark, if there is one.
    EndDegradation {
        node: NodeId,
        /// Whether an administrator asks for it. Otherwise a node stays in maintenance.
        is_manual: bool,
    },
    /// Removes a node's registration and drain, and removes the node from all ISRs. Replicas stay
    /// assigned to it. Refused while the node is the only possible leader of a partition.
    UnregisterNode {
        node: NodeId,
        /// Refuses the command also if the node is not fenced or has any replica.
        only_if_empty: bool,
    },
    /// Announces that a node is about to stop, whatever the consequences. Its partitions get other
    /// leaders where possible.
    BeginStop {
        node: NodeId,
        epoch: BrokerEpoch,
    },
    /// Asks for permission to stop a node, for an operator that can wait. Granted only if the stop
    /// is safe (`is_safe_to_stop`), and to one node at a time.
    PrepareStop {
        node: NodeId,
        epoch: BrokerEpoch,
    },
    /// Revokes `BeginStop` or `PrepareStop`, because the node did not stop in time.
    EndStop {
        node: NodeId,
        /// The node's registration. A newer registration has already ended the stop.
        epoch: BrokerEpoch,
        /// The Raft index of the image that the proposer saw. A newer grant is not revoked. `None`
        /// in commands from older nodes.
        as_of: Option<u64>,
    },
    CreateTopic(NewTopic),
    /// Creates a topic that gets replicas on the nodes that join, until it has the default number.
    CreateNarrowTopic(NewTopic),
    /// Deletes a topic and its settings.
    DeleteTopic(TopicId),
    /// Adds partitions to a topic.
    CreatePartitions {
        topic: TopicId,
        /// How many partitions the proposer saw. The command is refused if the number has changed.
        existing: PartitionIndex,
        /// The replicas of each new partition.
        assignment: Vec<Vec<NodeId>>,
    },
    /// Changes an ISR. With this command a leader can also resign: it leaves itself out of the new
    /// ISR. It does so if it can't open the partition's log, because its disk is full.
    AlterPartition(AlterPartition),
    /// Elects leaders. Returns a result for each partition.
    ElectLeaders {
        kind: ElectionKind,
        partitions: Vec<TopicPartition>,
    },
    /// Starts reassigning partitions, or changes the target of reassignments in progress. Returns a
    /// result for each partition.
    BeginReassignment(Vec<Move>),
    /// Completes a reassignment whose added replicas are in sync (rule 15).
    CompleteReassignment {
        partition: TopicPartition,
        /// The partition epoch that the proposer saw.
        partition_epoch: PartitionEpoch,
    },
    /// Cancels reassignments and restores the original replicas. Returns a result for each
    /// partition.
    CancelReassignment(Vec<TopicPartition>),
    /// Starts to drain a node: its replicas move to other nodes, and it gets no new ones.
    BeginDrain(NodeId),
    /// Ends a drain and cancels the reassignments that move replicas away from the node.
    CancelDrain(NodeId),
    /// Begins, advances or cancels a rebalance.
    Rebalance(RebalanceCommand),
    /// Begins, advances or ends the rebuild of an absent node.
    Rebuild(RebuildCommand),
    /// Changes what is known about partitions' logs in the object store. Returns a result for each
    /// partition.
    CommitRemoteLogs(Vec<RemoteCommit>),
    /// Notes a backup that is in the store, so that every node can show it.
    RecordBackup(BackupRecord),
    /// Replaces the result of the last check of the backups.
    RecordBackupCheck(BackupCheck),
    /// Changes the cluster's claim to its prefix in the object store.
    Timeline(TimelineCommand),
    /// Gives topics of a restored cluster their replicas and leaders.
    PlaceRestoredTopics(Vec<TopicPlacement>),
    /// Restores a single topic, lets a restore skip lost objects, or undoes the takeover of the prefix.
    Restore(RestoreCommand),
    /// Changes a mirror, its partitions, or the write fence of a source.
    Mirror(MirrorCommand),
    /// Sets and removes dynamic settings. Either all changes apply or none.
    SetConfigs {
        resource: ConfigResource,
        changes: Vec<ConfigChange>,
    },
    /// Allocates a block of producer ids to a node.
    AllocateProducerIds {
        node: NodeId,
        /// The node's registration. An older registration is refused.
        epoch: BrokerEpoch,
        /// How many ids are left out before the block, unless the ids are low.
        skipped: u32,
    },
    /// Notes that the schema registry may have given out all ids up to this one.
    ReserveSchemaIds(i32),
    /// Publishes how many replicas a node can hold.
    SetReplicaLimit {
        node: NodeId,
        max: u32,
    },
    /// Changes the rack of a running node. No replica moves.
    SetRack {
        node: NodeId,
        /// The node's registration. An older registration is refused.
        epoch: BrokerEpoch,
        rack: Option<String>,
    },
    /// Gives the operator lease to `holder`. Returns the lease's epoch.
    AcquireOperatorLease {
        /// The holder's name, for display only.
        holder: String,
    },
    /// Raises the cluster version.
    SetClusterVersion(ClusterVersion),
    /// Changes feature levels. Either all updates apply or none.
    UpdateFeatures(Vec<FeatureUpdate>),
    /// Replaces the addresses of a node's named listeners.
    SetEndpoints {
        node: NodeId,
        /// The node's registration. An older registration is refused.
        epoch: BrokerEpoch,
        endpoints: ListenerEndpoints,
        /// Whether the node has further listeners, whose addresses it does not know yet.
        awaits_addresses: bool,
    },
    /// Deletes the ACLs that fit a filter, then creates ACLs. No image shows the state in between.
    /// Returns the deleted ACLs.
    AlterAcls {
        delete: Vec<AclBindingFilter>,
        /// Already validated. One that exists changes nothing.
        create: Vec<AclBinding>,
    },
    /// Sets and deletes SCRAM credentials. Returns a result for each alteration.
    AlterScramCredentials {
        /// Already validated.
        alterations: Vec<ScramAlteration>,
        /// A random key, chosen by the proposer. It is stored with the first credential.
        mock_salt_key: MockSaltKey,
    },
    /// Sets and removes client quotas, which are already validated.
    AlterClientQuotas(Vec<QuotaAlteration>),
    /// Limits how many bytes per second each node sends to replicas that reassignments add. `None`
    /// removes the limit.
    SetThrottle(Option<u64>),
    /// Executes a command only if the proposer holds the current operator lease.
    UnderLease {
        /// The epoch of the proposer's lease.
        epoch: u64,
        /// Any command except another `UnderLease`.
        command: Box<Command>,
    },
    /// Admits a node to the Raft group, or updates the address of a member. Refused while the node
    /// is a member with another data directory.
    AdmitMember {
        node: NodeId,
        /// The id of the node's data directory.
        directory: Uuid,
        /// The address for its peers, `host:port`.
        address: String,
        /// Whether a new member becomes a voter once it has caught up. A known member keeps its
        /// role.
        vote: bool,
    },
    /// Makes a learner a voter once it has caught up, or makes a voter a learner.
    SetMemberVote {
        node: NodeId,
        /// The id of the member's data directory. A member with another data directory is not
        /// changed.
        directory: Uuid,
        /// Whether the member is to be a voter.
        vote: bool,
    },
    /// Removes a node from the Raft group.
    RemoveMember {
        node: NodeId,
        /// The id of the member's data directory. A member with another data directory is not
        /// removed.
        directory: Uuid,
    },
}

impl Command {
    /// The first cluster version that allows this command. Nodes of older versions can't decode it.
    pub fn since(&self) -> ClusterVersion {
        match self {
            Self::UnderLease { command, .. } => command.since(),
            Self::Mirror(command) if command.needs_protection() => ClusterVersion::SAFE_DEFAULTS,
            Self::RecordBackupCheck(_)
            | Self::AllocateProducerIds { skipped: 1.., .. }
            | Self::Restore(_)
            | Self::ReportDamage { .. }
            | Self::HandOver { .. }
            | Self::AcceptLoss(..)
            | Self::Mirror(MirrorCommand::Change {
                change:
                    MirrorChange::BeginPromotion {
                        accepts_loss: true, ..
                    },
                ..
            }) => ClusterVersion::INTEGRITY,
            Self::ReserveSchemaIds(_)
            | Self::SetReplicaLimit { .. }
            | Self::SetRack { .. }
            | Self::Rebuild(_)
            | Self::DegradeNode { .. }
            | Self::EndDegradation { .. } => ClusterVersion::SELF_HEALING,
            Self::CreateNarrowTopic(_) => ClusterVersion::SAFE_DEFAULTS,
            Self::UpdateFeatures(_) => ClusterVersion::COORDINATORS,
            Self::CommitRemoteLogs(commits) if commits.iter().any(RemoteCommit::names_pack) => {
                ClusterVersion::INTEGRITY
            }
            Self::SetEndpoints {
                awaits_addresses: true,
                ..
            }
            | Self::AlterPartition(AlterPartition {
                ends_leader_epoch: true,
                ..
            })
            | Self::RegisterWithDirectories { .. }
            | Self::SetOfflineReplicas { .. }
            | Self::Rebalance(_)
            | Self::CommitRemoteLogs(_)
            | Self::RecordBackup(_)
            | Self::Timeline(_)
            | Self::PlaceRestoredTopics(_)
            | Self::Mirror(_)
            | Self::RenewLeaderEpoch { .. } => ClusterVersion::OPERATIONS,
            Self::SetEndpoints { .. }
            | Self::AlterAcls { .. }
            | Self::AlterScramCredentials { .. }
            | Self::AlterClientQuotas(_) => ClusterVersion::SECURITY,
            // No wildcard: a new command that passed for an old one would stop the nodes of earlier releases.
            Self::RegisterNode { .. }
            | Self::FenceNode { .. }
            | Self::UnfenceNode { .. }
            | Self::UnregisterNode { .. }
            | Self::BeginStop { .. }
            | Self::PrepareStop { .. }
            | Self::EndStop { .. }
            | Self::CreatePartitions { .. }
            | Self::CompleteReassignment { .. }
            | Self::SetConfigs { .. }
            | Self::AllocateProducerIds { .. }
            | Self::AcquireOperatorLease { .. }
            | Self::AdmitMember { .. }
            | Self::SetMemberVote { .. }
            | Self::RemoveMember { .. }
            | Self::ElectLeaders { .. }
            | Self::CreateTopic(_)
            | Self::DeleteTopic(_)
            | Self::AlterPartition(_)
            | Self::BeginReassignment(_)
            | Self::CancelReassignment(_)
            | Self::BeginDrain(_)
            | Self::CancelDrain(_)
            | Self::SetClusterVersion(_)
            | Self::SetThrottle(_) => ClusterVersion::FIRST,
        }
    }

    /// Whether the command leaves `Image::revision` as it is.
    pub(super) fn keeps_revision(&self) -> bool {
        match self {
            Self::CommitRemoteLogs(commits) => commits.iter().all(|commit| {
                matches!(
                    commit.change,
                    RemoteChange::Upload { .. } | RemoteChange::LogStart(_)
                )
            }),
            Self::RecordBackup(_) | Self::RecordBackupCheck(_) => true,
            _ => false,
        }
    }
}
