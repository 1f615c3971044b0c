//! EndTxn (KIP-98, KIP-890): commits or aborts a transaction.

use chronik_base::record::TransactionResult;
use chronik_base::security::acl::AclOperation;
use chronik_coordinator::transaction::{ClaimedProducer, Operation};
use chronik_protocol::message;
use kafka_wire::{EndTxnRequest, EndTxnResponse};

use crate::RequestContext;
use crate::common::transaction_requests::{client_error, transaction_version};

/// First version whose clients know `ProducerFenced`.
const PRODUCER_FENCED_VERSION: i16 = 2;
/// First version that returns a new epoch.
const TRANSACTION_V2_VERSION: i16 = 5;

/// Responds once the result is committed. The markers follow.
pub async fn handle(context: &RequestContext, request: EndTxnRequest) -> EndTxnResponse {
    let operation = Operation::End {
        producer: ClaimedProducer {
            id: request.producer_id,
            epoch: request.producer_epoch,
        },
        result: TransactionResult::from_is_commit(request.committed),
        version: transaction_version(context.version, TRANSACTION_V2_VERSION),
    };
    let ended = async {
        context
            .access()
            .authorize_transactional_id(AclOperation::Write, &request.transactional_id)?;
        let transactions = &context.broker.transactions;
        transactions
            .execute(&request.transactional_id, operation)
            .await
    };
    match ended.await {
        Ok(_) if context.version < TRANSACTION_V2_VERSION => EndTxnResponse::default(),
        Ok(response) => message!(EndTxnResponse {
            producer_id: response.producer.id.get(),
            producer_epoch: response.producer.epoch.get(),
        }),
        Err(error) => message!(EndTxnResponse {
            error_code: client_error(error, context.version >= PRODUCER_FENCED_VERSION).code()
        }),
    }
}
