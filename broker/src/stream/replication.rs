//! The interface between this node's replicas and the links that stream records between nodes.
//!
//! `links` moves frames. The replicas decide what a frame means and keep the replication rules.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use chronik_base::ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset, TopicPartition};
use futures::future::BoxFuture;
use tokio::sync::watch;

use crate::log::EpochEntry;
use crate::wal::Admission;

/// Identifies a replication session: one leader streams one partition to one follower.
///
/// Sessions are ordered. A follower accepts frames of the newest session only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId {
    /// The leader epoch that the session belongs to.
    pub epoch: LeaderEpoch,
    /// Numbers the sessions of one leader epoch.
    pub number: u64,
}

/// What a follower's log contains when a session opens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FollowerState {
    /// The follower's leader-epoch history.
    pub epochs: Vec<EpochEntry>,
    /// The first offset on the follower's disk.
    pub local_start: Offset,
    /// One past the last record that the follower has on disk.
    pub flushed_end: Offset,
    /// Only if the partition is or was a mirror, whose epochs don't show where two logs differ.
    pub high_watermark: Option<Offset>,
    /// Whether the follower, if it keeps none of its records, wants to begin at the remote end
    /// (KIP-1023).
    pub starts_at_remote_end: bool,
}

/// Where replication resumes: the leader's answer to a follower's state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResumePoint {
    /// The leader's leader-epoch history.
    pub epochs: Vec<EpochEntry>,
    /// The follower truncates its log to this offset.
    pub truncate_to: Offset,
    /// The first offset that the leader will send. If it is above `truncate_to`, the follower drops
    /// its log and restarts there.
    pub start_at: Offset,
    /// Set if the follower restarts above the log start (rule 19).
    pub remote_prefix: Option<RemotePrefix>,
    /// Set from cluster version 5 on, unless there is a remote prefix.
    pub leader_log: Option<LogExtent>,
}

/// What a follower needs to know of its leader's log to notice that either has lost records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogExtent {
    /// Compaction has left gaps up to here. The history may have a later epoch for them than the true one.
    pub purged_end: Offset,
    pub end: Offset,
}

/// The records below `ResumePoint::start_at`, which a follower leaves to the object store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemotePrefix {
    /// Below `start_at`.
    pub log_start: Offset,
    /// The state of the producers at `start_at`, from `LeaderReplicas::read_producers`.
    pub producers: Bytes,
}

/// One record batch on its way from the leader to a follower.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicatedBatch {
    /// The end of the batch before. The batch's own base offset is higher where compaction left a
    /// hole.
    pub previous: Offset,
    /// The batch's first offset.
    pub base: Offset,
    /// One past the batch's last offset.
    pub end: Offset,
    /// The batch in Kafka's format.
    pub bytes: Bytes,
}

/// A part of the leader's log, read for a follower that has to catch up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogChunk {
    /// In offset order, without gaps.
    pub batches: Vec<ReplicatedBatch>,
    /// Whether the chunk reaches the end of what was on the leader's disk.
    pub is_last: bool,
}

/// The leader's offsets that its followers need.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderOffsets {
    /// The leader's high watermark.
    pub high_watermark: Offset,
    /// The leader's first offset.
    pub log_start: Offset,
}

/// The offsets that a follower acknowledges.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerOffsets {
    /// The follower's first offset.
    pub log_start: Offset,
    /// One past the last record that the follower has on disk.
    pub flushed_end: Offset,
}

impl FollowerOffsets {
    /// Merges two acknowledgements of one session, within which neither offset goes back.
    #[must_use]
    pub fn newest(self, other: Self) -> Self {
        Self {
            log_start: self.log_start.max(other.log_start),
            flushed_end: self.flushed_end.max(other.flushed_end),
        }
    }

    /// The offsets of a log that starts at offset 0.
    #[cfg(any(test, feature = "testing"))]
    pub fn flushed_to(flushed_end: Offset) -> Self {
        Self {
            log_start: Offset::FIRST,
            flushed_end,
        }
    }
}

/// Why a follower ended a session. Sent to the leader.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RejectReason {
    /// The follower's metadata assigns no such replica to it.
    #[error("this node has no such replica")]
    UnknownPartition,
    /// The follower knows a newer leader epoch, or a newer session.
    #[error("the leader epoch or the session is outdated")]
    Stale,
    /// The follower's metadata does not have this leader epoch yet, or the replica is still truncating
    /// its log for an earlier session. The leader tries again later.
    #[error("the leader epoch is not known here yet")]
    NotYetKnown,
    /// By the follower's metadata, another node leads the partition.
    #[error("the sender does not lead the partition")]
    NotTheLeader,
    /// The batch does not start where the batch before ended.
    #[error("gap or overlap in the records: expected offset {at}, got {got}")]
    NotContiguous {
        /// The end of the batch before.
        at: Offset,
        /// The `previous` offset of the rejected batch.
        got: Offset,
    },
    /// The batch is damaged.
    #[error("damaged batch: {0}")]
    Corrupt(String),
    /// The follower's disk is full (rule 16).
    #[error("no disk space")]
    DiskFull,
    /// The follower could not read or write its log.
    #[error("the log failed: {0}")]
    Storage(String),
}

/// Sends a follower's acknowledgements to its leader. Called in a commit round, so implementations
/// must not block.
pub trait AckSink: Send + Sync {
    /// Acknowledges everything up to `offsets.flushed_end`.
    fn flushed(&self, partition: TopicPartition, session: SessionId, offsets: FollowerOffsets);
    /// Ends the session from the follower's side.
    fn rejected(&self, partition: TopicPartition, session: SessionId, reason: RejectReason);
}

/// The replicas of this node that follow another node, as the WAL receiver uses them.
pub trait FollowerReplicas: Send + Sync + 'static {
    /// Opens a session and returns what this replica's log contains. The handshake has proven that
    /// `leader` is the sender.
    fn open_session(
        &self,
        partition: TopicPartition,
        leader: NodeId,
        session: SessionId,
        acks: Weak<dyn AckSink>,
    ) -> Result<FollowerState, RejectReason>;

    /// Truncates the log to the resume point and syncs it. The replica then accepts records from
    /// `start_at` on.
    ///
    /// It acknowledges at once what it has, because a leader without new records would not learn it
    /// otherwise. Blocks on the disk.
    fn resume_session(
        &self,
        partition: TopicPartition,
        session: SessionId,
        resume_point: &ResumePoint,
    ) -> Result<(), RejectReason>;

    /// Resolves once the replica's data directory is offline. Then `resume_session` may never return.
    fn until_offline(&self, partition: TopicPartition) -> BoxFuture<'_, ()>;

    /// Waits until the partition's WAL has room for the next batch. Meanwhile the link reads no more
    /// frames. `catch_up_end` is the batch's end if it came on the catch-up lane.
    fn admit(
        &self,
        partition: TopicPartition,
        bytes: usize,
        catch_up_end: Option<Offset>,
    ) -> BoxFuture<'_, Admission>;

    /// Appends one batch. `AckSink::flushed` acknowledges it later. An error ends the session.
    fn append(
        &self,
        partition: TopicPartition,
        session: SessionId,
        batch: ReplicatedBatch,
        admission: Admission,
    ) -> Result<(), RejectReason>;

    /// Takes over the leader's high watermark and log start.
    fn update_leader_offsets(
        &self,
        partition: TopicPartition,
        session: SessionId,
        offsets: LeaderOffsets,
    ) -> Result<(), RejectReason>;
}

/// A partition in a leader epoch in which this node leads it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LedPartition {
    pub partition: TopicPartition,
    pub epoch: LeaderEpoch,
}

/// This node does not lead the partition in that epoch (any more), or the node that asks is not one
/// of its followers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("this node does not lead the partition in that epoch")]
pub struct NotLeading;

/// Receives what a leader appends, for one follower.
///
/// Called while the partition's locks are held: implementations must not block, nor call
/// `LeaderReplicas`.
pub trait AppendSubscriber: Send + Sync {
    /// A batch was appended. It may not be on the leader's disk yet. Batches come in offset order,
    /// without gaps, until `LeaderReplicas::unsubscribe` or the end of the leader epoch.
    fn appended(&self, led: LedPartition, batch: ReplicatedBatch);
    /// The high watermark or the log start moved.
    fn moved(&self, led: LedPartition, offsets: LeaderOffsets);
}

/// The replicas that this node leads, as the WAL senders use them.
pub trait LeaderReplicas: Send + Sync + 'static {
    /// The partitions that this node leads and `follower` replicates.
    fn led_partitions_for(&self, follower: NodeId) -> Vec<LedPartition>;

    /// Changes whenever the result of `led_partitions_for` may have changed.
    fn changes(&self) -> watch::Receiver<u64>;

    /// Compares a follower's log with the leader's, and returns where replication resumes. The
    /// producers of a remote prefix are left empty, because they have to be read from the disk.
    fn resume_point(
        &self,
        led: LedPartition,
        follower: NodeId,
        state: &FollowerState,
    ) -> Result<ResumePoint, NotLeading>;

    /// The encoded state of the producers at a committed offset. Fails also if the log no longer has
    /// that offset, or cannot be read. Blocks on the disk.
    fn read_producers(&self, led: LedPartition, at: Offset) -> Result<Bytes, NotLeading>;

    /// Sends new records to `subscriber`, which replaces the follower's subscriber before. Returns
    /// the offset of the first one. The follower has to read the records before it, and may have
    /// some after it already.
    fn subscribe(
        &self,
        led: LedPartition,
        follower: NodeId,
        subscriber: Arc<dyn AppendSubscriber>,
    ) -> Result<Offset, NotLeading>;

    /// Ends the subscription, unless another subscriber has replaced this one.
    fn unsubscribe(&self, led: LedPartition, subscriber: &dyn AppendSubscriber);

    /// Reads batches from `from` on: at least one, and at most `max_bytes` if there are more. At
    /// the end of what is on the leader's disk the chunk is empty.
    ///
    /// Fails also if the log no longer has `from`, lacks tombstones or markers that the follower needs
    /// (rule 17), or cannot be read. A new session then finds another resume point. Blocks on the disk.
    fn read(
        &self,
        led: LedPartition,
        follower: NodeId,
        from: Offset,
        max_bytes: usize,
    ) -> Result<LogChunk, NotLeading>;

    /// About the size of the batches from an offset on. Does not block.
    fn bytes_from(&self, led: LedPartition, from: Offset) -> Result<u64, NotLeading>;

    /// The current high watermark and log start.
    fn leader_offsets(&self, led: LedPartition) -> Result<LeaderOffsets, NotLeading>;

    /// Records a follower's acknowledgement. The link has checked that it belongs to the session on
    /// its own connection (rule 5).
    fn on_follower_ack(
        &self,
        led: LedPartition,
        follower: NodeId,
        follower_epoch: BrokerEpoch,
        offsets: FollowerOffsets,
    );

    /// A follower's session ended, either with its connection or with a reason. A follower whose
    /// disk is full leaves the ISR at once (rule 16).
    fn on_session_end(&self, led: LedPartition, follower: NodeId, reason: Option<&RejectReason>);

    /// The link that carries a partition has ended, or can't be established. The follower leaves the ISR
    /// unless it soon makes progress (rule 7).
    fn on_link_failure(&self, led: LedPartition, follower: NodeId, follower_epoch: BrokerEpoch);
}
