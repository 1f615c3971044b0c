//! The batches that a producer may still have in flight to earlier leaders.
//!
//! Java's producer has up to five requests in flight to each node. It sends new batches to a new
//! leader while its requests to a hung one are open, and repeats those only after they have failed.
//! By then they are no longer among its last five batches.

use std::sync::Arc;

use chronik_base::record::batch::BatchHeader;

use super::{BATCHES_PER_PRODUCER, BatchMetadata};

/// Enough for the three latest leaders before the present one.
const MAX_BATCHES: usize = 3 * BATCHES_PER_PRODUCER;
/// Sequences wrap after 2³¹ records. A batch is dropped long before a new one can have its sequences.
const MAX_OFFSET_DISTANCE: i64 = 1 << 30;

/// A producer's last batches of each earlier leader epoch. Snapshots don't have them, because
/// clients repeat a request within their request timeout.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct FailoverBatches {
    /// The leader epoch of the producer's newest batch, unless that is from a snapshot.
    leader_epoch: Option<i32>,
    /// Oldest first. Shared, because each append copies the producer's state for its undo.
    batches: Option<Arc<[BatchMetadata]>>,
}

impl FailoverBatches {
    pub(super) fn batches(&self) -> &[BatchMetadata] {
        self.batches.as_deref().unwrap_or_default()
    }

    /// Takes note of the producer's next batch. `latest` has the batches before it, which
    /// `next_sequence` continues.
    pub(super) fn apply(
        &mut self,
        latest: &[BatchMetadata],
        next_sequence: i32,
        header: &BatchHeader,
    ) {
        let is_new_leader = self.leader_epoch != Some(header.leader_epoch);
        self.leader_epoch = Some(header.leader_epoch);
        let is_near = |it: &BatchMetadata| {
            header.last_offset().saturating_sub(it.last_offset) < MAX_OFFSET_DISTANCE
        };
        if header.base_sequence != next_sequence {
            // After a jump, a sequence may name two batches.
            self.batches = None;
        } else if is_new_leader || !self.batches().first().is_none_or(is_near) {
            let added = if is_new_leader { latest } else { &[] };
            let older = self.batches().iter().filter(|it| !added.contains(it));
            let kept: Vec<_> = older.chain(added).copied().filter(is_near).collect();
            let newest = &kept[kept.len().saturating_sub(MAX_BATCHES)..];
            self.batches = (!newest.is_empty()).then(|| newest.into());
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::{ProducerEpoch, ProducerId};
    use chronik_base::record::{BatchBuilder, Compression};
    use proptest::prelude::*;

    use super::super::{BatchCheck, ProducerStateManager, VerificationGuards};
    use super::*;
    use crate::log::types::AppendOrigin;

    fn header(epoch: i16, sequence: i32, offset: i64, leader_epoch: i32) -> BatchHeader {
        let batch = BatchBuilder::new(Compression::None)
            .idempotent(ProducerId::new(7), ProducerEpoch::new(epoch), 0)
            .record(0, None, None)
            .build();
        let mut header = BatchHeader::read(&batch).expect("a whole batch");
        header.base_sequence = sequence;
        (header.base_offset, header.leader_epoch) = (offset, leader_epoch);
        header
    }

    /// The offset of the stored batch, if `header` counts as a retry.
    fn original(state: &ProducerStateManager, header: &BatchHeader) -> Option<i64> {
        let guards = VerificationGuards::default();
        match state.check(header, None, AppendOrigin::Client, &guards) {
            Ok(BatchCheck::Duplicate { base, .. }) => Some(base.get()),
            _ => None,
        }
    }

    /// Sequence 0 is from leader epoch 0, and sequences 1 to 9 are from leader epoch 1.
    fn after_failover() -> ProducerStateManager {
        let mut state = ProducerStateManager::default();
        for sequence in 0..10 {
            state.apply(&header(0, sequence, sequence.into(), sequence.min(1)), None);
        }
        assert_eq!(original(&state, &header(0, 0, 0, 1)), Some(0));
        state
    }

    #[test]
    fn a_batch_is_forgotten_before_its_sequence_can_name_another() {
        for (name, next) in [
            ("a new epoch without a sequence", header(1, -1, 10, 1)),
            ("a jump", header(0, i32::MAX, 10, 1)),
            ("many records", header(0, 10, MAX_OFFSET_DISTANCE, 1)),
        ] {
            let mut state = after_failover();
            state.apply(&next, None);
            let first = header(next.producer_epoch, 0, 0, 1);
            assert_eq!(original(&state, &first), None, "{name}");
        }
    }

    proptest! {
        #[test]
        fn the_last_batches_of_four_leaders_are_known(
            batches_by_leader in prop::collection::vec(1..12i32, 1..10),
        ) {
            let (mut state, mut ends, mut end) = (ProducerStateManager::default(), Vec::new(), 0);
            for (leader_epoch, count) in (0..).zip(batches_by_leader) {
                for sequence in end..end + count {
                    let next = header(0, sequence, sequence.into(), leader_epoch);
                    prop_assert_eq!(original(&state, &next), None);
                    state.apply(&next, None);
                }
                end += count;
                ends.push(end);
            }
            let mut known = 0;
            for sequence in 0..end {
                let found = original(&state, &header(0, sequence, 0, 0));
                let is_among_last = |end: &i32| (end - 5..*end).contains(&sequence);
                if found.is_some() || ends.iter().rev().take(4).any(is_among_last) {
                    prop_assert_eq!(found, Some(sequence.into()));
                    known += 1;
                }
            }
            prop_assert!(known <= MAX_BATCHES + BATCHES_PER_PRODUCER);
        }
    }
}
