//! The records that wait for the group's dead-letter topic (rule dead-letters).

use chronik_coordinator::share_state::{ArchiveCause, RecordState};

use super::{InFlightRecords, Transition};

/// Consecutive offsets that the group has given up for the same cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::share_partition) struct ArchivingRecords {
    pub first_offset: i64,
    pub last_offset: i64,
    pub delivery_count: i16,
    pub cause: ArchiveCause,
}

impl InFlightRecords {
    /// The first `max_records` records that need a dead letter. It is stored that they are given up.
    pub(in crate::share_partition) fn archiving(&self, max_records: i64) -> Vec<ArchivingRecords> {
        let mut found = Vec::new();
        let mut room = max_records;
        for (&first_offset, batch) in &self.batches {
            if room == 0 {
                break;
            }
            if let (RecordState::Archiving(cause), None) = (batch.state, batch.transition) {
                let count = room.min(batch.last_offset - first_offset + 1);
                room -= count;
                found.push(ArchivingRecords {
                    first_offset,
                    last_offset: first_offset + count - 1,
                    delivery_count: batch.delivery_count,
                    cause,
                });
            }
        }
        found
    }

    /// Archives those of `records` that are below `end_offset`, because they have their dead letters.
    /// Others between them, which were given up meanwhile, still need one.
    pub(in crate::share_partition) fn archive(
        &mut self,
        records: &[ArchivingRecords],
        end_offset: i64,
    ) {
        let end_offset = end_offset.min(self.end_offset());
        for it in records {
            let last_offset = it.last_offset.min(end_offset - 1);
            self.update(it.first_offset, last_offset, |batch| {
                if batch.state.is_archiving() && batch.transition.is_none() {
                    batch.transition = Some(Transition::Queued(RecordState::Archived));
                }
            });
        }
    }

    pub(in crate::share_partition) fn archiving_count(&self) -> i64 {
        self.count(|batch| batch.state.is_archiving())
    }
}
