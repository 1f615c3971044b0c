//! Building record batches.

use bytes::Bytes;

use super::batch::{BatchHeader, HEADER_BYTES, NO_TIMESTAMP};
use super::compression::compress;
use super::records::RecordFields;
use super::{Compression, CompressionLevels, EndTransactionMarker, TimestampType};
use crate::ids::{ProducerEpoch, ProducerId};

/// Builds a record batch as a producer sends it, with base offset 0 and without a leader epoch.
#[derive(Debug, Clone)]
pub struct BatchBuilder {
    compression: Compression,
    levels: CompressionLevels,
    producer: Option<(ProducerId, ProducerEpoch, i32)>,
    transactional: bool,
    control: bool,
    timestamp_type: TimestampType,
    base_timestamp: Option<i64>,
    max_timestamp: i64,
    count: i32,
    records: Vec<u8>,
}

impl BatchBuilder {
    /// Begins a batch without records.
    pub fn new(compression: Compression) -> Self {
        Self {
            compression,
            levels: CompressionLevels::default(),
            producer: None,
            transactional: false,
            control: false,
            timestamp_type: TimestampType::CreateTime,
            base_timestamp: None,
            max_timestamp: NO_TIMESTAMP,
            count: 0,
            records: Vec::new(),
        }
    }

    /// Begins the control batch that ends a producer's transaction. It is complete.
    pub fn transaction_marker(
        timestamp_ms: i64,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        marker: EndTransactionMarker,
    ) -> Self {
        let (key, value) = marker.encode();
        let mut builder = Self::new(Compression::None).transactional(producer_id, epoch, -1);
        builder.control = true;
        builder.record(timestamp_ms, Some(&key), Some(&value))
    }

    /// Sets the compression levels. The default is Kafka's.
    #[must_use]
    pub fn levels(mut self, levels: CompressionLevels) -> Self {
        self.levels = levels;
        self
    }

    /// Makes it a batch of an idempotent producer.
    #[must_use]
    pub fn idempotent(
        mut self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        base_sequence: i32,
    ) -> Self {
        self.producer = Some((producer_id, epoch, base_sequence));
        self
    }

    /// Makes it a part of a producer's transaction.
    #[must_use]
    pub fn transactional(
        mut self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        base_sequence: i32,
    ) -> Self {
        self.transactional = true;
        self.idempotent(producer_id, epoch, base_sequence)
    }

    /// Adds a record without headers.
    #[must_use]
    pub fn record(self, timestamp_ms: i64, key: Option<&[u8]>, value: Option<&[u8]>) -> Self {
        self.record_with_headers(timestamp_ms, key, value, std::iter::empty())
    }

    /// Adds a record.
    #[must_use]
    pub fn record_with_headers<'a>(
        mut self,
        timestamp_ms: i64,
        key: Option<&'a [u8]>,
        value: Option<&'a [u8]>,
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone,
    ) -> Self {
        self.push(timestamp_ms, key, value, headers);
        self
    }

    /// Adds a record, without taking the builder.
    pub fn push<'a>(
        &mut self,
        timestamp_ms: i64,
        key: Option<&'a [u8]>,
        value: Option<&'a [u8]>,
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone,
    ) {
        let base = *self.base_timestamp.get_or_insert(timestamp_ms);
        let timestamp_delta = timestamp_ms.wrapping_sub(base);
        RecordFields {
            timestamp_delta,
            offset_delta: self.count,
            key,
            value,
            headers,
        }
        .encode(&mut self.records);
        self.count += 1;
        self.max_timestamp = self.max_timestamp.max(timestamp_ms);
    }

    /// The number of records.
    pub fn count(&self) -> usize {
        self.count as usize
    }

    /// The size of the batch before compression, bytes.
    pub fn bytes(&self) -> usize {
        HEADER_BYTES + self.records.len()
    }

    /// Returns the batch.
    ///
    /// # Panics
    /// If there is no record.
    pub fn build(self) -> Bytes {
        Bytes::from(self.build_vec())
    }

    /// Gives all records the timestamp `now_ms`, with the type `LogAppendTime`.
    #[must_use]
    pub fn log_append_time(mut self, now_ms: i64) -> Self {
        self.timestamp_type = TimestampType::LogAppendTime;
        self.max_timestamp = now_ms;
        self
    }

    /// Like `build`, for callers that change the batch.
    pub fn build_vec(self) -> Vec<u8> {
        assert!(self.count > 0, "a batch has at least one record");
        let mut batch = vec![0; HEADER_BYTES];
        compress(self.compression, self.levels, &self.records, &mut batch)
            .expect("compressed because writing to memory cannot fail");
        let (producer_id, producer_epoch, base_sequence) =
            self.producer.map_or((-1, -1, -1), |(id, epoch, sequence)| {
                (id.get(), epoch.get(), sequence)
            });
        let header = BatchHeader {
            base_offset: 0,
            length: 0,
            leader_epoch: -1,
            crc: 0,
            attributes: BatchHeader::encode_attributes(
                self.compression,
                self.timestamp_type,
                self.transactional,
                self.control,
            ),
            last_offset_delta: self.count - 1,
            base_timestamp: self.base_timestamp.expect("set because there is a record"),
            max_timestamp: self.max_timestamp,
            producer_id,
            producer_epoch,
            base_sequence,
            count: self.count,
        };
        header.write(&mut batch);
        batch
    }
}
