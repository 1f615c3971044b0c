//! What a node knows of the time, and how far it trusts its system's clock. There is no I/O here.
//!
//! The *known time* is the last one that was confirmed, continued by the monotonic clock. So a step of
//! the system's clock does not move it, also before the next heartbeat. Of the two times, things expire
//! by the earlier, and are stamped with the later. Whichever is right, nothing then goes too soon.

use chronik_core::metadata::clocks::{ClockConsensus, MAX_CLOCK_ERROR_MS};

/// A node that no other clock can confirm accepts a step of its own after so long.
const STEP_DOUBT_MS: i64 = 3_600_000;
/// Such a node takes a longer stop for a step, because it cannot tell them apart.
const MAX_UNDOUBTED_STOP_MS: i64 = 3_600_000;
/// How long a node with peers waits for a second clock. A new controller has none at first.
const PEER_WAIT_MS: i64 = 10_000;

/// What the clocks of a machine show at one moment, ms.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reading {
    pub(super) system_ms: i64,
    pub(super) monotonic_ms: i64,
}

impl Reading {
    /// A time of this moment as one that the monotonic clock continues: its value when that showed 0.
    fn origin_of(self, time_ms: i64) -> i64 {
        time_ms.saturating_sub(self.monotonic_ms)
    }
}

/// A node's verdict on its system's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClockState {
    /// It was not compared since the node's start. Nothing expires.
    Unconfirmed,
    Trusted,
    /// The majority has another time. Nothing expires.
    Wrong,
    /// The nodes have no majority for any time. Nothing expires.
    Disputed,
    /// It has left the known time, and there is no other clock to ask.
    Stepped,
}

/// A step of the system's clock.
#[derive(Debug, Clone, Copy)]
struct Step {
    origin_ms: i64,
    /// Of the monotonic clock.
    since_ms: i64,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct KnownTime {
    state: ClockState,
    /// See [`Reading::origin_of`].
    origin_ms: i64,
    /// Since when there has been no second clock, by the monotonic one.
    alone_since_ms: Option<i64>,
    step: Option<Step>,
}

impl KnownTime {
    /// `last_known_ms` is from the node's last run. A new node has nothing better than the time of its start.
    pub(super) fn at_start(last_known_ms: Option<i64>, now: Reading) -> Self {
        Self {
            state: ClockState::Unconfirmed,
            origin_ms: now.origin_of(last_known_ms.unwrap_or(now.system_ms)),
            alone_since_ms: None,
            step: None,
        }
    }

    pub(super) fn state(&self) -> ClockState {
        self.state
    }

    fn known_ms(&self, now: Reading) -> i64 {
        self.origin_ms.saturating_add(now.monotonic_ms)
    }

    /// How far the system's clock is ahead of the known time.
    pub(super) fn error_ms(&self, now: Reading) -> i64 {
        now.system_ms.saturating_sub(self.known_ms(now))
    }

    pub(super) fn expiry_ms(&self, now: Reading) -> Option<i64> {
        let expires = matches!(self.state, ClockState::Trusted | ClockState::Stepped);
        expires.then(|| now.system_ms.min(self.known_ms(now)))
    }

    /// The time with which things are stamped. While the clocks agree it is the system's, which does not
    /// vary with the delays of heartbeats.
    pub(super) fn wall_ms(&self, now: Reading) -> i64 {
        let known_ms = self.known_ms(now);
        if known_ms.abs_diff(now.system_ms) <= MAX_CLOCK_ERROR_MS {
            now.system_ms
        } else if self.state == ClockState::Wrong {
            known_ms
        } else {
            known_ms.max(now.system_ms)
        }
    }

    /// Takes the controller's reply to a heartbeat. `has_peers` says whether the cluster has other nodes.
    pub(super) fn update(&mut self, consensus: ClockConsensus, has_peers: bool, now: Reading) {
        match consensus {
            ClockConsensus::Majority(time_ms) => {
                let agrees = time_ms.abs_diff(now.system_ms) <= MAX_CLOCK_ERROR_MS;
                self.origin_ms = now.origin_of(time_ms);
                self.state = if agrees {
                    ClockState::Trusted
                } else {
                    ClockState::Wrong
                };
            }
            ClockConsensus::Disputed => self.state = ClockState::Disputed,
            ClockConsensus::Alone => {
                let since_ms = *self.alone_since_ms.get_or_insert(now.monotonic_ms);
                if !has_peers || now.monotonic_ms - since_ms >= PEER_WAIT_MS {
                    self.judge_alone(now);
                }
                return;
            }
        }
        (self.alone_since_ms, self.step) = (None, None);
    }

    fn judge_alone(&mut self, now: Reading) {
        let (error_ms, origin_ms) = (self.error_ms(now), now.origin_of(now.system_ms));
        let is_stop = self.state == ClockState::Unconfirmed
            && (0..=MAX_UNDOUBTED_STOP_MS).contains(&error_ms);
        let same_step =
            (self.step).filter(|it| it.origin_ms.abs_diff(origin_ms) <= MAX_CLOCK_ERROR_MS);
        let step = same_step.unwrap_or(Step {
            origin_ms,
            since_ms: now.monotonic_ms,
        });
        let has_lasted = now.monotonic_ms - step.since_ms >= STEP_DOUBT_MS;
        if error_ms.unsigned_abs() <= MAX_CLOCK_ERROR_MS || is_stop || has_lasted {
            (self.state, self.origin_ms, self.step) = (ClockState::Trusted, origin_ms, None);
        } else {
            (self.state, self.step) = (ClockState::Stepped, Some(step));
        }
    }
}

#[cfg(test)]
mod tests {
    use ClockConsensus::{Alone, Disputed, Majority};

    use super::*;

    const START: i64 = 1_700_000_000_000;
    const MINUTE: i64 = 60_000;
    const HOUR: i64 = 60 * MINUTE;
    const YEAR: i64 = 365 * 24 * HOUR;

    /// The clocks `elapsed_ms` after the start, if the system's is ahead by `error_ms`.
    fn at(elapsed_ms: i64, error_ms: i64) -> Reading {
        Reading {
            system_ms: START + elapsed_ms + error_ms,
            monotonic_ms: 5 + elapsed_ms,
        }
    }

    /// The state, and by how much the time for expiry and that for stamps are ahead of the true one.
    fn errors(time: &KnownTime, now: Reading) -> (ClockState, Option<i64>, i64) {
        let true_ms = START + now.monotonic_ms - 5;
        let expiry = time.expiry_ms(now).map(|ms| ms - true_ms);
        (time.state(), expiry, time.wall_ms(now) - true_ms)
    }

    fn confirmed() -> KnownTime {
        let mut time = KnownTime::at_start(None, at(0, 0));
        time.update(Majority(START), true, at(0, 0));
        time
    }

    #[test]
    fn a_step_expires_nothing_early_and_stamps_nothing_old_before_the_next_heartbeat() {
        for error in [MINUTE, YEAR, -YEAR] {
            let expected = (ClockState::Trusted, Some(error.min(0)), error.max(0));
            assert_eq!(errors(&confirmed(), at(100, error)), expected);
        }
    }

    #[test]
    fn a_step_stamps_nothing_old_before_the_first_comparison() {
        let time = KnownTime::at_start(None, at(0, 0));
        let expected = (ClockState::Unconfirmed, None, 0);
        assert_eq!(errors(&time, at(150, -2 * HOUR)), expected);
    }

    #[test]
    fn a_wrong_clock_suspends_expiry_and_stamps_nothing_until_it_is_set() {
        for error in [YEAR, -YEAR] {
            let mut time = KnownTime::at_start(Some(START), at(0, error));
            let unconfirmed = (ClockState::Unconfirmed, None, error.max(0));
            assert_eq!(errors(&time, at(0, error)), unconfirmed);
            for elapsed in [0, 9 * HOUR] {
                time.update(Majority(START + elapsed), true, at(elapsed, error));
                let now = at(elapsed + 100, error);
                assert_eq!(errors(&time, now), (ClockState::Wrong, None, 0));
                assert_eq!(time.error_ms(now), error);
            }
            let now = at(10 * HOUR, 0);
            time.update(Majority(now.system_ms), true, now);
            assert_eq!(errors(&time, now), (ClockState::Trusted, Some(0), 0));
        }
    }

    #[test]
    fn without_a_majority_nothing_expires() {
        let mut time = confirmed();
        time.update(Disputed, true, at(1, -YEAR));
        assert_eq!(errors(&time, at(1, -YEAR)), (ClockState::Disputed, None, 0));
    }

    #[test]
    fn a_node_with_peers_waits_for_a_second_clock() {
        let mut time = KnownTime::at_start(None, at(0, 0));
        for (elapsed, expiry) in [(0, None), (9_999, None), (10_000, Some(0))] {
            time.update(Alone, true, at(elapsed, 0));
            assert_eq!(errors(&time, at(elapsed, 0)).1, expiry);
        }
    }

    #[test]
    fn a_single_node_accepts_a_step_that_has_lasted_for_an_hour() {
        let mut time = confirmed();
        let steps = [
            (0, YEAR, (ClockState::Stepped, Some(0), YEAR)),
            (MINUTE, 0, (ClockState::Trusted, Some(0), 0)),
            (2 * MINUTE, -YEAR, (ClockState::Stepped, Some(-YEAR), 0)),
            (HOUR, YEAR, (ClockState::Stepped, Some(0), YEAR)),
            (2 * HOUR - 1, YEAR, (ClockState::Stepped, Some(0), YEAR)),
            (2 * HOUR, YEAR, (ClockState::Trusted, Some(YEAR), YEAR)),
        ];
        for (elapsed, error, expected) in steps {
            time.update(Alone, false, at(elapsed, error));
            assert_eq!(errors(&time, at(elapsed, error)), expected, "{elapsed}");
        }
    }

    #[test]
    fn a_single_node_compares_its_clock_with_the_time_of_its_last_run() {
        let cases = [
            (None, YEAR, (ClockState::Trusted, Some(YEAR), YEAR)),
            (Some(START - HOUR), 0, (ClockState::Trusted, Some(0), 0)),
            (Some(START - YEAR), 0, (ClockState::Stepped, Some(-YEAR), 0)),
            (Some(START), YEAR, (ClockState::Stepped, Some(0), YEAR)),
            (Some(START), -HOUR, (ClockState::Stepped, Some(-HOUR), 0)),
        ];
        for (last_known, error, expected) in cases {
            let mut time = KnownTime::at_start(last_known, at(0, error));
            time.update(Alone, false, at(0, error));
            assert_eq!(errors(&time, at(0, error)), expected, "{last_known:?}");
        }
    }
}
