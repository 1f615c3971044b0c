//! Finds records that a truncation had removed, and that came back with an older copy of their segment.
//!
//! If later segments are new and the checkpoint is old, recovery takes such records for the log's own.
//! Only another replica's history shows that they belong to an earlier leader than their offsets do.

use std::ops::Range;

use chronik_base::ids::Offset;

use super::Log;
use crate::log::error::ReadError;
use crate::log::leader_epochs::EpochEntry;

const READ_BYTES: usize = 64 << 10;

/// The leader epochs of another replica's log.
#[derive(Debug, Clone)]
pub struct OtherHistory {
    pub epochs: Vec<EpochEntry>,
    /// Below its start it is not trusted. The end is that of the log.
    pub offsets: Range<Offset>,
}

impl Log {
    /// The offsets for which another history has later epochs, although both logs go on alike. Stale
    /// records were not committed when the old checkpoint was written, so none is below the high watermark.
    pub fn offsets_of_earlier_epochs(&self, other: &OtherHistory) -> Vec<Range<Offset>> {
        let state = self.state.lock();
        let start = other.offsets.start.max(state.high_watermark());
        let epochs = state.epochs().below(state.flushed_end());
        let end = epochs.common_end(state.flushed_end(), &other.epochs, other.offsets.end);
        epochs.earlier_than(&other.epochs, start..end)
    }

    /// If there are records at those offsets, takes the other history from the first one on, so that they
    /// become holes, and returns that offset. This node must not lead. Blocks.
    ///
    /// Holes take the other history too. Recovery has guessed their epochs, and a truncation may remove the
    /// later batches that show which records belong there.
    pub fn mark_stale_records(&self, other: &OtherHistory) -> Result<Option<Offset>, ReadError> {
        let ranges = self.offsets_of_earlier_epochs(other);
        let (holes, end) = (self.damage().ranges, ranges.last().map(|it| it.end));
        let mut found = ranges
            .iter()
            .map(|it| self.first_batch_with_records(it.clone(), &holes));
        let first_stale = found.find_map(Result::transpose).transpose()?;
        let first_in_hole = ranges.iter().find_map(|range| {
            let hole = holes
                .iter()
                .find(|it| it.start < range.end && range.start < it.end)?;
            Some(hole.start.max(range.start))
        });
        let Some((start, end)) = first_stale.into_iter().chain(first_in_hole).min().zip(end) else {
            return Ok(None);
        };
        self.state.lock().raise_epochs(&other.epochs, start..end);
        if let Some(first) = first_stale {
            self.suspect_offsets(&(first..end));
            // First the holes, or the replay could come before their repair.
            let surveyed = self.survey_suspects();
            self.state.lock().mark_unreplayed(first);
            self.update_damage();
            surveyed?;
        }
        Ok(first_stale)
    }

    fn first_batch_with_records(
        &self,
        offsets: Range<Offset>,
        holes: &[Range<Offset>],
    ) -> Result<Option<Offset>, ReadError> {
        let mut next = offsets.start;
        while next < offsets.end {
            if let Some(hole) = holes.iter().find(|it| it.contains(&next)) {
                next = hole.end;
                continue;
            }
            let piece = self.read_piece(next, READ_BYTES)?;
            let mut headers = piece.batches().map(|(header, _)| header);
            let found = headers.find(|it| it.count > 0 && offsets.contains(&it.base()));
            if found.is_some() || piece.end <= next {
                return Ok(found.map(|it| it.base()));
            }
            next = piece.end;
        }
        Ok(None)
    }
}
