//! Sends a leader's new records to its followers, as soon as they are on the leader's own disk.
//!
//! A reference to each record is kept from its append until its flush. So no follower ever has a
//! record that its leader may still lose: if the leader's disk refuses an append, no other node has
//! a copy of it, and its offsets can be used again within the same leader epoch.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::{NodeId, Offset};
use chronik_base::record::batch::BatchHeader;
use parking_lot::Mutex;
use smallvec::SmallVec;

use super::replication::{AppendSubscriber, LeaderOffsets, LedPartition, ReplicatedBatch};
use crate::log::AppendObserver;

/// The followers that receive the new records of one leader epoch.
pub(super) struct AppendSubscribers {
    led: LedPartition,
    stream: Mutex<RecordStream>,
}

struct RecordStream {
    /// Records that were appended in this leader epoch and are not on disk yet.
    unflushed: VecDeque<ReplicatedBatch>,
    /// The end of what is on disk. Subscribers have received everything below.
    flushed_end: Offset,
    /// The log end at the start of the leader epoch. Followers can subscribe once everything below
    /// is on disk.
    epoch_start: Offset,
    subscribers: SmallVec<[(NodeId, Arc<dyn AppendSubscriber>); 2]>,
}

impl AppendSubscribers {
    /// Begins a leader epoch, in which nothing has been appended yet.
    pub(super) fn new(led: LedPartition, flushed_end: Offset, log_end: Offset) -> Self {
        Self {
            led,
            stream: Mutex::new(RecordStream {
                unflushed: VecDeque::new(),
                flushed_end,
                epoch_start: log_end,
                subscribers: SmallVec::new(),
            }),
        }
    }

    /// Whether followers can subscribe.
    pub(super) fn is_ready(&self) -> bool {
        self.stream.lock().is_ready()
    }

    /// Adds a subscriber, which replaces the one that the follower had. Returns the first offset
    /// that it will receive, or `None` while followers cannot subscribe.
    pub(super) fn subscribe(
        &self,
        follower: NodeId,
        subscriber: Arc<dyn AppendSubscriber>,
    ) -> Option<Offset> {
        let mut stream = self.stream.lock();
        if !stream.is_ready() {
            return None;
        }
        stream.subscribers.retain(|(known, _)| *known != follower);
        stream.subscribers.push((follower, subscriber));
        Some(stream.flushed_end)
    }

    pub(super) fn unsubscribe(&self, subscriber: &dyn AppendSubscriber) {
        self.stream
            .lock()
            .subscribers
            .retain(|(_, known)| !std::ptr::addr_eq(Arc::as_ptr(known), subscriber));
    }

    /// Removes the subscribers of nodes that are not among `replicas`.
    pub(super) fn retain_replicas(&self, replicas: &[NodeId]) {
        self.stream
            .lock()
            .subscribers
            .retain(|(follower, _)| replicas.contains(follower));
    }

    /// Sends the records below `end`, which are on disk now. Returns whether this made it possible
    /// for followers to subscribe.
    pub(super) fn flushed(&self, end: Offset) -> bool {
        let mut stream = self.stream.lock();
        let was_ready = stream.is_ready();
        while let Some(batch) = stream.unflushed.pop_front_if(|batch| batch.end <= end) {
            for (_, subscriber) in &stream.subscribers {
                subscriber.appended(self.led, batch.clone());
            }
        }
        stream.flushed_end = stream.flushed_end.max(end);
        !was_ready && stream.is_ready()
    }

    /// The disk refused all records from `from` on, so they need not be flushed before followers
    /// can subscribe. Returns whether this made it possible for them.
    pub(super) fn lower_epoch_start(&self, from: Offset) -> bool {
        let mut stream = self.stream.lock();
        let was_ready = stream.is_ready();
        stream.epoch_start = stream.epoch_start.min(from);
        !was_ready && stream.is_ready()
    }

    /// Sends a new high watermark or log start.
    pub(super) fn send_offsets(&self, offsets: LeaderOffsets) {
        for (_, subscriber) in &self.stream.lock().subscribers {
            subscriber.moved(self.led, offsets);
        }
    }
}

impl RecordStream {
    fn is_ready(&self) -> bool {
        self.flushed_end >= self.epoch_start
    }
}

impl AppendObserver for AppendSubscribers {
    fn appended(&self, base: Offset, batches: Bytes) {
        self.stream
            .lock()
            .unflushed
            .extend(split_batches(base, batches));
    }

    fn refused(&self, from: Offset) {
        let mut stream = self.stream.lock();
        let kept = stream.unflushed.partition_point(|batch| batch.end <= from);
        stream.unflushed.truncate(kept);
    }
}

/// Splits stored batches into one [`ReplicatedBatch`] each. `previous` is the end of the batch before
/// them.
pub(super) fn split_batches(
    previous: Offset,
    batches: Bytes,
) -> impl Iterator<Item = ReplicatedBatch> {
    let (mut previous, mut rest) = (previous, batches);
    std::iter::from_fn(move || {
        let header = BatchHeader::read(&rest)
            .ok()
            .filter(|header| header.size() <= rest.len())?;
        let batch = ReplicatedBatch {
            previous,
            base: header.base(),
            end: header.end(),
            bytes: rest.split_to(header.size()),
        };
        previous = batch.end;
        Some(batch)
    })
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::{LeaderEpoch, PartitionIndex, TopicId, TopicPartition};

    use super::*;
    use crate::stream::testing::{SentRecords, batch};

    const FOLLOWER: NodeId = NodeId::new(1);

    fn subscribers(flushed_end: i64, log_end: i64) -> AppendSubscribers {
        let topic = TopicId::from_bytes([3; 16]).expect("not zero");
        let partition = TopicPartition {
            topic,
            partition: PartitionIndex::FIRST,
        };
        let led = LedPartition {
            partition,
            epoch: LeaderEpoch::new(1),
        };
        AppendSubscribers::new(led, at(flushed_end), at(log_end))
    }

    fn at(offset: i64) -> Offset {
        Offset::new(offset)
    }

    fn append(subscribers: &AppendSubscribers, base: i64, records: usize) {
        let mut bytes = batch(records).to_vec();
        chronik_base::record::batch::set_offset_and_epoch(
            &mut bytes,
            at(base),
            LeaderEpoch::new(1),
        );
        subscribers.appended(at(base), bytes.into());
    }

    #[test]
    fn a_subscriber_gets_what_is_flushed_in_order() {
        let (subscribers, sent) = (subscribers(10, 10), Arc::new(SentRecords::default()));
        append(&subscribers, 10, 2);
        assert_eq!(subscribers.subscribe(FOLLOWER, sent.clone()), Some(at(10)));
        append(&subscribers, 12, 3);
        assert_eq!(sent.take(), []);
        subscribers.flushed(at(12));
        assert_eq!(sent.take(), [(10, 12)]);
        subscribers.flushed(at(15));
        assert_eq!(sent.take(), [(12, 15)]);
        let successor = Arc::new(SentRecords::default());
        assert_eq!(
            subscribers.subscribe(FOLLOWER, successor.clone()),
            Some(at(15))
        );
        subscribers.unsubscribe(&*sent);
        append(&subscribers, 15, 1);
        subscribers.flushed(at(16));
        assert_eq!((sent.take(), successor.take()), (vec![], vec![(15, 16)]));
        subscribers.unsubscribe(&*successor);
        append(&subscribers, 16, 1);
        subscribers.flushed(at(17));
        assert_eq!(successor.take(), []);
    }

    #[test]
    fn what_the_disk_refused_is_sent_to_no_follower() {
        let (subscribers, sent) = (subscribers(0, 0), Arc::new(SentRecords::default()));
        subscribers
            .subscribe(FOLLOWER, sent.clone())
            .expect("everything is flushed");
        append(&subscribers, 0, 2);
        append(&subscribers, 2, 2);
        subscribers.refused(at(2));
        append(&subscribers, 2, 1);
        subscribers.flushed(at(3));
        assert_eq!(sent.take(), [(0, 2), (2, 3)]);
    }

    #[test]
    fn followers_subscribe_once_the_log_is_flushed_up_to_the_start_of_the_epoch() {
        let (first, sent) = (subscribers(5, 9), Arc::new(SentRecords::default()));
        append(&first, 9, 1);
        assert_eq!(first.subscribe(FOLLOWER, sent.clone()), None);
        assert!(!first.flushed(at(7)));
        assert!(first.flushed(at(9)));
        assert_eq!(first.subscribe(FOLLOWER, sent.clone()), Some(at(9)));
        assert!(!first.flushed(at(10)), "reported only once");
        assert_eq!(sent.take(), [(9, 10)]);

        assert!(
            subscribers(5, 9).lower_epoch_start(at(5)),
            "the unflushed records are lost, so there is nothing to wait for"
        );
    }
}
