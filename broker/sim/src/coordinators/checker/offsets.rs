//! What clients have seen of committed offsets. These rules must hold:
//! - An acknowledged commit is in the log.
//! - A coordinator knows every commit below its high watermark, even one whose client got an error
//!   (rule accepted-records).
//! - An offset of an aborted transaction is never returned. With `require_stable`, neither is one that
//!   an open transaction replaces later (rule txn-offsets).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::WriteId;
use super::committed_log::LogEntry;
use super::logs::Logs;
use crate::coordinators::client::CoordinatorType;
use crate::coordinators::records::OffsetKey;

/// What OffsetFetch returns for a partition without a commit.
const NO_OFFSET: WriteId = -1;

/// What OffsetFetch has returned for a partition.
pub(crate) struct OffsetRead {
    pub(crate) time: Duration,
    pub(crate) key: OffsetKey,
    pub(crate) require_stable: bool,
    /// The coordinator's high watermark before the request. As in Kafka, a deposed coordinator
    /// answers from what it knows until it learns of its successor.
    pub(crate) high_watermark: i64,
    pub(crate) offset: WriteId,
}

#[derive(Default)]
pub(crate) struct Offsets {
    acked: BTreeSet<WriteId>,
    reads: Vec<OffsetRead>,
}

impl Offsets {
    pub(crate) fn record_acked(&mut self, offset: WriteId) {
        self.acked.insert(offset);
    }

    pub(crate) fn record_read(&mut self, read: OffsetRead) {
        self.reads.push(read);
    }

    pub(super) fn check(&self, logs: &Logs) -> Result<(), String> {
        let mut lost = self.acked.clone();
        let mut commits: BTreeMap<OffsetKey, Vec<_>> = BTreeMap::new();
        for log in logs.of_topic(CoordinatorType::Group.topic()) {
            if !log.is_complete() {
                return Ok(());
            }
            for entry in &log.entries {
                let Some((key, offset)) = entry.record.offset_commit() else {
                    continue;
                };
                lost.remove(&offset);
                if entry.is_committed() {
                    commits.entry(key).or_default().push((offset, entry));
                }
            }
        }
        if !lost.is_empty() {
            return Err(format!("the acknowledged offsets {lost:?} are lost"));
        }
        (self.reads.iter())
            .try_for_each(|read| read.check(commits.get(&read.key).map_or(&[], Vec::as_slice)))
    }
}

impl OffsetRead {
    /// `commits` are those of the group for the partition, in the order of the log.
    fn check(&self, commits: &[(WriteId, &LogEntry)]) -> Result<(), String> {
        let last_known = commits.iter().rposition(|(_, entry)| {
            entry.decided_at < self.high_watermark
                || (self.require_stable && entry.record.offset < self.high_watermark)
        });
        let allowed: Vec<_> = (commits[last_known.unwrap_or(0)..].iter())
            .map(|(offset, _)| *offset)
            .chain(last_known.is_none().then_some(NO_OFFSET))
            .collect();
        if allowed.contains(&self.offset) {
            return Ok(());
        }
        Err(format!(
            "OffsetFetch (require_stable: {}) has returned {} for {:?} at {:.3?}, but the log allows only {allowed:?}",
            self.require_stable, self.offset, self.key, self.time
        ))
    }
}
