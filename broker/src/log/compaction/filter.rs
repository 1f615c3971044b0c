//! What compaction keeps of a batch. There is no I/O here: a batch goes in, and a batch or nothing
//! comes out.
//!
//! - Of each key, the newest record is kept.
//! - A tombstone, and a transaction marker, is kept until its batch's delete horizon (KIP-534):
//!   `delete.retention.ms` after compaction first finds it. A marker is also kept as long as a
//!   batch of its transaction is, and as long as it is the last one of its producer
//!   (rule marker-retention).
//! - Neither is removed for its age (*purged*) while a follower that copies the log still needs it
//!   (rule 17 of the replication).
//! - Records of aborted transactions are removed at once.
//! - A tombstone or a marker gets its horizon, and is removed, only if the offset map covers its
//!   whole batch. Otherwise the records that it deletes or ends may still be there.
//! - The record that clears the state of producers is always kept, because their batches may be.
//! - Offsets never change.
//! - The last batch is kept, even without records, because otherwise nothing may tell where the log
//!   ends.

use std::collections::HashSet;

use chronik_base::ids::Offset;
use chronik_base::record::batch::{
    BatchHeader, HEADER_BYTES, NO_TIMESTAMP, with_delete_horizon, without_compression,
};
use chronik_base::record::compression::{STORED_SIZE_LIMIT, compress};
use chronik_base::record::records::{Record, RecordFields, Records};
use chronik_base::record::{CompressionLevels, TimestampType};

use super::offset_map::OffsetMap;
use super::producers::ProducerHistory;
use crate::log::config::LogConfig;
use crate::log::producer_state::ProducerReset;
use crate::log::segment::scan::ScannedBatch;

/// By how many bytes a record can grow with another base timestamp.
const MAX_TIMESTAMP_GROWTH: usize = 10;

/// What compaction makes of a batch.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FilteredBatch {
    Unchanged,
    Changed(Vec<u8>),
    Removed,
}

/// Filters the batches of a log, from its start on.
pub(super) struct BatchFilter<'a> {
    config: &'a LogConfig,
    newest_offsets: &'a OffsetMap,
    producers: &'a ProducerHistory<'a>,
    /// The first offset that the map does not cover. It may be within a batch.
    end: Offset,
    /// Delete horizons are compared with this time, and new ones begin at the next.
    expiry_ms: Option<i64>,
    wall_ms: i64,
    /// Nothing is purged from here on.
    purge_limit: Option<Offset>,
    /// The end of the last batch with a purge, until `take_purged_end`.
    purged_end: Option<Offset>,
    /// Producers with a kept batch in a transaction whose marker is still to come.
    open_transactions: HashSet<i64>,
    buffer: Vec<u8>,
}

impl<'a> BatchFilter<'a> {
    pub(super) fn new(
        config: &'a LogConfig,
        newest_offsets: &'a OffsetMap,
        producers: &'a ProducerHistory<'a>,
        end: Offset,
        expiry_ms: Option<i64>,
        wall_ms: i64,
    ) -> Self {
        Self {
            config,
            newest_offsets,
            producers,
            end,
            expiry_ms,
            wall_ms,
            purge_limit: None,
            purged_end: None,
            open_transactions: HashSet::new(),
            buffer: Vec::new(),
        }
    }

    /// Filters the next batch. `None` if its records cannot be read.
    pub(super) fn filter(&mut self, batch: &ScannedBatch<'_>) -> Option<FilteredBatch> {
        let header = &batch.header;
        if header.is_control() {
            return Some(self.filter_marker(batch));
        }
        let filtered = if self.covers_part_of(header) {
            self.filter_records(batch)?
        } else {
            FilteredBatch::Unchanged
        };
        if header.is_transactional() && filtered != FilteredBatch::Removed {
            self.open_transactions.insert(header.producer_id);
        }
        Some(filtered)
    }

    /// If not, this batch and all later ones stay as they are.
    pub(super) fn covers_part_of(&self, header: &BatchHeader) -> bool {
        header.base() < self.end
    }

    fn covers(&self, header: &BatchHeader) -> bool {
        header.end() <= self.end
    }

    /// Whether this is a marker, and a batch of its transaction was kept. To be called before
    /// `filter`.
    pub(super) fn ends_kept_transaction(&self, header: &BatchHeader) -> bool {
        header.is_control() && self.open_transactions.contains(&header.producer_id)
    }

    /// Keeps the tombstones and markers from this offset on, in the batches that follow.
    pub(super) fn set_purge_limit(&mut self, limit: Option<Offset>) {
        self.purge_limit = limit;
    }

    /// The end of the last batch that has lost a tombstone or a marker since the last call.
    pub(super) fn take_purged_end(&mut self) -> Option<Offset> {
        self.purged_end.take()
    }

    /// Whether the tombstones or the marker of a batch are to be purged. If so, notes that they are.
    fn purges(&mut self, header: &BatchHeader) -> bool {
        let is_expired = header
            .delete_horizon_ms()
            .is_some_and(|horizon| Some(horizon) <= self.expiry_ms);
        let is_held = self.purge_limit.is_some_and(|limit| header.end() > limit);
        let purges = is_expired && !is_held && self.covers(header);
        if purges {
            self.purged_end = Some(header.end());
        }
        purges
    }

    fn filter_marker(&mut self, batch: &ScannedBatch<'_>) -> FilteredBatch {
        let header = &batch.header;
        if self.open_transactions.remove(&header.producer_id)
            || !self.covers(header)
            || ProducerReset::from_batch(header, batch.bytes).is_some()
        {
            return FilteredBatch::Unchanged;
        }
        match header.delete_horizon_ms() {
            Some(_) if header.end() == self.end => FilteredBatch::Unchanged,
            Some(_) if self.purges(header) => FilteredBatch::Removed,
            Some(_) => FilteredBatch::Unchanged,
            None if self.producers.may_be_last_marker(header) => FilteredBatch::Unchanged,
            None => {
                let records = Records::new(&batch.bytes[HEADER_BYTES..], header.count).flatten();
                FilteredBatch::Changed(self.encode(header, records, batch.bytes.len(), true))
            }
        }
    }

    fn filter_records(&mut self, batch: &ScannedBatch<'_>) -> Option<FilteredBatch> {
        let header = &batch.header;
        let mut buffer = std::mem::take(&mut self.buffer);
        let payload = batch.payload(STORED_SIZE_LIMIT, &mut buffer).ok()?;
        let is_aborted = self.producers.is_aborted(header);
        // Not the records themselves, which would take ten times the memory of small ones.
        let mut is_kept = Vec::new();
        let (mut kept_bytes, mut has_tombstone) = (0, false);
        for record in Records::new(payload, header.count) {
            let record = record.ok()?;
            let must_keep = !is_aborted && self.must_keep(header, &record);
            is_kept.push(must_keep);
            if must_keep {
                has_tombstone |= record.value.is_none();
                kept_bytes += record.raw.len();
            }
        }
        let needs_horizon =
            has_tombstone && header.delete_horizon_ms().is_none() && self.covers(header);
        let filtered = if kept_bytes == 0 && !self.must_keep_empty(header) {
            FilteredBatch::Removed
        } else if kept_bytes == payload.len() && !needs_horizon {
            FilteredBatch::Unchanged
        } else {
            let records = Records::new(payload, header.count).flatten().zip(is_kept);
            let kept = records.filter_map(|(record, is_kept)| is_kept.then_some(record));
            FilteredBatch::Changed(self.encode(header, kept, kept_bytes, needs_horizon))
        };
        buffer.clear();
        self.buffer = buffer;
        Some(filtered)
    }

    /// Whether a batch is kept even without records: for its producer's last sequence, or because
    /// the log may end with it.
    fn must_keep_empty(&self, header: &BatchHeader) -> bool {
        header.end() == self.end || self.producers.may_be_last_batch(header)
    }

    fn must_keep(&mut self, header: &BatchHeader, record: &Record<'_>) -> bool {
        let Some(key) = record.key else { return false };
        let offset = header.base_offset + i64::from(record.offset_delta);
        self.newest_offsets.is_newest(key, offset)
            && (record.value.is_some() || !self.purges(header))
    }

    /// Encodes the batch with only these records. Its offsets, epoch, producer and sequence don't
    /// change. `record_bytes` is about their size.
    fn encode<'r>(
        &self,
        header: &BatchHeader,
        records: impl Iterator<Item = Record<'r>>,
        record_bytes: usize,
        new_horizon: bool,
    ) -> Vec<u8> {
        let horizon = new_horizon.then(|| {
            self.wall_ms
                .saturating_add_unsigned(self.config.delete_retention_ms)
        });
        let mut changed = *header;
        changed.base_timestamp = horizon.unwrap_or(header.base_timestamp);
        if horizon.is_some() {
            changed.attributes = with_delete_horizon(changed.attributes);
        }
        changed.count = 0;
        // A buffer that grows exists twice meanwhile. Timestamps may get longer with a horizon.
        let growth = horizon.map_or(0, |_| MAX_TIMESTAMP_GROWTH * header.count.max(0) as usize);
        let mut payload = Vec::with_capacity(record_bytes + growth);
        let mut max_timestamp = NO_TIMESTAMP;
        for record in records {
            let timestamp = header.base_timestamp.wrapping_add(record.timestamp_delta);
            max_timestamp = max_timestamp.max(timestamp);
            let fields = RecordFields {
                timestamp_delta: timestamp.wrapping_sub(changed.base_timestamp),
                offset_delta: record.offset_delta,
                key: record.key,
                value: record.value,
                headers: record.headers(),
            };
            fields.encode(&mut payload);
            changed.count += 1;
        }
        if changed.count == 0 {
            // As in Kafka. Some clients cannot decompress data without records.
            changed.attributes = without_compression(changed.attributes);
        } else if header.timestamp_type() == TimestampType::CreateTime {
            changed.max_timestamp = max_timestamp;
        }
        let mut bytes = vec![0; HEADER_BYTES];
        compress(
            changed.compression(),
            CompressionLevels::default(),
            &payload,
            &mut bytes,
        )
        .expect("compressed because writing to memory cannot fail");
        changed.write(&mut bytes);
        bytes
    }
}
