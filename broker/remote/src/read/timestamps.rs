//! Looks records up by time (rule 12). The manifest, its pages and the indexes have the largest
//! timestamp of each range of offsets, so a search downloads one index and one block. It needs more
//! only where the searched offsets begin or end within a range.

use std::ops::Range;
use std::sync::{Arc, Weak};

use chronik_base::ids::{Offset, TopicPartition};
use chronik_base::io::blocking;
use chronik_base::record::batch::NO_TIMESTAMP;
use chronik_core::log::{TimestampOffset, find_record};
use chronik_core::metadata::ManifestLocation;
use chronik_core::stream::DataWaiter;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::cache::{Priority, ReadCursor};
use super::chunk::CacheHit;
use super::downloads::ManifestEntry;
use super::{RemoteReadError, RemoteReader};
use crate::format::ObjectIndex;
use crate::manifest::{Manifest, ObjectEntry};

/// The part of a partition that is searched.
#[derive(Debug, Clone, Copy)]
pub struct SearchRange {
    pub partition: TopicPartition,
    pub from: Offset,
    /// The end of what the client may see.
    pub upto: Offset,
    /// The search ends here, too.
    pub local_start: Offset,
}

impl SearchRange {
    fn offsets(&self) -> Range<Offset> {
        self.from..self.upto.min(self.local_start)
    }

    fn overlaps(&self, offsets: &Range<Offset>) -> bool {
        offsets.end > self.from && offsets.start < self.offsets().end
    }

    fn covers(&self, offsets: &Range<Offset>) -> bool {
        self.from <= offsets.start && offsets.end <= self.offsets().end
    }
}

/// What a search needs to know.
#[derive(Debug, Clone, Copy)]
struct Target {
    /// Ranges whose timestamps are all smaller are skipped.
    timestamp_ms: i64,
    /// Whether the largest timestamp of a range is enough, without its records.
    needs_only_timestamp: bool,
}

/// The next range of offsets that has a timestamp of interest.
enum Candidate {
    /// There is none below this offset.
    NoneBefore(Offset),
    /// It lies within the searched offsets, and ends here.
    Summary { end: Offset, max_timestamp: i64 },
    /// The block with this offset must be read.
    Block(Offset),
}

impl Target {
    /// Picks the first entry of one level that is of interest. `Ok` if the search must look into it.
    fn select<T>(
        self,
        range: &SearchRange,
        entries: impl Iterator<Item = (Range<Offset>, i64, T)>,
        level_end: Offset,
    ) -> Result<T, Candidate> {
        let mut entries = entries.filter(|(offsets, ..)| range.overlaps(offsets));
        match entries.find(|(_, max_timestamp, _)| *max_timestamp >= self.timestamp_ms) {
            None => Err(Candidate::NoneBefore(level_end)),
            Some((offsets, max_timestamp, _))
                if self.needs_only_timestamp && range.covers(&offsets) =>
            {
                let end = offsets.end;
                Err(Candidate::Summary { end, max_timestamp })
            }
            Some((_, _, entry)) => Ok(entry),
        }
    }
}

#[derive(Default)]
pub(super) struct BlockWaiter(pub(super) Notify);

impl DataWaiter for BlockWaiter {
    fn changed(&self) {
        self.0.notify_one();
    }
}

impl RemoteReader {
    /// The first record in the range whose timestamp is not smaller than `timestamp_ms`.
    pub async fn offset_for_timestamp(
        &self,
        mut range: SearchRange,
        timestamp_ms: i64,
    ) -> Result<Option<TimestampOffset>, RemoteReadError> {
        let target = Target {
            timestamp_ms,
            needs_only_timestamp: false,
        };
        while !range.offsets().is_empty() {
            range.from = match self.next_step(&range, target).await? {
                Step::Skip { end, .. } => end,
                Step::Search(hit) => {
                    // Decompression can take long.
                    let search = move || (search_chunk(&hit, range.offsets(), timestamp_ms), hit);
                    let (found, hit) = blocking(search).await;
                    let end = hit.end;
                    self.cache.lock().release(hit, true);
                    match found.map_err(|error| self.report(range.partition, range.from, error))? {
                        None => end,
                        found => return Ok(found),
                    }
                }
            };
        }
        Ok(None)
    }

    /// The largest timestamp of the batches in the range; [`NO_TIMESTAMP`] if there are none.
    pub async fn max_timestamp(&self, mut range: SearchRange) -> Result<i64, RemoteReadError> {
        let mut largest = NO_TIMESTAMP;
        while !range.offsets().is_empty() && largest < i64::MAX {
            let target = Target {
                timestamp_ms: largest + 1,
                needs_only_timestamp: true,
            };
            range.from = match self.next_step(&range, target).await? {
                Step::Skip { end, max_timestamp } => {
                    largest = largest.max(max_timestamp);
                    end
                }
                Step::Search(hit) => {
                    largest = (hit.batches_from(range.from))
                        .take_while(|(header, _)| header.base_offset < range.upto.get())
                        .fold(largest, |it, (header, _)| it.max(header.max_timestamp));
                    let end = hit.end;
                    self.cache.lock().release(hit, true);
                    end
                }
            };
        }
        Ok(largest)
    }

    /// Takes the search beyond the start of the range.
    async fn next_step(
        &self,
        range: &SearchRange,
        target: Target,
    ) -> Result<Step, RemoteReadError> {
        let skip = |end, max_timestamp| Ok(Step::Skip { end, max_timestamp });
        let search = |at| self.next_candidate(range, at, target);
        let step = match self
            .with_manifest(range.partition, range.from, search)
            .await
        {
            Ok(Candidate::NoneBefore(end)) => skip(end, NO_TIMESTAMP),
            Ok(Candidate::Summary { end, max_timestamp }) => skip(end, max_timestamp),
            Ok(Candidate::Block(offset)) => self.chunk_with(range, offset).await.map(Step::Search),
            Err(error) => Err(error),
        };
        match step {
            Err(RemoteReadError::Deleted { log_start }) => skip(log_start, NO_TIMESTAMP),
            step => step,
        }
    }

    async fn next_candidate(
        &self,
        range: &SearchRange,
        at: ManifestLocation,
        target: Target,
    ) -> Result<Candidate, RemoteReadError> {
        let (indexes, partition) = (&self.indexes, range.partition);
        let in_manifest = |manifest: &Manifest| {
            let entries = ManifestEntry::all(manifest);
            let entries = entries.map(|it| (it.offsets(), it.max_timestamp(), it));
            let has_start = (manifest.start..manifest.end).contains(&range.from);
            has_start.then(|| target.select(range, entries, manifest.end))
        };
        let entry = indexes.with_manifest(partition, at, in_manifest).await?;
        let object = match entry.ok_or(RemoteReadError::NoObject(range.from))? {
            Ok(ManifestEntry::Page(page)) => {
                let in_page = |objects: &[ObjectEntry]| {
                    let entries = objects.iter();
                    let entries = entries.map(|it| (it.start..it.end, it.max_timestamp, *it));
                    target.select(range, entries, page.end)
                };
                indexes.with_page(partition, &page, in_page).await?
            }
            Ok(ManifestEntry::Object(object)) => Ok(object),
            Err(candidate) => Err(candidate),
        };
        let object = match object {
            Ok(object) => object,
            Err(candidate) => return Ok(candidate),
        };
        let in_index = |index: &ObjectIndex| {
            let entries = index.blocks.iter();
            let entries = entries.map(|it| (it.start..it.end, it.max_timestamp, it.start));
            match target.select(range, entries, object.end) {
                Ok(start) => Candidate::Block(start.max(range.from)),
                Err(candidate) => candidate,
            }
        };
        Ok(indexes.with_index(partition, &object, in_index).await?)
    }

    /// Waits for the chunk with an offset. It stays in the cache for the fetch that usually follows.
    async fn chunk_with(
        &self,
        range: &SearchRange,
        offset: Offset,
    ) -> Result<CacheHit, RemoteReadError> {
        let cursor = ReadCursor {
            log: self.log_key(range.partition),
            offset,
            local_start: range.local_start,
            priority: Priority::Lookup,
        };
        let waiter = Arc::new(BlockWaiter::default());
        loop {
            {
                let mut cache = self.cache.lock();
                if let Some(hit) = cache.get(&cursor, Instant::now())? {
                    return Ok(hit);
                }
                let weak: Weak<BlockWaiter> = Arc::downgrade(&waiter);
                cache.when_ready(cursor.log, offset, weak);
            }
            waiter.0.notified().await;
        }
    }
}

enum Step {
    /// The search continues at `end`. The batches before it have this largest timestamp, or none of
    /// interest.
    Skip {
        end: Offset,
        max_timestamp: i64,
    },
    Search(CacheHit),
}

fn search_chunk(
    hit: &CacheHit,
    offsets: Range<Offset>,
    timestamp_ms: i64,
) -> Result<Option<TimestampOffset>, RemoteReadError> {
    let batches = hit.batches_from(offsets.start);
    let batches = batches.take_while(|(header, _)| header.base_offset < offsets.end.get());
    for (header, batch) in batches.filter(|(header, _)| header.max_timestamp >= timestamp_ms) {
        let found = find_record(&header, batch, timestamp_ms, offsets.clone());
        let offset = header.base_offset;
        if let Some(found) =
            found.map_err(|cause| RemoteReadError::CorruptBatch { offset, cause })?
        {
            return Ok(Some(found));
        }
    }
    Ok(None)
}
