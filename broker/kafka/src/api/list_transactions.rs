//! ListTransactions (KIP-664, KIP-994, KIP-1152): lists the transactional ids that this node
//! coordinates.

use std::collections::HashSet;

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_coordinator::name_pattern::NamePattern;
use chronik_coordinator::transaction::{TransactionState, Transactions};
use chronik_protocol::message;
use chronik_protocol::{ErrorCode, StrBytes};
use kafka_wire::list_transactions_response::TransactionState as ListedTransaction;
use kafka_wire::{ListTransactionsRequest, ListTransactionsResponse};

use crate::RequestContext;
use crate::common::group_requests::wire;

/// States that clients may ask for, and that no transaction here ever has.
const UNUSED_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

pub async fn handle(
    context: &RequestContext,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let transactions = context.broker.transactions.list().await;
    let now_ms = context.broker.clock.wall_ms();
    // A regular expression can take long.
    let response = context
        .broker
        .offload
        .cpu
        .run(move || filter(&transactions?, &request, now_ms));
    let mut response = response.await.unwrap_or_else(|error| {
        message!(ListTransactionsResponse {
            error_code: error.code()
        })
    });
    let access = context.access();
    response.transaction_states.retain(|listed| {
        let id = Resource::TransactionalId(&listed.transactional_id);
        access.allows(AclOperation::Describe, id)
    });
    response
}

fn filter(
    transactions: &Transactions,
    request: &ListTransactionsRequest,
    now_ms: i64,
) -> Result<ListTransactionsResponse, ErrorCode> {
    let pattern = request
        .transactional_id_pattern
        .as_deref()
        .filter(|pattern| !pattern.is_empty());
    let pattern = pattern.map(NamePattern::new).transpose();
    let pattern = pattern.map_err(|_| ErrorCode::InvalidRegularExpression)?;
    let states: HashSet<_> = request.state_filters.iter().map(StrBytes::as_str).collect();
    let producers: HashSet<_> = request.producer_id_filters.iter().collect();
    let matching = transactions.iter().filter(|(id, metadata)| {
        (states.is_empty() || states.contains(metadata.state.name()))
            && (producers.is_empty() || producers.contains(&metadata.producer.id.get()))
            && (request.duration_filter < 0
                || now_ms.saturating_sub(metadata.start_ms) > request.duration_filter)
            && pattern.as_ref().is_none_or(|pattern| pattern.matches(id))
    });
    let listed = matching.map(|(id, metadata)| {
        message!(ListedTransaction {
            transactional_id: wire(id),
            producer_id: metadata.producer.id.get(),
            transaction_state: metadata.state.name().into()
        })
    });
    let known = TransactionState::ALL.map(TransactionState::name);
    let mut seen = HashSet::new();
    let unknown = request
        .state_filters
        .iter()
        .filter(|name| !known.contains(&name.as_str()) && !UNUSED_STATES.contains(&name.as_str()))
        .filter(|name| seen.insert(*name));
    Ok(message!(ListTransactionsResponse {
        unknown_state_filters: unknown.cloned().collect(),
        transaction_states: listed.collect()
    }))
}
