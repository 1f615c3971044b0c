//! What a leader has to write before a former mirror partition accepts records (mirroring rules 19
//! and 22).
//!
//! A leader may find any prefix of these records in its log, after a crash or an election. It derives
//! the rest from the state of the producers.

use chronik_base::ids::{Offset, ProducerEpoch, ProducerId};
use chronik_base::record::{BatchBuilder, EndTransactionMarker, TransactionResult};

use super::{ProducerReset, ProducerStateManager};

/// The coordinator epoch of a marker that a reset follows. While a producer has it, that reset is
/// missing.
const AWAITS_RESET: i32 = i32::MAX;

impl ProducerStateManager {
    /// The missing batches, in their order, without offsets and leader epochs. The source's records
    /// end at `copied_end`.
    pub(crate) fn takeover_batches(
        &self,
        copied_end: Offset,
        log_end: Offset,
        reset: Option<ProducerReset>,
        now_ms: i64,
    ) -> Vec<Vec<u8>> {
        let is_ambiguous = |id: i64| reset.is_some_and(|reset| id < reset.below.get());
        let abort = |id: i64| {
            let producer = self.entries.get(&id)?;
            let marker = EndTransactionMarker {
                result: TransactionResult::Abort,
                coordinator_epoch: if is_ambiguous(id) {
                    AWAITS_RESET
                } else {
                    producer.coordinator_epoch.max(0)
                },
            };
            let id = ProducerId::try_from(id).ok()?;
            let epoch = ProducerEpoch::new(producer.epoch.max(0));
            Some(BatchBuilder::transaction_marker(now_ms, id, epoch, marker).build_vec())
        };
        let open = self.open.range(..copied_end.get()).map(|(_, id)| *id);
        let (ambiguous, others): (Vec<i64>, Vec<i64>) = open.partition(|id| is_ambiguous(*id));
        // Once this cluster's own producers may have written, such ids are theirs.
        let reset = reset.filter(|_| {
            let lowest_evicted = self.evicted.batches().first();
            (copied_end == log_end && lowest_evicted.is_some_and(|it| is_ambiguous(it.producer_id)))
                || self.entries.iter().any(|(id, producer)| {
                    is_ambiguous(*id)
                        && (copied_end == log_end || producer.coordinator_epoch == AWAITS_RESET)
                })
        });
        let mut batches: Vec<_> = ambiguous.into_iter().filter_map(abort).collect();
        batches.extend(reset.map(|reset| reset.to_batch(now_ms)));
        batches.extend(others.into_iter().filter_map(abort));
        batches
    }
}
