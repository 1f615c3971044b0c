//! Errors of logs: refused appends, failed reads, failed file operations.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use chronik_base::ids::{Offset, ProducerId};
use chronik_base::io::disk::{is_full_error, is_out_of_descriptors};
use chronik_base::record::RecordError;

use super::files;
use crate::wal::WalError;

/// Why an append was refused. Nothing of it was stored.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// The batch's CRC, size or structure is wrong.
    #[error("corrupt batch: {0}")]
    Corrupt(String),
    /// Records break the format's or the topic's rules.
    #[error("invalid record: {message}")]
    InvalidRecord {
        message: String,
        /// The invalid records; empty if the batch as a whole is invalid.
        records: Vec<RecordError>,
    },
    /// Timestamps are out of the topic's bounds.
    #[error("timestamp out of range: {message}")]
    InvalidTimestamp {
        message: String,
        /// The invalid records; empty if the batch as a whole is invalid.
        records: Vec<RecordError>,
    },
    #[error("batch of {size} bytes is larger than max.message.bytes {limit}")]
    TooLarge { size: usize, limit: u32 },
    /// The batch itself is small enough, but not its records after decompression.
    #[error(
        "the batch has more than {limit} bytes after decompression, \
         which is the limit of the broker's setting chronik.max.decompressed.batch.bytes"
    )]
    DecompressedTooLarge { limit: usize },
    #[error("{size} bytes are more than segment.bytes {limit}")]
    LargerThanSegment { size: usize, limit: u32 },
    /// The producer's sequence numbers have a gap.
    #[error("out of order sequence: expected {expected}, got {got}")]
    OutOfOrderSequence { expected: i32, got: i32 },
    /// An earlier batch of the producer may be missing (rule first-batch). The append must be retried.
    #[error(
        "the partition does not know this producer, whose batch begins with sequence {0}, not 0: \
         the batch is accepted when the producer retries it, after any earlier ones"
    )]
    UnconfirmedSequence(i32),
    /// A newer instance of the producer has fenced this one.
    #[error("producer epoch {got} is fenced by epoch {current}")]
    InvalidProducerEpoch {
        /// The newest known epoch.
        current: i16,
        got: i16,
    },
    /// A producer sent a batch outside of its open transaction.
    #[error("producer {0} has an open transaction: its batches must be transactional")]
    InvalidTransactionState(ProducerId),
    /// A transactional batch was not verified, or its transaction has ended since.
    #[error("the batch is not part of an ongoing transaction of producer {0}")]
    NotInTransaction(ProducerId),
    /// The verification guard is too old, or of an earlier leader epoch. The append may be retried.
    #[error("the verification of the transaction has expired")]
    VerificationExpired,
    /// A transaction marker comes from a coordinator that was replaced.
    #[error("coordinator epoch {got} is older than {current}")]
    CoordinatorFenced {
        /// The newest known coordinator epoch.
        current: i32,
        got: i32,
    },
    /// The disk is full, or no file descriptor is free. The append may be retried.
    #[error("the disk is full, or the broker has no free file descriptor")]
    DiskFull,
    /// The log is being deleted, or a newer leader epoch has begun.
    #[error("the log is closed, or a newer leader epoch has begun")]
    Closed,
}

/// Why a read failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The offset is below the log start or beyond the log end.
    #[error("offset {offset} is not in {start}..={end}")]
    OutOfRange {
        offset: i64,
        start: Offset,
        end: Offset,
    },
    /// The offset is in the log, but below the local start.
    #[error(
        "offset {offset} is only in the object store: this disk has the log from {local_start} on"
    )]
    Remote { offset: Offset, local_start: Offset },
    /// The disk failed, or its data is corrupt.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The data is not in the page cache, and the request does not allow waiting for the disk.
    #[error("the data must be read from the disk")]
    WouldBlock,
    /// The log is being deleted.
    #[error("the log is closed")]
    Closed,
}

/// A failure of a log's files.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    #[error("{action} {path}: {source}")]
    Io {
        /// What was attempted, like "reading".
        action: &'static str,
        path: PathBuf,
        source: std::io::Error,
    },
    /// The file does not hold what was written to it.
    #[error("{path} is corrupt at byte {position}: {what}")]
    Corrupt {
        path: PathBuf,
        position: u64,
        what: String,
    },
    /// The records are in a known hole of the segment.
    #[error("{path} is damaged: the offsets {} to {} cannot be read", offsets.start, offsets.end.get() - 1)]
    Damaged {
        path: PathBuf,
        offsets: Range<Offset>,
        /// No replica has an intact copy.
        is_lost: bool,
    },
    /// The segment left its log during a read. The log reads again, unless that happens repeatedly.
    #[error("{0} was replaced or removed while it was read")]
    Replaced(PathBuf),
    /// The directory of a new log would be that of another topic.
    #[error(
        "topic {topic} would share its directory with {other}, because the file system ignores case; use another name, \
         or delete the other one and wait for file.delete.delay.ms"
    )]
    FolderTaken { topic: String, other: String },
    /// The data directory has failed or stalled, or was replaced or removed.
    #[error("the data directory {0} is offline")]
    DirOffline(PathBuf),
    /// Records were to be removed for a reason that does not hold. They are still there.
    #[error("refusing to remove records: {0}")]
    Unproven(String),
    #[error(transparent)]
    Wal(#[from] WalError),
}

impl LogError {
    /// Adds the attempted action and the path to an I/O error, for `map_err`.
    pub(super) fn io(action: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        move |source| Self::Io {
            action,
            path: path.to_owned(),
            source,
        }
    }

    /// Whether a read that must not wait for the disk found data missing in the page cache.
    pub(super) fn would_block(&self) -> bool {
        matches!(self, Self::Io { source, .. } if source.kind() == std::io::ErrorKind::WouldBlock)
    }

    /// Whether the content of a file is lost: it is damaged, or the disk cannot read it.
    pub(super) fn is_unreadable(&self) -> bool {
        match self {
            Self::Corrupt { .. } | Self::Damaged { .. } => true,
            Self::Io { action, source, .. } => *action == "reading" && is_lost_content(source),
            Self::Replaced(_)
            | Self::FolderTaken { .. }
            | Self::DirOffline(_)
            | Self::Unproven(_)
            | Self::Wal(_) => false,
        }
    }

    /// The base offset of the segment, if this says that a part of one is lost.
    pub(super) fn unreadable_segment(&self) -> Option<Offset> {
        let (Self::Corrupt { path, .. } | Self::Io { path, .. }) = self else {
            return None;
        };
        files::offset_of(path.file_name()?.to_str()?, ".log").filter(|_| self.is_unreadable())
    }

    /// Whether the disk was full, no file descriptor was free, another topic has the directory, or the
    /// data directory is offline. The operation may succeed later.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Io { source, .. } => is_full_error(source) || is_out_of_descriptors(source),
            Self::FolderTaken { .. } | Self::DirOffline(_) => true,
            Self::Corrupt { .. }
            | Self::Damaged { .. }
            | Self::Replaced(_)
            | Self::Unproven(_)
            | Self::Wal(_) => false,
        }
    }
}

/// Whether a read has failed because of the file: it is gone or too short, or the disk cannot read it.
pub(super) fn is_lost_content(error: &io::Error) -> bool {
    use io::ErrorKind::{Interrupted, OutOfMemory, PermissionDenied, WouldBlock};
    !matches!(
        error.kind(),
        WouldBlock | Interrupted | OutOfMemory | PermissionDenied
    ) && !is_full_error(error)
        && !is_out_of_descriptors(error)
}

impl AppendError {
    /// An error of a batch as a whole, not of single records.
    pub(super) fn invalid(message: impl Into<String>) -> Self {
        Self::InvalidRecord {
            message: message.into(),
            records: Vec::new(),
        }
    }
}
