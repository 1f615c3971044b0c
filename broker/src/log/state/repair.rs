//! What a repair changes of a log's state, besides replacing segments.

use std::ops::Range;

use chronik_base::ids::Offset;
use chronik_base::record::batch::BatchHeader;

use super::LogState;
use crate::log::leader_epochs::EpochEntry;
use crate::log::producer_state::ProducerStateManager;
use crate::log::segment::transaction_index::{AbortedTransaction, TransactionIndex};

impl LogState {
    /// From this offset on, the producer state and the aborted transactions may lack batches.
    pub(crate) fn unreplayed_from(&self) -> Option<Offset> {
        self.unreplayed_from
    }

    /// Notes that the batches from `from` on need a replay, besides those that need one already.
    pub(crate) fn mark_unreplayed(&mut self, from: Offset) {
        self.unreplayed_from = Some(self.unreplayed_from.map_or(from, |it| it.min(from)));
    }

    pub(crate) fn cancel_replay(&mut self) {
        self.unreplayed_from = None;
    }

    /// Takes the result of a replay from `from` up to the log's end.
    pub(crate) fn finish_replay(
        &mut self,
        from: Offset,
        producers: ProducerStateManager,
        aborted: &[AbortedTransaction],
    ) {
        for segment in self.segments.iter_mut().filter(|it| it.end() > from) {
            let offsets = segment.base()..segment.end();
            let before = segment.aborted().read(<[_]>::to_vec);
            // The replay has not seen the markers in holes. Only the index knows that they abort.
            let holes = segment.holes();
            let is_in_hole = |marker| holes.iter().any(|it| it.offsets.contains(&marker));
            let before = (before.iter()).filter(|it| it.last < from || is_in_hole(it.last));
            let found = aborted.iter().filter(|it| offsets.contains(&it.last));
            let mut entries: Vec<_> = before.chain(found).copied().collect();
            entries.sort_by_key(|it| it.last);
            entries.dedup_by_key(|it| it.last);
            *segment.aborted_mut() = entries.into_iter().collect::<TransactionIndex>();
        }
        self.may_have_aborted |= !aborted.is_empty();
        self.producers = producers;
        self.producers
            .forget_ended_transactions(self.high_watermark);
        self.producers_version += 1;
        self.segments_version += 1;
        self.unreplayed_from = None;
        self.debug_validate();
    }

    /// Makes the producer state count as changed, so that it gets a new snapshot.
    pub(crate) fn request_producer_snapshot(&mut self) {
        self.producers_version += 1;
    }

    /// See [`crate::log::LeaderEpochCache::raise`].
    pub(crate) fn raise_epochs(&mut self, other: &[EpochEntry], offsets: Range<Offset>) {
        self.epochs.raise(other, offsets);
        self.debug_validate();
    }

    /// Removes the epochs that begin at this offset or later.
    pub(crate) fn forget_epochs_from(&mut self, start: Offset) {
        self.epochs.truncate_from_end(start);
    }

    /// Accounts for a batch that was missing from the segment at `base`.
    pub(crate) fn add_repaired(&mut self, base: Offset, header: &BatchHeader) {
        if header.base() >= self.log_start {
            self.epochs
                .insert(header.stored_epoch(), header.base()..header.end());
        }
        self.may_have_aborted |= header.is_control();
        if let Some(segment) = self.segment_at_mut(base) {
            segment.include_timestamp(header.max_timestamp);
        }
        self.debug_validate();
    }
}
