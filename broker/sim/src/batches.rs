//! Record batches, as the simulated clients and the checkers read them.

use std::collections::BTreeSet;

use bytes::Bytes;
use chronik_base::ids::Offset;
use chronik_base::record::batch::{BatchHeader, HEADER_BYTES};
use chronik_base::record::records::Records;
use chronik_base::record::{EndTransactionMarker, TransactionResult};
use chronik_core::log::{FetchIsolation, LogReadRequest, ReadError};
use chronik_core::stream::Partition;

pub(super) struct Batch {
    pub(super) header: BatchHeader,
    pub(super) marker: Option<TransactionResult>,
    /// Empty if the batch is a marker.
    pub(super) records: Vec<Record>,
}

#[derive(Clone)]
pub(super) struct Record {
    pub(super) offset: i64,
    pub(super) key: Bytes,
    /// Empty for a tombstone.
    pub(super) value: Bytes,
}

/// Parses complete batches without compression.
pub(super) fn parse_batches(mut bytes: &[u8]) -> Vec<Batch> {
    let mut batches = Vec::new();
    while !bytes.is_empty() {
        let header = BatchHeader::read_stored(bytes).expect("a node returns valid batches");
        let (mut marker, mut records) = (None, Vec::new());
        for record in Records::new(&bytes[HEADER_BYTES..header.size()], header.count) {
            let record = record.expect("a node returns valid records");
            if header.is_control() {
                marker = EndTransactionMarker::from_record(&record).map(|marker| marker.result);
            } else {
                records.push(Record {
                    offset: header.base_offset + i64::from(record.offset_delta),
                    key: Bytes::copy_from_slice(record.key.unwrap_or_default()),
                    value: Bytes::copy_from_slice(record.value.unwrap_or_default()),
                });
            }
        }
        bytes = &bytes[header.size()..];
        batches.push(Batch {
            header,
            marker,
            records,
        });
    }
    batches
}

/// The records that a consumer hands to its application. It skips the batches of a producer from the
/// first offset of an aborted transaction up to the next abort marker. `aborted` has the producer id
/// and the first offset of each.
pub(super) fn without_aborted(batches: &[Batch], mut aborted: Vec<(i64, i64)>) -> Vec<&Record> {
    let mut skipped_producers = BTreeSet::new();
    let mut records = Vec::new();
    for batch in batches {
        let begun = aborted.extract_if(.., |(_, first)| *first <= batch.header.last_offset());
        skipped_producers.extend(begun.map(|(producer, _)| producer));
        if batch.marker == Some(TransactionResult::Abort) {
            skipped_producers.remove(&batch.header.producer_id);
        } else if !skipped_producers.contains(&batch.header.producer_id) {
            records.extend(&batch.records);
        }
    }
    records
}

/// Reads the batches of a replica from `from` up to, but not including, `upto`.
pub(super) fn read_batches(
    replica: &Partition,
    mut from: Offset,
    upto: Offset,
) -> Result<Vec<Batch>, ReadError> {
    let mut batches = Vec::new();
    while from < upto {
        let read = replica.log().read(LogReadRequest {
            from,
            upto,
            max_bytes: 1 << 20,
            at_least_one: true,
            isolation: FetchIsolation::LogEnd,
            may_block: true,
            min_region_bytes: None,
        })?;
        batches.extend(read.data.iter().flat_map(|bytes| parse_batches(bytes)));
        from = read.end.unwrap_or(upto);
    }
    Ok(batches)
}

/// Reads the batches that a replica has on its disk above its high watermark.
pub(super) fn uncommitted_batches(replica: &Partition) -> Result<Vec<Batch>, ReadError> {
    let offsets = replica.offsets();
    read_batches(replica, offsets.high_watermark, offsets.flushed_end)
}
