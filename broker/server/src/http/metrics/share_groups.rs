//! Metrics of the share partitions that this node leads.

use std::fmt;
use std::sync::Arc;

use chronik_kafka::share_partition::{
    AcknowledgeType, DeadLetterCounters, ShareMetrics, SharePartitionMetrics,
};
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;

use super::encode::{encode_counter, encode_gauge};
use super::series_encoder::{PartitionLabelSet, SeriesEncoder};

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct SharePartitionLabels {
    group: Arc<str>,
    topic: Arc<str>,
    partition: i32,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, EncodeLabelSet)]
struct ShareTopicLabels {
    group: Arc<str>,
    topic: Arc<str>,
}

impl PartitionLabelSet for SharePartitionLabels {
    type OfTopic = ShareTopicLabels;

    fn without_partition(self) -> ShareTopicLabels {
        let Self { group, topic, .. } = self;
        ShareTopicLabels { group, topic }
    }
}

pub(super) fn encode_share_totals(
    metrics: &ShareMetrics,
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    let counters = metrics.counters;
    let sessions = ("chronik_share_sessions", "Open share sessions");
    encode_gauge(encoder, sessions, metrics.sessions as f64)?;
    let expired = (
        "chronik_share_expired_locks",
        "Records that a member did not acknowledge in time",
    );
    encode_counter(encoder, expired, counters.expired as f64)?;
    let failures = (
        "chronik_share_coordinator_failures",
        "Reads and writes of share partitions that the share coordinator did not complete",
    );
    encode_counter(encoder, failures, counters.coordinator_failures as f64)?;
    let mut acknowledged = encoder.encode_descriptor(
        "chronik_share_acknowledged_records",
        "Records that members of share groups have acknowledged, by type",
        None,
        MetricType::Counter,
    )?;
    for (kind, count) in AcknowledgeType::ALL.into_iter().zip(counters.acknowledged) {
        ConstCounter::new(count).encode(acknowledged.encode_family(&[("type", kind.name())])?)?;
    }
    encode_dead_letters(metrics.dead_letters, encoder)
}

fn encode_dead_letters(
    counters: DeadLetterCounters,
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    let failures = (
        "chronik_share_dead_letter_failures",
        "Attempts to write to a dead-letter topic that have failed",
    );
    encode_counter(encoder, failures, counters.failures as f64)?;
    let mut letters = encoder.encode_descriptor(
        "chronik_share_dead_letters",
        "Records that share groups with a dead-letter queue have given up, by outcome",
        None,
        MetricType::Counter,
    )?;
    for (outcome, count) in [
        ("written", counters.written),
        ("without_copy", counters.without_copy),
        ("dropped", counters.dropped),
    ] {
        ConstCounter::new(count).encode(letters.encode_family(&[("outcome", outcome)])?)?;
    }
    Ok(())
}

pub(super) fn encode_share_partitions(
    metrics: &ShareMetrics,
    encoder: &mut SeriesEncoder<'_>,
) -> fmt::Result {
    let labels = |it: &SharePartitionMetrics| SharePartitionLabels {
        group: Arc::clone(&it.group),
        topic: Arc::clone(&it.topic),
        partition: it.partition,
    };
    let partitions = || metrics.partitions.iter();
    encoder.encode_partition_gauges(
        (
            "chronik_share_group_lag",
            "Records below the high watermark that a share group is not done with",
        ),
        partitions().map(|it| (labels(it), it.lag as f64)),
    )?;
    encoder.encode_partition_gauges(
        (
            "chronik_share_group_acquired_records",
            "Records that the members of a share group hold",
        ),
        partitions().map(|it| (labels(it), it.acquired as f64)),
    )?;
    encoder.encode_partition_gauges(
        (
            "chronik_share_group_archiving_records",
            "Records that a share group has given up, and that wait for its dead-letter topic",
        ),
        partitions().map(|it| (labels(it), it.archiving as f64)),
    )
}
