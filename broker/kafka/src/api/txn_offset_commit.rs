//! TxnOffsetCommit (KIP-98, KIP-447, KIP-890): stores offsets of a group in a transaction.

use chronik_base::security::acl::AclOperation;
use chronik_coordinator::group::GroupRequest;
use chronik_coordinator::runtime::{Producer, WriteError};
use chronik_coordinator::transaction::ClaimedProducer;
use chronik_core::log::Verification;
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_wire::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_wire::{OffsetCommitRequest, TxnOffsetCommitRequest, TxnOffsetCommitResponse};

use super::offset_commit::{CommitPlan, commit_request};
use crate::RequestContext;
use crate::common::group_requests::{joinable_group, owned};
use crate::common::transaction_requests::{PartitionVerifier, transaction_version};

/// First version whose clients know `CoordinatorLoadInProgress` (KAFKA-7296).
const LOAD_IN_PROGRESS_VERSION: i16 = 2;
/// First version whose clients know `TransactionAbortable`.
const TRANSACTION_ABORTABLE_VERSION: i16 = 4;
/// First version that needs no AddOffsetsToTxn.
const TRANSACTION_V2_VERSION: i16 = 5;
/// First version with topic ids, and with the errors of consumer groups.
const TOPIC_IDS_VERSION: i16 = 6;

/// Responds once the offsets are durable and replicated. They count when the transaction commits.
pub async fn handle(
    context: &RequestContext,
    request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let plain = without_transaction(&request);
    let commit = |offsets| async {
        let group = joinable_group(&request.group_id)?;
        let commit = commit_request(&plain, offsets, context.version >= TOPIC_IDS_VERSION)?;
        let transaction = join_transaction(context, &request).await?;
        let commit = |reply| {
            GroupRequest::CommitTransactionalOffsets(commit, transaction, reply)
                .limited(context.client())
        };
        context
            .broker
            .groups
            .request_with_timeout(&group, commit)
            .await?
    };
    let allowed = context
        .access()
        .authorize_transactional_id(AclOperation::Write, &request.transactional_id);
    let plan = CommitPlan::new(
        context,
        &plain,
        context.version >= TOPIC_IDS_VERSION,
        allowed,
    );
    let mut errors = plan.execute(commit).await.into_iter();
    let topics = request.topics.iter().filter(|it| !it.partitions.is_empty());
    let topics = topics.map(|topic| {
        let partitions = topic
            .partitions
            .iter()
            .zip(&mut errors)
            .map(|(partition, error)| {
                message!(TxnOffsetCommitResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: client_error(error, context.version).code()
                })
            });
        message!(TxnOffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: partitions.collect()
        })
    });
    message!(TxnOffsetCommitResponse {
        topics: topics.collect()
    })
}

/// The part of the request that is checked like an OffsetCommit.
fn without_transaction(request: &TxnOffsetCommitRequest) -> OffsetCommitRequest {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            message!(OffsetCommitRequestPartition {
                partition_index: partition.partition_index,
                committed_offset: partition.committed_offset,
                committed_leader_epoch: partition.committed_leader_epoch,
                committed_metadata: partition.committed_metadata.clone()
            })
        });
        message!(OffsetCommitRequestTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: partitions.collect()
        })
    });
    message!(OffsetCommitRequest {
        group_id: request.group_id.clone(),
        generation_id_or_member_epoch: request.generation_id_or_member_epoch,
        member_id: request.member_id.clone(),
        group_instance_id: request.group_instance_id.clone(),
        topics: topics.collect()
    })
}

/// Makes sure that the group's partition is in the transaction (rule txn-verification).
async fn join_transaction(
    context: &RequestContext,
    request: &TxnOffsetCommitRequest,
) -> Result<(Producer, Verification), ErrorCode> {
    let broker = &context.broker;
    let partition = broker.groups.runtime.partition_of(&request.group_id);
    let partition = partition
        .and_then(|id| broker.partitions.get(&id))
        .ok_or(ErrorCode::NotCoordinator)?;
    let producer = ClaimedProducer {
        id: request.producer_id,
        epoch: request.producer_epoch,
    };
    let producer = producer
        .valid()
        .ok_or(ErrorCode::InvalidProducerIdMapping)?;
    let version = transaction_version(context.version, TRANSACTION_V2_VERSION);
    let mut verifier = PartitionVerifier::new(owned(&request.transactional_id), producer, version);
    let verification = verifier
        .add(broker, &partition, -1)
        .map_err(|error| WriteError::from(&error).code())?;
    let rejected = verifier
        .rejected_partitions(broker, context.version >= TRANSACTION_ABORTABLE_VERSION)
        .await;
    rejected
        .into_values()
        .next()
        .map_or(Ok((producer, verification)), Err)
}

/// Replaces errors that clients of this version do not expect.
fn client_error(error: ErrorCode, version: i16) -> ErrorCode {
    match error {
        ErrorCode::CoordinatorLoadInProgress if version < LOAD_IN_PROGRESS_VERSION => {
            ErrorCode::CoordinatorNotAvailable
        }
        ErrorCode::ConcurrentTransactions if version < TRANSACTION_V2_VERSION => {
            ErrorCode::CoordinatorNotAvailable
        }
        ErrorCode::StaleMemberEpoch if version < TOPIC_IDS_VERSION => ErrorCode::IllegalGeneration,
        error => error,
    }
}
