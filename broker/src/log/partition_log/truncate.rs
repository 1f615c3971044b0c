//! Truncation: a follower removes the records that its leader does not have (KIP-101).

use std::io;
use std::sync::Arc;

use chronik_base::ids::Offset;
use chronik_base::io::disk::{DiskFile, OpenMode};

use super::Log;
use crate::log::checkpoint::SegmentCheckpoint;
use crate::log::error::LogError;
use crate::log::files;
use crate::log::producer_state::{ProducerStateManager, replay_producer_state};
use crate::log::segment::index::IndexTarget;
use crate::log::segment::{ReadSource, Segment, remove_segment_files};
use crate::log::state::{LogState, MaintenanceState};
use crate::wal::WalFile;

impl Log {
    /// Removes all records from `to` on. A batch that reaches beyond `to` is removed completely.
    /// Leader epochs without records are removed too, because a follower must only know the epochs
    /// of its batches.
    ///
    /// The truncation is durable when this returns. There must be no appends meanwhile. Ends a
    /// running compaction. Does nothing if the log is being deleted. If data that is needed cannot
    /// be read, the log stays as it was; a later failure ends the node. Blocks.
    pub fn truncate_to(&self, to: Offset) -> Result<(), LogError> {
        if self.has_nothing_after(to) {
            return Ok(());
        }
        let mut maintenance = self.lock_maintenance_urgently();
        if self.has_nothing_after(to) {
            return Ok(());
        }
        let log_start = self.offsets().log_start;
        let to = to.max(log_start);
        self.write_metadata_file()?;
        for file in self.files_to_retire(to) {
            self.context.wal.retire(&file)?;
        }
        let segments = self.state.lock().segments().to_vec();
        let (kept, removed) = segments.split_at(kept_segments(&segments, to));
        let (last, before) = kept.split_last().expect("a log has at least one segment");
        let last = self.truncated_segment(last, to)?;
        // Below `to` if a batch reaches beyond it, or if compaction has left a gap there.
        let end = last.end();
        if end <= log_start {
            // All records are removed. The log continues at its start, which may have been within a
            // batch.
            return self.start_again_at(log_start, &mut maintenance);
        }
        let producers = self.producers_at(to, &maintenance, kept)?;
        // Opened before anything is changed, because there may be no free file descriptor.
        let file = last.file().handle()?;

        // Also an empty segment that begins at `to`: it is removed, and the one before it is active
        // again.
        let is_changed = |segment: &SegmentCheckpoint| segment.end > to || segment.base >= to;
        self.context.checkpoints.invalidate(
            &*self.context.disk,
            &self.id,
            is_changed,
            Some(end),
        )?;
        self.truncate_files(&mut maintenance, removed, &last, &*file, to)
            .map_err(|error| self.context.fail_half_done(&error))?;

        let mut state = self.state.lock();
        state.truncate([before, &[last]].concat(), producers, to);
        self.reopen(&mut state);
        Ok(())
    }

    /// Removes all records and begins again at `start`. Durable when this returns. There must be no
    /// appends meanwhile. Ends a running compaction. Does nothing if the log is being deleted. A
    /// failure after the first record was removed ends the node. Blocks.
    pub fn truncate_fully_and_start_at(&self, start: Offset) -> Result<(), LogError> {
        let mut maintenance = self.lock_maintenance_urgently();
        if self.state.lock().is_closed() {
            return Ok(());
        }
        self.start_again_at(start, &mut maintenance)
    }

    fn start_again_at(
        &self,
        start: Offset,
        maintenance: &mut MaintenanceState,
    ) -> Result<(), LogError> {
        self.write_metadata_file()?;
        for file in self.wal_files() {
            self.context.wal.retire(&file)?;
        }
        self.context
            .checkpoints
            .remove_durably(&*self.context.disk, &self.id)?;
        let (bases, had_records) = {
            let state = self.state.lock();
            let had_records =
                !state.orphans().is_empty() || state.segments().iter().any(|it| it.size() > 0);
            (bases_newest_first(&state), had_records)
        };
        self.remove_files_and_start_at(maintenance, &bases, start)
            .map_err(|error| {
                if had_records {
                    self.context.fail_half_done(&error)
                } else {
                    // Nothing was lost, so the caller may try again.
                    error
                }
            })?;
        let file = self.new_segment_file(start);
        let now_ms = self.context.clock.wall_ms();
        self.state.lock().restart(file, now_ms);
        Ok(())
    }

    /// Makes sure that `partition.json` is durable. After a truncation everything that is left counts
    /// as durable, and without this file the next start would not find the log.
    fn write_metadata_file(&self) -> Result<(), LogError> {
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

    /// Removes the log's files, and stores that it begins at `start`.
    fn remove_files_and_start_at(
        &self,
        maintenance: &mut MaintenanceState,
        bases_newest_first: &[Offset],
        start: Offset,
    ) -> Result<(), LogError> {
        let disk = &*self.context.disk;
        // Newest first, so that a crash in between leaves a log that only lacks its end.
        for base in bases_newest_first {
            remove_segment_files(disk, &self.folder, *base)?;
        }
        maintenance.snapshots.remove_all(disk, &self.folder)?;
        disk.create_dir_all(&self.folder)
            .map_err(LogError::io("creating", &self.folder))?;
        self.create_empty_segment_file(start)?;
        self.context
            .checkpoints
            .store_empty_log(disk, self.id, start)?;
        maintenance.snapshots.set_no_producers_until(start);
        maintenance.cleaned_end = start;
        Ok(())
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
        let nothing = state.is_closed() || to.max(state.log_start()) >= state.log_end();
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
        let (before, changed) = segments.split_at(kept_segments(segments, to) - 1);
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

    /// The producer state of the log truncated to `to`.
    fn producers_at(
        &self,
        to: Offset,
        maintenance: &MaintenanceState,
        segments: &[Segment],
    ) -> Result<ProducerStateManager, LogError> {
        // Without a producer at the log's end there was none before, or it has expired.
        if self.state.lock().producers().is_empty() {
            return Ok(ProducerStateManager::default());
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
        .map(|(_, producers)| producers)
    }

    /// The segment with only the batches that end at or below `to`. Changes no file.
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
        let mut scanner = file.scanner(entry.position, segment.size())?;
        while let Some(batch) = scanner.next_batch() {
            let header = batch.map_err(|error| file.scan_error(error))?.header;
            if header.end() > to {
                break;
            }
            truncated.grow(&header);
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

/// The base offsets of all segments, with those that refused appends have left.
fn bases_newest_first(state: &LogState) -> Vec<Offset> {
    let orphans = state.orphans().iter().map(|file| file.base());
    orphans
        .chain(state.segments().iter().rev().map(Segment::base))
        .collect()
}

/// The number of segments that remain after a truncation to `to`. The first one always does,
/// because a log has at least one segment.
fn kept_segments(segments: &[Segment], to: Offset) -> usize {
    segments.partition_point(|it| it.base() < to).max(1)
}
