//! A backup never expires early, whatever the clocks say, and however long there were no backups (rule 14):
//! - Each backup keeps the one before it, and the newest that is known to restore.
//! - The last backup that has a topic, and a requested one, stay until backups were taken for the retention
//!   time. If a node has a shorter one, they stay for at least half of the time that they were taken with.
//! - The backups of the source of a restore stay for the source's retention time.

use chronik_core::metadata::BackupId;
use chronik_remote::backup::Backup;

use super::Workload;
use super::faults::StoreFault;
use crate::scenario::Fault;

impl Workload {
    /// `previous` is the last backup that Raft had recorded before `new`.
    pub(super) fn check_expiry(&self, previous: &Backup, new: &Backup) -> Result<(), String> {
        let (bucket, plan) = (&self.access.bucket, self.plan());
        if !new.header.keeps(previous.header.id) {
            // After three damaged downloads, a new controller takes it for lost.
            if plan.faults.contains(&StoreFault::DamagedReads) {
                return Ok(());
            }
            return Err(format!("it does not keep {}", previous.header.id));
        }
        let verified = new.image.backup_check().and_then(|it| it.verified);
        let expired = previous.header.kept.iter().map(|it| it.id);
        for id in expired.filter(|id| !new.header.keeps(*id)) {
            if verified.is_some_and(|it| it.id == id) {
                return Err(format!(
                    "{id} expires, although no later one is known to restore"
                ));
            }
            if let Some(old) = bucket.backup(id) {
                self.check_age(&old, new)?;
            }
        }
        let shrinks_by =
            bucket.backups_between(previous.header.id, new.header.id) * plan.backup_interval_ms;
        match (previous.header.retention_ms, new.header.retention_ms) {
            (Some(before), Some(now)) if now < before - shrinks_by as i64 => {
                Err(format!("the retention falls from {before} to {now} ms"))
            }
            _ => Ok(()),
        }
    }

    /// `new` is the first backup that does not keep `old`.
    fn check_age(&self, old: &Backup, new: &Backup) -> Result<(), String> {
        let (bucket, plan, id) = (&self.access.bucket, self.plan(), old.header.id);
        let timeline = new.header.id.timeline;
        // The most that a backup can have aged since another one.
        let age_since = |first: BackupId| {
            bucket.backups_between(first, new.header.id) * plan.backup_interval_ms
        };
        if id.timeline != timeline {
            let age_ms = age_since(BackupId { timeline, index: 0 });
            let least_ms = bucket.shortest_retention_ms(id.timeline).unwrap_or(0);
            if age_ms <= least_ms as u64 {
                return Err(format!("{id} expires {age_ms} ms after the restore"));
            }
            self.count("backups of sources that have expired");
            return Ok(());
        }
        let Some(reason) = self.reason_to_keep(old, new) else {
            return Ok(());
        };
        let mut age_ms = age_since(id);
        if !self.cluster.env.scenario.faults.contains(&Fault::ClockJump) {
            age_ms = age_ms.min(new.header.time_ms.abs_diff(old.header.time_ms));
        }
        let least_ms = match plan.short_retention_ms {
            Some(short_ms) => short_ms.max(old.header.retention_ms.unwrap_or(0) as u64 / 2),
            None => plan.backup_retention_ms,
        };
        if age_ms <= least_ms {
            return Err(format!("{id} expires after {age_ms} ms, although {reason}"));
        }
        self.count("pinned backups that have expired");
        Ok(())
    }

    /// Why `old` may not be thinned out.
    fn reason_to_keep(&self, old: &Backup, new: &Backup) -> Option<String> {
        let (bucket, id) = (&self.access.bucket, old.header.id);
        if bucket.is_requested(id) {
            return Some("it was requested".to_owned());
        }
        let later = new.header.kept.iter().filter(|it| it.id > id);
        let later: Vec<_> = later.filter_map(|it| bucket.backup(it.id)).collect();
        let has_later = |topic| {
            let images = later.iter().map(|it| &it.image);
            images
                .chain([&new.image])
                .any(|it| it.topic_by_id(topic).is_some())
        };
        let topic = old.image.topics().find(|it| !has_later(it.id))?;
        Some(format!("it has the last copy of {}", topic.name))
    }
}
