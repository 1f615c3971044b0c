//! Rebuilding the producer state from a snapshot and the batches after it.

use std::ops::Range;
use std::path::Path;

use chronik_base::ids::Offset;

use super::{ProducerReset, ProducerStateManager, load_snapshot};
use crate::log::context::LogContext;
use crate::log::error::LogError;
use crate::log::segment::index::IndexTarget;
use crate::log::segment::scan::ScannedBatch;
use crate::log::segment::transaction_index::AbortedTransaction;
use crate::log::segment::{DEFAULT_INDEX_INTERVAL_BYTES, ReadSource, Segment};

impl ProducerStateManager {
    /// Applies a batch from the disk. Returns the transaction that it aborts.
    pub(in crate::log) fn replay(
        &mut self,
        batch: &ScannedBatch<'_>,
    ) -> Option<AbortedTransaction> {
        let (header, marker) = (&batch.header, batch.transaction_marker());
        let aborted = self.aborted_by(header, marker);
        self.apply(header, marker);
        if let Some(reset) = ProducerReset::from_batch(header, batch.bytes) {
            self.reset(reset, header.base());
        }
        aborted
    }
}

/// Returns the producer state at `end`, and the offset from which on batches were read for it.
///
/// It begins with the newest usable one of the `snapshots`, whose offsets are in order. If there is
/// none, it begins at `no_producers_until`, where no producer had any state. `on_abort` gets the
/// transactions that the batches abort.
pub(in crate::log) fn replay_producer_state(
    context: &LogContext,
    folder: &Path,
    snapshots: &[Offset],
    no_producers_until: Offset,
    segments: &[Segment],
    end: Offset,
    on_abort: impl FnMut(AbortedTransaction),
) -> Result<(Offset, ProducerStateManager), LogError> {
    let first_base = segments.first().map_or(Offset::FIRST, Segment::base);
    let (from, mut producers) = newest_snapshot(
        context,
        folder,
        snapshots,
        first_base.max(no_producers_until),
    )?
    .unwrap_or_else(|| (no_producers_until, ProducerStateManager::default()));
    replay_batches(context, segments, from..end, &mut producers, on_abort)?;
    Ok((from, producers))
}

/// Applies the batches within `offsets` to the producer state at their start. `on_abort` gets the
/// transactions that they abort. Holes are skipped.
pub(in crate::log) fn replay_batches(
    context: &LogContext,
    segments: &[Segment],
    offsets: Range<Offset>,
    producers: &mut ProducerStateManager,
    mut on_abort: impl FnMut(AbortedTransaction),
) -> Result<(), LogError> {
    let (from, end) = (offsets.start, offsets.end);
    if from >= end {
        return Ok(());
    }
    let mut max_producers = usize::try_from(context.producer_limit().max()).unwrap_or(usize::MAX);
    for segment in segments
        .iter()
        .filter(|it| it.size() > 0 && it.end() > from && it.base() < end)
    {
        let position = if from > segment.base() {
            let target = IndexTarget::Offset(from.since(segment.base()) as u32);
            let source = ReadSource::Disk;
            let interval = DEFAULT_INDEX_INTERVAL_BYTES;
            let file = segment.file();
            file.find(&*context.disk, source, target, segment.size(), interval)?
                .position
        } else {
            0
        };
        let parts = segment.file().damage().split(position..segment.size());
        for (part, _) in parts {
            let mut scanner = segment.scanner(part.start, part.end)?;
            while let Some(batch) = scanner.next_batch() {
                let batch = batch.map_err(|error| segment.file().scan_error(error))?;
                if batch.header.end() > end {
                    return Ok(());
                }
                if batch.header.base() >= from
                    && let Some(aborted) = producers.replay(&batch)
                {
                    on_abort(aborted);
                }
                // A long log may have far more producers than the node ever held at once.
                if producers.len() / 2 > max_producers {
                    producers.evict_beyond(max_producers, context.monotonic_ms());
                    producers.forget_evicted_beyond(context.max_evicted_batches() as usize);
                    max_producers = max_producers.max(producers.len());
                }
                // The next batch may still be on its way to the file.
                if batch.header.end() == end {
                    return Ok(());
                }
            }
        }
    }
    Ok(())
}

/// Loads the newest snapshot that is not damaged, and not older than `oldest`.
///
/// A snapshot from before the first segment must not be used. The batches after it may be deleted,
/// so it may hold an outdated sequence of a producer. The producer's next batch would be refused,
/// whereas a producer without state may begin with any sequence.
fn newest_snapshot(
    context: &LogContext,
    folder: &Path,
    snapshots: &[Offset],
    oldest: Offset,
) -> Result<Option<(Offset, ProducerStateManager)>, LogError> {
    for at in snapshots.iter().rev().filter(|at| **at >= oldest) {
        if let Some(producers) = load_snapshot(context, folder, *at)? {
            return Ok(Some((*at, producers)));
        }
    }
    Ok(None)
}
