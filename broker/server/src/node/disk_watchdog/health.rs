//! Decides from the age of the oldest disk operation in which state the disk is.

use std::time::Duration;

use chronik_core::metadata::DiskState;

/// An operation counts as stalled after so many timeouts, even if it is large or others end meanwhile.
const MAX_TIMEOUTS: u32 = 12;
/// A disk counts as slow after a fifth of the timeout, but after this time at the latest. That is
/// before the controller loses patience with a node whose Raft log waits for the disk.
const MAX_SLOW_AFTER: Duration = Duration::from_secs(1);
/// A stall within this time after the last one makes the recovery longer.
const RELAPSE_WINDOW: Duration = Duration::from_mins(10);
const RECOVERY_GROWTH: u32 = 4;
const MAX_RELAPSES: u32 = 3;
/// A longer time between two checks means that the process was paused.
const MAX_CHECK_GAP: Duration = Duration::from_secs(1);

pub(super) struct DiskHealth {
    timeout: Duration,
    state: DiskState,
    last_check: Duration,
    /// The end of the last pause of the process. Operations age during a pause on any disk.
    awake_since: Duration,
    last_stalled: Option<Duration>,
    relapses: u32,
}

impl DiskHealth {
    pub(super) fn new(timeout: Duration, now: Duration) -> Self {
        Self {
            timeout,
            state: DiskState::Working,
            last_check: now,
            awake_since: now,
            last_stalled: None,
            relapses: 0,
        }
    }

    /// How long a disk must work after a stall: at first 1 s by default, and up to 64 s.
    pub(super) fn recovery_time(&self) -> Duration {
        self.slow_after() * RECOVERY_GROWTH.pow(self.relapses)
    }

    fn slow_after(&self) -> Duration {
        (self.timeout / 5).min(MAX_SLOW_AFTER)
    }

    /// Returns the new state. `age` and `without_progress` are those of the oldest running operation,
    /// or zero.
    pub(super) fn check(
        &mut self,
        now: Duration,
        age: Duration,
        without_progress: Duration,
    ) -> DiskState {
        if now.saturating_sub(std::mem::replace(&mut self.last_check, now)) > MAX_CHECK_GAP {
            self.awake_since = now;
        }
        let awake = now.saturating_sub(self.awake_since);
        let waited = without_progress.min(awake);
        let was_stalled = self.state == DiskState::Stalled;
        let is_stalled = if was_stalled {
            age >= self.timeout
        } else {
            waited >= self.timeout || age.min(awake) >= self.timeout * MAX_TIMEOUTS
        };
        // A long wait delays the end of the recovery, but does not start it again. Otherwise a disk
        // that is too fast to stall could stay fenced forever.
        let recovered_at = self.last_stalled.unwrap_or_default() + self.recovery_time();
        let has_recovered = now >= recovered_at && waited < self.timeout / 2;
        self.state = if is_stalled {
            let before = self.last_stalled.replace(now);
            if !was_stalled {
                let is_relapse = before.is_some_and(|at| now.saturating_sub(at) < RELAPSE_WINDOW);
                let relapses = if is_relapse { self.relapses + 1 } else { 0 };
                self.relapses = relapses.min(MAX_RELAPSES);
            }
            DiskState::Stalled
        } else if self.state.keeps_fenced() && !has_recovered {
            DiskState::Recovering
        } else if without_progress >= self.slow_after() {
            DiskState::Slow
        } else {
            DiskState::Working
        };
        self.state
    }
}

#[cfg(test)]
mod tests {
    use super::DiskState::{Recovering, Slow, Stalled, Working};
    use super::*;

    const STEP_MS: u64 = 100;

    /// Checks a disk at regular intervals, and records each new state with its time in ms.
    struct Timeline {
        health: DiskHealth,
        now_ms: u64,
        changes: Vec<(u64, DiskState)>,
    }

    impl Timeline {
        fn new() -> Self {
            Self {
                health: DiskHealth::new(Duration::from_secs(5), Duration::ZERO),
                now_ms: 0,
                changes: Vec::new(),
            }
        }

        fn check(&mut self, age_ms: u64, without_progress_ms: u64) {
            self.now_ms += STEP_MS;
            let [now, age, without_progress] =
                [self.now_ms, age_ms, without_progress_ms].map(Duration::from_millis);
            let before = self.health.state;
            let state = self.health.check(now, age, without_progress);
            if state != before {
                self.changes.push((self.now_ms, state));
            }
        }

        /// One operation takes this long, and no other ends meanwhile.
        fn wait(&mut self, ms: u64) {
            (1..=ms / STEP_MS).for_each(|step| self.check(step * STEP_MS, step * STEP_MS));
        }

        fn idle(&mut self, ms: u64) {
            (0..ms / STEP_MS).for_each(|_| self.check(0, 0));
        }
    }

    #[test]
    fn a_disk_stalls_at_the_timeout_and_recovers_a_second_after_it_answers() {
        let mut disk = Timeline::new();
        disk.wait(20_000);
        disk.idle(5_000);
        assert_eq!(
            disk.changes,
            [
                (1_000, Slow),
                (5_000, Stalled),
                (20_100, Recovering),
                (21_000, Working)
            ]
        );
    }

    #[test]
    fn a_slow_disk_never_stalls() {
        let mut disk = Timeline::new();
        (0..100).for_each(|_| disk.wait(4_900));
        assert!(disk.changes.iter().all(|(_, state)| !state.keeps_fenced()));
    }

    #[test]
    fn a_disk_that_is_only_slow_after_its_stalls_recovers() {
        let mut disk = Timeline::new();
        for _ in 0..4 {
            disk.wait(6_000);
            disk.idle(20_000);
        }
        assert_eq!(disk.health.state, Recovering);
        for _ in 0..3 {
            disk.wait(3_000);
            disk.idle(20_000);
        }
        assert_eq!(disk.health.state, Working);
    }

    #[test]
    fn a_long_operation_on_a_disk_that_does_other_work_gets_more_time() {
        let mut disk = Timeline::new();
        (1..=700).for_each(|step| disk.check(step * STEP_MS, 10));
        assert_eq!(disk.changes, [(60_000, Stalled)]);
    }

    #[test]
    fn a_pause_of_the_process_is_no_stall() {
        let mut disk = Timeline::new();
        disk.now_ms += 60_000;
        disk.check(60_000, 60_000);
        disk.idle(1_000);
        assert_eq!(disk.changes, [(60_100, Slow), (60_200, Working)]);
    }

    #[test]
    fn each_relapse_makes_the_recovery_longer_until_the_disk_has_worked_for_long() {
        let mut disk = Timeline::new();
        let mut recovery_after = |idle_ms| {
            disk.idle(idle_ms);
            disk.wait(6_000);
            let answered_at = disk.now_ms;
            disk.idle(70_000);
            let (at, state) = *disk.changes.last().expect("it has stalled");
            assert_eq!(state, Working);
            (at - answered_at) / 1_000
        };
        let recoveries = [0, 0, 0, 0, 0, 600_000].map(&mut recovery_after);
        assert_eq!(recoveries, [1, 4, 16, 64, 64, 1]);
    }
}
