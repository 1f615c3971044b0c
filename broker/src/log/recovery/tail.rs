//! Reading the part of a segment that is not in the checkpoint.

use chronik_base::ids::Offset;
use chronik_base::record::batch::{BatchError, BatchHeader};

use super::Recovery;
use crate::log::error::LogError;
use crate::log::segment::scan::ScanError;
use crate::log::segment::{DEFAULT_INDEX_INTERVAL_BYTES, Segment};

impl Recovery<'_> {
    /// Reads the batches after the known part of a segment, and truncates the file after the last
    /// one that continues the log. Returns whether nothing had to be truncated.
    pub(super) fn read_tail(
        &mut self,
        segment: &mut Segment,
        next: Option<Offset>,
    ) -> Result<bool, LogError> {
        let disk = &*self.context.disk;
        let segment_file = std::sync::Arc::clone(segment.file());
        let path = segment_file.path();
        let file = segment_file.handle()?;
        let length = file.len().map_err(LogError::io("reading", path))?;
        let known_size = segment.size();
        if length < u64::from(known_size) {
            return Err(segment_file.corrupt(
                length,
                format!("it has {length} bytes, but {known_size} in the checkpoint"),
            ));
        }
        if length > u64::from(known_size) {
            // After a failed sync, Linux keeps pages as clean that the disk does not have.
            let evicted = file.evict_before(length);
            evicted.map_err(LogError::io("evicting", path))?;
        }
        segment_file.load_index(disk, known_size, DEFAULT_INDEX_INTERVAL_BYTES)?;
        let mut scanner =
            segment_file.scanner(known_size, u32::try_from(length).unwrap_or(u32::MAX))?;
        let mut ends_within_batch = false;
        while let Some(batch) = scanner.next_batch() {
            let batch = match batch {
                Ok(batch) => batch,
                Err(ScanError::Batch { source, .. }) => {
                    ends_within_batch = matches!(source, BatchError::Truncated { .. });
                    break;
                }
                // Data that cannot be read may be intact, so it must not be truncated.
                Err(error @ ScanError::Io { .. }) => return Err(segment_file.scan_error(error)),
            };
            let header = &batch.header;
            if !self.continues_log(header, segment, next) {
                break;
            }
            segment.grow_and_index(header, DEFAULT_INDEX_INTERVAL_BYTES);
            self.newest_epoch = header.leader_epoch;
            if header.has_gaps() && self.must_be_contiguous(header.base()) {
                self.last_gap_end = header.end();
            }
            self.epochs.assign(header.stored_epoch(), header.base());
            self.replay_batch(segment, &batch);
        }
        segment.set_all_flushed();
        let is_torn = u64::from(segment.size()) < length;
        if is_torn
            && !(self.has_lost_end && ends_within_batch)
            && self.was_complete(segment, known_size)
        {
            return Err(segment_file.corrupt(
                segment.size().into(),
                "a batch is damaged that was whole at the last checkpoint",
            ));
        }
        if is_torn {
            tracing::warn!(path = %path.display(), from = segment.size(), to = length, "the incomplete end of a segment is truncated");
            file.set_len(u64::from(segment.size()))
                .map_err(LogError::io("truncating", path))?;
            segment_file.truncate_index(disk, segment.size())?;
        }
        if is_torn || (segment.size() > known_size && !self.mode.is_synced) {
            // Everything in the segment counts as durable from now on.
            file.sync_all().map_err(LogError::io("syncing", path))?;
        }
        Ok(!is_torn)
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

    /// Whether a batch may follow the segment's last one.
    fn continues_log(&self, header: &BatchHeader, segment: &Segment, next: Option<Offset>) -> bool {
        let is_before_next =
            self.must_be_contiguous(header.base()) || next.is_none_or(|next| header.end() <= next);
        self.may_follow(segment.end(), header.base())
            && is_before_next
            && header.leader_epoch >= self.newest_epoch
            && header.last_offset() - segment.base().get() <= i64::from(i32::MAX)
    }
}
