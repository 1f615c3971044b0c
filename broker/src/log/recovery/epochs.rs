//! Batches whose leader epochs are out of order. The CRC leaves the epoch out, and after the checkpoint
//! only a batch's neighbours can show that it is wrong.

use chronik_base::ids::Offset;
use chronik_base::io::disk::OpenMode;
use chronik_base::record::batch::{BatchHeader, HEADER_BYTES};

use super::Recovery;
use crate::log::error::{LogError, is_lost_content};
use crate::log::files;
use crate::log::segment::{Hole, Segment};

impl Recovery<'_> {
    /// Takes the segment's next batch, whose epoch is lower than that of the one before. If one of the
    /// two is damaged, notes that and fails, so that the next attempt skips it. Otherwise the log ends
    /// here, before the remains of an older one.
    pub(super) fn find_wrong_epochs(
        &mut self,
        segment: &Segment,
        header: &BatchHeader,
        next: Option<Offset>,
    ) -> Result<(), LogError> {
        let following = self.epoch_after(segment, header, next)?;
        let is_only_low_one = following.map(|epoch| epoch >= self.newest_epoch);
        let raised = self.last_batch.filter(|(base, epoch_before)| {
            *base >= self.recovery_point && *epoch_before <= header.leader_epoch
        });
        let is_lowered = is_only_low_one.unwrap_or(raised.is_some());
        if raised.is_none() && !is_lowered {
            return Ok(());
        }
        let wrong = &mut self.found.wrong_epochs;
        wrong.extend(raised.map(|(base, _)| base));
        wrong.extend(is_lowered.then(|| header.base()));
        let position = segment.size().into();
        Err((segment.file()).corrupt(position, "the leader epoch decreases"))
    }

    /// The epoch of the batch after the segment's next one, which has this header.
    fn epoch_after(
        &self,
        segment: &Segment,
        header: &BatchHeader,
        next: Option<Offset>,
    ) -> Result<Option<i32>, LogError> {
        let position = u64::from(segment.size()) + header.size() as u64;
        let (base, position) = match next {
            Some(next) if position == segment.file().length()? => (next, 0),
            _ => (segment.base(), position),
        };
        let path = files::segment_path(self.folder, base);
        let mut bytes = [0; HEADER_BYTES];
        let file = self.context.disk.open(&path, OpenMode::Read);
        match file.and_then(|file| file.read_exact_at(&mut bytes, position)) {
            // The file ends before, or recovery meets the error again when it gets there.
            Err(error) if is_lost_content(&error) => return Ok(None),
            other => other.map_err(LogError::io("reading", &path))?,
        }
        let following = BatchHeader::read(&bytes).ok();
        let following = following.filter(|it| it.base_offset > header.last_offset());
        Ok(following.map(|it| it.leader_epoch))
    }

    /// Lets an epoch begin with a hole, if its header has that epoch and the next one no lower. Otherwise
    /// other records of the epoch before, which another replica may have, would pass for the lost ones.
    pub(super) fn take_epoch_of_hole(
        &mut self,
        segment: &Segment,
        hole: &Hole,
    ) -> Result<(), LogError> {
        let file = segment.file();
        let handle = file.handle()?;
        let epoch_at = |position: u32, offset: Offset| {
            let mut bytes = [0; HEADER_BYTES];
            match handle.read_exact_at(&mut bytes, position.into()) {
                Err(error) if is_lost_content(&error) => return Ok(None),
                other => other.map_err(LogError::io("reading", file.path()))?,
            }
            let header = BatchHeader::read(&bytes).ok();
            Ok::<_, LogError>(
                header
                    .filter(|it| it.base_offset == offset.get())
                    .and_then(|it| it.epoch()),
            )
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
