//! Why records leave a log. Each function that removes records takes one of the reasons here, checks
//! it against the log, and has it logged and counted. `docs/internals/deletion.md` lists them.

use std::ops::Range;

use chronik_base::deletion::{self, Amount};
use chronik_base::ids::Offset;

use super::types::LogOffsets;

/// The names of all reasons, which are the labels of the metrics.
pub const DELETION_REASONS: &[&str] = &[
    StartReason::Retention.name(),
    StartReason::DeleteRecords.name(),
    StartReason::Leader.name(),
    StartReason::MirrorSource.name(),
    StartReason::Metadata.name(),
    StartReason::TieringDisabled.name(),
    LOCAL_RETENTION,
    COMPACTION,
    TruncationReason::Uncommitted.name(),
    TruncationReason::Unreplicated.name(),
    TruncationReason::Recopy.name(),
    TruncationReason::UncleanElection.name(),
    TruncationReason::UndefendedRecords.name(),
    TruncationReason::RemoteLog.name(),
    TruncationReason::MirrorReset.name(),
    RemovalReason::TopicDeleted.name(),
    RemovalReason::Reassigned.name(),
    RemovalReason::OtherDirectory.name(),
    STRAY,
    SetAsideReason::InterruptedWrite.name(),
    SetAsideReason::Leftover.name(),
    SetAsideReason::Unexplained.name(),
    SetAsideReason::Damaged.name(),
    SET_ASIDE_LIMIT,
    NO_OBJECT_STORE,
];

/// Records of a tiered topic leave the disk, because the object store has them.
pub(super) const LOCAL_RETENTION: &str = "local_retention";
pub(super) const COMPACTION: &str = "compaction";
/// A log is moved to the stray directory.
pub(super) const STRAY: &str = "stray";
/// Bytes that were set aside are deleted to make room for newer ones.
pub(super) const SET_ASIDE_LIMIT: &str = "set_aside_limit";
/// A leader without an object store gives up the remote log, which its own log may not continue.
const NO_OBJECT_STORE: &str = "no_object_store";

/// Why the log start moves forward.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartReason {
    /// `retention.ms` or `retention.bytes`, on the leader.
    Retention,
    DeleteRecords,
    /// The leader has deleted these records.
    Leader,
    /// The source of a mirror has deleted them.
    MirrorSource,
    /// Raft has committed this log start, for DeleteRecords or with the uploads.
    Metadata,
    /// The topic is no longer tiered, and these records are only in the object store.
    TieringDisabled,
}

impl StartReason {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Retention => "retention",
            Self::DeleteRecords => "delete_records",
            Self::Leader => "leader_log_start",
            Self::MirrorSource => "source_log_start",
            Self::Metadata => "metadata_log_start",
            Self::TieringDisabled => "tiering_disabled",
        }
    }
}

/// Why a log loses its end, or all its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TruncationReason {
    /// The leader lacks these records. Each is above the high watermark, or below the new start.
    Uncommitted,
    /// Like `Uncommitted`, but this node may have acknowledged them with acks=1.
    Unreplicated,
    /// The leader has the committed records, or has compacted them away, and sends its log again.
    Recopy,
    /// The leader lacks committed records from before an unclean election or an accepted loss.
    UncleanElection,
    /// The leader may lack committed records, but the cluster version has no way to report that.
    UndefendedRecords,
    /// The log does not continue the one in the object store, and is replaced with it.
    RemoteLog,
    /// The metadata says that a mirror partition has to continue the log of its source.
    MirrorReset,
}

impl TruncationReason {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Uncommitted => "uncommitted",
            Self::Unreplicated => "unreplicated",
            Self::Recopy => "recopy",
            Self::UncleanElection => "unclean_election",
            Self::UndefendedRecords => "old_cluster_version",
            Self::RemoteLog => "remote_log",
            Self::MirrorReset => "mirror_reset",
        }
    }

    /// Whether the reason holds for a log with these offsets that will end at `end`.
    pub(super) fn allows(self, log: &LogOffsets, end: Offset) -> bool {
        !matches!(self, Self::Uncommitted | Self::Unreplicated)
            || log.high_watermark <= end.max(log.local_start)
    }

    /// Whether acknowledged records may go of which no other copy is left. They are set aside.
    pub(crate) fn may_take_last_copy(self) -> bool {
        match self {
            Self::Uncommitted | Self::Recopy => false,
            Self::Unreplicated
            | Self::UncleanElection
            | Self::UndefendedRecords
            | Self::RemoteLog
            | Self::MirrorReset => true,
        }
    }
}

/// Why a whole log is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemovalReason {
    /// The metadata remembers the deletion of the topic.
    TopicDeleted,
    /// The metadata names other nodes as the replicas.
    Reassigned,
    /// Another data directory of this node has the replica.
    OtherDirectory,
}

impl RemovalReason {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::TopicDeleted => "topic_deleted",
            Self::Reassigned => "reassigned",
            Self::OtherDirectory => "other_directory",
        }
    }
}

/// Why bytes of a log go to `damaged/logs`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SetAsideReason {
    /// A crash has interrupted this write or an earlier one, so it was never acknowledged.
    InterruptedWrite,
    /// The checkpoint, or a compacted segment with the same offsets, shows that the file is no part of
    /// the log.
    Leftover,
    /// They don't continue the log, and nothing tells why. They are kept until a person deletes them.
    Unexplained,
    /// They are damaged, and are replaced by a copy, or an administrator has accepted their loss.
    Damaged,
    Truncated(TruncationReason),
}

impl SetAsideReason {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::InterruptedWrite => "interrupted_write",
            Self::Leftover => "leftover",
            Self::Unexplained => "unexplained",
            Self::Damaged => "damaged",
            Self::Truncated(reason) => reason.name(),
        }
    }
}

/// Logs and counts that a node without an object store has given up the uploaded copy of a log.
pub(super) fn record_given_up_uploads(log: &str, offsets: u64, bytes: u64) {
    if offsets > 0 {
        let (reason, items) = (NO_OBJECT_STORE, offsets);
        deletion::count(reason, Amount { items, bytes });
        tracing::warn!(%log, reason, offsets, "gave up the remote log; the existing backups keep its records");
    }
}

/// Logs and counts that these offsets have left a log. `bytes` is 0 where the files go later.
pub(super) fn record(log: &str, reason: &'static str, offsets: Range<Offset>, bytes: u64) {
    let items = offsets.end.max(offsets.start).since(offsets.start);
    deletion::count(reason, Amount { items, bytes });
    if items == 0 {
        return;
    }
    let (first_offset, last_offset) = (offsets.start.get(), offsets.end.get() - 1);
    // Kafka Streams deletes records of each repartition topic twice a minute.
    if [
        StartReason::DeleteRecords.name(),
        StartReason::Leader.name(),
        StartReason::Metadata.name(),
    ]
    .contains(&reason)
    {
        tracing::debug!(
            log,
            reason,
            first_offset,
            last_offset,
            "records were removed"
        );
    } else {
        tracing::info!(
            log,
            reason,
            first_offset,
            last_offset,
            "records were removed"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uncommitted_records_are_those_above_the_high_watermark() {
        let log = |local_start, high_watermark| LogOffsets {
            log_start: Offset::FIRST,
            local_start: Offset::new(local_start),
            high_watermark: Offset::new(high_watermark),
            last_stable: Offset::FIRST,
            flushed_end: Offset::new(20),
            log_end: Offset::new(20),
        };
        let allows = |log, end| TruncationReason::Uncommitted.allows(&log, Offset::new(end));
        assert!(allows(log(5, 10), 10) && allows(log(5, 10), 30));
        assert!(!allows(log(5, 10), 9));
        assert!(allows(log(10, 10), 0), "the log has no committed record");
    }
}
