//! Finds the batches of a large read in their file, so that they can be sent with `sendfile`. The
//! headers near both ends give its limits. Then it is verified, through a buffer that is reused.

use std::sync::Arc;

use bytes::BytesMut;
use chronik_base::ids::Offset;
use chronik_base::io::disk::{FileRegion, RegionFile};
use chronik_base::record::batch::{BatchHeader, HEADER_BYTES};

use super::Log;
use super::read::{INDEX_GAP_BYTES, header_at, read_bytes};
use crate::log::error::LogError;
use crate::log::segment::index::IndexTarget;
use crate::log::segment::{Boundary, ReadSource, Segment, SegmentFile};
use crate::log::types::LogReadRequest;

impl Log {
    /// The batches for a request, their end, and the position after them. `first` is at or before
    /// the first one, and no hole is between it and `size`. Returns `None` if the batches have to be read: they are too
    /// few, or too many regions wait to be sent. The region is in the page cache; if `source` allows
    /// it, it is read into it first.
    pub(super) fn find_region(
        &self,
        segment: &Segment,
        source: ReadSource,
        (first, size): (Boundary, u64),
        request: LogReadRequest,
    ) -> Result<Option<(FileRegion, Offset, u64)>, LogError> {
        let (file, position) = (segment.file(), first.position);
        let available = request
            .max_bytes
            .min(size.saturating_sub(position) as usize);
        let min_bytes = match request.min_region_bytes {
            Some(bytes) if bytes <= available => bytes as u64,
            _ => return Ok(None),
        };
        let error = || LogError::io("reading", file.path());
        if source == ReadSource::PageCache {
            file.wal_file().handle_without_waiting().map_err(error())?;
        }
        // Pinned before any header is read, so that a truncation meanwhile invalidates the region.
        let Some(pinned) = file.wal_file().pin().map_err(error())? else {
            return Ok(None);
        };
        let written = file.wal_file().deferred_from().unwrap_or(size).min(size);
        if source == ReadSource::Disk {
            // In one piece, because the reads of headers would disturb the kernel's readahead.
            pinned
                .unchanged()
                .and_then(|handle| handle.load(position, available + INDEX_GAP_BYTES))
                .map_err(error())?;
        }
        let mut headers = HeaderReader::new(file, source);
        let is_before = |header: &BatchHeader| header.last_offset() < request.from.get();
        let (start, _) = headers.skip(position, written, is_before)?;
        let limit = written.min(start.saturating_add(request.max_bytes as u64));
        if limit < start + min_bytes {
            return Ok(None);
        }
        let last_offset = request.upto.since(file.base()).saturating_sub(1);
        let near_end = file.find(
            &*self.context.disk,
            source,
            IndexTarget::OffsetAndPosition(
                u32::try_from(last_offset).unwrap_or(u32::MAX),
                limit.saturating_sub(1) as u32,
            ),
            segment.flushed_size(),
            self.config.load().index_interval_bytes,
        )?;
        let from = start.max(u64::from(near_end.position));
        let is_readable = |header: &BatchHeader| header.last_offset() < request.upto.get();
        let (stop, end) = headers.skip(from, limit, is_readable)?;
        if stop == start || stop < start + min_bytes {
            return Ok(None);
        }
        // If the indexed batch is the first one that is left out, the region ends where it begins.
        let end = end.unwrap_or_else(|| file.base().plus(near_end.relative_offset.into()));
        let region = FileRegion::new(Arc::new(pinned), start, (stop - start) as usize);
        // This also shows that all of it is in the page cache.
        let mut verified = first;
        self.verify(
            segment,
            ReadSource::PageCache,
            (&[], 0),
            &mut verified,
            stop,
        )?;
        if verified.position != stop || verified.offset > end {
            return Ok(None);
        }
        Ok(Some((region, end, stop)))
    }
}

/// Reads the headers of a segment's batches.
struct HeaderReader<'a> {
    file: &'a SegmentFile,
    source: ReadSource,
    /// The bytes that were read last, and their position.
    buffer: BytesMut,
    position: u64,
}

impl<'a> HeaderReader<'a> {
    fn new(file: &'a SegmentFile, source: ReadSource) -> Self {
        Self {
            file,
            source,
            buffer: BytesMut::new(),
            position: 0,
        }
    }

    /// Skips the batches from `position` on that end at or before `limit` and meet the condition.
    /// Returns the position after them, and the offset if there were any.
    fn skip(
        &mut self,
        mut position: u64,
        limit: u64,
        condition: impl Fn(&BatchHeader) -> bool,
    ) -> Result<(u64, Option<Offset>), LogError> {
        let mut end = None;
        while position + HEADER_BYTES as u64 <= limit {
            let Some(header) = self.read(position)? else {
                break;
            };
            let next = position + header.size() as u64;
            if next > limit || !condition(&header) {
                break;
            }
            (position, end) = (next, Some(header.end()));
        }
        Ok((position, end))
    }

    /// `None` if the file has lost its end.
    fn read(&mut self, position: u64) -> Result<Option<BatchHeader>, LogError> {
        let buffered = self.position..=self.position + self.buffer.len() as u64;
        if !buffered.contains(&position) || !buffered.contains(&(position + HEADER_BYTES as u64)) {
            self.buffer = read_bytes(self.file, self.source, position, INDEX_GAP_BYTES)?;
            self.position = position;
        }
        let bytes = &self.buffer[(position - self.position) as usize..];
        (bytes.len() >= HEADER_BYTES)
            .then(|| header_at(self.file, position, bytes))
            .transpose()
    }
}
