//! The partitions in which a consumer has read everything. Its next Fetch requests skip them until
//! they change, so the work of a request follows the partitions that have news.
//!
//! A partition reports at once that its high watermark has moved, or that its leader has changed.
//! Rarer changes, such as a new log start, are found by reading all partitions again: after
//! [`MAX_AGE`], after a change of the metadata, and before a response without records.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Poll, Waker};
use std::time::Duration;

use chronik_base::ids::Offset;
use chronik_core::log::{BrokerTopicMetrics, TopicCounter};
use chronik_core::stream::{DataWaiter, Partition};
use chronik_protocol::ErrorCode;
use chronik_protocol::fetch::{FetchPartition, PartitionData};
use chronik_protocol::fields::TopicRef;
use foldhash::HashMap;
use foldhash::fast::RandomState;
use indexmap::IndexMap;
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep_until};

/// No partition is skipped for longer. It is half of the time for which consumers wait by default.
pub(crate) const MAX_AGE: Duration = Duration::from_millis(250);

/// A partition that a consumer fetches.
#[derive(Debug, Clone)]
pub(crate) struct OrderedFetch {
    /// Its place in the response. Partitions are read in this order, but those that change while
    /// the request waits come last.
    pub(crate) position: u64,
    pub(crate) fetch: FetchPartition,
}

/// What decides about the response for a partition, besides the partition and its entry in the
/// request.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FetchConditions {
    pub(crate) image_index: u64,
    pub(crate) leader_only: bool,
}

/// The idle partitions of a fetch session, or of a connection that fetches without one. All have a
/// replica on this node, which bounds their number. They don't keep these replicas in memory. A
/// connection frees its own together with its buffers.
#[derive(Debug, Default)]
pub(crate) struct IdlePartitions {
    /// None is removed before all are, so that their indexes stay the same.
    topics: IndexMap<TopicRef, IdleTopic, RandomState>,
    len: usize,
    /// `None` before the first partition is added.
    watch: Option<Watch>,
    conditions: FetchConditions,
    /// The number of calls of `select`.
    lists: u64,
}

#[derive(Debug)]
struct Watch {
    changes: Arc<Mutex<Changes>>,
    /// Ends at [`MAX_AGE`]. All requests share it, because a new timer takes a system call if it is
    /// the runtime's next.
    expiry: Pin<Box<Sleep>>,
}

#[derive(Debug)]
struct IdleTopic {
    metrics: Arc<BrokerTopicMetrics>,
    partitions: HashMap<i32, IdlePartition>,
}

#[derive(Debug)]
struct IdlePartition {
    /// Its offset is the high watermark, and the last stable offset.
    requested: OrderedFetch,
    log_start_offset: i64,
    /// The last list that has named it.
    list: u64,
    _waiter: Arc<ChangeWaiter>,
}

/// The index of a topic in [`IdlePartitions::topics`], and that of a partition.
type PartitionKey = (usize, i32);

#[derive(Debug, Default)]
struct Changes {
    partitions: Vec<PartitionKey>,
    /// Of the request that waits.
    waker: Option<Waker>,
}

#[derive(Debug)]
struct ChangeWaiter {
    key: PartitionKey,
    changes: Arc<Mutex<Changes>>,
}

impl DataWaiter for ChangeWaiter {
    fn changed(&self) {
        let mut changes = self.changes.lock();
        changes.partitions.push(self.key);
        let waker = changes.waker.take();
        drop(changes);
        waker.into_iter().for_each(Waker::wake);
    }
}

impl IdlePartitions {
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn contains(&self, topic: &TopicRef, index: i32) -> bool {
        self.get(topic, index).is_some()
    }

    fn get(&self, topic: &TopicRef, index: i32) -> Option<&IdlePartition> {
        self.topics.get(topic)?.partitions.get(&index)
    }

    /// Adds a partition if `data`, which was just read for it, shows that it is idle.
    pub(crate) fn add_if_idle(
        &mut self,
        requested: &OrderedFetch,
        partition: &Partition,
        data: &PartitionData,
        now: Instant,
    ) -> bool {
        let fetch = &requested.fetch;
        let is_idle = data.error == ErrorCode::None
            && data.diverging_epoch.is_none()
            && data.preferred_read_replica.is_none()
            && data.high_watermark == fetch.fetch_offset
            && data.last_stable_offset == fetch.fetch_offset;
        if !is_idle {
            return false;
        }
        let watch = self.watch.get_or_insert_with(|| Watch {
            changes: Arc::default(),
            expiry: Box::pin(sleep_until(now + MAX_AGE)),
        });
        let entry = self.topics.entry(fetch.topic.clone());
        let waiter = Arc::new(ChangeWaiter {
            key: (entry.index(), fetch.index),
            changes: Arc::clone(&watch.changes),
        });
        let weak: Weak<ChangeWaiter> = Arc::downgrade(&waiter);
        partition.when_readable(Offset::new(fetch.fetch_offset), false, weak);
        let topic = entry.or_insert_with(|| IdleTopic {
            metrics: Arc::clone(partition.log().topic_metrics()),
            partitions: HashMap::default(),
        });
        let idle = IdlePartition {
            requested: requested.clone(),
            log_start_offset: data.log_start_offset,
            list: self.lists,
            _waiter: waiter,
        };
        self.len += usize::from(topic.partitions.insert(fetch.index, idle).is_none());
        true
    }

    pub(crate) fn remove(&mut self, topic: &TopicRef, index: i32) {
        if let Some(topic) = self.topics.get_mut(topic) {
            self.len -= usize::from(topic.partitions.remove(&index).is_some());
        }
    }

    /// Takes the complete list of a request without a session. Keeps the partitions that it asks for
    /// as before, and returns the rest of the list.
    pub(crate) fn select(&mut self, list: &[FetchPartition]) -> Vec<OrderedFetch> {
        self.lists += 1;
        let mut others = Vec::new();
        for (fetch, position) in list.iter().zip(0..) {
            let topic = self.topics.get_mut(&fetch.topic);
            match topic.and_then(|topic| topic.partitions.get_mut(&fetch.index)) {
                Some(idle) if idle.requested.fetch == *fetch && idle.list != self.lists => {
                    (idle.requested.position, idle.list) = (position, self.lists);
                }
                _ => others.push(OrderedFetch {
                    position,
                    fetch: fetch.clone(),
                }),
            }
        }
        let kept = list.len() - others.len();
        if std::mem::replace(&mut self.len, kept) > kept {
            for topic in self.topics.values_mut() {
                topic.partitions.retain(|_, idle| idle.list == self.lists);
            }
        }
        others
    }

    /// Removes and returns all partitions, unless they were read under these conditions.
    pub(crate) fn take_unless(&mut self, conditions: FetchConditions) -> Vec<OrderedFetch> {
        if std::mem::replace(&mut self.conditions, conditions) == conditions {
            return Vec::new();
        }
        self.take_all()
    }

    /// Removes and returns the partitions that have changed, or all after [`MAX_AGE`].
    pub(crate) fn take_changed(&mut self, now: Instant) -> Vec<OrderedFetch> {
        let Some(watch) = self
            .watch
            .as_ref()
            .filter(|watch| now < watch.expiry.deadline())
        else {
            return self.take_all();
        };
        let changes = std::mem::take(&mut *watch.changes.lock());
        let changed: Vec<_> = (changes.partitions.into_iter())
            .filter_map(|(topic, index)| self.topics[topic].partitions.remove(&index))
            .map(|idle| idle.requested)
            .collect();
        self.len -= changed.len();
        changed
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    pub(crate) fn take_all(&mut self) -> Vec<OrderedFetch> {
        (self.len, self.watch) = (0, None);
        let topics = self.topics.drain(..);
        let partitions = topics.flat_map(|(_, topic)| topic.partitions.into_values());
        partitions.map(|idle| idle.requested).collect()
    }

    /// Waits until `take_changed` may return something.
    pub(crate) async fn changed(&mut self) {
        std::future::poll_fn(|task| {
            let Some(watch) = self.watch.as_mut().filter(|_| self.len > 0) else {
                return Poll::Pending;
            };
            if watch.expiry.as_mut().poll(task).is_ready() {
                return Poll::Ready(());
            }
            let mut changes = watch.changes.lock();
            if !changes.partitions.is_empty() {
                return Poll::Ready(());
            }
            changes.waker = Some(task.waker().clone());
            Poll::Pending
        })
        .await;
    }

    /// The response for an entry of a request, if its partition is idle.
    pub(crate) fn data(
        &self,
        fetch: &FetchPartition,
        read_committed: bool,
    ) -> Option<PartitionData> {
        let idle = self.get(&fetch.topic, fetch.index)?;
        Some(PartitionData {
            high_watermark: idle.requested.fetch.fetch_offset,
            last_stable_offset: idle.requested.fetch.fetch_offset,
            log_start_offset: idle.log_start_offset,
            aborted: read_committed.then(Vec::new),
            ..PartitionData::without_records(fetch.index, ErrorCode::None)
        })
    }

    /// Counts a request for each partition, in the metrics of its topic.
    pub(crate) fn count_request(&self) {
        for topic in self.topics.values() {
            let partitions = topic.partitions.len() as u64;
            topic.metrics.add(TopicCounter::FetchRequests, partitions);
        }
    }
}
