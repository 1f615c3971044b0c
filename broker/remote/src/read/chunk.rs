//! Downloaded blocks, and the batches that reads take out of them.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::Offset;
use chronik_base::record::batch::BatchHeader;
use chronik_core::log::ReadBatches;
use tokio::sync::Notify;

use super::RemoteReadRequest;
use super::memory::Lease;
use crate::format::{AbortedTransaction, Block, FormatError};

/// Neighbouring blocks of one object. It has all that a read needs, so a read that finds it in the
/// cache needs no manifest and no index.
#[derive(Debug)]
pub(super) struct Chunk {
    /// Whole batches.
    bytes: Bytes,
    blocks: Vec<Block>,
    /// The end of the last batch.
    end: Offset,
    /// Those that overlap the blocks, in the order of their markers.
    aborted: Vec<AbortedTransaction>,
    _memory: Lease,
}

impl Chunk {
    /// `bytes` have passed the checksums of `blocks`. Fails unless each block has whole batches, so
    /// that reads can rely on that.
    pub(super) fn new(
        bytes: Bytes,
        blocks: Vec<Block>,
        aborted: Vec<AbortedTransaction>,
        memory: Lease,
    ) -> Result<Self, FormatError> {
        let (mut rest, mut end) = (&bytes[..], Offset::FIRST);
        for block in &blocks {
            let invalid = || {
                let position = block.extent.position;
                FormatError::new(format!("the block at byte {position} has an invalid batch"))
            };
            let split = rest.split_at_checked(block.extent.len as usize);
            let (mut batches, after) = split.ok_or_else(invalid)?;
            while !batches.is_empty() {
                let header = BatchHeader::read(batches).map_err(|_| invalid())?;
                if !(end.get().max(header.base_offset)..block.end.get())
                    .contains(&header.last_offset())
                {
                    return Err(invalid());
                }
                batches = batches.get(header.size()..).ok_or_else(invalid)?;
                end = header.end();
            }
            rest = after;
        }
        Ok(Self {
            bytes,
            blocks,
            end,
            aborted,
            _memory: memory,
        })
    }

    /// The batches from the one with this offset on, each with its place in `bytes`.
    fn batches_from(&self, from: Offset) -> impl Iterator<Item = (BatchHeader, Range<usize>)> {
        let before = self.blocks.iter().take_while(|block| block.end <= from);
        let mut at: usize = before.map(|block| block.extent.len as usize).sum();
        let all = std::iter::from_fn(move || {
            let rest = self.bytes.get(at..).filter(|rest| !rest.is_empty())?;
            let header = BatchHeader::read(rest).expect("`new` has checked the batches");
            let place = at..at + header.size();
            at = place.end;
            Some((header, place))
        });
        all.skip_while(move |(header, _)| header.last_offset() < from.get())
    }
}

/// Keeps a chunk in memory while responses refer to it. All of them share one pin.
#[derive(Debug)]
pub(super) struct ChunkPin {
    pub(super) chunk: Arc<Chunk>,
    /// Counts the chunk as pinned.
    pub(super) _pinned: Lease,
    /// Is dropped last, when the chunk can be evicted.
    pub(super) _on_return: NotifyOnDrop,
}

#[derive(Debug)]
pub(super) struct NotifyOnDrop(pub(super) Arc<Notify>);

impl Drop for NotifyOnDrop {
    fn drop(&mut self) {
        self.0.notify_one();
    }
}

struct PinnedBytes(Arc<ChunkPin>);

impl AsRef<[u8]> for PinnedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.0.chunk.bytes
    }
}

/// A chunk that was found in the cache. It is not evicted until the hit is released.
#[derive(Debug)]
pub(super) struct CacheHit {
    pub(super) slot: u64,
    pub(super) chunk: Arc<Chunk>,
    /// Batches that begin here or later belong to another slot, or to the local log.
    pub(super) end: Offset,
    /// `None` if too much is pinned already. Reads copy their batches then.
    pub(super) pin: Option<Arc<ChunkPin>>,
}

impl CacheHit {
    /// Whether nothing is left for a reader that has come this far.
    pub(super) fn is_consumed_at(&self, offset: Offset) -> bool {
        offset >= self.end.min(self.chunk.end)
    }

    /// The batches from the one with this offset on.
    pub(super) fn batches_from(&self, from: Offset) -> impl Iterator<Item = (BatchHeader, &[u8])> {
        self.places_from(from)
            .map(|(header, place)| (header, &self.chunk.bytes[place]))
    }

    fn places_from(&self, from: Offset) -> impl Iterator<Item = (BatchHeader, Range<usize>)> {
        let batches = self.chunk.batches_from(from);
        batches.take_while(|(header, _)| header.base_offset < self.end.get())
    }

    /// Takes the batches that the request allows. Returns `None` if there is none at or after `from`.
    pub(super) fn read(&self, from: Offset, request: &RemoteReadRequest) -> Option<ReadBatches> {
        let mut batches = self.places_from(from).peekable();
        let start = batches.peek()?.1.start;
        let allowed = batches.take_while(|(header, place)| {
            let fits = place.end - start <= request.max_bytes;
            header.end() <= request.upto && (fits || (request.at_least_one && place.start == start))
        });
        let Some((last, place)) = allowed.last() else {
            return Some(ReadBatches::default());
        };
        let taken = start..place.end;
        let data = match &self.pin {
            Some(pin) => Bytes::from_owner(PinnedBytes(Arc::clone(pin))).slice(taken),
            None => Bytes::copy_from_slice(&self.chunk.bytes[taken]),
        };
        let mut read = ReadBatches {
            data: vec![data],
            end: Some(last.end()),
            ..ReadBatches::default()
        };
        if request.read_committed {
            let aborted = self.chunk.aborted.iter();
            let overlapping = aborted.filter(|it| it.last >= from && it.first < last.end());
            read.aborted = overlapping.map(|it| (it.producer_id, it.first)).collect();
        }
        Some(read)
    }
}
