//! Follows the transactions through the batches of an upload, so that each object can list those that
//! were aborted, and those that are open at its end.
//!
//! The outcome of a transaction is needed before its marker is read. The log knows it, because
//! uploads stay below the last stable offset (rule 1).

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::ids::{Offset, ProducerEpoch, ProducerId};
use chronik_base::record::batch::{BatchHeader, HEADER_BYTES};
use chronik_base::record::{EndTransactionMarker, TransactionResult};

use super::{AbortedTransaction, OpenTransaction};

/// The transactions at one offset of a log.
#[derive(Debug, Default)]
pub struct TransactionTracker {
    open: BTreeMap<ProducerId, OpenTransaction>,
    /// Those that were aborted in the current object.
    aborted: Vec<AbortedTransaction>,
    /// Producer and first offset of the transactions whose abort marker is still to come.
    announced: BTreeSet<(ProducerId, Offset)>,
}

impl TransactionTracker {
    /// Begins at an offset at which these transactions are open.
    pub fn new(open: impl IntoIterator<Item = OpenTransaction>) -> Self {
        Self {
            open: open.into_iter().map(|it| (it.producer_id, it)).collect(),
            ..Self::default()
        }
    }

    /// Takes the aborted transactions that a `read_committed` read has listed for the next batches.
    pub(super) fn announce(&mut self, aborted: &[(ProducerId, Offset)]) {
        self.announced = aborted.iter().copied().collect();
    }

    /// Takes the next batch.
    pub(super) fn add(&mut self, header: &BatchHeader, batch: &[u8]) {
        let Some(producer_id) = header.producer() else {
            return;
        };
        if header.is_control() {
            // Compaction may have removed the record of a control batch.
            if let Some(marker) = EndTransactionMarker::from_batch(header, &batch[HEADER_BYTES..]) {
                self.end(producer_id, header.base(), marker.result);
            }
        } else if header.is_transactional() {
            let aborted_first = self.announced_first(producer_id, header.base());
            let open = self.open.entry(producer_id).or_insert(OpenTransaction {
                producer_id,
                producer_epoch: ProducerEpoch::FIRST,
                first: aborted_first.unwrap_or(header.base()),
                is_aborted: aborted_first.is_some(),
            });
            open.producer_epoch = ProducerEpoch::new(header.producer_epoch.max(0));
        }
    }

    /// The first offset of the announced transaction that the producer is in at `offset`.
    fn announced_first(&self, producer_id: ProducerId, offset: Offset) -> Option<Offset> {
        let begun = (producer_id, Offset::FIRST)..=(producer_id, offset);
        self.announced.range(begun).next_back().map(|it| it.1)
    }

    fn end(&mut self, producer_id: ProducerId, marker: Offset, result: TransactionResult) {
        while let Some(first) = self.announced_first(producer_id, marker) {
            self.announced.remove(&(producer_id, first));
        }
        if let Some(open) = self.open.remove(&producer_id)
            && result == TransactionResult::Abort
        {
            self.aborted.push(AbortedTransaction {
                producer_id,
                first: open.first,
                last: marker,
            });
        }
    }

    /// The transactions that are open after the last batch, by producer id.
    pub fn open(&self) -> Vec<OpenTransaction> {
        self.open.values().copied().collect()
    }

    /// Ends an object at `end`, and returns the aborted transactions that overlap it.
    pub(super) fn end_object(&mut self, end: Offset) -> Vec<AbortedTransaction> {
        let mut aborted = std::mem::take(&mut self.aborted);
        let unfinished = self.open.values().filter(|open| open.is_aborted);
        aborted.extend(unfinished.map(|open| AbortedTransaction {
            producer_id: open.producer_id,
            first: open.first,
            last: end,
        }));
        aborted
    }
}
