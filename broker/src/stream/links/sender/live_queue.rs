//! The queue between appends and a live lane to one follower.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use chronik_base::ids::TopicPartition;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::stream::links::partition_map::PartitionMap;
use crate::stream::replication::{AppendSubscriber, LeaderOffsets, LedPartition, ReplicatedBatch};

/// The memory that the live queues to one follower share, so that it does not grow with the number
/// of lanes, and a single busy partition can use all of it.
#[derive(Debug)]
pub(super) struct QueueBudget {
    /// Bytes of record batches. An empty queue accepts one batch beyond this.
    limit: usize,
    used: AtomicUsize,
}

impl QueueBudget {
    pub(super) fn new(limit: usize) -> Arc<Self> {
        let used = AtomicUsize::new(0);
        Arc::new(Self { limit, used })
    }

    /// Takes bytes if they fit, or if `is_forced`.
    fn try_take(&self, bytes: usize, is_forced: bool) -> bool {
        let take = |used| Some(used + bytes).filter(|used| is_forced || *used <= self.limit);
        let order = Ordering::Relaxed;
        self.used.try_update(order, order, take).is_ok()
    }

    fn give_back(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// Receives the records that this node appends to any partition on a live lane.
///
/// Its size is limited, and appends never wait for it. When a batch does not fit, the partition
/// overflows: its queued records are dropped, and the catch-up lane reads them from the log.
pub(super) struct LiveQueue {
    budget: Arc<QueueBudget>,
    content: Mutex<QueueContent>,
    added: Notify,
}

#[derive(Debug, Default)]
struct QueueContent {
    /// In the order of their appends.
    batches: VecDeque<(LedPartition, ReplicatedBatch)>,
    /// The newest of each partition.
    leader_offsets: PartitionMap<(LedPartition, LeaderOffsets)>,
    overflowed: BTreeSet<TopicPartition>,
    /// Partitions whose subscription has ended, and that may still have batches in the queue.
    unsubscribed: BTreeSet<TopicPartition>,
    /// Bytes of the queued batches, and of those that were taken and not released yet.
    bytes: usize,
}

/// What `LiveQueue::take` removed from the queue.
#[derive(Debug, Default)]
pub(super) struct LiveUpdates {
    pub(super) batches: Vec<(LedPartition, ReplicatedBatch)>,
    pub(super) leader_offsets: Vec<(LedPartition, LeaderOffsets)>,
    /// Partitions of which records were dropped.
    pub(super) overflowed: BTreeSet<TopicPartition>,
}

impl LiveQueue {
    pub(super) fn new(budget: Arc<QueueBudget>) -> Self {
        Self {
            budget,
            content: Mutex::default(),
            added: Notify::new(),
        }
    }

    /// Waits until the queue has content. Cancel safe.
    pub(super) async fn added(&self) {
        self.added.notified().await;
    }

    /// Takes records of up to `max_bytes` but at least one, and everything that is not a record.
    pub(super) fn take(&self, max_bytes: usize) -> LiveUpdates {
        let mut content = self.content.lock();
        let mut bytes = 0;
        let exceeds_limit = |(_, batch): &(LedPartition, ReplicatedBatch)| {
            bytes += batch.bytes.len();
            bytes > max_bytes
        };
        let count = content
            .batches
            .iter()
            .position(exceeds_limit)
            .map_or(content.batches.len(), |at| at.max(1));
        let batches = content.batches.drain(..count).collect();
        if !content.batches.is_empty() {
            self.added.notify_one();
        }
        let leader_offsets = content.leader_offsets.drain(..).map(|(_, it)| it).collect();
        let overflowed = std::mem::take(&mut content.overflowed);
        // The next session of such a partition would see a gap before the records still queued.
        content.drop_records_of(&overflowed, &self.budget);
        LiveUpdates {
            batches,
            leader_offsets,
            overflowed,
        }
    }

    /// Notes that a partition's subscription has ended.
    pub(super) fn mark_unsubscribed(&self, partition: TopicPartition) {
        let mut content = self.content.lock();
        if !content.batches.is_empty() {
            content.unsubscribed.insert(partition);
        }
    }

    /// Drops the batches of ended subscriptions, all in one pass. Called before a new one begins: it
    /// starts at the leader's flushed end, which may be before these batches.
    pub(super) fn drop_unsubscribed(&self) {
        let mut content = self.content.lock();
        let unsubscribed = std::mem::take(&mut content.unsubscribed);
        content.drop_records_of(&unsubscribed, &self.budget);
    }

    /// Frees the space of records that were taken, once they are sent or discarded.
    pub(super) fn release(&self, bytes: usize) {
        let mut content = self.content.lock();
        content.bytes = content
            .bytes
            .checked_sub(bytes)
            .expect("only bytes that were taken are released");
        self.budget.give_back(bytes);
    }

    /// Bytes of records that are queued, or taken and not released.
    pub(super) fn bytes(&self) -> usize {
        self.content.lock().bytes
    }
}

impl Drop for LiveQueue {
    fn drop(&mut self) {
        self.budget.give_back(self.content.get_mut().bytes);
    }
}

impl QueueContent {
    fn drop_records_of(&mut self, partitions: &BTreeSet<TopicPartition>, budget: &QueueBudget) {
        if partitions.is_empty() {
            return;
        }
        let mut dropped = 0;
        self.batches.retain(|(led, batch)| {
            let kept = !partitions.contains(&led.partition);
            dropped += if kept { 0 } else { batch.bytes.len() };
            kept
        });
        self.bytes -= dropped;
        budget.give_back(dropped);
    }
}

impl AppendSubscriber for LiveQueue {
    fn appended(&self, led: LedPartition, batch: ReplicatedBatch) {
        let mut content = self.content.lock();
        if content.overflowed.contains(&led.partition) {
            return;
        }
        if self.budget.try_take(batch.bytes.len(), content.bytes == 0) {
            content.bytes += batch.bytes.len();
            content.batches.push_back((led, batch));
        } else {
            content.overflowed.insert(led.partition);
        }
        drop(content);
        self.added.notify_one();
    }

    fn moved(&self, led: LedPartition, offsets: LeaderOffsets) {
        self.content
            .lock()
            .leader_offsets
            .insert(led.partition, (led, offsets));
        self.added.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::Offset;

    use super::*;
    use crate::stream::links::testing::{batch, led_partition};

    fn ends(updates: &LiveUpdates) -> Vec<i64> {
        updates
            .batches
            .iter()
            .map(|(_, batch)| batch.end.get())
            .collect()
    }

    #[test]
    fn records_are_taken_in_order_and_only_the_newest_offsets() {
        let queue = LiveQueue::new(QueueBudget::new(1_000));
        let offsets = |high_watermark: i64| LeaderOffsets {
            high_watermark: Offset::new(high_watermark),
            log_start: Offset::FIRST,
        };
        queue.appended(led_partition(0), batch(0, 1));
        queue.moved(led_partition(0), offsets(1));
        queue.appended(led_partition(1), batch(0, 2));
        queue.moved(led_partition(0), offsets(2));
        let taken = queue.take(usize::MAX);
        assert_eq!(ends(&taken), [1, 2]);
        assert_eq!(taken.leader_offsets, [(led_partition(0), offsets(2))]);
    }

    #[test]
    fn a_partition_that_does_not_fit_overflows_and_loses_its_queued_records() {
        let size = batch(0, 1).bytes.len();
        let queue = LiveQueue::new(QueueBudget::new(2 * size));
        queue.appended(led_partition(0), batch(0, 1));
        queue.appended(led_partition(1), batch(0, 1));
        queue.appended(led_partition(1), batch(1, 2));
        queue.appended(led_partition(1), batch(2, 3));
        let first = queue.take(size);
        assert_eq!((ends(&first), first.overflowed.len()), (vec![1], 1));
        assert_eq!(queue.bytes(), size, "records count until they are released");
        queue.release(size);
        assert_eq!(ends(&queue.take(usize::MAX)), Vec::<i64>::new());
        queue.appended(led_partition(1), batch(3, 4));
        assert_eq!(
            ends(&queue.take(usize::MAX)),
            [4],
            "the next records are queued again"
        );
    }

    #[test]
    fn the_queues_to_a_follower_share_their_limit() {
        let budget = QueueBudget::new(3 * batch(0, 1).bytes.len());
        let [one, other] = [(); 2].map(|()| LiveQueue::new(Arc::clone(&budget)));
        for base in 0..2 {
            one.appended(led_partition(0), batch(base, base + 1));
            other.appended(led_partition(1), batch(base, base + 1));
        }
        assert_eq!(one.take(usize::MAX).overflowed.len(), 0);
        assert_eq!(other.take(usize::MAX).overflowed.len(), 1);
        drop((one, other));
        assert_eq!(budget.used.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn a_new_subscription_finds_no_records_of_the_one_before() {
        let queue = LiveQueue::new(QueueBudget::new(1_000));
        queue.appended(led_partition(0), batch(1, 2));
        queue.appended(led_partition(1), batch(4, 5));
        queue.mark_unsubscribed(led_partition(0).partition);
        queue.drop_unsubscribed();
        queue.appended(led_partition(0), batch(0, 1));
        queue.drop_unsubscribed();
        assert_eq!(ends(&queue.take(usize::MAX)), [5, 1]);
    }

    #[test]
    fn a_single_record_larger_than_the_queue_goes_through() {
        let queue = LiveQueue::new(QueueBudget::new(1));
        queue.appended(led_partition(0), batch(0, 1));
        let taken = queue.take(1);
        assert_eq!((ends(&taken), taken.overflowed.len()), (vec![1], 0));
    }
}
