//! Kafka's framing of responses: a length, then the header and the body.

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt};

/// The largest frame that is sent or accepted, in bytes.
pub(super) const MAX_FRAME_BYTES: usize = 128 << 20;

/// Reads one frame without its length.
pub(super) async fn read_frame(stream: &mut (impl AsyncRead + Unpin)) -> std::io::Result<Bytes> {
    let length = stream.read_i32().await?;
    let length = usize::try_from(length)
        .ok()
        .filter(|length| *length <= MAX_FRAME_BYTES)
        .ok_or_else(|| {
            std::io::Error::new(
                std::io::ErrorKind::InvalidData,
                format!("it sent a frame of {length} bytes; is this a Kafka port?"),
            )
        })?;
    // Not filled with zeros first, which would cost as much as copying the records.
    let mut frame = Vec::with_capacity(length);
    let mut rest = stream.take(length as u64);
    while frame.len() < length {
        if rest.read_buf(&mut frame).await? == 0 {
            return Err(std::io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(frame.into())
}
