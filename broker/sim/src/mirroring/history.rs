//! What is known about one partition in both clusters. These rules must hold:
//! - Both have the same batches at the same offsets, unless a takeover or an unclean election has
//!   parted them (mirroring rules 1 and 2). `reverse` never does (rule 20).
//! - Nothing is copied after the point where they part (rule 7).
//! - An acknowledged record is committed in the cluster that has acknowledged it (rule 23).
//! - Only a failover or an unclean election loses acknowledged records (rules 21 and 24).

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, TopicPartition};
use chronik_core::metadata::PartitionRegistration;
use tokio::time::Instant;

use super::committed_log::{CommittedLog, Entry};
use super::site::Side;
use crate::network::ProcessId;
use crate::scenario::{CleanupPolicy, TopicPlan};

/// A record that a writer has got an acknowledgement for.
pub(super) struct Ack {
    pub(super) offset: i64,
    pub(super) key: Bytes,
    pub(super) value: Bytes,
    /// When its request was sent.
    pub(super) sent_at: Instant,
}

impl Ack {
    pub(super) fn is_of(&self, entry: &Entry) -> bool {
        (&self.key, &self.value) == (&entry.key, &entry.value)
    }
}

/// Which acknowledged records a cluster may lose.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Losses {
    #[default]
    None,
    Any,
    /// Those that were sent before the logs agreed again.
    SentBefore(Instant),
}

/// The partition in one cluster.
#[derive(Default)]
pub(super) struct SideHistory {
    pub(super) log: CommittedLog,
    /// The highest one since the last truncation.
    pub(super) log_start: i64,
    /// The newest epoch whose leader's log was compared with `log`.
    pub(super) led_epoch: Option<LeaderEpoch>,
    /// In the newest image.
    pub(super) registration: Option<Arc<PartitionRegistration>>,
    /// Up to where the replica of each process is checked.
    pub(super) checked: BTreeMap<ProcessId, i64>,
    /// From where an administrator lets the next leaders drop committed records.
    pub(super) may_truncate_from: Option<i64>,
    /// Whether that was ever so. Replicas outside of the ISR may then have the dropped records.
    pub(super) has_stale_replicas: bool,
    pub(super) losses: Losses,
    /// The offset of a record that the other cluster has deleted, unless its loss was accepted.
    pub(super) last_copy: Option<i64>,
}

#[allow(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(super) struct PartitionHistory {
    pub(super) id: TopicPartition,
    pub(super) topic: TopicPlan,
    pub(super) sides: [SideHistory; 2],
    /// True from a takeover without a fence, or an unclean election, until the logs agree again.
    pub(super) may_part: bool,
    /// The first offset at which the logs are known to differ.
    pub(super) parted_at: Option<i64>,
    /// Whether either cluster has ever had a reason to drop committed records.
    pub(super) was_lossy: bool,
    /// Whether a source has committed more after a promotion: a marker, or a request that was late.
    pub(super) has_late_records: bool,
    /// Whether its topic is deleted at the source.
    pub(super) is_deleted: bool,
    /// The highest offset up to which an administrator has deleted records.
    pub(super) deleted_end: i64,
    /// The records below it are older than the topic's retention.
    pub(super) expired_end: i64,
    pub(super) acks: Vec<Ack>,
}

impl std::fmt::Display for PartitionHistory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic.name, self.id.partition)
    }
}

impl PartitionHistory {
    pub(super) fn new(id: TopicPartition, topic: TopicPlan) -> Self {
        Self {
            id,
            topic,
            sides: Default::default(),
            may_part: false,
            parted_at: None,
            was_lossy: false,
            has_late_records: false,
            is_deleted: false,
            deleted_end: 0,
            expired_end: 0,
            acks: Vec::new(),
        }
    }

    pub(super) fn at(&self, side: Side) -> &SideHistory {
        &self.sides[side as usize]
    }

    pub(super) fn at_mut(&mut self, side: Side) -> &mut SideHistory {
        &mut self.sides[side as usize]
    }

    pub(super) fn entry(&self, side: Side, offset: i64) -> Option<&Entry> {
        self.at(side).log.entries.get(&offset)
    }

    pub(super) fn is_compacted(&self) -> bool {
        self.topic.cleanup == CleanupPolicy::Compaction
    }

    /// A failover or an unclean election may lose what this side has acknowledged.
    pub(super) fn allow_losses(&mut self, side: Side) {
        (self.may_part, self.was_lossy) = (true, true);
        self.at_mut(side).losses = Losses::Any;
    }

    pub(super) fn allow_truncation(&mut self, side: Side, from: i64) {
        let history = self.at_mut(side);
        let earlier = history.may_truncate_from.unwrap_or(from);
        history.may_truncate_from = Some(earlier.min(from));
        history.has_stale_replicas = true;
    }

    /// Whether the mirror has copied the source's record at `offset` or a later one, and has no others.
    pub(super) fn has_copied(&self, source: Side, offset: i64) -> bool {
        let mirror = &self.at(source.other()).log;
        let last = mirror.entries.last_key_value();
        self.parted_at.is_none()
            && mirror.end <= self.at(source).log.end
            && last.is_some_and(|(at, _)| *at >= offset && self.entry(source, *at).is_some())
    }

    /// From now on the logs must not part.
    pub(super) fn require_agreement(&mut self) {
        self.may_part = false;
        for side in &mut self.sides {
            side.may_truncate_from = None;
            if side.losses == Losses::Any {
                side.losses = Losses::SentBefore(Instant::now());
            }
        }
    }

    /// Adds what a replica has committed, and compares it with both sides.
    pub(super) fn add(&mut self, side: Side, offset: i64, entry: Entry) -> Result<(), String> {
        if let Some(known) = self.entry(side, offset) {
            if known.is_same(&entry) {
                return Ok(());
            }
            return Err(format!("offset {offset} has {entry}, but had {known}"));
        }
        let other = side.other();
        match (self.entry(other, offset), self.parted_at) {
            (None, _) => {}
            (Some(there), Some(parted_at)) if there.is_same(&entry) => {
                if parted_at < offset {
                    return Err(format!(
                        "the logs part at offset {parted_at}, but both have {entry} at {offset}"
                    ));
                }
            }
            (Some(there), None) if there.is_same(&entry) => {}
            // A divergence among deleted records can't be detected.
            (Some(_), _) if self.may_part && offset < self.at(other).log_start => {
                let deleted = self.at_mut(other).log.entries.remove(&offset);
                self.drop_acks(other, |ack| {
                    ack.offset == offset && deleted.as_ref().is_some_and(|it| ack.is_of(it))
                })?;
            }
            (Some(_), parted_at) if self.may_part => {
                self.parted_at = Some(parted_at.map_or(offset, |it| it.min(offset)));
            }
            (Some(there), _) => {
                return Err(format!(
                    "offset {offset} has {entry}, but {other:?} has {there}"
                ));
            }
        }
        self.at_mut(side).log.entries.insert(offset, entry);
        Ok(())
    }

    /// Forgets what a side has from `end` on.
    pub(super) fn truncate(&mut self, side: Side, end: i64) -> Result<(), String> {
        let history = self.at_mut(side);
        let old_end = history.log.end;
        let dropped = history.log.truncate(end);
        history.log_start = history.log_start.min(end);
        history.checked.clear();
        let [east, west] = &self.sides;
        self.parted_at = east.log.first_difference(&west.log);
        if !self.is_compacted() {
            return self.drop_acks(side, |ack| {
                dropped.get(&ack.offset).is_some_and(|it| ack.is_of(it))
            });
        }
        // Rule 8: such a log is copied again, so only what diverges is lost.
        let other = self.at(side.other()).log.clone();
        self.drop_acks(side, |ack| {
            // Compaction may have removed the record before the checker saw it.
            let was_here = match dropped.get(&ack.offset) {
                Some(entry) => ack.is_of(entry),
                None => (end..old_end).contains(&ack.offset),
            };
            let is_there = match (other.entries.get(&ack.offset), dropped.get(&ack.offset)) {
                (Some(there), Some(entry)) => there.is_same(entry),
                (Some(there), None) => ack.is_of(there),
                (None, _) => ack.offset < other.end,
            };
            was_here && !is_there
        })
    }

    fn drop_acks(&mut self, side: Side, is_lost: impl Fn(&Ack) -> bool) -> Result<(), String> {
        let lost: Vec<_> = self.acks.extract_if(.., |ack| is_lost(ack)).collect();
        match lost.iter().find(|ack| !self.may_lose(side, ack)) {
            Some(Ack { offset, value, .. }) => Err(format!(
                "{value:?} was acknowledged at offset {offset}, and is lost"
            )),
            None => Ok(()),
        }
    }

    /// Checks an acknowledgement that a writer has just got. The replicas must have been observed.
    pub(super) fn record_ack(&mut self, side: Side, ack: Ack) -> Result<(), String> {
        let history = self.at(side);
        let problem = match self.entry(side, ack.offset) {
            Some(entry) if !ack.is_of(entry) => Some(format!("which has {entry}")),
            // The observer skips such replicas while they change their epoch.
            None if ack.offset >= history.log.end && !history.has_stale_replicas => {
                Some(format!("but only {} are committed", history.log.end))
            }
            _ => None,
        };
        let Ack { offset, value, .. } = &ack;
        match problem {
            None if self.entry(side, *offset).is_some() || !self.may_lose(side, &ack) => {
                self.acks.push(ack);
                Ok(())
            }
            Some(problem) if !self.may_lose(side, &ack) => Err(format!(
                "{side:?} acknowledges {value:?} at offset {offset}, {problem}"
            )),
            _ => Ok(()),
        }
    }

    fn may_lose(&self, side: Side, ack: &Ack) -> bool {
        match self.at(side).losses {
            Losses::None => false,
            Losses::Any => true,
            Losses::SentBefore(time) => ack.sent_at < time,
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::PartitionIndex;
    use chronik_core::metadata::testing::Cluster;

    use super::*;

    /// Both sides end at offset 3. Compaction has removed the acknowledged record at offset 1, which
    /// the checker has never seen.
    fn with_unseen_record() -> PartitionHistory {
        let id = TopicPartition {
            topic: Cluster::topic_id(1),
            partition: PartitionIndex::new(0),
        };
        let topic = TopicPlan {
            name: "table".to_owned(),
            partitions: 1,
            replicas: 1,
            cleanup: CleanupPolicy::Compaction,
            segment_ms: None,
        };
        let mut history = PartitionHistory::new(id, topic);
        for side in &mut history.sides {
            side.log.end = 3;
        }
        let ack = Ack {
            offset: 1,
            key: "key".into(),
            value: "value".into(),
            sent_at: Instant::now(),
        };
        history
            .record_ack(Side::West, ack)
            .expect("it is committed");
        history
    }

    #[test]
    fn a_record_that_was_never_seen_is_lost_when_both_sides_have_dropped_its_offset() {
        for may_lose in [false, true] {
            let mut history = with_unseen_record();
            if may_lose {
                history.allow_losses(Side::West);
            }
            history.truncate(Side::East, 0).expect("the mirror has it");
            history.truncate(Side::West, 2).expect("it is below");
            assert_eq!(history.acks.len(), 1);
            assert_eq!(history.truncate(Side::West, 0).is_ok(), may_lose);
            assert!(history.acks.is_empty());
        }
    }
}
