//! Segments: the files that a log consists of. A segment has a file of record batches
//! ([`file::SegmentFile`]), a sparse index ([`index::SegmentIndex`]), and an index of aborted
//! transactions.

mod damage;
mod file;
pub mod index;
mod read_source;
pub mod scan;
pub(super) mod survey;
mod swap;
pub mod transaction_index;
mod verify;

use std::ops::Range;
use std::sync::Arc;

use chronik_base::ids::Offset;
use chronik_base::record::batch::BatchHeader;
pub use damage::Hole;
pub(crate) use damage::SegmentDamage;
pub(crate) use file::{SegmentFile, SegmentListener, SegmentListenerCell};
use index::IndexEntry;
pub(crate) use read_source::ReadSource;
pub(crate) use scan::BatchScanner;
pub(crate) use swap::{finish_swap, remove_index_files, remove_segment_files};
use transaction_index::TransactionIndex;
pub(crate) use verify::{BatchVerifier, Boundary};

use super::checkpoint::SegmentCheckpoint;
use super::error::LogError;

/// Distance between index entries until the topic's settings are known, bytes.
pub(crate) const DEFAULT_INDEX_INTERVAL_BYTES: u32 = 4096;

/// The timestamps of a segment without batches.
const EMPTY_TIMESTAMP: i64 = i64::MIN;

/// A segment of a log: its file, and how far it is filled. A clone is a snapshot of a segment that
/// may grow meanwhile.
#[derive(Clone)]
pub(crate) struct Segment {
    file: Arc<SegmentFile>,
    size: u32,
    /// At most `size`.
    flushed_size: u32,
    end: Offset,
    flushed_token: u64,
    max_timestamp: i64,
    first_timestamp: i64,
    opened_ms: i64,
    appended_ms: i64,
    aborted: TransactionIndex,
}

impl Segment {
    pub(crate) fn empty(file: Arc<SegmentFile>, now_ms: i64) -> Self {
        let end = file.base();
        Self {
            file,
            size: 0,
            flushed_size: 0,
            end,
            flushed_token: 0,
            max_timestamp: EMPTY_TIMESTAMP,
            first_timestamp: EMPTY_TIMESTAMP,
            opened_ms: now_ms,
            appended_ms: now_ms,
            aborted: TransactionIndex::default(),
        }
    }

    /// An empty segment that will replace a group of neighbouring ones. It is as old as they are.
    pub(crate) fn replacement(group: &[Self]) -> Self {
        let (first, last) = (&group[0], &group[group.len() - 1]);
        Self {
            appended_ms: last.appended_ms,
            ..Self::empty(Arc::clone(&first.file), first.opened_ms)
        }
    }

    /// Restores a segment from a checkpoint. All of it is durable. Its aborted transactions are not
    /// loaded.
    pub(crate) fn restore(
        file: Arc<SegmentFile>,
        checkpoint: &SegmentCheckpoint,
        now_ms: i64,
    ) -> Self {
        Self {
            size: checkpoint.size,
            flushed_size: checkpoint.size,
            end: checkpoint.end,
            max_timestamp: checkpoint.max_timestamp,
            first_timestamp: checkpoint.first_timestamp,
            ..Self::empty(file, now_ms)
        }
    }

    pub(crate) fn checkpoint(&self) -> SegmentCheckpoint {
        SegmentCheckpoint {
            base: self.base(),
            end: self.end,
            size: self.size,
            max_timestamp: self.max_timestamp,
            first_timestamp: self.first_timestamp,
            aborted: self.aborted.checkpoint(),
        }
    }

    pub(crate) fn file(&self) -> &Arc<SegmentFile> {
        &self.file
    }

    pub(crate) fn holes(&self) -> Vec<Hole> {
        self.file.damage().holes.clone()
    }

    /// Iterates over the batches between two positions. Fails at one that is out of order.
    pub(crate) fn scanner(&self, from: u32, to: u32) -> Result<BatchScanner, LogError> {
        Ok(self.file.scanner(from, to)?.ending_by(self.end))
    }

    /// Fails if a read has reached the last byte, but not the last offset. The file may then be an older
    /// version of a compacted segment, whose batches are all valid. A survey decides that.
    pub(crate) fn check_end(&self, at: Boundary) -> Result<(), LogError> {
        let is_early = at.position == u64::from(self.size) && at.offset < self.end;
        if is_early && !self.file.allows_gap_at(self.size) {
            let what = format!("its batches end at offset {}, not {}", at.offset, self.end);
            return Err(self.file.corrupt(at.position, what));
        }
        Ok(())
    }

    /// The transactions whose abort markers are in this segment.
    pub(crate) fn aborted(&self) -> &TransactionIndex {
        &self.aborted
    }

    pub(crate) fn has_aborted(&self) -> bool {
        self.aborted.checkpoint().entries > 0
    }

    pub(crate) fn aborted_mut(&mut self) -> &mut TransactionIndex {
        &mut self.aborted
    }

    /// The offset in the segment's file name. Compaction may have removed the record.
    pub(crate) fn base(&self) -> Offset {
        self.file.base()
    }

    /// One past the last appended record.
    pub(crate) fn end(&self) -> Offset {
        self.end
    }

    /// Appended bytes.
    pub(crate) fn size(&self) -> u32 {
        self.size
    }

    /// Durable bytes. Only these may be read by clients and followers.
    pub(crate) fn flushed_size(&self) -> u32 {
        self.flushed_size
    }

    /// The token of the newest durable append. The log numbers its appends with tokens, and the WAL
    /// reports them back.
    pub(crate) fn flushed_token(&self) -> u64 {
        self.flushed_token
    }

    /// The largest timestamp, ms; `i64::MIN` if the segment is empty.
    pub(crate) fn max_timestamp(&self) -> i64 {
        self.max_timestamp
    }

    /// The largest timestamp of the first batch, ms; `i64::MIN` if the segment is empty.
    pub(crate) fn first_timestamp(&self) -> i64 {
        self.first_timestamp
    }

    /// When the segment was created, ms. After a restart this is the time of the restart, or that of
    /// the file's last change if no record has a timestamp. `segment.ms` is counted from here if there
    /// are no appends.
    pub(crate) fn opened_ms(&self) -> i64 {
        self.opened_ms
    }

    /// When the last batch was appended, ms. After a restart it is the same as `opened_ms`, or the time
    /// of the file's last change if a record has a timestamp in the future.
    pub(crate) fn appended_ms(&self) -> i64 {
        self.appended_ms
    }

    /// Whether any record has a timestamp. If none has, ages are counted from `opened_ms` and
    /// `appended_ms`.
    pub(crate) fn has_timestamps(&self) -> bool {
        self.max_timestamp >= 0
    }

    /// Age of the first batch, ms; 0 if its timestamp is in the future.
    pub(crate) fn oldest_age_ms(&self, now_ms: i64) -> u64 {
        let has_timestamp = self.first_timestamp >= 0;
        age_ms(
            now_ms,
            if has_timestamp {
                self.first_timestamp
            } else {
                self.opened_ms
            },
        )
    }

    /// Age of the record with the largest timestamp, ms; 0 if that is in the future.
    pub(crate) fn newest_age_ms(&self, now_ms: i64) -> u64 {
        let has_timestamps = self.has_timestamps();
        age_ms(
            now_ms,
            if has_timestamps {
                self.max_timestamp
            } else {
                self.appended_ms
            },
        )
    }

    /// Time since the last append, ms.
    pub(crate) fn appended_age_ms(&self, now_ms: i64) -> u64 {
        age_ms(now_ms, self.appended_ms)
    }

    /// Takes the time of the last change from the file, after a restart.
    pub(crate) fn restore_times(&mut self, modified_ms: i64) {
        self.opened_ms = modified_ms;
        self.appended_ms = modified_ms;
    }

    /// Accounts for a batch at the end of the file, without adding it to the index.
    pub(crate) fn grow(&mut self, header: &BatchHeader) {
        self.size += header.size() as u32;
        self.end = header.end();
        self.max_timestamp = self.max_timestamp.max(header.max_timestamp);
        if self.first_timestamp == EMPTY_TIMESTAMP {
            self.first_timestamp = header.max_timestamp;
        }
    }

    /// Accounts for a batch at the end of the file, and adds it to the index.
    pub(crate) fn grow_and_index(&mut self, header: &BatchHeader, index_interval_bytes: u32) {
        self.file
            .index_batch(header, self.size, self.max_timestamp, index_interval_bytes);
        self.grow(header);
    }

    /// Accounts for a hole at the end of the file.
    pub(crate) fn skip(&mut self, hole: &Hole) {
        self.size = hole.bytes.end;
        self.end = hole.offsets.end;
    }

    /// Accounts for a batch that a repair has written into a hole.
    pub(crate) fn include_timestamp(&mut self, max_timestamp: i64) {
        self.max_timestamp = self.max_timestamp.max(max_timestamp);
    }

    pub(crate) fn set_appended_ms(&mut self, now_ms: i64) {
        self.appended_ms = now_ms;
    }

    pub(crate) fn set_flushed_token(&mut self, token: u64) {
        self.flushed_token = token;
    }

    /// The first `size` bytes are durable.
    pub(crate) fn set_flushed_size(&mut self, size: u32) {
        debug_assert!(size <= self.size, "only appended bytes are durable");
        self.flushed_size = size;
    }

    pub(crate) fn set_all_flushed(&mut self) {
        self.flushed_size = self.size;
    }

    /// Takes appends back that were refused. `max_timestamp` and `appended_ms` are the values from
    /// before them.
    pub(crate) fn roll_back(
        &mut self,
        size: u32,
        end: Offset,
        max_timestamp: i64,
        appended_ms: i64,
    ) {
        self.size = size;
        self.end = end;
        self.max_timestamp = max_timestamp;
        self.appended_ms = appended_ms;
        if size == 0 {
            self.first_timestamp = EMPTY_TIMESTAMP;
        }
        self.file.forget_index_from(size);
        self.aborted.truncate(end);
    }

    /// The segment with only the batches before an index entry, all of them durable. Changes no
    /// file.
    pub(crate) fn truncated_to_entry(&self, entry: &IndexEntry) -> Self {
        Self {
            size: entry.position,
            flushed_size: entry.position,
            end: self.base().plus(u64::from(entry.relative_offset)),
            max_timestamp: entry.max_timestamp_before,
            first_timestamp: if entry.position == 0 {
                EMPTY_TIMESTAMP
            } else {
                self.first_timestamp
            },
            ..self.clone()
        }
    }

    /// The same content in another file.
    pub(crate) fn with_file(&self, file: Arc<SegmentFile>) -> Self {
        Self {
            file,
            ..self.clone()
        }
    }
}

/// The bytes of these segments' batches.
pub(crate) fn total_size<'a>(segments: impl IntoIterator<Item = &'a Segment>) -> u64 {
    segments.into_iter().map(|it| u64::from(it.size())).sum()
}

/// Where the first hole begins that has any of these offsets.
pub(crate) fn first_hole(segments: &[Segment], offsets: Range<Offset>) -> Option<Offset> {
    let holes = segments.iter().flat_map(Segment::holes);
    let mut holes = holes.map(|hole| hole.offsets);
    let first = holes.find(|hole| hole.end > offsets.start && hole.start < offsets.end)?;
    Some(first.start)
}

fn age_ms(now_ms: i64, since_ms: i64) -> u64 {
    u64::try_from(now_ms.saturating_sub(since_ms)).unwrap_or(0)
}
