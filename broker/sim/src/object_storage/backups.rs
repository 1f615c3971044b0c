//! Compares each backup with what its cluster had committed (rule 18):
//! - It has all records that were committed before it began, but for the partitions that it names.
//! - No group's offset is ahead of the records.
//! - The groups' offsets are no older than in the last backup that Raft had recorded.

use chronik_base::ids::{PartitionIndex, TopicPartition};
use chronik_remote::backup::Backup;

use super::history::History;
use super::plan::StorePlan;
use super::{OFFSETS_TOPIC, Workload};
use crate::batches::Record;

impl Workload {
    pub(super) fn check_backup(&self, backup: &Backup) -> Result<(), String> {
        self.count(if backup.behind.is_empty() {
            "complete backups"
        } else {
            "incomplete backups"
        });
        let has_right_time = self.cluster.env.scenario.has_right_clocks();
        // A backup whose controller failed before it was recorded is not known to the next one.
        let restored_from = (backup.image.timeline_claim()).and_then(|it| it.restored_from);
        let previous = (backup.image.last_backup().map(|it| it.id)).or(restored_from);
        let previous = previous.and_then(|id| self.access.bucket.backup(id));
        let history = self.history.lock();
        let check = || {
            if has_right_time {
                history.check_records_of(backup, self.plan())?;
            }
            if let Some(previous) = previous
                .as_ref()
                .filter(|_| backup.image.last_backup().is_some())
            {
                self.check_expiry(previous, backup)?;
            }
            history.check_offsets_of(backup, previous.as_deref())
        };
        check().map_err(|problem| format!("backup {}: {problem}", backup.header.id))
    }
}

/// The offset after the last record that a backup has of a partition.
fn end_in(backup: &Backup, id: TopicPartition) -> i64 {
    let log = backup.image.remote_log(&id);
    log.map_or(0, |log| log.next_offset().get())
}

impl History {
    fn check_records_of(&self, backup: &Backup, plan: &StorePlan) -> Result<(), String> {
        for (&id, partition) in &self.partitions {
            let topic = &partition.topic.name;
            let mut behind = backup.behind.iter();
            let is_behind = behind.any(|it| it.topic == *topic && it.partition == id.partition);
            let is_promised = backup.image.partition(&id).is_some()
                && plan.is_uploaded(topic)
                && !partition.is_switched;
            let time_ms = if topic == OFFSETS_TOPIC {
                backup.header.group_offsets_time_ms
            } else {
                (!is_behind).then_some(backup.header.time_ms)
            };
            let Some(time_ms) = time_ms.filter(|_| is_promised) else {
                continue;
            };
            let (end, committed_end) = (end_in(backup, id), partition.end_before(time_ms));
            if end < committed_end {
                return Err(format!(
                    "{} ends at {end}, but the records up to {committed_end} were committed before",
                    partition.name
                ));
            }
        }
        Ok(())
    }

    fn check_offsets_of(&self, backup: &Backup, previous: Option<&Backup>) -> Result<(), String> {
        let mut partitions = self.partitions.iter();
        let Some((&id, offsets)) = partitions.find(|(_, it)| it.topic.name == OFFSETS_TOPIC) else {
            return Ok(());
        };
        let end = end_in(backup, id);
        let earlier_end = previous.map_or(0, |previous| end_in(previous, id));
        if end < earlier_end {
            return Err(format!(
                "the groups' offsets end at {end}, but at {earlier_end} in the backup before"
            ));
        }
        let commits = offsets.log.committed(end);
        for ((group, index), offset) in commits.filter_map(Record::offset_commit) {
            let id = TopicPartition {
                topic: self.groups[&group],
                partition: PartitionIndex::new(index),
            };
            // A topic may have been deleted before the observer saw it.
            if backup.image.partition(&id).is_none() {
                continue;
            }
            let partition = self.partitions.get(&id);
            let partition =
                partition.ok_or(format!("{id:?} is in a backup, but was never seen"))?;
            let (is_promised, end) = (
                !partition.is_unclean && !partition.is_switched,
                end_in(backup, id),
            );
            if is_promised && offset > end {
                return Err(format!(
                    "group {group} has offset {offset} for {}, which ends at {end}",
                    partition.name
                ));
            }
        }
        Ok(())
    }
}
