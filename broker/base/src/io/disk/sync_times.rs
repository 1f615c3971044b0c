//! How long the syncs of a disk have taken lately.

use std::collections::VecDeque;
use std::time::Duration;

const MAX_SAMPLES: usize = 64;
/// A sync is allowed the time that its bytes take at this rate, so a disk that moves much data is not slow.
const LEAST_BYTES_PER_SECOND: u64 = 50_000_000;
const RECENT: Duration = Duration::from_secs(2);
/// One slow sync proves nothing, unless it takes this long.
const SUSTAINED: Duration = Duration::from_millis(1500);
/// An idle disk is not judged by older syncs.
const MAX_AGE: Duration = Duration::from_mins(1);

/// The times are medians, without the time that the bytes of a sync account for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SyncTimes {
    /// Of the syncs of the last 2 s, or else the time of the last one.
    pub recent: Duration,
    /// Of the last syncs that together took 1.5 s. `None` if the disk is too fast or too idle for that.
    pub sustained: Option<Duration>,
    /// What the recent syncs have made durable.
    pub bytes_per_second: u64,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct SyncSample {
    pub(super) start: Duration,
    pub(super) end: Duration,
    pub(super) bytes: u64,
}

impl SyncSample {
    fn wait(self) -> Duration {
        let transfer = self.bytes.saturating_mul(1_000_000) / LEAST_BYTES_PER_SECOND;
        (self.end.saturating_sub(self.start)).saturating_sub(Duration::from_micros(transfer))
    }
}

/// The last syncs, the newest first.
#[derive(Debug, Clone, Default)]
pub(super) struct SyncHistory(VecDeque<SyncSample>);

impl SyncHistory {
    pub(super) fn record(&mut self, sample: SyncSample) {
        self.0.truncate(MAX_SAMPLES - 1);
        self.0.push_front(sample);
    }

    /// Counts a faster sync as a part of the newest one, and returns whether it was. Of files that were written
    /// together, only the first has to wait for the file system's journal.
    pub(super) fn absorb(&mut self, sample: SyncSample) -> bool {
        let newest = self.0.front_mut().filter(|it| it.wait() > sample.wait());
        newest.map(|it| it.bytes += sample.bytes).is_some()
    }

    /// `waiting` is how long the running operations have made no progress. It counts as a sync once it exceeds
    /// the last one. `None` before the first sync.
    pub(super) fn times(mut self, now: Duration, waiting: Duration) -> Option<SyncTimes> {
        if waiting > self.0.front()?.wait() {
            self.record(SyncSample {
                start: now.saturating_sub(waiting),
                end: now,
                bytes: 0,
            });
        }
        let younger_than = |age| {
            let samples = self.0.iter().copied();
            samples.take_while(move |it| now.saturating_sub(it.end) <= age)
        };
        let mut total = Duration::ZERO;
        let sustained_count = younger_than(MAX_AGE).position(|it| {
            total += it.wait();
            total >= SUSTAINED
        });
        // One slow sync that has ended is a hiccup, unless the disk is still at work.
        let least_count = if waiting.is_zero() { 2 } else { 1 }.min(self.0.len());
        let bytes: u64 = younger_than(RECENT).map(|it| it.bytes).sum();
        let since = younger_than(RECENT).map(|it| it.start).min();
        let millis = since.map_or(0, |it| now.saturating_sub(it).as_millis() as u64);
        Some(SyncTimes {
            recent: self.median(younger_than(RECENT).count().max(1)),
            sustained: sustained_count.map(|last| self.median(least_count.max(last + 1))),
            bytes_per_second: bytes.saturating_mul(1000) / millis.max(1),
        })
    }

    /// The lower median of the newest samples.
    fn median(&self, count: usize) -> Duration {
        let mut waits: Vec<_> = self.0.iter().take(count).map(|it| it.wait()).collect();
        waits.sort_unstable();
        waits[(count - 1) / 2]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Timeline {
        history: SyncHistory,
        now: Duration,
    }

    impl Timeline {
        fn sync(&mut self, count: u32, ms: u64, bytes: u64) -> &mut Self {
            for _ in 0..count {
                let start = self.now;
                self.now += Duration::from_millis(ms);
                let end = self.now;
                self.history.record(SyncSample { start, end, bytes });
            }
            self
        }

        /// The recent and the sustained time in ms, after so much more time, in which a sync runs or none.
        fn after(&self, ms: u64, is_waiting: bool) -> (u128, Option<u128>) {
            let time = Duration::from_millis(ms);
            let waiting = if is_waiting { time } else { Duration::ZERO };
            let times = self.history.clone().times(self.now + time, waiting);
            let times = times.expect("it has synced");
            let sustained = times.sustained.map(|it| it.as_millis());
            (times.recent.as_millis(), sustained)
        }
    }

    #[test]
    fn slow_syncs_count_once_they_have_taken_long_enough_together() {
        let mut disk = Timeline::default();
        assert_eq!(disk.sync(100, 2, 0).after(0, false), (2, None));
        assert_eq!(disk.sync(5, 50, 0).after(0, false), (2, None));
        assert_eq!(disk.sync(25, 50, 0).after(0, false).1, Some(50));
        assert_eq!(disk.after(59_000, false).0, 50);
        assert_eq!(disk.after(61_000, false).1, None);
        assert_eq!(disk.sync(64, 2, 0).after(0, false), (2, None));
    }

    #[test]
    fn a_sync_counts_while_it_runs_and_is_forgiven_after_a_fast_one() {
        let mut disk = Timeline::default();
        disk.sync(100, 2, 0);
        assert_eq!(disk.after(1_000, true), (2, None));
        assert_eq!(disk.after(1_500, true).1, Some(1_500));
        assert_eq!(disk.sync(1, 3_000, 0).after(10, true).1, Some(3_000));
        assert_eq!(disk.after(10, false).1, Some(2));
        assert_eq!(disk.sync(1, 3_000, 0).after(10, false).1, Some(3_000));
        assert_eq!(disk.sync(1, 2, 0).after(0, false), (2, Some(2)));
    }

    #[test]
    fn the_time_for_many_bytes_is_not_slowness() {
        let mut disk = Timeline::default();
        assert_eq!(disk.sync(50, 100, 10_000_000).after(0, false), (0, None));
        let times = disk.history.times(disk.now, Duration::ZERO);
        assert_eq!(times.map(|it| it.bytes_per_second), Some(100_000_000));
    }
}
