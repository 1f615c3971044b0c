//! Packs the writes of a shard into record batches, and reads the batches when the log is loaded.

use std::collections::VecDeque;

use bytes::Bytes;
use chronik_base::ids::{Offset, ProducerId};
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_base::record::batch::{BatchError, BatchHeader, HEADER_BYTES};
use chronik_base::record::compression::{DecompressError, STORED_SIZE_LIMIT, decompress};
use chronik_base::record::records::{RecordFormatError, Records};
use chronik_base::record::{BatchBuilder, Compression, EndTransactionMarker, TransactionResult};

use super::shard::{LogRecord, LogWrite, RecordPosition, WriteKind};

/// Other programs can write any number of such records.
static RECORD_SKIPPED: RateLimitedLog = RateLimitedLog::new("skipped records of coordinators");

/// Upper bound for the size of a record without its key and value.
const RECORD_OVERHEAD: usize = 24;
/// Maximum number of records that wait for an append. While there are more, because the disk does
/// not respond, requests that write are rejected.
pub(crate) const MAX_QUEUED_RECORDS: usize = 100_000;

/// The reason for which a batch cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum BatchReadError {
    #[error(transparent)]
    Header(#[from] BatchError),
    #[error(transparent)]
    Compression(#[from] DecompressError),
    #[error(transparent)]
    Record(#[from] RecordFormatError),
}

/// The writes that wait for an append.
pub(super) struct WriteQueue<R, C> {
    writes: VecDeque<LogWrite<R, C>>,
    /// The number of their records. A write without records counts as one.
    records: usize,
}

/// Writes that are appended together.
pub(super) struct WriteBatch<C> {
    /// `None` if the writes have no records.
    pub(super) bytes: Option<Bytes>,
    /// `Applied` if any of the records is.
    pub(super) kind: WriteKind,
    pub(super) completions: Vec<C>,
}

impl<R, C> Default for WriteQueue<R, C> {
    fn default() -> Self {
        Self {
            writes: VecDeque::new(),
            records: 0,
        }
    }
}

impl<R: LogRecord, C> WriteQueue<R, C> {
    pub(super) fn extend(&mut self, writes: Vec<LogWrite<R, C>>) {
        for write in writes {
            self.records += write.records.len().max(1);
            self.writes.push_back(write);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.records >= MAX_QUEUED_RECORDS
    }

    /// Takes writes from the front that fit into one batch of `limit` bytes, but at least one.
    pub(super) fn next_batch(&mut self, limit: usize, now_ms: i64) -> WriteBatch<C> {
        let mut builder = BatchBuilder::new(Compression::None);
        let mut kind = WriteKind::Deferred;
        let mut completions = Vec::new();
        while let Some(write) = self.writes.front() {
            match write.kind {
                WriteKind::Deferred | WriteKind::Applied => {}
                _ if !completions.is_empty() => break,
                WriteKind::Transactional(producer, _) => {
                    builder = builder.transactional(producer.id, producer.epoch, -1);
                    kind = write.kind;
                }
                WriteKind::Marker(marker) => {
                    return WriteBatch {
                        bytes: Some(marker.batch(now_ms)),
                        kind: write.kind,
                        completions: vec![self.pop().completion],
                    };
                }
            }
            let encoded = |record: &R| (record.key(), record.value());
            let records: Vec<_> = write.records.iter().map(encoded).collect();
            let size = |(key, value): &(Bytes, Option<Bytes>)| {
                key.len() + value.as_ref().map_or(0, Bytes::len) + RECORD_OVERHEAD
            };
            if builder.count() > 0
                && !records.is_empty()
                && builder.bytes() + records.iter().map(size).sum::<usize>() > limit
            {
                break;
            }
            for (key, value) in &records {
                builder.push(now_ms, Some(&key[..]), value.as_deref(), std::iter::empty());
            }
            if write.kind == WriteKind::Applied && !records.is_empty() {
                kind = WriteKind::Applied;
            }
            completions.push(self.pop().completion);
            if matches!(kind, WriteKind::Transactional(..)) {
                break;
            }
        }
        WriteBatch {
            bytes: (builder.count() > 0).then(|| builder.build()),
            kind,
            completions,
        }
    }

    fn pop(&mut self) -> LogWrite<R, C> {
        let write = self.writes.pop_front().expect("the caller has seen it");
        self.records -= write.records.len().max(1);
        write
    }
}

/// What the log of a coordinator holds.
#[derive(Debug)]
pub(crate) enum LogEntry<R> {
    Record(R, RecordPosition),
    /// The end of a producer's transaction.
    Marker(ProducerId, TransactionResult),
}

/// Reads complete batches and passes each record to `handle`. Returns the offset after the last
/// batch, or `None` without batches. Malformed records, and those of unknown versions, are skipped
/// with a warning.
pub(crate) fn read_batches<R: LogRecord>(
    topic: &str,
    mut batches: &[u8],
    mut handle: impl FnMut(LogEntry<R>),
) -> Result<Option<i64>, BatchReadError> {
    let mut next = None;
    let mut payload = Vec::new();
    while !batches.is_empty() {
        let header = BatchHeader::read_stored(batches)?;
        let (batch, rest) = batches.split_at(header.size());
        batches = rest;
        next = Some(header.end().get());
        let transaction = header.producer().filter(|_| header.is_transactional());
        decompress(
            header.compression(),
            &batch[HEADER_BYTES..],
            STORED_SIZE_LIMIT,
            &mut payload,
        )?;
        for record in Records::new(&payload, header.count) {
            let record = record?;
            if header.is_control() {
                if let Some((producer, marker)) =
                    transaction.zip(EndTransactionMarker::from_record(&record))
                {
                    handle(LogEntry::Marker(producer, marker.result));
                }
                continue;
            }
            let offset = header.base_offset + i64::from(record.offset_delta);
            let key = Bytes::copy_from_slice(record.key.unwrap_or_default());
            match R::parse(key, record.value.map(Bytes::copy_from_slice)) {
                Ok(record) => {
                    let offset = Offset::new(offset);
                    handle(LogEntry::Record(
                        record,
                        RecordPosition {
                            offset,
                            transaction,
                        },
                    ));
                }
                Err(error) => {
                    if let Some(line) = RECORD_SKIPPED.line() {
                        let left_out = line.left_out();
                        tracing::warn!(offset, %error, left_out, "skipped a record of {topic}");
                    }
                }
            }
        }
    }
    Ok(next)
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::LeaderEpoch;
    use chronik_base::record::batch::set_offset_and_epoch;

    use super::*;
    use crate::record_codec::ReadResult;

    #[derive(Debug, Clone)]
    struct Tombstone(Bytes);

    impl LogRecord for Tombstone {
        fn key(&self) -> Bytes {
            self.0.clone()
        }

        fn value(&self) -> Option<Bytes> {
            None
        }

        fn parse(key: Bytes, _: Option<Bytes>) -> ReadResult<Self> {
            Ok(Self(key))
        }
    }

    /// A queue of writes, each with its key and its number of records.
    fn queue_of(writes: &[(&'static str, usize)]) -> WriteQueue<Tombstone, ()> {
        let mut queue = WriteQueue::default();
        for &(key, records) in writes {
            queue.extend(vec![LogWrite {
                records: vec![Tombstone(key.into()); records],
                completion: (),
                kind: WriteKind::Deferred,
            }]);
        }
        queue
    }

    fn stored(batch: &Bytes, base: i64) -> Vec<u8> {
        let mut batch = batch.to_vec();
        set_offset_and_epoch(&mut batch, Offset::new(base), LeaderEpoch::FIRST);
        batch
    }

    #[test]
    fn writes_share_a_batch_and_are_read_back() {
        let mut queue = queue_of(&[("a", 1), ("b", 0), ("c", 2)]);
        let WriteBatch {
            bytes: batch,
            completions,
            ..
        } = queue.next_batch(1 << 20, 1000);
        assert_eq!(completions.len(), 3);
        let mut bytes = stored(&batch.expect("three records"), 7);
        let batch = queue_of(&[("d", 1)]).next_batch(1 << 20, 1000).bytes;
        bytes.extend(stored(&batch.expect("one record"), 10));
        let mut groups = Vec::new();
        let next = read_batches("t", &bytes, |record| {
            let LogEntry::Record(Tombstone(group), _) = record else {
                panic!("{record:?}")
            };
            groups.push(group);
        });
        assert_eq!(next.expect("well formed"), Some(11));
        assert_eq!(groups, ["a", "c", "c", "d"]);
    }

    #[test]
    fn a_full_batch_leaves_the_rest_for_the_next_and_a_write_is_never_split() {
        let mut queue = queue_of(&[("a", 2), ("b", 2), ("c", 0)]);
        let WriteBatch {
            bytes: first,
            completions,
            ..
        } = queue.next_batch(100, 0);
        assert_eq!((first.is_some(), completions.len()), (true, 1));
        let WriteBatch {
            bytes: second,
            completions,
            ..
        } = queue.next_batch(100, 0);
        assert_eq!(
            (second.is_some(), completions.len(), queue.writes.len()),
            (true, 2, 0)
        );
    }

    #[test]
    fn writes_without_records_need_no_batch() {
        let mut queue = queue_of(&[("a", 0)]);
        let WriteBatch {
            bytes: batch,
            completions,
            ..
        } = queue.next_batch(100, 0);
        assert_eq!((batch, completions.len()), (None, 1));
    }
}
