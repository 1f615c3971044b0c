//! Lets the logs of the two sides start at different offsets after a failover. These rules must hold:
//! - A fail-back or a promotion is refused for a loss only if a record was deleted that is not past the
//!   retention, or if a side has an outdated retention (mirroring rules 21 and 24).
//! - Until the administrator accepts that loss, the record stays. The observer checks this.

use std::sync::Arc;

use chronik_base::ids::Offset;

use super::history::PartitionHistory;
use super::plan::{ORDERS_TOPIC, SourceFault};
use super::site::Side;
use super::stale_settings::RETENTION_MS;
use super::writers::Writer;
use super::{Run, step, wait_for};
use crate::trace::note;

impl Run {
    /// It gets offset 0.
    pub(super) async fn write_expired_record(self: &Arc<Self>) -> Result<(), String> {
        if self.plan.source_fault == Some(SourceFault::ExpiryAfterFailover) {
            let id = self.first_partition(ORDERS_TOPIC);
            let write = Writer::backdate(self, id, 2 * RETENTION_MS);
            step("the old record is not written", write).await?;
            self.check_partition(id, |partition| {
                partition.expired_end = 1;
                Ok(())
            });
        }
        Ok(())
    }

    /// Between the first failover and its fail-back, one side deletes the oldest record that both have.
    pub(super) async fn delete_at_one_side(&self) -> Result<(), String> {
        let side = match self.plan.source_fault.filter(|_| self.takeovers() == 1) {
            Some(SourceFault::LossAfterFailover) => Side::West,
            Some(SourceFault::ExpiryAfterFailover) => Side::East,
            _ => return Ok(()),
        };
        self.end_faults();
        let (id, mut end) = (self.first_partition(ORDERS_TOPIC), None);
        self.check_partition(id, |partition| {
            let offset = partition.deleted_end;
            let is_shared = |at: i64| {
                let entries =
                    (partition.entry(Side::East, at)).zip(partition.entry(Side::West, at));
                entries.is_some_and(|(east, west)| east.is_same(west))
            };
            // The logs part no earlier than after the next one.
            if is_shared(offset) && is_shared(offset + 1) {
                partition.deleted_end = offset + 1;
                let is_kept = offset >= partition.expired_end;
                partition.at_mut(side.other()).last_copy = is_kept.then_some(offset);
                end = Some(Offset::new(offset + 1));
            }
            Ok(())
        });
        let Some(end) = end else {
            return Ok(());
        };
        note!(self.trace, "only {side:?} deletes up to {end}");
        let cluster = self.cluster(side);
        wait_for(|| {
            self.end_faults();
            let leader = cluster.find_leader(id);
            let replica = leader.and_then(|node| node.partitions.get(&id));
            let result = replica.map(|it| it.delete_records(end));
            let nodes = cluster.serving_nodes();
            let replicas = nodes.iter().filter_map(|node| node.partitions.get(&id));
            let done = replicas.filter(|it| it.offsets().log_start >= end).count();
            (done < cluster.env.scenario.nodes as usize)
                .then(|| format!("{side:?} does not delete up to {end}: {result:?}"))
        })
        .await?;
        self.count("deletions at one side");
        Ok(())
    }

    /// Whether an error asks the administrator to accept a loss, who then does. Checks that there is one.
    pub(super) fn must_accept_loss(&self, error: &str) -> bool {
        if !error.contains("to accept the loss") {
            return false;
        }
        if let Err(problem) = self.check_reasons(error) {
            self.report(format!("{problem}, but {error}"));
        }
        for partition in self.partitions.lock().iter_mut() {
            for side in &mut partition.sides {
                side.last_copy = None;
            }
        }
        self.count("losses accepted");
        true
    }

    fn check_reasons(&self, refusal: &str) -> Result<(), String> {
        let is_stale = self.plan.source_fault == Some(SourceFault::RaisedRetention);
        let was_forced = self.group.lock().forced_member.is_some();
        let mut has_reason = (is_stale && refusal.contains("retention.ms"))
            || (was_forced && refusal.contains("it is promoted"));
        for partition in self.partitions.lock().iter() {
            let Some(offset) = last_named_offset(refusal, partition) else {
                continue;
            };
            if offset >= partition.deleted_end {
                return Err(format!("offset {offset} of {partition} was never deleted"));
            }
            if offset < partition.expired_end {
                return Err(format!("offset {offset} of {partition} has expired"));
            }
            has_reason = true;
        }
        has_reason
            .then_some(())
            .ok_or_else(|| "nothing is lost".to_owned())
    }
}

/// As in "topic orders: …: 3 to 7 of partition 0".
fn last_named_offset(refusal: &str, partition: &PartitionHistory) -> Option<i64> {
    let topic = format!("{}: ", partition.topic.name);
    let index = format!(" of partition {}", partition.id.partition);
    refusal.split("topic ").find_map(|part| {
        let part = part.strip_prefix(topic.as_str())?;
        let (before, _) = part.split_once(index.as_str())?;
        before.rsplit(' ').next()?.parse().ok()
    })
}
