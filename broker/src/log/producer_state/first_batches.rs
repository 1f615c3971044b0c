//! Which batch may be the first of a producer that the partition does not know (rule first-batch).
//!
//! A sequence other than 0 has two explanations. The partition has forgotten the producer, or its topic
//! was created again. Or an earlier batch was refused or lost, and this one would overtake it. Only the
//! producer knows which, and it tells by its retry: clients always begin again with their oldest batch
//! that has no response. So such a batch is refused with a retriable error, and accepted if it returns
//! without an earlier one.

use std::collections::BTreeMap;

use chronik_base::record::batch::{BatchHeader, sequence_after};
use smallvec::SmallVec;

use super::BATCHES_PER_PRODUCER;

/// The most producers of a partition. Any client can add one, with a made-up id.
const MAX_PRODUCERS: usize = 4096;
/// Far longer than clients wait before a retry. One that comes later is refused once more.
const LIFETIME_MS: u64 = 600_000;

#[derive(Debug, Default)]
struct Refusals {
    /// The base sequences since whose refusal no earlier batch has arrived, in order.
    sequences: SmallVec<i32, BATCHES_PER_PRODUCER>,
    /// Of the monotonic clock.
    last_ms: u64,
}

/// The batches of unknown producers that this leader has refused in its epoch. They are only in memory.
#[derive(Debug, Default)]
pub(crate) struct FirstBatches {
    /// By producer id and epoch.
    refused: BTreeMap<(i64, i16), Refusals>,
}

impl FirstBatches {
    pub(crate) fn len(&self) -> usize {
        self.refused.len()
    }

    /// Whether the batch is its producer's oldest. If that is not known yet, it has to be refused.
    pub(crate) fn confirm(&mut self, batch: &BatchHeader, now_ms: u64) -> bool {
        #[cfg(any(test, feature = "testing"))]
        if crate::planted_bugs::is_planted(crate::planted_bugs::PlantedBug::AnyFirstSequence) {
            return true;
        }
        let key = (batch.producer_id, batch.producer_epoch);
        if self.refused.len() == MAX_PRODUCERS && !self.refused.contains_key(&key) {
            self.refused.pop_first();
        }
        let refusals = self.refused.entry(key).or_default();
        refusals.last_ms = now_ms;
        let (sequences, sequence) = (&mut refusals.sequences, batch.base_sequence);
        sequences.retain(|it| !is_after(*it, sequence));
        if sequences.last() == Some(&sequence) {
            return true;
        }
        if sequences.len() < BATCHES_PER_PRODUCER {
            sequences.push(sequence);
        }
        false
    }

    /// To be called when a batch is appended. If the disk refuses it, the next one must not take its place.
    pub(crate) fn forget(&mut self, batch: &BatchHeader) {
        self.refused
            .remove(&(batch.producer_id, batch.producer_epoch));
    }

    /// Forgets producers that have not returned.
    pub(crate) fn expire(&mut self, now_ms: u64) {
        self.refused
            .retain(|_, it| now_ms.saturating_sub(it.last_ms) < LIFETIME_MS);
    }
}

/// Sequences wrap, so the nearer direction counts.
fn is_after(sequence: i32, other: i32) -> bool {
    (1..1 << 30).contains(&sequence_after(sequence, -other))
}
