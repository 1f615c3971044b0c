//! The format of producer snapshots.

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
/// Encoded size of a producer without batches and idle time.
const PRODUCER_BYTES: usize = 36;
const BATCH_BYTES: usize = 24;
/// Encoded size of a producer with its idle time and all its batches.
pub(super) const MAX_PRODUCER_BYTES: usize =
    PRODUCER_BYTES + size_of::<i64>() + BATCHES_PER_PRODUCER * BATCH_BYTES;
const ENDED_TRANSACTION_BYTES: usize = 16;

impl ProducerStateManager {
    /// About the size of a snapshot, in constant time: as if each producer had two batches.
    pub(crate) fn snapshot_bytes(&self) -> u64 {
        (self.entries.len() * (PRODUCER_BYTES + size_of::<i64>() + 2 * BATCH_BYTES)) as u64
    }

    /// Encodes a snapshot file. It has idle times if there is `now_ms`, of the monotonic clock.
    pub(crate) fn encode(&self, now_ms: Option<i64>) -> Vec<u8> {
        let mut writer = Writer::new(if now_ms.is_some() {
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
                writer.i32(batch.last_sequence);
                writer.i64(batch.last_offset);
                writer.i32(batch.offset_delta);
                writer.i64(batch.timestamp);
            }
        }
        writer.u32(self.ended.len() as u32);
        for (first, marker) in &self.ended {
            writer.i64(*first);
            writer.i64(*marker);
        }
        writer.finish()
    }

    /// Decodes a snapshot file; `None` if it is damaged. `written_ms` is when it was written, on
    /// the monotonic clock.
    pub fn decode(file: &[u8], written_ms: i64) -> Option<Self> {
        let (mut reader, version) = Reader::new(file, IDLE_TIME_VERSION)?;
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
                producer.batches.push(BatchMetadata {
                    last_sequence: reader.i32()?,
                    last_offset: reader.i64()?,
                    offset_delta: reader.i32()?,
                    timestamp: reader.i64()?,
                });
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
        #[cfg(any(test, feature = "testing"))]
        if is_planted(PlantedBug::EndedLostAtRestart) {
            state.ended.clear();
        }
        reader.is_done().then_some(state)
    }
}
