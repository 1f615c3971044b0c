//! Recovery of the segments' indexes of aborted transactions.

use chronik_base::ids::Offset;
use chronik_base::record::TransactionResult;

use super::Recovery;
use crate::log::checkpoint::TransactionIndexCheckpoint;
use crate::log::error::LogError;
use crate::log::files;
use crate::log::producer_state::{replay_batches, replay_producer_state};
use crate::log::segment::Segment;
use crate::log::segment::scan::ScannedBatch;
use crate::log::segment::transaction_index::TransactionIndex;

impl Recovery<'_> {
    /// Loads the part of a segment's index that is in the checkpoint.
    pub(super) fn load_transaction_index(
        &mut self,
        segment: &mut Segment,
        expected: TransactionIndexCheckpoint,
    ) -> Result<(), LogError> {
        if expected.entries == 0 {
            return Ok(());
        }
        let path = files::transaction_index_path(self.folder, segment.base());
        if let Some(index) = TransactionIndex::load(&*self.context.disk, &path, expected)? {
            *segment.aborted_mut() = index;
        } else {
            tracing::warn!(path = %path.display(), "a missing or damaged index of aborted transactions is rebuilt");
            self.lost_transaction_indexes.insert(segment.base());
        }
        Ok(())
    }

    /// Adds a batch that is not in the checkpoint to the producer state and to its segment's index.
    pub(super) fn replay_batch(&mut self, segment: &mut Segment, batch: &ScannedBatch<'_>) {
        if batch.header.base() >= self.recovery_point && !self.has_lost_producers {
            if self.is_snapshot_behind() {
                // Earlier batches come first, in `replay_after_snapshot`.
                return;
            }
            if let Some(aborted) = self.producers.replay(batch) {
                segment.aborted_mut().push(aborted);
            }
        } else if batch
            .transaction_marker()
            .is_some_and(|marker| marker.result == TransactionResult::Abort)
        {
            // Only the producer state at this offset tells where the transaction began.
            self.lost_transaction_indexes.insert(segment.base());
        }
    }

    /// If the producer snapshot is behind the checkpoint, applies all batches after it. The indexes
    /// have the transactions that were aborted below the recovery point, and get the others.
    pub(super) fn replay_after_snapshot(&mut self, end: Offset) -> Result<(), LogError> {
        let is_needed = self.is_snapshot_behind() && !self.has_lost_producers;
        let Some(checkpoint) = self.checkpoint.filter(|_| is_needed) else {
            return Ok(());
        };
        let mut new = Vec::new();
        replay_batches(
            self.context,
            &self.segments,
            checkpoint.replay_from..end,
            &mut self.producers,
            |aborted| {
                if aborted.last >= checkpoint.recovery_point {
                    new.push(aborted);
                }
            },
        )?;
        self.note_replay(checkpoint.replay_from..end);
        for aborted in new {
            let after = self
                .segments
                .partition_point(|it| it.base() <= aborted.last);
            self.segments[after - 1].aborted_mut().push(aborted);
        }
        Ok(())
    }

    /// Rebuilds the lost indexes from an earlier producer snapshot and the batches after it.
    pub(super) fn rebuild_transaction_indexes(
        &mut self,
        snapshots: &[Offset],
    ) -> Result<(), LogError> {
        let lost = &self.lost_transaction_indexes;
        let last = self.segments.iter().rfind(|it| lost.contains(&it.base()));
        let (Some(first_base), Some(last)) = (lost.first(), last) else {
            return Ok(());
        };
        let usable = snapshots.partition_point(|at| *at <= self.recovery_point.min(*first_base));
        let (mut found, end) = (Vec::new(), last.end());
        let (from, _) = replay_producer_state(
            self.context,
            self.folder,
            &snapshots[..usable],
            Offset::FIRST,
            &self.segments,
            end,
            |aborted| found.push(aborted),
        )?;
        let position = |offset| found.partition_point(|aborted| aborted.last < offset);
        for segment in self
            .segments
            .iter_mut()
            .filter(|it| lost.contains(&it.base()))
        {
            let own = &found[position(segment.base())..position(segment.end())];
            *segment.aborted_mut() = own.iter().copied().collect();
        }
        self.note_replay(from..end);
        Ok(())
    }
}
