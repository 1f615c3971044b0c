//! Record batches, and the few fields of the coordinators' records that the checker needs. These are
//! read by Kafka's formats and not with the coordinators' code, which is under test.

use std::collections::BTreeSet;

use bytes::{Buf as _, Bytes};
use chronik_base::ids::Offset;
use chronik_base::record::batch::{BatchHeader, HEADER_BYTES};
use chronik_base::record::records::Records;
use chronik_base::record::{EndTransactionMarker, TransactionResult};
use chronik_core::log::{FetchIsolation, LogReadRequest, ReadError};
use chronik_core::stream::Partition;

use super::checker::{ProducerIdAndEpoch, WriteId};

/// A group, and the index of a partition for which it has an offset.
pub(super) type OffsetKey = (String, i32);

pub(in crate::sim) struct Batch {
    pub(super) header: BatchHeader,
    pub(super) marker: Option<TransactionResult>,
    /// Empty if the batch is a marker.
    pub(super) records: Vec<Record>,
}

#[derive(Clone)]
pub(in crate::sim) struct Record {
    pub(in crate::sim) offset: i64,
    pub(in crate::sim) key: Bytes,
    /// Empty for a tombstone.
    pub(in crate::sim) value: Bytes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TransactionState {
    Ongoing,
    Prepare(TransactionResult),
    /// Empty or complete.
    Idle,
}

/// The start offset in a record of `__share_group_state`; −1 if it has none.
pub(super) struct StoredStartOffset {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) is_snapshot: bool,
}

impl Record {
    /// Reads a record of `__share_group_state`. `None` for a tombstone.
    pub(super) fn share_start_offset(&self) -> Option<StoredStartOffset> {
        let is_snapshot = (&self.key[..]).get_i16() == 0;
        // The version, and the epochs of the snapshot, maybe of the state, and of the leader.
        let mut value = self.value.get(if is_snapshot { 14 } else { 10 }..)?;
        Some(StoredStartOffset {
            partition: i32::from_be_bytes(*self.key.last_chunk()?),
            offset: value.get_i64(),
            is_snapshot,
        })
    }

    /// Reads a record of a producer.
    pub(super) fn write(&self) -> WriteId {
        (&self.value[..]).get_i64()
    }

    /// Reads a record of `__consumer_offsets`. `None` if it does not commit an offset.
    pub(super) fn offset_commit(&self) -> Option<(OffsetKey, WriteId)> {
        let (mut key, mut value) = (&self.key[..], self.value.get(2..)?);
        if key.get_i16() > 1 {
            return None;
        }
        let (group, _topic) = (string(&mut key), string(&mut key));
        Some(((group, key.get_i32()), value.get_i64()))
    }

    /// Reads a record of `__transaction_state`. `None` for a tombstone.
    pub(super) fn transaction_state(&self) -> Option<(ProducerIdAndEpoch, TransactionState)> {
        let mut value = self.value.get(2..)?;
        let producer = (value.get_i64(), value.get_i16());
        let _timeout_ms = value.get_i32();
        let state = match value.get_i8() {
            1 => TransactionState::Ongoing,
            2 => TransactionState::Prepare(TransactionResult::Commit),
            3 => TransactionState::Prepare(TransactionResult::Abort),
            _ => TransactionState::Idle,
        };
        Some((producer, state))
    }
}

fn string(input: &mut &[u8]) -> String {
    let length = input.get_u16().into();
    String::from_utf8_lossy(&input.copy_to_bytes(length)).into_owned()
}

/// Parses complete batches without compression.
pub(in crate::sim) fn parse_batches(mut bytes: &[u8]) -> Vec<Batch> {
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
pub(in crate::sim) fn without_aborted(
    batches: &[Batch],
    mut aborted: Vec<(i64, i64)>,
) -> Vec<&Record> {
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
