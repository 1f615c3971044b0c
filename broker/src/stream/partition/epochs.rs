//! The leader epochs that clients are told (KIP-320).
//!
//! The consumers of a mirror partition may have their positions from the source. So they may be ahead of
//! this log, or name an epoch in which the source had no records. Neither is a truncation (mirroring
//! rules 4 and 16).

use chronik_base::ids::{LeaderEpoch, Offset};

use super::Partition;
use crate::log::ReadError;
use crate::stream::PartitionError;

/// The end of an epoch in which the source may have more records than this log.
const OPEN_END: Offset = Offset::new(i64::MAX);

impl Partition {
    /// The largest epoch of the log that is not newer than `epoch`, and its end (OffsetForLeaderEpoch).
    /// `None` if `epoch` is newer than the log.
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.epoch_end(epoch).map(|(end, _)| end)
    }

    /// Where the log of a reader parts from this one, if it does below `fetch_offset`. `last_epoch` is
    /// that of the reader's last record.
    pub fn diverging_epoch(
        &self,
        last_epoch: LeaderEpoch,
        fetch_offset: i64,
    ) -> Result<Option<(LeaderEpoch, Offset)>, PartitionError> {
        let Some(((epoch, end), is_of_source)) = self.epoch_end(last_epoch) else {
            let offsets = self.log.offsets();
            return Err(PartitionError::Read(ReadError::OutOfRange {
                offset: fetch_offset,
                start: offsets.log_start,
                end: offsets.high_watermark,
            }));
        };
        let diverges = end.get() < fetch_offset || (epoch < last_epoch && !is_of_source);
        Ok(diverges.then_some((epoch, end)))
    }

    /// The epoch for a consumer that begins at `offset` (ListOffsets).
    pub fn epoch_for_offset(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.log.epoch_at(offset).or_else(|| {
            let state = self.state.lock();
            if state.is_mirror() {
                // The source may use the local epoch later, for other offsets.
                self.log.offsets_and_last_epoch().1
            } else {
                state.epoch
            }
        })
    }

    /// Like `end_offset_for_epoch`. Also returns whether the epoch is one of a mirror's source.
    fn epoch_end(&self, epoch: LeaderEpoch) -> Option<((LeaderEpoch, Offset), bool)> {
        let state = self.state.lock();
        let mirror = state.mirror.as_ref().filter(|mirror| {
            mirror.marks.is_mirror || mirror.marks.takeover.is_some_and(|it| epoch < it.epoch)
        });
        let Some(mirror) = mirror else {
            return Some((self.log.end_offset_for_epoch(epoch)?, false));
        };
        let (offsets, last_epoch) = self.log.offsets_and_last_epoch();
        // Once the leader has taken over, its own epoch ends all of the source's.
        let has_ended =
            last_epoch > Some(epoch) || (!mirror.marks.is_mirror && state.leader().is_some());
        if has_ended && let Some(end) = self.log.end_offset_for_epoch(epoch) {
            return Some((end, true));
        }
        let end = match mirror.truncation {
            // No later epoch shows yet that the records of this one are gone.
            Some((dropped, end)) if epoch <= dropped && end == offsets.log_end => {
                (last_epoch.unwrap_or(epoch), end)
            }
            _ => (epoch, OPEN_END),
        };
        Some((end, true))
    }
}
