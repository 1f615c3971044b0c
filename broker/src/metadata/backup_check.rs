//! What the last check of the backups has found (rule 25 in `docs/internals/object-storage.md`). It is in
//! the metadata so that every node can show it, and the leaders can upload again what is lost.

use chronik_base::ids::{Offset, TopicPartition};

use super::image::Image;
use super::remote::{ManifestLocation, ObjectId};
use super::timeline::{BackupId, BackupRecord};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupCheck {
    /// The newest backup when the check began.
    pub backup: BackupId,
    /// When it ended.
    pub time_ms: i64,
    /// The newest backup that is known to restore, or else the last one that was. It does not expire.
    pub verified: Option<BackupRecord>,
    /// The kept backups that are known not to restore whole, oldest first.
    pub damaged: Vec<BackupId>,
    /// Objects that `backup` needs, and that are missing or damaged. They are ordered by partition.
    pub lost: Vec<LostObject>,
}

impl BackupCheck {
    /// The newest backup that is known to restore.
    pub fn newest_whole(&self) -> Option<BackupRecord> {
        self.verified.filter(|it| !self.damaged.contains(&it.id))
    }

    /// Whether the backup that was checked restores.
    pub fn is_whole(&self) -> bool {
        self.newest_whole().is_some_and(|it| it.id == self.backup)
    }

    pub fn lost_in(&self, partition: TopicPartition) -> &[LostObject] {
        let rest = &self.lost[self.lost.partition_point(|it| it.partition < partition)..];
        &rest[..rest.partition_point(|it| it.partition == partition)]
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LostObject {
    pub partition: TopicPartition,
    pub object: ObjectId,
    /// A log must have the records from here on to replace it.
    pub start: Offset,
    /// If it has the manifest: the newest earlier one that is intact, which ends at `start`.
    pub earlier: Option<ManifestLocation>,
}

impl Image {
    /// The last check of the cluster's present timeline.
    pub fn backup_check(&self) -> Option<&BackupCheck> {
        let check = self.backup_check.as_deref();
        check.filter(|it| self.writable_timeline() == Some(it.backup.timeline))
    }

    /// The objects of a partition that the last check has found lost.
    pub fn lost_objects(&self, partition: TopicPartition) -> &[LostObject] {
        self.backup_check().map_or(&[], |it| it.lost_in(partition))
    }
}
