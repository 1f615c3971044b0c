//! The committed offsets of one group, the commits that are being written, and the offsets in open
//! transactions (rule txn-offsets).

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::ProducerId;
use chronik_base::record::TransactionResult;
use chronik_core::metadata::Image;

use super::memory;
use super::records::{CommittedOffset, OffsetKey};

/// An offset in the log whose transaction has not ended.
#[derive(Debug)]
struct TransactionalOffset {
    producer: ProducerId,
    /// `None` if a later record of the log is committed already.
    value: Option<CommittedOffset>,
}

#[derive(Debug, Default)]
pub(crate) struct GroupOffsets {
    /// The durable offsets. Only these are visible to clients.
    committed: BTreeMap<OffsetKey, CommittedOffset>,
    /// The commits that are being written, each with the producer of its transaction if it has one.
    pending: BTreeMap<OffsetKey, VecDeque<Option<ProducerId>>>,
    /// In the order of the log.
    transactional: BTreeMap<OffsetKey, Vec<TransactionalOffset>>,
}

impl GroupOffsets {
    /// Whether there are neither committed offsets nor pending commits.
    pub(crate) fn is_empty(&self) -> bool {
        self.committed.is_empty() && !self.has_changes()
    }

    pub(crate) fn get(&self, key: &OffsetKey) -> Option<&CommittedOffset> {
        self.committed.get(key)
    }

    /// All committed offsets, ordered by topic and partition.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&OffsetKey, &CommittedOffset)> {
        self.committed.iter()
    }

    /// The committed offsets of one topic.
    pub(crate) fn of_topic(
        &self,
        topic: &Arc<str>,
    ) -> impl Iterator<Item = (&OffsetKey, &CommittedOffset)> + use<'_> {
        let key = |partition| OffsetKey {
            topic: Arc::clone(topic),
            partition,
        };
        self.committed.range(key(i32::MIN)..=key(i32::MAX))
    }

    /// The topics with committed offsets.
    pub(crate) fn topics(&self) -> impl Iterator<Item = &Arc<str>> {
        let first = self.committed.keys().next();
        let keys = std::iter::successors(first, |key| {
            let last = OffsetKey {
                topic: Arc::clone(&key.topic),
                partition: i32::MAX,
            };
            let later = (Bound::Excluded(last), Bound::Unbounded);
            Some(self.committed.range(later).next()?.0)
        });
        keys.map(|key| &key.topic)
    }

    /// The committed offsets, without those of deleted topics.
    pub(crate) fn of_existing_topics<'a>(
        &'a self,
        image: &'a Image,
    ) -> impl Iterator<Item = (&'a OffsetKey, &'a CommittedOffset)> {
        let exists = |id| image.topic_by_id(id).is_some();
        (self.iter()).filter(move |(_, value)| value.topic_id.is_none_or(exists))
    }

    /// All partitions that have a committed offset or a pending commit. The log may have a value
    /// for each of them once the pending commits are written.
    pub(crate) fn keys(&self) -> Vec<OffsetKey> {
        let mut keys: Vec<_> = (self.committed.keys())
            .chain(self.pending.keys())
            .chain(self.transactional.keys())
            .cloned()
            .collect();
        keys.sort();
        keys.dedup();
        keys
    }

    /// An estimate of the memory of all offsets.
    pub(crate) fn memory_bytes(&self) -> usize {
        if self.is_empty() {
            return 0;
        }
        let open = self.transactional.iter().flat_map(|(key, offsets)| {
            offsets
                .iter()
                .filter_map(move |it| Some((key, it.value.as_ref()?)))
        });
        let offsets = self.iter().chain(open);
        let pending = (self.pending.keys()).filter(|key| !self.committed.contains_key(key));
        memory::OFFSET_MAP_BYTES
            + offsets
                .map(|(key, value)| memory::offset(key, value))
                .sum::<usize>()
            + pending.count() * memory::OFFSET_BYTES
    }

    /// The number of committed offsets.
    pub(crate) fn committed_count(&self) -> usize {
        self.committed.len()
    }

    /// Whether a commit is being written, or is in an open transaction.
    pub(crate) fn has_changes(&self) -> bool {
        !self.pending.is_empty() || !self.transactional.is_empty()
    }

    /// Whether a partition has a committed offset or a pending commit.
    pub(crate) fn may_contain(&self, key: &OffsetKey) -> bool {
        self.committed.contains_key(key) || self.may_change(key)
    }

    /// The partitions that have such an offset, committed or in an open transaction.
    pub(crate) fn keys_with(&self, matches: impl Fn(&CommittedOffset) -> bool) -> Vec<OffsetKey> {
        let committed = self.iter().filter(|(_, value)| matches(value));
        let open = self.transactional.iter().filter(|(_, offsets)| {
            offsets
                .iter()
                .filter_map(|it| it.value.as_ref())
                .any(&matches)
        });
        let keys = committed.map(|it| it.0).chain(open.map(|it| it.0));
        let mut keys: Vec<_> = keys.cloned().collect();
        keys.sort();
        keys.dedup();
        keys
    }

    fn may_change(&self, key: &OffsetKey) -> bool {
        self.pending.contains_key(key) || self.transactional.contains_key(key)
    }

    /// Whether a transaction that has not ended may change the offset.
    pub(crate) fn is_unstable(&self, key: &OffsetKey) -> bool {
        let mut pending = self.pending.get(key).into_iter().flatten();
        self.transactional.contains_key(key) || pending.any(Option::is_some)
    }

    pub(crate) fn add_pending_commit(&mut self, key: &OffsetKey, transaction: Option<ProducerId>) {
        self.pending
            .entry(key.clone())
            .or_default()
            .push_back(transaction);
    }

    /// Ends the oldest pending commit. `value` is the written offset, or `None` if the write failed.
    pub(crate) fn complete_commit(&mut self, key: &OffsetKey, value: Option<CommittedOffset>) {
        let pending = self
            .pending
            .get_mut(key)
            .expect("only pending commits are completed");
        let transaction = pending.pop_front().flatten();
        if pending.is_empty() {
            self.pending.remove(key);
        }
        match (value, transaction) {
            (None, _) => {}
            (Some(value), Some(producer)) => self.add_to_transaction(producer, key.clone(), value),
            (value, None) => self.replay(key.clone(), value),
        }
    }

    /// Applies a record of the log that belongs to no transaction.
    pub(crate) fn replay(&mut self, key: OffsetKey, value: Option<CommittedOffset>) {
        let Some(value) = value else {
            return self.remove(&key);
        };
        for earlier in self.transactional.get_mut(&key).into_iter().flatten() {
            earlier.value = None;
        }
        self.committed.insert(key, value);
    }

    /// Applies a record of the log that belongs to a producer's transaction.
    pub(crate) fn add_to_transaction(
        &mut self,
        producer: ProducerId,
        key: OffsetKey,
        value: CommittedOffset,
    ) {
        let offsets = self.transactional.entry(key).or_default();
        offsets.retain(|offset| offset.producer != producer);
        offsets.push(TransactionalOffset {
            producer,
            value: Some(value),
        });
    }

    /// Applies a marker of the log.
    pub(crate) fn end_transaction(&mut self, producer: ProducerId, result: TransactionResult) {
        self.transactional.retain(|key, offsets| {
            let Some(index) = offsets.iter().position(|it| it.producer == producer) else {
                return true;
            };
            if let (Some(value), TransactionResult::Commit) = (offsets.remove(index).value, result)
            {
                for earlier in &mut offsets[..index] {
                    earlier.value = None;
                }
                self.committed.insert(key.clone(), value);
            }
            !offsets.is_empty()
        });
    }

    /// Removes an offset whose tombstone is in the log, also from open transactions.
    pub(crate) fn remove(&mut self, key: &OffsetKey) {
        self.committed.remove(key);
        self.transactional.remove(key);
    }

    /// The partitions whose committed offset has expired. `retained_since` returns when the
    /// retention time of an offset began, or `None` if the group still needs it. An offset with a
    /// pending commit does not expire.
    pub(crate) fn expired(
        &self,
        now_ms: i64,
        retention: Duration,
        retained_since: impl Fn(&OffsetKey, &CommittedOffset) -> Option<i64>,
    ) -> Vec<OffsetKey> {
        let is_expired = |key: &OffsetKey, value: &CommittedOffset| {
            let Some(since) = retained_since(key, value) else {
                return false;
            };
            match value.expire_timestamp_ms {
                Some(expire_timestamp_ms) => now_ms >= expire_timestamp_ms,
                None => now_ms.saturating_sub(since) >= retention.as_millis() as i64,
            }
        };
        self.committed
            .iter()
            .filter(|(key, value)| !self.may_change(key) && is_expired(key, value))
            .map(|(key, _)| key.clone())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// The model is the log: each entry has an offset, and its producer until it is committed.
        #[test]
        fn the_last_committed_record_of_the_log_wins(steps in prop::collection::vec((0..7_u8, 0..3_i64), 0..40)) {
            let key = OffsetKey { topic: "t".into(), partition: 0 };
            let mut offsets = GroupOffsets::default();
            let mut log: Vec<(i64, Option<ProducerId>)> = Vec::new();
            for (offset, (step, producer)) in (0..).zip(steps) {
                let producer = ProducerId::new(producer);
                match step {
                    0 => {
                        offsets.remove(&key);
                        log.clear();
                    }
                    1 => {
                        offsets.end_transaction(producer, TransactionResult::Abort);
                        log.retain(|entry| entry.1 != Some(producer));
                    }
                    2 => {
                        offsets.end_transaction(producer, TransactionResult::Commit);
                        for entry in &mut log {
                            entry.1.take_if(|open| *open == producer);
                        }
                    }
                    _ => {
                        let transaction = (step > 3).then_some(producer);
                        offsets.add_pending_commit(&key, transaction);
                        prop_assert!(transaction.is_none() || offsets.is_unstable(&key));
                        offsets.complete_commit(&key, Some(CommittedOffset::at(offset)));
                        log.push((offset, transaction));
                    }
                }
                let committed = log.iter().rfind(|entry| entry.1.is_none()).map(|entry| entry.0);
                let is_open = log.iter().any(|entry| entry.1.is_some());
                prop_assert_eq!(offsets.get(&key).map(|value| value.offset), committed);
                prop_assert_eq!(offsets.is_unstable(&key), is_open);
                prop_assert_eq!(offsets.is_empty(), log.is_empty());
                prop_assert_eq!(offsets.keys_with(|_| true).is_empty(), log.is_empty());
                prop_assert_eq!(offsets.keys().is_empty(), log.is_empty());
                prop_assert_eq!(offsets.of_topic(&key.topic).count(), usize::from(committed.is_some()));
                prop_assert_eq!(offsets.topics().count(), usize::from(committed.is_some()));
                for other in ["s", "t0", ""] {
                    prop_assert_eq!(offsets.of_topic(&other.into()).count(), 0);
                }
                let expired = offsets.expired(1, Duration::ZERO, |_, _| Some(0));
                prop_assert_eq!(expired.is_empty(), is_open || log.is_empty());
            }
        }
    }
}
