//! Builds a batch of dead letters, with Kafka's headers. It has no I/O.

use std::iter::Peekable;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::PartitionIndex;
use chronik_base::record::batch::{BatchError, BatchHeader, HEADER_BYTES};
use chronik_base::record::compression::{DecompressError, decompress};
use chronik_base::record::records::{Record, RecordFormatError, Records};
use chronik_base::record::{BatchBuilder, Compression};
use chronik_coordinator::share_state::ArchiveCause;

use crate::share_partition::in_flight::ArchivingRecords;

/// Only a batch with one record is larger.
const TARGET_BYTES: usize = 1 << 20;
/// An upper bound of what the encoding adds to the key, the value and the headers of a dead letter.
const RECORD_OVERHEAD_BYTES: usize = 64;
/// A record up to this size may fit into its topic by being compressed.
const MAX_COMPRESSIBLE_BYTES: usize = 8 << 20;

/// Why the records in the log can't be copied.
#[derive(Debug, thiserror::Error)]
pub(in crate::share_partition) enum DamagedBatch {
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Compression(#[from] DecompressError),
    #[error(transparent)]
    Records(#[from] RecordFormatError),
}

/// What the log has from the first of the records on.
pub(super) struct Originals {
    /// Whole batches.
    pub(super) data: Vec<Bytes>,
    /// An offset below this that is not in `data` is no longer in the log.
    pub(super) end_offset: i64,
    pub(super) max_decompressed_bytes: usize,
}

impl Originals {
    /// For dead letters that have only headers, up to `end_offset`.
    pub(super) fn none(end_offset: i64) -> Self {
        Self {
            data: Vec::new(),
            end_offset,
            max_decompressed_bytes: 0,
        }
    }
}

/// What a batch is built of.
#[derive(Clone)]
pub(super) struct BatchPlan {
    pub(super) group: Arc<str>,
    pub(super) topic: Arc<str>,
    pub(super) partition: PartitionIndex,
    /// Ordered, and at least one.
    pub(super) records: Vec<ArchivingRecords>,
    pub(super) timestamp_ms: i64,
    /// At least 1.
    pub(super) max_records: usize,
    /// The limit of the dead-letter topic. A batch with one record may exceed it.
    pub(super) max_bytes: usize,
}

/// The dead letters for the first records of a plan.
pub(super) struct DeadLetterBatch {
    pub(super) bytes: Bytes,
    pub(super) count: usize,
    /// One past the last of these records.
    pub(super) end_offset: i64,
    /// The offsets of those that were not copied.
    pub(super) without_copy: Vec<i64>,
}

impl BatchPlan {
    /// The batch has at least the first record, which must be below the end of `originals`.
    pub(super) fn build(&self, originals: &Originals) -> Result<DeadLetterBatch, DamagedBatch> {
        let offsets = (self.records.iter())
            .flat_map(|it| (it.first_offset..=it.last_offset).map(move |offset| (offset, it)))
            .take_while(|(offset, _)| *offset < originals.end_offset)
            .take(self.max_records);
        let mut builder = Builder {
            plan: self,
            offsets: offsets.peekable(),
            is_full: false,
            batch: BatchBuilder::new(Compression::None),
            end_offset: 0,
            without_copy: Vec::new(),
        };
        for data in &originals.data {
            builder.copy_batches(data, originals.max_decompressed_bytes)?;
        }
        builder.add_without_copy(originals.end_offset);
        Ok(DeadLetterBatch {
            count: builder.batch.count(),
            bytes: builder.batch.build(),
            end_offset: builder.end_offset,
            without_copy: builder.without_copy,
        })
    }

    fn headers(&self, offset: i64, records: &ArchivingRecords) -> [(&'static str, String); 6] {
        let message = match records.cause {
            ArchiveCause::Rejected => "Offset rejected by client.",
            ArchiveCause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        };
        [
            ("__dlq.errors.topic", self.topic.to_string()),
            ("__dlq.errors.partition", self.partition.get().to_string()),
            ("__dlq.errors.offset", offset.to_string()),
            ("__dlq.errors.group", self.group.to_string()),
            (
                "__dlq.errors.delivery.count",
                records.delivery_count.to_string(),
            ),
            ("__dlq.errors.message", message.to_owned()),
        ]
    }
}

struct Builder<'a, I: Iterator> {
    plan: &'a BatchPlan,
    /// Those that are not in the batch yet.
    offsets: Peekable<I>,
    is_full: bool,
    batch: BatchBuilder,
    end_offset: i64,
    without_copy: Vec<i64>,
}

impl<'a, I: Iterator<Item = (i64, &'a ArchivingRecords)>> Builder<'a, I> {
    /// The next offset to add.
    fn next_offset(&mut self) -> Option<i64> {
        let (offset, _) = self.offsets.peek()?;
        (!self.is_full).then_some(*offset)
    }

    fn copy_batches(
        &mut self,
        mut data: &[u8],
        max_decompressed_bytes: usize,
    ) -> Result<(), DamagedBatch> {
        let mut decompressed = Vec::new();
        while !data.is_empty() && self.next_offset().is_some() {
            let header = BatchHeader::read_stored(data)?;
            let (batch, rest) = data.split_at(header.size());
            data = rest;
            self.add_without_copy(header.base_offset);
            if header.is_control()
                || self
                    .next_offset()
                    .is_none_or(|it| it > header.last_offset())
            {
                continue;
            }
            let (codec, mut payload) = (header.compression(), &batch[HEADER_BYTES..]);
            if codec != Compression::None {
                match decompress(codec, payload, max_decompressed_bytes, &mut decompressed) {
                    Err(DecompressError::TooLarge(_)) => continue,
                    result => result?,
                }
                payload = &decompressed;
            }
            for record in Records::new(payload, header.count) {
                let record = record?;
                let offset = header.base_offset + i64::from(record.offset_delta);
                self.add_without_copy(offset);
                if self.next_offset() == Some(offset) {
                    self.add(Some(&record), codec);
                }
            }
        }
        Ok(())
    }

    fn add_without_copy(&mut self, end_offset: i64) {
        while self.next_offset().is_some_and(|it| it < end_offset) {
            self.add(None, Compression::None);
        }
    }

    /// Adds the next offset, unless the batch is full. `codec` is that of the original.
    fn add(&mut self, original: Option<&Record<'_>>, codec: Compression) {
        let &(offset, records) = self.offsets.peek().expect("there is a next offset");
        let max_bytes = self.plan.max_bytes;
        let original =
            original.filter(|it| content_bytes(it) <= max_bytes.max(MAX_COMPRESSIBLE_BYTES));
        let headers = self.plan.headers(offset, records);
        let header_bytes = headers.iter().map(|(name, value)| name.len() + value.len());
        let bytes = self.batch.bytes()
            + RECORD_OVERHEAD_BYTES
            + header_bytes.sum::<usize>()
            + original.map_or(0, content_bytes);
        self.is_full = bytes > max_bytes.min(TARGET_BYTES);
        if self.is_full && self.batch.count() > 0 {
            return;
        }
        if bytes > max_bytes {
            // The original may have fitted into its topic only by being compressed.
            self.batch = BatchBuilder::new(codec);
        }
        self.batch.push(
            self.plan.timestamp_ms,
            original.and_then(|it| it.key),
            original.and_then(|it| it.value),
            (headers.iter()).map(|(name, value)| (name.as_bytes(), Some(value.as_bytes()))),
        );
        if original.is_none() {
            self.without_copy.push(offset);
        }
        self.end_offset = offset + 1;
        self.offsets.next();
    }
}

fn content_bytes(record: &Record<'_>) -> usize {
    record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use chronik_base::ids::{LeaderEpoch, Offset};
    use chronik_base::record::batch::set_offset_and_epoch;
    use proptest::prelude::*;

    use super::*;

    fn stored(base_offset: i64, codec: Compression, values: &[Vec<u8>]) -> Bytes {
        let batch = (values.iter()).fold(BatchBuilder::new(codec), |batch, value| {
            batch.record(1, Some(b"key"), Some(value))
        });
        let mut bytes = batch.build_vec();
        set_offset_and_epoch(&mut bytes, Offset::new(base_offset), LeaderEpoch::FIRST);
        bytes.into()
    }

    fn plan(offsets: &[i64], max_bytes: usize) -> BatchPlan {
        let records = offsets.iter().map(|&offset| ArchivingRecords {
            first_offset: offset,
            last_offset: offset,
            delivery_count: 1,
            cause: ArchiveCause::Rejected,
        });
        BatchPlan {
            group: "g".into(),
            topic: "t".into(),
            partition: PartitionIndex::new(0),
            records: records.collect(),
            timestamp_ms: 2,
            max_records: usize::MAX,
            max_bytes,
        }
    }

    fn originals(data: Vec<Bytes>, end_offset: i64) -> Originals {
        Originals {
            data,
            end_offset,
            max_decompressed_bytes: 10 << 20,
        }
    }

    /// The offset in the header of each dead letter, and its value.
    fn letters(batch: &DeadLetterBatch) -> Vec<(i64, Option<Vec<u8>>)> {
        let header = BatchHeader::read(&batch.bytes).expect("it is a batch");
        let (payload, mut plain) = (&batch.bytes[HEADER_BYTES..], Vec::new());
        decompress(header.compression(), payload, 1 << 30, &mut plain).expect("it is intact");
        let records = Records::new(&plain, header.count).map(|record| {
            let record = record.expect("it is intact");
            let offset = record.headers().nth(2).and_then(|(_, value)| value);
            let offset = String::from_utf8_lossy(offset.expect("it has the header")).parse();
            (offset.expect("it is a number"), record.value.map(Vec::from))
        });
        records.collect()
    }

    #[test]
    fn a_large_record_is_compressed_like_its_original_and_a_huge_one_is_not_copied() {
        for (size, is_copied) in [(2 << 20, true), (9 << 20, false), (11 << 20, false)] {
            let value = vec![7; size];
            let data = vec![stored(0, Compression::Zstd, std::slice::from_ref(&value))];
            let batch = plan(&[0], 1 << 20).build(&originals(data, 1));
            let batch = batch.expect("the log is intact");
            assert!(batch.bytes.len() <= 1 << 20);
            assert!(
                letters(&batch) == [(0, is_copied.then_some(value))],
                "{size}"
            );
            assert_eq!(batch.without_copy.is_empty(), is_copied);
        }
    }

    #[test]
    fn a_damaged_record_is_an_error_and_not_a_dead_letter_without_a_copy() {
        let mut bytes = stored(0, Compression::None, &[b"value".to_vec()]).to_vec();
        bytes[HEADER_BYTES + 10] ^= 1;
        let built = plan(&[0], 1 << 20).build(&originals(vec![bytes.into()], 1));
        assert!(matches!(built, Err(DamagedBatch::Batch(_))));
    }

    proptest! {
        #[test]
        fn each_record_gets_one_dead_letter_with_its_own_value_in_a_batch_that_fits(
            log in prop::collection::vec(
                (0..3_i64, any::<bool>(), prop::collection::vec(0..400_usize, 1..5)),
                0..8,
            ),
            offsets in prop::collection::btree_set(0..40_i64, 1..20),
            max_bytes in 800..4_000_usize,
        ) {
            let (mut data, mut values, mut end) = (Vec::new(), BTreeMap::new(), 0);
            for (gap, is_compressed, sizes) in log {
                let base = end + gap;
                let batch: Vec<_> = (base..).zip(sizes).map(|(it, size)| vec![it as u8; size]).collect();
                let codec = if is_compressed { Compression::Lz4 } else { Compression::None };
                data.push(stored(base, codec, &batch));
                end = base + batch.len() as i64;
                values.extend((base..).zip(batch));
            }
            let (originals, mut left) = (originals(data, 100), Vec::from_iter(offsets));
            while !left.is_empty() {
                let batch = plan(&left, max_bytes).build(&originals).expect("the log is intact");
                prop_assert!(batch.bytes.len() <= max_bytes);
                let done: Vec<_> = left.drain(..batch.count).collect();
                prop_assert_eq!(Some(&(batch.end_offset - 1)), done.last());
                let expected: Vec<_> = done.iter().map(|it| (*it, values.get(it).cloned())).collect();
                prop_assert_eq!(letters(&batch), expected);
                let missing: Vec<_> = done.into_iter().filter(|it| !values.contains_key(it)).collect();
                prop_assert_eq!(batch.without_copy, missing);
            }
        }
    }
}
