//! Which batches in a part of a log belong to transactions that were aborted, or are still open.

use std::collections::BTreeMap;

use chronik_base::record::batch::BatchHeader;
use chronik_base::record::{EndTransactionMarker, TransactionResult};

#[derive(Debug, Default)]
pub(super) struct Outcomes {
    /// The first offset of each producer's open transaction.
    open: BTreeMap<i64, i64>,
    /// The offset of each abort marker, by the producer and the first offset of its transaction.
    aborted: BTreeMap<(i64, i64), i64>,
}

impl Outcomes {
    /// Takes the batches in the order of the log.
    pub(super) fn observe(&mut self, header: &BatchHeader, payload: &[u8]) {
        let (producer, offset) = (header.producer_id, header.base_offset);
        if !header.is_control() {
            if header.is_transactional() {
                self.open.entry(producer).or_insert(offset);
            }
        } else if let Some(marker) = EndTransactionMarker::from_batch(header, payload)
            && let Some(first) = self.open.remove(&producer)
            && marker.result == TransactionResult::Abort
        {
            self.aborted.insert((producer, first), offset);
        }
    }

    /// Whether a batch of records is outside a transaction, or in a committed one. All batches must have been
    /// observed.
    pub(super) fn is_committed(&self, header: &BatchHeader) -> bool {
        let (producer, offset) = (header.producer_id, header.base_offset);
        let is_open = self.open.get(&producer).is_some_and(|it| *it <= offset);
        let mut earlier = self
            .aborted
            .range((producer, i64::MIN)..=(producer, offset));
        let is_aborted = earlier.next_back().is_some_and(|(_, end)| offset < *end);
        !header.is_transactional() || !(is_open || is_aborted)
    }
}
