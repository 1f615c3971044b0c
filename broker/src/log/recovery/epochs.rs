//! Batches whose leader epochs are out of order. The CRC leaves the epoch out, and after the checkpoint
//! only a batch's neighbours can show that it is wrong.

use chronik_base::ids::Offset;
use chronik_base::io::disk::OpenMode;
use chronik_base::record::batch::BatchHeader;

use super::damage::header_at;
use super::{AttemptError, Recovery};
use crate::log::error::{LogError, is_lost_content};
use crate::log::files;
use crate::log::segment::{Hole, Segment};

impl Recovery<'_> {
    /// Takes the segment's next batch, whose epoch is lower than that of the one before. If one of the
    /// two is damaged, notes that, so that the next attempt skips it. Otherwise the log ends
    /// here, before the remains of an older one.
    pub(super) fn find_wrong_epochs(
        &mut self,
        segment: &Segment,
        header: &BatchHeader,
        next: Option<Offset>,
    ) -> Result<(), AttemptError> {
        let after = u64::from(segment.size()) + header.size() as u64;
        let following = self.following_header(segment, after, next)?;
        let following = following.filter(|it| it.base_offset > header.last_offset());
        let is_only_low_one = following.map(|it| it.leader_epoch >= self.newest_epoch);
        let raised = self.last_batch.filter(|(base, epoch_before)| {
            *base >= self.recovery_point && *epoch_before <= header.leader_epoch
        });
        let is_lowered = is_only_low_one.unwrap_or(raised.is_some());
        if raised.is_none() && !is_lowered {
            return Ok(());
        }
        let wrong = &mut self.found.wrong_epochs;
        let known = wrong.len();
        wrong.extend(raised.map(|(base, _)| base));
        wrong.extend(is_lowered.then(|| header.base()));
        if wrong.len() > known {
            return Err(AttemptError::Retry);
        }
        let position = segment.size().into();
        Err((segment.file())
            .corrupt(position, "the leader epoch decreases")
            .into())
    }

    /// The header at a position of the segment. At its end, that is the first one of the next segment.
    fn following_header(
        &self,
        segment: &Segment,
        position: u64,
        next: Option<Offset>,
    ) -> Result<Option<BatchHeader>, LogError> {
        let (base, position) = match next {
            Some(next) if position == segment.file().length()? => (next, 0),
            _ => (segment.base(), position),
        };
        let path = files::segment_path(self.folder, base);
        match self.context.disk.open(&path, OpenMode::Read) {
            // Recovery meets the error again when it gets there.
            Err(error) if is_lost_content(&error) => Ok(None),
            file => file.and_then(|file| header_at(&*file, position)),
        }
        .map_err(LogError::io("reading", &path))
    }

    /// Lets an epoch begin with a hole, if its header has that epoch and the next one no lower. Any other
    /// hole is counted to the epoch before it, which a repair does not rely on.
    pub(super) fn take_epoch_of_hole(
        &mut self,
        segment: &Segment,
        hole: &Hole,
        next: Option<Offset>,
    ) -> Result<(), LogError> {
        let epoch_at = |position: u32, offset: Offset| {
            let header = self.following_header(segment, position.into(), next)?;
            let header = header.filter(|it| it.base_offset == offset.get());
            Ok::<_, LogError>(header.and_then(|it| it.epoch()))
        };
        if let Some(epoch) = epoch_at(hole.bytes.start, hole.offsets.start)?
            && hole.offsets.start >= self.recovery_point
            && epoch_at(hole.bytes.end, hole.offsets.end)? >= Some(epoch)
        {
            self.epochs.assign(epoch, hole.offsets.start);
        }
        Ok(())
    }

    /// Makes a hole of the segment's next batch.
    pub(super) fn skip_batch(&mut self, segment: &mut Segment, header: &BatchHeader) {
        let hole = Hole {
            bytes: segment.size()..segment.size() + header.size() as u32,
            offsets: segment.end()..header.end(),
        };
        let file = segment.file();
        file.add_hole(hole.clone());
        file.damage().holes.sort_by_key(|it| it.bytes.start);
        self.skip_hole(segment, &hole);
    }
}
