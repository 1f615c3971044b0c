//! The reasons for which a write of a coordinator has no effect.

use chronik_core::log::AppendError;
use chronik_core::stream::PartitionError;
use chronik_protocol::ErrorCode;

/// The reason for which a write has no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// This node does not lead the partition any more.
    #[error("this node does not lead the partition")]
    NotLeader,
    /// Too few in-sync replicas, a timeout, or a full disk. A retry may help.
    #[error("the partition could not take the write now")]
    Unavailable,
    /// The write is larger than a batch of the topic may be.
    #[error("the write is larger than the topic's max.message.bytes")]
    TooLarge,
    #[error("the partition refused the write")]
    Refused,
    /// The write belongs to a transaction that has ended, or whose producer or coordinator is fenced.
    #[error("the partition refused the write of a transaction: {0:?}")]
    Transaction(ErrorCode),
}

impl WriteError {
    /// The error code for clients.
    pub const fn code(self) -> ErrorCode {
        match self {
            Self::Transaction(code) => code,
            Self::NotLeader => ErrorCode::NotCoordinator,
            Self::Unavailable => ErrorCode::CoordinatorNotAvailable,
            Self::TooLarge | Self::Refused => ErrorCode::UnknownServerError,
        }
    }

    /// The error code for OffsetCommit and OffsetDelete.
    pub const fn offset_error(self) -> ErrorCode {
        match self {
            Self::TooLarge => ErrorCode::InvalidCommitOffsetSize,
            _ => self.code(),
        }
    }
}

impl From<&PartitionError> for WriteError {
    fn from(error: &PartitionError) -> Self {
        match error {
            PartitionError::NotLeader
            | PartitionError::FencedLeaderEpoch
            | PartitionError::UnknownLeaderEpoch
            | PartitionError::Append(AppendError::Closed)
            | PartitionError::Log(_) => Self::NotLeader,
            PartitionError::NotEnoughReplicas
            | PartitionError::NotEnoughReplicasAfterAppend
            | PartitionError::OffsetNotAvailable
            | PartitionError::WritesFenced
            | PartitionError::Append(AppendError::DiskFull | AppendError::VerificationExpired) => {
                Self::Unavailable
            }
            PartitionError::Append(
                AppendError::TooLarge { .. }
                | AppendError::DecompressedTooLarge { .. }
                | AppendError::LargerThanSegment { .. },
            ) => Self::TooLarge,
            PartitionError::Append(AppendError::InvalidProducerEpoch { .. }) => {
                Self::Transaction(ErrorCode::InvalidProducerEpoch)
            }
            PartitionError::Append(AppendError::CoordinatorFenced { .. }) => {
                Self::Transaction(ErrorCode::TransactionCoordinatorFenced)
            }
            PartitionError::Append(AppendError::NotInTransaction(_)) => {
                Self::Transaction(ErrorCode::InvalidTxnState)
            }
            PartitionError::MirrorTopic => Self::Transaction(ErrorCode::PolicyViolation),
            PartitionError::Append(_) | PartitionError::Read(_) => Self::Refused,
        }
    }
}
