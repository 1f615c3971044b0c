//! Mirrors: which topics copy another cluster, and the commands that change this.
//!
//! Raft sees only changes of state. A partition's progress is the end of its log, and the source's
//! address and credentials are in files. The rules that comments here cite are those in
//! `docs/internals/mirroring.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::ids::{
    LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerId, TopicId, TopicPartition,
};
use chronik_base::security::acl::AclBinding;
use chronik_base::security::quota::{QuotaAlteration, QuotaEntity, QuotaKey};

use super::command::{ConfigChange, NewTopic};

/// How far a mirror partition's leader epoch is raised above the source's (rule 5).
pub const EPOCH_MARGIN: i32 = 10;
/// What a promotion or a failover adds to the leader epoch (rule 22).
pub const TAKEOVER_EPOCHS: i32 = 10_000;

/// Regular expressions that select names. The proposer has checked them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NameFilter {
    pub include: Vec<String>,
    pub exclude: Vec<String>,
}

/// What a mirror copies.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MirrorSpec {
    pub topics: NameFilter,
    pub groups: NameFilter,
    pub copies_acls: bool,
    pub copies_quotas: bool,
    /// Rule 23.
    pub forwards_produce: bool,
    /// Of new mirror topics. `None` is `default.replication.factor`.
    pub replication_factor: Option<u16>,
    /// Such as `User:alice`. Something else manages their ACLs and quotas.
    pub skipped_principals: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MirrorPhase {
    Running,
    /// Copies nothing, but keeps its names and its groups.
    Paused,
    /// All its topics and groups were promoted or failed over.
    Ended,
    /// Kept only while it has topics that are not stopped.
    Deleted,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mirror {
    pub name: Arc<str>,
    /// The Raft index at which it was created, or begun again. Groups are promoted for one id.
    pub id: u64,
    /// Rule 18.
    pub source_cluster_id: Arc<str>,
    pub spec: MirrorSpec,
    pub phase: MirrorPhase,
    /// The ACLs and quotas that the mirror has created, and so may remove (rule 17).
    pub acls: Arc<BTreeSet<AclBinding>>,
    pub quotas: Arc<BTreeSet<(QuotaEntity, QuotaKey)>>,
    /// The running promotion, or else the last one.
    pub promotion: Option<Promotion>,
}

/// One attempt to promote the topics that are `Stopping` (rule 21).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Promotion {
    /// The Raft index at which it began.
    pub id: u64,
    pub deadline_ms: i64,
    /// Whether it includes the groups, and ends the mirror.
    pub ends_mirror: bool,
    /// Whether an ACL denies writes at the source, which a refusal has to remove (rule 20).
    pub fences_with_acl: bool,
    pub state: PromotionState,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PromotionState {
    Verifying,
    Promoted { notes: Vec<String> },
    Refused { obstacles: Vec<String> },
    Cancelled,
}

/// What the metadata knows of a topic that is, or was, a mirror topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorTopic {
    pub mirror: Arc<str>,
    /// The topic's id at the source. `None` if the source has no ids (rule 3).
    pub source_id: Option<TopicId>,
    pub state: MirrorState,
    /// Stops all its partitions.
    pub failure: Option<TopicFailure>,
    /// The other partitions go on.
    pub failed_partitions: BTreeMap<PartitionIndex, PartitionFailure>,
    /// How many offsets the source deleted before they were copied (rule 9).
    pub missed_offsets: BTreeMap<PartitionIndex, u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MirrorState {
    Mirroring,
    Paused,
    /// The mirror's promotion verifies it. It is still copied.
    Stopping,
    /// An ordinary topic again.
    Stopped {
        at_ms: i64,
        /// Where each partition ended at its promotion. `None` after a failover.
        ends: Option<Arc<[Offset]>>,
    },
}

/// Rule 12.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopicFailure {
    Deleted,
    /// The source has another id, or fewer partitions, under this name.
    Recreated,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartitionFailure {
    /// From this offset on, the log has records that the source has not (rule 7).
    Diverged(Offset),
    /// The source has a batch of message format 0 or 1 at this offset (rule 10).
    OldFormat(Offset),
    /// The source keeps sending a damaged batch at this offset (rule 2).
    Corrupt(Offset),
    /// The source may have purged tombstones or markers after this offset (rule 6).
    MissedTombstones(Offset),
}

/// What mirroring adds to a partition's registration. Its replicas see it together with the leader epoch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MirrorMarks {
    /// Whether the log has the source's epochs, and takes no other records (rule 4).
    pub is_mirror: bool,
    /// What the leader has to do to its log before it serves or streams (rule 8).
    pub reset: Option<LogReset>,
    /// The replicas that were not in the ISR since a reset. Each may keep its records only below the offset.
    pub stale_replicas: Vec<(NodeId, Offset)>,
    /// The last promotion or failover.
    pub takeover: Option<Takeover>,
    /// Set at a source whose topic is being promoted elsewhere (rule 20).
    pub fence: Option<WriteFence>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogReset {
    /// Drops the records from this offset on.
    TruncateTo(Offset),
    /// Drops all records, and begins again at this offset.
    RestartAt(Offset),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Takeover {
    /// Leaders abort the open transactions of lower epochs before they accept writes (rule 22).
    pub epoch: LeaderEpoch,
    /// They also clear the state of lower producer ids, which this cluster gave out too (rule 19).
    pub clears_producers_below: Option<ProducerId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteFence {
    /// Only transactions that have begun may write.
    Draining,
    /// Only transactions that are open in the partition may write.
    Closed,
}

/// A mirror topic to create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewMirrorTopic {
    pub topic: NewTopic,
    pub source_id: Option<TopicId>,
    /// The first leader epoch of each partition.
    pub leader_epochs: Vec<LeaderEpoch>,
}

/// A change that is valid only in the leader epoch that its proposer saw.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionChange {
    pub partition: TopicPartition,
    pub leader_epoch: LeaderEpoch,
    pub kind: PartitionChangeKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartitionChangeKind {
    Fail(PartitionFailure),
    /// Raises the epoch, shrinks the ISR to the leader, empties the ELR, and clears a failure (rule 8).
    Reset { reset: LogReset, missed_offsets: u64 },
    /// The leader has reset its log, durably.
    FinishReset,
}

/// A topic whose promotion is verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifiedTopic {
    pub topic: TopicId,
    /// Of each partition: the leader epoch in which it was verified, and its end.
    pub partitions: Vec<(LeaderEpoch, Offset)>,
}

/// A command for mirrors.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MirrorCommand {
    /// Creates a mirror, or begins one again that has ended or was deleted.
    Create {
        name: String,
        source_cluster_id: String,
        spec: MirrorSpec,
        /// As in `MoveProducerIds`.
        first_producer_id: ProducerId,
    },
    /// Changes the mirror with this name and id.
    Change {
        name: String,
        id: u64,
        change: MirrorChange,
    },
    /// Makes the next producer id this one, unless that was done before (rule 19).
    MoveProducerIds(ProducerId),
    /// Raises the leader epochs of mirror partitions to at least these. The leaders stay (rule 5).
    RaiseLeaderEpochs(Vec<(TopicPartition, LeaderEpoch)>),
    /// Returns a result for each partition.
    ChangePartitions(Vec<PartitionChange>),
    /// Sets or lifts the write fence of ordinary topics, in a new leader epoch.
    Fence {
        topics: Vec<TopicId>,
        fence: Option<WriteFence>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MirrorChange {
    SetSpec(MirrorSpec),
    /// Pauses or resumes the whole mirror. The states of its topics stay.
    SetPaused(bool),
    Delete,
    CreateTopics(Vec<NewMirrorTopic>),
    /// Like `Command::CreatePartitions`, which a mirror topic refuses.
    CreatePartitions {
        topic: TopicId,
        existing: PartitionIndex,
        assignment: Vec<Vec<NodeId>>,
        leader_epochs: Vec<LeaderEpoch>,
    },
    /// Like `Command::SetConfigs`, but refused for a stopped topic.
    SetTopicConfigs {
        topic: TopicId,
        changes: Vec<ConfigChange>,
    },
    /// Makes ordinary topics mirror topics of those with the same ids, and lifts their fences (rule 24).
    AdoptTopics(Vec<TopicId>),
    PauseTopics(Vec<TopicId>),
    /// Also clears their failures.
    ResumeTopics(Vec<TopicId>),
    FailTopics(Vec<(TopicId, TopicFailure)>),
    /// Creates and deletes ACLs, sets and removes quotas, and notes which are the mirror's.
    SyncSecurity {
        create_acls: Vec<AclBinding>,
        delete_acls: Vec<AclBinding>,
        quotas: Vec<QuotaAlteration>,
    },
    /// Makes the topics `Stopping`. Refused while another promotion runs.
    BeginPromotion {
        topics: Vec<TopicId>,
        deadline_ms: i64,
        ends_mirror: bool,
        fences_with_acl: bool,
    },
    /// Promotes all `Stopping` topics, or none if one of their leader epochs has changed.
    CompletePromotion {
        promotion: u64,
        topics: Vec<VerifiedTopic>,
        at_ms: i64,
        notes: Vec<String>,
    },
    /// Makes them `Mirroring` again. Without obstacles, the promotion is cancelled.
    AbortPromotion {
        promotion: u64,
        obstacles: Vec<String>,
    },
    /// Stops topics in any state. `None` stops all, and ends the mirror.
    FailOver {
        topics: Option<Vec<TopicId>>,
        at_ms: i64,
    },
}
