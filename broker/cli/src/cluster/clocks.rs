//! The clocks that their nodes don't trust, as `chronik cluster status` shows them.

use chronik_server::admin::proto::{ClockDoubt, DoubtedClock};
use serde::Serialize;

use crate::output::count_of;

#[derive(Serialize)]
pub(super) struct ClockRow {
    node: i32,
    state: &'static str,
    /// Negative if the clock is behind.
    ahead_ms: i64,
    /// What the clock was compared with, and what follows from the difference.
    #[serde(skip)]
    explanation: &'static str,
}

impl From<DoubtedClock> for ClockRow {
    fn from(clock: DoubtedClock) -> Self {
        let (state, explanation) = match clock.doubt() {
            ClockDoubt::Wrong => (
                "wrong",
                "that of most nodes: nothing expires by time on it until the clock is set",
            ),
            ClockDoubt::Disputed => (
                "disputed",
                "another node's, and no time has a majority: nothing expires by time until the clocks are set",
            ),
            ClockDoubt::Stepped => (
                "stepped",
                "the last time that it knew: for an hour, things expire by the earlier of the two",
            ),
            ClockDoubt::Unspecified => ("-", "the time that it was compared with"),
        };
        Self {
            node: clock.node,
            state,
            ahead_ms: clock.ahead_ms,
            explanation,
        }
    }
}

impl ClockRow {
    pub(super) fn line(&self) -> String {
        let minutes = (self.ahead_ms.unsigned_abs() + 30_000) / 60_000;
        let amount = match minutes {
            ..120 => count_of(minutes, "minute"),
            120..2880 => count_of((minutes + 30) / 60, "hour"),
            _ => count_of((minutes + 720) / 1440, "day"),
        };
        let side = if self.ahead_ms < 0 {
            "behind"
        } else {
            "ahead of"
        };
        let (node, explanation) = (self.node, self.explanation);
        format!("the clock of node {node} is {amount} {side} {explanation}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_the_rounded_difference_and_its_direction() {
        let cases = [
            (-360_001, "6 minutes behind that of most nodes"),
            (7_199_000, "2 hours ahead of that of most nodes"),
            (8 * 86_400_000 - 3, "8 days ahead of that of most nodes"),
        ];
        for (ahead_ms, expected) in cases {
            let clock = DoubtedClock {
                node: 2,
                doubt: ClockDoubt::Wrong.into(),
                ahead_ms,
            };
            let line = ClockRow::from(clock).line();
            assert!(
                line.starts_with(&format!("the clock of node 2 is {expected}")),
                "{line}"
            );
        }
    }
}
