//! Reading batches. The index gives the position in a segment, one read fills a buffer, and whole
//! batches are taken out of it without a copy. Each is verified first.

use bytes::{Bytes, BytesMut};
use chronik_base::ids::Offset;
use chronik_base::io::disk::FileRegion;
use chronik_base::record::batch::{BatchHeader, HEADER_BYTES};

use super::Log;
use crate::log::error::{LogError, ReadError};
use crate::log::read_ahead::{CompletedRead, LogPosition};
use crate::log::segment::index::IndexTarget;
use crate::log::segment::{Boundary, ReadSource, Segment, SegmentFile};
use crate::log::types::{FetchIsolation, LogReadRequest, ReadBatches};
use crate::wal::IoClass;

/// Bytes that are read in addition to the requested ones, because the index entry may be before the
/// requested offset.
pub(super) const INDEX_GAP_BYTES: usize = 8 << 10;

/// A buffer is copied if more than this, and more than a quarter of it, would be wasted.
const MAX_WASTED_BYTES: usize = 64 << 10;

/// How often a read is tried if its segment is replaced meanwhile.
pub(super) const MAX_READ_ATTEMPTS: u32 = 4;

impl Log {
    /// Reads consecutive whole batches from one segment.
    pub fn read(&self, request: LogReadRequest) -> Result<ReadBatches, ReadError> {
        if request.isolation != FetchIsolation::TxnCommitted {
            return self.read_batches(request);
        }
        // Compaction and retention remove aborted records together with their index entries. If
        // that happens during the read, the records would look committed.
        for _ in 0..MAX_READ_ATTEMPTS {
            let segments_version = self.state.lock().segments_version();
            let mut read = self.read_batches(request)?;
            let Some(end) = read.end else { return Ok(read) };
            let state = self.state.lock();
            if state.segments_version() == segments_version && state.local_start() <= request.from {
                read.aborted = state.aborted_transactions(request.from, end);
                return Ok(read);
            }
        }
        // The consumer asks again.
        Ok(ReadBatches::default())
    }

    fn read_batches(&self, request: LogReadRequest) -> Result<ReadBatches, ReadError> {
        let mut attempt = 1;
        loop {
            let (segments, upto) = self.readable_segments(request)?;
            if !segments.is_empty() {
                self.wait_for_read_ahead(request)?;
            }
            match self.read_segments(&segments, LogReadRequest { upto, ..request }) {
                Ok(read) => return Ok(read.unwrap_or_default()),
                Err(error) if error.would_block() => return Err(ReadError::WouldBlock),
                Err(LogError::Replaced(_)) if attempt < MAX_READ_ATTEMPTS => attempt += 1,
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// The outcome of a read from a segment, if the segment is still in the log. Files are opened by
    /// their path whenever they are needed. So if compaction, truncation or deletion has given the
    /// path to another file, even a successful read may have mixed positions and bytes of both.
    pub(super) fn unless_replaced<T>(
        &self,
        segment: &Segment,
        outcome: Result<T, LogError>,
    ) -> Result<T, LogError> {
        if self.state.lock().has_file(segment.file()) {
            outcome.inspect_err(|error| self.note_failure(error))
        } else {
            Err(LogError::Replaced(segment.file().path().to_owned()))
        }
    }

    /// The segments that may hold the first batch, and the end of what may be read. There are no
    /// segments if nothing may be read yet.
    fn readable_segments(
        &self,
        request: LogReadRequest,
    ) -> Result<(Vec<Segment>, Offset), ReadError> {
        let from = request.from;
        let state = self.state.lock();
        if state.is_closed() {
            return Err(ReadError::Closed);
        }
        let upto = request.upto.min(state.flushed_end());
        let start = if request.isolation == FetchIsolation::LogEnd {
            state.segments()[0].base().min(state.local_start())
        } else {
            state.local_start()
        };
        if (state.log_start()..start).contains(&from) {
            return Err(ReadError::Remote {
                offset: from,
                local_start: state.local_start(),
            });
        }
        if from < start || from > state.log_end() {
            return Err(ReadError::OutOfRange {
                offset: from.get(),
                start: state.log_start(),
                end: upto,
            });
        }
        if from >= upto {
            return Ok((Vec::new(), upto));
        }
        let segments = state.segments_from(from).iter();
        let readable = segments.filter(|segment| segment.flushed_size() > 0);
        // Compaction may have left nothing at the end of the first one.
        Ok((readable.take(2).cloned().collect(), upto))
    }

    /// Reads from the first segment that has a batch at or after the offset. Returns `None` if
    /// there is nothing that may be returned.
    fn read_segments(
        &self,
        segments: &[Segment],
        request: LogReadRequest,
    ) -> Result<Option<ReadBatches>, LogError> {
        for segment in segments {
            let mut read = ReadBatches::default();
            let (bytes, end, stop) =
                match self.unless_replaced(segment, self.read_segment(segment, request))? {
                    SegmentRead::Batches(data, end, stop) => {
                        let bytes = data.len();
                        read.data = vec![data];
                        (bytes, end, stop)
                    }
                    SegmentRead::Region(region, end, stop) => {
                        (read.region.insert(region).len(), end, stop)
                    }
                    SegmentRead::NotAllowed => return Ok(None),
                    SegmentRead::NoBatch => continue,
                };
            read.end = Some(end);
            segment.file().set_next_read(end, stop as u32);
            self.read_ahead_after(CompletedRead {
                from: request.from,
                end,
                position: LogPosition {
                    segment: segment.base(),
                    bytes: stop as u32,
                },
                bytes,
                may_block: request.may_block,
            });
            return Ok(Some(read));
        }
        Ok(None)
    }

    fn read_segment(
        &self,
        segment: &Segment,
        request: LogReadRequest,
    ) -> Result<SegmentRead, LogError> {
        let source = if request.may_block {
            ReadSource::Disk
        } else {
            ReadSource::PageCache
        };
        let file = segment.file();
        file.wal_file().keep_cached();
        let (first, limit) = self.intact_part(segment, source, request.from)?;
        if request.may_block {
            let bytes = request.max_bytes.saturating_add(INDEX_GAP_BYTES);
            let end = limit.min(first.position.saturating_add(bytes as u64));
            (self.context.wal).load_in_steps(IoClass::Read, file.wal_file(), first.position..end);
        }
        match self.find_region(segment, source, (first, limit), request) {
            Ok(Some((region, end, stop))) => return Ok(SegmentRead::Region(region, end, stop)),
            Err(error) if error.would_block() && !request.may_block => return Err(error),
            // After an error the batches are read. That reports the error if it concerns them.
            Ok(None) | Err(_) => {}
        }
        let mut position = first.position;
        loop {
            let left = (limit - position) as usize;
            if left == 0 {
                // A damaged header may have hidden the batch.
                self.verify(segment, source, (&[], 0), &mut { first }, limit)?;
                if limit < u64::from(segment.flushed_size()) {
                    return Err(self.hole_error(segment, request.from));
                }
                return Ok(SegmentRead::NoBatch);
            }
            let bytes = request.max_bytes.saturating_add(INDEX_GAP_BYTES).min(left);
            let buffer = read_bytes(file, source, position, bytes)?;
            match find_batch(file, position, &buffer, request.from)? {
                BatchSearch::NotFound { skipped: 0 } => {
                    // The batch at the position is before the offset, and larger than the buffer.
                    position += header_at(file, position, &buffer)?.size() as u64;
                }
                BatchSearch::NotFound { skipped } => position += skipped as u64,
                BatchSearch::Found { at } => {
                    let part = SegmentPart {
                        log: self,
                        segment,
                        source,
                        first,
                        position,
                        limit,
                        buffer,
                    };
                    return part.take_batches(at, request);
                }
            }
            if position > limit {
                return Err(
                    file.corrupt(first.position, "a batch reaches beyond the segment's end")
                );
            }
        }
    }

    /// Where the search for an offset begins, and the position of the next hole or the segment's end.
    pub(super) fn intact_part(
        &self,
        segment: &Segment,
        source: ReadSource,
        offset: Offset,
    ) -> Result<(Boundary, u64), LogError> {
        let (file, size) = (segment.file(), segment.flushed_size());
        let (mut after_hole, mut limit) = (None, size);
        if self.is_damaged() {
            let holes = segment.holes();
            let (before, after) =
                holes.split_at(holes.partition_point(|it| it.offsets.end <= offset));
            if after.first().is_some_and(|it| it.offsets.start <= offset) {
                return Err(self.hole_error(segment, offset));
            }
            after_hole = before.last().map(|hole| (hole.bytes.end, hole.offsets.end));
            limit = after
                .first()
                .map_or(size, |hole| hole.bytes.start.min(size));
        }
        let indexed = if let Some(position) = file.next_read(source, offset, size) {
            (position, offset)
        } else {
            let target = IndexTarget::Offset(offset.since(file.base()) as u32);
            let interval = self.config.load().index_interval_bytes;
            let entry = file.find(&*self.context.disk, source, target, size, interval)?;
            (
                entry.position,
                file.base().plus(entry.relative_offset.into()),
            )
        };
        let (position, offset) = after_hole.map_or(indexed, |it| it.max(indexed));
        let position = position.min(limit).into();
        Ok((Boundary { position, offset }, limit.into()))
    }

    /// The error for a read of the first hole that ends after `offset`.
    fn hole_error(&self, segment: &Segment, offset: Offset) -> LogError {
        let hole = segment
            .holes()
            .into_iter()
            .find(|it| it.offsets.end > offset);
        let path = segment.file().path().to_owned();
        match hole {
            Some(hole) => LogError::Damaged {
                path,
                offsets: hole.offsets,
                is_lost: self.is_unrepairable(),
            },
            // It was repaired meanwhile.
            None => LogError::Replaced(path),
        }
    }
}

/// The result of a read from one segment.
enum SegmentRead {
    /// Batches, their end, and the position after them.
    Batches(Bytes, Offset, u64),
    /// The same for batches that were not read.
    Region(FileRegion, Offset, u64),
    /// There is a batch, but the request's limits don't allow to return it.
    NotAllowed,
    /// Compaction has removed everything from the offset to the segment's end.
    NoBatch,
}

/// The result of a search for a batch in a buffer.
enum BatchSearch {
    /// The batch begins here in the buffer.
    Found { at: usize },
    /// The batch is after the whole batches in the buffer, which have so many bytes.
    NotFound { skipped: usize },
}

/// Searches for the batch that holds an offset, or the first one after it.
fn find_batch(
    file: &SegmentFile,
    position: u64,
    buffer: &[u8],
    offset: Offset,
) -> Result<BatchSearch, LogError> {
    let mut at = 0;
    while buffer.len() - at >= HEADER_BYTES {
        let header = header_at(file, position + at as u64, &buffer[at..])?;
        if header.last_offset() >= offset.get() {
            return Ok(BatchSearch::Found { at });
        }
        if header.size() > buffer.len() - at {
            break;
        }
        at += header.size();
    }
    Ok(BatchSearch::NotFound { skipped: at })
}

/// A part of a segment that was read into memory.
struct SegmentPart<'a> {
    log: &'a Log,
    segment: &'a Segment,
    source: ReadSource,
    /// Where the search began. Everything from here on is verified.
    first: Boundary,
    position: u64,
    /// The end of what may be read of the segment.
    limit: u64,
    buffer: BytesMut,
}

impl SegmentPart<'_> {
    /// Verifies the batches that begin below `stop`. Returns the boundary after the intact ones, unless
    /// that is not beyond `start`.
    fn verified_end(&self, start: u64, stop: u64) -> Result<Boundary, LogError> {
        let (mut at, known) = (self.first, (&self.buffer[..], self.position));
        match self
            .log
            .verify(self.segment, self.source, known, &mut at, stop)
        {
            Err(error) if at.position <= start || !error.is_unreadable() => Err(error),
            Err(error) => {
                self.log.note_failure(&error);
                Ok(at)
            }
            Ok(()) => Ok(at),
        }
    }

    /// Takes whole batches from `at` on. If the first one is not completely in the buffer, it is
    /// read again.
    fn take_batches(mut self, at: usize, request: LogReadRequest) -> Result<SegmentRead, LogError> {
        let file = self.segment.file();
        let start = self.position + at as u64;
        let first = header_at(file, start, &self.buffer[at..])?;
        if first.last_offset() >= request.upto.get() {
            // A damaged offset must not look like the end of the log.
            self.verified_end(start, start + 1)?;
            return Ok(SegmentRead::NotAllowed);
        }
        if first.size() > request.max_bytes && !request.at_least_one {
            return Ok(SegmentRead::NotAllowed);
        }
        if first.size() > self.buffer.len() - at {
            if start + first.size() as u64 > self.limit {
                return Err(file.corrupt(start, "a batch reaches beyond the segment's end"));
            }
            self.buffer = read_bytes(file, self.source, start, first.size())?;
            self.position = start;
            if self.buffer.len() < first.size() {
                return Err(file.corrupt(start, "the file ends within a batch"));
            }
            let end = self.verified_end(start, start + 1)?;
            return Ok(SegmentRead::Batches(
                self.buffer.freeze(),
                end.offset,
                end.position,
            ));
        }
        let mut stop = at + first.size();
        while let Ok(header) = BatchHeader::read(&self.buffer[stop..]) {
            let is_whole = header.size() <= self.buffer.len() - stop;
            let fits = stop - at + header.size() <= request.max_bytes;
            if !is_whole || !fits || header.last_offset() >= request.upto.get() {
                break;
            }
            stop += header.size();
        }
        let verified = self.verified_end(start, self.position + stop as u64)?;
        if verified.position > self.position + stop as u64 {
            return Err(file.corrupt(start, "the file has changed while it was read"));
        }
        let (stop, end) = (
            (verified.position - self.position) as usize,
            verified.offset,
        );
        let buffer = self.buffer;
        // The returned slice keeps the whole buffer in memory, maybe for long. If it is much larger
        // than the batches, they are copied.
        let used = stop - at;
        let is_wasteful = buffer.len() - used > MAX_WASTED_BYTES && used < buffer.len() / 4 * 3;
        let data = if is_wasteful {
            Bytes::copy_from_slice(&buffer[at..stop])
        } else {
            buffer.freeze().slice(at..stop)
        };
        Ok(SegmentRead::Batches(data, end, self.position + stop as u64))
    }
}

pub(super) fn header_at(
    file: &SegmentFile,
    position: u64,
    bytes: &[u8],
) -> Result<BatchHeader, LogError> {
    let header = BatchHeader::read(bytes).map_err(|error| file.corrupt(position, error))?;
    if header.base_offset < file.base().get() || header.last_offset() < header.base_offset {
        return Err(file.corrupt(position, "a batch has impossible offsets"));
    }
    Ok(header)
}

/// Reads `bytes` bytes. Returns fewer if the file has lost its end, because the batches before it
/// can still be returned.
pub(super) fn read_bytes(
    file: &SegmentFile,
    source: ReadSource,
    position: u64,
    bytes: usize,
) -> Result<BytesMut, LogError> {
    let mut buffer = BytesMut::zeroed(bytes);
    let done = source
        .fill(&**file.wal_file(), &mut buffer, position)
        .map_err(LogError::io("reading", file.path()))?;
    buffer.truncate(done);
    Ok(buffer)
}
