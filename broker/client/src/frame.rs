//! Kafka's framing of responses: a length, a header, and the header's tagged fields (KIP-482).

use bytes::{Buf, Bytes};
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
    let mut frame = vec![0; length];
    stream.read_exact(&mut frame).await?;
    Ok(frame.into())
}

/// Skips the tagged fields of a flexible header. Returns `None` if they are malformed.
pub(super) fn skip_tagged_fields(frame: &mut Bytes) -> Option<()> {
    for _ in 0..unsigned_varint(frame)? {
        unsigned_varint(frame)?;
        let length = unsigned_varint(frame)? as usize;
        if frame.len() < length {
            return None;
        }
        frame.advance(length);
    }
    Some(())
}

fn unsigned_varint(frame: &mut Bytes) -> Option<u32> {
    let mut value = 0_u32;
    for shift in (0..32).step_by(7) {
        let byte = frame.try_get_u8().ok()?;
        value |= u32::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tagged_fields_of_a_header_are_skipped_whatever_their_size() {
        let mut none = Bytes::from_static(&[0, 7]);
        assert_eq!(skip_tagged_fields(&mut none), Some(()));
        assert_eq!(&none[..], &[7]);
        let mut two = Bytes::from_static(&[2, 0, 1, 9, 5, 2, 9, 9, 7]);
        assert_eq!(skip_tagged_fields(&mut two), Some(()));
        assert_eq!(&two[..], &[7]);
    }

    #[test]
    fn malformed_tagged_fields_are_an_error_not_a_panic() {
        for bytes in [
            &[][..],
            &[1],
            &[1, 0],
            &[1, 0, 5, 1],
            &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
        ] {
            assert_eq!(
                skip_tagged_fields(&mut Bytes::from_static(bytes)),
                None,
                "{bytes:?}"
            );
        }
    }
}
