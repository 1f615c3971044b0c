//! The last appends to a file, which are in the journal and not yet in the file itself.
//!
//! Every write is a system call, which costs about the same for 100 bytes as for 10 KiB. Small
//! appends are durable in the journal already, so they are collected here and written together.
//! Readers get them from here.

use std::io::IoSlice;

use smallvec::SmallVec;

/// The parts of one write.
pub(super) type Slices<'a> = SmallVec<[IoSlice<'a>; 32]>;

pub(super) fn total_len(parts: &[IoSlice<'_>]) -> usize {
    parts.iter().map(|part| part.len()).sum()
}

/// The first `bytes` bytes of `parts`, and the rest.
pub(super) fn split_at<'a>(parts: &'a [IoSlice<'_>], mut bytes: usize) -> (Slices<'a>, Slices<'a>) {
    let (mut first, mut rest) = (Slices::new(), Slices::new());
    for part in parts {
        let (before, after) = part.split_at(bytes.min(part.len()));
        bytes -= before.len();
        first.extend((!before.is_empty()).then(|| IoSlice::new(before)));
        rest.extend((!after.is_empty()).then(|| IoSlice::new(after)));
    }
    (first, rest)
}

/// Appends to one file that are not yet written to it.
#[derive(Default)]
pub(super) struct DeferredWrites {
    /// Position in the file of the first byte.
    start: u64,
    bytes: Vec<u8>,
}

impl DeferredWrites {
    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Position in the file at which `bytes` must be written.
    pub(super) fn start(&self) -> u64 {
        self.start
    }

    pub(super) fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Adds an append, which must start at `end()`.
    pub(super) fn extend(&mut self, parts: &[IoSlice<'_>], position: u64) {
        if self.is_empty() {
            self.start = position;
        }
        assert_eq!(self.end(), position, "deferred writes are contiguous");
        for part in parts {
            self.bytes.extend_from_slice(part);
        }
    }

    /// Removes all bytes after they were written. Frees the memory, because most files get appends
    /// only for a short time.
    pub(super) fn clear(&mut self) {
        self.bytes = Vec::new();
    }

    /// Reads from `position`, which must not be before `start()`.
    pub(super) fn read(&self, buffer: &mut [u8], position: u64) -> usize {
        let from = usize::try_from(position - self.start).unwrap_or(usize::MAX);
        let rest = self.bytes.get(from..).unwrap_or_default();
        let count = rest.len().min(buffer.len());
        buffer[..count].copy_from_slice(&rest[..count]);
        count
    }
}
