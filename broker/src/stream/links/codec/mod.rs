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

/// Appends a frame to `out`: prefix and header as one chunk, the payload as another, which is not
/// copied.
pub fn encode(frame: &Frame, out: &mut impl Extend<Bytes>) {
    let payload = match frame {
        Frame::Append(_, batch) => batch.bytes.clone(),
        Frame::ResumePoint(_, point) => {
            let prefix = point.remote_prefix.as_ref();
            prefix.map(|it| it.producers.clone()).unwrap_or_default()
        }
        _ => Bytes::new(),
    };
    let mut head = BytesMut::with_capacity(PREFIX + 128).writer();
    head.get_mut().put_bytes(0, PREFIX);
    wire::write_header(frame, &mut head);
    let mut head = head.into_inner();
    let header_len = head.len() - PREFIX;
    let body_len = header_len + payload.len();
    assert!(
        header_len <= MAX_HEADER_BYTES && body_len <= MAX_FRAME_BYTES,
        "every frame fits its limit"
    );
    head[..4].copy_from_slice(&(body_len as u32).to_le_bytes());
    head[4..8].copy_from_slice(&(header_len as u32).to_le_bytes());
    let crc = checksum(&head[..8], &head[PREFIX..], &payload);
    head[8..PREFIX].copy_from_slice(&crc.to_le_bytes());
    out.extend(
        [head.freeze()]
            .into_iter()
            .chain((!payload.is_empty()).then_some(payload)),
    );
}

fn checksum(lengths: &[u8], header: &[u8], payload: &[u8]) -> u32 {
    let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
    digest.update(lengths);
    digest.update(header);
    digest.update(payload);
    digest.finalize() as u32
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
    let mut lengths = buffer.split_to(PREFIX + body_len).freeze();
    let mut header = lengths.split_off(PREFIX);
    let payload = header.split_off(header_len);
    if checksum(&lengths[..8], &header, &payload) != crc {
        return Err(FrameError::Checksum);
    }
    wire::read_header(&header, payload).map(Some)
}

fn check_length(bytes: usize, limit: usize) -> Result<(), FrameError> {
    if bytes > limit {
        return Err(FrameError::TooLarge { bytes, limit });
    }
    Ok(())
}
