//! What the share group has delivered, and what its members have made of it. These rules must hold
//! (rule share-state):
//! - A record whose acceptance or rejection was confirmed is not delivered again. As in Kafka, a
//!   deposed leader may do that until it learns of its successor.
//! - A leader gives a record to no second member while the first one holds it. It counts each
//!   delivery, and none beyond the limit.
//! - A delivery has the records of the log. With `read_committed` it has only committed ones.
//! - No record is lost: each is accepted or rejected in the end, or has reached the limit.
//! - The stored start offset never goes back.
//! - With a dead-letter queue, each record that no member has accepted is copied to it in the end,
//!   and only records that the group may have given up are (rule dead-letters).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, TopicPartition};
use tokio::time::Instant;

use super::WriteId;
use super::logs::Logs;
use crate::coordinators::client::CoordinatorType;
use crate::coordinators::share::{DEAD_LETTER_TOPIC, LOCK_DURATION_MS, ShareGroupPlan};
use crate::network::ProcessId;

/// A partition and an offset.
pub(crate) type RecordId = (TopicPartition, i64);

/// An offset that a node has acquired for a member, whether or not the response arrives.
pub(crate) struct Delivery {
    pub(crate) member: String,
    /// `None` if the response has no record at the offset.
    pub(crate) write: Option<WriteId>,
    pub(crate) count: i16,
    /// When the node began to handle the request.
    pub(crate) began_at: Instant,
    /// `None` if the node is deposed.
    pub(crate) leader: Option<(ProcessId, LeaderEpoch)>,
}

#[derive(Default)]
struct RecordHistory {
    deliveries: Vec<Delivery>,
    /// The members that have tried to release it.
    released_by: BTreeSet<String>,
    /// The acceptances and rejections that were sent, without those that are known to have failed.
    completions: u32,
    /// Whether an acceptance was sent.
    may_be_accepted: bool,
    /// When a member learned that one of them has succeeded.
    completed_at: Option<Instant>,
}

#[derive(Default)]
pub(crate) struct Deliveries {
    records: BTreeMap<RecordId, RecordHistory>,
    /// Members that close their sessions or connections, which releases their records.
    ended_members: BTreeSet<String>,
}

impl Deliveries {
    pub(crate) fn record_delivery(
        &mut self,
        id: RecordId,
        delivery: Delivery,
    ) -> Result<(), String> {
        let record = self.records.entry(id).or_default();
        let by_same_leader = |earlier: &&Delivery| earlier.leader == delivery.leader;
        let holds = |earlier: &Delivery| {
            earlier.began_at.elapsed() < Duration::from_millis(LOCK_DURATION_MS)
                && !record.released_by.contains(&earlier.member)
                && !self.ended_members.contains(&earlier.member)
        };
        let problem = match record.deliveries.iter().rfind(by_same_leader) {
            _ if delivery.leader.is_none() => None,
            _ if record.completed_at.is_some_and(|at| at < delivery.began_at) => {
                Some("although its acceptance or rejection was confirmed".to_owned())
            }
            Some(earlier) if holds(earlier) => Some(format!("while {} holds it", earlier.member)),
            Some(earlier) if earlier.count >= delivery.count => {
                Some(format!("after delivery {}", earlier.count))
            }
            _ => None,
        };
        if let Some(problem) = problem {
            let (name, member, count) = (name(id), &delivery.member, delivery.count);
            return Err(format!(
                "{member} gets delivery {count} of {name} {problem}"
            ));
        }
        record.deliveries.push(delivery);
        Ok(())
    }

    /// To be called before the request is sent, like the next two.
    pub(crate) fn record_release(&mut self, id: RecordId, member: &str) {
        let record = self.records.entry(id).or_default();
        record.released_by.insert(member.to_owned());
    }

    pub(crate) fn record_member_end(&mut self, member: &str) {
        self.ended_members.insert(member.to_owned());
    }

    /// A member accepts or rejects a record.
    pub(crate) fn record_completion(&mut self, id: RecordId, is_accepted: bool) {
        let record = self.records.entry(id).or_default();
        record.completions += 1;
        record.may_be_accepted |= is_accepted;
    }

    /// The member has learned that its completion was stored, or that it had no effect.
    pub(crate) fn record_outcome(&mut self, id: RecordId, is_stored: bool) {
        let record = self.records.entry(id).or_default();
        if is_stored {
            record.completed_at.get_or_insert_with(Instant::now);
        } else {
            record.completions -= 1;
        }
    }

    /// Checks a group that is done with all records of the partitions.
    pub(crate) fn check(
        &self,
        logs: &Logs,
        partitions: &[TopicPartition],
        plan: ShareGroupPlan,
    ) -> Result<(), String> {
        check_start_offsets(logs)?;
        partitions.iter().try_for_each(|partition| {
            self.check_delivered(logs, *partition, plan)?;
            self.check_nothing_is_lost(logs, *partition, plan)
        })
    }

    /// Checks the dead letters of a group that is done with all records of the partitions. Returns
    /// their number.
    pub(crate) fn check_dead_letters(
        &self,
        logs: &Logs,
        partitions: &[TopicPartition],
        plan: ShareGroupPlan,
    ) -> Result<usize, String> {
        let letters = logs
            .of_topic(DEAD_LETTER_TOPIC)
            .flat_map(|log| &log.entries);
        // Compaction may have removed an aborted record before it was copied.
        let copies = letters.filter(|entry| !entry.record.value.is_empty());
        let copied: BTreeSet<_> = copies.map(|entry| entry.record.write()).collect();
        let mut may_be_given_up = BTreeSet::new();
        for partition in partitions {
            for (id, record) in self.records_of(*partition) {
                let Some(write) = record.deliveries.iter().find_map(|it| it.write) else {
                    continue;
                };
                let mut counts = record.deliveries.iter().map(|it| it.count);
                if record.completions > 0 || counts.any(|it| it == plan.delivery_limit) {
                    may_be_given_up.insert(write);
                }
                let mut entries = logs.get(*partition).entries.iter();
                let is_committed = entries.any(|it| it.record.offset == id.1 && it.is_committed());
                if is_committed && !record.may_be_accepted && !copied.contains(&write) {
                    return Err(format!(
                        "{} was not accepted, and has no dead letter",
                        name(*id)
                    ));
                }
            }
        }
        match copied.difference(&may_be_given_up).next() {
            Some(write) => Err(format!("{write:?} has a dead letter, but was not given up")),
            None => Ok(copied.len()),
        }
    }

    fn records_of(
        &self,
        partition: TopicPartition,
    ) -> impl Iterator<Item = (&RecordId, &RecordHistory)> {
        self.records.range((partition, 0)..(partition, i64::MAX))
    }

    fn check_delivered(
        &self,
        logs: &Logs,
        partition: TopicPartition,
        plan: ShareGroupPlan,
    ) -> Result<(), String> {
        let log = logs.get(partition);
        for (id, record) in self.records_of(partition) {
            let entry = log.entries.iter().find(|it| it.record.offset == id.1);
            let expected = entry
                .filter(|entry| entry.is_committed() || !plan.read_committed)
                .map(|entry| entry.record.write());
            let is_known = entry.is_some() || log.is_complete();
            for Delivery { write, count, .. } in &record.deliveries {
                if is_known && *write != expected {
                    return Err(format!(
                        "{} was delivered as {write:?}, but the log has {expected:?} for the group",
                        name(*id)
                    ));
                }
                if *count > plan.delivery_limit {
                    return Err(format!("{} has got delivery {count}", name(*id)));
                }
            }
        }
        Ok(())
    }

    fn check_nothing_is_lost(
        &self,
        logs: &Logs,
        partition: TopicPartition,
        plan: ShareGroupPlan,
    ) -> Result<(), String> {
        let first_delivered = self.records_of(partition).next().map(|(id, _)| id.1);
        let start = match first_delivered {
            _ if plan.starts_at_earliest => 0,
            Some(offset) => offset,
            None => return Ok(()),
        };
        let is_done = |record: &RecordHistory| {
            let mut deliveries = record.deliveries.iter();
            record.completions > 0 || deliveries.any(|it| it.count == plan.delivery_limit)
        };
        let entries = logs.get(partition).entries.iter();
        let lost = entries
            .filter(|entry| entry.is_committed() && entry.record.offset >= start)
            .map(|entry| (partition, entry.record.offset))
            .find(|id| !self.records.get(id).is_some_and(is_done));
        lost.map_or(Ok(()), |id| {
            Err(format!(
                "the share group has passed {}, which was not accepted or rejected, and has not reached the delivery limit",
                name(id)
            ))
        })
    }
}

/// An update may have a lower start offset, because it may come late. A snapshot shows what the
/// coordinator has made of the records before it.
fn check_start_offsets(logs: &Logs) -> Result<(), String> {
    let mut highest = BTreeMap::new();
    let entries = logs
        .of_topic(CoordinatorType::Share.topic())
        .flat_map(|log| &log.entries);
    for stored in entries.filter_map(|entry| entry.record.share_start_offset()) {
        let highest = highest.entry(stored.partition).or_insert(stored.offset);
        if stored.is_snapshot && stored.offset < *highest {
            return Err(format!(
                "the start offset of the share group in partition {} goes back from {highest} to {}",
                stored.partition, stored.offset
            ));
        }
        *highest = stored.offset.max(*highest);
    }
    Ok(())
}

fn name((partition, offset): RecordId) -> String {
    format!("offset {offset} of partition {}", partition.partition)
}
