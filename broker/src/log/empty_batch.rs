//! Batches without records, like those that compaction leaves (KIP-98). Followers and mirrors fill the
//! gaps between the batches that they copy with them.

use std::ops::Range;

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::record::batch::{BatchHeader, HEADER_BYTES, LENGTH_OVERHEAD, sequence_after};

/// The most offsets of one empty batch.
const MAX_SPAN: u64 = i32::MAX as u64;
/// The most offsets of one gap. This is enough for a hundred days of a million records a second, all
/// of them removed by compaction.
pub(super) const MAX_GAP: u64 = MAX_SPAN << 12;

/// Returns the part of an empty batch from the offset `from` on. `None` if the batch has records,
/// or if `from` is not within it.
///
/// The leader calls this before it sends a batch to a follower whose log ends within it. Needed because an
/// empty batch may span more offsets in one log than in another, where
/// compaction has kept a record among them.
pub fn trim_empty_batch(batch: &[u8], from: Offset) -> Option<Bytes> {
    let mut header = BatchHeader::read_stored(batch).ok()?;
    if header.count != 0 || from <= header.base() || from >= header.end() {
        return None;
    }
    let skipped = i32::try_from(from.since(header.base()))
        .expect("less than the batch's span, because the offset is within it");
    header.base_offset = from.get();
    header.last_offset_delta -= skipped;
    if header.base_sequence >= 0 {
        header.base_sequence = sequence_after(header.base_sequence, skipped);
    }
    let mut bytes = batch.to_vec();
    header.write(&mut bytes);
    Some(bytes.into())
}

/// The batches that fill a gap of at most [`MAX_GAP`] offsets.
pub(super) fn empty_batches(
    gap: Range<Offset>,
    epoch: LeaderEpoch,
    timestamp: i64,
) -> impl Iterator<Item = (BatchHeader, Bytes)> {
    let bases = (gap.start.get()..gap.end.get()).step_by(MAX_SPAN as usize);
    bases
        .map(Offset::new)
        .map(move |base| empty_batch(base, gap.end.since(base).min(MAX_SPAN), epoch, timestamp))
}

pub(super) fn empty_batch(
    base: Offset,
    span: u64,
    epoch: LeaderEpoch,
    timestamp: i64,
) -> (BatchHeader, Bytes) {
    let header = BatchHeader {
        base_offset: base.get(),
        length: (HEADER_BYTES - LENGTH_OVERHEAD) as i32,
        leader_epoch: epoch.get(),
        crc: 0,
        attributes: 0,
        last_offset_delta: (span - 1) as i32,
        base_timestamp: timestamp,
        max_timestamp: timestamp,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        count: 0,
    };
    let mut bytes = vec![0; HEADER_BYTES];
    header.write(&mut bytes);
    let header = BatchHeader::read(&bytes).expect("a whole header because it was just written");
    (header, bytes.into())
}
