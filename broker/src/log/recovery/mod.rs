//! Recovery: opening a log at the start of the node. Everything up to the checkpoint's recovery
//! point is trusted. Only what follows is read, and the batches that the producer snapshot lacks.
//!
//! After a power loss a file may be short, have holes, or end with data that was never reported as
//! durable. The WAL has already restored everything that was. Of the rest, batches are kept as long
//! as they are valid, their offsets are contiguous and their epochs don't decrease. What follows is
//! set aside and truncated, durably, before anything is appended. Batches that were durable are never
//! truncated: see `damage`. Files that are no part of the log never displace those that are: see `layout`.

mod damage;
mod discarded;
mod epochs;
mod folder;
mod layout;
mod log_start;
mod tail;
mod transactions;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::io::disk::remove_if_there;
use damage::{Findings, add_suspect};
use folder::{FolderContent, clean_up_folder};
use layout::is_leftover_bug_planted;

use super::checkpoint::{LogCheckpoint, SegmentCheckpoint};
use super::context::LogContext;
use super::error::LogError;
use super::files;
use super::health::EndState;
use super::leader_epochs::LeaderEpochCache;
use super::producer_state::{
    ProducerSnapshots, ProducerStateManager, SnapshotCoverage, load_snapshot, replay_producer_state,
};
use super::segment::{DEFAULT_INDEX_INTERVAL_BYTES, Segment, SegmentFile, SegmentListenerCell};
use super::state::{LogState, MaintenanceState, PurgeState, RecoveredState};

/// What is known about the checkpoint of all logs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CheckpointStatus {
    /// The file is missing or damaged.
    Missing,
    /// The file is valid. A log that is not in it is new, and was never compacted.
    Valid,
    /// The file was written at a clean shutdown, so nothing was appended since.
    CleanShutdown,
}

/// How logs are recovered.
#[derive(Debug, Clone, Copy)]
pub(super) struct RecoveryMode {
    pub checkpoint_status: CheckpointStatus,
    /// Whether the file system was synced. Otherwise data that is read may only be in the page
    /// cache.
    pub is_synced: bool,
    /// Whether a bad batch between intact ones is damage, also after the checkpoint. That is so after a
    /// clean shutdown, if the journal has lost rounds, and without a checkpoint.
    pub is_tail_durable: bool,
}

impl RecoveryMode {
    /// For a log that is being created. It is in no checkpoint, but its directory may have old files.
    pub(super) const NEW_LOG: Self = Self {
        checkpoint_status: CheckpointStatus::Valid,
        is_synced: false,
        is_tail_durable: false,
    };
}

/// Opens the log in `folder`. All its files report to `listener`. The end state is the best that the
/// log may have.
pub(super) fn recover(
    context: &LogContext,
    folder: &Path,
    listener: &Arc<SegmentListenerCell>,
    checkpoint: Option<&LogCheckpoint>,
    mode: RecoveryMode,
) -> Result<(LogState, MaintenanceState, EndState), LogError> {
    // Each attempt knows of one more damaged segment or batch, and skips it.
    let mut found = Findings::default();
    loop {
        let content = clean_up_folder(&*context.disk, folder, checkpoint)?;
        let mut recovery = Recovery {
            context,
            folder,
            listener,
            checkpoint,
            mode,
            found: &mut found,
            contiguous_from: match checkpoint {
                Some(checkpoint) => Some(checkpoint.recovery_point),
                None => {
                    (mode.checkpoint_status != CheckpointStatus::Missing).then_some(Offset::FIRST)
                }
            },
            segments: Vec::new(),
            epochs: checkpoint.map_or_default(|checkpoint| checkpoint.epochs.clone()),
            newest_epoch: -1,
            last_batch: None,
            producers: ProducerStateManager::default(),
            recovery_point: checkpoint.map_or(Offset::FIRST, |it| it.recovery_point),
            has_lost_producers: false,
            lost_transaction_indexes: BTreeSet::new(),
            unreplayed_from: None,
            last_gap_end: Offset::FIRST,
            contradicts_checkpoint: false,
            end: None,
        };
        match recovery.run(content) {
            Ok((state, maintenance)) => return Ok((state, maintenance, found.end_state)),
            Err(AttemptError::Retry) => {}
            Err(AttemptError::Failed(error)) if add_suspect(&mut found.suspects, &error) => {}
            Err(AttemptError::Failed(error)) => return Err(error),
        }
    }
}

/// Why an attempt to recover a log has ended early.
enum AttemptError {
    /// It has added to the findings, so the next attempt gets further.
    Retry,
    Failed(LogError),
}

impl From<LogError> for AttemptError {
    fn from(error: LogError) -> Self {
        Self::Failed(error)
    }
}

struct Recovery<'a> {
    context: &'a LogContext,
    folder: &'a Path,
    listener: &'a Arc<SegmentListenerCell>,
    checkpoint: Option<&'a LogCheckpoint>,
    mode: RecoveryMode,
    found: &'a mut Findings,
    /// From here on nothing was compacted, so offsets are contiguous. `None` if that is not known
    /// for any part of the log.
    contiguous_from: Option<Offset>,
    segments: Vec<Segment>,
    epochs: LeaderEpochCache,
    newest_epoch: i32,
    /// The base of the batch that was read last, and the newest epoch before it.
    last_batch: Option<(Offset, i32)>,
    producers: ProducerStateManager,
    /// The checkpoint's; the first offset without one.
    #[expect(clippy::struct_field_names, reason = "it is Kafka's term")]
    recovery_point: Offset,
    /// The producer snapshot of the checkpoint is missing or damaged, so batches before the
    /// checkpoint must be read too.
    has_lost_producers: bool,
    /// Base offsets of the segments whose index of aborted transactions must be rebuilt.
    lost_transaction_indexes: BTreeSet<Offset>,
    /// The first hole whose batches had to be read.
    unreplayed_from: Option<Offset>,
    /// The end of the last batch with gaps that is not in the checkpoint.
    last_gap_end: Offset,
    /// A segment of the checkpoint is missing, or has another length.
    contradicts_checkpoint: bool,
    /// The end of the segments so far.
    end: Option<Offset>,
}

impl<'a> Recovery<'a> {
    fn run(
        &mut self,
        mut content: FolderContent,
    ) -> Result<(LogState, MaintenanceState), AttemptError> {
        let local_start = self.checkpoint.map(|checkpoint| checkpoint.local_start);
        self.create_missing_segments(&mut content)?;
        let local_start_file = self.load_local_start_file(&content)?;
        let layout = self.layout(&content)?;
        self.load_producers()?;
        let mut unopened = &layout.segments[..];
        while let Some((&base, later)) = unopened.split_first() {
            let expected = self.end.unwrap_or(base);
            if base < expected && self.known_segment(base).is_none() && !is_leftover_bug_planted() {
                // As from before a truncation, after which the log got other borders.
                self.found.covered.insert(base);
                return Err(AttemptError::Retry);
            }
            if !self.may_follow(expected, base) || self.has_lost_beginning(base) {
                break;
            }
            unopened = later;
            if !self.open_segment(base, later)? {
                break;
            }
        }
        self.remove_other_files(&layout, unopened)?;
        self.reach_recovery_point()?;
        let end = self.open_active_segment(local_start)?;
        let first_base = self.segments[0].base();
        let local_start = local_start.unwrap_or(first_base).max(first_base).min(end);
        let log_start = self.log_start(local_start_file.as_ref(), local_start);
        self.replay_after_snapshot(end)?;
        self.rebuild_producers(&content.snapshots, end)?;
        self.rebuild_transaction_indexes(&content.snapshots)?;
        let snapshots = self.remove_snapshots_after(&content.snapshots, end)?;
        let (state, mut maintenance) = self.finish(log_start, local_start, end, snapshots);
        maintenance.has_local_start_file = content.has_local_start_file;
        Ok((state, maintenance))
    }

    fn finish(
        &mut self,
        log_start: Offset,
        local_start: Offset,
        end: Offset,
        snapshots: Vec<Offset>,
    ) -> (LogState, MaintenanceState) {
        self.epochs.truncate_from_end(end);
        self.epochs.truncate_from_start(log_start);
        let high_watermark = self
            .checkpoint
            .map_or(local_start, |it| it.high_watermark)
            .clamp(local_start, end);
        self.producers.forget_ended_transactions(high_watermark);
        let cleaned_end = self
            .checkpoint
            .map_or(local_start, |it| it.cleaned_end)
            .clamp(local_start, end);
        let snapshots = self.producer_snapshots(snapshots, end);
        let is_saved = snapshots.coverage().is_some_and(|it| it.end == end)
            || (snapshots.latest().is_none() && self.producers.is_empty());
        let state = LogState::new(RecoveredState {
            segments: std::mem::take(&mut self.segments),
            log_start,
            local_start,
            log_end: end,
            high_watermark,
            discarded_end: self.discarded_end(end),
            epochs: std::mem::take(&mut self.epochs),
            producers: std::mem::take(&mut self.producers),
            producers_version: u64::from(!is_saved),
            unreplayed_from: self.unreplayed_from,
            purge: self.purge_state(cleaned_end > local_start, end),
        });
        let maintenance = MaintenanceState {
            snapshots,
            checkpointed_bytes: 0,
            cleaned_end,
            is_unreadable: false,
            has_local_start_file: false,
            awaited_upload: None,
        };
        (state, maintenance)
    }

    /// The snapshots at these offsets, of a log that ends at `end`.
    fn producer_snapshots(&self, offsets: Vec<Offset>, end: Offset) -> ProducerSnapshots {
        let named = self.checkpoint.and_then(|it| it.producer_snapshot);
        let latest = named.filter(|at| offsets.contains(at));
        let replay_from = self.checkpoint.map_or(Offset::FIRST, |it| it.replay_from);
        let is_usable = latest == named
            && !self.has_lost_producers
            && (self.checkpoint.is_some() || end == Offset::FIRST);
        let coverage = is_usable.then(|| SnapshotCoverage {
            end: replay_from,
            appended_bytes: 0,
            time_ms: (latest.is_some() && replay_from == end).then(|| self.context.monotonic_ms()),
        });
        let no_producers_until = match named {
            None => replay_from.min(end),
            Some(_) => Offset::FIRST,
        };
        ProducerSnapshots::new(offsets, latest, coverage, no_producers_until)
    }

    /// What the log may lack of its tombstones and markers. Where that was not recorded, any that
    /// compaction could reach may be gone.
    fn purge_state(&self, was_compacted: bool, end: Offset) -> PurgeState {
        let recorded = self.checkpoint.and_then(|it| it.purged_end);
        let unrecorded_end = match recorded {
            Some(_) => Offset::FIRST,
            None => self.contiguous_from.unwrap_or(end),
        };
        let purged_end = recorded.unwrap_or(Offset::FIRST).max(self.last_gap_end);
        let mut purge = PurgeState::new(purged_end.min(end), unrecorded_end.min(end));
        if was_compacted {
            purge.assume_compacted();
        }
        purge
    }

    /// Opens a segment, and reads the part that is not in the checkpoint. Returns whether the `later`
    /// ones may follow.
    fn open_segment(&mut self, base: Offset, later: &[Offset]) -> Result<bool, AttemptError> {
        let (expected, next) = (self.end.unwrap_or(base), later.first().copied());
        let listener = Arc::clone(self.listener);
        let file = SegmentFile::open(&self.context.wal, self.folder, base, listener);
        let known = self.known_segment(base);
        if let Some(checkpoint) = known {
            self.survey_known_part(&file, checkpoint)?;
        } else {
            self.find_covered(&file, later)?;
        }
        let now_ms = self.context.clock.wall_ms();
        let mut segment = match known {
            Some(checkpoint) => Segment::restore(file, checkpoint, now_ms),
            None => Segment::empty(file, now_ms),
        };
        if let Some(checkpoint) = known {
            self.load_transaction_index(&mut segment, checkpoint.aborted)?;
        }
        self.end = Some(segment.end().max(expected));
        if let Some(last) = known
            .filter(|checkpoint| checkpoint.size > 0)
            .and_then(|checkpoint| checkpoint.end.get().checked_sub(1))
        {
            let epoch = self.epochs.epoch_at(Offset::new(last));
            self.newest_epoch = self.newest_epoch.max(epoch.map_or(-1, LeaderEpoch::get));
        }
        let is_trusted = match known {
            Some(checkpoint) if Some(checkpoint) == self.newest_in_checkpoint() => {
                self.is_unchanged_since_shutdown(&segment)?
            }
            other => other.is_some(),
        };
        let is_intact = is_trusted || self.read_tail(&mut segment, next)?;
        // A file after the end of a clean shutdown has appends that a full disk has refused.
        let is_last = is_trusted && self.has_last_records_of_shutdown(base);
        if let Some(next) = next.filter(|next| is_intact && !is_last && *next > segment.end())
            && (self.mode.is_tail_durable || self.contradicts_checkpoint)
            && !self.may_follow(segment.end().max(expected), next)
        {
            self.end_with_hole(&mut segment, 0, next);
        }
        if segment.size() > 0 && !segment.has_timestamps() {
            segment.restore_times(segment.file().modified_ms()?);
        } else if segment.max_timestamp() > segment.opened_ms() {
            // Local retention counts from there.
            segment.set_appended_ms(segment.file().modified_ms()?);
        }
        self.end = Some(segment.end().max(expected));
        self.segments.push(segment);
        Ok(is_intact)
    }

    /// Whether the first existing segment begins after everything in the checkpoint. The files
    /// before it were then never durable, and so nothing after them was reported as flushed.
    ///
    /// This cannot be a log that really begins there. The checkpoint is written before a log begins
    /// at another offset, and before its first segments are removed.
    fn has_lost_beginning(&self, base: Offset) -> bool {
        let known_end = match self.checkpoint {
            Some(checkpoint) => checkpoint.local_start.max(checkpoint.recovery_point),
            None => Offset::FIRST,
        };
        self.segments.is_empty()
            && self.mode.checkpoint_status != CheckpointStatus::Missing
            && base > known_end
    }

    /// Whether the newest segment has the same length as at the clean shutdown. If so, nothing of
    /// it need be read.
    fn is_unchanged_since_shutdown(&self, segment: &Segment) -> Result<bool, LogError> {
        Ok(
            self.mode.checkpoint_status == CheckpointStatus::CleanShutdown
                && segment.file().length()? == u64::from(segment.size()),
        )
    }

    /// Whether a segment of the checkpoint was the last one with records at a clean shutdown. An empty one
    /// after it has no file.
    fn has_last_records_of_shutdown(&self, base: Offset) -> bool {
        let known = self
            .checkpoint
            .iter()
            .flat_map(|it| it.segments.iter().rev());
        self.mode.checkpoint_status == CheckpointStatus::CleanShutdown
            && known.take_while(|it| it.base > base).all(|it| it.size == 0)
    }

    fn known_segment(&self, base: Offset) -> Option<&'a SegmentCheckpoint> {
        self.checkpoint?.segment(base)
    }

    fn newest_in_checkpoint(&self) -> Option<&SegmentCheckpoint> {
        self.checkpoint
            .and_then(|checkpoint| checkpoint.segments.last())
    }

    fn must_be_contiguous(&self, offset: Offset) -> bool {
        self.contiguous_from.is_some_and(|from| offset >= from)
    }

    /// Whether a batch or segment that begins at `base` may follow one that ends at `end`.
    fn may_follow(&self, end: Offset, base: Offset) -> bool {
        match self.contiguous_from {
            // Below the recovery point the end may be missing: if it was lost, and the log start is
            // behind it, the log has been continued at the log start.
            Some(from) if base >= from => base == end.max(from),
            _ => base >= end,
        }
    }

    /// Makes sure that there is a segment to append to, and that its index is loaded. Returns the
    /// log's end.
    fn open_active_segment(&mut self, local_start: Option<Offset>) -> Result<Offset, LogError> {
        let local_start = local_start.unwrap_or(Offset::FIRST);
        if self.segments.is_empty() {
            self.add_empty_segment(self.recovery_point.max(local_start));
        }
        let active = self.segments.last().expect("there is at least one");
        active.file().load_index(
            &*self.context.disk,
            active.size(),
            DEFAULT_INDEX_INTERVAL_BYTES,
        )?;
        Ok(active.end().max(local_start))
    }

    fn add_empty_segment(&mut self, base: Offset) {
        let listener = Arc::clone(self.listener);
        let file = SegmentFile::create(&self.context.wal, self.folder, base, listener);
        let now_ms = self.context.clock.wall_ms();
        self.segments.push(Segment::empty(file, now_ms));
    }

    /// Whether the checkpoint's producer snapshot lacks batches below the recovery point.
    fn is_snapshot_behind(&self) -> bool {
        self.checkpoint
            .is_some_and(|it| it.replay_from < it.recovery_point)
    }

    /// Loads the producer snapshot of the checkpoint.
    fn load_producers(&mut self) -> Result<(), LogError> {
        let Some(checkpoint) = self.checkpoint else {
            return Ok(());
        };
        let Some(at) = checkpoint.producer_snapshot else {
            return Ok(());
        };
        // A snapshot from after the recovery point contains batches that were being truncated. If a
        // producer sent them again, they would be taken for duplicates and lost.
        let snapshot = if at <= checkpoint.recovery_point {
            load_snapshot(self.context, self.folder, at)?
        } else {
            None
        };
        match snapshot {
            Some(producers) => self.producers = producers,
            None => self.has_lost_producers = true,
        }
        Ok(())
    }

    /// If the checkpoint's producer snapshot was lost, rebuilds the producer state from an older
    /// snapshot and the batches after it.
    fn rebuild_producers(&mut self, snapshots: &[Offset], end: Offset) -> Result<(), LogError> {
        let Some(checkpoint) = self.checkpoint.filter(|_| self.has_lost_producers) else {
            return Ok(());
        };
        let newest_usable = end.min(checkpoint.recovery_point);
        let usable = snapshots.partition_point(|at| *at <= newest_usable);
        let (from, producers) = replay_producer_state(
            self.context,
            self.folder,
            &snapshots[..usable],
            Offset::FIRST,
            &self.segments,
            end,
            |_| {},
        )?;
        tracing::warn!(folder = %self.folder.display(), %from, "a producer snapshot was lost, and was rebuilt from the log");
        self.producers = producers;
        self.note_replay(from..end);
        Ok(())
    }

    /// Removes snapshots after the log's end, because their records are gone. Returns the others.
    fn remove_snapshots_after(
        &self,
        snapshots: &[Offset],
        end: Offset,
    ) -> Result<Vec<Offset>, LogError> {
        let (kept, removed) = snapshots.split_at(snapshots.partition_point(|at| *at <= end));
        let disk = &*self.context.disk;
        for at in removed {
            let path = files::snapshot_path(self.folder, *at);
            remove_if_there(disk, &path).map_err(LogError::io("removing", &path))?;
        }
        if !removed.is_empty() {
            files::sync_folder(disk, self.folder)?;
        }
        Ok(kept.to_vec())
    }
}
