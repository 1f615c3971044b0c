//! Checks stored batches without keeping them in memory.
//!
//! Kafka's CRC leaves out a batch's base offset, length and leader epoch. A wrong length fails the
//! CRC too. The epoch is compared with the log's history. A wrong base offset either overlaps the
//! batch before, or leaves a gap and overlaps what follows.

use std::cell::Cell;
use std::ops::Range;

use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::io::disk::ReadAt;
use chronik_base::record::batch::{ATTRIBUTES_AT, BatchError, BatchHeader, HEADER_BYTES};
use crc_fast::{CrcAlgorithm, Digest};

use super::ReadSource;
use super::scan::ScanError;
use crate::log::error::is_lost_content;

/// Size of a read. The bytes are still in the CPU's cache when their checksum is computed.
const WINDOW_BYTES: usize = 128 << 10;

thread_local! {
    static WINDOW: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Returns the leader epoch of an offset, and all offsets of that epoch. `None` if it is not known.
pub(crate) type EpochLookup<'a> = &'a dyn Fn(Offset) -> Option<(LeaderEpoch, Range<Offset>)>;

/// A position between two batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Boundary {
    pub position: u64,
    /// No batch before the position ends later, and none after it begins earlier.
    pub offset: Offset,
}

/// Checks the batches of one file.
pub(crate) struct BatchVerifier<'a> {
    file: &'a dyn ReadAt,
    source: ReadSource,
    /// No batch reaches beyond.
    end: Boundary,
    epochs: EpochLookup<'a>,
    epoch: Option<(LeaderEpoch, Range<Offset>)>,
    /// Bytes that the caller has read, and their position.
    known: (&'a [u8], u64),
    window: Vec<u8>,
    window_bytes: Range<u64>,
    /// No more is read ahead, because the disk may fail on the blocks after it.
    needed_until: u64,
}

impl<'a> BatchVerifier<'a> {
    pub(crate) fn new(
        file: &'a dyn ReadAt,
        source: ReadSource,
        end: Boundary,
        epochs: EpochLookup<'a>,
    ) -> Self {
        Self {
            file,
            source,
            end,
            epochs,
            epoch: None,
            known: (&[], 0),
            window: Vec::new(),
            window_bytes: 0..0,
            needed_until: end.position,
        }
    }

    /// Checks these bytes instead of reading them again.
    pub(crate) fn with_bytes(mut self, bytes: &'a [u8], position: u64) -> Self {
        self.known = (bytes, position);
        self
    }

    /// Moves `at` past the intact batches that begin below `until`, and fails at any other.
    pub(crate) fn advance(&mut self, at: &mut Boundary, until: u64) -> Result<(), ScanError> {
        let until = Boundary {
            position: until,
            offset: Offset::new(i64::MAX),
        };
        self.visit(at, until, |_, _| {})
    }

    /// Like `advance`, but also ends at the offset of `until`, and shows each batch with its position.
    pub(crate) fn visit(
        &mut self,
        at: &mut Boundary,
        until: Boundary,
        mut visit: impl FnMut(u64, &BatchHeader),
    ) -> Result<(), ScanError> {
        self.needed_until = until.position;
        while at.position < until.position && at.offset < until.offset {
            let header = self.batch_at(*at)?;
            visit(at.position, &header);
            at.position += header.size() as u64;
            at.offset = header.end();
        }
        Ok(())
    }

    /// The header of the batch after a boundary, if the batch is intact.
    pub(super) fn batch_at(&mut self, at: Boundary) -> Result<BatchHeader, ScanError> {
        let position = at.position;
        let invalid = |source| ScanError::Batch { position, source };
        let header = self.header_at(position)?;
        let next = position + header.size() as u64;
        if next > self.end.position {
            return Err(invalid(BatchError::Field("length")));
        }
        let end = (header.base_offset).saturating_add(i64::from(header.last_offset_delta) + 1);
        if header.base_offset < at.offset.get()
            || end <= header.base_offset
            || end > self.end.offset.get()
        {
            return Err(invalid(BatchError::Field("base offset")));
        }
        if !self.has_its_epoch(&header) {
            return Err(invalid(BatchError::Field("leader epoch")));
        }
        self.needed_until = self.needed_until.max(next);
        self.check_crc(position, &header)?;
        if header.base() > at.offset && next < self.end.position {
            match self.header_at(next) {
                Ok(following) if (at.offset.get()..end).contains(&following.base_offset) => {
                    return Err(invalid(BatchError::Field("base offset")));
                }
                Err(ScanError::Io { position, source }) if !is_lost_content(&source) => {
                    return Err(ScanError::Io { position, source });
                }
                // Otherwise the following batch is the damaged one, if any.
                Ok(_) | Err(_) => {}
            }
        }
        Ok(header)
    }

    pub(super) fn header_at(&mut self, position: u64) -> Result<BatchHeader, ScanError> {
        BatchHeader::read(self.bytes_at(position, HEADER_BYTES)?)
            .map_err(|source| ScanError::Batch { position, source })
    }

    fn has_its_epoch(&mut self, header: &BatchHeader) -> bool {
        let base = header.base();
        if !self.epoch.as_ref().is_some_and(|it| it.1.contains(&base)) {
            self.epoch = (self.epochs)(base);
        }
        match &self.epoch {
            Some((epoch, _)) => header.epoch() == Some(*epoch),
            None => header.epoch().is_some(),
        }
    }

    pub(super) fn check_crc(
        &mut self,
        position: u64,
        header: &BatchHeader,
    ) -> Result<(), ScanError> {
        let invalid = |source| ScanError::Batch { position, source };
        let size = header.size();
        if let Some(batch) = self.bytes_at(position, 1)?.get(..size) {
            return header.check_crc(batch).map_err(invalid);
        }
        let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
        let mut done = ATTRIBUTES_AT;
        while done < size {
            let bytes = self.bytes_at(position + done as u64, 1)?;
            if bytes.is_empty() {
                return Err(invalid(BatchError::Truncated {
                    needed: size,
                    available: done,
                }));
            }
            let part = &bytes[..bytes.len().min(size - done)];
            digest.update(part);
            done += part.len();
        }
        let (stored, computed) = (header.crc, digest.finalize() as u32);
        if stored == computed {
            Ok(())
        } else {
            Err(invalid(BatchError::Crc { stored, computed }))
        }
    }

    /// At least `count` bytes from a position on, unless the file ends before.
    pub(super) fn bytes_at(&mut self, position: u64, count: usize) -> Result<&[u8], ScanError> {
        let (known, known_at) = self.known;
        let rest = (position.checked_sub(known_at)).and_then(|at| known.get(at as usize..));
        if let Some(rest) = rest.filter(|rest| rest.len() >= count) {
            return Ok(rest);
        }
        if position < self.window_bytes.start || position + count as u64 > self.window_bytes.end {
            if self.window.is_empty() {
                self.window = WINDOW.take();
                self.window.resize(WINDOW_BYTES, 0);
            }
            let until = self.needed_until.max(position + count as u64);
            let wanted = until.min(self.end.position).saturating_sub(position);
            let window = &mut self.window[..wanted.min(WINDOW_BYTES as u64) as usize];
            self.window_bytes = 0..0;
            let read = self.source.fill(self.file, window, position);
            let read = read.map_err(|source| ScanError::Io { position, source })?;
            self.window_bytes = position..position + read as u64;
        }
        let Range { start, end } = self.window_bytes;
        Ok(&self.window[(position - start) as usize..(end - start) as usize])
    }
}

impl Drop for BatchVerifier<'_> {
    fn drop(&mut self) {
        if !self.window.is_empty() {
            WINDOW.set(std::mem::take(&mut self.window));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;
    use std::path::Path;

    use chronik_base::io::disk::sim::{Damage, SimDisk};
    use chronik_base::io::disk::{BLOCK_BYTES, Disk, OpenMode};
    use chronik_base::record::batch::set_offset_and_epoch;
    use chronik_base::record::{BatchBuilder, Compression};

    use super::*;

    #[test]
    fn compacted_batches_before_an_unreadable_block_are_intact() {
        // The block begins at the header of a batch, or within its records.
        for value_bytes in [60, 32] {
            let value = vec![1; value_bytes];
            let batch = BatchBuilder::new(Compression::None).record(0, None, Some(&value));
            let batch = batch.build();
            let (disk, path) = (SimDisk::new(), Path::new("/segment"));
            let file = disk.open(path, OpenMode::Create).expect("no faults");
            for at in 0..100 {
                let mut batch = batch.to_vec();
                set_offset_and_epoch(&mut batch, Offset::new(2 * at), LeaderEpoch::FIRST);
                let position = at as u64 * batch.len() as u64;
                (file.write_all_at(&[IoSlice::new(&batch)], position)).expect("no faults");
            }
            file.sync_all().expect("no faults");
            let damage = Damage::Unreadable(BLOCK_BYTES..2 * BLOCK_BYTES);
            disk.damage(path, &damage).expect("it exists");

            let boundary = |position, offset| Boundary {
                position,
                offset: Offset::new(offset),
            };
            let end = boundary(100 * batch.len() as u64, 199);
            let intact_end = BLOCK_BYTES - BLOCK_BYTES % batch.len() as u64;
            let mut at = boundary(0, 0);
            BatchVerifier::new(&*file, ReadSource::Disk, end, &|_| None)
                .advance(&mut at, intact_end - 1)
                .expect("intact");
            assert_eq!(at.position, intact_end);
        }
    }
}
