//! Compares the clocks of the nodes. Each heartbeat carries its sender's time, and the controller's
//! reply says what the majority's is. None of this is replicated.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_base::ids::NodeId;

/// Clocks agree if they differ by at most this. Kerberos allows as much.
pub const MAX_CLOCK_ERROR_MS: u64 = 300_000;
/// A node's clock counts for so long after its last heartbeat.
const READING_LIFETIME: Duration = Duration::from_secs(6);

/// What the clocks of the running nodes have in common.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ClockConsensus {
    /// There is no second clock: the other nodes are down, or of a release that sends no time.
    #[default]
    Alone,
    /// More than half of the clocks agree with this time, in ms since the Unix epoch.
    Majority(i64),
    /// There are several clocks, and no majority.
    Disputed,
}

/// The result of a comparison.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClockReport {
    pub consensus: ClockConsensus,
    /// By how many ms each clock is ahead that disagrees with the majority. Without a majority, by how
    /// many each is ahead of the most distant one.
    pub errors_ms: BTreeMap<NodeId, i64>,
}

/// Compares what the clocks show at one moment. The majority's time is the lower median, so one clock
/// that is ahead never raises it.
fn compare(times_ms: &BTreeMap<NodeId, i64>) -> ClockReport {
    let mut sorted: Vec<i64> = times_ms.values().copied().collect();
    sorted.sort_unstable();
    let [first, .., last] = sorted[..] else {
        return ClockReport::default();
    };
    let median = sorted[(sorted.len() - 1) / 2];
    let times = times_ms.iter().map(|(node, ms)| (*node, *ms));
    let errors_ms: BTreeMap<_, _> = (times.clone())
        .filter(|(_, ms)| ms.abs_diff(median) > MAX_CLOCK_ERROR_MS)
        .map(|(node, ms)| (node, ms.saturating_sub(median)))
        .collect();
    if 2 * errors_ms.len() < sorted.len() {
        return ClockReport {
            consensus: ClockConsensus::Majority(median),
            errors_ms,
        };
    }
    let error_ms = |ms: i64| {
        let is_late = ms.abs_diff(first) > ms.abs_diff(last);
        ms.saturating_sub(if is_late { first } else { last })
    };
    ClockReport {
        consensus: ClockConsensus::Disputed,
        errors_ms: times.map(|(node, ms)| (node, error_ms(ms))).collect(),
    }
}

/// The last time that each node has reported, and when, by the controller's monotonic clock. The
/// controller's own wall clock counts only as that of any other node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct ClockReadings(BTreeMap<NodeId, (i64, Duration)>);

impl ClockReadings {
    pub(super) fn record(&mut self, node: NodeId, time_ms: i64, now: Duration) {
        self.0.insert(node, (time_ms, now));
        #[cfg(any(test, feature = "testing"))]
        if super::testing::CONFIRMS_ANY_CLOCK.get() {
            self.0.values_mut().for_each(|it| *it = (time_ms, now));
        }
    }

    pub(super) fn report(&mut self, now: Duration) -> ClockReport {
        (self.0).retain(|_, (_, at)| now.saturating_sub(*at) <= READING_LIFETIME);
        let times = self.0.iter().map(|(node, (time_ms, at))| {
            let elapsed_ms = now.saturating_sub(*at).as_millis() as i64;
            (*node, time_ms.saturating_add(elapsed_ms))
        });
        compare(&times.collect())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const HOUR: i64 = 3_600_000;

    fn compared(times_ms: &[i64]) -> (ClockConsensus, Vec<(i32, i64)>) {
        let nodes = (0..).map(NodeId::new);
        let report = compare(&nodes.zip(times_ms.iter().copied()).collect());
        let errors = report.errors_ms.iter().map(|(node, ms)| (node.get(), *ms));
        (report.consensus, errors.collect())
    }

    #[test]
    fn more_than_half_of_the_clocks_must_agree() {
        use ClockConsensus::{Alone, Disputed, Majority};
        assert_eq!(compared(&[]), (Alone, vec![]));
        assert_eq!(compared(&[5]), (Alone, vec![]));
        assert_eq!(compared(&[300_005, 5]), (Majority(5), vec![]));
        let both = vec![(0, HOUR), (1, -HOUR)];
        assert_eq!(compared(&[HOUR, 0]), (Disputed, both));
        assert_eq!(compared(&[0, HOUR, 0]), (Majority(0), vec![(1, HOUR)]));
        assert_eq!(compared(&[0, -HOUR, 0]), (Majority(0), vec![(1, -HOUR)]));
        assert_eq!(compared(&[0, HOUR, 2 * HOUR]).0, Disputed);
        assert_eq!(compared(&[0, 0, HOUR, HOUR]).0, Disputed);
    }

    #[test]
    fn a_reading_runs_on_until_its_node_has_been_silent_for_long() {
        let mut readings = ClockReadings::default();
        readings.record(NodeId::new(0), 1000, Duration::ZERO);
        let mut consensus_at = |second: u64| {
            let now = Duration::from_secs(second);
            readings.record(NodeId::new(1), 99_000, now);
            readings.report(now).consensus
        };
        assert_eq!(consensus_at(6), ClockConsensus::Majority(7000));
        assert_eq!(consensus_at(7), ClockConsensus::Alone);
    }

    proptest! {
        #[test]
        fn one_wrong_clock_never_makes_the_time_later(
            mut times in prop::collection::vec(0..1000_i64, 1..6),
            wrong in prop_oneof![any::<i64>(), -HOUR..HOUR],
        ) {
            times.push(wrong);
            if let ClockConsensus::Majority(ms) = compared(&times).0 {
                prop_assert!(ms < 1000);
            } else {
                prop_assert_eq!(times.len(), 2);
            }
        }
    }
}
