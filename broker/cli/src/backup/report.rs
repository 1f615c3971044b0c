//! The name of a backup, its time, and what it lacks, as several commands print them.

use serde::Serialize;

use crate::output::{count_of, format_time, table};
use chronik_server::admin::proto;

#[derive(Serialize)]
pub(crate) struct BackupReport {
    name: String,
    time_ms: i64,
    pub(super) partitions_behind: u32,
    /// The first thousand.
    behind: Vec<BehindRow>,
    group_offsets_time_ms: Option<i64>,
    topics_not_copied: Vec<String>,
}

#[derive(Serialize)]
struct BehindRow {
    topic: String,
    partition: i32,
    reason: String,
}

impl From<proto::Backup> for BackupReport {
    fn from(backup: proto::Backup) -> Self {
        let behind = backup.behind.into_iter().map(|it| BehindRow {
            topic: it.topic,
            partition: it.partition,
            reason: it.reason,
        });
        Self {
            name: backup.name,
            time_ms: backup.time_ms,
            partitions_behind: backup.partitions_behind,
            behind: behind.collect(),
            group_offsets_time_ms: backup.group_offsets_time_ms,
            topics_not_copied: backup.topics_not_copied,
        }
    }
}

impl BackupReport {
    pub(crate) fn to_text(&self) -> String {
        let state = match self.partitions_behind {
            0 => "complete".to_owned(),
            count => format!("{} behind", count_of(count.into(), "partition")),
        };
        self.to_text_with(&state)
    }

    pub(super) fn to_text_with(&self, state: &str) -> String {
        let time = format_time(self.time_ms);
        let mut lines = vec![format!("backup {} of {time}: {state}\n", self.name)];
        match self.group_offsets_time_ms {
            None if self.partitions_behind > 0 => {
                lines.push("it has no offsets of groups, or only some\n".to_owned());
            }
            None => lines.push("it has no offsets of groups\n".to_owned()),
            Some(ms) if ms == self.time_ms => {}
            Some(ms) => lines.push(format!("the groups' offsets are of {}\n", format_time(ms))),
        }
        if !self.topics_not_copied.is_empty() {
            lines.push(format!(
                "it lacks the newer records of topics with remote.log.copy.disable: {}\n",
                self.topics_not_copied.join(", ")
            ));
        }
        if !self.behind.is_empty() {
            let rows = self.behind.iter();
            let rows = rows.map(|it| {
                vec![
                    it.topic.clone(),
                    it.partition.to_string(),
                    it.reason.clone(),
                ]
            });
            lines.push(table(&["TOPIC", "PARTITION", "WHY IT IS BEHIND"], rows));
        }
        lines.concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_backup_says_all_that_it_lacks() {
        let report = BackupReport::from(proto::Backup {
            name: "1-9".to_owned(),
            time_ms: 600_123,
            partitions_behind: 1,
            behind: vec![proto::PartitionBehind {
                topic: "orders".to_owned(),
                partition: 3,
                reason: "it has no leader".to_owned(),
            }],
            group_offsets_time_ms: Some(300_000),
            topics_not_copied: vec!["old".to_owned()],
        });
        assert_eq!(
            report.to_text(),
            "backup 1-9 of 1970-01-01T00:10:00Z: 1 partition behind\n\
             the groups' offsets are of 1970-01-01T00:05:00Z\n\
             it lacks the newer records of topics with remote.log.copy.disable: old\n\
             TOPIC   PARTITION  WHY IT IS BEHIND\n\
             orders  3          it has no leader\n"
        );
    }
}
