//! Metrics of consumer groups. Members, offsets and lags have the names of kafka_exporter, so that
//! existing dashboards work.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use chronik_coordinator::group::GroupType;
use chronik_coordinator::group::metrics::{
    GroupMetrics, OffsetMetrics, PartitionOffset, TopicOffsets,
};
use chronik_kafka::Broker;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet};

use super::encode::{NameAndHelp, encode_counter, encode_gauge, encode_gauge_family};
use super::series_encoder::{Detail, MAX_SERIES, SeriesEncoder};
use crate::latest_offsets::LatestOffsets;

const OFFSET: NameAndHelp<'_> = (
    "kafka_consumergroup_current_offset",
    "Committed offset of a consumer group",
);
const LAG: NameAndHelp<'_> = (
    "kafka_consumergroup_lag",
    "Records between the committed offset of a consumer group and the high watermark",
);
const OFFSET_SUM: NameAndHelp<'_> = (
    "kafka_consumergroup_current_offset_sum",
    "Sum of the committed offsets of a consumer group for all partitions of a topic",
);
const LAG_SUM: NameAndHelp<'_> = (
    "kafka_consumergroup_lag_sum",
    "Sum of the lag of a consumer group for all partitions of a topic",
);

/// The groups that this node coordinates, and their offsets.
#[derive(Debug, Default)]
pub(super) struct CoordinatedGroups {
    metrics: GroupMetrics,
    offsets: OffsetMetrics,
}

impl CoordinatedGroups {
    pub(super) async fn describe(
        broker: &Broker,
        latest_offsets: &LatestOffsets,
        detail: Detail,
    ) -> Self {
        let metrics = broker.groups.metrics().await;
        let latest_offsets = latest_offsets.list(broker, metrics.consumed()).await;
        let query = metrics.offsets_query(MAX_SERIES, latest_offsets);
        let query = match detail {
            Detail::Partition => query,
            Detail::Topic => query.without_partitions(),
        };
        let offsets = broker.groups.offset_metrics(query).await;
        Self { metrics, offsets }
    }
}

#[derive(Debug)]
pub(super) struct GroupsCollector(pub(super) Arc<CoordinatedGroups>);

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StateLabels {
    state: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ProtocolLabels {
    protocol: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct GroupLabels {
    consumergroup: Arc<str>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct GroupTopicLabels {
    consumergroup: Arc<str>,
    topic: Arc<str>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct GroupPartitionLabels {
    consumergroup: Arc<str>,
    topic: Arc<str>,
    partition: i32,
}

impl Collector for GroupsCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let metrics = &self.0.metrics;
        let encoder = &mut encoder;
        encode_group_counts(metrics, encoder)?;
        let members: u64 = metrics.groups.iter().map(|group| group.members).sum();
        encode_gauge(
            encoder,
            (
                "chronik_group_members",
                "Members of the consumer groups that this node coordinates",
            ),
            members as f64,
        )?;
        let rebalances = (
            "chronik_group_rebalances",
            "Completed rebalances since the group coordinator loaded the groups",
        );
        encode_counter(encoder, rebalances, metrics.completed_rebalances as f64)?;
        let commits = (
            "chronik_group_offset_commits",
            "Committed offsets since the group coordinator loaded the groups",
        );
        encode_counter(encoder, commits, metrics.commits as f64)
    }
}

fn encode_group_counts(metrics: &GroupMetrics, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    use GroupType::{Classic, Consumer, Share, Streams};
    // These series exist without groups too.
    let states = [
        "Empty",
        "PreparingRebalance",
        "CompletingRebalance",
        "Assigning",
        "Reconciling",
        "Stable",
        "Dead",
    ];
    let mut by_state = BTreeMap::from(states.map(|state| (state, 0.0)));
    let mut by_protocol =
        BTreeMap::from([Classic, Consumer, Share, Streams].map(|it| (it.name(), 0.0)));
    for (&(group_type, state), &count) in &metrics.states {
        *by_state.entry(state).or_default() += count as f64;
        *by_protocol.entry(group_type.name()).or_default() += count as f64;
    }
    encode_gauge_family(
        encoder,
        (
            "chronik_groups",
            "Groups that this node coordinates, by state",
        ),
        by_state
            .into_iter()
            .map(|(state, count)| (StateLabels { state }, count)),
    )?;
    encode_gauge_family(
        encoder,
        (
            "chronik_groups_by_protocol",
            "Groups that this node coordinates: classic, consumer, share or streams",
        ),
        by_protocol
            .into_iter()
            .map(|(protocol, count)| (ProtocolLabels { protocol }, count)),
    )
}

/// Encodes the members, offsets and lags of each group.
pub(super) fn encode_groups(
    groups: &CoordinatedGroups,
    encoder: &mut SeriesEncoder<'_>,
) -> fmt::Result {
    let members = groups.metrics.groups.iter().map(|group| {
        let labels = GroupLabels {
            consumergroup: Arc::clone(&group.group),
        };
        (labels, group.members as f64)
    });
    encoder.encode_gauges(
        (
            "kafka_consumergroup_members",
            "Members of the consumer group",
        ),
        members,
    )?;
    encoder.add_omitted(groups.offsets.omitted_series);
    match encoder.detail() {
        Detail::Partition => encode_partitions(groups, encoder)?,
        Detail::Topic => encode_sums(groups, [OFFSET, LAG], encoder)?,
    }
    encode_sums(groups, [OFFSET_SUM, LAG_SUM], encoder)
}

fn encode_partitions(groups: &CoordinatedGroups, encoder: &mut SeriesEncoder<'_>) -> fmt::Result {
    let offsets = || groups.offsets.partitions.iter();
    let labels = |offset: &PartitionOffset| GroupPartitionLabels {
        consumergroup: Arc::clone(&offset.group),
        topic: Arc::clone(&offset.topic),
        partition: offset.partition,
    };
    encoder.encode_gauges(
        OFFSET,
        offsets().map(|offset| (labels(offset), offset.committed as f64)),
    )?;
    encoder.encode_gauges(
        LAG,
        offsets().filter_map(|offset| Some((labels(offset), offset.lag?))),
    )
}

/// Encodes the sums over the partitions of each topic.
fn encode_sums(
    groups: &CoordinatedGroups,
    [offset, lag]: [NameAndHelp<'_>; 2],
    encoder: &mut SeriesEncoder<'_>,
) -> fmt::Result {
    let topics = || groups.offsets.topics.iter();
    let labels = |sums: &TopicOffsets| GroupTopicLabels {
        consumergroup: Arc::clone(&sums.group),
        topic: Arc::clone(&sums.topic),
    };
    encoder.encode_gauges(offset, topics().map(|sums| (labels(sums), sums.committed)))?;
    encoder.encode_gauges(
        lag,
        topics().filter_map(|sums| Some((labels(sums), sums.lag?))),
    )
}

#[cfg(test)]
mod tests {
    use chronik_coordinator::group::metrics::testing::offsets_of_group;
    use chronik_kafka::testing::TestBroker;

    use super::*;
    use crate::http::metrics::topics::tests::page;

    /// The group `g`. Each offset has its topic and partition.
    fn group(committed: &[(&str, i32, i64)], latest: &[(&str, i32, i64)]) -> CoordinatedGroups {
        CoordinatedGroups {
            metrics: GroupMetrics::default(),
            offsets: offsets_of_group("g", committed, latest),
        }
    }

    /// Returns the samples whose name begins with `kafka_consumergroup_`, without this beginning.
    fn samples(groups: CoordinatedGroups) -> Vec<String> {
        page(&TestBroker::start(), groups, MAX_SERIES)
            .lines()
            .filter_map(|line| line.strip_prefix("kafka_consumergroup_"))
            .map(str::to_owned)
            .collect()
    }

    /// Returns the value of the only sample with this name.
    fn value_of(name: &str, groups: CoordinatedGroups) -> Option<f64> {
        let samples = samples(groups);
        let sample = samples.iter().find(|sample| sample.starts_with(name))?;
        sample.rsplit_once(' ')?.1.parse().ok()
    }

    #[tokio::test]
    async fn offsets_of_any_size_are_reported() {
        let groups = group(&[("t", 0, i64::MAX), ("t", 1, i64::MAX)], &[]);
        let sum = value_of("current_offset_sum", groups);
        assert_eq!(sum, Some(2.0 * i64::MAX as f64));
        let groups = group(&[("t", 0, i64::MIN)], &[("t", 0, 5)]);
        assert_eq!(value_of("lag_sum", groups), Some(i64::MAX as f64));
    }

    #[tokio::test]
    async fn the_lag_of_a_topic_is_the_sum_of_all_partitions_or_missing() {
        let groups = group(
            &[
                ("known", 0, 10),
                ("known", 1, 20),
                ("partly", 0, 1),
                ("partly", 1, 1),
            ],
            // The group has committed an offset after the second one was listed.
            &[("known", 0, 15), ("known", 1, 19), ("partly", 0, 4)],
        );
        let samples = samples(groups);
        let lags: Vec<&str> = samples
            .iter()
            .filter_map(|sample| sample.strip_prefix("lag"))
            .collect();
        assert_eq!(
            lags,
            [
                "{consumergroup=\"g\",topic=\"known\",partition=\"0\"} 5.0",
                "{consumergroup=\"g\",topic=\"known\",partition=\"1\"} 0.0",
                "{consumergroup=\"g\",topic=\"partly\",partition=\"0\"} 3.0",
                "_sum{consumergroup=\"g\",topic=\"known\"} 5.0",
            ]
        );
    }
}
