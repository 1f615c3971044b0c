//! Iterates over the batches of a segment file and checks each of them. Used by recovery,
//! compaction and fuzzing.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use chronik_base::ids::Offset;
use chronik_base::io::disk::ReadAt;
use chronik_base::record::batch::{BatchError, BatchHeader, HEADER_BYTES};
use chronik_base::record::compression::{DecompressError, decompress};
use chronik_base::record::{Compression, EndTransactionMarker};

/// Size of a read. Only a larger batch makes a larger read.
const CHUNK_BYTES: usize = 1 << 20;

/// Why a scan ended before the end of the file.
#[derive(Debug, thiserror::Error)]
pub enum ScanError {
    /// The file could not be read.
    #[error("reading at {position}: {source}")]
    Io { position: u64, source: io::Error },
    /// No valid batch begins here, because a write was interrupted or the file is damaged.
    #[error("no batch at {position}: {source}")]
    Batch { position: u64, source: BatchError },
}

/// A batch of a segment file, with a valid CRC.
#[derive(Debug, Clone, Copy)]
pub struct ScannedBatch<'a> {
    /// Position in the file.
    pub position: u64,
    pub header: BatchHeader,
    /// The whole batch.
    pub bytes: &'a [u8],
}

impl<'a> ScannedBatch<'a> {
    /// The encoded records. Decompresses them into `buffer` if necessary.
    pub fn payload<'b>(
        &self,
        limit: usize,
        buffer: &'b mut Vec<u8>,
    ) -> Result<&'b [u8], DecompressError>
    where
        'a: 'b,
    {
        let payload = &self.bytes[HEADER_BYTES..];
        if self.header.compression() == Compression::None {
            return Ok(payload);
        }
        decompress(self.header.compression(), payload, limit, buffer)?;
        Ok(buffer)
    }

    /// The transaction marker of a control batch. `None` in other batches, and if compaction has
    /// removed the marker.
    pub fn transaction_marker(&self) -> Option<EndTransactionMarker> {
        EndTransactionMarker::from_batch(&self.header, &self.bytes[HEADER_BYTES..])
    }
}

/// Iterates over the batches between two positions of a file.
pub struct BatchScanner {
    file: Arc<dyn ReadAt>,
    /// Position of the next batch.
    position: u64,
    end: u64,
    buffer: Vec<u8>,
    /// Position of the buffer's first byte in the file.
    buffer_position: u64,
    /// The offsets that the remaining batches must be within. `None` accepts any order.
    offsets: Option<Range<Offset>>,
    before_read: Option<Box<dyn Fn(Range<u64>) + Send>>,
}

impl BatchScanner {
    /// Scans from `position`, where a batch must begin, to `end` or the end of the file.
    pub fn new(file: Arc<dyn ReadAt>, position: u64, end: u64) -> io::Result<Self> {
        let end = end.min(file.len()?);
        Ok(Self {
            file,
            position,
            end,
            buffer: Vec::new(),
            buffer_position: position,
            offsets: None,
            before_read: None,
        })
    }

    /// Refuses a batch that begins below `start`, or overlaps the one before.
    pub(super) fn in_order_from(mut self, start: Offset) -> Self {
        self.offsets = Some(start..Offset::new(i64::MAX));
        self
    }

    /// Also refuses a batch that reaches beyond `end`.
    pub(super) fn ending_by(mut self, end: Offset) -> Self {
        self.offsets = self.offsets.map(|offsets| offsets.start..end);
        self
    }

    /// Calls `load` with the bytes that are read next.
    pub(crate) fn before_each_read(mut self, load: impl Fn(Range<u64>) + Send + 'static) -> Self {
        self.before_read = Some(Box::new(load));
        self
    }

    /// Position of the next batch. After an error this is the end of the last valid batch.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// The next batch; `None` at the end. The scan cannot continue after an error.
    pub fn next_batch(&mut self) -> Option<Result<ScannedBatch<'_>, ScanError>> {
        if self.position >= self.end {
            return None;
        }
        let position = self.position;
        match self.load() {
            Ok(header) => {
                self.position += header.size() as u64;
                let start = (position - self.buffer_position) as usize;
                Some(Ok(ScannedBatch {
                    position,
                    header,
                    bytes: &self.buffer[start..start + header.size()],
                }))
            }
            Err(error) => Some(Err(error)),
        }
    }

    /// Reads the next batch into the buffer and checks it.
    fn load(&mut self) -> Result<BatchHeader, ScanError> {
        let position = self.position;
        let invalid = |source| ScanError::Batch { position, source };
        self.fill(HEADER_BYTES)?;
        let header = BatchHeader::read(self.unread()).map_err(invalid)?;
        if header.size() as u64 > self.end - position {
            let available = (self.end - position) as usize;
            return Err(invalid(BatchError::Truncated {
                needed: header.size(),
                available,
            }));
        }
        self.fill(header.size())?;
        let header = BatchHeader::read_stored(self.unread()).map_err(invalid)?;
        if let Some(offsets) = &mut self.offsets {
            if header.base() < offsets.start || header.end() > offsets.end {
                return Err(invalid(BatchError::Field("base offset")));
            }
            offsets.start = header.end();
        }
        Ok(header)
    }

    fn unread(&self) -> &[u8] {
        &self.buffer[(self.position - self.buffer_position) as usize..]
    }

    /// Reads until the buffer holds `needed` bytes of the next batch, or all that are left.
    fn fill(&mut self, needed: usize) -> Result<(), ScanError> {
        let left = (self.end - self.position) as usize;
        if self.unread().len() >= needed.min(left) {
            return Ok(());
        }
        self.buffer.clear();
        self.buffer.resize(needed.max(CHUNK_BYTES).min(left), 0);
        self.buffer_position = self.position;
        if let Some(load) = &self.before_read {
            load(self.position..self.position + self.buffer.len() as u64);
        }
        let mut done = 0;
        while done < self.buffer.len() {
            let position = self.position + done as u64;
            match self.file.read_at(&mut self.buffer[done..], position) {
                Ok(0) => break,
                Ok(count) => done += count,
                Err(source) => return Err(ScanError::Io { position, source }),
            }
        }
        self.buffer.truncate(done);
        Ok(())
    }
}
