//! The traffic of Kafka clients by topic, with the names of Kafka's `BrokerTopicStats`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

/// What is counted for each topic. A request counts once for each of its partitions, as in Kafka.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopicCounter {
    /// Records appended by the leader.
    MessagesIn,
    /// Bytes appended by the leader.
    BytesIn,
    /// Bytes of records in Fetch responses.
    BytesOut,
    ProduceRequests,
    FailedProduceRequests,
    FetchRequests,
    FailedFetchRequests,
}

/// The number of variants of [`TopicCounter`].
const COUNTERS: usize = TopicCounter::FailedFetchRequests as usize + 1;

/// The counters of one topic. The logs of the topic share them, so that no request has to look them
/// up.
#[derive(Debug, Default)]
pub struct BrokerTopicMetrics([AtomicU64; COUNTERS]);

impl BrokerTopicMetrics {
    pub fn add(&self, counter: TopicCounter, count: u64) {
        self.0[counter as usize].fetch_add(count, Ordering::Relaxed);
    }

    fn totals(&self) -> TopicTotals {
        TopicTotals(self.0.each_ref().map(|it| it.load(Ordering::Relaxed)))
    }
}

/// The values of a topic's counters at one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TopicTotals([u64; COUNTERS]);

impl TopicTotals {
    pub fn get(&self, counter: TopicCounter) -> u64 {
        self.0[counter as usize]
    }
}

/// The bytes that clients have written to one log and read from it, since they were last taken.
#[derive(Debug, Default)]
pub struct ClientBytes([AtomicU64; 2]);

impl ClientBytes {
    pub(crate) fn add_in(&self, bytes: u64) {
        self.0[0].fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn add_out(&self, bytes: u64) {
        self.0[1].fetch_add(bytes, Ordering::Relaxed);
    }

    /// Returns the bytes in and out, and starts again at zero.
    pub(crate) fn take(&self) -> [u64; 2] {
        self.0.each_ref().map(|it| it.swap(0, Ordering::Relaxed))
    }
}

/// The counters of a topic, and the number of its logs.
type CountedTopic = (Arc<BrokerTopicMetrics>, usize);

/// The counters of all topics that have logs on this node.
#[derive(Debug, Default)]
pub(super) struct BrokerTopicStats(Mutex<BTreeMap<Arc<str>, CountedTopic>>);

impl BrokerTopicStats {
    /// The counters for a new log of a topic. Those of its first log begin at zero.
    pub(super) fn topic(&self, name: &str) -> Arc<BrokerTopicMetrics> {
        let mut topics = self.0.lock();
        let (metrics, logs) = topics.entry(name.into()).or_default();
        *logs += 1;
        Arc::clone(metrics)
    }

    /// Notes that a log is gone. The counters of a topic go with its last log.
    pub(super) fn remove_log(&self, name: &str) {
        let mut topics = self.0.lock();
        match topics.get_mut(name) {
            Some((_, logs @ 2..)) => *logs -= 1,
            _ => drop(topics.remove(name)),
        }
    }

    /// The traffic of each topic, ordered by name.
    pub(super) fn traffic(&self) -> Vec<(Arc<str>, TopicTotals)> {
        let topics = self.0.lock();
        let totals = topics
            .iter()
            .map(|(name, (metrics, _))| (Arc::clone(name), metrics.totals()));
        totals.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_that_was_removed_starts_at_zero_again() {
        let stats = BrokerTopicStats::default();
        let bytes = || -> Vec<(String, u64)> {
            let traffic = stats.traffic();
            let bytes = |(name, totals): &(Arc<str>, TopicTotals)| {
                (name.to_string(), totals.get(TopicCounter::BytesIn))
            };
            traffic.iter().map(bytes).collect()
        };
        for (topic, count) in [("b", 10), ("a", 1), ("a", 100)] {
            stats.topic(topic).add(TopicCounter::BytesIn, count);
        }
        assert_eq!(bytes(), [("a".to_owned(), 101), ("b".to_owned(), 10)]);
        stats.remove_log("a");
        assert_eq!(bytes()[0].1, 101, "the topic has another log");
        stats.remove_log("a");
        stats.topic("a");
        assert_eq!(bytes(), [("a".to_owned(), 0), ("b".to_owned(), 10)]);
    }
}
