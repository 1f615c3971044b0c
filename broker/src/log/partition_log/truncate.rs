//! Truncation: a follower removes the records that its leader does not have (KIP-101).

use std::io;
use std::ops::Range;
use std::sync::Arc;

use chronik_base::ids::Offset;
use chronik_base::io::disk::{DiskFile, OpenMode, remove_if_there};

use super::{LocalStart, Log};
use crate::log::checkpoint::SegmentCheckpoint;
use crate::log::deletion::{self, SetAsideReason, TruncationReason};
use crate::log::error::LogError;
use crate::log::files;
use crate::log::producer_state::{ProducerStateManager, replay_producer_state};
use crate::log::segment::index::IndexTarget;
use crate::log::segment::{ReadSource, Segment, first_hole, remove_segment_files, total_size};
use crate::log::set_aside;
use crate::log::state::{LogState, MaintenanceState};
use crate::log::types::LogOffsets;
use crate::wal::WalFile;

impl Log {
    /// Removes all records from `to` on. A batch that reaches beyond `to` is removed completely.
    /// Leader epochs without records are removed too, because a follower must only know the epochs
    /// of its batches.
    ///
    /// The truncation is durable when this returns. There must be no appends meanwhile. Ends a
    /// running compaction. Does nothing if the log is being deleted. If data that is needed cannot
    /// be read, the log stays as it was; a later failure ends the node. Blocks.
    pub fn truncate_to(&self, to: Offset, reason: TruncationReason) -> Result<(), LogError> {
        if self.has_nothing_after(to) {
            return Ok(());
        }
        let mut maintenance = self.lock_maintenance_urgently();
        if self.has_nothing_after(to) {
            return Ok(());
        }
        let offsets = self.check_truncation(to, reason)?;
        let (log_start, to) = (offsets.log_start, to.max(offsets.local_start));
        self.write_metadata_file()?;
        for file in self.files_to_retire(to) {
            self.context.wal.retire(&file)?;
        }
        let (segments, count) = {
            let state = self.state.lock();
            (state.segments().to_vec(), kept_segments(&state, to))
        };
        let (kept, removed) = segments.split_at(count);
        let (last, before) = kept.split_last().expect("a log has at least one segment");
        if last.file().damage().is_unlinked && last.file().handle().is_err() {
            // All its records are a hole, which can only be repaired as far as the leader has them.
            self.create_empty_segment_file(last.base())?;
        }
        let noted = |error: &LogError| self.note_failure(error);
        let last = self.truncated_segment(last, to).inspect_err(noted)?;
        // Below `to` if a batch reaches beyond it, or if compaction has left a gap there.
        let end = last.end();
        if end <= log_start {
            // All records are removed. The log continues at its start, which may have been within a
            // batch.
            return self.start_again_at(LocalStart::at(log_start), reason, &mut maintenance);
        }
        let (producers, skipped) = self
            .producers_at(to, &maintenance, kept)
            .inspect_err(noted)?;
        // Opened before anything is changed, because there may be no free file descriptor.
        let file = last.file().handle()?;

        self.remove_indexes_of(removed)?;
        // Also an empty segment that begins at `to`: it is removed, and the one before it is active
        // again.
        let is_changed = |segment: &SegmentCheckpoint| segment.end > to || segment.base >= to;
        self.context.checkpoints.invalidate(
            &*self.context.disk,
            &self.id,
            is_changed,
            Some(end),
        )?;
        self.keep_last_copy(removed, Some(&last), to..offsets.high_watermark, reason)
            .and_then(|()| self.truncate_files(&mut maintenance, removed, &last, &*file, to))
            .map_err(|error| self.context.fail_half_done(&error))?;
        let removed_bytes = total_size(&segments) - total_size(before) - u64::from(last.size());
        deletion::record(
            &self.name,
            reason.name(),
            end..offsets.log_end,
            removed_bytes,
        );

        let truncated = last.checkpoint();
        let mut state = self.state.lock();
        if let Some(skipped) = skipped {
            state.mark_unreplayed(skipped);
        }
        state.truncate([before, &[last]].concat(), producers, to);
        self.reopen(&mut state);
        drop(state);
        self.update_damage();
        if truncated.size == 0 {
            return Ok(());
        }
        self.add_to_checkpoint(truncated, Offset::new(i64::MAX))
    }

    /// Fails unless the reason allows that the log ends at `end`. Returns the offsets that were checked.
    pub(super) fn check_truncation(
        &self,
        end: Offset,
        reason: TruncationReason,
    ) -> Result<LogOffsets, LogError> {
        let offsets = self.offsets();
        if reason.allows(&offsets, end) {
            return Ok(offsets);
        }
        Err(LogError::Unproven(format!(
            "{} would end at offset {end} for the reason {}, but has the high watermark {}",
            self.name,
            reason.name(),
            offsets.high_watermark
        )))
    }

    /// To be called before these segments leave the checkpoint. If a crash interrupts their removal,
    /// recovery would take an index for a sign that it has lost the files before them.
    pub(super) fn remove_indexes_of(&self, segments: &[Segment]) -> Result<(), LogError> {
        if total_size(segments) == 0 {
            return Ok(());
        }
        let disk = &*self.context.disk;
        for segment in segments {
            let path = files::index_path(&self.folder, segment.base());
            remove_if_there(disk, &path).map_err(LogError::io("removing", &path))?;
        }
        files::sync_folder_if_exists(disk, &self.folder)
    }

    /// Sets aside what a truncation removes, if no other copy of its `committed` or acknowledged records may
    /// be left: the `removed` segments, and the bytes after the end of the `shortened` one.
    pub(super) fn keep_last_copy(
        &self,
        removed: &[Segment],
        shortened: Option<&Segment>,
        committed: Range<Offset>,
        reason: TruncationReason,
    ) -> Result<(), LogError> {
        let has_acknowledged = !committed.is_empty() || reason == TruncationReason::Unreplicated;
        if !has_acknowledged || !reason.may_take_last_copy() {
            return Ok(());
        }
        let reason = SetAsideReason::Truncated(reason);
        // Newest first, so that a crash in between leaves a log that only lacks its end.
        for segment in removed.iter().rev().filter(|it| it.size() > 0) {
            set_aside::move_segment(&self.context, segment.file().path(), reason)?;
        }
        if let Some(segment) = shortened {
            let bytes = segment.size().into()..u64::MAX;
            set_aside::keep_copy(&self.context, segment.file().path(), bytes, reason);
        }
        set_aside::enforce_limits(&self.context);
        Ok(())
    }

    /// Makes sure that `partition.json` is durable. After a truncation everything that is left counts
    /// as durable, and without this file the next start would not find the log.
    pub(crate) fn write_metadata_file(&self) -> Result<(), LogError> {
        let wal = &self.context.wal;
        if !self.metadata_file.is_durable() {
            self.metadata_file.retry_if_refused(wal);
            wal.retire(self.metadata_file.wal_file())?;
        }
        if self.metadata_file.is_durable() {
            Ok(())
        } else {
            let path = self.metadata_file.wal_file().path();
            Err(LogError::io("writing", path)(
                io::ErrorKind::StorageFull.into(),
            ))
        }
    }

    /// Creates the file of an empty segment. Its name keeps the log's end when all other segments
    /// are removed.
    pub(super) fn create_empty_segment_file(&self, base: Offset) -> Result<(), LogError> {
        let path = files::segment_path(&self.folder, base);
        self.context
            .disk
            .open(&path, OpenMode::Create)
            .map_err(LogError::io("creating", &path))?;
        files::sync_folder(&*self.context.disk, &self.folder)
    }

    fn truncate_files(
        &self,
        maintenance: &mut MaintenanceState,
        removed: &[Segment],
        last: &Segment,
        last_file: &dyn DiskFile,
        to: Offset,
    ) -> Result<(), LogError> {
        let disk = &*self.context.disk;
        for segment in removed {
            remove_segment_files(disk, &self.folder, segment.base())?;
        }
        let path = last.file().path();
        last.file().wal_file().invalidate_regions();
        last_file
            .set_len(u64::from(last.size()))
            .map_err(LogError::io("truncating", path))?;
        // Again, for regions that were made meanwhile.
        last.file().wal_file().invalidate_regions();
        last_file
            .sync_all()
            .map_err(LogError::io("syncing", path))?;
        last.file().damage().truncate(last.size(), last.end());
        last.file().allow_gap_at(last.size());
        let interval = self.config.load().index_interval_bytes;
        last.file().load_index(disk, last.size(), interval)?;
        last.file().truncate_index(disk, last.size())?;

        maintenance.snapshots.truncate(disk, &self.folder, to)?;
        maintenance.cleaned_end = maintenance.cleaned_end.min(to);
        files::sync_folder(disk, &self.folder)
    }

    /// Whether a truncation has no record to remove. If so, epochs without records are removed.
    fn has_nothing_after(&self, to: Offset) -> bool {
        let mut state = self.state.lock();
        let nothing = state.is_closed() || to.max(state.local_start()) >= state.log_end();
        if nothing {
            state.forget_empty_epochs();
        }
        nothing
    }

    /// The files that a truncation changes, and all others that are not completely durable. After
    /// the truncation everything that is left must be durable.
    fn files_to_retire(&self, to: Offset) -> Vec<Arc<WalFile>> {
        let state = self.state.lock();
        let segments = state.segments();
        let (before, changed) = segments.split_at(kept_segments(&state, to) - 1);
        before
            .iter()
            .filter(|segment| segment.flushed_size() < segment.size())
            .chain(changed)
            .map(Segment::file)
            .chain(state.orphans())
            .map(|file| file.wal_file())
            .cloned()
            .collect()
    }

    /// The producer state of the log truncated to `to`, and the first hole whose batches it lacks.
    pub(super) fn producers_at(
        &self,
        to: Offset,
        maintenance: &MaintenanceState,
        segments: &[Segment],
    ) -> Result<(ProducerStateManager, Option<Offset>), LogError> {
        // Without a producer at the log's end there was none before, or it has expired.
        if self.state.lock().producers().is_empty() {
            return Ok((ProducerStateManager::default(), None));
        }
        let snapshots = &maintenance.snapshots;
        replay_producer_state(
            &self.context,
            &self.folder,
            snapshots.offsets_until(to),
            snapshots.no_producers_until().min(to),
            segments,
            to,
            |_| {},
        )
        .map(|(from, producers)| (producers, first_hole(segments, from..to)))
    }

    /// The segment with only the batches that end at or below `to`. A hole that begins below `to` stays,
    /// and ends there at the latest. Changes no file.
    fn truncated_segment(&self, segment: &Segment, to: Offset) -> Result<Segment, LogError> {
        let file = segment.file();
        let entry = file.find(
            &*self.context.disk,
            ReadSource::Disk,
            IndexTarget::Offset(to.since(segment.base()) as u32),
            segment.size(),
            self.config.load().index_interval_bytes,
        )?;
        let mut truncated = segment.truncated_to_entry(&entry);
        let parts = file.damage().split(entry.position..segment.size());
        'parts: for (part, hole) in parts {
            let mut scanner = segment.scanner(part.start, part.end)?;
            while let Some(batch) = scanner.next_batch() {
                let header = batch.map_err(|error| file.scan_error(error))?.header;
                if header.end() > to {
                    break 'parts;
                }
                truncated.grow(&header);
            }
            let Some(mut hole) = hole.filter(|hole| hole.offsets.start < to) else {
                break;
            };
            hole.offsets.end = hole.offsets.end.min(to);
            truncated.skip(&hole);
        }
        truncated.aborted_mut().truncate(to);
        truncated.set_all_flushed();
        assert!(
            truncated.end() <= segment.end(),
            "a truncation removes records"
        );
        Ok(truncated)
    }
}

/// The number of segments that remain after a truncation to `to`. The first one always does,
/// because a log has at least one segment. So does the one at a local start, because those before it
/// are about to be removed.
fn kept_segments(state: &LogState, to: Offset) -> usize {
    let is_kept = |segment: &Segment| {
        segment.base() < to || (state.has_remote_records() && segment.base() <= state.local_start())
    };
    state.segments().partition_point(is_kept).max(1)
}
