//! Looking up records by timestamp (ListOffsets).

use std::ops::Range;

use chronik_base::ids::Offset;
use chronik_base::record::batch::{BatchHeader, NO_TIMESTAMP};
use chronik_base::record::compression::STORED_SIZE_LIMIT;
use chronik_base::record::records::Records;

use super::Log;
use super::read::MAX_READ_ATTEMPTS;
use crate::log::error::LogError;
use crate::log::segment::index::{IndexEntry, IndexTarget};
use crate::log::segment::scan::ScannedBatch;
use crate::log::segment::{ReadSource, Segment};
use crate::log::types::TimestampOffset;

/// The part of the log that is searched.
#[derive(Debug, Clone, Copy)]
struct OffsetRange {
    from: Offset,
    upto: Offset,
}

impl Log {
    /// The first local record below `upto` whose timestamp is not smaller than `timestamp_ms`.
    pub fn offset_for_timestamp(
        &self,
        timestamp_ms: i64,
        upto: Offset,
    ) -> Result<Option<TimestampOffset>, LogError> {
        again_if_replaced(|| {
            let (segments, range) = self.searched_segments(upto);
            for segment in segments
                .iter()
                .filter(|segment| segment.max_timestamp() >= timestamp_ms)
            {
                let found = self.find_timestamp(segment, timestamp_ms, range);
                if let Some(found) = self.unless_replaced(segment, found)? {
                    return Ok(Some(found));
                }
            }
            Ok(None)
        })
    }

    /// The first local record below `upto` that has the largest timestamp.
    pub fn offset_of_max_timestamp(
        &self,
        upto: Offset,
    ) -> Result<Option<TimestampOffset>, LogError> {
        let largest = again_if_replaced(|| {
            let (segments, range) = self.searched_segments(upto);
            segments.iter().try_fold(NO_TIMESTAMP, |largest, segment| {
                let found = self.max_timestamp_in(segment, range);
                Ok(largest.max(self.unless_replaced(segment, found)?))
            })
        })?;
        if largest == NO_TIMESTAMP {
            Ok(None)
        } else {
            self.offset_for_timestamp(largest, upto)
        }
    }

    fn searched_segments(&self, upto: Offset) -> (Vec<Segment>, OffsetRange) {
        let state = self.state.lock();
        let range = OffsetRange {
            from: state.local_start(),
            upto: upto.min(state.flushed_end()),
        };
        let overlaps = |it: &&Segment| {
            it.flushed_size() > 0 && it.end() > range.from && it.base() < range.upto
        };
        let segments = state.segments().iter().filter(overlaps).cloned();
        (segments.collect(), range)
    }

    fn find_timestamp(
        &self,
        segment: &Segment,
        timestamp_ms: i64,
        range: OffsetRange,
    ) -> Result<Option<TimestampOffset>, LogError> {
        let file = segment.file();
        let start = self.search_index(segment, IndexTarget::Timestamp(timestamp_ms))?;
        let mut scanner = segment.scanner(start.position, segment.flushed_size())?;
        while let Some(batch) = scanner.next_batch() {
            let batch = batch.map_err(|error| file.scan_error(error))?;
            if batch.header.base_offset >= range.upto.get() {
                break;
            }
            if batch.header.max_timestamp >= timestamp_ms
                && let Some(found) = find_record(
                    &batch.header,
                    batch.bytes,
                    timestamp_ms,
                    range.from..range.upto,
                )
                .map_err(|error| file.corrupt(batch.position, error))?
            {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// The largest timestamp in the part of a segment that is within the range. Nothing is read if
    /// the whole segment is.
    fn max_timestamp_in(&self, segment: &Segment, range: OffsetRange) -> Result<i64, LogError> {
        if range.from <= segment.base() && segment.end() <= range.upto {
            return Ok(segment.max_timestamp());
        }
        let mut largest = NO_TIMESTAMP;
        let mut start = 0;
        if range.from <= segment.base() {
            let relative_end = range.upto.since(segment.base()) as u32;
            let entry = self.search_index(segment, IndexTarget::Offset(relative_end))?;
            largest = largest.max(entry.max_timestamp_before);
            start = entry.position;
        }
        let file = segment.file();
        let mut scanner = segment.scanner(start, segment.flushed_size())?;
        while let Some(batch) = scanner.next_batch() {
            let header = batch.map_err(|error| file.scan_error(error))?.header;
            if header.base_offset >= range.upto.get() {
                break;
            }
            if header.last_offset() >= range.from.get() {
                largest = largest.max(header.max_timestamp);
            }
        }
        Ok(largest)
    }

    fn search_index(&self, segment: &Segment, target: IndexTarget) -> Result<IndexEntry, LogError> {
        segment.file().find(
            &*self.context.disk,
            ReadSource::Disk,
            target,
            segment.flushed_size(),
            self.config.load().index_interval_bytes,
        )
    }
}

fn again_if_replaced<T>(search: impl Fn() -> Result<T, LogError>) -> Result<T, LogError> {
    for _ in 1..MAX_READ_ATTEMPTS {
        match search() {
            Err(LogError::Replaced(_)) => {}
            outcome => return outcome,
        }
    }
    search()
}

/// The first record of a whole batch that is within `offsets` and whose timestamp is not smaller. An
/// error says what is corrupt.
pub fn find_record(
    header: &BatchHeader,
    batch: &[u8],
    timestamp_ms: i64,
    offsets: Range<Offset>,
) -> Result<Option<TimestampOffset>, String> {
    let batch = ScannedBatch {
        position: 0,
        header: *header,
        bytes: batch,
    };
    let mut buffer = Vec::new();
    let payload = batch
        .payload(STORED_SIZE_LIMIT, &mut buffer)
        .map_err(|error| error.to_string())?;
    for record in Records::new(payload, header.count) {
        let record = record.map_err(|error| error.to_string())?;
        let offset = header.base_offset + i64::from(record.offset_delta);
        let record_timestamp_ms = header.record_timestamp(record.timestamp_delta);
        if record_timestamp_ms >= timestamp_ms
            && (offsets.start.get()..offsets.end.get()).contains(&offset)
        {
            return Ok(Some(TimestampOffset {
                timestamp_ms: record_timestamp_ms,
                offset: Offset::new(offset),
                leader_epoch: header.epoch(),
            }));
        }
    }
    Ok(None)
}
