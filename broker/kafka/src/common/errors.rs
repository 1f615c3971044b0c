//! Translates errors of the metadata plane, of partitions and of logs to Kafka's error codes.

use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_config::topic_rules::PolicyViolation;
use chronik_core::log::{AppendError, LogError, ReadError};
use chronik_core::metadata::propose::CommandError;
use chronik_core::metadata::{ProposeError, Refused};
use chronik_core::stream::{Partition, PartitionError};
use chronik_protocol::{ErrorCode, StrBytes};
use chronik_remote::read::RemoteReadError;

static READ_FAILURES: RateLimitedLog = RateLimitedLog::new("partitions that could not be read");

/// The longest message in a response, in bytes. Messages quote names and values from the request,
/// which can be as long as a string on the wire. A response can have one message for each
/// partition.
const MAX_MESSAGE_BYTES: usize = 512;

/// An error code with a message, for responses that have both.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ApiError {
    pub code: ErrorCode,
    pub message: Option<String>,
}

impl ApiError {
    /// A message that is too long is cut off.
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: Some(shortened(message.into())),
        }
    }

    /// An error without a message, where Kafka sends none.
    pub(crate) const fn without_message(code: ErrorCode) -> Self {
        Self {
            code,
            message: None,
        }
    }

    /// The message as a field of a response.
    pub(crate) fn message_field(&self) -> Option<StrBytes> {
        self.message.as_deref().map(StrBytes::from)
    }
}

/// Cuts a message off after `MAX_MESSAGE_BYTES`.
pub(crate) fn shortened(mut message: String) -> String {
    if message.len() > MAX_MESSAGE_BYTES {
        message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
        message.push('…');
        message.shrink_to_fit();
    }
    message
}

/// The error code and the message of an outcome, as fields of a response.
pub(crate) fn error_fields(outcome: &Result<(), ApiError>) -> (i16, Option<StrBytes>) {
    match outcome {
        Ok(()) => (ErrorCode::None.code(), None),
        Err(error) => (error.code.code(), error.message_field()),
    }
}

impl From<CommandError> for ApiError {
    fn from(error: CommandError) -> Self {
        match error {
            CommandError::NotCommitted(error) => error.into(),
            CommandError::Refused(refused) => refused.into(),
        }
    }
}

impl From<ProposeError> for ApiError {
    fn from(error: ProposeError) -> Self {
        let code = match error {
            ProposeError::TimedOut => return Self::without_message(ErrorCode::RequestTimedOut),
            ProposeError::TooLarge { .. } => ErrorCode::PolicyViolation,
            // Clients look up the controller again and retry.
            ProposeError::LeaderChanged | ProposeError::Stopping => ErrorCode::NotController,
        };
        Self::new(code, error.to_string())
    }
}

impl From<PolicyViolation> for ApiError {
    fn from(violation: PolicyViolation) -> Self {
        Self::new(ErrorCode::PolicyViolation, violation.to_string())
    }
}

impl From<Refused> for ApiError {
    fn from(refused: Refused) -> Self {
        let code = match refused {
            Refused::TopicExists => ErrorCode::TopicAlreadyExists,
            Refused::UnknownTopic | Refused::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            Refused::PartitionCountChanged => ErrorCode::InvalidPartitions,
            Refused::InvalidAssignment
            | Refused::NotEnoughInSync
            | Refused::RefillsLostReplicas => ErrorCode::InvalidReplicaAssignment,
            Refused::StaleBrokerEpoch => ErrorCode::StaleBrokerEpoch,
            Refused::UnknownNode => ErrorCode::BrokerIdNotRegistered,
            Refused::ElectionNotNeeded => ErrorCode::ElectionNotNeeded,
            Refused::PreferredLeaderNotAvailable => ErrorCode::PreferredLeaderNotAvailable,
            Refused::EligibleLeadersNotAvailable => ErrorCode::EligibleLeadersNotAvailable,
            Refused::UnknownCredential => {
                let message = "Attempt to delete a user credential that does not exist";
                return Self::new(ErrorCode::ResourceNotFound, message);
            }
            Refused::MirrorTopic
            | Refused::TopicProtected
            | Refused::TooManyReplicas { .. }
            | Refused::TooManyPartitions { .. }
            | Refused::TooManyEntries { .. } => ErrorCode::PolicyViolation,
            Refused::NoReassignment => ErrorCode::NoReassignmentInProgress,
            Refused::UnsupportedFeatureLevel | Refused::WrongUpgradeType => {
                ErrorCode::InvalidUpdateVersion
            }
            _ => ErrorCode::InvalidRequest,
        };
        Self::new(code, refused.to_string())
    }
}

/// Why records could not be read or searched.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadFailure {
    #[error(transparent)]
    Local(#[from] PartitionError),
    #[error(transparent)]
    Remote(#[from] RemoteReadError),
}

impl From<ReadError> for ReadFailure {
    fn from(error: ReadError) -> Self {
        Self::Local(error.into())
    }
}

/// Logs errors of the disk. The client only gets an error code, and the operator must know too.
/// Those of the object store were logged when the download failed.
pub(crate) fn log_storage_error(partition: &Partition, error: &ReadFailure) {
    if let ReadFailure::Local(error) = error
        && let PartitionError::Log(_) | PartitionError::Read(ReadError::Log(_)) = error
        && let Some(line) = READ_FAILURES.line()
    {
        let (topic, partition) = (partition.topic(), partition.index());
        tracing::error!(%topic, %partition, %error, left_out = line.left_out(), "failed to read a partition");
    }
}

/// An error of the data plane that a response reports by its code.
pub(crate) trait ToErrorCode {
    fn error_code(&self) -> ErrorCode;
}

impl ToErrorCode for ReadFailure {
    fn error_code(&self) -> ErrorCode {
        match self {
            Self::Local(error) => error.error_code(),
            // Clients retry after this one. After OFFSET_OUT_OF_RANGE they would skip records.
            Self::Remote(_) => ErrorCode::KafkaStorageError,
        }
    }
}

impl ToErrorCode for PartitionError {
    fn error_code(&self) -> ErrorCode {
        match self {
            Self::NotLeader => ErrorCode::NotLeaderOrFollower,
            Self::FencedLeaderEpoch => ErrorCode::FencedLeaderEpoch,
            Self::UnknownLeaderEpoch => ErrorCode::UnknownLeaderEpoch,
            Self::MirrorTopic => ErrorCode::PolicyViolation,
            // Every producer retries after this one.
            Self::NotEnoughReplicas | Self::WritesFenced => ErrorCode::NotEnoughReplicas,
            Self::NotEnoughReplicasAfterAppend => ErrorCode::NotEnoughReplicasAfterAppend,
            Self::OffsetNotAvailable => ErrorCode::OffsetNotAvailable,
            Self::Append(error) => error.error_code(),
            Self::Read(error) => error.error_code(),
            Self::Log(_) => ErrorCode::KafkaStorageError,
        }
    }
}

impl ToErrorCode for AppendError {
    fn error_code(&self) -> ErrorCode {
        match self {
            Self::Corrupt(_) => ErrorCode::CorruptMessage,
            Self::InvalidRecord { .. } => ErrorCode::InvalidRecord,
            Self::InvalidTimestamp { .. } => ErrorCode::InvalidTimestamp,
            // Java's producer then splits the batch and sends the parts.
            Self::TooLarge { .. } | Self::DecompressedTooLarge { .. } => ErrorCode::MessageTooLarge,
            Self::LargerThanSegment { .. } => ErrorCode::RecordListTooLarge,
            Self::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
            Self::InvalidProducerEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            Self::InvalidTransactionState(_) | Self::NotInTransaction(_) => {
                ErrorCode::InvalidTxnState
            }
            Self::VerificationExpired | Self::UnconfirmedSequence(_) => {
                ErrorCode::NotEnoughReplicas
            }
            Self::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
            Self::DiskFull => ErrorCode::KafkaStorageError,
            Self::Closed => ErrorCode::NotLeaderOrFollower,
        }
    }
}

impl ToErrorCode for ReadError {
    fn error_code(&self) -> ErrorCode {
        match self {
            Self::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            // Consumers don't retry this error, so it is only for records that no repair brings back.
            Self::Log(LogError::Damaged { is_lost: true, .. }) => ErrorCode::CorruptMessage,
            Self::Log(_) | Self::Remote { .. } | Self::WouldBlock => ErrorCode::KafkaStorageError,
            Self::Closed => ErrorCode::NotLeaderOrFollower,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_messages_are_cut_off_between_characters() {
        let message = |text: &str| ApiError::new(ErrorCode::InvalidRequest, text).message;
        let longest = "x".repeat(MAX_MESSAGE_BYTES);
        assert_eq!(message(&longest), Some(longest.clone()));
        assert_eq!(message(&format!("{longest}x")), Some(format!("{longest}…")));
        let umlauts = format!("x{}", "ä".repeat(MAX_MESSAGE_BYTES));
        let kept = MAX_MESSAGE_BYTES / 2 - 1;
        assert_eq!(message(&umlauts), Some(format!("x{}…", "ä".repeat(kept))));
    }
}
