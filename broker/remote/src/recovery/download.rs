//! Downloads a remote log in order, with several requests at once and bounded memory.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::{Offset, TopicPartition};
use chronik_core::metadata::ObjectId;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};

use super::holes::aborted_across;
use crate::format::{Block, OpenTransaction};
use crate::manifest::{self, ObjectEntry, ObjectError};
use crate::memory::{MemoryBudget, Reservation};
use crate::store::Store;

/// The most that one request asks for, unless a block is larger.
const PIECE_BYTES: usize = 4 << 20;
/// The number of requests of one partition at once, both for indexes and for blocks.
const REQUESTS_AT_ONCE: usize = 8;

/// Neighbouring blocks of an object, with the right checksums.
pub(super) struct Piece {
    pub batches: Bytes,
    pub end: Offset,
    /// The transactions that are open at `end`, and abort later.
    pub aborted: Vec<OpenTransaction>,
    _memory: Reservation,
}

/// Blocks that could not be downloaded.
pub(super) struct FailedPiece {
    pub offsets: Range<Offset>,
    pub error: ObjectError,
}

/// The blocks of `objects`, from the one with the offset `from` on. With `one_by_one` each piece is one
/// block, so that a damaged one does not take its neighbours with it.
pub(super) fn pieces(
    store: &Store,
    memory: &Arc<MemoryBudget>,
    partition: TopicPartition,
    mut objects: Vec<ObjectEntry>,
    from: Offset,
    one_by_one: bool,
) -> BoxStream<'static, Result<Piece, FailedPiece>> {
    objects.retain(|object| object.end > from);
    let max_bytes = if one_by_one { 0 } else { PIECE_BYTES };
    let piece_bytes = max_bytes.min(memory.total() / 16) as u64;
    let (index_store, store, memory) = (store.clone(), store.clone(), Arc::clone(memory));
    stream::iter(objects)
        .map(move |object| requests(index_store.clone(), partition, object, from, piece_bytes))
        .buffered(REQUESTS_AT_ONCE)
        .flat_map(|requests| {
            stream::iter(match requests {
                Ok(requests) => requests.into_iter().map(Ok).collect(),
                Err(failed) => vec![Err(failed)],
            })
        })
        // One after the other: if a later piece got memory first, it could keep an earlier one
        // waiting for ever.
        .and_then(move |request| reserve(Arc::clone(&memory), request))
        // Not `try_buffered`, with which a failure would overtake the pieces before it.
        .map(move |reserved| download(store.clone(), partition, reserved))
        .buffered(REQUESTS_AT_ONCE)
        .boxed()
}

/// Neighbouring blocks of an object; at least one.
struct Request {
    id: ObjectId,
    blocks: Vec<Block>,
    bytes: u64,
    aborted: Vec<OpenTransaction>,
}

impl Request {
    fn offsets(&self) -> Range<Offset> {
        self.blocks[0].start..self.blocks[self.blocks.len() - 1].end
    }
}

async fn requests(
    store: Store,
    partition: TopicPartition,
    object: ObjectEntry,
    from: Offset,
    piece_bytes: u64,
) -> Result<Vec<Request>, FailedPiece> {
    let offsets = object.start.max(from)..object.end;
    let index = manifest::load_index(&store, partition, &object).await;
    let index = index.map_err(|error| FailedPiece { offsets, error })?;
    let mut requests: Vec<Request> = Vec::new();
    for block in index
        .blocks
        .iter()
        .copied()
        .filter(|block| block.end > from)
    {
        let bytes = u64::from(block.extent.len);
        match requests.last_mut() {
            Some(last) if last.bytes + bytes <= piece_bytes => {
                last.blocks.push(block);
                last.bytes += bytes;
            }
            _ => requests.push(Request {
                id: object.id,
                blocks: vec![block],
                bytes,
                aborted: Vec::new(),
            }),
        }
    }
    for request in &mut requests {
        request.aborted = aborted_across(&index, request.offsets().end);
    }
    Ok(requests)
}

async fn reserve(
    memory: Arc<MemoryBudget>,
    request: Request,
) -> Result<(Request, Reservation), FailedPiece> {
    let reservation = memory.reserve(request.bytes as usize).await;
    Ok((request, reservation))
}

async fn download(
    store: Store,
    partition: TopicPartition,
    reserved: Result<(Request, Reservation), FailedPiece>,
) -> Result<Piece, FailedPiece> {
    let (request, memory) = reserved?;
    let offsets = request.offsets();
    match manifest::load_blocks(&store, partition, request.id, &request.blocks).await {
        Ok(batches) => Ok(Piece {
            batches,
            end: offsets.end,
            aborted: request.aborted,
            _memory: memory,
        }),
        Err(error) => Err(FailedPiece { offsets, error }),
    }
}
