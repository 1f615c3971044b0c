//! Requests that wait on a partition: for the acknowledgement of an append, or for data to read.
//!
//! The queues only say which waiters are due. The partition notifies these after it has released
//! its lock.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use chronik_base::ids::Offset;
use smallvec::SmallVec;

use super::PartitionError;

/// Waits for acknowledgements. Called in a commit round, so implementations must not block.
pub trait AckWaiter: Send + Sync {
    /// The append that was registered as `slot` is acknowledged, or has failed. Called once for
    /// each slot.
    fn settled(&self, slot: u32, outcome: Result<(), PartitionError>);

    /// Whether the wait ends when the ISR shrinks below its minimum. The records stay in the log,
    /// and may be committed later. Called under the partition's lock.
    fn fails_below_minimum(&self) -> bool {
        true
    }
}

/// Waits for data. Called in a commit round, so implementations must not block.
pub trait DataWaiter: Send + Sync {
    /// There is more to read, or the leader changed.
    fn changed(&self);
}

/// An append that waits for its acknowledgement.
pub(super) struct PendingAck {
    pub(super) end: Offset,
    pub(super) waiter: Arc<dyn AckWaiter>,
    pub(super) slot: u32,
}

/// Appends whose wait is over. A commit of the WAL usually acknowledges one or two per partition.
pub(super) type DueAcks = SmallVec<PendingAck, 2>;

/// Appends that wait until one offset (the flushed end or the high watermark) reaches their end, in
/// the order of their ends.
#[derive(Default)]
pub(super) struct AckQueue(VecDeque<PendingAck>);

impl AckQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Appends arrive nearly in the order of their offsets, so the search starts at the back.
    pub(super) fn push(&mut self, ack: PendingAck) {
        let index = self
            .0
            .iter()
            .rposition(|earlier| earlier.end <= ack.end)
            .map_or(0, |last| last + 1);
        self.0.insert(index, ack);
    }

    /// Removes the appends whose records are all below `offset`.
    pub(super) fn take_reached(&mut self, offset: Offset, due: &mut DueAcks) {
        while let Some(ack) = self.0.pop_front_if(|ack| ack.end <= offset) {
            due.push(ack);
        }
        self.release_memory();
    }

    /// Removes the appends that have records at `from` or later.
    pub(super) fn take_from(&mut self, from: Offset, due: &mut DueAcks) {
        let first = self.0.partition_point(|ack| ack.end <= from);
        due.extend(self.0.drain(first..));
        self.release_memory();
    }

    /// Removes the appends that don't wait for the ISR to grow again.
    pub(super) fn take_below_minimum(&mut self, due: &mut DueAcks) {
        for ack in std::mem::take(&mut self.0) {
            if ack.waiter.fails_below_minimum() {
                due.push(ack);
            } else {
                self.0.push_back(ack);
            }
        }
    }

    pub(super) fn take_all(&mut self, due: &mut DueAcks) {
        due.extend(std::mem::take(&mut self.0));
    }

    /// A node has up to ten thousand partitions: after a burst, a queue must not keep its memory.
    fn release_memory(&mut self) {
        if self.0.is_empty() && self.0.capacity() > 64 {
            self.0 = VecDeque::new();
        }
    }
}

/// A reader that waits until there is more than it has seen.
struct PendingRead {
    /// The reader has read everything below.
    seen: Offset,
    read_committed: bool,
    waiter: Weak<dyn DataWaiter>,
}

/// Readers whose wait is over.
pub(super) type DueReaders = SmallVec<Weak<dyn DataWaiter>, 4>;

/// Readers that wait for data. Each is notified once.
///
/// Readers that no longer exist are removed now and then. Otherwise clients that poll an idle
/// partition would fill the queue.
#[derive(Default)]
pub(super) struct DataQueue {
    reads: Vec<PendingRead>,
    /// The queue length at which to look for readers that no longer exist.
    sweep_at: usize,
}

impl DataQueue {
    /// Whether any reader waits for the last stable offset.
    pub(super) fn has_read_committed(&self) -> bool {
        self.reads.iter().any(|read| read.read_committed)
    }

    pub(super) fn push(
        &mut self,
        seen: Offset,
        read_committed: bool,
        waiter: Weak<dyn DataWaiter>,
    ) {
        if self.reads.len() >= self.sweep_at {
            self.reads.retain(|read| read.waiter.strong_count() > 0);
            self.sweep_at = (2 * self.reads.len()).max(8);
        }
        self.reads.push(PendingRead {
            seen,
            read_committed,
            waiter,
        });
    }

    /// Removes the readers for which there is more to read.
    pub(super) fn take_readable(
        &mut self,
        high_watermark: Offset,
        last_stable: Offset,
        due: &mut DueReaders,
    ) {
        for index in (0..self.reads.len()).rev() {
            let read = &self.reads[index];
            let bound = if read.read_committed {
                last_stable
            } else {
                high_watermark
            };
            if read.seen < bound {
                due.push(self.reads.swap_remove(index).waiter);
            }
        }
    }

    pub(super) fn take_all(&mut self, due: &mut DueReaders) {
        due.extend(
            std::mem::take(&mut self.reads)
                .into_iter()
                .map(|read| read.waiter),
        );
    }
}

/// Notifies the readers that still exist.
pub(super) fn notify_readers(readers: DueReaders) {
    for reader in readers {
        if let Some(reader) = reader.upgrade() {
            reader.changed();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct IgnoringWaiter;

    impl AckWaiter for IgnoringWaiter {
        fn settled(&self, _slot: u32, _outcome: Result<(), PartitionError>) {}
    }

    impl DataWaiter for IgnoringWaiter {
        fn changed(&self) {}
    }

    fn ack(end: i64, slot: u32) -> PendingAck {
        PendingAck {
            end: Offset::new(end),
            waiter: Arc::new(IgnoringWaiter),
            slot,
        }
    }

    fn slots(due: &DueAcks) -> Vec<u32> {
        due.iter().map(|ack| ack.slot).collect()
    }

    #[test]
    fn acknowledgements_are_taken_in_offset_order_whatever_order_they_came_in() {
        let mut queue = AckQueue::default();
        for (end, slot) in [(5, 0), (9, 1), (7, 2), (5, 3)] {
            queue.push(ack(end, slot));
        }
        let mut due = DueAcks::new();
        queue.take_reached(Offset::new(7), &mut due);
        assert_eq!(slots(&due), [0, 3, 2]);
    }

    #[test]
    fn a_refusal_takes_those_that_have_records_beyond_it() {
        let mut queue = AckQueue::default();
        for (end, slot) in [(5, 0), (9, 1), (7, 2)] {
            queue.push(ack(end, slot));
        }
        let mut due = DueAcks::new();
        queue.take_from(Offset::new(5), &mut due);
        assert_eq!(slots(&due), [2, 1]);
        due.clear();
        queue.take_all(&mut due);
        assert_eq!(slots(&due), [0]);
    }

    #[test]
    fn readers_of_committed_data_wait_for_the_last_stable_offset() {
        let reader: Arc<dyn DataWaiter> = Arc::new(IgnoringWaiter);
        let mut queue = DataQueue::default();
        queue.push(Offset::new(3), false, Arc::downgrade(&reader));
        queue.push(Offset::new(3), true, Arc::downgrade(&reader));
        let mut due = DueReaders::new();
        queue.take_readable(Offset::new(3), Offset::new(3), &mut due);
        assert_eq!(due.len(), 0);
        queue.take_readable(Offset::new(4), Offset::new(3), &mut due);
        assert_eq!(due.len(), 1);
        assert!(queue.has_read_committed());
    }

    #[test]
    fn readers_that_are_gone_do_not_pile_up() {
        let mut queue = DataQueue::default();
        for _ in 0..10_000 {
            let reader: Arc<dyn DataWaiter> = Arc::new(IgnoringWaiter);
            queue.push(Offset::new(3), false, Arc::downgrade(&reader));
        }
        assert!(queue.reads.len() <= 8);
    }
}
