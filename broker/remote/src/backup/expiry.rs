//! Decides which backups are kept (rule 14). There is no I/O here.

use std::time::Duration;

use chronik_core::metadata::Timeline;

use super::format::{BackupHeader, KeptBackup};

/// The most backups that one header lists: one an hour for more than ten years.
const MAX_KEPT: usize = 100_000;

/// The time for which backups are kept.
#[derive(Debug, Clone, Copy)]
pub(super) struct Retention {
    pub(super) total: Duration,
    /// All backups younger than this are kept, and one for each such period of the older ones.
    pub(super) spacing: Duration,
}

/// The earlier backups that a new one keeps. `previous` is the last backup, which may be of the timeline
/// from which this one was restored.
pub(super) fn still_kept(
    previous: &BackupHeader,
    timeline: Timeline,
    now_ms: i64,
    retention: Retention,
) -> Vec<KeptBackup> {
    let last = KeptBackup {
        id: previous.id,
        time_ms: previous.time_ms,
    };
    let mut kept: Vec<KeptBackup> = previous.kept.iter().copied().chain([last]).collect();
    if previous.id.timeline != timeline {
        // A restore may have begun from the wrong backup, and long after the source was lost. So the
        // others get a whole retention time from now on, and are not thinned out.
        for backup in &mut kept {
            backup.time_ms = now_ms;
        }
    }
    let ms = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
    let (total, spacing) = (ms(retention.total), ms(retention.spacing).max(1));
    let mut last_period = None;
    kept.retain(|backup| {
        let age = now_ms.saturating_sub(backup.time_ms);
        if age > total || backup.id.timeline != timeline {
            return age <= total;
        }
        // The first of a period stays the first, whenever this runs again.
        let period = Some(backup.time_ms.div_euclid(spacing));
        std::mem::replace(&mut last_period, period) != period || age <= spacing
    });
    kept.split_off(kept.len().saturating_sub(MAX_KEPT))
}

#[cfg(test)]
mod tests {
    use chronik_core::metadata::{BackupId, Image};

    use super::*;
    use crate::backup::Backup;

    const MINUTE: i64 = 60_000;
    const DAY: i64 = 24 * 60 * MINUTE;
    const RETENTION: Retention = Retention {
        total: Duration::from_hours(24),
        spacing: Duration::from_hours(1),
    };

    fn first() -> BackupHeader {
        Backup::new(Timeline::FIRST, Image::empty("c"), 0).header
    }

    fn next(previous: &BackupHeader, timeline: Timeline, time_ms: i64) -> BackupHeader {
        BackupHeader {
            id: BackupId {
                timeline,
                index: previous.id.index + 1,
            },
            time_ms,
            kept: still_kept(previous, timeline, time_ms, RETENTION),
            ..previous.clone()
        }
    }

    fn every_five_minutes(until_ms: i64) -> BackupHeader {
        let times = (1..=until_ms / (5 * MINUTE)).map(|n| n * 5 * MINUTE);
        times.fold(first(), |last, time| next(&last, Timeline::FIRST, time))
    }

    #[test]
    fn rule_14_all_of_the_last_hour_are_kept_and_one_an_hour_of_the_last_day() {
        let last = every_five_minutes(3 * DAY);
        let ages = last.kept.iter().map(|it| (3 * DAY - it.time_ms) / MINUTE);
        let hourly = (2..=24).rev().map(|hours| hours * 60);
        let recent = (1..=12).rev().map(|n| n * 5);
        assert_eq!(
            ages.collect::<Vec<_>>(),
            hourly.chain(recent).collect::<Vec<_>>()
        );
    }

    #[test]
    fn a_restore_keeps_the_backups_of_its_source_for_a_whole_retention_time() {
        let source = every_five_minutes(DAY);
        let timeline = Timeline::FIRST.next();
        let restored = next(&source, timeline, 10 * DAY);
        let later = next(&restored, timeline, 11 * DAY);
        let of_source = |header: &BackupHeader| {
            let kept = header.kept.iter();
            kept.filter(|it| it.id.timeline == Timeline::FIRST).count()
        };
        assert_eq!(of_source(&later), source.kept.len() + 1);
        assert_eq!(of_source(&next(&later, timeline, 11 * DAY + 1)), 0);
    }

    #[test]
    fn a_clock_that_goes_back_expires_nothing() {
        let last = every_five_minutes(DAY);
        let kept = still_kept(&last, Timeline::FIRST, i64::MIN, RETENTION);
        assert_eq!(kept.len(), last.kept.len() + 1);
    }
}
