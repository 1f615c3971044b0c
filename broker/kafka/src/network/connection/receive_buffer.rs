//! Splits the bytes that a connection receives into frames, without copying them. A frame is an
//! `i32` size followed by that many bytes.
//!
//! Bytes are read into blocks. A frame is a slice of its block, and keeps the whole block in
//! memory. Blocks therefore start small, and only grow if much data arrives at once. An idle
//! connection has no block.

use bytes::{Buf, Bytes, BytesMut};

use crate::frame_size::{InvalidFrameSize, frame_len};

/// The length of the size field.
const SIZE_BYTES: usize = 4;
/// The length of the size and the API key. The memory for a frame depends on its API.
const SIZE_AND_KEY_BYTES: usize = SIZE_BYTES + 2;
/// The capacity of the first block.
const MIN_BLOCK_BYTES: usize = 4 << 10;
/// The largest capacity of a block, unless a single frame is longer.
const MAX_BLOCK_BYTES: usize = 128 << 10;
/// A frame of this size is left alone in its block, so that its records can be changed in place. The
/// next block is small, because the next frame is probably large too, and what has arrived of it is
/// copied to its own block.
const LARGE_FRAME_BYTES: usize = MAX_BLOCK_BYTES / 2;
/// A block with less free space than this is replaced.
const MIN_FREE_BYTES: usize = 512;

/// The next frame, which may not have arrived completely.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NextFrame {
    /// The length in bytes, without the size field.
    pub(super) len: usize,
    /// `None` if the frame is too short to have an API key.
    pub(super) api_key: Option<i16>,
    pub(super) complete: bool,
}

/// The bytes that a connection has received and not taken yet.
#[derive(Debug)]
pub(super) struct ReceiveBuffer {
    buffer: BytesMut,
    /// The capacity of the next block.
    block_bytes: usize,
    /// Whether a single read filled half of the current block. Larger blocks save reads then.
    had_large_read: bool,
}

impl Default for ReceiveBuffer {
    fn default() -> Self {
        Self::new()
    }
}

impl ReceiveBuffer {
    pub(super) fn new() -> Self {
        Self {
            buffer: BytesMut::new(),
            block_bytes: MIN_BLOCK_BYTES,
            had_large_read: false,
        }
    }

    /// The number of bytes that have not been taken.
    pub(super) fn len(&self) -> usize {
        self.buffer.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }

    /// Returns the next frame once its size and API key have arrived. Fails if the size is negative
    /// or above `max`.
    pub(super) fn next_frame(&self, max: usize) -> Result<Option<NextFrame>, InvalidFrameSize> {
        let Some((prefix, rest)) = self.buffer.split_first_chunk::<SIZE_BYTES>() else {
            return Ok(None);
        };
        let len = frame_len(i32::from_be_bytes(*prefix), max)?;
        let api_key = match rest.first_chunk::<2>() {
            _ if len < SIZE_AND_KEY_BYTES - SIZE_BYTES => None,
            Some(key) => Some(i16::from_be_bytes(*key)),
            None => return Ok(None),
        };
        Ok(Some(NextFrame {
            len,
            api_key,
            complete: rest.len() >= len,
        }))
    }

    /// Takes the next frame, without its size field.
    pub(super) fn take_frame(&mut self, frame: NextFrame) -> Bytes {
        assert!(frame.complete, "only a complete frame can be taken");
        self.buffer.advance(SIZE_BYTES);
        let bytes = self.buffer.split_to(frame.len).freeze();
        if frame.len >= LARGE_FRAME_BYTES && self.buffer.is_empty() {
            *self = Self::new();
        }
        bytes
    }

    /// Returns the buffer to read into. It has room for the rest of `frame`, or for a few bytes if
    /// `frame` is `None`.
    pub(super) fn writable(&mut self, frame: Option<NextFrame>) -> &mut BytesMut {
        let free = self.buffer.capacity() - self.buffer.len();
        let missing = frame.map_or(0, |frame| {
            (SIZE_BYTES + frame.len).saturating_sub(self.buffer.len())
        });
        if free < missing.max(MIN_FREE_BYTES) {
            if self.had_large_read && free < MIN_FREE_BYTES {
                self.block_bytes = (self.block_bytes * 2).min(MAX_BLOCK_BYTES);
            }
            let mut block =
                BytesMut::with_capacity(self.block_bytes.max(self.buffer.len() + missing));
            block.extend_from_slice(&self.buffer);
            self.buffer = block;
            self.had_large_read = false;
        }
        &mut self.buffer
    }

    /// Notes that `bytes` were read into the buffer.
    pub(super) fn note_read(&mut self, bytes: usize) {
        self.had_large_read |= bytes >= self.block_bytes / 2;
    }

    /// Frees the memory of an empty buffer.
    pub(super) fn release(&mut self) {
        if self.buffer.is_empty() {
            *self = Self::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MAX_LEN: usize = 1000;

    fn feed(
        buffer: &mut ReceiveBuffer,
        mut bytes: &[u8],
        out: &mut Vec<Bytes>,
    ) -> Result<(), InvalidFrameSize> {
        while !bytes.is_empty() {
            let frame = buffer.next_frame(MAX_LEN)?;
            let room = buffer.writable(frame);
            let n = bytes.len().min(room.capacity() - room.len());
            room.extend_from_slice(&bytes[..n]);
            buffer.note_read(n);
            bytes = &bytes[n..];
            while let Some(frame) = buffer.next_frame(MAX_LEN)?.filter(|frame| frame.complete) {
                out.push(buffer.take_frame(frame));
            }
        }
        Ok(())
    }

    proptest! {
        /// Any byte stream split at any points gives the same frames, and the same error at the
        /// same place.
        #[test]
        fn splitting_the_stream_anywhere_changes_nothing(
            lens in prop::collection::vec(0_usize..600, 0..20),
            junk in prop::collection::vec(any::<u8>(), 0..20),
            cuts in prop::collection::vec(1_usize..300, 1..100),
        ) {
            let mut stream = Vec::new();
            for (seed, len) in lens.iter().enumerate() {
                stream.extend_from_slice(&(*len as i32).to_be_bytes());
                stream.extend((0..*len).map(|at| (at + seed) as u8));
            }
            stream.extend_from_slice(&junk);

            let mut whole = Vec::new();
            let whole_outcome = feed(&mut ReceiveBuffer::new(), &stream, &mut whole);

            let (mut pieces, mut buffer, mut rest) = (Vec::new(), ReceiveBuffer::new(), &stream[..]);
            let mut outcome = Ok(());
            for cut in cuts.iter().cycle() {
                let (piece, later) = rest.split_at((*cut).min(rest.len()));
                outcome = feed(&mut buffer, piece, &mut pieces);
                rest = later;
                if outcome.is_err() || rest.is_empty() {
                    break;
                }
            }
            prop_assert_eq!(outcome.is_err(), whole_outcome.is_err());
            prop_assert_eq!(pieces, whole);
        }
    }

    #[test]
    fn impossible_sizes_are_refused_before_their_bytes_arrive() {
        for size in [-1, i32::MIN, MAX_LEN as i32 + 1, i32::MAX] {
            let mut buffer = ReceiveBuffer::new();
            let outcome = feed(&mut buffer, &size.to_be_bytes(), &mut Vec::new());
            assert_eq!(outcome, buffer.next_frame(MAX_LEN).map(|_| ()));
            assert_eq!(
                buffer.next_frame(MAX_LEN),
                Err(InvalidFrameSize { size, max: MAX_LEN })
            );
            assert!(buffer.buffer.capacity() <= MIN_BLOCK_BYTES);
        }
    }

    #[test]
    fn clients_of_other_protocols_are_recognized() {
        let error = |start: &[u8]| {
            let mut buffer = ReceiveBuffer::new();
            buffer.writable(None).extend_from_slice(start);
            let refused = buffer.next_frame(100 << 20);
            refused.expect_err("it is no request").to_string()
        };
        assert!(error(&[0x16, 3, 1, 2, 0, 1]).ends_with("use TLS, and this listener does not"));
        assert!(error(b"GET / HTTP/1.1").ends_with("use HTTP"));
        assert!(error(&[0xff; 4]).ends_with("bytes)"));
    }

    #[test]
    fn small_frames_share_a_block_and_a_long_one_gets_its_own() {
        let mut buffer = ReceiveBuffer::new();
        let mut out = Vec::new();
        let small = [&4_i32.to_be_bytes()[..], b"abcd"].concat();
        feed(&mut buffer, &small, &mut out).unwrap();
        feed(&mut buffer, &small, &mut out).unwrap();
        assert_eq!(
            out[1].as_ptr() as usize - out[0].as_ptr() as usize,
            8,
            "both are in one block"
        );

        let long = [&(1_i32 << 20).to_be_bytes()[..], &[0, 0]].concat();
        buffer.writable(None).extend_from_slice(&long);
        let frame = buffer.next_frame(2 << 20).unwrap();
        let room = buffer.writable(frame);
        assert!(
            room.capacity() - room.len() >= (1 << 20) - 2,
            "one read can receive the rest"
        );
    }

    #[test]
    fn blocks_grow_if_much_arrives_at_once_and_are_freed_when_empty() {
        let mut buffer = ReceiveBuffer::new();
        let frame = [&996_i32.to_be_bytes()[..], &[7; 996]].concat();
        feed(&mut buffer, &frame.repeat(1000), &mut Vec::new()).unwrap();
        assert_eq!(buffer.block_bytes, MAX_BLOCK_BYTES);
        buffer.release();
        assert_eq!(buffer.buffer.capacity(), 0);
    }

    #[test]
    fn blocks_stay_small_if_little_arrives_at_a_time() {
        let mut buffer = ReceiveBuffer::new();
        let frame = [&996_i32.to_be_bytes()[..], &[7; 996]].concat();
        for _ in 0..1000 {
            feed(&mut buffer, &frame, &mut Vec::new()).unwrap();
        }
        assert_eq!(buffer.block_bytes, MIN_BLOCK_BYTES);
    }
}
