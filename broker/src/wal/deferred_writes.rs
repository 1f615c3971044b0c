//! The last appends to a file, which are in the journal and not yet in the file itself.
//!
//! Every write is a system call, which costs about the same for 100 bytes as for 10 KiB. Small
//! appends are durable in the journal already, so they are collected here and written together.
//! Readers get them from here.

use std::io::IoSlice;
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use smallvec::SmallVec;

use super::Append;

/// A shorter append is copied, which costs less than one more part of a write.
const MIN_SHARED_BYTES: usize = 512;
/// The size of a block for copies, unless one append is larger. A file's first blocks are smaller.
const MAX_BLOCK_BYTES: usize = 16 << 10;

/// The parts of one write.
pub(super) type Slices<'a> = SmallVec<IoSlice<'a>, 64>;

/// What consecutive appends have between two positions of their file.
pub(super) fn parts(
    appends: &[Append],
    range: Range<u64>,
) -> impl Iterator<Item = (&Append, &[u8])> {
    appends.iter().filter_map(move |append| {
        let at = |position: u64| {
            position
                .saturating_sub(append.position)
                .min(append.data.len() as u64) as usize
        };
        let part = &append.data[at(range.start)..at(range.end)];
        (!part.is_empty()).then_some((append, part))
    })
}

/// Appends to one file that are not yet written to it.
#[derive(Default)]
pub(super) struct DeferredWrites {
    /// Position in the file of the first byte.
    start: u64,
    len: usize,
    pieces: Vec<Bytes>,
    /// The copies after the last piece.
    tail: BytesMut,
}

impl DeferredWrites {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Position in the file at which `slices` must be written.
    pub(super) fn start(&self) -> u64 {
        self.start
    }

    pub(super) fn end(&self) -> u64 {
        self.start + self.len as u64
    }

    pub(super) fn slices(&self) -> impl DoubleEndedIterator<Item = &[u8]> {
        let tail = (!self.tail.is_empty()).then_some(&self.tail[..]);
        self.pieces.iter().map(Bytes::as_ref).chain(tail)
    }

    /// Adds a range of the appends, which must start at `end()`.
    pub(super) fn extend(&mut self, appends: &[Append], range: Range<u64>) {
        if self.is_empty() {
            self.start = range.start;
        }
        assert_eq!(self.end(), range.start, "deferred writes are contiguous");
        for (append, part) in parts(appends, range) {
            if append.owns_data && part.len() == append.data.len() && part.len() >= MIN_SHARED_BYTES
            {
                self.finish_tail();
                self.pieces.push(append.data.clone());
            } else {
                self.copy(part);
            }
            self.len += part.len();
        }
    }

    /// Begins a new block if needed, because a block that grows would be copied again.
    fn copy(&mut self, part: &[u8]) {
        let room = self.tail.capacity() - self.tail.len();
        let (first, rest) = part.split_at(room.min(part.len()));
        self.tail.extend_from_slice(first);
        if !rest.is_empty() {
            self.finish_tail();
            self.tail = BytesMut::with_capacity(self.len.min(MAX_BLOCK_BYTES).max(rest.len()));
            self.tail.extend_from_slice(rest);
        }
    }

    fn finish_tail(&mut self) {
        if !self.tail.is_empty() {
            self.pieces.push(self.tail.split().freeze());
        }
    }

    /// Removes all bytes after they were written. Frees the memory, because most files get appends
    /// only for a short time.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Reads from `position`, which must not be before `start()`.
    pub(super) fn read(&self, buffer: &mut [u8], position: u64) -> usize {
        let from = usize::try_from(position - self.start).map_or(self.len, |it| it.min(self.len));
        let to = from + buffer.len().min(self.len - from);
        // Backwards, because most reads are of the newest bytes.
        let mut end = self.len;
        for slice in self.slices().rev() {
            if end <= from {
                break;
            }
            let start = end - slice.len();
            let (first, last) = (start.max(from), end.min(to));
            if first < last {
                buffer[first - from..last - from]
                    .copy_from_slice(&slice[first - start..last - start]);
            }
            end = start;
        }
        to - from
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::wal::Admission;

    const START: u64 = 70_000;

    /// Consecutive appends with these lengths, and all their bytes.
    fn appends(shapes: &[(usize, bool)]) -> (Vec<Append>, Vec<u8>) {
        let (mut appends, mut all) = (Vec::new(), Vec::new());
        for (&(len, owns_data), token) in shapes.iter().zip(1..) {
            let data: Bytes = (all.len()..all.len() + len)
                .map(|at| (at % 251) as u8)
                .collect();
            let position = START + all.len() as u64;
            all.extend_from_slice(&data);
            appends.push(Append {
                position,
                data,
                owns_data,
                token,
                admission: Admission::unbounded(),
            });
        }
        (appends, all)
    }

    proptest! {
        #[test]
        fn reads_and_slices_have_the_bytes_of_the_appends(
            shapes in prop::collection::vec((1_usize..3000, any::<bool>()), 1..30),
            skipped in any::<prop::sample::Index>(),
            cut in any::<prop::sample::Index>(),
            reads in prop::collection::vec((0_usize..50_000, 0_usize..20_000), 20),
        ) {
            let (appends, all) = appends(&shapes);
            let skipped = skipped.index(all.len());
            let (start, end) = (START + skipped as u64, START + all.len() as u64);
            let all = &all[skipped..];
            let cut = start + cut.index(all.len()) as u64;
            let mut deferred = DeferredWrites::default();
            deferred.extend(&appends, start..cut);
            deferred.extend(&appends, cut..end);
            prop_assert_eq!((deferred.start(), deferred.end()), (start, end));
            prop_assert_eq!(deferred.slices().collect::<Vec<_>>().concat(), all);
            for (from, len) in reads {
                let mut buffer = vec![0; len];
                let count = deferred.read(&mut buffer, start + from as u64);
                prop_assert_eq!(&buffer[..count], &all[from.min(all.len())..(from + len).min(all.len())]);
            }
        }
    }

    #[test]
    fn only_whole_appends_with_their_own_allocation_are_kept() {
        let (appends, all) = appends(&[(2000, true), (2000, true), (2000, false), (100, true)]);
        let mut deferred = DeferredWrites::default();
        deferred.extend(&appends, START + 1..START + all.len() as u64);
        let is_kept: Vec<_> = appends.iter().map(|it| !it.data.is_unique()).collect();
        assert_eq!(is_kept, [false, true, false, false]);
    }
}
