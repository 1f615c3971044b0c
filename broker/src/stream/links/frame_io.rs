//! Frames over a byte stream.
//!
//! One task drives a link in both directions with `select!`, which drops the futures that lose. So
//! `FrameReader::fill_buffer` and `FrameWriter::write` neither lose nor repeat bytes when dropped.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, Bytes, BytesMut};
use chronik_base::io::net::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};

use super::codec;
use super::error::LinkError;
use super::frame::Frame;

/// The buffer grows by this much at a time, however long a frame claims to be: memory is taken only
/// as bytes arrive.
const BUFFER_GROWTH: usize = 256 << 10;
/// The buffer grows when less than this is free.
const MIN_FREE_BUFFER: usize = 16 << 10;

/// Headers and small batches are encoded into blocks of this size.
const BLOCK_BYTES: usize = 64 << 10;

/// Splits a connection into frames received and frames sent.
pub(super) fn framed(stream: Box<dyn Stream>) -> (FrameReader, FrameWriter) {
    let (read, write) = tokio::io::split(stream);
    let reader = FrameReader {
        stream: read,
        buffer: BytesMut::new(),
        limit: codec::MAX_HANDSHAKE_FRAME_BYTES,
        received_bytes: 0,
    };
    (
        reader,
        FrameWriter {
            stream: write,
            unsent: ChunkQueue::default(),
            needs_flush: false,
            sent_bytes: 0,
        },
    )
}

pub(super) struct FrameReader {
    stream: ReadHalf<Box<dyn Stream>>,
    buffer: BytesMut,
    /// Bytes of the largest frame that is accepted.
    limit: usize,
    received_bytes: u64,
}

impl FrameReader {
    /// Called after the handshake, when the peer is known.
    pub(super) fn allow_large_frames(&mut self) {
        self.limit = codec::MAX_FRAME_BYTES;
    }

    /// Takes the next frame if all of it has been received.
    pub(super) fn next_buffered(&mut self) -> Result<Option<Frame>, LinkError> {
        Ok(codec::decode(&mut self.buffer, self.limit)?)
    }

    /// Waits for more bytes, which need not complete a frame.
    pub(super) async fn fill_buffer(&mut self) -> Result<(), LinkError> {
        if self.buffer.capacity() - self.buffer.len() < MIN_FREE_BUFFER {
            self.buffer.reserve(BUFFER_GROWTH);
        }
        match self.stream.read_buf(&mut self.buffer).await? {
            0 => Err(LinkError::Closed),
            bytes => {
                self.received_bytes += bytes as u64;
                Ok(())
            }
        }
    }

    /// Waits for the next frame.
    pub(super) async fn read_frame(&mut self) -> Result<Frame, LinkError> {
        loop {
            if let Some(frame) = self.next_buffered()? {
                return Ok(frame);
            }
            self.fill_buffer().await?;
        }
    }

    /// Bytes received since the last call.
    pub(super) fn take_received_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.received_bytes)
    }
}

pub(super) struct FrameWriter {
    stream: WriteHalf<Box<dyn Stream>>,
    unsent: ChunkQueue,
    /// TLS may still buffer bytes that were written.
    needs_flush: bool,
    sent_bytes: u64,
}

impl FrameWriter {
    /// Queues a frame.
    pub(super) fn push(&mut self, frame: &Frame) {
        self.unsent.push(frame);
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.unsent.remaining
    }

    /// Whether everything has been sent, so that `write` has nothing to do.
    pub(super) fn is_idle(&self) -> bool {
        !self.needs_flush && self.unsent.remaining == 0
    }

    /// Writes queued bytes, as many as the connection takes in one call.
    pub(super) async fn write(&mut self) -> Result<(), LinkError> {
        if self.unsent.remaining > 0 {
            self.needs_flush = true;
            let bytes = self.stream.write_buf(&mut self.unsent).await?;
            if bytes == 0 {
                return Err(LinkError::Closed);
            }
            self.sent_bytes += bytes as u64;
        }
        if self.unsent.remaining == 0 {
            self.stream.flush().await?;
            self.needs_flush = false;
        }
        Ok(())
    }

    /// Writes everything that is queued.
    pub(super) async fn write_all(&mut self) -> Result<(), LinkError> {
        while !self.is_idle() {
            self.write().await?;
        }
        Ok(())
    }

    /// Bytes sent since the last call.
    pub(super) fn take_sent_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.sent_bytes)
    }
}

/// Encoded frames, written with vectored writes so that large batches are not copied.
#[derive(Debug, Default)]
struct ChunkQueue {
    chunks: VecDeque<Bytes>,
    /// What follows the last chunk.
    tail: BytesMut,
    remaining: usize,
}

impl ChunkQueue {
    fn push(&mut self, frame: &Frame) {
        if self.tail.capacity() - self.tail.len() < 2 * codec::MAX_COPIED_BYTES {
            self.finish_tail();
            self.tail.reserve(BLOCK_BYTES);
        }
        let before = self.tail.len();
        let payload = codec::encode(frame, &mut self.tail);
        self.remaining += self.tail.len() - before;
        if let Some(payload) = payload {
            self.finish_tail();
            self.remaining += payload.len();
            self.chunks.push_back(payload);
        }
    }

    fn finish_tail(&mut self) {
        if !self.tail.is_empty() {
            self.chunks.push_back(self.tail.split().freeze());
        }
    }
}

impl Buf for ChunkQueue {
    fn remaining(&self) -> usize {
        self.remaining
    }

    fn chunk(&self) -> &[u8] {
        self.chunks.front().map_or(&self.tail, |chunk| chunk)
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let tail = (!self.tail.is_empty()).then_some(&self.tail[..]);
        let chunks = self.chunks.iter().map(Bytes::as_ref).chain(tail);
        let filled = slices.iter_mut().zip(chunks);
        filled
            .map(|(slice, chunk)| *slice = IoSlice::new(chunk))
            .count()
    }

    fn advance(&mut self, mut bytes: usize) {
        assert!(
            bytes <= self.remaining,
            "no more can be written than is queued"
        );
        self.remaining -= bytes;
        while let Some(front) = self.chunks.front_mut() {
            if bytes < front.len() {
                front.advance(bytes);
                return;
            }
            bytes -= front.len();
            self.chunks.pop_front();
        }
        self.tail.advance(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::links::testing::{batch, session};

    #[tokio::test]
    async fn frames_arrive_whole_over_a_stream_of_small_pieces() {
        let (near, far) = tokio::io::duplex(7);
        let (_, mut writer) = framed(Box::new(near));
        let (mut reader, _) = framed(Box::new(far));
        reader.allow_large_frames();
        let frames: Vec<_> = (0..20)
            .map(|n| Frame::Append(session(0, 1), batch(n, n + 1)))
            .collect();
        for frame in &frames {
            writer.push(frame);
        }
        let reading = async {
            let mut received = Vec::new();
            while received.len() < frames.len() {
                received.push(reader.read_frame().await.unwrap());
            }
            received
        };
        let (written, received) = tokio::join!(writer.write_all(), reading);
        written.unwrap();
        assert_eq!(received, frames);
        assert_eq!(writer.take_sent_bytes(), reader.take_received_bytes());
    }

    #[tokio::test]
    async fn a_closed_connection_is_an_error() {
        let (near, far) = tokio::io::duplex(7);
        drop(far);
        let (mut reader, _) = framed(Box::new(near));
        assert!(matches!(reader.fill_buffer().await, Err(LinkError::Closed)));
    }
}
