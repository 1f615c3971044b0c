//! Responses with a list that grows with the cluster. The entries are encoded one by one, because a
//! generated message takes ten times the memory of its encoding. A long list is built on another
//! thread, and within the memory for responses.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::{BufMut as _, Bytes, BytesMut};
use chronik_protocol::flexible::put_uvarint;
use chronik_protocol::response_memory::ResponseReservation;
use chronik_protocol::{EncodeError, EncodeResponse, ResponseBody};
use kafka_wire::KafkaResponse;
use kafka_wire_core::{ApiVersion, KafkaEncode};
use smallvec::SmallVec;

use crate::RequestContext;

/// Encoded entries are collected into chunks of this size.
const CHUNK_BYTES: usize = 32 << 10;
/// The memory that a chunk takes besides its bytes, in all the lists that it passes.
const CHUNK_OVERHEAD_BYTES: usize = 96;
/// Shared entries that are shorter are copied.
const MIN_SHARED_BYTES: usize = 512;

/// Runs `fill`, which adds the entries of a response to a list. Returns `None` if the connection has
/// ended meanwhile.
///
/// If there is no memory for a long list, `fill` only finds out its size. It runs again when that much
/// is free. So no response holds memory while it waits for more.
pub(crate) async fn build<T, F>(
    context: &RequestContext,
    is_long: bool,
    mut fill: F,
) -> Option<(T, EncodedList)>
where
    T: Send + 'static,
    F: Fn(&RequestContext, &mut EncodedList) -> T + Send + 'static,
{
    let new_list = || EncodedList::new(context.version, context.api.is_flexible(context.version));
    if !is_long {
        let mut list = new_list();
        return Some((fill(context, &mut list), list));
    }
    let memory = &context.broker.response_memory;
    let mut reservation = memory.reservation();
    while !context.session.has_ended.load(Ordering::Relaxed) {
        let list = EncodedList {
            reservation: Some(reservation),
            max_bytes: memory.max_reservation(),
            ..new_list()
        };
        // A task of its own, so that the permit is not held while the connection waits for its turn.
        let filled = tokio::spawn(fill_elsewhere(context.clone(), fill, list)).await;
        let (returned, rest, mut list) = match filled {
            Ok(filled) => filled?,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime shuts down.
            Err(_) => return None,
        };
        if let Some(reservation) = &mut list.reservation {
            reservation.release_unused();
            return Some((rest, list));
        }
        fill = returned;
        reservation = memory.reservation();
        reservation.wait_for_list(list.memory_bytes).await;
    }
    None
}

/// Runs `fill` on one of the threads for long responses, unless the connection ends before.
async fn fill_elsewhere<T, F>(
    context: RequestContext,
    fill: F,
    mut list: EncodedList,
) -> Option<(F, T, EncodedList)>
where
    T: Send + 'static,
    F: Fn(&RequestContext, &mut EncodedList) -> T + Send + 'static,
{
    let broker = Arc::clone(&context.broker);
    let permit = broker.offload.long_responses.acquire().await;
    let _permit = permit.expect("the semaphore is never closed");
    if context.session.has_ended.load(Ordering::Relaxed) {
        return None;
    }
    let job = move || {
        let rest = context
            .throttle
            .measure_offloaded(|| fill(&context, &mut list));
        list.finish_chunk();
        (fill, rest, list)
    };
    Some(broker.offload.cpu.run(job).await)
}

/// The encoded entries of a list.
pub(crate) struct EncodedList {
    version: ApiVersion,
    is_flexible: bool,
    count: usize,
    chunks: Vec<Bytes>,
    /// The entries after the last chunk.
    tail: BytesMut,
    /// The memory that the chunks take, or would take.
    memory_bytes: usize,
    max_bytes: usize,
    /// `None` if the list is short, and once it has run out of memory.
    reservation: Option<ResponseReservation>,
    /// Once set, chunks are only counted.
    is_out_of_memory: bool,
    /// The first error, which fails the response.
    error: Option<EncodeError>,
}

/// An encoded list that several entries of an [`EncodedList`] contain.
#[derive(Clone)]
pub(crate) struct SharedEntries {
    count: usize,
    len: usize,
    /// Empty if the list has run out of memory.
    bytes: Bytes,
}

impl EncodedList {
    pub(crate) fn new(version: i16, is_flexible: bool) -> Self {
        Self {
            version: ApiVersion::new(version),
            is_flexible,
            count: 0,
            chunks: Vec::new(),
            tail: BytesMut::new(),
            memory_bytes: 0,
            max_bytes: usize::MAX,
            reservation: None,
            is_out_of_memory: false,
            error: None,
        }
    }

    /// Whether the list takes all the memory that a response can get.
    pub(crate) fn is_full(&self) -> bool {
        self.memory_bytes >= self.max_bytes
    }

    pub(crate) fn push(&mut self, entry: &impl KafkaEncode) {
        self.count += 1;
        if let Err(error) = entry.encode_into(&mut self.tail, self.version) {
            self.error.get_or_insert(error);
        }
        if self.tail.len() >= CHUNK_BYTES {
            self.finish_chunk();
        }
    }

    pub(crate) fn share(&mut self, entries: &[impl KafkaEncode]) -> SharedEntries {
        let mut bytes = BytesMut::new();
        for entry in entries {
            if let Err(error) = entry.encode_into(&mut bytes, self.version) {
                self.error.get_or_insert(error);
            }
        }
        self.reserve(bytes.len());
        SharedEntries {
            count: entries.len(),
            len: bytes.len(),
            bytes: if self.is_out_of_memory {
                Bytes::new()
            } else {
                Bytes::copy_from_slice(&bytes)
            },
        }
    }

    /// Adds an entry whose last field is an empty list, with `inner` in the place of that list.
    pub(crate) fn push_with(&mut self, entry: &impl KafkaEncode, inner: &SharedEntries) {
        self.count += 1;
        if let Err(error) = entry.encode_into(&mut self.tail, self.version) {
            self.error.get_or_insert(error);
            return;
        }
        let tags = replace_empty_list(&mut self.tail, self.is_flexible, 0, inner.count);
        if inner.len < MIN_SHARED_BYTES {
            self.tail.put_slice(&inner.bytes);
            // Without memory the bytes are missing, and only count.
            self.tail.put_bytes(0, inner.len - inner.bytes.len());
        } else {
            self.finish_chunk();
            self.push_chunk(inner.bytes.clone(), 0);
        }
        self.tail.put_slice(&tags);
        if self.tail.len() >= CHUNK_BYTES {
            self.finish_chunk();
        }
    }

    fn finish_chunk(&mut self) {
        // A copy has no spare capacity.
        self.push_chunk(Bytes::copy_from_slice(&self.tail), self.tail.len());
        self.tail.clear();
    }

    fn push_chunk(&mut self, chunk: Bytes, own_bytes: usize) {
        self.reserve(own_bytes + CHUNK_OVERHEAD_BYTES);
        if !self.is_out_of_memory {
            self.chunks.push(chunk);
        }
    }

    fn reserve(&mut self, bytes: usize) {
        self.memory_bytes += bytes;
        if self.reservation.take_if(|it| !it.add_read(bytes)).is_some() {
            self.is_out_of_memory = true;
            self.chunks = Vec::new();
        }
    }
}

/// Takes the encoding of a structure that ends with an empty list, `fields_after` bytes of other fields,
/// and no tagged fields. Cuts it off after the length of the list, which becomes `count`. Returns what
/// has to follow the entries.
fn replace_empty_list(
    encoded: &mut BytesMut,
    is_flexible: bool,
    fields_after: usize,
    count: usize,
) -> SmallVec<u8, 8> {
    let (length_bytes, tag_bytes) = if is_flexible { (1, 1) } else { (4, 0) };
    let list_end = encoded.len() - tag_bytes - fields_after;
    let rest = SmallVec::from(&encoded[list_end..]);
    encoded.truncate(list_end - length_bytes);
    if is_flexible {
        put_uvarint(encoded, count as u32 + 1);
    } else {
        encoded.put_u32(count as u32);
    }
    rest
}

/// A generated response whose longest list can be encoded separately.
pub trait ListMessage: KafkaResponse {
    /// The length of the fields after the list, without tagged fields.
    fn bytes_after_list(version: i16) -> usize;
}

/// A response, and the entries of its list.
pub struct ListResponse<M> {
    /// Its list is empty.
    pub(crate) message: M,
    list: EncodedList,
}

impl<M: Default> ListResponse<M> {
    pub(crate) fn new(message: M, list: EncodedList) -> Self {
        Self { message, list }
    }

    /// Drops the list.
    pub(crate) fn into_message(self) -> M {
        self.message
    }

    /// The response to a client that has left.
    pub(crate) fn unread(context: &RequestContext) -> Self {
        let is_flexible = context.api.is_flexible(context.version);
        Self::new(M::default(), EncodedList::new(context.version, is_flexible))
    }

    /// The response as a client sees it.
    #[cfg(test)]
    pub(crate) fn decoded(self) -> M
    where
        M: ListMessage,
    {
        let version = self.list.version.value();
        crate::testing::decoded(&self.encode(version).expect("it is valid"), version)
    }
}

impl<M: ListMessage> EncodeResponse for ListResponse<M> {
    fn encode(self, version: i16) -> Result<ResponseBody, EncodeError> {
        let Self { message, list } = self;
        if let Some(error) = list.error {
            return Err(error);
        }
        let mut body = ResponseBody::encode(&message, version)?;
        let fields_after = M::bytes_after_list(version);
        let rest = replace_empty_list(body.fields(), list.is_flexible, fields_after, list.count);
        for chunk in list.chunks {
            body.push_data(chunk);
        }
        body.fields().put_slice(&list.tail);
        body.fields().put_slice(&rest);
        body.set_reservation(list.reservation);
        Ok(body)
    }
}
