//! Frames as bytes.
//!
//! ```text
//! offset  bytes
//!      0      4  length of header and payload together
//!      4      4  length of the header
//!      8      4  CRC-32C of the two lengths, the header and the payload
//!     12         header: bincode with fixed-width little-endian integers, see `wire`
//!                payload: of an `Append`, the record batch as Kafka stores it; of a `ResumePoint`
//!                with a remote prefix, the producers as in a snapshot file; otherwise empty
//! ```

mod error;
mod wire;

#[cfg(test)]
mod tests;

use bytes::{BufMut, Bytes, BytesMut};
use chronik_base::record::batch::LENGTH_OVERHEAD;
use crc_fast::{CrcAlgorithm, Digest};
pub use error::FrameError;
use wire::MAX_HEADER_BYTES;

use super::frame::Frame;

/// Bytes before the header.
const PREFIX: usize = 12;
/// A frame has room for the largest batch that a batch's own length field can express, so every
/// batch in a log can be sent. `max.message.bytes` limits batches when they are appended.
pub const MAX_FRAME_BYTES: usize = LENGTH_OVERHEAD + i32::MAX as usize + MAX_HEADER_BYTES;
/// The limit until the handshake has shown who the peer is.
pub const MAX_HANDSHAKE_FRAME_BYTES: usize = 4 << 10;
/// Entries of one `Ack` or `Progress`. The sender splits longer lists into several frames.
pub(super) const MAX_ENTRIES: usize = 16_384;

/// A payload up to this size is copied behind its header. Then one write and one run of the CRC
/// cover more.
pub(super) const MAX_COPIED_BYTES: usize = 4 << 10;

/// Appends a frame to `out`. A large payload is not copied but returned, and must follow it.
#[must_use]
pub fn encode(frame: &Frame, out: &mut BytesMut) -> Option<Bytes> {
    let payload = match frame {
        Frame::Append(_, batch) => Some(&batch.bytes),
        Frame::ResumePoint(_, point) => point.remote_prefix.as_ref().map(|it| &it.producers),
        _ => None,
    };
    let start = out.len();
    out.put_bytes(0, PREFIX);
    wire::write_header(frame, &mut out.writer());
    let header_len = out.len() - start - PREFIX;
    let body_len = header_len + payload.map_or(0, Bytes::len);
    assert!(
        header_len <= MAX_HEADER_BYTES && body_len <= MAX_FRAME_BYTES,
        "every frame fits its limit"
    );
    let large = payload.filter(|payload| payload.len() > MAX_COPIED_BYTES);
    if let (Some(small), None) = (payload, large) {
        out.extend_from_slice(small);
    }
    let encoded = &mut out[start..];
    encoded[..4].copy_from_slice(&(body_len as u32).to_le_bytes());
    encoded[4..8].copy_from_slice(&(header_len as u32).to_le_bytes());
    let crc = checksum(encoded, large);
    encoded[8..PREFIX].copy_from_slice(&crc.to_le_bytes());
    large.cloned()
}

/// The checksum of a frame that ends with `rest`. Overwrites the field of the checksum: the lengths
/// take its place for a moment, so that all bytes are contiguous.
fn checksum(frame: &mut [u8], rest: Option<&Bytes>) -> u32 {
    frame.copy_within(..8, 4);
    let crc = match rest {
        None => crc_fast::crc32_iscsi(&frame[4..]),
        Some(rest) => {
            let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
            digest.update(&frame[4..]);
            digest.update(rest);
            digest.finalize() as u32
        }
    };
    frame.copy_within(8..PREFIX, 4);
    crc
}

/// Removes the first frame from `buffer`. Returns `None` while the frame is incomplete. The batch
/// of an `Append` is a slice of the buffer, not a copy.
///
/// After an error the content of the buffer is undefined.
pub fn decode(buffer: &mut BytesMut, limit: usize) -> Result<Option<Frame>, FrameError> {
    let Some(prefix) = buffer.first_chunk::<PREFIX>() else {
        return Ok(None);
    };
    let field = |at: usize| {
        u32::from_le_bytes([prefix[at], prefix[at + 1], prefix[at + 2], prefix[at + 3]])
    };
    let (body_len, header_len, crc) = (field(0) as usize, field(4) as usize, field(8));
    check_length(body_len, limit)?;
    check_length(header_len, body_len.min(MAX_HEADER_BYTES))?;
    if buffer.len() < PREFIX + body_len {
        return Ok(None);
    }
    if checksum(&mut buffer[..PREFIX + body_len], None) != crc {
        return Err(FrameError::Checksum);
    }
    let frame = buffer.split_to(PREFIX + body_len).freeze();
    let payload = frame.slice(PREFIX + header_len..);
    wire::read_header(&frame[PREFIX..][..header_len], payload).map(Some)
}

fn check_length(bytes: usize, limit: usize) -> Result<(), FrameError> {
    if bytes > limit {
        return Err(FrameError::TooLarge { bytes, limit });
    }
    Ok(())
}
