//! The producer snapshots of a log: files with the producer state at some offsets, so that recovery
//! and truncation read the log only from there on.

use std::io::{ErrorKind, IoSlice};
use std::path::Path;

use chronik_base::ids::Offset;
use chronik_base::io::disk::{Disk, OpenMode, is_full_error, remove_if_there};

use super::ProducerStateManager;
use crate::log::context::LogContext;
use crate::log::error::LogError;
use crate::log::files;
use crate::log::format::FormatFeature;

/// No snapshot is larger than this.
const MAX_SNAPSHOT_BYTES: u64 = 1 << 30;

/// The last moment at which the latest snapshot, or the lack of one, was the log's producer state.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SnapshotCoverage {
    /// The log's end at that moment.
    pub end: Offset,
    /// The bytes that were appended by then, since the log was opened.
    pub appended_bytes: u64,
    /// In ms of the monotonic clock. `None` without a snapshot, and if it was before the start of the
    /// node.
    pub time_ms: Option<i64>,
}

/// Which producer snapshots a log has on disk.
#[derive(Debug)]
pub(crate) struct ProducerSnapshots {
    /// Offsets of the files, in order.
    offsets: Vec<Offset>,
    /// The snapshot for the next checkpoint; `None` if there was no producer state.
    latest: Option<Offset>,
    /// The version of the producer state that `latest` holds.
    latest_version: u64,
    /// `None` if the producer state does not follow from `latest` and the batches after it.
    coverage: Option<SnapshotCoverage>,
    /// There was no producer state at this offset, so no batch below is needed to rebuild it.
    no_producers_until: Offset,
}

impl ProducerSnapshots {
    /// `latest` has version 0 of the producer state.
    pub(crate) fn new(
        offsets: Vec<Offset>,
        latest: Option<Offset>,
        coverage: Option<SnapshotCoverage>,
        no_producers_until: Offset,
    ) -> Self {
        Self {
            offsets,
            latest,
            latest_version: 0,
            coverage,
            no_producers_until,
        }
    }

    pub(crate) fn latest(&self) -> Option<Offset> {
        self.latest
    }

    pub(crate) fn latest_version(&self) -> u64 {
        self.latest_version
    }

    pub(crate) fn coverage(&self) -> Option<SnapshotCoverage> {
        self.coverage
    }

    /// Notes that `latest` is the producer state at a later moment.
    pub(crate) fn extend_coverage(&mut self, end: Offset, appended_bytes: u64, now_ms: i64) {
        self.coverage = Some(SnapshotCoverage {
            end,
            appended_bytes,
            time_ms: self.latest.map(|_| now_ms),
        });
        if self.latest.is_none() {
            self.no_producers_until = end;
        }
    }

    /// The snapshots at or below `to`.
    pub(crate) fn offsets_until(&self, to: Offset) -> &[Offset] {
        &self.offsets[..self.offsets.partition_point(|at| *at <= to)]
    }

    pub(crate) fn no_producers_until(&self) -> Offset {
        self.no_producers_until
    }

    /// Writes the producer state at the offset `at`, and removes snapshots that are no longer
    /// needed: one per segment is enough. `segment_bases` are the base offsets of all segments, and
    /// `version` is that of `producers`.
    pub(in crate::log) fn store(
        &mut self,
        context: &LogContext,
        folder: &Path,
        at: Offset,
        version: u64,
        producers: &ProducerStateManager,
        segment_bases: &[Offset],
    ) -> Result<(), LogError> {
        if producers.is_empty() {
            self.latest = None;
            self.latest_version = version;
            return Ok(());
        }
        // The file has the same state already, and a crash while it is overwritten would tear it.
        if self.latest == Some(at) && load_snapshot(context, folder, at)?.is_some() {
            self.latest_version = version;
            return Ok(());
        }
        let disk = &*context.disk;
        // After a truncation, `at` may have an older snapshot: even the only one, at the local start.
        self.store_at_base(context, folder, at, producers)?;
        // The snapshot before is removed by a later call. The checkpoint on disk still names it.
        let previous = self.latest.replace(at);
        let segment_of = |offset: Offset| segment_bases.partition_point(|base| *base < offset);
        let offsets = std::mem::take(&mut self.offsets);
        for (index, offset) in offsets.iter().enumerate() {
            let has_newer_in_segment = offsets
                .get(index + 1)
                .is_some_and(|next| segment_of(*next) == segment_of(*offset));
            if has_newer_in_segment && *offset != at && Some(*offset) != previous {
                remove_snapshot(disk, folder, *offset)?;
            } else {
                self.offsets.push(*offset);
            }
        }
        self.latest_version = version;
        Ok(())
    }

    /// Writes the producer state at an offset, such as the base of a segment, unless an intact file
    /// has it. It is not synced.
    pub(in crate::log) fn store_at_base(
        &mut self,
        context: &LogContext,
        folder: &Path,
        at: Offset,
        producers: &ProducerStateManager,
    ) -> Result<(), LogError> {
        // A crash while the file is overwritten would tear it, and the checkpoint may name it.
        if !self.offsets.contains(&at) || load_snapshot(context, folder, at)?.is_none() {
            write_snapshot(context, folder, at, producers)?;
        }
        self.insert(at);
        Ok(())
    }

    fn insert(&mut self, at: Offset) {
        if let Err(index) = self.offsets.binary_search(&at) {
            self.offsets.insert(index, at);
        }
    }

    /// Writes and syncs the producer state at a local start, unless it is empty. Without the batches
    /// below, only this file tells it. The caller syncs the directory.
    pub(in crate::log) fn store_at_local_start(
        &mut self,
        context: &LogContext,
        folder: &Path,
        at: Offset,
        producers: &ProducerStateManager,
    ) -> Result<(), LogError> {
        if producers.is_empty() {
            return Ok(());
        }
        self.store_at_base(context, folder, at, producers)?;
        self.no_producers_until = self.no_producers_until.min(at);
        let path = files::snapshot_path(folder, at);
        let file = context.disk.open(&path, OpenMode::Write);
        file.and_then(|file| file.sync_all())
            .map_err(LogError::io("syncing", &path))
    }

    /// The log is empty and begins at `start`, where it has a snapshot if it has producers.
    pub(crate) fn begin_at(&mut self, start: Offset) {
        self.latest = self.offsets.contains(&start).then_some(start);
        self.no_producers_until = start;
    }

    /// Makes the latest snapshot durable. Needed before batches are removed, because recovery can't
    /// compute the state from them any more. A full disk is not an error, because the removal frees
    /// it.
    pub(crate) fn sync_latest(&self, disk: &dyn Disk, folder: &Path) -> Result<(), LogError> {
        let Some(at) = self.latest else { return Ok(()) };
        let path = files::snapshot_path(folder, at);
        let synced = disk
            .open(&path, OpenMode::Read)
            .and_then(|file| file.sync_all())
            .and_then(|()| disk.sync_dir(folder));
        match synced {
            Err(error) if is_full_error(&error) || error.kind() == ErrorKind::NotFound => Ok(()),
            synced => synced.map_err(LogError::io("syncing", &path)),
        }
    }

    /// Removes the snapshots above `to`, because the log was truncated.
    pub(crate) fn truncate(
        &mut self,
        disk: &dyn Disk,
        folder: &Path,
        to: Offset,
    ) -> Result<(), LogError> {
        self.coverage = None;
        for at in self.offsets.extract_if(.., |at| *at > to) {
            remove_snapshot(disk, folder, at)?;
        }
        self.latest = self.latest.filter(|at| *at <= to);
        self.no_producers_until = self.no_producers_until.min(to);
        Ok(())
    }

    /// Removes the snapshots at or below `base`, because batches after them are removed. Keeps the
    /// one that the checkpoint names.
    pub(crate) fn remove_below(
        &mut self,
        disk: &dyn Disk,
        folder: &Path,
        base: Offset,
    ) -> Result<(), LogError> {
        let latest = self.latest;
        let is_old = |at: &mut Offset| *at <= base && Some(*at) != latest;
        let old: Vec<Offset> = self.offsets.extract_if(.., is_old).collect();
        for at in old {
            remove_snapshot(disk, folder, at)?;
        }
        Ok(())
    }

    pub(crate) fn remove_all(&mut self, disk: &dyn Disk, folder: &Path) -> Result<(), LogError> {
        self.coverage = None;
        for at in std::mem::take(&mut self.offsets) {
            remove_snapshot(disk, folder, at)?;
        }
        self.latest = None;
        Ok(())
    }
}

fn write_snapshot(
    context: &LogContext,
    folder: &Path,
    at: Offset,
    producers: &ProducerStateManager,
) -> Result<(), LogError> {
    let path = files::snapshot_path(folder, at);
    let has_idle_times = context.format.has(FormatFeature::PurgedEnds);
    let bytes = producers.encode(
        has_idle_times.then(|| context.monotonic_ms()),
        context.format.has(FormatFeature::EvictedProducers),
    );
    let file = context.disk.open(&path, OpenMode::Create);
    file.and_then(|file| {
        // The file is not emptied first. ext4 would write it to the disk when it is closed, which is
        // one request for each partition.
        file.write_all_at(&[IoSlice::new(&bytes)], 0)?;
        file.set_len(bytes.len() as u64)?;
        // By a clock that is behind, the producers would seem to have been idle for long.
        let now_ms = context.clock.wall_ms();
        if now_ms > context.clock.system_ms() {
            file.set_modified_ms(now_ms)?;
        }
        Ok(())
    })
    .map_err(LogError::io("writing", &path))
}

fn remove_snapshot(disk: &dyn Disk, folder: &Path, at: Offset) -> Result<(), LogError> {
    let path = files::snapshot_path(folder, at);
    remove_if_there(disk, &path).map_err(LogError::io("removing", &path))
}

/// Reads a snapshot; `None` if the file is missing or damaged. Its producers have been idle since
/// it was written, also while the node was down, unless later batches say otherwise.
pub(in crate::log) fn load_snapshot(
    context: &LogContext,
    folder: &Path,
    at: Offset,
) -> Result<Option<ProducerStateManager>, LogError> {
    let (disk, path) = (&*context.disk, files::snapshot_path(folder, at));
    let bytes = files::read_small(disk, &path, MAX_SNAPSHOT_BYTES)
        .map_err(LogError::io("reading", &path))?;
    let Some(bytes) = bytes else { return Ok(None) };
    let modified_ms = disk
        .open(&path, OpenMode::Read)
        .and_then(|file| file.modified_ms())
        .map_err(LogError::io("reading the time of", &path))?;
    // The time may have been lost in a copy, or the clock set back. To expire late does no harm.
    let age_ms = if modified_ms > 0 {
        context.clock.wall_ms().saturating_sub(modified_ms).max(0)
    } else {
        0
    };
    let written_ms = context.monotonic_ms() - age_ms;
    Ok(ProducerStateManager::decode(&bytes, written_ms))
}
