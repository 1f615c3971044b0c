//! The responses that a connection has to send. Responses that are ready at the same time are sent
//! in one write.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::AsyncWrite;

use crate::protocol::ResponseBody;
use crate::protocol::response_memory::ResponseReservation;

/// The most slices in one vectored write.
const MAX_SLICES: usize = 64;
/// The buffer for small responses is kept up to this capacity.
const MAX_KEPT_CAPACITY: usize = 4 << 10;

/// Encoded responses that have not been sent.
#[derive(Debug, Default)]
pub(super) struct SendBuffer {
    /// Record data, and the encoded fields before it.
    chunks: VecDeque<Bytes>,
    chunk_bytes: usize,
    /// Encoded fields after the last chunk. Small responses are collected here.
    tail: BytesMut,
    /// The memory of the unsent responses. Each reservation is freed once the number of bytes
    /// beside it has been sent, counted from the reservation before it.
    reservations: VecDeque<(usize, ResponseReservation)>,
    /// The number of unsent bytes after the last response with a reservation.
    unreserved_bytes: usize,
    /// Whether the stream still holds bytes that were written to it, as TLS does when the socket is
    /// full.
    unflushed: bool,
}

impl SendBuffer {
    /// Appends a response: size, correlation id, an empty list of tagged fields if the header has
    /// version 1, and the body.
    pub(super) fn push_response(
        &mut self,
        correlation_id: i32,
        header_version: i16,
        body: ResponseBody,
    ) {
        let header = if header_version == 0 { 4 } else { 5 };
        let size = header + body.len();
        self.tail.reserve(4 + header);
        self.tail.put_i32(
            i32::try_from(size)
                .expect("the handler rejects responses that are too long for a frame"),
        );
        self.tail.put_i32(correlation_id);
        if header_version > 0 {
            self.tail.put_u8(0);
        }
        self.unreserved_bytes += 4 + size;
        let (chunks, tail, reservation) = body.into_parts();
        for chunk in chunks {
            self.finish_tail();
            self.push_chunk(chunk);
        }
        self.tail.extend_from_slice(&tail);
        if let Some(reservation) = reservation {
            self.reservations
                .push_back((std::mem::take(&mut self.unreserved_bytes), reservation));
        }
    }

    /// Whether other responses wait for the memory of these.
    pub(super) fn is_contended(&self) -> bool {
        self.reservations
            .front()
            .is_some_and(|(_, reservation)| reservation.is_contended())
    }

    /// Whether the responses have reserved memory.
    pub(super) fn has_reservation(&self) -> bool {
        !self.reservations.is_empty()
    }

    fn finish_tail(&mut self) {
        if !self.tail.is_empty() {
            let fields = self.tail.split().freeze();
            self.push_chunk(fields);
        }
    }

    fn push_chunk(&mut self, chunk: Bytes) {
        self.chunk_bytes += chunk.len();
        self.chunks.push_back(chunk);
    }

    /// The number of unsent bytes.
    pub(super) fn len(&self) -> usize {
        self.chunk_bytes + self.tail.len()
    }

    /// Whether everything has reached the socket.
    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0 && !self.unflushed
    }

    /// Writes until everything is sent or the socket accepts no more. Adds the number of bytes
    /// written to `sent` in both cases.
    pub(super) fn poll_send<W: AsyncWrite>(
        &mut self,
        mut stream: Pin<&mut W>,
        cx: &mut Context<'_>,
        sent: &mut usize,
    ) -> Poll<io::Result<()>> {
        while !self.chunks.is_empty() || !self.tail.is_empty() {
            let written = if self.chunks.is_empty() {
                stream.as_mut().poll_write(cx, &self.tail)
            } else {
                let mut slices = [IoSlice::new(&[]); MAX_SLICES];
                let mut count = 0;
                for (slice, chunk) in slices.iter_mut().zip(
                    self.chunks
                        .iter()
                        .map(Bytes::as_ref)
                        .chain([&self.tail[..]]),
                ) {
                    *slice = IoSlice::new(chunk);
                    count += 1;
                }
                stream.as_mut().poll_write_vectored(cx, &slices[..count])
            };
            match std::task::ready!(written)? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                n => {
                    *sent += n;
                    self.advance(n);
                }
            }
        }
        let flushed = stream.poll_flush(cx);
        self.unflushed = flushed.is_pending();
        flushed
    }

    fn advance(&mut self, written: usize) {
        self.free_reservations(written);
        self.drop_sent(written);
    }

    fn free_reservations(&mut self, mut written: usize) {
        while let Some((remaining, _)) = self.reservations.front_mut() {
            if written < *remaining {
                *remaining -= written;
                return;
            }
            written -= *remaining;
            self.reservations.pop_front();
        }
        self.unreserved_bytes -= written;
    }

    fn drop_sent(&mut self, mut written: usize) {
        while let Some(first) = self.chunks.front_mut() {
            if written < first.len() {
                first.advance(written);
                self.chunk_bytes -= written;
                return;
            }
            written -= first.len();
            self.chunk_bytes -= first.len();
            self.chunks.pop_front();
        }
        if written < self.tail.len() {
            self.tail.advance(written);
        } else {
            self.tail.clear();
            if self.tail.capacity() > MAX_KEPT_CAPACITY {
                self.tail = BytesMut::new();
            }
        }
    }

    /// Frees the memory of an empty buffer.
    pub(super) fn release(&mut self) {
        if self.is_empty() {
            *self = Self::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn partial_writes_resume_where_they_stopped() {
        let mut buffer = SendBuffer::default();
        let mut expected = Vec::new();
        for id in 0..50_i32 {
            let mut body = ResponseBody::default();
            body.fields().extend_from_slice(&id.to_be_bytes());
            if id % 3 == 0 {
                body.push_data(Bytes::from(vec![id as u8; 600]));
                body.fields().extend_from_slice(b"after");
            }
            let header = i16::from(id % 2 == 0);
            expected.extend_from_slice(&(4 + i32::from(header) + body.len() as i32).to_be_bytes());
            expected.extend_from_slice(&id.to_be_bytes());
            expected.extend(std::iter::repeat_n(0, header as usize));
            expected.extend_from_slice(&body.to_bytes());
            buffer.push_response(id, header, body);
        }
        assert_eq!(buffer.len(), expected.len());

        let (near, mut far) = tokio::io::duplex(97);
        let sender = async move {
            tokio::pin!(near);
            let mut sent = 0;
            poll_fn(|cx| buffer.poll_send(near.as_mut(), cx, &mut sent))
                .await
                .unwrap();
            assert!(buffer.is_empty());
            sent
        };
        let mut received = vec![0; expected.len()];
        let (sent, read) = tokio::join!(sender, far.read_exact(&mut received));
        read.unwrap();
        assert_eq!(sent, expected.len());
        assert_eq!(received, expected);
    }
}
