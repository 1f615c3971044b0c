//! Collects the records of one partition into batches. Apache Kafka's `RecordAccumulator` has the
//! batches of all partitions; here each partition has its own.

use std::collections::VecDeque;
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit};

use super::super::records::ProducerRecord;

/// The batches of one partition that are not sent yet.
#[derive(Default)]
pub(super) struct RecordAccumulator {
    queue: Mutex<BatchQueue>,
    /// Notified when a record is appended, and when the accumulator is closed.
    changed: Notify,
}

#[derive(Default)]
struct BatchQueue {
    batches: VecDeque<ProducerBatch>,
    closed: bool,
}

/// Records that will be sent as one batch.
#[derive(Default)]
pub(super) struct ProducerBatch {
    pub(super) records: Vec<ProducerRecord>,
    /// The number that the producer has given each record.
    pub(super) numbers: Vec<u64>,
    /// When each record was appended.
    pub(super) queued_at: Vec<Instant>,
    /// The share of the producer's buffer that the records use.
    pub(super) buffer: Option<OwnedSemaphorePermit>,
    bytes: usize,
}

impl RecordAccumulator {
    /// Appends a record to the last batch, or to a new one if it does not fit.
    pub(super) fn append(
        &self,
        record: ProducerRecord,
        number: u64,
        buffer: OwnedSemaphorePermit,
        batch_bytes: usize,
    ) {
        let size = record.size();
        let mut queue = self.queue.lock();
        let fits = queue
            .batches
            .back()
            .is_some_and(|batch| batch.bytes + size <= batch_bytes);
        if !fits {
            queue.batches.push_back(ProducerBatch::default());
        }
        let batch = queue
            .batches
            .back_mut()
            .expect("there is a batch, because one was just added");
        batch.records.push(record);
        batch.numbers.push(number);
        batch.queued_at.push(Instant::now());
        batch.bytes += size;
        match &mut batch.buffer {
            Some(held) => held.merge(buffer),
            none => *none = Some(buffer),
        }
        drop(queue);
        self.changed.notify_one();
    }

    /// Makes the queued records older.
    #[cfg(test)]
    pub(super) fn age(&self, by: std::time::Duration) {
        for batch in &mut self.queue.lock().batches {
            for queued_at in &mut batch.queued_at {
                *queued_at -= by;
            }
        }
    }

    /// Marks the end of the records.
    pub(super) fn close(&self) {
        self.queue.lock().closed = true;
        self.changed.notify_one();
    }

    /// Removes the oldest batch, even if it is not full.
    pub(super) fn pop(&self) -> Option<ProducerBatch> {
        self.queue.lock().batches.pop_front()
    }

    /// Whether all records were removed and no more will come.
    pub(super) fn is_finished(&self) -> bool {
        let queue = self.queue.lock();
        queue.closed && queue.batches.is_empty()
    }

    /// Waits until a record is appended or the accumulator is closed.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Waits for a record. Returns `false` if the accumulator is closed without one.
    pub(super) async fn wait_for_record(&self) -> bool {
        loop {
            {
                let queue = self.queue.lock();
                if !queue.batches.is_empty() || queue.closed {
                    return !queue.batches.is_empty();
                }
            }
            self.changed().await;
        }
    }
}
