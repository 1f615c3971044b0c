//! Checks the records of a Produce request before they reach the log. Each partition must have
//! exactly one batch, in a format that the request version supports.

use bytes::Bytes;
use chronik_protocol::ErrorCode;

/// The base offset and the length field, which the length does not count.
const LOG_OVERHEAD: usize = 12;
/// The length of all fields up to and including the magic byte.
const MAGIC_END: usize = 17;
/// The length of the header of a v2 batch.
const HEADER_BYTES: usize = 61;
/// The length of the shortest record of the older formats. Nothing shorter is valid in any format.
const MIN_LENGTH: i32 = 14;
/// First version that supports zstd (KIP-110).
const ZSTD_VERSION: i16 = 7;

/// The batch of a partition.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Batch {
    /// The batch without any bytes after it.
    pub(super) bytes: Bytes,
    pub(super) is_transactional: bool,
}

/// Returns the only batch in the records of a partition. Only its header is checked.
pub(super) fn single_batch(version: i16, records: Option<&Bytes>) -> Result<Batch, ErrorCode> {
    let records = records.ok_or(ErrorCode::InvalidRecord)?;
    let length = first_batch_len(records)?.ok_or(ErrorCode::InvalidRecord)?;
    if records[16] != 2 {
        return Err(ErrorCode::InvalidRecord);
    }
    if length < HEADER_BYTES {
        return Err(ErrorCode::CorruptMessage);
    }
    let attributes = i16::from_be_bytes([records[21], records[22]]);
    if attributes & 7 == 4 && version < ZSTD_VERSION {
        return Err(ErrorCode::UnsupportedCompressionType);
    }
    if first_batch_len(&records[length..])?.is_some() {
        return Err(ErrorCode::InvalidRecord);
    }
    Ok(Batch {
        bytes: records.slice(..length),
        is_transactional: attributes & 0x10 != 0,
    })
}

/// The length of the first batch, or `None` if it is incomplete.
fn first_batch_len(records: &[u8]) -> Result<Option<usize>, ErrorCode> {
    let Some(head) = records.get(..LOG_OVERHEAD) else {
        return Ok(None);
    };
    let length = i32::from_be_bytes([head[8], head[9], head[10], head[11]]);
    if length < MIN_LENGTH {
        return Err(ErrorCode::CorruptMessage);
    }
    let Some(head) = records.get(..MAGIC_END) else {
        return Ok(None);
    };
    if head[16] > 2 {
        return Err(ErrorCode::CorruptMessage);
    }
    let length = LOG_OVERHEAD + length as usize;
    Ok((length <= records.len()).then_some(length))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn batch(magic: u8, attributes: i16, length: usize) -> Vec<u8> {
        let mut batch = vec![0; length];
        batch[8..12].copy_from_slice(&((length - LOG_OVERHEAD) as i32).to_be_bytes());
        batch[16] = magic;
        batch[21..23].copy_from_slice(&attributes.to_be_bytes());
        batch
    }

    fn check(version: i16, records: &[u8]) -> Result<Batch, ErrorCode> {
        single_batch(version, Some(&Bytes::copy_from_slice(records)))
    }

    #[test]
    fn exactly_one_complete_batch_of_format_2_is_accepted() {
        let one = batch(2, 0, 70);
        assert_eq!(check(9, &one).map(|batch| batch.bytes.len()), Ok(70));
        assert_eq!(check(9, &[]), Err(ErrorCode::InvalidRecord));
        assert_eq!(single_batch(9, None), Err(ErrorCode::InvalidRecord));
        assert_eq!(
            check(9, &one[..69]),
            Err(ErrorCode::InvalidRecord),
            "incomplete"
        );
        assert_eq!(
            check(9, &[one.clone(), one.clone()].concat()),
            Err(ErrorCode::InvalidRecord),
            "two batches"
        );
        assert_eq!(
            check(9, &batch(1, 0, 70)),
            Err(ErrorCode::InvalidRecord),
            "an older format"
        );
        assert_eq!(
            check(9, &batch(3, 0, 70)),
            Err(ErrorCode::CorruptMessage),
            "an unknown format"
        );
        assert_eq!(
            check(9, &batch(2, 0, 60)),
            Err(ErrorCode::CorruptMessage),
            "shorter than its header"
        );
    }

    #[test]
    fn an_incomplete_batch_after_a_complete_one_is_ignored() {
        let one = batch(2, 0, 70);
        let records = [&one[..], &one[..30]].concat();
        assert_eq!(check(9, &records).map(|batch| batch.bytes.len()), Ok(70));
    }

    #[test]
    fn zstd_needs_version_7() {
        let zstd = batch(2, 4, 70);
        assert_eq!(check(6, &zstd), Err(ErrorCode::UnsupportedCompressionType));
        assert!(check(7, &zstd).is_ok());
    }

    #[test]
    fn transactional_batches_are_recognized() {
        assert!(check(9, &batch(2, 0x10, 70)).is_ok_and(|batch| batch.is_transactional));
        assert!(check(9, &batch(2, 0x20, 70)).is_ok_and(|batch| !batch.is_transactional));
    }

    proptest! {
        #[test]
        fn any_bytes_are_checked_without_a_panic(version in 3..=13_i16, records in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = check(version, &records);
        }
    }
}
