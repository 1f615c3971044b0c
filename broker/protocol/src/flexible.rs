//! The unsigned varints and tagged fields of flexible versions (KIP-482), for all code that encodes
//! by hand. A reader returns `None` for malformed bytes.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

#[inline]
pub fn put_uvarint(to: &mut BytesMut, mut value: u32) {
    while value >= 0x80 {
        to.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    to.put_u8(value as u8);
}

/// Reads a varint of at most five bytes.
pub fn read_uvarint(from: &mut Bytes) -> Option<u32> {
    let mut value = 0;
    for shift in (0..32).step_by(7) {
        let byte = from.try_get_u8().ok()?;
        value |= u32::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

/// Writes the number of fields, then each tag with its value. The tags must be in ascending order.
pub fn put_tagged_fields(to: &mut BytesMut, fields: &[(u32, Bytes)]) {
    put_uvarint(to, fields.len() as u32);
    for (tag, value) in fields {
        put_uvarint(to, *tag);
        put_uvarint(to, value.len() as u32);
        to.put_slice(value);
    }
}

/// Reads the tag and the value of one field.
pub fn read_tagged_field(from: &mut Bytes) -> Option<(u32, Bytes)> {
    let (tag, length) = (read_uvarint(from)?, read_uvarint(from)? as usize);
    (length <= from.len()).then(|| (tag, from.split_to(length)))
}

/// Skips the number of fields and the fields.
pub fn skip_tagged_fields(from: &mut Bytes) -> Option<()> {
    for _ in 0..read_uvarint(from)? {
        read_tagged_field(from)?;
    }
    Some(())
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
