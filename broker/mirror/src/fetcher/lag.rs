//! How far a partition is behind its source, and whether it may have missed tombstones.

use std::collections::VecDeque;
use std::time::Duration;

use chronik_base::ids::Offset;
use tokio::time::Instant;

const MAX_REPORTS: usize = 32;

/// A high watermark of the source. It stands for the offsets since the report before it.
#[derive(Debug, Clone, Copy)]
struct Report {
    end: Offset,
    at: Instant,
    /// The last answer before, when the source had none of these offsets.
    absent_at: Option<Instant>,
}

/// What a leader has heard from the source since it began to lead.
#[derive(Debug)]
pub(super) struct Lag {
    /// Of the offsets that are not committed here, oldest first.
    reports: VecDeque<Report>,
    source_end: Option<Offset>,
    answered_at: Option<Instant>,
    /// When this node began to lead, or appended to an empty log.
    began_at: Instant,
    /// The last append before that, by any leader.
    earlier_append_ms: Option<i64>,
}

impl Lag {
    pub(super) fn new(now: Instant, earlier_append_ms: Option<i64>) -> Self {
        Self {
            reports: VecDeque::new(),
            source_end: None,
            answered_at: None,
            began_at: now,
            earlier_append_ms,
        }
    }

    pub(super) fn source_end(&self) -> Option<Offset> {
        self.source_end
    }

    /// The source has named its high watermark.
    pub(super) fn reported(&mut self, now: Instant, end: Offset) {
        self.source_end = Some(end);
        if self.reports.back().is_none_or(|last| last.end < end) {
            self.reports.push_back(Report {
                end,
                at: now,
                absent_at: self.answered_at,
            });
            self.merge_closest_reports();
        } else {
            // A new leader may know less than the one before.
            for report in self.reports.iter_mut().rev().take_while(|it| it.end > end) {
                report.end = end;
            }
        }
        self.answered_at = Some(now);
    }

    /// The source has answered, and its high watermark is the same.
    pub(super) fn confirmed(&mut self, now: Instant) {
        if self.source_end.is_some() {
            self.answered_at = Some(now);
        }
    }

    /// The later report loses its time, so the lag is never too low.
    fn merge_closest_reports(&mut self) {
        if self.reports.len() <= MAX_REPORTS {
            return;
        }
        let reports = &mut self.reports;
        let span = |at: &usize| reports[*at + 1].at - reports[*at - 1].at;
        if let Some(at) = (1..MAX_REPORTS).min_by_key(span) {
            reports[at - 1].end = reports[at].end;
            reports.remove(at);
        }
    }

    /// Forgets the offsets that are committed here.
    pub(super) fn committed(&mut self, high_watermark: Offset) {
        let count = self.reports.partition_point(|it| it.end <= high_watermark);
        self.reports.drain(..count);
    }

    /// The lag in time. A source that was silent for less than `usual_silence` has nothing new.
    pub(super) fn time(
        &self,
        now: Instant,
        high_watermark: Offset,
        usual_silence: Duration,
    ) -> Option<Duration> {
        let silence = now - self.answered_at?;
        Some(match self.first_above(high_watermark) {
            Some(report) => now - report.at,
            None if silence > usual_silence => silence,
            None => Duration::ZERO,
        })
    }

    fn first_above(&self, offset: Offset) -> Option<&Report> {
        self.reports.iter().find(|report| report.end > offset)
    }

    /// The log is empty, so it has no record whose tombstone it could have missed.
    pub(super) fn begin_copy(&mut self, now: Instant) {
        (self.began_at, self.earlier_append_ms) = (now, None);
    }

    /// Whether the source may have purged a tombstone or a marker at the log's `end` (mirroring
    /// rule 6). The caller has met a gap there, whose records are not newer than `gap_ms`.
    ///
    /// The age of records alone says nothing, because a first copy reads old ones. Nor does the time
    /// of the last append, because a partition may be idle.
    pub(super) fn may_miss_tombstones(
        &self,
        (now, now_ms): (Instant, i64),
        end: Offset,
        gap_ms: i64,
        retention: Duration,
    ) -> bool {
        let report = self.first_above(end);
        let absent_at = report.map_or(self.answered_at, |it| it.absent_at);
        let since = absent_at.map_or(self.began_at, |at| at.max(self.began_at));
        let is_old = |ms: i64| i128::from(now_ms) - i128::from(ms) > retention.as_millis() as i128;
        now - since > retention
            || absent_at.is_none() && self.earlier_append_ms.is_some_and(is_old) && is_old(gap_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RETENTION: Duration = Duration::from_secs(100);

    struct Case {
        lag: Lag,
        start: Instant,
    }

    impl Case {
        /// The wall clock is 0 at the start.
        fn new(earlier_append_s: Option<i64>) -> Self {
            let start = Instant::now();
            let lag = Lag::new(start, earlier_append_s.map(|it| it * 1000));
            Self { lag, start }
        }

        fn at(&self, seconds: u64) -> Instant {
            self.start + Duration::from_secs(seconds)
        }

        fn report(&mut self, seconds: u64, end: i64) {
            self.lag.reported(self.at(seconds), Offset::new(end));
        }

        fn time(&self, seconds: u64, committed: i64) -> Option<u64> {
            let silence = Duration::from_secs(2);
            let time = (self.lag).time(self.at(seconds), Offset::new(committed), silence);
            time.map(|it| it.as_secs())
        }

        fn misses(&self, seconds: u64, end: i64, gap_s: i64) -> bool {
            let now = (self.at(seconds), seconds as i64 * 1000);
            (self.lag).may_miss_tombstones(now, Offset::new(end), gap_s * 1000, RETENTION)
        }
    }

    #[test]
    fn the_lag_counts_from_the_first_report_of_a_missing_offset_and_grows_in_silence() {
        let mut case = Case::new(None);
        assert_eq!(case.time(1, 0), None);
        case.report(1, 10);
        case.report(5, 20);
        let lags = [9, 10, 20].map(|committed| case.time(6, committed));
        assert_eq!(lags, [Some(5), Some(1), Some(0)]);
        case.lag.committed(Offset::new(20));
        assert_eq!(case.time(60, 20), Some(55));
        case.lag.confirmed(case.at(60));
        assert_eq!(case.time(61, 20), Some(0));
    }

    #[test]
    fn offsets_that_the_source_no_longer_reports_are_no_lag() {
        let mut case = Case::new(None);
        case.report(1, 20);
        case.report(9, 10);
        assert_eq!((case.time(9, 10), case.time(9, 9)), (Some(0), Some(8)));
    }

    #[test]
    fn a_long_backlog_takes_little_memory_and_its_lag_is_nearly_right() {
        let mut case = Case::new(None);
        for second in 1..=10_000 {
            case.report(second, second as i64);
        }
        assert_eq!(case.lag.reports.len(), MAX_REPORTS);
        for committed in [0, 2_500, 5_000, 9_000] {
            let exact = 9_999 - committed as u64;
            let lag = case.time(10_000, committed).unwrap();
            assert!((exact..exact + 1_000).contains(&lag), "{lag} for {exact}");
        }
    }

    #[test]
    fn mirror_rule_6_a_first_copy_of_old_records_is_behind_only_if_it_takes_too_long() {
        let mut case = Case::new(None);
        case.report(500, 1_000);
        case.lag.begin_copy(case.at(500));
        assert!(!case.misses(600, 10, -9_000));
        assert!(case.misses(601, 10, -9_000));
    }

    #[test]
    fn mirror_rule_6_an_idle_partition_is_behind_only_after_an_interruption() {
        let mut case = Case::new(Some(-9_000));
        case.report(0, 10);
        case.lag.confirmed(case.at(5_000));
        case.report(5_050, 20);
        assert!(!case.misses(5_050, 10, -9_000));
        case.report(6_000, 30);
        assert!(case.misses(6_000, 20, 6_000));
    }

    #[test]
    fn mirror_rule_6_a_new_leader_is_behind_if_its_last_append_and_the_gap_are_old() {
        for (append_s, gap_s, expected) in
            [(-5, -900, false), (-900, -5, false), (-900, -500, true)]
        {
            let mut case = Case::new(Some(append_s));
            case.report(1, 50);
            assert_eq!(case.misses(1, 10, gap_s), expected);
        }
    }
}
