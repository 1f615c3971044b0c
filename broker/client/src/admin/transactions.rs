//! Transactions, as their coordinators know them.

use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_protocol::message;
use kafka_wire::describe_transactions_response::TransactionState as DescribedTransaction;
use kafka_wire::list_transactions_response::TransactionState as ListedTransaction;
use kafka_wire::{DescribeTransactionsRequest, InitProducerIdRequest, ListTransactionsRequest};
use kafka_wire_core::StrBytes;

use super::single;
use crate::error::{Needs, check};
use crate::retry::{retry, retry_coordinator};
use crate::{ClientError, NetworkClient};

/// The states in which a transaction may still be open in a partition.
pub const OPEN_STATES: [&str; 4] = [
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "PrepareEpochFence",
];

/// The next version of InitProducerId is not stable in Apache Kafka.
const NEWEST_STABLE_VERSION: i16 = 5;

/// Lists the transactional ids in order, each with the node id of its coordinator.
pub async fn list_transactions(
    client: &NetworkClient,
    only_open: bool,
) -> Result<Vec<(i32, ListedTransaction)>, ClientError> {
    let mut request = ListTransactionsRequest::default();
    if only_open {
        request.state_filters = OPEN_STATES.map(StrBytes::from).to_vec();
    }
    let mut listed = Vec::new();
    for broker in client.metadata(Some(&[])).await?.brokers {
        let node = broker.node_id;
        let states = retry_coordinator(|| async {
            let response = client.broker(node).await?.send(&request).await?;
            check(|| "list transactions".to_owned(), response.error_code, None)?;
            Ok(response.transaction_states)
        });
        listed.extend(states.await?.into_iter().map(|state| (node, state)));
    }
    listed.sort_by(|(_, a), (_, b)| a.transactional_id.cmp(&b.transactional_id));
    Ok(listed)
}

/// Describes the current or last transaction of a transactional id.
pub async fn describe_transaction(
    client: &NetworkClient,
    id: &str,
) -> Result<DescribedTransaction, ClientError> {
    let request = message!(DescribeTransactionsRequest {
        transactional_ids: vec![StrBytes::from(id)]
    });
    let attempt = || format!("transaction {id}");
    retry_coordinator(|| async {
        let coordinator = client.transaction_coordinator(id).await?;
        let described = single(
            coordinator.send(&request).await?.transaction_states,
            attempt,
        )?;
        check(attempt, described.error_code, None)?;
        Ok(described)
    })
    .await
}

/// Takes a transactional id over, as a new producer would. That aborts its ongoing transaction.
pub async fn fence_producer(
    client: &NetworkClient,
    id: &str,
    transaction_timeout_ms: i32,
) -> Result<(), ClientError> {
    let request = message!(InitProducerIdRequest {
        transactional_id: Some(StrBytes::from(id)),
        transaction_timeout_ms,
    });
    retry(client, || async {
        let coordinator = client.transaction_coordinator(id).await?;
        let response = coordinator
            .send_up_to(NEWEST_STABLE_VERSION, &request)
            .await?;
        check(
            || format!("abort transaction {id}"),
            response.error_code,
            None,
        )
    })
    .await
    .needs(AclOperation::Write, ResourceType::TransactionalId, id)
}
