//! The body of a response: encoded fields, and slices of record data that are sent without a copy.

use bytes::{Buf as _, Bytes, BytesMut};
use chronik_base::io::disk::FileRegion;
use kafka_wire_core::{ApiVersion, EncodeError, KafkaEncode};
use smallvec::SmallVec;

use crate::response_memory::ResponseReservation;

/// Slices shorter than this are copied, which is cheaper than another entry in a vectored write.
const MIN_CHUNK_BYTES: usize = 512;

/// A piece of a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Chunk {
    Memory(Bytes),
    /// Records that are sent from their segment.
    File(FileRegion),
}

impl Chunk {
    pub fn len(&self) -> usize {
        match self {
            Self::Memory(bytes) => bytes.len(),
            Self::File(region) => region.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Removes the first `bytes` bytes.
    pub fn advance(&mut self, bytes: usize) {
        match self {
            Self::Memory(memory) => memory.advance(bytes),
            Self::File(region) => region.advance(bytes),
        }
    }

    /// Copies chunks into one buffer, for tests.
    pub fn concat(chunks: &[Self]) -> Vec<u8> {
        let read = |chunk: &Self| match chunk {
            Self::Memory(bytes) => bytes.clone(),
            Self::File(region) => region.read(usize::MAX).expect("a test's file is readable"),
        };
        chunks.iter().map(read).collect::<Vec<_>>().concat()
    }
}

/// The body of a response. The connection adds the size and the header.
#[derive(Debug, Default)]
pub struct ResponseBody {
    /// Finished pieces, in order. `tail` follows them.
    chunks: SmallVec<Chunk, 4>,
    /// The bytes in `chunks`.
    chunk_bytes: usize,
    /// Encoded fields after the last chunk.
    tail: BytesMut,
    /// The reservation for the record data in `chunks`.
    reservation: Option<ResponseReservation>,
}

impl ResponseBody {
    /// Creates an empty body with room for `capacity` bytes of encoded fields.
    pub fn with_capacity(capacity: usize) -> Self {
        Self {
            tail: BytesMut::with_capacity(capacity),
            ..Self::default()
        }
    }

    /// Encodes a generated message.
    pub fn encode(message: &impl KafkaEncode, version: i16) -> Result<Self, EncodeError> {
        let mut body = Self::default();
        message.encode_into(&mut body.tail, ApiVersion::new(version))?;
        Ok(body)
    }

    /// The buffer to append encoded fields to.
    pub fn fields(&mut self) -> &mut BytesMut {
        &mut self.tail
    }

    /// Appends record data without copying it, unless it is short.
    pub fn push_data(&mut self, data: Bytes) {
        self.push_chunk(Chunk::Memory(data));
    }

    /// Like [`Self::push_data`], for data that may be in a file.
    pub fn push_chunk(&mut self, data: Chunk) {
        if let Chunk::Memory(bytes) = &data
            && bytes.len() < MIN_CHUNK_BYTES
        {
            self.tail.extend_from_slice(bytes);
            return;
        }
        if !self.tail.is_empty() {
            let fields = self.tail.split().freeze();
            self.chunk_bytes += fields.len();
            self.chunks.push(Chunk::Memory(fields));
        }
        self.chunk_bytes += data.len();
        self.chunks.push(data);
    }

    /// The length in bytes.
    pub fn len(&self) -> usize {
        self.chunk_bytes + self.tail.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Keeps the reservation until the body is sent.
    pub fn set_reservation(&mut self, reservation: Option<ResponseReservation>) {
        self.reservation = reservation;
    }

    /// The chunks, the encoded fields after the last chunk, and the reservation for the record
    /// data.
    pub fn into_parts(self) -> (SmallVec<Chunk, 4>, BytesMut, Option<ResponseReservation>) {
        (self.chunks, self.tail, self.reservation)
    }

    /// Copies the body into one buffer, for tests.
    pub fn to_bytes(&self) -> Bytes {
        let mut whole = Chunk::concat(&self.chunks);
        whole.extend_from_slice(&self.tail);
        whole.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_slices_are_sent_without_a_copy_and_short_ones_are_copied() {
        let mut body = ResponseBody::with_capacity(16);
        body.fields().extend_from_slice(b"head");
        let records = Bytes::from(vec![7; MIN_CHUNK_BYTES]);
        body.push_data(records.clone());
        body.push_data(Bytes::from_static(b"short"));
        assert_eq!(body.len(), 4 + MIN_CHUNK_BYTES + 5);
        let whole = body.to_bytes();
        let (chunks, tail, _) = body.into_parts();
        assert!(matches!(&chunks[1], Chunk::Memory(sent) if sent.as_ptr() == records.as_ptr()));
        assert_eq!(&tail[..], b"short");
        assert_eq!(&whole[..4], b"head");
        assert_eq!(&whole[4 + MIN_CHUNK_BYTES..], b"short");
    }
}
