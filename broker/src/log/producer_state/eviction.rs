//! Removing producers before they expire, because the node holds too many.
//!
//! To the log that is the same as an expiry: the producer's next batch may have any sequence, and a
//! retry of an earlier one is not recognized. So only producers go that have been idle for longer
//! than clients retry, except where the node could not run otherwise.

use std::cmp::Reverse;

use super::{ProducerStateEntry, ProducerStateManager};

impl ProducerStateManager {
    /// The number of producers.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Removes all but the `count` producers that wrote last, and those with an open transaction.
    pub(crate) fn evict_beyond(&mut self, count: usize) {
        if self.entries.len() > count {
            self.keep_newest(count.max(self.open.len()));
        }
    }

    /// Keeps `count` producers: those with open transactions, then those that wrote last. Returns the
    /// number of the others.
    pub(super) fn keep_newest(&mut self, count: usize) -> usize {
        let rank = |(id, producer): (&i64, &ProducerStateEntry)| {
            let last_offset = producer.batches.last().map(|batch| batch.last_offset);
            Reverse((producer.transaction_start.is_some(), last_offset, *id))
        };
        let mut ranked: Vec<_> = self.entries.iter().map(rank).collect();
        ranked.sort_unstable();
        for Reverse((.., id)) in ranked.iter().skip(count) {
            self.entries.remove(id);
        }
        self.index_open_transactions();
        self.release_memory();
        ranked.len().saturating_sub(count)
    }

    /// Shrinks the table if most of it is empty.
    pub(super) fn release_memory(&mut self) {
        if self.entries.capacity() > 2 * self.entries.len() {
            self.entries.shrink_to_fit();
        }
    }
}
