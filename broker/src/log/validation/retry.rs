//! Whether a batch has the records of a stored one (mirroring rule 19).

use chronik_base::record::batch::HEADER_BYTES;
use chronik_base::record::compression::DecompressError;
use chronik_base::record::records::{Record, Records};

use super::{LARGE_BATCH, MAX_CONCURRENT_DECOMPRESSED_BYTES};
use crate::log::segment::scan::ScannedBatch;

/// Whether each record that is left of `stored` has the key, the value and the headers of the record
/// at its place in `sent`, which is valid. Neither may decompress to more than `limit`.
///
/// The codec and the timestamps don't count. The topic's settings may have changed them, and some
/// clients build a batch again for a retry.
pub(in crate::log) fn has_same_records(
    stored: &ScannedBatch<'_>,
    sent: &ScannedBatch<'_>,
    limit: usize,
) -> bool {
    if stored.bytes[HEADER_BYTES..] == sent.bytes[HEADER_BYTES..] {
        return true;
    }
    let concurrent_limit = limit.min(MAX_CONCURRENT_DECOMPRESSED_BYTES);
    let mut outcome = compare(stored, sent, concurrent_limit);
    if matches!(outcome, Err(DecompressError::TooLarge(_))) && limit > concurrent_limit {
        let _exclusive = LARGE_BATCH.lock();
        outcome = compare(stored, sent, limit);
    }
    // `sent` was decompressed within the limit, so an error shows that `stored` differs.
    matches!(outcome, Ok(true))
}

fn compare(
    stored: &ScannedBatch<'_>,
    sent: &ScannedBatch<'_>,
    limit: usize,
) -> Result<bool, DecompressError> {
    let (mut stored_buffer, mut sent_buffer) = (Vec::new(), Vec::new());
    let stored_payload = stored.payload(limit, &mut stored_buffer)?;
    let sent_payload = sent.payload(limit, &mut sent_buffer)?;
    // Validation numbers the records by their places, whatever offset deltas they were sent with.
    let mut sent = (0..).zip(Records::new(sent_payload, sent.header.count));
    let mut is_sent = |stored: Record<'_>| {
        let found = sent.find(|(place, _)| *place == stored.offset_delta);
        matches!(found, Some((_, Ok(sent))) if has_same_contents(&stored, &sent))
    };
    Ok(Records::new(stored_payload, stored.header.count).all(|it| it.is_ok_and(&mut is_sent)))
}

fn has_same_contents(one: &Record<'_>, other: &Record<'_>) -> bool {
    one.key == other.key && one.value == other.value && one.headers().eq(other.headers())
}
