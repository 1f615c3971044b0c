//! DescribeTransactions (KIP-664): returns the state of transactional ids.
//!
//! Duplicates in a request are only answered once, so that a short request cannot cause a huge
//! response.

use std::collections::HashSet;

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_coordinator::transaction::TransactionMetadata;
use chronik_protocol::message;
use kafka_wire::describe_transactions_response::{TopicData, TransactionState};
use kafka_wire::{DescribeTransactionsRequest, DescribeTransactionsResponse};

use crate::RequestContext;
use crate::authorization::Access;
use crate::common::group_requests::wire;

pub async fn handle(
    context: &RequestContext,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let mut transaction_states = Vec::new();
    let access = context.access();
    let mut seen = HashSet::new();
    for id in request
        .transactional_ids
        .iter()
        .filter(|id| seen.insert(*id))
    {
        let found = match access.authorize_transactional_id(AclOperation::Describe, id) {
            Ok(()) => context.broker.transactions.describe(id).await,
            Err(error) => Err(error),
        };
        let mut state = match found {
            Ok(metadata) => describe(access, &metadata),
            Err(error) => message!(TransactionState {
                error_code: error.code()
            }),
        };
        state.transactional_id = id.clone();
        transaction_states.push(state);
    }
    message!(DescribeTransactionsResponse { transaction_states })
}

/// Leaves out the topics that the client may not describe.
fn describe(access: Access<'_>, metadata: &TransactionMetadata) -> TransactionState {
    let topics = metadata
        .topics
        .values()
        .filter(|topic| access.allows(AclOperation::Describe, Resource::Topic(&topic.name)));
    let topics = topics.map(|topic| {
        message!(TopicData {
            topic: wire(&topic.name),
            partitions: topic.partitions.iter().map(|index| index.get()).collect()
        })
    });
    message!(TransactionState {
        transaction_state: metadata.state.name().into(),
        transaction_timeout_ms: metadata.timeout_ms,
        transaction_start_time_ms: metadata.start_ms,
        producer_id: metadata.producer.id.get(),
        producer_epoch: metadata.producer.epoch.get(),
        topics: topics.collect(),
    })
}
