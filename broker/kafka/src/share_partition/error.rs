//! Errors of share partitions.

use chronik_protocol::ErrorCode;

/// Why a share partition refused a fetch or an acknowledgement. Clients see the message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ShareError {
    /// Also if the share coordinator knows a newer leader, or the group's offsets were changed.
    #[error("This node does not lead the share partition.")]
    NotLeader,
    #[error(
        "The group has no state for this partition, because it was never assigned to a member."
    )]
    NotInitialized,
    #[error("The share coordinator is not available.")]
    CoordinatorNotAvailable,
    #[error("The group has not fetched the partition from this leader.")]
    NotFetched,
    #[error("The member does not hold the record. Its lock may have expired.")]
    NotAcquired,
    #[error("The acknowledged offsets reach beyond the records that were delivered.")]
    BeyondAcquired,
    #[error("The group has share.renew.acknowledge.enable=false.")]
    RenewDisabled,
}

impl ShareError {
    pub fn code(self) -> ErrorCode {
        match self {
            Self::NotLeader => ErrorCode::NotLeaderOrFollower,
            Self::NotInitialized => ErrorCode::UnknownServerError,
            Self::CoordinatorNotAvailable => ErrorCode::CoordinatorNotAvailable,
            Self::NotFetched => ErrorCode::UnknownTopicOrPartition,
            Self::NotAcquired | Self::RenewDisabled => ErrorCode::InvalidRecordState,
            Self::BeyondAcquired => ErrorCode::InvalidRequest,
        }
    }
}
