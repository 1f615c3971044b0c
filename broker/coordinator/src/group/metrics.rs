//! The metrics of the group coordinator, for `/metrics`.
//!
//! There can be far more offsets than a page has series. So they are collected in two steps: the
//! shards count them, and then copy only those that are reported.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use super::modern::GroupType;
use super::records::{CommittedOffset, OffsetKey};

/// The high watermarks of partitions, by topic and index.
pub type PartitionEnds = HashMap<(Arc<str>, i32), i64>;

/// The number of groups of each type in each state.
pub type GroupsByState = BTreeMap<(GroupType, &'static str), u64>;

/// The size of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupSize {
    pub group: Arc<str>,
    pub members: u64,
    /// The number of partitions with a committed offset, and of their topics.
    partitions: usize,
    topics: usize,
}

/// The metrics of the groups of one shard, or of all shards of this node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupMetrics {
    pub states: GroupsByState,
    /// The number of rebalances that completed since the shards were loaded.
    pub completed_rebalances: u64,
    /// The number of offsets that were committed since the shards were loaded.
    pub commits: u64,
    /// All groups, ordered by id.
    pub groups: Vec<GroupSize>,
    /// The partitions for which a group has an offset, by topic.
    pub(super) consumed: BTreeMap<Arc<str>, BTreeSet<i32>>,
}

impl GroupMetrics {
    pub(super) fn add_group<'a>(
        &mut self,
        group: &Arc<str>,
        state: (GroupType, &'static str),
        members: usize,
        offsets: impl Iterator<Item = (&'a OffsetKey, &'a CommittedOffset)>,
    ) {
        *self.states.entry(state).or_default() += 1;
        let mut keys = offsets.map(|(key, _)| key).peekable();
        let (mut topics, mut partitions) = (0, 0);
        while let Some(first) = keys.next() {
            (topics, partitions) = (topics + 1, partitions + 1);
            let consumed = self.consumed.entry(Arc::clone(&first.topic)).or_default();
            consumed.insert(first.partition);
            while let Some(key) = keys.next_if(|key| key.topic == first.topic) {
                consumed.insert(key.partition);
                partitions += 1;
            }
        }
        self.groups.push(GroupSize {
            group: Arc::clone(group),
            members: members as u64,
            partitions,
            topics,
        });
    }

    pub(super) fn of(shards: Vec<Self>) -> Self {
        let mut total = Self::default();
        for shard in shards {
            for (state, count) in shard.states {
                *total.states.entry(state).or_default() += count;
            }
            total.completed_rebalances += shard.completed_rebalances;
            total.commits += shard.commits;
            total.groups.extend(shard.groups);
            for (topic, partitions) in shard.consumed {
                total.consumed.entry(topic).or_default().extend(partitions);
            }
        }
        total.groups.sort_by(|a, b| a.group.cmp(&b.group));
        total
    }

    /// The partitions for which a group has an offset.
    pub fn consumed(&self) -> BTreeSet<(Arc<str>, i32)> {
        let topics = self.consumed.iter();
        topics
            .flat_map(|(topic, indexes)| indexes.iter().map(|index| (Arc::clone(topic), *index)))
            .collect()
    }

    /// Asks for the first `max_series` partitions, and for as many topics.
    pub fn offsets_query(&self, max_series: usize, latest: PartitionEnds) -> OffsetMetricsQuery {
        OffsetMetricsQuery {
            partitions: Some(self.series_limit(max_series, |it| it.partitions)),
            topics: self.series_limit(max_series, |it| it.topics),
            latest,
        }
    }

    fn series_limit(&self, mut left: usize, series: fn(&GroupSize) -> usize) -> SeriesLimit {
        for group in &self.groups {
            match left.checked_sub(series(group)) {
                Some(rest) => left = rest,
                None => return SeriesLimit(Some((Arc::clone(&group.group), left))),
            }
        }
        SeriesLimit(None)
    }
}

/// The first group whose series are not all reported, and how many of them are.
#[derive(Debug)]
struct SeriesLimit(Option<(Arc<str>, usize)>);

impl SeriesLimit {
    fn for_group(&self, group: &str) -> usize {
        match &self.0 {
            Some((last, series)) if group == &**last => *series,
            Some((last, _)) if group > &**last => 0,
            _ => usize::MAX,
        }
    }
}

/// Which offsets to report, and what their lag is measured against.
#[derive(Debug)]
pub struct OffsetMetricsQuery {
    /// `None` if only the sums are wanted.
    partitions: Option<SeriesLimit>,
    topics: SeriesLimit,
    latest: PartitionEnds,
}

impl OffsetMetricsQuery {
    /// Asks only for the sums of each topic. The partitions do not count as omitted.
    #[must_use]
    pub fn without_partitions(self) -> Self {
        Self {
            partitions: None,
            ..self
        }
    }
}

/// An offset that a group has committed.
#[derive(Debug, Clone, PartialEq)]
pub struct PartitionOffset {
    pub group: Arc<str>,
    pub topic: Arc<str>,
    pub partition: i32,
    pub committed: i64,
    /// The records up to the high watermark, if that is known.
    pub lag: Option<f64>,
}

/// The sums over all partitions of a topic for which a group has an offset.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicOffsets {
    pub group: Arc<str>,
    pub topic: Arc<str>,
    pub committed: f64,
    /// `None` if the lag of one partition is unknown, because the sum would be too small.
    pub lag: Option<f64>,
}

/// The offsets of one shard, or of all shards of this node, ordered by group, topic and partition.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct OffsetMetrics {
    pub partitions: Vec<PartitionOffset>,
    pub topics: Vec<TopicOffsets>,
    /// The number of offsets, lags and sums that are left out.
    pub omitted_series: usize,
}

impl OffsetMetrics {
    pub(super) fn add_group<'a>(
        &mut self,
        group: &Arc<str>,
        offsets: impl Iterator<Item = (&'a OffsetKey, &'a CommittedOffset)>,
        query: &OffsetMetricsQuery,
    ) {
        let series = |lag: Option<f64>| 1 + usize::from(lag.is_some());
        let max_partitions = query.partitions.as_ref().map(|it| it.for_group(group));
        let mut topics: Vec<TopicOffsets> = Vec::new();
        for (index, (key, value)) in offsets.enumerate() {
            let latest = query.latest.get(&(Arc::clone(&key.topic), key.partition));
            // A client may commit any number, so this must not overflow.
            let lag = latest.map(|it| it.saturating_sub(value.offset).max(0) as f64);
            if max_partitions.is_some_and(|max| index < max) {
                self.partitions.push(PartitionOffset {
                    group: Arc::clone(group),
                    topic: Arc::clone(&key.topic),
                    partition: key.partition,
                    committed: value.offset,
                    lag,
                });
            } else if max_partitions.is_some() {
                self.omitted_series += series(lag);
            }
            match topics.last_mut().filter(|it| it.topic == key.topic) {
                Some(sums) => {
                    sums.committed += value.offset as f64;
                    sums.lag = sums.lag.zip(lag).map(|(sum, lag)| sum + lag);
                }
                None => topics.push(TopicOffsets {
                    group: Arc::clone(group),
                    topic: Arc::clone(&key.topic),
                    committed: value.offset as f64,
                    lag,
                }),
            }
        }
        let reported = query.topics.for_group(group).min(topics.len());
        let omitted = topics.drain(reported..).map(|it| series(it.lag));
        self.omitted_series += omitted.sum::<usize>();
        self.topics.extend(topics);
    }

    pub(super) fn of(shards: Vec<Self>) -> Self {
        let mut total = Self::default();
        for shard in shards {
            total.partitions.extend(shard.partitions);
            total.topics.extend(shard.topics);
            total.omitted_series += shard.omitted_series;
        }
        // A group is in one shard, in order, and these sorts keep the order.
        total.partitions.sort_by(|a, b| a.group.cmp(&b.group));
        total.topics.sort_by(|a, b| a.group.cmp(&b.group));
        total
    }
}

#[cfg(any(test, feature = "testing"))]
pub mod testing {
    use super::{GroupMetrics, OffsetMetrics};
    use crate::group::group_offsets::GroupOffsets;
    use crate::group::records::{CommittedOffset, OffsetKey};

    pub(super) fn group_offsets(committed: &[(&str, i32, i64)]) -> GroupOffsets {
        let mut offsets = GroupOffsets::default();
        for &(topic, partition, offset) in committed {
            let value = CommittedOffset::at(offset);
            let topic = topic.into();
            offsets.replay(OffsetKey { topic, partition }, Some(value));
        }
        offsets
    }

    /// Each offset has its topic and partition.
    pub fn offsets_of_group(
        group: &str,
        committed: &[(&str, i32, i64)],
        latest: &[(&str, i32, i64)],
    ) -> OffsetMetrics {
        let latest = latest.iter().map(|it| ((it.0.into(), it.1), it.2));
        let query = GroupMetrics::default().offsets_query(usize::MAX, latest.collect());
        let mut metrics = OffsetMetrics::default();
        metrics.add_group(&group.into(), group_offsets(committed).iter(), &query);
        metrics
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::testing::group_offsets;
    use super::*;
    use crate::group::group_offsets::GroupOffsets;

    /// Collects the offsets as the coordinator does, from three shards.
    fn collect(groups: &[GroupOffsets], max_series: usize) -> OffsetMetrics {
        let mut sizes = vec![GroupMetrics::default(); 3];
        let mut offsets = vec![OffsetMetrics::default(); 3];
        let id = |index: usize| Arc::from(index.to_string());
        for (index, group) in groups.iter().enumerate() {
            sizes[index % 3].add_group(&id(index), (GroupType::Classic, "Empty"), 0, group.iter());
        }
        let sizes = GroupMetrics::of(sizes);
        let known = sizes.consumed().into_iter().filter(|it| it.1 != 3);
        let query = sizes.offsets_query(max_series, known.map(|it| (it, 50)).collect());
        for (index, group) in groups.iter().enumerate() {
            offsets[index % 3].add_group(&id(index), group.iter(), &query);
        }
        OffsetMetrics::of(offsets)
    }

    fn series(metrics: &OffsetMetrics) -> usize {
        let partitions = metrics.partitions.iter().map(|it| it.lag);
        let lags = partitions.chain(metrics.topics.iter().map(|it| it.lag));
        let reported: usize = lags.map(|lag| 1 + usize::from(lag.is_some())).sum();
        reported + metrics.omitted_series
    }

    proptest! {
        #[test]
        fn only_the_first_series_are_copied_and_sums_include_the_others(
            groups in prop::collection::vec(
                prop::collection::vec((prop::sample::select(vec!["a", "b", "c"]), 0..4, 0..99_i64), 0..9),
                0..9,
            ),
            max_series in 0..30_usize,
        ) {
            let groups: Vec<_> = groups.iter().map(|it| group_offsets(it)).collect();
            let (all, limited) = (collect(&groups, usize::MAX), collect(&groups, max_series));
            let committed: usize = groups.iter().map(GroupOffsets::committed_count).sum();
            prop_assert_eq!((all.partitions.len(), all.omitted_series), (committed, 0));
            prop_assert!(all.partitions.is_sorted_by_key(|it| (&it.group, &it.topic, it.partition)));
            prop_assert!(all.partitions.iter().all(|it| it.lag.is_some() == (it.partition != 3)));
            prop_assert_eq!(&limited.partitions, &all.partitions[..max_series.min(committed)]);
            prop_assert_eq!(&limited.topics, &all.topics[..max_series.min(all.topics.len())]);
            prop_assert_eq!(series(&limited), series(&all));
        }
    }
}
