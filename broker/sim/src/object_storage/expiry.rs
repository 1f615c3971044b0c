//! A backup never expires early, whatever the clocks say, and however long there were no backups (rule 14):
//! - Each backup keeps the one before it, and the newest that is known to restore.
//! - The last backup that has a topic, the last one that has some records, and a requested one, stay until
//!   backups were taken for the retention time. A topic whose records were deleted often is exempt. If a node has a shorter one, they stay for at least half of the time that they were taken with.
//! - The backups of the source of a restore stay for the source's retention time.

use std::iter::successors;
use std::sync::Arc;

use chronik_base::ids::{TopicId, TopicPartition};
use chronik_core::metadata::{BackupId, Image, RemoteLog};
use chronik_remote::backup::{Backup, MAX_PINS_OF_TOPIC};

use super::Workload;
use super::faults::StoreFault;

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
        // The runs have few backups, so one that is not pinned is rarely thinned out.
        let has_pins = new.header.retention_ms.is_some();
        if let Some(reason) = self.deleted_last_copy(previous, new)
            && has_pins
            && !new.header.pinned.contains(&previous.header.id)
        {
            let id = previous.header.id;
            return Err(format!("it does not pin {id}, although {reason}"));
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
        if self.cluster.env.scenario.has_right_clocks() {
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
        if let Some(topic) = old.image.topics().find(|it| !has_later(it.id)) {
            return Some(format!("it has the last copy of {}", topic.name));
        }
        self.deleted_last_copy(old, &*self.successor(old, new)?)
    }

    /// Names records that only `old` has, because the `next` backup has deleted them.
    fn deleted_last_copy(&self, old: &Backup, next: &Backup) -> Option<String> {
        let bucket = &self.access.bucket;
        // Other rules let an earlier backup expire first, so one that `old` keeps counts as a copy.
        let earlier = old.header.kept.iter().map(|it| it.id);
        let earlier: Vec<_> = earlier.filter_map(|it| bucket.backup(it)).collect();
        let is_last_copy = |(partition, log): &(TopicPartition, &RemoteLog)| {
            let deleted_end = next.image.remote_log(partition).map(|it| it.log_start);
            let deleted_end = deleted_end.unwrap_or(log.log_start).min(log.end);
            let has_them = |it: &Arc<Backup>| {
                let end = it.image.remote_log(partition).map(|it| it.end);
                end >= Some(deleted_end)
            };
            let has_copy = earlier.iter().any(has_them);
            deleted_end > log.log_start
                && (deleted_end == log.end || !has_copy)
                && self.deletions_until(partition.topic, old) < MAX_PINS_OF_TOPIC
        };
        let (partition, _) = old.image.remote_logs().find(is_last_copy)?;
        self.count("last backups with deleted records");
        Some(format!("it has the last copy of records of {partition:?}"))
    }

    /// The backup that Raft had recorded before this one, if it is of the same timeline.
    fn predecessor(&self, backup: &Backup) -> Option<Arc<Backup>> {
        let id = backup.image.last_backup()?.id;
        let previous = self.access.bucket.backup(id);
        previous.filter(|_| id.timeline == backup.header.id.timeline)
    }

    /// The backup after `old`, among the predecessors of `new`.
    fn successor(&self, old: &Backup, new: &Backup) -> Option<Arc<Backup>> {
        let mut chain = successors(self.predecessor(new), |it| self.predecessor(it));
        chain.find(|it| it.image.last_backup().map(|last| last.id) == Some(old.header.id))
    }

    /// In how many backups up to `last` a log start of the topic has moved.
    fn deletions_until(&self, topic: TopicId, last: &Backup) -> u32 {
        let starts = |image: &Image| -> i64 {
            let logs = image.remote_logs().filter(|(id, _)| id.topic == topic);
            logs.map(|(_, log)| log.log_start.get()).sum()
        };
        let (mut later, mut count) = (starts(&last.image), 0);
        for backup in successors(self.predecessor(last), |it| self.predecessor(it)) {
            let earlier = starts(&backup.image);
            count += u32::from(earlier != later);
            later = earlier;
        }
        count
    }
}
