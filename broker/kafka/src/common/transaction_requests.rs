//! What the handlers of the transaction APIs have in common.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ids::TopicPartition;
use chronik_base::record::TransactionVersion;
use chronik_coordinator::runtime::Producer;
use chronik_coordinator::transaction::VerificationRequest;
use chronik_core::log::Verification;
use chronik_core::stream::{Partition, PartitionError};
use chronik_protocol::ErrorCode;

use crate::Broker;

/// The protocol of a request, if its API speaks transaction version 2 from `first_v2` on.
pub(crate) fn transaction_version(api_version: i16, first_v2: i16) -> TransactionVersion {
    if api_version >= first_v2 {
        TransactionVersion::V2
    } else {
        TransactionVersion::V1
    }
}

/// Replaces PRODUCER_FENCED for clients from before KIP-588.
pub(crate) fn client_error(error: ErrorCode, knows_producer_fenced: bool) -> ErrorCode {
    match error {
        ErrorCode::ProducerFenced if !knows_producer_fenced => ErrorCode::InvalidProducerEpoch,
        error => error,
    }
}

/// Collects the partitions of a request in which its transaction is not open yet, and asks the
/// coordinator about all of them at once (rule txn-verification).
pub(crate) struct PartitionVerifier {
    request: VerificationRequest,
}

impl PartitionVerifier {
    pub(crate) fn new(
        transactional_id: Arc<str>,
        producer: Producer,
        version: TransactionVersion,
    ) -> Self {
        let request = VerificationRequest {
            transactional_id,
            producer,
            partitions: Vec::new(),
            version,
            seen_coordinator_epoch: -1,
        };
        Self { request }
    }

    pub(crate) fn producer(&self) -> Producer {
        self.request.producer
    }

    /// Returns what the append of the batch has to show to the log. The batch must not be appended
    /// before [`Self::rejected_partitions`] has returned.
    pub(crate) fn add(
        &mut self,
        broker: &Broker,
        partition: &Partition,
        base_sequence: i32,
    ) -> Result<Verification, PartitionError> {
        let request = &mut self.request;
        let Producer { id, epoch } = request.producer;
        let Some(guard) = partition.start_verification(id, epoch, base_sequence)? else {
            return Ok(Verification::NotAsked);
        };
        // With version 2, the question also adds the partition to the transaction.
        if request.version == TransactionVersion::V1
            && !broker
                .settings
                .broker(&broker.metadata.image())
                .transaction_partition_verification_enable
        {
            return Ok(Verification::Disabled);
        }
        request.partitions.push(partition.id());
        request.seen_coordinator_epoch = request
            .seen_coordinator_epoch
            .max(guard.coordinator_epoch());
        Ok(Verification::Guard(guard))
    }

    pub(crate) fn needs_coordinator(&self) -> bool {
        !self.request.partitions.is_empty()
    }

    /// Asks the coordinator. Returns the partitions that are not in the transaction, with the reason.
    pub(crate) async fn rejected_partitions(
        self,
        broker: &Broker,
        knows_transaction_abortable: bool,
    ) -> BTreeMap<TopicPartition, ErrorCode> {
        if !self.needs_coordinator() {
            return BTreeMap::new();
        }
        let partitions = self.request.partitions.clone();
        let errors = broker.transactions.verify(self.request).await;
        let rejected = partitions
            .into_iter()
            .zip(errors)
            .filter_map(|(id, error)| match error {
                ErrorCode::None => None,
                ErrorCode::TransactionAbortable if !knows_transaction_abortable => {
                    Some((id, ErrorCode::InvalidTxnState))
                }
                error => Some((id, error)),
            });
        rejected.collect()
    }
}
