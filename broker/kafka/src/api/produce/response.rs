//! Builds the response of a Produce request from the outcome of each partition.

use std::sync::Arc;

use chronik_core::log::AppendError;
use chronik_core::stream::{AppendReceipt, Partition, PartitionError};
use chronik_protocol::ErrorCode;
use chronik_protocol::produce::{PartitionResponse, encode_response};
use smallvec::SmallVec;

use super::delayed_produce::{AckStatus, AppendedRequest};
use crate::common::errors::ToErrorCode;
use crate::common::replica_lookup::current_leader;
use crate::request_handler::ApiResponse;

pub(super) const WRITES_FENCED: &str = "Writes to the topic are fenced, because it is being promoted in \
    another cluster. Produce there, or lift the fence: chronik mirror unfence --topic NAME";

/// The outcome of appending the records of one partition.
pub(super) enum PartitionOutcome {
    /// Nothing was appended.
    Rejected(PartitionResponse),
    /// The records were passed on to the source of a mirror. This is a timeout until they are back.
    Forwarded(PartitionResponse),
    /// The records are in the log. Unless acks=0, the next slot of the countdown has their
    /// acknowledgement.
    Appended {
        index: i32,
        partition: Arc<Partition>,
        accepted: AppendReceipt,
    },
}

/// Builds the response. With acks=0 there is none, and an error can only be reported by closing the
/// connection.
pub(super) fn build_response(
    request: AppendedRequest,
    statuses: SmallVec<AckStatus, 2>,
) -> ApiResponse {
    if request.timeout.is_none() {
        let failed = request
            .outcomes
            .iter()
            .any(|outcome| matches!(outcome, PartitionOutcome::Rejected(_)));
        return if failed {
            ApiResponse::CloseConnection
        } else {
            ApiResponse::NoOp
        };
    }
    let mut statuses = statuses.into_iter();
    let mut partitions: SmallVec<PartitionResponse, 1> = request
        .outcomes
        .into_iter()
        .map(|outcome| match outcome {
            PartitionOutcome::Rejected(response) | PartitionOutcome::Forwarded(response) => {
                response
            }
            PartitionOutcome::Appended {
                index,
                partition,
                accepted,
            } => {
                let status = statuses
                    .next()
                    .expect("each append has a slot, in the same order");
                appended_response(index, &partition, &accepted, status)
            }
        })
        .collect();
    let mut endpoints = Vec::new();
    let is_stale =
        |partition: &PartitionResponse| partition.error == ErrorCode::NotLeaderOrFollower;
    if partitions.iter().any(is_stale) {
        let image = request.context.broker.metadata.image();
        let topics = request
            .topics
            .iter()
            .flat_map(|(topic, count)| std::iter::repeat_n(topic, *count));
        for (partition, topic) in partitions
            .iter_mut()
            .zip(topics)
            .filter(|(partition, _)| is_stale(partition))
        {
            partition.current_leader = Some(current_leader(
                &image,
                &request.context.session.listener,
                topic,
                partition.index,
                &mut endpoints,
            ));
        }
    }
    ApiResponse::Send(encode_response(
        request.context.version,
        &request.topics,
        &partitions,
        &endpoints,
        request.context.throttle.time_ms(),
    ))
}

fn appended_response(
    index: i32,
    partition: &Partition,
    accepted: &AppendReceipt,
    status: AckStatus,
) -> PartitionResponse {
    let error = match status {
        AckStatus::Acknowledged => ErrorCode::None,
        AckStatus::Pending => ErrorCode::RequestTimedOut,
        // The response has the offsets, because the records are in the log.
        AckStatus::Failed(PartitionError::NotEnoughReplicasAfterAppend) => {
            ErrorCode::NotEnoughReplicasAfterAppend
        }
        AckStatus::Failed(error) => return rejected_response(index, &error, -1),
    };
    PartitionResponse {
        base_offset: accepted.appended.base_offset.get(),
        log_append_time_ms: accepted.appended.log_append_time_ms.unwrap_or(-1),
        log_start_offset: partition.offsets().log_start.get(),
        ..PartitionResponse::without_offsets(index, error)
    }
}

/// Builds the response for records that have not passed the checks before the log's.
pub(super) fn failed_check_response(index: i32, error: ErrorCode) -> PartitionResponse {
    let mut response = PartitionResponse::without_offsets(index, error);
    // The error code alone says that the name is invalid.
    if error == ErrorCode::InvalidTopicException {
        response.error_message =
            Some("It is an internal topic, to which only the brokers write.".to_owned());
    }
    response
}

/// Builds the response for records that were not appended. As in Kafka, it has the log start offset
/// if the log has validated the records, and a message if single records are invalid.
pub(super) fn rejected_response(
    index: i32,
    error: &PartitionError,
    log_start_offset: i64,
) -> PartitionResponse {
    let mut response = PartitionResponse::without_offsets(index, error.error_code());
    let error = match error {
        PartitionError::Append(error) => error,
        PartitionError::WritesFenced => {
            response.error_message = Some(WRITES_FENCED.to_owned());
            return response;
        }
        // It has become one since the check. The next attempt is refused or forwarded.
        PartitionError::MirrorTopic => {
            response.error = ErrorCode::NotEnoughReplicas;
            return response;
        }
        _ => return response,
    };
    match error {
        AppendError::InvalidRecord { message, records }
        | AppendError::InvalidTimestamp { message, records } => {
            response.log_start_offset = log_start_offset;
            response.error_message = (!records.is_empty()).then(|| message.clone());
            response.record_errors.clone_from(records);
        }
        AppendError::OutOfOrderSequence { .. }
        | AppendError::InvalidProducerEpoch { .. }
        | AppendError::InvalidTransactionState(_)
        | AppendError::NotInTransaction(_)
        | AppendError::CoordinatorFenced { .. } => response.log_start_offset = log_start_offset,
        // The error code alone would make users look for `max.message.bytes`, or for a node that is down.
        AppendError::DecompressedTooLarge { .. } | AppendError::UnconfirmedSequence(_) => {
            response.error_message = Some(error.to_string());
        }
        // The error code only says that there is a problem with the storage.
        AppendError::DiskFull => {
            response.error_message =
                Some("The broker's disk is full, or it has no free file descriptor.".to_owned());
        }
        AppendError::Corrupt(_)
        | AppendError::TooLarge { .. }
        | AppendError::LargerThanSegment { .. }
        | AppendError::VerificationExpired
        | AppendError::Closed => {}
    }
    response
}
