//! The replicas that a node leads, as `sender` sees them.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::{BrokerEpoch, NodeId, Offset, TopicPartition};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{led_partition, partition};
use crate::stream::replication::{
    AppendSubscriber, FollowerOffsets, FollowerState, LeaderOffsets, LeaderReplicas, LedPartition,
    LogChunk, NotLeading, RejectReason, RemotePrefix, ReplicatedBatch, ResumePoint,
};

/// A call from a link to a leader's replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LeaderEvent {
    /// Partition, follower and flushed end.
    Acked(i32, i32, i64),
    /// Partition, follower and why it rejected the session.
    Lost(i32, i32, Option<RejectReason>),
}

/// Logs in memory that a node leads. Appended records count as flushed at once.
#[derive(Default)]
pub(crate) struct FakeLeaders {
    logs: Mutex<BTreeMap<TopicPartition, LeaderLog>>,
    changes: watch::Sender<u64>,
    events: watch::Sender<Vec<LeaderEvent>>,
}

struct LeaderLog {
    led: LedPartition,
    followers: Vec<NodeId>,
    local_start: Offset,
    records: Vec<ReplicatedBatch>,
    subscribers: BTreeMap<NodeId, Arc<dyn AppendSubscriber>>,
    acked: BTreeMap<NodeId, Offset>,
}

impl LeaderLog {
    fn end(&self) -> Offset {
        self.records.last().map_or(Offset::FIRST, |batch| batch.end)
    }

    fn offsets(&self) -> LeaderOffsets {
        let high_watermark = self.acked.values().copied().min().unwrap_or(Offset::FIRST);
        LeaderOffsets {
            high_watermark,
            log_start: Offset::FIRST,
        }
    }
}

impl FakeLeaders {
    /// Starts to lead a partition with these followers.
    pub(crate) fn lead(&self, index: i32, followers: &[i32]) {
        let followers: Vec<_> = followers.iter().map(|&id| NodeId::new(id)).collect();
        let acked = followers.iter().map(|&id| (id, Offset::FIRST)).collect();
        let log = LeaderLog {
            led: led_partition(index),
            followers,
            local_start: Offset::FIRST,
            records: vec![],
            subscribers: BTreeMap::new(),
            acked,
        };
        self.logs.lock().insert(partition(index), log);
        self.changes.send_modify(|changes| *changes += 1);
    }

    pub(crate) fn resign(&self, index: i32) {
        self.logs.lock().remove(&partition(index));
        self.changes.send_modify(|changes| *changes += 1);
    }

    pub(crate) fn add_follower(&self, index: i32, follower: i32) {
        let follower = NodeId::new(follower);
        let added = self.with_log(led_partition(index), |log| {
            log.followers.push(follower);
            log.acked.insert(follower, Offset::FIRST);
        });
        added.expect("the partition is led");
        self.changes.send_modify(|changes| *changes += 1);
    }

    pub(crate) fn append(&self, index: i32, batch: ReplicatedBatch) {
        let mut logs = self.logs.lock();
        let log = logs
            .get_mut(&partition(index))
            .expect("the partition is led");
        assert_eq!(batch.previous, log.end());
        log.records.push(batch.clone());
        for subscriber in log.subscribers.values() {
            subscriber.appended(log.led, batch.clone());
        }
    }

    pub(crate) fn set_local_start(&self, index: i32, start: i64) {
        let set = self.with_log(led_partition(index), |log| {
            log.local_start = Offset::new(start);
        });
        set.expect("the partition is led");
    }

    /// As if another follower had acknowledged everything before this offset.
    pub(crate) fn set_high_watermark(&self, index: i32, end: i64) {
        let set = self.with_log(led_partition(index), |log| {
            log.acked = BTreeMap::from([(NodeId::new(i32::MAX), Offset::new(end))]);
        });
        set.expect("the partition is led");
    }

    pub(crate) fn has_subscribers(&self, index: i32) -> bool {
        self.logs
            .lock()
            .get(&partition(index))
            .is_some_and(|log| !log.subscribers.is_empty())
    }

    /// All events so far.
    pub(crate) fn events(&self) -> Vec<LeaderEvent> {
        self.events.borrow().clone()
    }

    /// Waits until all followers have acknowledged all records.
    pub(crate) async fn wait_until_acked(&self, index: i32) {
        let is_acked = || {
            let logs = self.logs.lock();
            let log = &logs[&partition(index)];
            log.acked.values().all(|acked| *acked == log.end())
        };
        self.events
            .subscribe()
            .wait_for(|_| is_acked())
            .await
            .expect("the sender lives as long as `self`");
    }

    fn with_log<T>(
        &self,
        led: LedPartition,
        action: impl FnOnce(&mut LeaderLog) -> T,
    ) -> Result<T, NotLeading> {
        let mut logs = self.logs.lock();
        logs.get_mut(&led.partition)
            .filter(|log| log.led == led)
            .map(action)
            .ok_or(NotLeading)
    }
}

impl LeaderReplicas for FakeLeaders {
    fn led_partitions_for(&self, follower: NodeId) -> Vec<LedPartition> {
        self.logs
            .lock()
            .values()
            .filter(|log| log.followers.contains(&follower))
            .map(|log| log.led)
            .collect()
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    fn resume_point(
        &self,
        led: LedPartition,
        _: NodeId,
        state: &FollowerState,
    ) -> Result<ResumePoint, NotLeading> {
        self.with_log(led, |log| {
            let truncate_to = state.flushed_end.min(log.end());
            ResumePoint {
                epochs: vec![],
                leader_log: None,
                truncate_to,
                start_at: truncate_to.max(log.local_start),
                remote_prefix: (truncate_to < log.local_start).then(|| RemotePrefix {
                    log_start: Offset::FIRST,
                    producers: Bytes::new(),
                }),
            }
        })
    }

    fn read_producers(&self, led: LedPartition, at: Offset) -> Result<Bytes, NotLeading> {
        self.with_log(led, |_| format!("producers at {at}").into())
    }

    fn subscribe(
        &self,
        led: LedPartition,
        follower: NodeId,
        subscriber: Arc<dyn AppendSubscriber>,
    ) -> Result<Offset, NotLeading> {
        self.with_log(led, |log| {
            log.subscribers.insert(follower, subscriber);
            log.end()
        })
    }

    fn unsubscribe(&self, led: LedPartition, subscriber: &dyn AppendSubscriber) {
        let _ = self.with_log(led, |log| {
            log.subscribers
                .retain(|_, known| !std::ptr::addr_eq(Arc::as_ptr(known), subscriber));
        });
    }

    fn read(
        &self,
        led: LedPartition,
        _follower: NodeId,
        from: Offset,
        max_bytes: usize,
    ) -> Result<LogChunk, NotLeading> {
        self.with_log(led, |log| {
            let mut bytes = 0;
            let fits = |batch: &&ReplicatedBatch| {
                let first = bytes == 0;
                bytes += batch.bytes.len();
                first || bytes <= max_bytes
            };
            let later = log.records.iter().filter(|batch| batch.base >= from);
            let batches: Vec<_> = later.take_while(fits).cloned().collect();
            let is_last = batches.last().is_none_or(|batch| batch.end == log.end());
            LogChunk { batches, is_last }
        })
    }

    fn bytes_from(&self, led: LedPartition, from: Offset) -> Result<u64, NotLeading> {
        self.with_log(led, |log| {
            let later = log.records.iter().filter(|batch| batch.base >= from);
            later.map(|batch| batch.bytes.len() as u64).sum()
        })
    }

    fn leader_offsets(&self, led: LedPartition) -> Result<LeaderOffsets, NotLeading> {
        self.with_log(led, |log| log.offsets())
    }

    fn on_follower_ack(
        &self,
        led: LedPartition,
        follower: NodeId,
        _: BrokerEpoch,
        offsets: FollowerOffsets,
    ) {
        let flushed_end = offsets.flushed_end;
        let _ = self.with_log(led, |log| {
            let before = log.offsets();
            let acked = log.acked.entry(follower).or_insert(Offset::FIRST);
            *acked = flushed_end.max(*acked);
            let offsets = log.offsets();
            for subscriber in log.subscribers.values().filter(|_| offsets != before) {
                subscriber.moved(led, offsets);
            }
        });
        let event = LeaderEvent::Acked(
            led.partition.partition.get(),
            follower.get(),
            flushed_end.get(),
        );
        self.events.send_modify(|events| events.push(event));
    }

    fn on_session_end(&self, led: LedPartition, follower: NodeId, reason: Option<&RejectReason>) {
        let event = LeaderEvent::Lost(
            led.partition.partition.get(),
            follower.get(),
            reason.cloned(),
        );
        self.events.send_modify(|events| events.push(event));
    }

    fn on_link_failure(&self, _: LedPartition, _: NodeId, _: BrokerEpoch) {}
}
