//! The calls between the transaction coordinator and the leaders of partitions, and their encoding.

use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, NodeId, TopicPartition};
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_base::record::{TransactionResult, TransactionVersion};
use chronik_protocol::ErrorCode;
use tonic::Status;

use super::transitions::ClaimedProducer;
use crate::peers::{decode_partition, encode_partition, proto};
use crate::runtime::{Producer, TransactionMarker};

static CALLS_FAILED: RateLimitedLog = RateLimitedLog::new("failed calls for transactions");

/// A partition that needs a marker. A leader in another epoch refuses it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MarkerTarget {
    pub id: TopicPartition,
    pub leader_epoch: LeaderEpoch,
}

/// The question of a leader before the first batch of a transaction (rule txn-verification).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerificationRequest {
    pub transactional_id: Arc<str>,
    pub producer: Producer,
    pub partitions: Vec<TopicPartition>,
    /// With version 1 the client must have added the partitions. With version 2 they are added now.
    pub version: TransactionVersion,
    /// The highest coordinator epoch of the producer's markers in these partitions, or −1.
    pub seen_coordinator_epoch: i32,
}

impl VerificationRequest {
    pub(super) fn encode(&self) -> proto::AddPartitionsRequest {
        proto::AddPartitionsRequest {
            transactional_id: self.transactional_id.to_string(),
            producer: Some(encode_producer(self.producer)),
            partitions: self.partitions.iter().map(encode_partition).collect(),
            transaction_version: self.version.level().into(),
            seen_coordinator_epoch: self.seen_coordinator_epoch,
        }
    }

    pub(super) fn decode(request: &proto::AddPartitionsRequest) -> Option<Self> {
        Some(Self {
            transactional_id: request.transactional_id.as_str().into(),
            producer: decode_producer(request.producer?)?,
            partitions: request
                .partitions
                .iter()
                .map(decode_partition)
                .collect::<Option<_>>()?,
            version: TransactionVersion::from_level(request.transaction_version.try_into().ok()?),
            seen_coordinator_epoch: request.seen_coordinator_epoch,
        })
    }
}

/// The caller adds the fields about the sender.
pub(super) fn markers_request(
    marker: TransactionMarker,
    targets: &[MarkerTarget],
) -> proto::WriteMarkersRequest {
    let target = |target: &MarkerTarget| proto::MarkerTarget {
        partition: Some(encode_partition(&target.id)),
        leader_epoch: target.leader_epoch.get(),
    };
    proto::WriteMarkersRequest {
        producer: Some(encode_producer(marker.producer)),
        targets: targets.iter().map(target).collect(),
        commit: marker.result == TransactionResult::Commit,
        coordinator_epoch: marker.coordinator_epoch,
        transaction_version: marker.version.level().into(),
        ..Default::default()
    }
}

pub(super) fn decode_markers(
    request: &proto::WriteMarkersRequest,
) -> Option<(TransactionMarker, Vec<MarkerTarget>)> {
    let marker = TransactionMarker {
        producer: decode_producer(request.producer?)?,
        result: TransactionResult::from_is_commit(request.commit),
        coordinator_epoch: request.coordinator_epoch,
        version: TransactionVersion::from_level(request.transaction_version.try_into().ok()?),
    };
    let targets = request.targets.iter().map(|target| {
        Some(MarkerTarget {
            id: decode_partition(target.partition.as_ref()?)?,
            leader_epoch: target.leader_epoch.try_into().ok()?,
        })
    });
    Some((marker, targets.collect::<Option<_>>()?))
}

pub(super) fn partition_errors(errors: &[ErrorCode]) -> proto::PartitionErrors {
    let codes = errors.iter().map(|error| error.code().into()).collect();
    proto::PartitionErrors { codes }
}

/// The error code of each of `count` partitions. Those without a known code get `fallback`.
pub(super) fn error_codes(
    node: NodeId,
    response: Result<proto::PartitionErrors, Status>,
    count: usize,
    fallback: ErrorCode,
) -> Vec<ErrorCode> {
    if let Err(status) = &response
        && let Some(line) = CALLS_FAILED.line()
    {
        tracing::info!(%node, error = status.message(), left_out = line.left_out(), "a node did not respond to a call for a transaction");
    }
    let codes = response.unwrap_or_default().codes;
    let error = |index: usize| ErrorCode::from_code((*codes.get(index)?).try_into().ok()?);
    (0..count)
        .map(|index| error(index).unwrap_or(fallback))
        .collect()
}

fn encode_producer(producer: Producer) -> proto::Producer {
    proto::Producer {
        id: producer.id.get(),
        epoch: producer.epoch.get().into(),
    }
}

fn decode_producer(proto::Producer { id, epoch }: proto::Producer) -> Option<Producer> {
    let epoch = epoch.try_into().ok()?;
    ClaimedProducer { id, epoch }.valid()
}
