//! The producer state at a local start, where it takes the place of the batches below.

use chronik_base::ids::Offset;

use super::snapshot_file::MAX_PRODUCER_BYTES;
use super::{ProducerStateEntry, ProducerStateManager};
use crate::log::types::OpenTransaction;

/// The most producers that a leader sends to a follower.
const MAX_SENT_PRODUCERS: usize = 100_000;
/// The size limit of their encoded state.
pub const MAX_SENT_PRODUCER_BYTES: usize = (MAX_SENT_PRODUCERS + 1) * MAX_PRODUCER_BYTES;

impl ProducerStateManager {
    /// A state that knows only these transactions.
    pub(crate) fn with_open_transactions(open: &[OpenTransaction]) -> Self {
        let mut state = Self::default();
        for transaction in open {
            let (id, first) = (transaction.producer_id.get(), transaction.first.get());
            let mut producer = ProducerStateEntry::new(transaction.producer_epoch.get());
            producer.transaction_start = Some(first);
            state.entries.insert(id, producer);
        }
        state.index_open_transactions();
        state
    }

    /// Turns the replayed state at a committed offset into the one to keep. Producers that have expired
    /// or are evicted in the `current` state are so here too, or each local start would inherit all
    /// producers ever seen.
    pub(crate) fn remove_expired(&mut self, current: &Self, now_ms: i64) {
        self.ended.clear();
        self.evict_if(now_ms, |id, _| !current.contains(id));
        self.evicted.retain(|it| current.knows(it.producer_id));
    }

    /// Encodes the state for a follower, in at most [`MAX_SENT_PRODUCER_BYTES`]. Returns also the
    /// number of producers that were left out.
    pub(crate) fn encode_for_follower(mut self, now_ms: i64) -> (Vec<u8>, usize) {
        let mut left_out = self.remove_oldest(MAX_SENT_PRODUCERS).len();
        // Evicted producers are sent like the others, which followers of all releases can read.
        let evicted = std::mem::take(&mut self.evicted);
        let by_producer = (evicted.batches()).chunk_by(|a, b| a.producer_id == b.producer_id);
        for id in by_producer.rev().map(|batches| batches[0].producer_id) {
            if self.contains(id) {
                continue;
            }
            if self.len() < MAX_SENT_PRODUCERS {
                self.entries.extend(evicted.get(id).map(|it| (id, it)));
            } else {
                left_out += 1;
            }
        }
        (self.encode(Some(now_ms), false), left_out)
    }

    /// Decodes what a leader has sent as the state at `offset`. `None` if it is damaged, or cannot
    /// come from the batches below that offset. `now_ms` is of the monotonic clock.
    pub fn decode_from_leader(bytes: &[u8], offset: Offset, now_ms: i64) -> Option<Self> {
        let state = Self::decode(bytes, now_ms)?;
        let is_valid = |(id, producer): (&i64, &ProducerStateEntry)| {
            *id >= 0
                && producer.transaction_start < Some(offset.get())
                && producer.batches.iter().all(|batch| {
                    batch.last_offset < offset.get()
                        && (0..=batch.last_offset).contains(&batch.offset_delta.into())
                })
        };
        let is_indexed = |(first, id): (&i64, &i64)| {
            state.entries.get(id).and_then(|it| it.transaction_start) == Some(*first)
        };
        (state.ended.is_empty()
            && state.evicted_batches() == 0
            && state.entries.iter().all(is_valid)
            && state.open.iter().all(is_indexed))
        .then_some(state)
    }

    pub(super) fn index_open_transactions(&mut self) {
        let producers = self.entries.iter();
        self.open = producers
            .filter_map(|(id, producer)| Some((producer.transaction_start?, *id)))
            .collect();
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::{ProducerEpoch, ProducerId};
    use chronik_base::record::batch::BatchHeader;
    use chronik_base::record::{BatchBuilder, Compression};

    use super::*;

    /// Producer `n` has written offset `n`. Producer 0 has an open transaction.
    fn state_of(producers: i64) -> ProducerStateManager {
        let mut state = ProducerStateManager::default();
        for number in 0..producers {
            let (id, epoch) = (ProducerId::new(number), ProducerEpoch::FIRST);
            let builder = BatchBuilder::new(Compression::None);
            let builder = if number == 0 {
                builder.transactional(id, epoch, 0)
            } else {
                builder.idempotent(id, epoch, 0)
            };
            let batch = builder.record(0, None, None).build();
            let mut header = BatchHeader::read(&batch).expect("a whole batch");
            header.base_offset = number;
            state.apply(&header, None);
        }
        state
    }

    fn ids(state: &ProducerStateManager) -> Vec<i64> {
        let producers = state.describe();
        producers.iter().map(|it| it.producer_id.get()).collect()
    }

    #[test]
    fn of_too_many_producers_open_transactions_and_the_newest_are_kept() {
        let mut state = state_of(6);
        assert_eq!(state.remove_oldest(3).len(), 3);
        assert_eq!(ids(&state), [0, 4, 5]);
        assert_eq!(state.first_unstable(Offset::new(6)), Some(Offset::FIRST));
    }

    #[test]
    fn expired_producers_are_not_inherited_unless_their_transaction_is_open() {
        let (mut state, mut current) = (state_of(3), state_of(3));
        current.entries.retain(|id, _| *id == 2);
        state.remove_expired(&current, 0);
        assert_eq!((ids(&state), state.evicted_batches()), (vec![0, 2], 0));
    }

    #[test]
    fn evicted_producers_are_inherited_as_such_and_are_sent_to_followers() {
        let (mut state, mut current) = (state_of(4), state_of(4));
        current.evict_beyond(2, 0);
        state.remove_expired(&current, 0);
        assert_eq!((ids(&state), state.evicted_batches()), (vec![0, 3], 2));
        let (bytes, left_out) = state.encode_for_follower(0);
        let sent = ProducerStateManager::decode_from_leader(&bytes, Offset::new(4), 0);
        assert_eq!(
            (sent.as_ref().map(ids), left_out),
            (Some(vec![0, 1, 2, 3]), 0)
        );
    }

    #[test]
    fn a_state_with_batches_at_or_above_its_offset_is_refused() {
        let (bytes, left_out) = state_of(3).encode_for_follower(0);
        assert_eq!(left_out, 0);
        let decoded = |at| ProducerStateManager::decode_from_leader(&bytes, Offset::new(at), 0);
        assert_eq!(decoded(3).as_ref().map(ids), Some(vec![0, 1, 2]));
        assert_eq!(decoded(2), None);
    }
}
