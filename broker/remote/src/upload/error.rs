//! Why an upload has failed.

use chronik_base::ids::Offset;
use chronik_core::log::ReadError;
use chronik_core::metadata::Refused;

use crate::format::FormatError;
use crate::manifest::ObjectError;
use crate::ownership::NotOwner;
use crate::store::StoreError;

#[derive(Debug, thiserror::Error)]
pub(super) enum UploadError {
    /// The previous manifest could not be read, or an object that has to leave its pack.
    #[error(transparent)]
    Manifest(#[from] ObjectError),
    #[error(transparent)]
    Put(#[from] StoreError),
    #[error("cannot read the log at offset {offset}: {source}")]
    Read { offset: Offset, source: ReadError },
    #[error("the log is damaged at or after offset {offset}: {source}")]
    DamagedLog { offset: Offset, source: FormatError },
    #[error("the log has no whole batch at offset {0}")]
    NoBatch(Offset),
    #[error("the log ends at offset {log_end}, but was uploaded up to {remote_end}")]
    ShortLog { log_end: Offset, remote_end: Offset },
    #[error(
        "the disk and the object store have different records at the offsets from {from} below {end}, so the disk keeps its own; if this lasts, save them and delete the records below {end} (see: chronik topic delete-records)"
    )]
    Rewritten { from: Offset, end: Offset },
    #[error("the commit was refused: {0}")]
    Refused(#[from] Refused),
    #[error(transparent)]
    NotOwner(#[from] NotOwner),
    #[error("this node no longer leads the partition")]
    NotLeader,
    #[error("compaction has removed tombstones or markers during the upload")]
    Purged,
}

impl UploadError {
    /// Whether nothing is wrong, but the log or its leader has changed since the upload was planned.
    pub(super) fn is_outdated(&self) -> bool {
        match self {
            Self::Read { source, .. } => matches!(
                source,
                ReadError::OutOfRange { .. } | ReadError::Remote { .. } | ReadError::Closed
            ),
            Self::Refused(refused) => matches!(
                refused,
                Refused::FencedLeaderEpoch
                    | Refused::UnknownTopic
                    | Refused::TopicTiered
                    | Refused::PackTooOld
            ),
            Self::NotOwner(_) | Self::NotLeader | Self::Purged => true,
            Self::Manifest(_)
            | Self::Put(_)
            | Self::DamagedLog { .. }
            | Self::NoBatch(_)
            | Self::Rewritten { .. }
            | Self::ShortLog { .. } => false,
        }
    }

    /// Whether the previous manifest is missing or damaged.
    pub(super) fn is_manifest_lost(&self) -> bool {
        matches!(self, Self::Manifest(error) if error.is_lost())
    }
}
