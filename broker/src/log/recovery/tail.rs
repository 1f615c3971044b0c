//! Reading the part of a segment that is not in the checkpoint.

use std::collections::btree_map::Entry;
use std::ops::Range;

use chronik_base::ids::Offset;
use chronik_base::record::batch::BatchHeader;

use super::damage::Failure;
use super::{AttemptError, Recovery};
use crate::log::deletion::SetAsideReason;
use crate::log::error::LogError;
use crate::log::segment::scan::ScanError;
use crate::log::segment::{DEFAULT_INDEX_INTERVAL_BYTES, Segment};
use crate::log::set_aside::keep_copy;

impl Recovery<'_> {
    /// Reads the batches after the known part of a segment, and truncates the file after the last
    /// one that continues the log. Returns whether nothing had to be truncated.
    pub(super) fn read_tail(
        &mut self,
        segment: &mut Segment,
        next: Option<Offset>,
    ) -> Result<bool, AttemptError> {
        let disk = &*self.context.disk;
        let segment_file = std::sync::Arc::clone(segment.file());
        let path = segment_file.path();
        let file = segment_file.handle()?;
        let length = file.len().map_err(LogError::io("reading", path))?;
        let length = u32::try_from(length).unwrap_or(u32::MAX);
        let known_size = segment.size();
        if length > known_size {
            // After a failed sync, Linux keeps pages as clean that the disk does not have.
            let evicted = file.evict_before(length.into());
            evicted.map_err(LogError::io("evicting", path))?;
        }
        segment_file.load_index(disk, known_size, DEFAULT_INDEX_INTERVAL_BYTES)?;
        let unreadable_from = self.survey_tail(segment, length, next)?;
        let readable = known_size..unreadable_from.unwrap_or(length);
        let parts = segment_file.damage().split(readable);
        for (part, hole) in parts {
            self.read_batches(segment, part.clone(), next)?;
            match hole {
                Some(hole) if segment.size() == part.end => {
                    self.take_epoch_of_hole(segment, &hole, next)?;
                    self.skip_hole(segment, &hole);
                }
                _ => break,
            }
        }
        let size = segment.size();
        segment_file
            .damage()
            .holes
            .retain(|it| it.bytes.end <= size);
        segment.set_all_flushed();
        if size < length {
            if let Entry::Vacant(suspect) = self.found.suspects.entry(segment.base()) {
                // The next attempt surveys the segment, and tells damage from a torn write.
                suspect.insert(Failure::BadBatch);
                return Err(AttemptError::Retry);
            }
            if self.was_complete(segment, known_size) {
                self.end_with_hole(segment, length, next.unwrap_or(self.recovery_point));
            }
        }
        let is_torn = segment.size() < length;
        if is_torn {
            let reason = if unreadable_from.is_some() {
                tracing::error!(path = %path.display(), from = size, to = length, "the unreadable end of a segment is truncated; acknowledged records may be lost");
                SetAsideReason::Unexplained
            } else {
                tracing::warn!(path = %path.display(), from = size, to = length, "the incomplete end of a segment is truncated");
                self.reason_for_cut()
            };
            self.note_set_aside(path.to_owned(), size.into(), reason)?;
            self.note_cut_batches(&*file, size.into(), length.into(), segment.end());
            keep_copy(self.context, path, size.into()..u64::MAX, reason);
            file.set_len(size.into())
                .map_err(LogError::io("truncating", path))?;
            segment_file.truncate_index(disk, size)?;
        }
        if is_torn || (segment.size() > known_size && !self.mode.is_synced) {
            // Everything in the segment counts as durable from now on.
            file.sync_all().map_err(LogError::io("syncing", path))?;
        }
        Ok(!is_torn)
    }

    /// Adds the batches at these positions to the segment, as far as they continue the log.
    fn read_batches(
        &mut self,
        segment: &mut Segment,
        bytes: Range<u32>,
        next: Option<Offset>,
    ) -> Result<(), AttemptError> {
        let mut scanner = segment.file().scanner(bytes.start, bytes.end)?;
        while let Some(batch) = scanner.next_batch() {
            let batch = match batch {
                Ok(batch) if self.continues_log(&batch.header, segment, next) => batch,
                Ok(_) | Err(ScanError::Batch { .. }) => break,
                Err(error @ ScanError::Io { .. }) => {
                    return Err(segment.file().scan_error(error).into());
                }
            };
            let header = &batch.header;
            if self.found.wrong_epochs.contains(&header.base()) {
                self.skip_batch(segment, header);
                continue;
            }
            if header.leader_epoch < self.newest_epoch {
                return self.find_wrong_epochs(segment, header, next);
            }
            self.last_batch = Some((header.base(), self.newest_epoch));
            segment.grow_and_index(header, DEFAULT_INDEX_INTERVAL_BYTES);
            self.newest_epoch = header.leader_epoch;
            if header.has_gaps() && self.must_be_contiguous(header.base()) {
                self.last_gap_end = header.end();
            }
            self.epochs.assign(header.stored_epoch(), header.base());
            self.replay_batch(segment, &batch);
        }
        Ok(())
    }

    /// Whether the segment was complete at the last checkpoint, although the checkpoint does not
    /// have its size. That is so if compaction has rewritten and synced it since. Neither it nor
    /// anything after it may then be truncated.
    fn was_complete(&self, segment: &Segment, known_size: u32) -> bool {
        known_size == 0
            && self
                .checkpoint
                .is_some_and(|checkpoint| segment.end() < checkpoint.recovery_point)
    }

    /// Whether a batch may follow the segment's last one, apart from the order of their epochs.
    fn continues_log(&self, header: &BatchHeader, segment: &Segment, next: Option<Offset>) -> bool {
        let is_before_next =
            self.must_be_contiguous(header.base()) || next.is_none_or(|next| header.end() <= next);
        let known = self
            .checkpoint
            .filter(|it| header.base() < it.recovery_point);
        let known_epoch = known.and_then(|it| it.epochs.epoch_at(header.base()));
        self.may_follow(segment.end(), header.base())
            && known_epoch.is_none_or(|epoch| epoch == header.stored_epoch())
            && is_before_next
            && header.last_offset() - segment.base().get() <= i64::from(i32::MAX)
    }
}
