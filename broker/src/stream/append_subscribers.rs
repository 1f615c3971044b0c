//! Sends a leader's new records to its followers, while the leader flushes them itself (rule 18).
//!
//! So followers may have records that the leader's disk then refuses. Logs are compared by leader
//! epoch and offset, so no other record may get these offsets in the same epoch. The epoch is
//! *sealed*: it accepts no more appends, and the leader asks for the next one.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::{NodeId, Offset};
use chronik_base::record::batch::BatchHeader;
use parking_lot::Mutex;
use smallvec::SmallVec;

use super::replication::{AppendSubscriber, LeaderOffsets, LedPartition, ReplicatedBatch};
use super::signals::AppliedVersion;
use crate::log::AppendObserver;
use crate::metadata::Capability;

/// A partition sends no further batch early while this much is sent and not flushed. A new subscriber
/// gets all that at once, so it must fit into a follower's queue.
const MAX_EARLY_BYTES: usize = 1 << 20;

/// The followers that receive the new records of one leader epoch.
pub(super) struct AppendSubscribers {
    led: LedPartition,
    /// Records are sent before their flush once it has the command that ends a sealed epoch.
    version: AppliedVersion,
    stream: Mutex<RecordStream>,
}

struct RecordStream {
    /// Records that were appended in this leader epoch and are not on disk yet.
    unflushed: VecDeque<ReplicatedBatch>,
    /// The number of batches at the front of `unflushed` that all subscribers have received.
    published: usize,
    published_bytes: usize,
    /// The end of what is on disk. Subscribers have received everything below.
    flushed_end: Offset,
    /// The end of the last batch that any subscriber has received.
    sent_end: Offset,
    /// Whether the disk has refused a batch that a subscriber had received.
    is_sealed: bool,
    /// The log end at the start of the leader epoch. Followers can subscribe once everything below
    /// is on disk.
    epoch_start: Offset,
    subscribers: SmallVec<(NodeId, Arc<dyn AppendSubscriber>), 2>,
}

impl AppendSubscribers {
    /// Begins a leader epoch, in which nothing has been appended yet.
    pub(super) fn new(
        led: LedPartition,
        flushed_end: Offset,
        log_end: Offset,
        version: AppliedVersion,
    ) -> Self {
        Self {
            led,
            version,
            stream: Mutex::new(RecordStream {
                unflushed: VecDeque::new(),
                published: 0,
                published_bytes: 0,
                flushed_end,
                sent_end: Offset::FIRST,
                is_sealed: false,
                epoch_start: log_end,
                subscribers: SmallVec::new(),
            }),
        }
    }

    /// Whether this epoch accepts no more appends, because followers may have records that the
    /// leader's disk has refused.
    pub(super) fn is_sealed(&self) -> bool {
        self.stream.lock().is_sealed
    }

    /// The end of the last batch that was sent to any follower.
    pub(super) fn sent_end(&self) -> Offset {
        self.stream.lock().sent_end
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
        let stream = &mut *stream;
        for batch in stream.unflushed.range(..stream.published) {
            subscriber.appended(self.led, batch.clone());
            stream.sent_end = stream.sent_end.max(batch.end);
        }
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

    /// The records below `end` are on disk now. Sends those that were not sent before. Returns
    /// whether this made it possible for followers to subscribe.
    pub(super) fn flushed(&self, end: Offset) -> bool {
        let mut stream = self.stream.lock();
        let was_ready = stream.is_ready();
        let count = stream.unflushed.partition_point(|batch| batch.end <= end);
        stream.publish(self.led, count);
        stream.published_bytes -= total_bytes(stream.unflushed.range(..count));
        stream.unflushed.drain(..count);
        stream.published -= count;
        if self.version.supports(Capability::EarlySend) {
            stream.publish_early(self.led);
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

    /// Sends the subscribers what they lack of the first `count` unflushed batches.
    fn publish(&mut self, led: LedPartition, count: usize) {
        for batch in self.unflushed.range(self.published.min(count)..count) {
            self.published_bytes += batch.bytes.len();
            for (_, subscriber) in &self.subscribers {
                subscriber.appended(led, batch.clone());
                self.sent_end = batch.end;
            }
        }
        self.published = self.published.max(count);
    }

    fn publish_early(&mut self, led: LedPartition) {
        while self.published < self.unflushed.len() && self.published_bytes < MAX_EARLY_BYTES {
            self.publish(led, self.published + 1);
        }
    }
}

fn total_bytes<'a>(batches: impl Iterator<Item = &'a ReplicatedBatch>) -> usize {
    batches.map(|batch| batch.bytes.len()).sum()
}

impl AppendObserver for AppendSubscribers {
    fn appended(&self, base: Offset, batches: Bytes) {
        let mut stream = self.stream.lock();
        stream.unflushed.extend(split_batches(base, batches));
        if self.version.supports(Capability::EarlySend) {
            stream.publish_early(self.led);
        }
    }

    fn refused(&self, from: Offset) {
        let mut stream = self.stream.lock();
        let kept = stream.unflushed.partition_point(|batch| batch.end <= from);
        stream.unflushed.truncate(kept);
        stream.published = stream.published.min(kept);
        stream.published_bytes = total_bytes(stream.unflushed.range(..stream.published));
        #[cfg(any(test, feature = "testing"))]
        if crate::planted_bugs::is_planted(crate::planted_bugs::PlantedBug::SentOffsetReused) {
            return;
        }
        stream.is_sealed |= from < stream.sent_end;
    }

    fn allows_append(&self) -> bool {
        !self.is_sealed()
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
        AppendSubscribers::new(led, at(flushed_end), at(log_end), AppliedVersion::default())
    }

    /// The subscribers of an empty log, which get records before the leader's flush.
    fn early_subscribers() -> (AppendSubscribers, Arc<SentRecords>) {
        let subscribers = subscribers(0, 0);
        subscribers.version.set(Capability::EarlySend.since());
        (subscribers, Arc::default())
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
        assert!(subscribers.allows_append());
    }

    #[test]
    fn rule_18_each_record_is_sent_once_before_its_flush() {
        let (subscribers, sent) = early_subscribers();
        append(&subscribers, 0, 2);
        append(&subscribers, 2, 1);
        subscribers.flushed(at(2));
        assert_eq!(subscribers.subscribe(FOLLOWER, sent.clone()), Some(at(2)));
        append(&subscribers, 3, 2);
        assert_eq!(sent.take(), [(2, 3), (3, 5)]);
        subscribers.flushed(at(5));
        assert_eq!(sent.take(), []);
    }

    #[test]
    fn a_new_subscriber_of_a_slow_leader_gets_a_bounded_part_of_what_is_not_flushed() {
        let (subscribers, sent) = early_subscribers();
        let fitting = MAX_EARLY_BYTES.div_ceil(batch(100).len());
        for number in 0..fitting as i64 + 5 {
            append(&subscribers, 100 * number, 100);
        }
        subscribers.subscribe(FOLLOWER, sent.clone());
        assert_eq!(sent.take().len(), fitting);
        subscribers.flushed(at(200));
        assert_eq!(sent.take().len(), 2);
    }

    #[test]
    fn rule_18_records_stay_in_order_when_early_sending_begins() {
        let (subscribers, sent) = (subscribers(0, 0), Arc::new(SentRecords::default()));
        subscribers.subscribe(FOLLOWER, sent.clone());
        append(&subscribers, 0, 2);
        subscribers.version.set(Capability::EarlySend.since());
        append(&subscribers, 2, 1);
        subscribers.flushed(at(2));
        assert_eq!(sent.take(), [(0, 2), (2, 3)]);
    }

    #[test]
    fn rule_18_only_the_refusal_of_a_sent_record_seals_the_epoch() {
        let (subscribers, sent) = early_subscribers();
        append(&subscribers, 0, 2);
        subscribers.refused(at(0));
        assert!(subscribers.allows_append(), "there was no subscriber");
        append(&subscribers, 0, 1);
        subscribers.subscribe(FOLLOWER, sent.clone());
        subscribers.unsubscribe(&*sent);
        subscribers.refused(at(0));
        assert_eq!(sent.take(), [(0, 1)]);
        assert!(!subscribers.allows_append());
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
