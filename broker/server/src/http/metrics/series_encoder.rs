//! Encodes metrics that have a series for each topic, partition or consumer group, and limits their
//! number. Otherwise a cluster with many of them could overload its Prometheus.

use std::collections::BTreeMap;
use std::fmt;

use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

use super::encode::{NameAndHelp, encode_gauge};

/// Maximum number of such series of one metric.
pub(super) const MAX_SERIES: usize = 100_000;

/// What a metric of partitions has a series for. A request chooses it with the parameter `by`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Detail {
    #[default]
    Partition,
    /// The series have no label `partition`, and the sums of their partitions.
    Topic,
}

/// Labels that name a partition.
pub(super) trait PartitionLabelSet: EncodeLabelSet {
    type OfTopic: EncodeLabelSet + Ord;

    fn without_partition(self) -> Self::OfTopic;
}

pub(super) struct SeriesEncoder<'a> {
    encoder: DescriptorEncoder<'a>,
    detail: Detail,
    max_series: usize,
    omitted: usize,
}

impl<'a> SeriesEncoder<'a> {
    pub(super) fn new(encoder: DescriptorEncoder<'a>, detail: Detail, max_series: usize) -> Self {
        Self {
            encoder,
            detail,
            max_series,
            omitted: 0,
        }
    }

    pub(super) fn detail(&self) -> Detail {
        self.detail
    }

    /// Like `encode_gauges`, for values of partitions that can be added up.
    pub(super) fn encode_partition_gauges<L: PartitionLabelSet>(
        &mut self,
        metric: NameAndHelp<'_>,
        values: impl Iterator<Item = (L, f64)>,
    ) -> fmt::Result {
        if self.detail == Detail::Partition {
            return self.encode_gauges(metric, values);
        }
        let mut sums: BTreeMap<L::OfTopic, f64> = BTreeMap::new();
        for (labels, value) in values {
            *sums.entry(labels.without_partition()).or_default() += value;
        }
        self.encode_gauges(metric, sums.into_iter())
    }

    /// Encodes a gauge with a value for each set of labels. If there are too many, the last ones are
    /// left out. So the values must have the same order each time.
    pub(super) fn encode_gauges<L: EncodeLabelSet>(
        &mut self,
        metric: NameAndHelp<'_>,
        values: impl Iterator<Item = (L, f64)>,
    ) -> fmt::Result {
        self.encode(metric, MetricType::Gauge, values, |mut series, value| {
            series.encode_gauge(&value)
        })
    }

    /// Like `encode_gauges`, for a counter.
    pub(super) fn encode_counters<L: EncodeLabelSet>(
        &mut self,
        metric: NameAndHelp<'_>,
        values: impl Iterator<Item = (L, f64)>,
    ) -> fmt::Result {
        self.encode(metric, MetricType::Counter, values, |mut series, value| {
            series.encode_counter::<NoLabelSet, _, f64>(&value, None)
        })
    }

    fn encode<L: EncodeLabelSet>(
        &mut self,
        (name, help): NameAndHelp<'_>,
        kind: MetricType,
        values: impl Iterator<Item = (L, f64)>,
        encode_value: impl Fn(MetricEncoder<'_>, f64) -> fmt::Result,
    ) -> fmt::Result {
        let mut metric = self.encoder.encode_descriptor(name, help, None, kind)?;
        for (position, (labels, value)) in values.enumerate() {
            if position < self.max_series {
                encode_value(metric.encode_family(&labels)?, value)?;
            } else {
                self.omitted += 1;
            }
        }
        Ok(())
    }

    /// Counts series that were left out before they got here.
    pub(super) fn add_omitted(&mut self, series: usize) {
        self.omitted += series;
    }

    /// Encodes how many series were left out.
    pub(super) fn finish(mut self) -> fmt::Result {
        let omitted = (
            "chronik_metrics_omitted_series",
            "Series that are missing on this page, because their metric has too many",
        );
        encode_gauge(&mut self.encoder, omitted, self.omitted as f64)
    }
}
