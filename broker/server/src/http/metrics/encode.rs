//! Encodes single metrics. Collectors use this to report values that other parts of the node keep,
//! so that each value exists once.

use std::fmt;

use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

/// The name and the help text of a metric. Names of counters are without the suffix `_total`, which
/// the encoder adds.
pub(super) type NameAndHelp<'a> = (&'a str, &'a str);

/// Encodes a gauge without labels.
pub(super) fn encode_gauge(
    encoder: &mut DescriptorEncoder<'_>,
    (name, help): NameAndHelp<'_>,
    value: f64,
) -> fmt::Result {
    let metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    ConstGauge::new(value).encode(metric)
}

/// Encodes a counter without labels.
pub(super) fn encode_counter(
    encoder: &mut DescriptorEncoder<'_>,
    (name, help): NameAndHelp<'_>,
    value: f64,
) -> fmt::Result {
    let metric = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
    ConstCounter::new(value).encode(metric)
}

/// Encodes a counter with one series for each value of the label `reason`.
pub(super) fn encode_by_reason(
    encoder: &mut DescriptorEncoder<'_>,
    (name, help): NameAndHelp<'_>,
    totals: impl Iterator<Item = (&'static str, u64)>,
) -> fmt::Result {
    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
    for (reason, total) in totals {
        ConstCounter::new(total).encode(metric.encode_family(&[("reason", reason)])?)?;
    }
    Ok(())
}

/// Encodes a counter with a value for each set of labels.
pub(super) fn encode_counter_family<L: EncodeLabelSet>(
    encoder: &mut DescriptorEncoder<'_>,
    (name, help): NameAndHelp<'_>,
    values: impl Iterator<Item = (L, f64)>,
) -> fmt::Result {
    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
    for (labels, value) in values {
        ConstCounter::new(value).encode(metric.encode_family(&labels)?)?;
    }
    Ok(())
}

/// Encodes a gauge with a value for each set of labels.
pub(super) fn encode_gauge_family<L: EncodeLabelSet>(
    encoder: &mut DescriptorEncoder<'_>,
    (name, help): NameAndHelp<'_>,
    values: impl Iterator<Item = (L, f64)>,
) -> fmt::Result {
    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for (labels, value) in values {
        ConstGauge::new(value).encode(metric.encode_family(&labels)?)?;
    }
    Ok(())
}

/// Encodes a histogram of durations. `bounds_us` are the upper bounds of the buckets in
/// microseconds. `counts` has one more item than that, for longer durations.
pub(super) fn encode_duration_histogram(
    encoder: &mut DescriptorEncoder<'_>,
    (name, help): NameAndHelp<'_>,
    bounds_us: &[u64],
    counts: &[u64],
    sum_us: u64,
) -> fmt::Result {
    let bounds = bounds_us
        .iter()
        .map(|us| *us as f64 / 1e6)
        .chain([f64::INFINITY]);
    let buckets: Vec<(f64, u64)> = bounds.zip(counts.iter().copied()).collect();
    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
    metric.encode_histogram::<NoLabelSet>(sum_us as f64 / 1e6, counts.iter().sum(), &buckets, None)
}
