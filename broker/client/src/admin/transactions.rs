//! Transactions, as their coordinators know them.

use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_protocol::{ErrorCode, message};
use kafka_wire::describe_transactions_response::TransactionState as DescribedTransaction;
use kafka_wire::list_transactions_response::TransactionState as ListedTransaction;
use kafka_wire::{
    DescribeTransactionsRequest, EndTxnRequest, InitProducerIdRequest, ListTransactionsRequest,
};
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
/// The first version of EndTxn that gives the producer a new epoch (KIP-890).
const END_WITH_NEW_EPOCH_VERSION: i16 = 5;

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

/// Aborts the transaction that was described, and fences its producer. Returns `false`, and changes nothing,
/// if that transaction has ended, even if the producer has begun another.
///
/// A producer of transaction version 2 gets a new epoch with each transaction, so there the coordinator makes
/// the check. For older ones no request can name a transaction, and one round trip lies between the check and
/// the abort.
pub async fn abort_transaction(
    client: &NetworkClient,
    wanted: &DescribedTransaction,
) -> Result<bool, ClientError> {
    let id = wanted.transactional_id.as_str();
    let aborted = async {
        let Some(producer) = retry(client, || end_if_ongoing(client, wanted)).await? else {
            return Ok(false);
        };
        match fence_producer(client, wanted, producer).await {
            // The id has a newer epoch already, with which it may be in another transaction.
            Err(why) if why.is(ErrorCode::ProducerFenced) => Ok(true),
            fenced => fenced.map(|()| true),
        }
    };
    aborted
        .await
        .needs(AclOperation::Write, ResourceType::TransactionalId, id)
}

/// Returns the id and the epoch of the producer that is left to fence, or `None` if the transaction has ended.
async fn end_if_ongoing(
    client: &NetworkClient,
    wanted: &DescribedTransaction,
) -> Result<Option<(i64, i16)>, ClientError> {
    let id = wanted.transactional_id.as_str();
    let identity = |it: &DescribedTransaction| {
        (
            it.producer_id,
            it.producer_epoch,
            it.transaction_start_time_ms,
        )
    };
    let current = describe_transaction(client, id).await?;
    if current.transaction_state.as_str() != "Ongoing" || identity(&current) != identity(wanted) {
        return Ok(None);
    }
    let coordinator = client.transaction_coordinator(id).await?;
    // After an abort that keeps the epoch, the producer could commit the rest of its transaction.
    if coordinator.version_of::<EndTxnRequest>()? < END_WITH_NEW_EPOCH_VERSION {
        return Ok(Some((wanted.producer_id, wanted.producer_epoch)));
    }
    let request = message!(EndTxnRequest {
        transactional_id: wanted.transactional_id.clone(),
        producer_id: wanted.producer_id,
        producer_epoch: wanted.producer_epoch,
        committed: false,
    });
    let response = coordinator.send(&request).await?;
    match check(
        || format!("abort transaction {id}"),
        response.error_code,
        None,
    ) {
        Ok(()) => Ok(Some((response.producer_id, response.producer_epoch))),
        Err(why) if why.is(ErrorCode::InvalidTxnState) || why.is(ErrorCode::ProducerFenced) => {
            Ok(None)
        }
        Err(why) => Err(why),
    }
}

/// Takes a transactional id over from this producer. Otherwise it could go on, as after a timeout.
async fn fence_producer(
    client: &NetworkClient,
    transaction: &DescribedTransaction,
    (producer_id, producer_epoch): (i64, i16),
) -> Result<(), ClientError> {
    let id = transaction.transactional_id.as_str();
    let request = message!(InitProducerIdRequest {
        transactional_id: Some(StrBytes::from(id)),
        transaction_timeout_ms: transaction.transaction_timeout_ms,
        producer_id,
        producer_epoch,
    });
    retry(client, || async {
        let coordinator = client.transaction_coordinator(id).await?;
        let response = coordinator
            .send_up_to(NEWEST_STABLE_VERSION, &request)
            .await?;
        check(
            || format!("fence the producer of transaction {id}"),
            response.error_code,
            None,
        )
    })
    .await
}
