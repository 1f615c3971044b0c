//! Dropping a log, which then begins again at some offset.

use chronik_base::ids::Offset;

use super::Log;
use crate::log::checkpoint::LogCheckpoint;
use crate::log::deletion::{self, TruncationReason};
use crate::log::error::LogError;
use crate::log::files::sync_folder;
use crate::log::leader_epochs::LeaderEpochCache;
use crate::log::local_start_file::LocalStartFile;
use crate::log::producer_state::ProducerStateManager;
use crate::log::segment::{Segment, remove_segment_files, total_size};
use crate::log::state::{LogState, MaintenanceState};

/// Where an empty log begins, and what it knows of the records before, which are in the object store.
#[derive(Debug, Clone)]
pub struct LocalStart {
    /// At most `offset`.
    pub log_start: Offset,
    pub offset: Offset,
    /// Only those from `log_start` up to `offset` are kept.
    pub epochs: LeaderEpochCache,
    /// The state at `offset`.
    pub producers: ProducerStateManager,
}

impl LocalStart {
    /// For a log without records before `offset`.
    pub fn at(offset: Offset) -> Self {
        Self {
            log_start: offset,
            offset,
            epochs: LeaderEpochCache::default(),
            producers: ProducerStateManager::default(),
        }
    }
}

impl Log {
    /// Removes all records and begins again at `start`. Durable when this returns. After a crash
    /// meanwhile the log is empty at offset 0, or lacks only its end. There must be no appends
    /// meanwhile. Ends a running compaction. Does nothing if the log is being deleted. A failure after
    /// the first record was removed ends the node. Blocks.
    pub fn truncate_fully_and_start_at(
        &self,
        start: LocalStart,
        reason: TruncationReason,
    ) -> Result<(), LogError> {
        let mut maintenance = self.lock_maintenance_urgently();
        if self.state.lock().is_closed() {
            return Ok(());
        }
        self.check_truncation(start.offset, reason)?;
        self.start_again_at(start, reason, &mut maintenance)
    }

    pub(super) fn start_again_at(
        &self,
        mut start: LocalStart,
        reason: TruncationReason,
        maintenance: &mut MaintenanceState,
    ) -> Result<(), LogError> {
        assert!(
            start.log_start <= start.offset,
            "the local start is in the log"
        );
        start.epochs.truncate_from_start(start.log_start);
        start.epochs.truncate_from_end(start.offset);
        self.write_metadata_file()?;
        for file in self.wal_files() {
            self.context.wal.retire(&file)?;
        }
        let (bases, segments, offsets) = {
            let state = self.state.lock();
            (
                bases_newest_first(&state),
                state.segments().to_vec(),
                state.offsets(),
            )
        };
        self.remove_indexes_of(&segments)?;
        // Before format 6 each write has all logs, so a restore of many would take quadratic time.
        let checkpoints = &self.context.checkpoints;
        let disk = &*self.context.disk;
        let keeps_checkpoint =
            start.offset == Offset::FIRST && checkpoints.save_if_blank(disk, &self.id)?;
        if !keeps_checkpoint {
            checkpoints.remove_durably(disk, &self.id)?;
        }
        let removed_bytes = total_size(&segments);
        let had_records = removed_bytes > 0 || bases.len() > segments.len();
        self.keep_last_copy(
            &segments,
            None,
            offsets.local_start..offsets.high_watermark,
            reason,
        )
        .and_then(|()| self.remove_files(maintenance, &bases))
        .and_then(|()| self.store_empty_log(maintenance, &start, keeps_checkpoint))
        .map_err(|error| {
            if had_records {
                self.context.fail_half_done(&error)
            } else {
                // Nothing was lost, so the caller may try again.
                error
            }
        })?;
        deletion::record(
            &self.name,
            reason.name(),
            offsets.local_start..offsets.log_end,
            removed_bytes,
        );
        let file = self.new_segment_file(start.offset);
        let now_ms = self.context.clock.wall_ms();
        let mut state = self.state.lock();
        state.restart(file, start.log_start, start.epochs, start.producers, now_ms);
        self.forget_remote_records_unless_tiered(&mut state);
        drop(state);
        self.update_damage();
        Ok(())
    }

    fn remove_files(
        &self,
        maintenance: &mut MaintenanceState,
        bases_newest_first: &[Offset],
    ) -> Result<(), LogError> {
        let disk = &*self.context.disk;
        // Newest first, so that a crash in between leaves a log that only lacks its end.
        for base in bases_newest_first {
            remove_segment_files(disk, &self.folder, *base)?;
        }
        maintenance.snapshots.remove_all(disk, &self.folder)?;
        self.remove_local_start_file(maintenance)
    }

    /// Stores that the log, which has no files, begins at `start`.
    fn store_empty_log(
        &self,
        maintenance: &mut MaintenanceState,
        start: &LocalStart,
        keeps_checkpoint: bool,
    ) -> Result<(), LogError> {
        let disk = &*self.context.disk;
        disk.create_dir_all(&self.folder)
            .map_err(LogError::io("creating", &self.folder))?;
        if start.log_start < start.offset {
            // No power loss may bring old segments back beside a snapshot of other records.
            sync_folder(disk, &self.folder)?;
            self.store_local_start(maintenance, start)?;
        }
        self.create_empty_segment_file(start.offset)?;
        maintenance.snapshots.begin_at(start.offset);
        let checkpoint = LogCheckpoint {
            log_start: start.log_start,
            producer_snapshot: maintenance.snapshots.latest(),
            epochs: start.epochs.clone(),
            ..LogCheckpoint::empty(start.offset)
        };
        if !keeps_checkpoint {
            (self.context.checkpoints).store_empty_log(disk, self.id, checkpoint)?;
        }
        maintenance.cleaned_end = start.offset;
        Ok(())
    }

    /// Makes durable what takes the place of the batches below a local start.
    pub(super) fn store_local_start(
        &self,
        maintenance: &mut MaintenanceState,
        start: &LocalStart,
    ) -> Result<(), LogError> {
        maintenance.snapshots.store_at_local_start(
            &self.context,
            &self.folder,
            start.offset,
            &start.producers,
        )?;
        maintenance.has_local_start_file = true;
        let file = LocalStartFile {
            log_start: start.log_start,
            local_start: start.offset,
            epochs: start.epochs.clone(),
        };
        file.store(&*self.context.disk, &self.folder)
    }

    pub(super) fn remove_local_start_file(
        &self,
        maintenance: &mut MaintenanceState,
    ) -> Result<(), LogError> {
        if maintenance.has_local_start_file {
            LocalStartFile::remove(&*self.context.disk, &self.folder)?;
            maintenance.has_local_start_file = false;
        }
        Ok(())
    }
}

/// The base offsets of all segments, with those that refused appends have left.
fn bases_newest_first(state: &LogState) -> Vec<Offset> {
    let orphans = state.orphans().iter().map(|file| file.base());
    orphans
        .chain(state.segments().iter().rev().map(Segment::base))
        .collect()
}
