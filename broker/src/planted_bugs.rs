//! Bugs that tests add to a node on purpose, to see whether the checker of the simulation finds
//! them. Each is a switch in the affected code, in test builds only.

use std::cell::Cell;
use std::time::Duration;

use crate::metadata::testing::{
    COLLIDING_PRODUCER_IDS, CONFIRMS_ANY_CLOCK, NO_UPLOAD_EPOCH_CHECK, WIPED_ELECTABLE,
};
use crate::metadata::{Outcome, Proposal, ProposeError};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlantedBug {
    /// A follower acknowledges an append before it is flushed.
    AckBeforeFlush,
    /// A follower does not truncate records that its leader does not have.
    NoTruncation,
    /// The high watermark ignores replicas that are proposed as new members of the ISR.
    CommittedIsrOnly,
    /// The leader takes an ISR proposal without a reply for a refused one.
    LostReplyIsRefusal,
    /// Produce requests keep waiting for their acknowledgement when the leader epoch ends.
    WaiterSurvivesEpoch,
    /// A node that registers with a new data directory stays in the ISRs.
    WipedElectable,
    /// Compaction includes records above the high watermark.
    CompactionAboveHighWatermark,
    /// A leader appends other records at the offsets of those that it had sent when its disk refused
    /// them.
    SentOffsetReused,
    /// A leader accepts any sequence from a producer that it does not know.
    AnyFirstSequence,
    /// A follower continues its log although its leader has purged tombstones or markers after its end.
    StaleReplicaResumes,
    /// A leader that has lost the end of its log makes its followers truncate theirs.
    DamagedLeaderTruncates,
    /// Recovery takes a leftover file for the end of its log, and sets all later segments aside.
    LeftoverEndsLog,
    /// A commit marker whose loss is accepted is not written again.
    CommitMarkerGivenUp,
    /// A follower applies retention by its own clock.
    FollowerAppliesRetention,
    /// A node takes its system's clock for right, whatever the others say.
    TrustsOwnClock,
    /// Markers are sent before the record that prepares them is committed.
    MarkerBeforePrepare,
    /// A marker does not clear the verification guard of its producer.
    GuardSurvivesMarker,
    /// A new coordinator loads records that are not committed.
    LoadAboveHighWatermark,
    /// A partition without a leader gets no marker, like one of a deleted topic.
    OfflineIsDeleted,
    /// A snapshot of the producers omits the transactions whose marker is not committed yet.
    EndedLostAtRestart,
    /// A member gets a partition that its former owner has not revoked.
    AssignedBeforeRevoked,
    /// A coordinator takes an append for failed when the ISR becomes too small after it.
    AcceptedRecordForgotten,
    /// A share partition confirms an acknowledgement before it is stored.
    ConfirmedBeforeStored,
    /// A share partition stores a start offset beyond records that members hold.
    StartPassesHeldRecords,
    /// A topic that takes the name of a deleted one begins at leader epoch 0.
    EpochsBeginAgain,
    /// A coordinator takes a member's commit for a position in the topic that has replaced the member's.
    LateCommitCounts,
    /// An upload is committed although its leader epoch has ended.
    UploadWithoutEpochCheck,
    /// A leader uploads records above the last stable offset.
    UploadAboveLastStable,
    /// A leader removes local segments when their upload is written, before Raft has committed it.
    RemovalBeforeCommit,
    /// A backup takes the groups' offsets after the records of the other topics.
    GroupOffsetsLast,
    /// Compaction includes records above the remote end.
    CompactionAboveRemoteEnd,
    /// The last backup before a log start has moved is thinned out like any other.
    LastCopyThinnedOut,
    /// An eligible replica leads although its log lacks uploaded records.
    LeaderIgnoresStore,
    /// The leader of a mirror partition begins its own epoch in the log.
    MirrorBeginsEpoch,
    /// A cluster with a mirror keeps giving out the producer ids that the source gives out too.
    CollidingProducerIds,
    /// A coordinator stores the source's offsets for a group that is promoted.
    OffsetsOfActiveGroup,
    /// A forwarded batch is acknowledged when the source has it, before it has come back.
    ForwardAckedEarly,
    /// A mirror partition applies the retention that it last copied.
    MirrorAppliesRetention,
    /// A mirror topic inherits its cleanup policy if this cluster's default is that of the source.
    MirrorInheritsPolicy,
    /// A fail-back does not look at what the source has deleted.
    AdoptionIgnoresLogStart,
    /// A promotion takes records that are past the source's retention for a loss.
    ExpiredRecordsAreLoss,
}

impl PlantedBug {
    pub const OF_REPLICATION: [Self; 9] = [
        Self::AckBeforeFlush,
        Self::NoTruncation,
        Self::CommittedIsrOnly,
        Self::LostReplyIsRefusal,
        Self::WaiterSurvivesEpoch,
        Self::WipedElectable,
        Self::CompactionAboveHighWatermark,
        Self::SentOffsetReused,
        Self::AnyFirstSequence,
    ];

    pub const OF_COORDINATORS: [Self; 7] = [
        Self::MarkerBeforePrepare,
        Self::GuardSurvivesMarker,
        Self::LoadAboveHighWatermark,
        Self::OfflineIsDeleted,
        Self::EndedLostAtRestart,
        Self::AssignedBeforeRevoked,
        Self::AcceptedRecordForgotten,
    ];

    pub const OF_SHARE_GROUPS: [Self; 2] =
        [Self::ConfirmedBeforeStored, Self::StartPassesHeldRecords];

    pub const OF_OBJECT_STORAGE: [Self; 6] = [
        Self::UploadWithoutEpochCheck,
        Self::UploadAboveLastStable,
        Self::RemovalBeforeCommit,
        Self::GroupOffsetsLast,
        Self::CompactionAboveRemoteEnd,
        Self::LeaderIgnoresStore,
    ];

    pub const OF_MIRRORS: [Self; 8] = [
        Self::MirrorBeginsEpoch,
        Self::CollidingProducerIds,
        Self::OffsetsOfActiveGroup,
        Self::ForwardAckedEarly,
        Self::MirrorAppliesRetention,
        Self::MirrorInheritsPolicy,
        Self::AdoptionIgnoresLogStart,
        Self::ExpiredRecordsAreLoss,
    ];
}

thread_local! {
    static PLANTED: Cell<Option<PlantedBug>> = const { Cell::new(None) };
    static LOST_REPLY_TIMEOUT: Cell<fn() -> Option<Duration>> = const { Cell::new(|| None) };
}

/// Whether this thread runs with this bug.
pub fn is_planted(bug: PlantedBug) -> bool {
    PLANTED.get() == Some(bug)
}

/// Makes this thread run with a bug, or without any (`None`).
pub fn plant(bug: Option<PlantedBug>) {
    PLANTED.set(bug);
    // The metadata plane must not use this module, so it has switches of its own.
    WIPED_ELECTABLE.set(bug == Some(PlantedBug::WipedElectable));
    CONFIRMS_ANY_CLOCK.set(bug == Some(PlantedBug::TrustsOwnClock));
    NO_UPLOAD_EPOCH_CHECK.set(bug == Some(PlantedBug::UploadWithoutEpochCheck));
    COLLIDING_PRODUCER_IDS.set(bug == Some(PlantedBug::CollidingProducerIds));
}

/// Makes this thread lose replies to proposals. `timeout` is called for each proposal. If it returns
/// a time, the reply is lost unless it comes within this time.
pub fn lose_replies(timeout: fn() -> Option<Duration>) {
    LOST_REPLY_TIMEOUT.set(timeout);
}

/// Waits for the reply to a proposal. If the reply is lost, this is a timeout, but the command may
/// have been committed.
pub async fn with_lost_replies(proposal: Proposal<'_>) -> Result<Outcome, ProposeError> {
    match LOST_REPLY_TIMEOUT.get()() {
        None => proposal.await,
        Some(timeout) => tokio::time::timeout(timeout, proposal)
            .await
            .unwrap_or(Err(ProposeError::TimedOut)),
    }
}
