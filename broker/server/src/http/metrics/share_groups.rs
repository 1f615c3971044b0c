//! Metrics of the share partitions that this node leads.

use std::fmt;
use std::sync::Arc;

use chronik_kafka::share_partition::{AcknowledgeType, ShareMetrics, SharePartitionMetrics};
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;

use super::encode::{encode_counter, encode_gauge};
use super::series_encoder::SeriesEncoder;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct SharePartitionLabels {
    group: Arc<str>,
    topic: Arc<str>,
    partition: i32,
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
    encoder.encode_gauges(
        (
            "chronik_share_group_lag",
            "Records below the high watermark that a share group is not done with",
        ),
        partitions().map(|it| (labels(it), it.lag as f64)),
    )?;
    encoder.encode_gauges(
        (
            "chronik_share_group_acquired_records",
            "Records that the members of a share group hold",
        ),
        partitions().map(|it| (labels(it), it.acquired as f64)),
    )
}
