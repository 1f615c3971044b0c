//! InitProducerId (KIP-98, KIP-360): gives a producer its id and epoch.

use chronik_base::ids::ProducerEpoch;
use chronik_base::security::acl::AclOperation;
use chronik_coordinator::runtime::Producer;
use chronik_coordinator::transaction::{ClaimedProducer, Operation};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::{InitProducerIdRequest, InitProducerIdResponse};

use crate::RequestContext;
use crate::common::transaction_requests::client_error;

/// Stands for a missing producer id and epoch.
const NO_PRODUCER: ClaimedProducer = ClaimedProducer { id: -1, epoch: -1 };
/// First version whose clients know `ProducerFenced`.
const PRODUCER_FENCED_VERSION: i16 = 4;

/// An idempotent producer gets a new id. A transactional one gets the next epoch of its
/// transactional id, after the open transaction of that id is aborted.
pub async fn handle(
    context: &RequestContext,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    let (producer, error) = match init(context, &request).await {
        Ok(producer) => (producer.into(), ErrorCode::None),
        Err(error) => (NO_PRODUCER, error),
    };
    message!(InitProducerIdResponse {
        error_code: client_error(error, context.version >= PRODUCER_FENCED_VERSION).code(),
        producer_id: producer.id,
        producer_epoch: producer.epoch
    })
}

async fn init(
    context: &RequestContext,
    request: &InitProducerIdRequest,
) -> Result<Producer, ErrorCode> {
    let (broker, access) = (&context.broker, context.access());
    match &request.transactional_id {
        Some(id) => access.authorize_transactional_id(AclOperation::Write, id)?,
        None => access.authorize_idempotent_producer()?,
    }
    let claimed = ClaimedProducer {
        id: request.producer_id,
        epoch: request.producer_epoch,
    };
    if (claimed.id == NO_PRODUCER.id) != (claimed.epoch == NO_PRODUCER.epoch) {
        return Err(ErrorCode::InvalidRequest);
    }
    let Some(transactional_id) = &request.transactional_id else {
        let id = broker.producer_ids.next().await;
        return Ok(Producer {
            // Clients retry after this error.
            id: id.map_err(|_| ErrorCode::CoordinatorLoadInProgress)?,
            epoch: ProducerEpoch::FIRST,
        });
    };
    let operation = Operation::InitProducerId {
        producer: (claimed != NO_PRODUCER).then_some(claimed),
        timeout_ms: request.transaction_timeout_ms,
    };
    let response =
        (broker.transactions).execute_limited(context.client(), transactional_id, operation);
    Ok(response.await?.producer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestBroker;

    #[tokio::test]
    async fn invalid_requests_are_rejected_before_a_coordinator_is_needed() {
        let test = TestBroker::start();
        let context = test.context::<InitProducerIdRequest>(5);
        let plain = message!(InitProducerIdRequest {
            transactional_id: None,
            transaction_timeout_ms: 60_000,
            producer_id: -1,
            producer_epoch: -1,
        });
        assert!(init(&context, &plain).await.is_ok());
        for (id, timeout, producer, epoch, expected) in [
            (Some(""), 60_000, -1, -1, ErrorCode::InvalidRequest),
            (Some("x"), 0, -1, -1, ErrorCode::InvalidTransactionTimeout),
            (
                Some("x"),
                999_999_999,
                -1,
                -1,
                ErrorCode::InvalidTransactionTimeout,
            ),
            (Some("x"), 60_000, -1, -1, ErrorCode::NotCoordinator),
            (Some("x"), 60_000, 123_456, -1, ErrorCode::InvalidRequest),
            (None, 60_000, -1, 3, ErrorCode::InvalidRequest),
        ] {
            let mut request = plain.clone();
            request.transactional_id = id.map(Into::into);
            request.transaction_timeout_ms = timeout;
            request.producer_id = producer;
            request.producer_epoch = epoch;
            assert_eq!(
                init(&context, &request).await,
                Err(expected),
                "{id:?} {timeout} {producer} {epoch}"
            );
        }
    }
}
