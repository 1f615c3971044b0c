//! Decides which backups are kept (rule 14). There is no I/O here.
//!
//! A backup ages only when another one is taken, and then by at most one interval. So neither a long stop
//! nor a wrong clock lets it expire early, and a time in the future does not keep it for longer.

use std::time::Duration;

use chronik_core::metadata::{BackupId, Image};

use super::format::{BackupHeader, KeptBackup};

/// The most backups that one header lists: one an hour for more than ten years.
const MAX_KEPT: usize = 100_000;
/// A retention time that is shortened begins to shrink from the age of the oldest backup, or from this.
const MIN_FORMER_RETENTION_MS: i64 = 86_400_000;

/// The time for which backups are kept.
#[derive(Debug, Clone, Copy)]
pub(super) struct Retention {
    pub(super) total: Duration,
    /// All backups younger than this are kept, and one for each such period of the older ones.
    pub(super) spacing: Duration,
    /// The time between two backups.
    pub(super) interval: Duration,
}

pub(super) fn ms(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

/// Whether a backup has a topic that the next one lacks, or the end of a partition that was reset.
pub(super) fn has_last_copy(backup: &Image, next: &Image) -> bool {
    let mut logs = backup.remote_logs();
    backup.topics().any(|it| next.topic_by_id(it.id).is_none())
        || logs.any(|(id, log)| next.remote_log(&id).is_none_or(|it| it.end < log.end))
}

/// The newest of the earlier backups of this timeline that will not be thinned out.
pub(super) fn newest_lasting(header: &BackupHeader, spacing: Duration) -> Option<BackupId> {
    let earlier = ages(header).into_iter().filter(|(id, _)| *id < header.id);
    let mut earlier = earlier.filter(|(id, _)| id.timeline == header.id.timeline);
    let lasting = earlier.rfind(|(id, age)| *age > ms(spacing) || header.pinned.contains(id));
    lasting.map(|(id, _)| id)
}

/// Lists in `new` the earlier backups that it keeps, and always those that are `spared`. `previous` is the
/// last backup, which may be of the timeline from which this one was restored.
pub(super) fn inherit(
    new: &mut BackupHeader,
    previous: &BackupHeader,
    retention: Retention,
    spared: &[Option<BackupId>],
) {
    let timeline = new.id.timeline;
    let step = new.time_ms.saturating_sub(previous.time_ms);
    // The backup before the new one is always kept.
    let step = step.clamp(0, ms(retention.interval.min(retention.total)));
    let mut ages = ages(previous);
    // A shorter setting may be a mistake, or that of only this node. So it takes effect gradually.
    let (oldest, oldest_age) = ages[0];
    let mut former = previous.retention_ms.unwrap_or(oldest_age);
    // A restore resets the ages of the source's backups, so they don't show how much history is kept.
    if oldest.timeline == previous.id.timeline {
        former = former.min(oldest_age.max(MIN_FORMER_RETENTION_MS));
    }
    // A restored cluster may have the default, so its source's time counts while it has that one's backups.
    if oldest.timeline == timeline {
        former = former.saturating_sub(step);
    }
    let total = ms(retention.total).max(former);
    for (_, age) in &mut ages {
        // A restore may have begun from the wrong backup, and long after the source was lost. So the
        // others get a whole retention time from now on, and are not thinned out.
        *age = if previous.id.timeline == timeline {
            age.saturating_add(step)
        } else {
            0
        };
    }

    let spacing = ms(retention.spacing);
    let (mut kept, mut last_age) = (Vec::new(), i64::MAX);
    for (at, &(id, age)) in ages.iter().enumerate() {
        let next_age = ages.get(at + 1).map_or(0, |it| it.1);
        let is_wanted = age <= spacing
            || last_age.saturating_sub(next_age) > spacing
            || id.timeline != timeline
            || previous.pinned.contains(&id);
        if (is_wanted && age <= total) || spared.contains(&Some(id)) {
            let time_ms = new.time_ms.saturating_sub(age);
            kept.push(KeptBackup { id, time_ms });
            last_age = age;
        }
    }
    new.kept = kept.split_off(kept.len().saturating_sub(MAX_KEPT));
    let ids = new.kept.iter().map(|it| it.id);
    new.pinned = ids.filter(|id| previous.pinned.contains(id)).collect();
    new.retention_ms = Some(total);
}

/// A backup and those that it keeps, oldest first, with their ages at its time. None is younger than the
/// one after it.
fn ages(header: &BackupHeader) -> Vec<(BackupId, i64)> {
    let mut ages = vec![(header.id, 0)];
    for backup in header.kept.iter().rev() {
        let age = header.time_ms.saturating_sub(backup.time_ms);
        ages.push((backup.id, age.max(ages[ages.len() - 1].1)));
    }
    ages.reverse();
    ages
}

#[cfg(test)]
mod tests {
    use chronik_core::metadata::Timeline;

    use super::*;
    use crate::backup::Backup;

    const MINUTE: i64 = 60_000;
    const HOUR: i64 = 60 * MINUTE;
    const DAY: i64 = 24 * HOUR;
    const RETENTION: Retention = Retention {
        total: Duration::from_hours(24),
        spacing: Duration::from_hours(1),
        interval: Duration::from_mins(5),
    };

    fn next(previous: &BackupHeader, time_ms: i64, retention: Retention) -> BackupHeader {
        let mut new = previous.clone();
        (new.id.index, new.time_ms) = (new.id.index + 1, time_ms);
        inherit(&mut new, previous, retention, &[]);
        new
    }

    /// The last of the backups that are taken every five minutes for so long.
    fn run(from: &BackupHeader, ms: i64, retention: Retention) -> BackupHeader {
        let times = (1..=ms / (5 * MINUTE)).map(|n| from.time_ms + n * 5 * MINUTE);
        times.fold(from.clone(), |last, time| next(&last, time, retention))
    }

    fn after(ms: i64) -> BackupHeader {
        let first = Backup::new(Timeline::FIRST, Image::empty("c"), 0).header;
        run(&first, ms, RETENTION)
    }

    /// How many of the backups up to `earlier` a later one keeps.
    fn kept_of(earlier: &BackupHeader, later: &BackupHeader) -> usize {
        later.kept.iter().filter(|it| it.id <= earlier.id).count()
    }

    #[test]
    fn rule_14_all_of_the_last_hour_are_kept_and_one_an_hour_of_the_last_day() {
        let last = after(3 * DAY);
        let ages = last.kept.iter().map(|it| (3 * DAY - it.time_ms) / MINUTE);
        let hourly = (2..=24).rev().map(|hours| hours * 60);
        let recent = (1..=12).rev().map(|n| n * 5);
        assert_eq!(
            ages.collect::<Vec<_>>(),
            hourly.chain(recent).collect::<Vec<_>>()
        );
    }

    #[test]
    fn rule_14_the_last_backup_of_a_deleted_topic_is_kept_for_a_week_by_default() {
        let url = ("chronik.remote.url".to_owned(), "file:///store".to_owned());
        let config = chronik_config::load(None, [], [url]).expect("it is valid");
        let retention = Retention {
            total: config.remote.expect("it has a store").backup.retention,
            ..RETENTION
        };
        let mut last = after(2 * HOUR + 5 * MINUTE);
        last.pinned.insert(last.id);
        let later = run(&last, 7 * DAY, retention);
        assert!(later.keeps(last.id));
        assert!(!run(&later, HOUR, retention).keeps(last.id));
    }

    #[test]
    fn a_restore_keeps_the_backups_of_its_source_for_a_whole_retention_time() {
        let source = after(DAY);
        let mut restored = source.clone();
        (restored.id.timeline, restored.time_ms) = (Timeline::FIRST.next(), 10 * DAY);
        inherit(&mut restored, &source, RETENTION, &[]);
        let later = run(&restored, DAY, RETENTION);
        assert_eq!(kept_of(&source, &later), source.kept.len() + 1);
        assert_eq!(kept_of(&source, &next(&later, 11 * DAY + 1, RETENTION)), 0);
    }

    #[test]
    fn rule_14_a_restored_cluster_with_a_shorter_retention_keeps_its_source_for_the_longer_one() {
        let long = Retention {
            total: Duration::from_hours(10 * 24),
            ..RETENTION
        };
        let source = run(&after(0), 11 * DAY, long);
        let mut restored = source.clone();
        restored.id.timeline = Timeline::FIRST.next();
        inherit(&mut restored, &source, RETENTION, &[]);
        let later = run(&restored, 10 * DAY - 2 * HOUR, RETENTION);
        assert_eq!(kept_of(&source, &later), source.kept.len() + 1);
        assert_eq!(kept_of(&source, &run(&later, 3 * HOUR, RETENTION)), 0);
        assert_eq!(run(&later, 10 * DAY, RETENTION).retention_ms, Some(DAY));
    }

    #[test]
    fn a_clock_that_goes_back_expires_nothing() {
        let last = after(DAY);
        assert_eq!(
            kept_of(&last, &next(&last, i64::MIN, RETENTION)),
            last.kept.len() + 1
        );
    }

    #[test]
    fn rule_14_a_long_stop_or_a_clock_that_is_ahead_counts_as_one_interval() {
        let last = after(DAY);
        let ids = |time_ms| {
            let kept = next(&last, time_ms, RETENTION).kept;
            kept.into_iter().map(|it| it.id).collect::<Vec<_>>()
        };
        for time_ms in [3 * DAY, i64::MAX] {
            assert_eq!(ids(time_ms), ids(DAY + 5 * MINUTE));
        }
    }

    #[test]
    fn rule_14_a_backup_from_the_future_expires_like_the_others() {
        let future = next(&after(DAY), 365 * DAY, RETENTION);
        let mut corrected = next(&future, DAY + 10 * MINUTE, RETENTION);
        assert_eq!(kept_of(&future, &run(&corrected, DAY + HOUR, RETENTION)), 0);
        // As earlier releases have listed it.
        for backup in &mut corrected.kept {
            backup.time_ms = 365 * DAY;
        }
        assert_eq!(kept_of(&future, &run(&corrected, DAY + HOUR, RETENTION)), 0);
    }

    #[test]
    fn rule_14_a_shorter_retention_lets_backups_expire_at_most_twice_as_fast() {
        let short = Retention {
            total: Duration::from_mins(10),
            ..RETENTION
        };
        let last = after(2 * DAY);
        assert_eq!(kept_of(&last, &run(&last, 6 * HOUR, short)), 13);
        assert_eq!(run(&last, DAY, short).kept.len(), 2);
    }

    #[test]
    fn rule_14_the_backup_before_the_last_is_kept_if_the_interval_is_longer_than_the_retention() {
        let weekly = Retention {
            interval: Duration::from_hours(7 * 24),
            ..RETENTION
        };
        let last = after(DAY);
        let kept = next(&last, 8 * DAY, weekly).kept;
        assert_eq!(kept.iter().map(|it| it.id).collect::<Vec<_>>(), [last.id]);
    }
}
