//! A log's part of the checkpoint: its state, its producer snapshots and its index files. With them
//! recovery reads only what was appended since.
//!
//! A checkpoint is made in three steps. First each log's state is captured. Then the WAL syncs all
//! files. Finally the captures are stored, except those of logs that have changed otherwise than by
//! appends. Most captures have no producer snapshot: recovery replays the batches after the last one.

use std::io;
use std::path::PathBuf;

use chronik_base::ids::Offset;

use super::Log;
use crate::log::checkpoint::{LogCheckpoint, SegmentCheckpoint, TransactionIndexCheckpoint};
use crate::log::checkpoint_policy::{SnapshotLag, SnapshotPolicy};
use crate::log::error::LogError;
use crate::log::files;
use crate::log::format::FormatFeature;
use crate::log::producer_state::{ProducerSnapshots, ProducerStateManager};
use crate::log::segment::Segment;
use crate::log::state::LogState;

/// The state of a log at one moment, for the checkpoint.
pub(crate) struct CheckpointCapture {
    checkpoint: LogCheckpoint,
    segments_version: u64,
    appended_bytes: u64,
    /// The producer state and its version, if a snapshot of it is due.
    unsaved_producers: Option<(u64, ProducerStateManager)>,
}

impl Log {
    /// The bytes that were appended since the last checkpoint; 0 while the log's files are being
    /// changed, because it gets no checkpoint then.
    pub(crate) fn bytes_since_checkpoint(&self) -> u64 {
        self.maintenance.try_lock().map_or(0, |maintenance| {
            self.state.lock().appended_bytes() - maintenance.checkpointed_bytes
        })
    }

    /// Saves a synced segment that has replaced all up to `replaced_end`, so that its loss is noticed from
    /// now on. Blocks.
    pub(in crate::log) fn add_to_checkpoint(
        &self,
        mut segment: SegmentCheckpoint,
        replaced_end: Offset,
    ) -> Result<(), LogError> {
        let hole = self.state.lock().unreplayed_from();
        if hole.is_some_and(|hole| segment.end > hole) {
            segment.aborted = TransactionIndexCheckpoint::UNKNOWN;
        }
        (self.context.checkpoints).add_segment(&*self.context.disk, &self.id, segment, replaced_end)
    }

    pub(crate) fn has_start_moved_since_checkpoint(&self) -> bool {
        let (start, first_base) = {
            let state = self.state.lock();
            (state.local_start(), state.segments()[0].base())
        };
        let checkpoints = self.context.checkpoints.current();
        let saved = checkpoints.get(&self.id).map(|saved| saved.local_start);
        // Recovery begins a log at its first segment anyway.
        start > saved.map_or(first_base, |saved| saved.max(first_base))
    }

    /// Captures the log's state. `None` if the checkpoint has the same already, or while the log's
    /// files are being changed. Without a `policy`, every change of the producers gets a snapshot.
    pub(in crate::log) fn capture_checkpoint(
        &self,
        policy: Option<&mut SnapshotPolicy>,
    ) -> Option<CheckpointCapture> {
        let maintenance = self.maintenance.try_lock()?;
        let checkpoints = &self.context.checkpoints;
        let old_starts =
            (checkpoints.current().get(&self.id)).map(|it| (it.log_start, it.local_start));
        let state = self.state.lock();
        let hole = state.unreplayed_from();
        let can_replay_holes = self.context.format.has(FormatFeature::CheckpointCopy);
        // Earlier releases can't replay across a hole. With the old checkpoint, the next start finds it again.
        if hole.is_some() && old_starts.is_some() && !can_replay_holes {
            return None;
        }
        let hole = hole.filter(|_| can_replay_holes);
        let records_purged_end = self.context.format.has(FormatFeature::PurgedEnds);
        let producers_version = state.producers_version();
        let is_saved =
            hole.is_some() || producers_version == maintenance.snapshots.latest_version();
        let replay_from = policy
            .filter(|_| !is_saved)
            .and_then(|policy| self.postpone_snapshot(&state, &maintenance.snapshots, policy));
        let mut checkpoint = LogCheckpoint {
            log_start: state.log_start(),
            local_start: state.local_start(),
            high_watermark: state.high_watermark(),
            recovery_point: state.log_end(),
            cleaned_end: maintenance.cleaned_end,
            purged_end: records_purged_end.then(|| state.purge().end()),
            producer_snapshot: maintenance.snapshots.latest(),
            replay_from: replay_from.unwrap_or(state.log_end()),
            epochs: state.epochs().below(state.log_end()),
            segments: state.segments().iter().map(Segment::checkpoint).collect(),
            unlisted: (self.context.format.has(FormatFeature::UnlistedSegments))
                .then_some(Offset::FIRST..Offset::FIRST),
        };
        if let Some(hole) = hole {
            // Retention must not remove batches that the replay needs.
            if let Some(starts) = old_starts {
                (checkpoint.log_start, checkpoint.local_start) = starts;
            }
            distrust_from(hole, &mut checkpoint, &maintenance.snapshots);
        }
        let unsaved_producers = (!is_saved && replay_from.is_none())
            .then(|| (producers_version, state.producers().clone()));
        let capture = CheckpointCapture {
            checkpoint,
            segments_version: state.segments_version(),
            appended_bytes: state.appended_bytes(),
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

    /// Where recovery has to replay batches from, if the changed producer state gets no snapshot
    /// yet. `None` if it gets one.
    fn postpone_snapshot(
        &self,
        state: &LogState,
        snapshots: &ProducerSnapshots,
        policy: &mut SnapshotPolicy,
    ) -> Option<Offset> {
        let coverage = snapshots.coverage()?;
        let first_kept = state.segments_from(state.local_start())[0].base();
        // A snapshot from before the first segment cannot be used, so retention needs a new one.
        // Compaction waits for one after the sealed segments. An empty state needs no file.
        if snapshots.latest().unwrap_or(coverage.end) < first_kept
            || coverage.end < state.active().base()
            || state.producers().is_empty()
        {
            return None;
        }
        let now_ms = self.context.monotonic_ms();
        let lag = SnapshotLag {
            snapshot_bytes: state.producers().snapshot_bytes(),
            appended_bytes: state.appended_bytes() - coverage.appended_bytes,
            age_ms: coverage.time_ms.map(|ms| now_ms.abs_diff(ms)),
        };
        (!policy.admit(lag)).then_some(coverage.end)
    }

    /// Whether the log still has everything that a checkpoint says of it.
    pub(crate) fn matches_checkpoint(&self, checkpoint: &LogCheckpoint) -> bool {
        let state = self.state.lock();
        state.log_end() >= checkpoint.recovery_point && has_segments(&state, checkpoint)
    }

    /// Puts a capture into the checkpoint, after the WAL has synced all files. Returns the files
    /// that were written, which are not synced. `None` if that is not possible: because an append was
    /// refused, or because the log was truncated, compacted or deleted since.
    ///
    /// If the node stops (`is_closing`), or if the log has not grown since the last checkpoint, its
    /// whole index is written. Otherwise the last entries stay in memory.
    pub(crate) fn store_capture(
        &self,
        capture: CheckpointCapture,
        is_closing: bool,
    ) -> Result<Option<Vec<PathBuf>>, LogError> {
        let CheckpointCapture {
            mut checkpoint,
            segments_version,
            appended_bytes,
            unsaved_producers,
        } = capture;
        let Some(mut maintenance) = self.maintenance.try_lock() else {
            return Ok(None);
        };
        let segment_bases: Vec<Offset> = {
            let state = self.state.lock();
            let is_valid = !state.is_closed()
                && state.segments_version() == segments_version
                && state.flushed_end() >= checkpoint.recovery_point
                && has_segments(&state, &checkpoint);
            if !is_valid {
                return Ok(None);
            }
            state.segments().iter().map(Segment::base).collect()
        };
        let mut written = Vec::new();
        if let Some((version, producers)) = unsaved_producers {
            maintenance.snapshots.store(
                &self.context,
                &self.folder,
                checkpoint.recovery_point,
                version,
                &producers,
                &segment_bases,
            )?;
            let latest = maintenance.snapshots.latest();
            written.extend(latest.map(|at| files::snapshot_path(&self.folder, at)));
            checkpoint.producer_snapshot = latest;
        }
        if checkpoint.replay_from == checkpoint.recovery_point
            && checkpoint.producer_snapshot == maintenance.snapshots.latest()
        {
            let now_ms = self.context.monotonic_ms();
            maintenance
                .snapshots
                .extend_coverage(checkpoint.replay_from, appended_bytes, now_ms);
        }
        let has_grown = {
            let checkpoints = self.context.checkpoints.current();
            let last = checkpoints.get(&self.id);
            last.is_none_or(|last| last.recovery_point < checkpoint.recovery_point)
        };
        self.store_indexes(is_closing || !has_grown, &mut written)?;
        self.store_transaction_indexes(checkpoint.recovery_point, &mut written)?;
        maintenance.checkpointed_bytes = appended_bytes;
        self.context.checkpoints.current().set(self.id, checkpoint);
        Ok(Some(written))
    }

    /// Writes the index entries that the last checkpoint has left in memory. They are not synced, because an
    /// index can be built again. Blocks.
    pub(in crate::log) fn store_index_end(&self) -> Result<(), LogError> {
        match self.maintenance.try_lock() {
            Some(_maintenance) => self.store_indexes(true, &mut Vec::new()),
            None => Ok(()),
        }
    }

    /// Writes the aborted transactions below `durable_end` that are only in memory.
    fn store_transaction_indexes(
        &self,
        durable_end: Offset,
        written: &mut Vec<PathBuf>,
    ) -> Result<(), LogError> {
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
            written.push(path);
        }
        Ok(())
    }

    /// Writes the index entries that are only in memory, as far as the segments are durable. Those
    /// of the active segment are written in full pages, unless `all` is set.
    fn store_indexes(&self, all: bool, written: &mut Vec<PathBuf>) -> Result<(), LogError> {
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
                Err(error) => return Err(error),
                Ok(false) => {}
                Ok(true) => written.push(files::index_path(&self.folder, segment.base())),
            }
        }
        Ok(())
    }
}

/// Makes the next start compute the producer state and the aborted transactions again, because they
/// lack the batches of a hole.
fn distrust_from(hole: Offset, checkpoint: &mut LogCheckpoint, snapshots: &ProducerSnapshots) {
    let bases = checkpoint.segments.iter().map(|it| it.base);
    let first_kept = bases
        .take_while(|base| *base <= checkpoint.local_start)
        .last();
    let first_kept = first_kept.unwrap_or(checkpoint.local_start);
    let before = snapshots.offsets_until(hole).last().copied();
    checkpoint.producer_snapshot = before.filter(|at| *at >= first_kept);
    checkpoint.replay_from = checkpoint.producer_snapshot.unwrap_or(first_kept);
    for segment in checkpoint.segments.iter_mut().filter(|it| it.end > hole) {
        segment.aborted = TransactionIndexCheckpoint::UNKNOWN;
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
