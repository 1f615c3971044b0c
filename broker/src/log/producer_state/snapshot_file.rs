//! The format of producer snapshots.

use super::eviction::{EvictedBatch, EvictedProducers};
use super::{
    BATCHES_PER_PRODUCER, BatchMetadata, ProducerStateEntry, ProducerStateManager, idle_ms,
};
use crate::log::codec::{Reader, Writer};
#[cfg(any(test, feature = "testing"))]
use crate::planted_bugs::{PlantedBug, is_planted};

/// Ends with an empty list.
const SNAPSHOT_VERSION: u32 = 1;
/// The list at the end has the transactions whose markers are not committed (rule stable-offset).
/// Only written if there are any, so that until then a release without transactions can read the
/// file.
const TRANSACTIONS_VERSION: u32 = 2;
/// Each producer has the time for which it was idle when the file was written. Only written from
/// cluster version 4 on.
const IDLE_TIME_VERSION: u32 = 3;
/// A further list has the batches of evicted producers. Only written if there are any, from cluster
/// version 7 on.
const EVICTIONS_VERSION: u32 = 4;
/// Encoded size of a producer without batches and idle time.
const PRODUCER_BYTES: usize = 36;
const BATCH_BYTES: usize = 24;
/// Encoded size of a producer with its idle time and all its batches.
pub(super) const MAX_PRODUCER_BYTES: usize =
    PRODUCER_BYTES + size_of::<i64>() + BATCHES_PER_PRODUCER * BATCH_BYTES;
const ENDED_TRANSACTION_BYTES: usize = 16;
const EVICTED_BATCH_BYTES: usize = 20 + BATCH_BYTES;

impl BatchMetadata {
    fn encode(&self, writer: &mut Writer) {
        writer.i32(self.last_sequence);
        writer.i64(self.last_offset);
        writer.i32(self.offset_delta);
        writer.i64(self.timestamp);
    }

    fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        Some(Self {
            last_sequence: reader.i32()?,
            last_offset: reader.i64()?,
            offset_delta: reader.i32()?,
            timestamp: reader.i64()?,
        })
    }
}

impl EvictedProducers {
    fn encode(&self, writer: &mut Writer, now_ms: i64) {
        writer.u32(self.batches().len() as u32);
        for evicted in self.batches() {
            writer.i64(evicted.producer_id);
            writer.i32(i32::from(evicted.epoch));
            writer.i64(idle_ms(now_ms, evicted.idle_since()) as i64);
            evicted.batch.encode(writer);
        }
    }

    fn decode(reader: &mut Reader<'_>, written_ms: i64) -> Option<Self> {
        let count = reader.count(EVICTED_BATCH_BYTES)?;
        let mut batches = Vec::with_capacity(count);
        for _ in 0..count {
            batches.push(EvictedBatch {
                producer_id: reader.i64()?,
                epoch: i16::try_from(reader.i32()?).ok()?,
                idle_since_s: EvictedBatch::seconds(written_ms.saturating_sub(reader.i64()?)),
                batch: BatchMetadata::decode(reader)?,
            });
        }
        let is_valid = batches.is_sorted_by_key(|it| it.producer_id)
            && (batches.chunk_by(|a, b| a.producer_id == b.producer_id))
                .all(|own| own.len() <= BATCHES_PER_PRODUCER);
        is_valid.then(|| Self::from_sorted(batches))
    }
}

impl ProducerStateManager {
    /// About the size of a snapshot, in constant time: as if each producer had two batches.
    pub(crate) fn snapshot_bytes(&self) -> u64 {
        let producer_bytes = PRODUCER_BYTES + size_of::<i64>() + 2 * BATCH_BYTES;
        (self.len() * producer_bytes + self.evicted_batches() * EVICTED_BATCH_BYTES) as u64
    }

    /// Encodes a snapshot file. It has idle times if there is `now_ms`, of the monotonic clock. Only
    /// then can it be `with_evicted` producers.
    pub(crate) fn encode(&self, now_ms: Option<i64>, with_evicted: bool) -> Vec<u8> {
        let evictions_ms = now_ms.filter(|_| with_evicted && self.evicted_batches() > 0);
        let mut writer = Writer::new(if evictions_ms.is_some() {
            EVICTIONS_VERSION
        } else if now_ms.is_some() {
            IDLE_TIME_VERSION
        } else if self.ended.is_empty() {
            SNAPSHOT_VERSION
        } else {
            TRANSACTIONS_VERSION
        });
        let mut producers: Vec<_> = self.entries.iter().collect();
        producers.sort_by_key(|(id, _)| **id);
        writer.u32(producers.len() as u32);
        for (id, producer) in producers {
            writer.i64(*id);
            writer.i32(i32::from(producer.epoch));
            writer.i32(producer.coordinator_epoch);
            writer.i64(producer.last_timestamp);
            writer.i64(producer.transaction_start.unwrap_or(-1));
            if let Some(now_ms) = now_ms {
                writer.i64(idle_ms(now_ms, producer.idle_since.unwrap_or(now_ms)) as i64);
            }
            writer.u32(producer.batches.len() as u32);
            for batch in &producer.batches {
                batch.encode(&mut writer);
            }
        }
        writer.u32(self.ended.len() as u32);
        for (first, marker) in &self.ended {
            writer.i64(*first);
            writer.i64(*marker);
        }
        if let Some(now_ms) = evictions_ms {
            self.evicted.encode(&mut writer, now_ms);
        }
        writer.finish()
    }

    /// Decodes a snapshot file; `None` if it is damaged. `written_ms` is when it was written, on
    /// the monotonic clock.
    pub fn decode(file: &[u8], written_ms: i64) -> Option<Self> {
        let (mut reader, version) = Reader::new(file, EVICTIONS_VERSION)?;
        let mut state = Self::default();
        for _ in 0..reader.count(PRODUCER_BYTES)? {
            let id = reader.i64()?;
            let mut producer = ProducerStateEntry::new(i16::try_from(reader.i32()?).ok()?);
            producer.coordinator_epoch = reader.i32()?;
            producer.last_timestamp = reader.i64()?;
            producer.transaction_start = Some(reader.i64()?).filter(|first| *first >= 0);
            let idle_ms = if version >= IDLE_TIME_VERSION {
                reader.i64().filter(|ms| *ms >= 0)?
            } else {
                0
            };
            producer.idle_since = Some(written_ms.saturating_sub(idle_ms));
            let count = reader.count(BATCH_BYTES)?;
            if count > BATCHES_PER_PRODUCER {
                return None;
            }
            for _ in 0..count {
                producer.batches.push(BatchMetadata::decode(&mut reader)?);
            }
            if let Some(first) = producer.transaction_start {
                state.open.insert(first, id);
            }
            state.entries.insert(id, producer);
        }
        for _ in 0..reader.count(ENDED_TRANSACTION_BYTES)? {
            let first = reader.i64().filter(|first| *first >= 0)?;
            state.ended.push((first, reader.i64()?));
        }
        if version >= EVICTIONS_VERSION {
            state.evicted = EvictedProducers::decode(&mut reader, written_ms)?;
        }
        #[cfg(any(test, feature = "testing"))]
        if is_planted(PlantedBug::EndedLostAtRestart) {
            state.ended.clear();
        }
        reader.is_done().then_some(state)
    }
}
