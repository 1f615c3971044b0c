//! The state of a mirror topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ids::{Offset, PartitionIndex, TopicId};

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
        /// Where each partition ended at its promotion. `None` after a failover. Empty once the
        /// mirror was begun again, because the source may have other records at these offsets by then.
        ends: Option<Arc<[Offset]>>,
    },
}

impl MirrorTopic {
    pub fn is_stopped(&self) -> bool {
        matches!(self.state, MirrorState::Stopped { .. })
    }

    /// Whether the topic, or one of its partitions, has failed.
    pub fn has_failed(&self) -> bool {
        self.failure.is_some() || !self.failed_partitions.is_empty()
    }
}

/// Rule 12.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TopicFailure {
    #[error(
        "the topic was deleted at the source, and keeps its records here; fail it over to use them, which starts its retention again, or delete it"
    )]
    Deleted,
    /// The source has another id, or fewer partitions, under this name.
    #[error(
        "the topic was re-created at the source, and keeps its old records here; fail it over to use them, which starts its retention again, or delete it to copy the new topic"
    )]
    Recreated,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PartitionFailure {
    /// From this offset on, the log has records that the source has not (rule 7).
    #[error(
        "the log has diverged from the source at offset {0}; keep its records with chronik mirror failover, or save and drop them with chronik mirror recover --truncate"
    )]
    Diverged(Offset),
    /// The source has a batch of message format 0 or 1 at this offset (rule 10).
    #[error(
        "the source has message format 0 or 1 at offset {0}, and only format 2 can be stored; delete those records at the source or let them expire, then resume the topic"
    )]
    OldFormat(Offset),
    /// The source keeps sending a damaged batch at this offset (rule 2).
    #[error(
        "the source keeps sending a corrupt batch at offset {0}; elect another leader there or delete the batch, then resume the topic"
    )]
    Corrupt(Offset),
    /// The source may have purged tombstones or markers after this offset (rule 6).
    #[error(
        "the copy fell more than delete.retention.ms behind at offset {0}, and may have missed tombstones and transaction markers; delete the topic here to copy it again"
    )]
    MissedTombstones(Offset),
}
