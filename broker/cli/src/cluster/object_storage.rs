//! The object store and the backups in `chronik cluster status`.

use std::time::Duration;

use chronik_base::io::printable::escape;
use chronik_client::units::{format_duration, format_size};
use serde::Serialize;

use crate::output::{count_of, format_time};
use chronik_server::admin::proto::{Backup, BackupHealth, ObjectStorage};

#[derive(Serialize)]
pub(super) struct ObjectStorageStatus {
    url: String,
    health: &'static str,
    message: Option<String>,
    backup_enabled: bool,
    backup_interval_ms: u64,
    backup_retention_ms: u64,
    last_backup: Option<BackupRow>,
    last_complete_backup: Option<BackupRow>,
    last_verified_backup: Option<BackupRow>,
    checked_time_ms: Option<i64>,
    lost_objects: u32,
    damaged_backups: Vec<String>,
    pending_bytes: u64,
    remote_bytes: u64,
    tiered_topics: u32,
    timeline: Option<u32>,
    restored_from: Option<String>,
    pub(super) recovering_partitions: u32,
    deletion_error: Option<String>,
}

#[derive(Serialize)]
struct BackupRow {
    name: String,
    time_ms: i64,
    partitions_behind: u32,
}

impl From<Backup> for BackupRow {
    fn from(backup: Backup) -> Self {
        Self {
            name: backup.name,
            time_ms: backup.time_ms,
            partitions_behind: backup.partitions_behind,
        }
    }
}

impl From<ObjectStorage> for ObjectStorageStatus {
    fn from(it: ObjectStorage) -> Self {
        Self {
            health: match it.health() {
                BackupHealth::Healthy => "healthy",
                BackupHealth::NoBackup => "no backup",
                BackupHealth::Late => "late",
                BackupHealth::Incomplete => "incomplete",
                BackupHealth::Failing => "failing",
                BackupHealth::NotOwner => "not the owner",
                BackupHealth::ReadOnly => "read-only",
                BackupHealth::ClusterVersion => "waiting",
                BackupHealth::Unspecified => "-",
            },
            url: it.url,
            message: Some(it.message).filter(|message| !message.is_empty()),
            backup_enabled: it.backup_enabled,
            backup_interval_ms: it.backup_interval_ms,
            backup_retention_ms: it.backup_retention_ms,
            last_backup: it.last_backup.map(BackupRow::from),
            last_complete_backup: it.last_complete_backup.map(BackupRow::from),
            last_verified_backup: it.last_verified_backup.map(BackupRow::from),
            checked_time_ms: it.checked_time_ms,
            lost_objects: it.lost_objects,
            damaged_backups: it.damaged_backups,
            pending_bytes: it.pending_bytes,
            remote_bytes: it.remote_bytes,
            tiered_topics: it.tiered_topics,
            timeline: it.timeline,
            restored_from: it.restored_from,
            recovering_partitions: it.recovering_partitions,
            deletion_error: it.nodes.into_iter().find_map(|node| node.deletion_error),
        }
    }
}

impl ObjectStorageStatus {
    pub(super) fn lines(&self) -> Vec<String> {
        let mut lines = vec![format!(
            "object store {}: {} uploaded, {} waiting, {}",
            escape(&self.url),
            format_size(self.remote_bytes),
            format_size(self.pending_bytes),
            count_of(self.tiered_topics.into(), "tiered topic"),
        )];
        let scope = if self.backup_enabled {
            ""
        } else {
            " of tiered topics only"
        };
        lines.push(match &self.message {
            Some(message) => format!("backups{scope}: {}: {}", self.health, escape(message)),
            None => format!(
                "backups{scope}: {}, every {}, kept for {}",
                self.health,
                format_duration(Duration::from_millis(self.backup_interval_ms)),
                format_duration(Duration::from_millis(self.backup_retention_ms)),
            ),
        });
        lines.extend(self.last_complete_backup.as_ref().map(|backup| {
            let time = format_time(backup.time_ms);
            format!("last complete backup: {} of {time}", backup.name)
        }));
        lines.extend(self.last_backup.as_ref().map(|_| {
            let verified = self.last_verified_backup.as_ref();
            let verified = verified.map(|it| format!("{} of {}", it.name, format_time(it.time_ms)));
            format!(
                "last verified backup: {}",
                verified.as_deref().unwrap_or("none")
            )
        }));
        lines.extend(self.damaged_backups.last().map(|newest| {
            let count = self.damaged_backups.len();
            format!(
                "damaged backups: {count}, of which the newest is {}",
                escape(newest)
            )
        }));
        let deletion = self.deletion_error.as_deref();
        lines.extend(deletion.map(|why| format!("expired objects remain: {}", escape(why))));
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_replaces_the_schedule() {
        let healthy = ObjectStorage {
            url: "s3://b/p".to_owned(),
            health: BackupHealth::Healthy.into(),
            backup_enabled: true,
            backup_interval_ms: 300_000,
            backup_retention_ms: 86_400_000,
            last_complete_backup: Some(Backup {
                name: "1-7".to_owned(),
                time_ms: 60_500,
                ..Backup::default()
            }),
            remote_bytes: 1 << 30,
            tiered_topics: 1,
            ..ObjectStorage::default()
        };
        assert_eq!(
            ObjectStorageStatus::from(healthy.clone()).lines(),
            [
                "object store s3://b/p: 1.00 GiB uploaded, 0 B waiting, 1 tiered topic",
                "backups: healthy, every 5m, kept for 1d",
                "last complete backup: 1-7 of 1970-01-01T00:01:00Z",
            ]
        );
        let damaged = ObjectStorage {
            last_backup: healthy.last_complete_backup.clone(),
            last_verified_backup: healthy.last_complete_backup.clone(),
            damaged_backups: vec!["1-3".to_owned(), "1-5".to_owned()],
            ..healthy.clone()
        };
        assert_eq!(
            ObjectStorageStatus::from(damaged).lines()[3..],
            [
                "last verified backup: 1-7 of 1970-01-01T00:01:00Z",
                "damaged backups: 2, of which the newest is 1-5",
            ]
        );
        let failing = ObjectStorage {
            health: BackupHealth::Failing.into(),
            message: "node 1: access\ndenied".to_owned(),
            ..healthy
        };
        assert_eq!(
            ObjectStorageStatus::from(failing).lines()[1],
            "backups: failing: node 1: access\\ndenied"
        );
    }
}
