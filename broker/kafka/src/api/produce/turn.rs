//! Limits the time for which one request appends without a pause. The log limits the work for a single
//! batch, but a request may have thousands.

use chronik_base::record::Compression;
use tokio::time::Instant;

use super::PartitionBatch;
use crate::request_handler::TURN;

/// Batches that are shorter, and not compressed, take microseconds.
const CHEAP_BATCH_BYTES: usize = 64 << 10;
/// Only one of so many cheap batches is worth a look at the clock.
const CHEAP_BATCHES: u32 = 16;

#[derive(Default)]
pub(super) struct Turn {
    /// Set at the first look at the clock.
    end: Option<Instant>,
    cheap_batches: u32,
}

impl Turn {
    /// Whether there is time to append the batch. There always is for the first.
    pub(super) fn admit(&mut self, batch: &PartitionBatch) -> bool {
        let is_plain = batch
            .header
            .is_none_or(|header| header.compression() == Compression::None);
        if is_plain && batch.records.len() < CHEAP_BATCH_BYTES && self.cheap_batches < CHEAP_BATCHES
        {
            self.cheap_batches += 1;
            return true;
        }
        let now = Instant::now();
        let has_time = now < *self.end.get_or_insert(now + TURN);
        if has_time {
            self.cheap_batches = 0;
        }
        has_time
    }
}
