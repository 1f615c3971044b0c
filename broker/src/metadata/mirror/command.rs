//! The commands for mirrors.

use chronik_base::ids::{
    LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerId, TopicId, TopicPartition,
};
use chronik_base::security::acl::AclBinding;
use chronik_base::security::quota::QuotaAlteration;

use super::{LogReset, MirrorSpec, PartitionFailure, TopicFailure, WriteFence};
use crate::metadata::command::{ConfigChange, NewTopic};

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
    Reset {
        reset: LogReset,
        missed_offsets: u64,
    },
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
    /// Other partitions are skipped, and so are epochs that `epoch_above` would not return.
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
    /// Pauses its topics.
    Delete,
    /// Creates all of them or none.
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
    /// Creates and deletes ACLs, sets and removes quotas, and notes which are the mirror's. Returns
    /// a result for each ACL to create, each to delete and each quota, in this order. One that exists
    /// as it is to be created is claimed, if `Image::may_claim` allows that.
    SyncSecurity {
        create_acls: Vec<AclBinding>,
        delete_acls: Vec<AclBinding>,
        quotas: Vec<QuotaAlteration>,
    },
    /// Makes the topics `Stopping`. Refused while another promotion runs. One that ends the mirror also
    /// takes each other topic that is `Mirroring`, now or later.
    BeginPromotion {
        topics: Vec<TopicId>,
        deadline_ms: i64,
        ends_mirror: bool,
        fences_with_acl: bool,
        fences_at_end: bool,
        accepts_loss: bool,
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
    /// Notes that the source is about to get the ACLs that fence these topics, if they are `Stopping`.
    NoteAclFences(Vec<TopicId>),
    /// Notes that the source no longer has the ACLs that fenced these topics, unless they are `Stopping`.
    ForgetAclFences(Vec<TopicId>),
    /// Stops topics in any state. `None` stops all, and ends the mirror.
    FailOver {
        topics: Option<Vec<TopicId>>,
        at_ms: i64,
    },
}

impl MirrorCommand {
    /// Whether it needs `Capability::MirrorProtection`.
    pub(crate) fn needs_protection(&self) -> bool {
        match self {
            Self::Create { spec, .. }
            | Self::Change {
                change: MirrorChange::SetSpec(spec),
                ..
            } => spec.copies_min_insync_replicas || spec.requires_acls,
            Self::Change { change, .. } => matches!(
                change,
                MirrorChange::NoteAclFences(_)
                    | MirrorChange::BeginPromotion {
                        fences_at_end: true,
                        ..
                    }
            ),
            _ => false,
        }
    }
}
