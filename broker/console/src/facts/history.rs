//! The history of traffic and lag, which each node keeps in its memory.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Subject {
    /// The traffic of all topics, and the latency of Produce.
    Nodes,
    Topic(String),
    /// Only for a caller who may describe all topics of the group.
    Group(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Span {
    FiveMinutes,
    Hour,
    Day,
}

impl Span {
    pub const fn step_ms(self) -> i64 {
        match self {
            Self::FiveMinutes | Self::Hour => 10_000,
            Self::Day => 300_000,
        }
    }

    pub const fn steps(self) -> usize {
        match self {
            Self::FiveMinutes => 30,
            Self::Hour => 360,
            Self::Day => 288,
        }
    }
}

/// The values of one step on one node. For nodes and topics: bytes in, bytes out, records in, and the
/// latency of Produce. For groups: the lag, and the records consumed. A negative value is unknown.
pub type Sample = [f32; 4];

/// The samples of a subject on one node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Series {
    /// The time of the first sample, divided by the length of a step.
    pub first_step: i64,
    pub samples: Vec<Option<Sample>>,
}

/// The history of a subject, up to now.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct History {
    /// The time of the first point.
    pub start_ms: i64,
    pub step_ms: i64,
    /// Of all nodes together, one for each step of the span. `None` is a gap.
    pub points: Vec<Option<Point>>,
    /// The same for each node. Only for [`Subject::Nodes`].
    pub by_node: BTreeMap<i32, Vec<Option<Point>>>,
}

/// One step. The values that its subject does not have are `None`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub struct Point {
    pub bytes_in: Option<f64>,
    pub bytes_out: Option<f64>,
    pub records_in: Option<f64>,
    /// Of the slowest node.
    pub produce_p99_ms: Option<f64>,
    pub lag: Option<f64>,
    pub consumed_rate: Option<f64>,
    /// Whether the traffic of a node is missing, for example because it has restarted since.
    pub partial: bool,
}

impl Point {
    fn new(subject: &Subject, sample: Sample) -> Self {
        let [first, second, third, fourth] = sample.map(|it| (it >= 0.0).then_some(f64::from(it)));
        match subject {
            Subject::Group(_) => Self {
                lag: first,
                consumed_rate: second,
                ..Self::default()
            },
            Subject::Nodes | Subject::Topic(_) => Self {
                bytes_in: first,
                bytes_out: second,
                records_in: third,
                produce_p99_ms: fourth,
                ..Self::default()
            },
        }
    }

    /// Two nodes have the same group only while its coordinator moves, so lags are not added.
    fn combine(self, other: Self) -> Self {
        let sum = |a: Option<f64>, b| a.into_iter().chain(b).reduce(|a, b| a + b);
        let max = |a: Option<f64>, b| a.into_iter().chain(b).reduce(f64::max);
        Self {
            bytes_in: sum(self.bytes_in, other.bytes_in),
            bytes_out: sum(self.bytes_out, other.bytes_out),
            records_in: sum(self.records_in, other.records_in),
            produce_p99_ms: max(self.produce_p99_ms, other.produce_p99_ms),
            lag: max(self.lag, other.lag),
            consumed_rate: max(self.consumed_rate, other.consumed_rate),
            partial: false,
        }
    }
}

impl Series {
    fn at(&self, step: i64) -> Option<Sample> {
        let index = usize::try_from(step.checked_sub(self.first_step)?).ok()?;
        *self.samples.get(index)?
    }
}

impl History {
    /// Combines the series of the nodes.
    pub(crate) fn new(subject: &Subject, span: Span, now_ms: i64, nodes: &[(i32, Series)]) -> Self {
        // Some nodes may not have sampled the current step yet.
        let now = now_ms / span.step_ms();
        let is_current = !nodes.is_empty() && nodes.iter().all(|(_, it)| it.at(now).is_some());
        let end = now + i64::from(is_current);
        let steps = end - span.steps() as i64..end;
        let point = |series: &Series, step| Some(Point::new(subject, series.at(step)?));
        let total = |step| {
            let points = || nodes.iter().filter_map(|(_, series)| point(series, step));
            let partial = !matches!(subject, Subject::Group(_)) && points().count() < nodes.len();
            let total = points().reduce(Point::combine)?;
            Some(Point { partial, ..total })
        };
        let by_node = nodes.iter().filter(|_| *subject == Subject::Nodes);
        let by_node = by_node.map(|(node, series)| {
            let points = steps.clone().map(|step| point(series, step));
            (*node, points.collect())
        });
        Self {
            start_ms: steps.start * span.step_ms(),
            step_ms: span.step_ms(),
            points: steps.clone().map(total).collect(),
            by_node: by_node.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_traffic_of_nodes_is_added_and_gaps_stay_visible() {
        let series = |first_step, samples: &[Option<f32>]| Series {
            first_step,
            samples: samples
                .iter()
                .map(|it| it.map(|bytes| [bytes, 0.0, 0.0, bytes]))
                .collect(),
        };
        let nodes = [
            (
                0,
                series(96, &[Some(1.0), None, Some(2.0), Some(3.0), Some(9.0)]),
            ),
            (1, series(99, &[Some(4.0)])),
        ];
        let history = History::new(&Subject::Nodes, Span::FiveMinutes, 1_000_500, &nodes);
        assert_eq!(history.start_ms, 700_000);
        let last = history.points[26..].iter();
        let last = last.map(|it| it.map(|it| (it.bytes_in, it.produce_p99_ms, it.partial)));
        assert_eq!(
            last.collect::<Vec<_>>(),
            [
                Some((Some(1.0), Some(1.0), true)),
                None,
                Some((Some(2.0), Some(2.0), true)),
                Some((Some(7.0), Some(4.0), false)),
            ]
        );
        assert_eq!(history.by_node[&1].iter().flatten().count(), 1);
    }
}
