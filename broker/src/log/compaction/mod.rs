//! Compaction (`cleanup.policy=compact`): segments are rewritten with only the newest record of
//! each key.
//!
//! Only sealed segments are compacted, below the high watermark, the last stable offset and the
//! recovery point, and below the remote end if the topic is backed up. A group of neighbouring
//! segments becomes one file, which then replaces them. The replacement survives a crash: once the
//! new file is complete under its swap name, the next start finishes what is left to do.
//!
//! A pass first puts the dirty records into the offset map, and ends at the first one that does not
//! fit, also within a segment or a batch. The next pass continues there. Besides the map, a pass
//! holds one batch and about a MiB each of input and output.

mod filter;
mod offset_map;
mod output;
mod plan;
mod producers;
mod throttle;
mod upload_limit;

use std::path::Path;
use std::sync::Arc;

use chronik_base::deletion::{self, Amount};
use chronik_base::ids::Offset;
use chronik_base::record::batch::BatchHeader;
use chronik_base::record::compression::STORED_SIZE_LIMIT;
use chronik_base::record::records::Records;
use filter::{BatchFilter, FilteredBatch};
use offset_map::OffsetMap;
pub(super) use output::CompactedFile;
pub(crate) use plan::Dirtiness;
use plan::{CompactionPlan, find_due_part, group_segments};
use producers::ProducerHistory;
use throttle::Throttle;
use upload_limit::upload_limit;

use super::checkpoint::SegmentCheckpoint;
use super::context::{LogContext, LogCounters};
use super::deletion::COMPACTION;
use super::error::LogError;
use super::files::{self, CLEANED_SUFFIX};
use super::partition_log::Log;
use super::segment::{BatchScanner, Boundary, Segment, finish_swap, total_size};
use super::state::MaintenanceState;
use crate::wal::IoClass;

/// Whether a compaction may go on. It ends early if the node shuts down, or if the log is to be
/// truncated, pinned, repaired or deleted.
pub(crate) fn may_compact(log: &Log) -> bool {
    !log.context().shutdown.is_shutting_down() && !log.is_needed_urgently() && !log.is_damaged()
}

/// How much a log needs a compaction; `None` if it needs none. Blocks while it is compacted.
pub(crate) fn dirtiness(log: &Log, now_ms: Option<i64>) -> Option<Dirtiness> {
    let mut maintenance = log.lock_maintenance();
    let limit = compaction_limit(log, &mut maintenance).filter(|_| !maintenance.is_unreadable)?;
    let (state, config) = (log.state(), log.config());
    find_due_part(&state, &config, maintenance.cleaned_end, limit, now_ms).map(|due| due.dirtiness)
}

/// No batch below this offset is needed by an upload, or by recovery: not for the log's end, and not
/// for its producers.
fn compaction_limit(log: &Log, maintenance: &mut MaintenanceState) -> Option<Offset> {
    let replay_from = log
        .context()
        .checkpoints
        .current()
        .get(&log.id())?
        .replay_from;
    Some(upload_limit(log, maintenance).map_or(replay_from, |limit| limit.min(replay_from)))
}

/// Makes one pass over a log if enough of it is dirty. Returns whether the pass has left dirty
/// records, because their keys did not fit into `map_bytes`. Blocks.
///
/// `now_ms` is the time for expiry. Without one, tombstones and markers stay. Their delete horizons are
/// counted from `wall_ms`.
///
/// A log with unreadable records is skipped until it is repaired, so that the other logs are compacted
/// all the same.
pub(crate) fn compact_log(
    log: &Log,
    now_ms: Option<i64>,
    wall_ms: i64,
    map_bytes: u64,
) -> Result<bool, LogError> {
    let mut maintenance = log.lock_maintenance();
    if maintenance.is_unreadable {
        return Ok(false);
    }
    match run(log, &mut maintenance, now_ms, wall_ms, map_bytes) {
        Err(error) if error.is_unreadable() => {
            tracing::error!(log = %log.name(), %error, "the log has records that cannot be read, and is not compacted until it is repaired");
            log.note_failure(&error);
            maintenance.is_unreadable = true;
            Ok(false)
        }
        other => other,
    }
}

fn run(
    log: &Log,
    maintenance: &mut MaintenanceState,
    now_ms: Option<i64>,
    wall_ms: i64,
    map_bytes: u64,
) -> Result<bool, LogError> {
    let config = log.config();
    let Some(limit) = compaction_limit(log, maintenance) else {
        return Ok(false);
    };
    let plan = {
        let state = log.state();
        find_due_part(&state, &config, maintenance.cleaned_end, limit, now_ms)
            .map(|due| due.plan(&state))
    };
    let Some(plan) = plan else { return Ok(false) };
    let mut producers = ProducerHistory::new(&plan);
    let mut throttle = Throttle::new(log);
    let mut newest_offsets = OffsetMap::new(map_bytes, plan.end().since(plan.dirty_start));
    let filled = fill_offset_map(
        log,
        &plan,
        &mut newest_offsets,
        &mut producers,
        &mut throttle,
    )?;
    let Some(end) = filled else { return Ok(false) };
    let segments = &plan.segments[..plan.segments.partition_point(|it| it.base() < end)];
    let mut filter = BatchFilter::new(&config, &newest_offsets, &producers, end, now_ms, wall_ms);
    for group in group_segments(segments, config.segment_bytes) {
        if !compact_group(log, maintenance, group, &mut filter, &mut throttle)? {
            return Ok(false);
        }
        throttle.pause();
    }
    maintenance.cleaned_end = end;
    let is_unfinished = end < plan.end();
    tracing::debug!(log = %log.name(), from = %plan.dirty_start, to = %end, is_unfinished, "compacted");
    Ok(is_unfinished)
}

/// Iterates over the batches in the first `bytes` of a segment, as background I/O.
fn background_scanner(log: &Log, segment: &Segment, bytes: u32) -> Result<BatchScanner, LogError> {
    let (wal, file) = (
        Arc::clone(&log.context().wal),
        Arc::clone(segment.file().wal_file()),
    );
    let load = move |range| wal.load_in_steps(IoClass::Maintenance, &file, range);
    Ok(segment.scanner(0, bytes)?.before_each_read(load))
}

/// Puts the dirty records into the map until it is full. Returns the first offset that the map does
/// not cover; `None` if the compaction must end.
fn fill_offset_map(
    log: &Log,
    plan: &CompactionPlan,
    map: &mut OffsetMap,
    producers: &mut ProducerHistory<'_>,
    throttle: &mut Throttle<'_>,
) -> Result<Option<Offset>, LogError> {
    let mut buffer = Vec::new();
    for segment in plan
        .segments
        .iter()
        .filter(|it| it.end() > plan.dirty_start)
    {
        let file = segment.file();
        let mut scanner = background_scanner(log, segment, segment.size())?;
        while let Some(batch) = scanner.next_batch() {
            if !may_compact(log) {
                return Ok(None);
            }
            let batch = batch.map_err(|error| file.scan_error(error))?;
            throttle.add_read(batch.bytes.len());
            let header = &batch.header;
            producers.add(header);
            let is_clean = header.end() <= plan.dirty_start;
            if is_clean || header.is_control() || producers.is_aborted(header) {
                continue;
            }
            let payload = batch
                .payload(STORED_SIZE_LIMIT, &mut buffer)
                .map_err(|error| file.corrupt(batch.position, error))?;
            for record in Records::new(payload, header.count) {
                let record = record.map_err(|error| file.corrupt(batch.position, error))?;
                let offset = header.base_offset + i64::from(record.offset_delta);
                if let Some(key) = record.key
                    && offset >= plan.dirty_start.get()
                    && !map.insert(key, offset)
                {
                    return Ok(Some(Offset::new(offset)));
                }
            }
        }
    }
    Ok(Some(plan.end()))
}

/// Rewrites a group of segments as one, and replaces them with it. Leaves them alone if nothing
/// would change. Returns false if the compaction must end.
fn compact_group(
    log: &Log,
    maintenance: &mut MaintenanceState,
    group: &[Segment],
    filter: &mut BatchFilter<'_>,
    throttle: &mut Throttle<'_>,
) -> Result<bool, LogError> {
    let context = log.context();
    let purge_limit = || log.with_purge_state(|purge| purge.limit());
    filter.set_purge_limit(purge_limit());
    let mut output = CompactedFile::create(log, group[0].base(), CLEANED_SUFFIX)?;
    let compacted = match write_compacted(log, group, filter, &mut output, throttle) {
        Ok(Some(compacted)) => compacted,
        unfinished => {
            output.discard()?;
            return unfinished.map(|_| false);
        }
    };
    if !compacted.is_changed {
        output.discard()?;
        return Ok(true);
    }
    if purge_limit().is_some_and(|limit| Some(limit) < compacted.purged_end) {
        // A follower has begun to copy meanwhile, and would have to start over. The next pass keeps
        // what it needs.
        output.discard()?;
        return Ok(false);
    }
    let bytes = u64::from(compacted.segment.size());
    let old_bytes = total_size(group.iter());
    let removed = Amount {
        items: compacted.removed_records,
        bytes: old_bytes.saturating_sub(bytes),
    };
    let replaced = output
        .finish(&compacted.segment)
        .and_then(|()| remove_outdated_snapshots(log, maintenance, &compacted))
        .and_then(|()| {
            let CompactedGroup {
                segment,
                purged_end,
                ..
            } = compacted;
            replace_group(log, group, segment, purged_end, output.path())
        });
    match replaced {
        Ok(()) => {
            LogCounters::add(&context.counters.compaction_bytes_written, bytes);
            deletion::count(COMPACTION, removed);
            tracing::debug!(log = %log.name(), reason = COMPACTION, base = %group[0].base(), records = removed.items, "records were removed");
            Ok(true)
        }
        // On a full disk the file would take up space until the next attempt.
        Err(error) => {
            if let Err(why) = output.discard() {
                tracing::warn!(%why, "cannot remove the file of an unfinished compaction");
            }
            Err(error)
        }
    }
}

/// A group of segments after compaction.
struct CompactedGroup {
    /// Its file is still that of the group's first segment.
    segment: Segment,
    is_changed: bool,
    removed_records: u64,
    last_removed_marker: Option<Offset>,
    /// The end of the last batch that has lost a tombstone or a marker.
    purged_end: Option<Offset>,
}

/// Removes the producer snapshots from before a removed marker. Its transaction may be open in them,
/// and in a state that is rebuilt from one it would never end.
fn remove_outdated_snapshots(
    log: &Log,
    maintenance: &mut MaintenanceState,
    compacted: &CompactedGroup,
) -> Result<(), LogError> {
    let Some(marker) = compacted.last_removed_marker else {
        return Ok(());
    };
    let disk = &*log.context().disk;
    maintenance
        .snapshots
        .remove_below(disk, log.folder(), marker)?;
    files::sync_folder(disk, log.folder())
}

/// Writes all batches that the filter keeps. Nothing is written before the first change, because
/// there may be none. `None` if the compaction must end.
fn write_compacted(
    log: &Log,
    group: &[Segment],
    filter: &mut BatchFilter<'_>,
    output: &mut CompactedFile,
    throttle: &mut Throttle<'_>,
) -> Result<Option<CompactedGroup>, LogError> {
    let mut is_changed = group.len() > 1;
    let (mut removed_records, mut last_removed_marker) = (0, None);
    let mut compacted = Segment::replacement(group);
    for segment in group {
        let file = segment.file();
        let mut scanner = background_scanner(log, segment, segment.size())?;
        while let Some(batch) = scanner.next_batch() {
            if !may_compact(log) {
                return Ok(None);
            }
            let batch = batch.map_err(|error| file.scan_error(error))?;
            if !is_changed && !filter.covers_part_of(&batch.header) {
                break;
            }
            throttle.add_read(batch.bytes.len());
            segment.check_end(Boundary {
                position: batch.position + batch.bytes.len() as u64,
                offset: batch.header.end(),
            })?;
            if filter.ends_kept_transaction(&batch.header)
                && let Some(aborted) = segment.aborted().find(batch.header.base())
            {
                compacted.aborted_mut().push(aborted);
            }
            let Some(filtered) = filter.filter(&batch) else {
                return Err(file.corrupt(batch.position, "the batch's records cannot be read"));
            };
            if !is_changed && filtered != FilteredBatch::Unchanged {
                is_changed = true;
                if !copy_batches(log, segment, batch.position as u32, output, throttle)? {
                    return Ok(None);
                }
            }
            removed_records += u64::from(batch.header.count.unsigned_abs());
            let bytes = match &filtered {
                FilteredBatch::Unchanged => batch.bytes,
                FilteredBatch::Changed(bytes) => bytes,
                FilteredBatch::Removed => {
                    if batch.header.is_control() {
                        last_removed_marker = Some(batch.header.base());
                    }
                    continue;
                }
            };
            let header = BatchHeader::read_stored(bytes)
                .expect("a valid batch because it was just read or written");
            removed_records -= u64::from(header.count.unsigned_abs());
            compacted.grow(&header);
            if is_changed {
                output.write(bytes, |count| throttle.add(count))?;
            }
        }
    }
    Ok(Some(CompactedGroup {
        segment: compacted,
        is_changed,
        removed_records,
        last_removed_marker,
        purged_end: filter.take_purged_end(),
    }))
}

/// Writes the first `bytes` of a segment as they are. Returns false if the compaction must end.
fn copy_batches(
    log: &Log,
    segment: &Segment,
    bytes: u32,
    output: &mut CompactedFile,
    throttle: &mut Throttle<'_>,
) -> Result<bool, LogError> {
    let mut scanner = background_scanner(log, segment, bytes)?;
    while let Some(batch) = scanner.next_batch() {
        if !may_compact(log) {
            return Ok(false);
        }
        let batch = batch.map_err(|error| segment.file().scan_error(error))?;
        throttle.add_read(batch.bytes.len());
        output.write(batch.bytes, |count| throttle.add(count))?;
    }
    Ok(true)
}

/// Replaces a group of segments with the one in the file `written`, on disk and in memory. That lacks
/// tombstones or markers below `purged_end`. The caller holds the maintenance lock.
pub(super) fn replace_group(
    log: &Log,
    group: &[Segment],
    compacted: Segment,
    purged_end: Option<Offset>,
    written: &Path,
) -> Result<(), LogError> {
    let context = log.context();
    let disk = &*context.disk;
    let last = &group[group.len() - 1];
    // A segment that compaction has emptied ends at its base, and is to be replaced too.
    let (base, end) = (
        group[0].base(),
        last.end().max(Offset::new(last.base().get() + 1)),
    );
    let replaced: Vec<Offset> = group.iter().map(Segment::base).collect();
    let is_replaced = |segment: &SegmentCheckpoint| replaced.contains(&segment.base);
    if let Some(purged_end) = purged_end {
        // Saved with the invalidation.
        context
            .checkpoints
            .current()
            .raise_purged_end(&log.id(), purged_end);
    }
    context
        .checkpoints
        .invalidate(disk, &log.id(), is_replaced, None)?;
    for segment in group {
        context.wal.retire(segment.file().wal_file())?;
    }
    let swap = files::swap_path(log.folder(), base, end);
    disk.rename(written, &swap)
        .map_err(LogError::io("renaming", written))?;
    let new = compacted.checkpoint();
    // If this fails, the node must end. The next start replaces everything from `base` to `end`
    // with the swap file, so nothing newer may be written there.
    finish_replacement(log, context, &replaced, compacted, purged_end, end)
        .map_err(|error| context.fail_half_done(&error))?;
    log.add_to_checkpoint(new, end)
}

/// The steps after the compacted segment is complete under its swap name.
fn finish_replacement(
    log: &Log,
    context: &LogContext,
    replaced: &[Offset],
    mut compacted: Segment,
    purged_end: Option<Offset>,
    end: Offset,
) -> Result<(), LogError> {
    let (disk, folder, base) = (&*context.disk, log.folder(), compacted.base());
    files::sync_folder(disk, folder)?;
    compacted.set_all_flushed();
    // Reads use the swap name until the file has its final name.
    let swap_file = log.open_segment_file(files::swap_path(folder, base, end), base);
    // Opened now, because a read could not open it between the renaming and the next replacement.
    if let Err(error) = swap_file.handle() {
        tracing::warn!(%error, "reads of a compacted segment may fail until it has its final name");
    }
    log.replace_segments(replaced, compacted.with_file(swap_file), purged_end);
    finish_swap(disk, folder, base, end, replaced)?;
    let file = log.open_segment_file(files::segment_path(folder, base), base);
    log.replace_segments(&[base], compacted.with_file(file), None);
    Ok(())
}
