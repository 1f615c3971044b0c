//! AddPartitionsToTxn (KIP-98, KIP-890): adds partitions to a transaction, or checks that they are
//! in it.

use chronik_base::ids::{PartitionIndex, TopicPartition};
use chronik_base::security::acl::AclOperation;
use chronik_coordinator::transaction::{ClaimedProducer, Operation};
use chronik_core::metadata::Image;
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use kafka_wire::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use kafka_wire::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

use crate::RequestContext;
use crate::common::group_requests::has_partition;
use crate::common::topics::is_internal;
use crate::common::transaction_requests::{client_error, transaction_version};

/// First version whose clients know `ProducerFenced`.
const PRODUCER_FENCED_VERSION: i16 = 2;
/// First version with several transactions. In Kafka, only brokers send it.
const BROKER_VERSION: i16 = 4;

pub async fn handle(
    context: &RequestContext,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    if context.version < BROKER_VERSION {
        let transaction = message!(AddPartitionsToTxnTransaction {
            transactional_id: request.v3_and_below_transactional_id,
            producer_id: request.v3_and_below_producer_id,
            producer_epoch: request.v3_and_below_producer_epoch,
            topics: request.v3_and_below_topics,
        });
        return message!(AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below: add(context, &transaction).await
        });
    }
    if let Err(error) = context
        .access()
        .authorize_cluster(AclOperation::ClusterAction)
    {
        return message!(AddPartitionsToTxnResponse {
            error_code: error.code()
        });
    }
    let mut results_by_transaction = Vec::new();
    for transaction in request.transactions {
        results_by_transaction.push(message!(AddPartitionsToTxnResult {
            topic_results: add(context, &transaction).await,
            transactional_id: transaction.transactional_id,
        }));
    }
    message!(AddPartitionsToTxnResponse {
        results_by_transaction
    })
}

/// Adds all partitions, or none.
async fn add(
    context: &RequestContext,
    transaction: &AddPartitionsToTxnTransaction,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let image = context.broker.metadata.image();
    let found = find_partitions(context, &image, transaction);
    let response = match found.iter().copied().collect() {
        Ok(partitions) => {
            let operation = operation(transaction, partitions, context.version);
            context
                .broker
                .transactions
                .execute_limited(context.client(), &transaction.transactional_id, operation)
                .await
        }
        Err(_) => Err(ErrorCode::OperationNotAttempted),
    };
    let mut errors = found.into_iter().map(|found| match (found, &response) {
        (Err(error), _) => error,
        (_, Err(error)) => client_error(*error, context.version >= PRODUCER_FENCED_VERSION),
        (Ok(id), Ok(response)) if response.missing.contains(&id) => ErrorCode::TransactionAbortable,
        (Ok(_), Ok(_)) => ErrorCode::None,
    });
    let topics = transaction.topics.iter().map(|topic| {
        let partitions =
            topic
                .partitions
                .iter()
                .zip(&mut errors)
                .map(|(&partition_index, error)| {
                    message!(AddPartitionsToTxnPartitionResult {
                        partition_index,
                        partition_error_code: error.code()
                    })
                });
        message!(AddPartitionsToTxnTopicResult {
            name: topic.name.clone(),
            results_by_partition: partitions.collect()
        })
    });
    topics.collect()
}

fn operation(
    transaction: &AddPartitionsToTxnTransaction,
    partitions: Vec<TopicPartition>,
    api_version: i16,
) -> Operation {
    let producer = ClaimedProducer {
        id: transaction.producer_id,
        epoch: transaction.producer_epoch,
    };
    if transaction.verify_only {
        return Operation::VerifyPartitions {
            producer,
            partitions,
        };
    }
    let version = transaction_version(api_version, BROKER_VERSION);
    Operation::AddPartitions {
        producer,
        partitions,
        version,
    }
}

/// Looks up each partition of the transaction, in the order of the request.
fn find_partitions(
    context: &RequestContext,
    image: &Image,
    transaction: &AddPartitionsToTxnTransaction,
) -> Vec<Result<TopicPartition, ErrorCode>> {
    // From `BROKER_VERSION` on, the right on the cluster stands for all others.
    let access = (context.version < BROKER_VERSION).then(|| context.access());
    let id = &transaction.transactional_id;
    let allowed = access.map_or(Ok(()), |it| {
        it.authorize_transactional_id(AclOperation::Write, id)
    });
    let mut found = Vec::new();
    for topic in &transaction.topics {
        let allowed = allowed.and_then(|()| {
            access.map_or(Ok(()), |it| {
                it.authorize_topic(AclOperation::Write, &topic.name)
            })
        });
        found.extend(topic.partitions.iter().map(|index| {
            allowed.and_then(|()| find_partition(image, context.version, &topic.name, *index))
        }));
    }
    found
}

fn find_partition(
    image: &Image,
    api_version: i16,
    topic: &str,
    index: i32,
) -> Result<TopicPartition, ErrorCode> {
    if api_version < BROKER_VERSION && is_internal(topic) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    let topic = image
        .topic(topic)
        .filter(|topic| has_partition(topic, index));
    Ok(TopicPartition {
        topic: topic.ok_or(ErrorCode::UnknownTopicOrPartition)?.id,
        partition: PartitionIndex::new(index),
    })
}
