//! A backup never expires early, whatever the clocks say, and however long there were no backups (rule 14):
//! - Each backup keeps the one before it, and the newest that is known to restore.
//! - The last backup that has a topic stays until backups were taken for the retention time.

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
            let later = new.header.kept.iter().filter(|it| it.id > id);
            let later: Vec<_> = later.filter_map(|it| bucket.backup(it.id)).collect();
            let Some(old) = bucket
                .backup(id)
                .filter(|_| id.timeline == new.header.id.timeline)
            else {
                continue;
            };
            let has_later = |topic| {
                let images = later.iter().map(|it| &it.image);
                images
                    .chain([&new.image])
                    .any(|it| it.topic_by_id(topic).is_some())
            };
            let Some(topic) = old.image.topics().find(|it| !has_later(it.id)) else {
                continue;
            };
            let mut age_ms = bucket.backups_between(id, new.header.id) * plan.backup_interval_ms;
            if !self.cluster.env.scenario.faults.contains(&Fault::ClockJump) {
                age_ms = age_ms.min(new.header.time_ms.abs_diff(old.header.time_ms));
            }
            if age_ms <= plan.backup_retention_ms {
                let name = &topic.name;
                return Err(format!(
                    "{id} expires after {age_ms} ms, with the last copy of {name}"
                ));
            }
            self.count("last copies of topics that have expired");
        }
        Ok(())
    }
}
