//! Errors of appends to a partition and reads from it.

use crate::log::{AppendError, LogError, ReadError};

/// Why a partition refused a request.
#[derive(Debug, thiserror::Error)]
pub enum PartitionError {
    /// This node does not lead the partition (any more).
    #[error("this node does not lead the partition")]
    NotLeader,
    /// The client's leader epoch is older than this node's.
    #[error("the leader epoch is fenced: there is a newer one")]
    FencedLeaderEpoch,
    /// The client's leader epoch is newer than this node's.
    #[error("the leader epoch is not known here yet")]
    UnknownLeaderEpoch,
    /// The ISR is smaller than `min.insync.replicas`. Nothing was appended.
    #[error("not enough in-sync replicas")]
    NotEnoughReplicas,
    /// The ISR shrank below `min.insync.replicas` after the append.
    #[error("not enough in-sync replicas after the append")]
    NotEnoughReplicasAfterAppend,
    /// A new leader does not know the high watermark yet.
    #[error("the latest offset is not known yet")]
    OffsetNotAvailable,
    /// The log copies that of another cluster, and takes no other records.
    #[error("the topic mirrors one of another cluster, and cannot be changed until it is promoted")]
    MirrorTopic,
    /// Mirroring rule 20. Nothing was appended.
    #[error("writes to the topic are fenced, because it is moving to another cluster")]
    WritesFenced,
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Log(#[from] LogError),
}
