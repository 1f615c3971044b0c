//! The results of commands.

use chronik_base::ids::{BrokerEpoch, NodeId, ProducerId};
use chronik_base::security::acl::AclBinding;

use super::mirror::InvalidMirror;

/// The result of applying a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The command was applied, or had nothing to change.
    Done,
    /// `RegisterNode`: the new broker epoch.
    Registered(BrokerEpoch),
    /// `AllocateProducerIds`: the allocated block.
    ProducerIds {
        /// The first id of the block.
        first: ProducerId,
        /// The number of ids.
        count: u32,
    },
    /// A command on several partitions: a result for each, in the command's order.
    Partitions(Vec<Result<(), Refused>>),
    /// `AlterAcls`: the deleted ACLs of each filter, in the command's order.
    DeletedAcls(Vec<Vec<AclBinding>>),
    /// `AlterScramCredentials`, `SyncSecurity`: a result for each alteration, in the command's order.
    Alterations(Vec<Result<(), Refused>>),
    /// `AcquireOperatorLease`: the epoch of the lease.
    Leased(u64),
    /// The command was refused and changed nothing.
    Refused {
        why: Refused,
        /// The Raft index of the refused command. Only an image with at least this index shows the
        /// reason (rule 6 in `docs/internals/replication.md`).
        index: u64,
    },
}

impl Outcome {
    /// The reason, if the command was refused.
    pub fn refused(&self) -> Option<Refused> {
        if let Self::Refused { why, .. } = self {
            Some(*why)
        } else {
            None
        }
    }
}

/// The reason for which `apply` refused a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The topic's name or id is in use.
    #[error("the topic exists already")]
    TopicExists,
    #[error("the topic does not exist")]
    UnknownTopic,
    #[error("the partition does not exist")]
    UnknownPartition,
    /// The proposer saw another number of partitions.
    #[error("the number of partitions has changed")]
    PartitionCountChanged,
    /// There are no partitions, or a partition has no replicas, a duplicate replica, an
    /// unregistered node, or no replica that is alive.
    #[error("the replica assignment is invalid")]
    InvalidAssignment,
    #[error("node {node} would hold {replicas} replicas, and its chronik.max.replicas is {max}")]
    TooManyReplicas {
        node: NodeId,
        replicas: u64,
        max: u32,
    },
    #[error(
        "the cluster can have {max} partitions, because node {node} holds the metadata of all; that follows its chronik.max.replicas"
    )]
    TooManyPartitions { node: NodeId, max: u64 },
    #[error(
        "the cluster can have {max} ACLs, credentials, quotas and settings of groups together, because node {node} holds all; that follows its chronik.max.replicas"
    )]
    TooManyEntries { node: NodeId, max: u64 },
    #[error("the node is not registered")]
    UnknownNode,
    /// The command names an older registration of the node.
    #[error("the broker epoch is stale")]
    StaleBrokerEpoch,
    /// Another process runs with this node id.
    #[error("the node id is in use by another data directory")]
    NodeIdInUse,
    /// `AlterPartition`: the proposer is not the leader, or names another leader epoch.
    #[error("the leader epoch is fenced")]
    FencedLeaderEpoch,
    /// `AlterPartition`: the partition has changed since the proposer read it.
    #[error("the partition epoch has changed")]
    PartitionEpochChanged,
    /// `AlterPartition`: the new ISR is empty, has a duplicate, or has a node that is not a
    /// replica.
    #[error("the in-sync replicas are invalid")]
    InvalidIsr,
    /// `AlterPartition`: a member of the new ISR is fenced, or has registered again since it caught
    /// up. The partition epoch is incremented all the same.
    #[error("a replica is not eligible for the in-sync replicas")]
    IneligibleReplica,
    #[error("the user has no such credential")]
    UnknownCredential,
    #[error("no producer ids are left")]
    ProducerIdsExhausted,
    /// The command needs a newer cluster version.
    #[error("the cluster's version does not allow this yet")]
    ClusterVersionTooOld,
    /// A node does not understand the requested cluster version, or the version is older than the
    /// current one.
    #[error(
        "a node of the cluster does not understand that version, or it is older than the current one"
    )]
    UnsupportedClusterVersion,
    #[error("the feature has no such level")]
    UnsupportedFeatureLevel,
    #[error("an upgrade can't lower the level of a feature, and a downgrade can't raise it")]
    WrongUpgradeType,
    /// Another operator has acquired the lease.
    #[error("the operator lease is stale: another operator has taken over")]
    StaleOperatorLease,
    /// Another node holds the stop grant.
    #[error("another node is stopping")]
    AnotherStop,
    /// `EndStop`: the node's stop was granted again after the proposer read the image.
    #[error("the node's stop was granted again")]
    NewerGrant,
    /// The stop would leave partitions below their minimum ISR, or the metadata without a quorum.
    #[error(
        "the node can't stop now: partitions, or the metadata quorum, would become unavailable"
    )]
    UnsafeStop,
    /// The command needs a fenced node.
    #[error("the node is alive")]
    NodeAlive,
    /// `UnregisterNode`: the node is the only possible leader of a partition. Or the command needs a
    /// node without replicas.
    #[error("the node holds replicas")]
    NodeNotEmpty,
    /// Without the node, a topic would have more replicas than there are nodes.
    #[error("too few nodes would be left for a topic's replicas")]
    TooFewNodes,
    #[error("without the node, at most half of the nodes would be healthy")]
    NoHealthyMajority,
    #[error("the node is not being drained")]
    NotDraining,
    /// The command's rebalance has ended, or another one has begun since the proposer read the image.
    #[error("a rebalance has begun or ended in the meantime")]
    RebalanceChanged,
    /// The command's rebuild has ended, or may no longer begin.
    #[error("the nodes or their rebuild have changed in the meantime")]
    RebuildChanged,
    /// `ElectLeaders`: the preferred replica already leads, or, for an unclean election, the
    /// partition has a leader.
    #[error("the election is not needed")]
    ElectionNotNeeded,
    /// `ElectLeaders`: the first replica is not alive or not in sync.
    #[error("the preferred leader is not available")]
    PreferredLeaderNotAvailable,
    /// `ElectLeaders`: no replica is alive.
    #[error("no eligible leader is available")]
    EligibleLeadersNotAvailable,
    #[error("no reassignment is in progress")]
    NoReassignment,
    /// Too few of the remaining replicas are in sync.
    #[error("the replicas that would be left are not in sync")]
    NotEnoughInSync,
    #[error("the reassignment brings back replicas that were lost with most voters")]
    RefillsLostReplicas,
    /// `CommitRemoteLogs`: another upload was committed since the proposer read the image.
    #[error("the partition has another manifest by now")]
    ManifestChanged,
    /// `CommitRemoteLogs`: the upload has no manifest, an older one, or a lower remote end.
    #[error("the upload does not continue the remote log")]
    InvalidRemoteLog,
    /// `CommitRemoteLogs`: the upload is in a pack that was written before the last backup.
    #[error("a backup has overtaken the upload")]
    PackTooOld,
    /// The cluster may not write in the command's timeline, or has another claim by now.
    #[error("the cluster does not have that timeline in the object store")]
    WrongTimeline,
    #[error("the leader has not yet recovered its log from the object store")]
    LeaderRecovering,
    /// The cluster can't forget its objects, because a topic may have records only there.
    #[error("a topic is tiered")]
    TopicTiered,
    #[error("the topic is protected against deletion by chronik.deletion.protection")]
    TopicProtected,
    /// Mirroring rule 12.
    #[error("the topic is a mirror topic, which is read-only until its promotion")]
    MirrorTopic,
    /// The topic is an ordinary one, is stopped, or belongs to another mirror.
    #[error("the topic is not a mirror topic of this mirror")]
    NotMirrorTopic,
    #[error("a topic is paused")]
    MirrorTopicPaused,
    /// An internal topic, or a source's topic with an invalid name.
    #[error("a topic of this name can't be mirrored or fenced")]
    UnmirrorableTopic,
    /// Mirroring rule 3.
    #[error("a deleted topic had this id")]
    TopicIdDeleted,
    /// There is no mirror of this name, or it has another id.
    #[error("the mirror does not exist, or was created again in the meantime")]
    UnknownMirror,
    #[error("the mirror exists already, with another source or spec")]
    MirrorExists,
    #[error("a deleted mirror of this name has left read-only topics of another source")]
    MirrorSourceChanged,
    #[error("the mirror is paused, has ended or was deleted")]
    MirrorNotRunning,
    #[error(transparent)]
    InvalidMirror(#[from] InvalidMirror),
    #[error("the cluster has as many mirrors as it can have")]
    TooManyMirrors,
    #[error("the mirror has created as many ACLs or quotas as it can")]
    TooManyMirroredRights,
    /// `SyncSecurity`: the ACL or quota is someone else's, or there is nothing to do (mirroring rule 17).
    #[error("the mirror may not change this ACL or quota")]
    NotMirroredRight,
    #[error("a promotion is running")]
    PromotionRunning,
    #[error("the promotion has ended")]
    PromotionEnded,
    /// `CompletePromotion`: a topic is missing or has failed, or a partition has another leader epoch.
    #[error("the topics have changed since they were verified")]
    VerificationOutdated,
    /// Mirroring rule 8.
    #[error("the leader has not yet reset its log")]
    ResetPending,
    #[error(
        "the topic is tiered, and its uploads reach beyond that offset by now; repeat the request"
    )]
    TruncationOfTieredRecords,
    #[error("no replica of the partition is known to be damaged")]
    NotDamaged,
    #[error("a leader epoch is too high")]
    LeaderEpochTooHigh,
    /// The Raft group has no such member, or the member has another data directory.
    #[error("the node is not a member of the metadata plane, or has another data directory")]
    UnknownMember,
    #[error("the node is being removed from the metadata plane")]
    MemberLeaving,
    /// Too few of the remaining voters are alive, so Raft would lose its majority.
    #[error("too few of the other voters are alive: the metadata would have no majority")]
    VotersDown,
    /// Raft would have no voter left.
    #[error("the node is the last voter of the metadata plane")]
    LastVoter,
}
