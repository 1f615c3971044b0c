//! Downloads a remote log in order, with several requests at once and bounded memory.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::{Offset, TopicPartition};
use chronik_core::metadata::ObjectId;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};

use crate::format::Block;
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
    _memory: Reservation,
}

/// The blocks of `objects`, from the one with the offset `from` on.
pub(super) fn pieces(
    store: &Store,
    memory: &Arc<MemoryBudget>,
    partition: TopicPartition,
    mut objects: Vec<ObjectEntry>,
    from: Offset,
) -> BoxStream<'static, Result<Piece, ObjectError>> {
    objects.retain(|object| object.end > from);
    let piece_bytes = PIECE_BYTES.min(memory.total() / 16) as u64;
    let (index_store, store, memory) = (store.clone(), store.clone(), Arc::clone(memory));
    stream::iter(objects)
        .map(move |object| requests(index_store.clone(), partition, object, from, piece_bytes))
        .buffered(REQUESTS_AT_ONCE)
        .map_ok(|requests| stream::iter(requests).map(Ok))
        .try_flatten()
        // One after the other: if a later piece got memory first, it could keep an earlier one
        // waiting for ever.
        .and_then(move |request| reserve(Arc::clone(&memory), request))
        .map_ok(move |(request, memory)| download(store.clone(), partition, request, memory))
        .try_buffered(REQUESTS_AT_ONCE)
        .boxed()
}

/// Neighbouring blocks of an object; at least one.
struct Request {
    id: ObjectId,
    blocks: Vec<Block>,
    bytes: u64,
}

async fn requests(
    store: Store,
    partition: TopicPartition,
    object: ObjectEntry,
    from: Offset,
    piece_bytes: u64,
) -> Result<Vec<Request>, ObjectError> {
    let index = manifest::load_index(&store, partition, &object).await?;
    let mut requests: Vec<Request> = Vec::new();
    for block in index.blocks.into_iter().filter(|block| block.end > from) {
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
            }),
        }
    }
    Ok(requests)
}

async fn reserve(
    memory: Arc<MemoryBudget>,
    request: Request,
) -> Result<(Request, Reservation), ObjectError> {
    let reservation = memory.reserve(request.bytes as usize).await;
    Ok((request, reservation))
}

async fn download(
    store: Store,
    partition: TopicPartition,
    request: Request,
    memory: Reservation,
) -> Result<Piece, ObjectError> {
    Ok(Piece {
        batches: manifest::load_blocks(&store, partition, request.id, &request.blocks).await?,
        end: request.blocks[request.blocks.len() - 1].end,
        _memory: memory,
    })
}
