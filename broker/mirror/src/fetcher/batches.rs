//! What the headers of the source's batches say. Their contents are checked by the append.

use chronik_base::ids::Offset;
use chronik_base::record::batch::BatchHeader;

/// The whole batches at the front of a response's records, each with its position.
pub(super) fn headers(records: &[u8]) -> impl Iterator<Item = (usize, BatchHeader)> {
    let mut next = 0;
    std::iter::from_fn(move || {
        let (position, rest) = (next, &records[next..]);
        let header = BatchHeader::read(rest).ok()?;
        next += rest.get(..header.size())?.len();
        Some((position, header))
    })
}

/// Offsets whose records compaction has removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Gap {
    /// The bytes before the batch that has the gap, or follows it.
    pub(super) position: usize,
    /// The largest timestamp of that batch.
    pub(super) timestamp_ms: i64,
}

/// The first gap in records that continue a log at `end`.
pub(super) fn first_gap(records: &[u8], end: Offset) -> Option<Gap> {
    let mut next = end.get();
    let mut new = headers(records).filter(|(_, header)| header.last_offset() >= end.get());
    new.find_map(|(position, header)| {
        let has_gap = header.base_offset > next || header.has_gaps();
        next = header.last_offset().saturating_add(1);
        has_gap.then_some(Gap {
            position,
            timestamp_ms: header.max_timestamp,
        })
    })
}

/// What a batch of the source says about a local batch with records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BatchMatch {
    Same,
    /// Compaction or retention has removed what could be compared.
    Unknown,
    Different,
}

/// Compares a local batch with the first one that the source returns for its last offset.
/// `is_copy` is false if this cluster may have written the batch itself.
pub(super) fn compare(ours: &BatchHeader, theirs: &BatchHeader, is_copy: bool) -> BatchMatch {
    if theirs.count == 0 || theirs.base_offset > ours.last_offset() {
        return BatchMatch::Unknown;
    }
    // The append raises an epoch that is negative or falls (mirroring rule 2).
    let has_same_epoch = theirs.leader_epoch == ours.leader_epoch
        || is_copy && theirs.leader_epoch < ours.leader_epoch;
    let identity = |it: &BatchHeader| (it.base_offset, it.last_offset_delta, it.producer_id);
    let is_compacted = |it: &BatchHeader| it.has_gaps() || it.delete_horizon_ms().is_some();
    if !has_same_epoch || identity(ours) != identity(theirs) {
        BatchMatch::Different
    } else if ours.crc == theirs.crc {
        BatchMatch::Same
    } else if is_compacted(ours) || is_compacted(theirs) {
        BatchMatch::Unknown
    } else {
        BatchMatch::Different
    }
}

#[cfg(test)]
pub(super) mod tests {
    use chronik_base::record::batch::{HEADER_BYTES, LENGTH_OVERHEAD};

    use super::*;

    /// A batch that has a record at each offset from `base` to `end`.
    pub(in crate::fetcher) fn header(base: i64, end: i64, epoch: i32, crc: u32) -> BatchHeader {
        BatchHeader {
            base_offset: base,
            length: (HEADER_BYTES - LENGTH_OVERHEAD) as i32,
            leader_epoch: epoch,
            crc,
            attributes: 0,
            last_offset_delta: (end - base - 1) as i32,
            base_timestamp: base,
            max_timestamp: base,
            producer_id: -1,
            producer_epoch: -1,
            base_sequence: -1,
            count: (end - base) as i32,
        }
    }

    fn encode(headers: &[BatchHeader]) -> Vec<u8> {
        let batch = |header: &BatchHeader| {
            let mut bytes = vec![0; HEADER_BYTES];
            header.write(&mut bytes);
            bytes
        };
        headers.iter().flat_map(batch).collect()
    }

    #[test]
    fn mirror_rule_6_a_gap_is_found_between_batches_and_within_one() {
        let whole = |base, end| header(base, end, 0, 0);
        let thinned = BatchHeader {
            count: 4,
            ..whole(5, 10)
        };
        let gap = |headers: &[BatchHeader], end| {
            first_gap(&encode(headers), Offset::new(end)).map(|it| it.position / HEADER_BYTES)
        };
        assert_eq!(gap(&[whole(0, 5), whole(5, 10)], 2), None);
        assert_eq!(gap(&[whole(3, 5)], 2), Some(0));
        assert_eq!(gap(&[whole(0, 5), whole(6, 10)], 0), Some(1));
        assert_eq!(gap(&[whole(0, 5), thinned], 0), Some(1));
        assert_eq!(gap(&[thinned, whole(10, 11)], 10), None);
    }

    #[test]
    fn a_partial_batch_is_not_listed() {
        let mut records = encode(&[header(0, 5, 0, 0), header(5, 6, 0, 0)]);
        records[HEADER_BYTES + 8] = 0x7f;
        assert_eq!(headers(&records).count(), 1);
        assert_eq!(headers(&records[..HEADER_BYTES - 1]).count(), 0);
    }

    #[test]
    fn mirror_rule_7_only_compaction_and_a_raised_epoch_excuse_a_difference() {
        let ours = header(10, 20, 3, 1);
        let other = BatchHeader { crc: 2, ..ours };
        for (theirs, expected) in [
            (ours, BatchMatch::Same),
            (header(10, 20, -1, 1), BatchMatch::Same),
            (header(10, 20, 4, 1), BatchMatch::Different),
            (other, BatchMatch::Different),
            (header(15, 25, 3, 1), BatchMatch::Different),
            (BatchHeader { count: 3, ..other }, BatchMatch::Unknown),
            (
                BatchHeader {
                    count: 0,
                    ..header(0, 90, 2, 2)
                },
                BatchMatch::Unknown,
            ),
            (header(20, 30, 9, 2), BatchMatch::Unknown),
        ] {
            assert_eq!(compare(&ours, &theirs, true), expected, "{theirs:?}");
        }
        assert_eq!(
            compare(&ours, &header(10, 20, 2, 1), false),
            BatchMatch::Different
        );
    }
}
