//! A log's part of the checkpoint: its state, its producer snapshots and its index files. With them
//! recovery reads only what was appended since.
//!
//! A checkpoint is made in three steps. First each log's state is captured. Then the WAL syncs all
//! files. Finally the captures are stored, except those of logs that have changed otherwise than by
//! appends.

use std::io;
use std::sync::atomic::Ordering;

use chronik_base::ids::Offset;

use super::Log;
use crate::log::checkpoint::LogCheckpoint;
use crate::log::error::LogError;
use crate::log::files;
use crate::log::producer_state::ProducerStateManager;
use crate::log::segment::Segment;
use crate::log::state::LogState;

/// The state of a log at one moment, for the checkpoint.
pub(crate) struct CheckpointCapture {
    checkpoint: LogCheckpoint,
    segments_version: u64,
    /// The producer state and its version, if there is no snapshot of it.
    unsaved_producers: Option<(u64, ProducerStateManager)>,
}

impl Log {
    /// Captures the log's state. `None` if the checkpoint has the same already, or while the log's
    /// files are being changed.
    pub(crate) fn capture_checkpoint(&self) -> Option<CheckpointCapture> {
        let maintenance = self.maintenance.try_lock()?;
        let state = self.state.lock();
        let records_purged_end = self.context.writes_format_4.load(Ordering::Acquire);
        let checkpoint = LogCheckpoint {
            log_start: state.log_start(),
            high_watermark: state.high_watermark(),
            recovery_point: state.log_end(),
            cleaned_end: maintenance.cleaned_end,
            purged_end: records_purged_end.then(|| state.purge().end()),
            producer_snapshot: maintenance.snapshots.latest(),
            epochs: state.epochs().below(state.log_end()),
            segments: state.segments().iter().map(Segment::checkpoint).collect(),
        };
        let producers_version = state.producers_version();
        let unsaved_producers = (producers_version != maintenance.snapshots.latest_version())
            .then(|| (producers_version, state.producers().clone()));
        let capture = CheckpointCapture {
            checkpoint,
            segments_version: state.segments_version(),
            unsaved_producers,
        };
        // An index that was rebuilt is the same as in the checkpoint, but has no file yet.
        let are_indexes_stored = state.segments().iter().all(|it| it.aborted().is_stored());
        drop(state);
        let is_unchanged = are_indexes_stored
            && capture.unsaved_producers.is_none()
            && self.context.checkpoints.current().get(&self.id) == Some(&capture.checkpoint);
        (!is_unchanged).then_some(capture)
    }

    /// Whether the log still has everything that a checkpoint says of it.
    pub(crate) fn matches_checkpoint(&self, checkpoint: &LogCheckpoint) -> bool {
        let state = self.state.lock();
        state.log_end() >= checkpoint.recovery_point && has_segments(&state, checkpoint)
    }

    /// Puts a capture into the checkpoint, after the WAL has synced all files. Returns false if
    /// that is not possible: because an append was refused, or because the log was truncated,
    /// compacted or deleted since.
    ///
    /// If the node stops (`is_closing`), or if the log has not grown since the last checkpoint, its
    /// whole index is written. Otherwise the last entries stay in memory.
    pub(crate) fn store_capture(
        &self,
        capture: CheckpointCapture,
        is_closing: bool,
    ) -> Result<bool, LogError> {
        let CheckpointCapture {
            mut checkpoint,
            segments_version,
            unsaved_producers,
        } = capture;
        let Some(mut maintenance) = self.maintenance.try_lock() else {
            return Ok(false);
        };
        let segment_bases: Vec<Offset> = {
            let state = self.state.lock();
            let is_valid = !state.is_closed()
                && state.segments_version() == segments_version
                && state.flushed_end() >= checkpoint.recovery_point
                && has_segments(&state, &checkpoint);
            if !is_valid {
                return Ok(false);
            }
            state.segments().iter().map(Segment::base).collect()
        };
        if let Some((version, producers)) = unsaved_producers {
            maintenance.snapshots.store(
                &self.context,
                &self.folder,
                checkpoint.recovery_point,
                version,
                &producers,
                &segment_bases,
            )?;
        }
        checkpoint.producer_snapshot = maintenance.snapshots.latest();
        if checkpoint.producer_snapshot.is_none() {
            maintenance
                .snapshots
                .set_no_producers_until(checkpoint.recovery_point);
        }
        let has_grown = {
            let checkpoints = self.context.checkpoints.current();
            let last = checkpoints.get(&self.id);
            last.is_none_or(|last| last.recovery_point < checkpoint.recovery_point)
        };
        self.store_indexes(is_closing || !has_grown)?;
        self.store_transaction_indexes(checkpoint.recovery_point)?;
        self.context.checkpoints.current().set(self.id, checkpoint);
        Ok(true)
    }

    /// Writes the aborted transactions below `durable_end` that are only in memory.
    fn store_transaction_indexes(&self, durable_end: Offset) -> Result<(), LogError> {
        let unstored: Vec<Segment> = {
            let state = self.state.lock();
            let all = state.segments().iter();
            all.filter(|it| !it.aborted().is_stored())
                .cloned()
                .collect()
        };
        for segment in unstored {
            let path = files::transaction_index_path(&self.folder, segment.base());
            segment
                .aborted()
                .store(&*self.context.disk, &path, durable_end)?;
        }
        Ok(())
    }

    /// Writes the index entries that are only in memory, as far as the segments are durable. Those
    /// of the active segment are written in full pages, unless `all` is set.
    fn store_indexes(&self, all: bool) -> Result<(), LogError> {
        let (segments, active): (Vec<Segment>, Offset) = {
            let state = self.state.lock();
            let all = state.segments().iter();
            let unstored = all.filter(|segment| segment.file().unstored_index_entries() > 0);
            (unstored.cloned().collect(), state.active().base())
        };
        for segment in segments {
            let stored = segment.file().store_index(
                &*self.context.disk,
                segment.flushed_size(),
                all || segment.base() != active,
            );
            match stored {
                // The first append creates the log's directory. An index can always be built again.
                Err(LogError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {}
                other => other?,
            }
        }
        Ok(())
    }
}

/// Whether the log still has all segments of a checkpoint. Compaction or retention may have
/// replaced or removed some.
fn has_segments(state: &LogState, checkpoint: &LogCheckpoint) -> bool {
    let segments = state.segments();
    checkpoint.segments.iter().all(|known| {
        segments
            .binary_search_by_key(&known.base, Segment::base)
            .is_ok_and(|at| segments[at].size() >= known.size && segments[at].end() >= known.end)
    })
}
