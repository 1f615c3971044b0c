//! AddOffsetsToTxn (KIP-98): adds a group's partition of `__consumer_offsets` to a transaction.

use chronik_base::record::TransactionVersion;
use chronik_base::security::acl::AclOperation;
use chronik_coordinator::transaction::{ClaimedProducer, Operation};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

use crate::RequestContext;
use crate::common::transaction_requests::client_error;

/// First version whose clients know `ProducerFenced`.
const PRODUCER_FENCED_VERSION: i16 = 2;

pub async fn handle(
    context: &RequestContext,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let error = add(context, &request)
        .await
        .err()
        .unwrap_or(ErrorCode::None);
    message!(AddOffsetsToTxnResponse {
        error_code: client_error(error, context.version >= PRODUCER_FENCED_VERSION).code()
    })
}

async fn add(context: &RequestContext, request: &AddOffsetsToTxnRequest) -> Result<(), ErrorCode> {
    let access = context.access();
    access.authorize_transactional_id(AclOperation::Write, &request.transactional_id)?;
    access.authorize_group(AclOperation::Read, &request.group_id)?;
    let groups = &context.broker.groups.runtime;
    // This creates the topic if no client has used a group yet.
    groups.find_coordinator(&request.group_id).await;
    let partition = groups.partition_of(&request.group_id);
    let operation = Operation::AddPartitions {
        producer: ClaimedProducer {
            id: request.producer_id,
            epoch: request.producer_epoch,
        },
        partitions: vec![partition.ok_or(ErrorCode::CoordinatorNotAvailable)?],
        version: TransactionVersion::V1,
    };
    let added = context
        .broker
        .transactions
        .execute(&request.transactional_id, operation);
    added.await.map(drop)
}
