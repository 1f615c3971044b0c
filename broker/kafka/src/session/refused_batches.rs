//! Refuses the batches that follow a refused one on its connection. `api::produce::batch_order`
//! says why.

use std::collections::BTreeMap;

use chronik_base::ids::TopicPartition;
use chronik_base::record::batch::{BatchHeader, sequence_after};
use chronik_protocol::ErrorCode;
use parking_lot::Mutex;

/// How many pairs of a partition and a producer a connection remembers at most.
const MAX_ENTRIES: usize = 10_000;

/// The batch that would follow a refused one.
#[derive(Debug)]
struct NextBatch {
    epoch: i16,
    base_sequence: i32,
    error: ErrorCode,
}

/// The batches of a connection that their producers will send again, by partition and producer id.
#[derive(Debug, Default)]
pub(crate) struct RefusedBatches {
    next: Mutex<BTreeMap<(TopicPartition, i64), NextBatch>>,
}

impl RefusedBatches {
    /// Notes that nothing of a batch was appended.
    pub(crate) fn insert(&self, partition: TopicPartition, batch: &BatchHeader, error: ErrorCode) {
        // After the other errors the application is told, or the producer begins a new epoch.
        let is_retried = matches!(
            error,
            ErrorCode::NotLeaderOrFollower
                | ErrorCode::NotEnoughReplicas
                | ErrorCode::KafkaStorageError
                | ErrorCode::RequestTimedOut
                | ErrorCode::ConcurrentTransactions
        );
        // Only the log checks the header.
        if !is_retried || batch.base_sequence < 0 || batch.last_offset_delta < 0 {
            return;
        }
        let next = NextBatch {
            epoch: batch.producer_epoch,
            base_sequence: sequence_after(batch.last_sequence(), 1),
            error,
        };
        let mut entries = self.next.lock();
        if entries.len() == MAX_ENTRIES {
            entries.pop_first();
        }
        entries.insert((partition, batch.producer_id), next);
    }

    /// Fails with the error of the producer's previous batch, if this one follows it. It does so
    /// only once, because that batch may have been sent again on another connection.
    pub(crate) fn check(
        &self,
        partition: TopicPartition,
        batch: &BatchHeader,
    ) -> Result<(), ErrorCode> {
        let next = self.next.lock().remove(&(partition, batch.producer_id));
        next.filter(|it| {
            (it.epoch, it.base_sequence) == (batch.producer_epoch, batch.base_sequence)
        })
        .map_or(Ok(()), |it| Err(it.error))
    }
}
