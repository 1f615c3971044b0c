//! Lets the batches of a Produce request join their transaction (rule txn-verification).

use chronik_coordinator::transaction::ClaimedProducer;
use chronik_core::log::AppendOrigin;
use chronik_protocol::ErrorCode;
use chronik_protocol::produce::PartitionResponse;

use super::response::{WRITES_FENCED, rejected_response};
use super::{DelayedProduce, PartitionBatch, RequestAppender, count_request};
use crate::common::transaction_requests::{PartitionVerifier, transaction_version};

/// First version whose clients know `TransactionAbortable`.
const TRANSACTION_ABORTABLE_VERSION: i16 = 11;
/// First version that adds its partitions to the transaction.
const TRANSACTION_V2_VERSION: i16 = 12;

impl RequestAppender {
    /// Checks all partitions. Returns the question for the coordinator, if a batch needs its answer.
    pub(super) fn check_transaction(
        &mut self,
        transactional_id: &str,
    ) -> Option<PartitionVerifier> {
        let mut verifier = None;
        while let Some(checked) = self.check_next() {
            let checked = checked
                .and_then(|batch| self.start_verification(batch, transactional_id, &mut verifier));
            self.checked.push_back(checked);
        }
        verifier.filter(PartitionVerifier::needs_coordinator)
    }

    fn start_verification(
        &self,
        mut batch: PartitionBatch,
        transactional_id: &str,
        verifier: &mut Option<PartitionVerifier>,
    ) -> Result<PartitionBatch, PartitionResponse> {
        // A mirror partition rejects any transaction.
        let Some(header) = batch
            .header
            .filter(|header| header.is_transactional() && !batch.is_for_mirror())
        else {
            return Ok(batch);
        };
        let (broker, api_version) = (&self.context.broker, self.context.version);
        let unknown_producer = || reject(&batch, ErrorCode::InvalidProducerIdMapping, api_version);
        let producer = ClaimedProducer {
            id: header.producer_id,
            epoch: header.producer_epoch,
        };
        let producer = producer
            .valid()
            .filter(|_| broker.transactions.is_enabled())
            .ok_or_else(unknown_producer)?;
        let version = transaction_version(api_version, TRANSACTION_V2_VERSION);
        let verifier = verifier.get_or_insert_with(|| {
            PartitionVerifier::new(transactional_id.into(), producer, version)
        });
        if verifier.producer() != producer {
            return Err(unknown_producer());
        }
        let verification = verifier
            .add(broker, &batch.partition, header.base_sequence)
            .map_err(|error| rejected_response(batch.index, &error, -1))?;
        batch.origin = AppendOrigin::TransactionalClient {
            verification,
            version,
        };
        Ok(batch)
    }

    /// Asks the coordinator, and appends the batches that it does not reject. The connection starts no
    /// other request meanwhile, so the producer's batches stay in order.
    pub(super) async fn verify_and_append(mut self, verifier: PartitionVerifier) -> DelayedProduce {
        let version = self.context.version;
        let rejected = verifier
            .rejected_partitions(
                &self.context.broker,
                version >= TRANSACTION_ABORTABLE_VERSION,
            )
            .await;
        for checked in &mut self.checked {
            if let Ok(batch) = checked
                && let Some(error) = rejected.get(&batch.partition.id())
            {
                *checked = Err(reject(batch, *error, version));
            }
        }
        match self.next_batch() {
            Some(batch) => self.append_remaining(batch).await,
            None => self.finish(),
        }
    }
}

/// Producers do not expect the errors of a coordinator here. All of them retry after
/// NOT_ENOUGH_REPLICAS, so that stands for those errors, and the message has the cause.
fn reject(batch: &PartitionBatch, error: ErrorCode, api_version: i16) -> PartitionResponse {
    count_request(&batch.partition, Some(error));
    let (error, message) = match error {
        ErrorCode::CoordinatorNotAvailable if batch.partition.write_fence().is_some() => {
            (ErrorCode::NotEnoughReplicas, Some(WRITES_FENCED))
        }
        ErrorCode::CoordinatorNotAvailable => (
            ErrorCode::NotEnoughReplicas,
            Some("The transaction coordinator is not available."),
        ),
        ErrorCode::ConcurrentTransactions if api_version < TRANSACTION_V2_VERSION => (
            ErrorCode::NotEnoughReplicas,
            Some("The previous transaction has not ended yet."),
        ),
        ErrorCode::InvalidTxnState => (error, Some("The partition is not in the transaction.")),
        _ => (error, None),
    };
    let mut response = PartitionResponse::without_offsets(batch.index, error);
    response.error_message = message.map(str::to_owned);
    response
}
