//! Encodes and decodes the record batches (magic 2, KIP-98) of Produce and Fetch requests.

use std::collections::BTreeSet;

use bytes::Bytes;
use chronik_base::ids::{ProducerEpoch, ProducerId};
use chronik_base::record::batch::{self, BatchHeader, HEADER_BYTES};
use chronik_base::record::compression::{DecompressError, decompress};
use chronik_base::record::records::{RecordFormatError, Records};
use chronik_base::record::{BatchBuilder, Compression, EndTransactionMarker, TransactionResult};

/// The largest decompressed size of a batch, in bytes. It protects against decompression bombs.
const MAX_DECOMPRESSED_BYTES: usize = 256 << 20;

/// The size of the largest record: the default of `socket.request.max.bytes`, which limits a request.
pub const MAX_RECORD_BYTES: usize = 100 << 20;

/// The name and the value of a header. Brokers do not check that the name is UTF-8.
pub type Header = (Bytes, Option<Bytes>);

/// A record to be produced.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProducerRecord {
    /// Determines the partition. Compaction keeps the last record of each key.
    pub key: Option<Bytes>,
    /// `None` is a tombstone.
    pub value: Option<Bytes>,
    pub headers: Vec<Header>,
    /// Milliseconds since the Unix epoch.
    pub timestamp_ms: i64,
}

impl ProducerRecord {
    /// The approximate size in a batch, in bytes.
    pub fn size(&self) -> usize {
        let headers: usize = self
            .headers
            .iter()
            .map(|(name, value)| name.len() + length(value.as_ref()) + 10)
            .sum();
        length(self.key.as_ref()) + length(self.value.as_ref()) + headers + 24
    }
}

fn length(bytes: Option<&Bytes>) -> usize {
    bytes.map_or(0, Bytes::len)
}

/// A record that was read from a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerRecord {
    pub offset: i64,
    /// Milliseconds since the Unix epoch.
    pub timestamp_ms: i64,
    pub key: Option<Bytes>,
    /// `None` is a tombstone.
    pub value: Option<Bytes>,
    pub headers: Vec<Header>,
}

/// The producer fields of an idempotent batch (KIP-98).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerPosition {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    /// The sequence number of the batch's first record.
    pub sequence: i32,
}

/// Why a batch can't be decoded.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    /// The header or the checksum is wrong.
    #[error(transparent)]
    Header(#[from] batch::BatchError),
    #[error("can't decompress the records: {0}")]
    Decompress(#[from] DecompressError),
    #[error(transparent)]
    Record(#[from] RecordFormatError),
}

impl DecodeError {
    /// Whether the data ends before the batch does.
    pub fn is_truncated(&self) -> bool {
        matches!(self, Self::Header(batch::BatchError::Truncated { .. }))
    }
}

/// Encodes records as one batch. There must be at least one record.
pub fn encode(
    records: &[ProducerRecord],
    compression: Compression,
    producer: Option<ProducerPosition>,
) -> Bytes {
    let mut batch = BatchBuilder::new(compression);
    if let Some(position) = producer {
        batch = batch.idempotent(position.id, position.epoch, position.sequence);
    }
    for record in records {
        let headers = record
            .headers
            .iter()
            .map(|(name, value)| (&name[..], value.as_deref()));
        batch.push(
            record.timestamp_ms,
            record.key.as_deref(),
            record.value.as_deref(),
            headers,
        );
    }
    batch.build()
}

/// The decoded batches of a Fetch response.
#[derive(Debug)]
pub struct DecodedBatches {
    /// The records, without transaction markers.
    pub records: Vec<ConsumerRecord>,
    /// The offset after the last decoded batch.
    pub next_offset: i64,
    /// The offset of the first batch that can't be decoded, and the reason. The batches after it
    /// are not decoded.
    pub error: Option<(i64, DecodeError)>,
    /// The leader epochs of the batches, each with its first offset from the position on.
    pub epochs: Vec<(i32, i64)>,
    /// Whether a batch is the end of an aborted transaction.
    pub has_abort_marker: bool,
}

/// Decodes batches, and returns their records from `position` on. Brokers may truncate the last
/// batch, which is then ignored. It is an error only if no batch precedes it.
///
/// `aborted` has the producer id and the first offset of the transactions to skip.
pub fn decode_batches(
    position: i64,
    mut data: Bytes,
    mut aborted: BTreeSet<(i64, i64)>,
) -> DecodedBatches {
    let mut decoded = DecodedBatches {
        records: Vec::new(),
        next_offset: position,
        error: None,
        epochs: Vec::new(),
        has_abort_marker: false,
    };
    loop {
        let (header, payload) = match next_batch(&mut data) {
            Ok(Some(batch)) => batch,
            Ok(None) => break,
            Err(why) if why.is_truncated() && decoded.next_offset > position => break,
            Err(why) => {
                decoded.error = Some((decoded.next_offset, why));
                break;
            }
        };
        let begun = (header.producer_id, i64::MIN)..=(header.producer_id, header.last_offset());
        if header.is_control() {
            aborted.extract_if(begun, |_| true).for_each(drop);
            decoded.has_abort_marker |= EndTransactionMarker::from_batch(&header, &payload)
                .is_some_and(|marker| marker.result == TransactionResult::Abort);
        } else if !header.is_transactional() || aborted.range(begun).next().is_none() {
            match decode(&header, &payload) {
                Ok(records) => {
                    let wanted = records.into_iter().filter(|it| it.offset >= position);
                    decoded.records.extend(wanted);
                }
                Err(why) => {
                    decoded.error = Some((header.base_offset, why));
                    break;
                }
            }
        }
        let next = header.last_offset().saturating_add(1);
        let epoch = header.leader_epoch;
        if next > position && decoded.epochs.last().is_none_or(|(last, _)| *last != epoch) {
            decoded
                .epochs
                .push((epoch, header.base_offset.max(position)));
        }
        decoded.next_offset = decoded.next_offset.max(next);
    }
    decoded
}

/// Removes the next batch from the front of `data` and checks its checksum. Returns the header and
/// the payload, which may be compressed. Returns `None` at the end of `data`.
pub fn next_batch(data: &mut Bytes) -> Result<Option<(BatchHeader, Bytes)>, DecodeError> {
    if data.is_empty() {
        return Ok(None);
    }
    let header = BatchHeader::read(data)?;
    if header.size() > data.len() {
        return Err(batch::BatchError::Truncated {
            needed: header.size(),
            available: data.len(),
        }
        .into());
    }
    header.check_crc(&data[..header.size()])?;
    let batch = data.split_to(header.size());
    Ok(Some((header, batch.slice(HEADER_BYTES..))))
}

/// Decodes the records of a batch. Their keys and values are slices of one buffer.
pub fn decode(header: &BatchHeader, payload: &Bytes) -> Result<Vec<ConsumerRecord>, DecodeError> {
    let body = match header.compression() {
        Compression::None => payload.clone(),
        codec => {
            let mut body = Vec::new();
            decompress(codec, payload, MAX_DECOMPRESSED_BYTES, &mut body)?;
            Bytes::from(body)
        }
    };
    let owned = |bytes: Option<&[u8]>| bytes.map(|bytes| body.slice_ref(bytes));
    Records::new(&body, header.count)
        .map(|record| {
            let record = record?;
            Ok(ConsumerRecord {
                offset: header
                    .base_offset
                    .saturating_add(i64::from(record.offset_delta)),
                timestamp_ms: header.record_timestamp(record.timestamp_delta),
                key: owned(record.key),
                value: owned(record.value),
                headers: record
                    .headers()
                    .map(|(key, value)| (body.slice_ref(key), owned(value)))
                    .collect(),
            })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const CODECS: [Compression; 5] = [
        Compression::None,
        Compression::Gzip,
        Compression::Snappy,
        Compression::Lz4,
        Compression::Zstd,
    ];

    fn bytes() -> impl Strategy<Value = Option<Bytes>> {
        proptest::option::of(proptest::collection::vec(any::<u8>(), 0..300).prop_map(Bytes::from))
    }

    fn records() -> impl Strategy<Value = Vec<ProducerRecord>> {
        let headers =
            proptest::collection::vec((bytes().prop_map(Option::unwrap_or_default), bytes()), 0..3);
        let record = (bytes(), bytes(), headers, 0..i64::from(u32::MAX)).prop_map(
            |(key, value, headers, timestamp_ms)| ProducerRecord {
                key,
                value,
                headers,
                timestamp_ms,
            },
        );
        proptest::collection::vec(record, 1..20)
    }

    proptest! {
        #[test]
        fn what_is_encoded_is_decoded(records in records(), codec in 0..5_usize, sequence in 0..1000_i32) {
            let producer = ProducerPosition { id: ProducerId::new(7), epoch: ProducerEpoch::new(1), sequence };
            let mut data = encode(&records, CODECS[codec], Some(producer));
            let (header, payload) = next_batch(&mut data).unwrap().unwrap();
            prop_assert_eq!((header.producer_id, header.producer_epoch, header.base_sequence), (7, 1, sequence));
            let decoded = decode(&header, &payload).unwrap();
            prop_assert_eq!(decoded.len(), records.len());
            for (index, (read, written)) in decoded.into_iter().zip(records).enumerate() {
                prop_assert_eq!(read.offset, index as i64);
                prop_assert_eq!((read.key, read.value, read.headers), (written.key, written.value, written.headers));
                prop_assert_eq!(read.timestamp_ms, written.timestamp_ms);
            }
            prop_assert!(next_batch(&mut data).unwrap().is_none());
        }
    }

    #[test]
    fn a_truncated_batch_and_a_corrupt_one_are_different_errors() {
        let whole = encode(&[ProducerRecord::default()], Compression::None, None);
        for length in 1..whole.len() {
            assert!(
                next_batch(&mut whole.slice(..length))
                    .unwrap_err()
                    .is_truncated(),
                "{length}"
            );
        }
        let mut corrupt = whole.to_vec();
        corrupt[HEADER_BYTES] ^= 1;
        assert!(!next_batch(&mut corrupt.into()).unwrap_err().is_truncated());
    }
}
