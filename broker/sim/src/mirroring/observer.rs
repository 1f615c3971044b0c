//! Follows the replicas and the metadata of both clusters. These rules must hold:
//! - Each replica has what its cluster has committed, apart from compaction and deleted records.
//! - A leader drops committed records only if an administrator allows it (mirroring rules 7 and 8).
//! - A log start passes only what an administrator has deleted at a source, whatever the settings and
//!   the clocks say. So a copy never deletes what may be the last one (rule 9).
//! - A fail-back deletes such a record only if the administrator accepts the loss (rule 24).
//! - No leader has a batch of a higher epoch than its own (rule 5).
//! - A partition fails only where the logs part, and a topic only if it is deleted (rules 7 and 12).
//! - A fenced source commits nothing beyond the end at which it was promoted (rule 20).

use std::sync::Arc;

use chronik_base::ids::Offset;
use chronik_core::metadata::Image;
use chronik_core::metadata::mirror::{MirrorState, PartitionFailure};
use chronik_core::stream::Partition;

use super::committed_log::Entry;
use super::history::PartitionHistory;
use super::site::Side;
use crate::batches::{Batch, read_batches};
use crate::cluster::Cluster;
use crate::machine::ServingNode;
use crate::trace::note;

/// Checks what has changed in a partition, with an observer of each side.
pub(super) fn observe(
    observers: &[Observer<'_>; 2],
    partition: &mut PartitionHistory,
) -> Result<(), String> {
    for observer in observers {
        observer.check_replicas(partition)?;
    }
    for observer in observers {
        if let Some(late) = observer.find_late_record(partition)
            && !partition.may_part
        {
            return Err(format!(
                "the fenced source has committed {late} after the promotion"
            ));
        }
        observer.check_failures(partition)?;
    }
    Ok(())
}

/// One look at one cluster.
pub(super) struct Observer<'a> {
    side: Side,
    cluster: &'a Cluster,
    nodes: Vec<Arc<ServingNode>>,
    /// `None` while the nodes with the newest one are down.
    image: Option<Arc<Image>>,
}

impl<'a> Observer<'a> {
    pub(super) fn new(side: Side, cluster: &'a Cluster) -> Self {
        let image = cluster.newest_image();
        Self {
            side,
            cluster,
            nodes: cluster.serving_nodes(),
            image: image.filter(|image| cluster.checker.is_newest_image(image.index())),
        }
    }

    /// Copies the records that were committed since the last call.
    fn check_replicas(&self, partition: &mut PartitionHistory) -> Result<(), String> {
        self.follow_registration(partition);
        let replicas = self.nodes.iter();
        let id = partition.id;
        let replicas = replicas.filter_map(|node| Some((node, node.partitions.get(&id)?)));
        for (node, replica) in replicas {
            let result = self.check_new_leader(partition, node, &replica);
            let result = result.and_then(|()| self.copy(partition, node, &replica));
            let (side, machine) = (self.side, node.process.machine);
            result.map_err(|problem| format!("at node {machine} of {side:?}, {problem}"))?;
        }
        Ok(())
    }

    fn follow_registration(&self, partition: &mut PartitionHistory) {
        let image = self.image.as_ref();
        let Some(new) = image.and_then(|image| image.partition(&partition.id)) else {
            return;
        };
        let history = partition.at_mut(self.side);
        let old = history.registration.replace(new.clone());
        if old.is_some_and(|old| Arc::ptr_eq(&old, new) || old == *new) {
            return;
        }
        let (leader, epoch, isr, end) = (new.leader, new.leader_epoch, &new.isr, history.log.end);
        let (trace, marks) = (&self.cluster.env.trace, &new.mirror);
        note!(
            trace,
            "{partition} ends at {end}: leader {leader:?} in epoch {epoch}, ISR {isr:?}, {marks:?}"
        );
    }

    /// Compares the whole log of a leader when its epoch begins, or after its reset.
    fn check_new_leader(
        &self,
        partition: &mut PartitionHistory,
        node: &ServingNode,
        replica: &Partition,
    ) -> Result<(), String> {
        let (side, epoch) = (self.side, replica.led_epoch());
        let history = partition.at(side);
        let is_current = history.registration.as_ref().is_some_and(|it| {
            let has_reset = it.mirror.as_ref().is_some_and(|it| it.reset.is_some());
            Some(it.leader_epoch) == epoch && !has_reset
        });
        if !is_current || epoch <= history.led_epoch {
            return Ok(());
        }
        let (offsets, end) = (replica.offsets(), history.log.end);
        let upto = offsets.flushed_end;
        let Some(batches) = self.read(node, replica, offsets.log_start, upto) else {
            return Ok(());
        };
        let differs = |(offset, entry): &(i64, Entry)| {
            (partition.entry(side, *offset)).is_some_and(|it| !it.is_same(entry))
        };
        let difference = batches.iter().flat_map(Entry::of).find(differs);
        let kept = difference.map_or(upto.get().min(end), |(offset, _)| offset);
        let (start, earlier_start) = (offsets.log_start.get(), history.log_start);
        let required = history.may_truncate_from.unwrap_or(end).min(end);
        if kept < required {
            if required > earlier_start || !partition.may_part {
                return Err(format!(
                    "the new leader lacks the records from offset {kept} to {end}: {offsets:?}"
                ));
            }
            // A log without records needs no administrator to begin again.
            partition.allow_truncation(side, 0);
        }
        if partition.at(side).may_truncate_from.is_some() {
            // Where the logs part, this one may be deleted or compacted by now.
            let mut kept = partition.parted_at.map_or(kept, |it| it.min(kept));
            if start < earlier_start && partition.was_lossy {
                kept = kept.min(start);
            }
            if kept < end {
                let trace = &self.cluster.env.trace;
                note!(trace, "{partition} is truncated from {end} to {kept}");
                partition.truncate(side, kept)?;
            }
        }
        partition.at_mut(side).led_epoch = epoch;
        Ok(())
    }

    fn copy(
        &self,
        partition: &mut PartitionHistory,
        node: &ServingNode,
        replica: &Partition,
    ) -> Result<(), String> {
        let (side, offsets) = (self.side, replica.offsets());
        let (start, end) = (offsets.log_start.get(), offsets.high_watermark.get());
        if start > partition.deleted_end {
            let deleted_end = partition.deleted_end;
            return Err(format!(
                "the log starts at {start}, but records were deleted up to {deleted_end} only"
            ));
        }
        let history = partition.at(side);
        if let Some(offset) = history.last_copy.filter(|it| *it < start) {
            return Err(format!("the last copy of offset {offset} is deleted"));
        }
        let from = (history.checked.get(&node.process)).map_or(start, |it| start.max(*it));
        let is_in_sync = history.registration.as_ref().is_some_and(|it| {
            Some(it.leader_epoch) == history.led_epoch && it.isr.contains(&node.broker.node)
        });
        if history.has_stale_replicas && !(is_in_sync && self.image.is_some()) {
            return Ok(());
        }
        let history = partition.at_mut(side);
        history.log_start = history.log_start.max(start);
        history.log.end = history.log.end.max(end);
        if from >= end {
            return Ok(());
        }
        let Some(batches) = self.read(node, replica, Offset::new(from), offsets.high_watermark)
        else {
            return Ok(());
        };
        let mut next = from;
        let entries = batches.iter().flat_map(Entry::of);
        for (offset, entry) in entries.filter(|(offset, _)| *offset >= from) {
            if offset > next && !partition.is_compacted() {
                break;
            }
            if let Some(epoch) = replica.led_epoch()
                && entry.header.leader_epoch > epoch.get()
            {
                return Err(format!("the leader of epoch {epoch} has {entry}"));
            }
            partition.add(side, offset, entry)?;
            next = offset + 1;
        }
        if next < end && !partition.is_compacted() {
            return Err(format!("offset {next} has no record: {offsets:?}"));
        }
        let gaps = (batches.iter()).filter(|it| it.header.count == 0 && it.header.producer_id < 0);
        (self.cluster.env.trace).count("empty batches read", gaps.count() as u64);
        partition.at_mut(side).checked.insert(node.process, end);
        Ok(())
    }

    /// `None` if the disk has failed.
    fn read(
        &self,
        node: &ServingNode,
        replica: &Partition,
        from: Offset,
        upto: Offset,
    ) -> Option<Vec<Batch>> {
        let batches = read_batches(replica, from, upto);
        (batches.inspect_err(|error| self.cluster.report_read_error(node, replica.id(), error)))
            .ok()
    }

    /// The first record that the source has committed beyond the end at which a partition was promoted.
    fn find_late_record(&self, partition: &mut PartitionHistory) -> Option<Entry> {
        let (image, id) = (self.image.as_ref()?, partition.id);
        let MirrorState::Stopped { ends, .. } = &image.mirror_topic(id.topic)?.state else {
            return None;
        };
        let end = ends.as_ref()?.get(id.partition.get() as usize)?.get();
        let takeover = image.partition(&id)?.mirror.as_ref()?.takeover?;
        let (offset, entry) = (partition.at(self.side.other()).log.entries.range(end..)).next()?;
        let late = (entry.header.leader_epoch < takeover.epoch.get()).then(|| entry.clone())?;
        if !partition.has_late_records {
            let trace = &self.cluster.env.trace;
            note!(trace, "{partition} was promoted before {late} at {offset}");
            let is_marker = late.header.is_control();
            trace.count("late markers", is_marker.into());
            trace.count("late records", (!is_marker).into());
            partition.has_late_records = true;
        }
        Some(late)
    }

    /// Checks that the mirror has stopped a partition only for a reason.
    fn check_failures(&self, partition: &PartitionHistory) -> Result<(), String> {
        let (side, id) = (self.side, partition.id);
        let Some(topic) = self.image.as_ref().and_then(|it| it.mirror_topic(id.topic)) else {
            return Ok(());
        };
        if let Some(failure) = topic.failure.filter(|_| !partition.is_deleted) {
            return Err(format!("the topic fails at {side:?}: {failure:?}"));
        }
        let offset = match topic.failed_partitions.get(&id.partition) {
            None => return Ok(()),
            Some(PartitionFailure::Diverged(offset)) if partition.may_part => offset.get(),
            Some(failure) => return Err(format!("it fails at {side:?}: {failure:?}")),
        };
        // After an unclean election, the source's copy is right once its new leader was seen.
        let source = partition.at(side.other());
        let is_known = !source.has_stale_replicas
            || source.registration.as_ref().map(|it| it.leader_epoch) == source.led_epoch;
        let first = partition.at(side).log.entries.range(offset..).next();
        match first {
            Some((at, entry))
                if is_known && (source.log.entries.get(at)).is_some_and(|it| it.is_same(entry)) =>
            {
                Err(format!(
                    "{side:?} finds a divergence at offset {offset}, but both have {entry} at {at}"
                ))
            }
            _ => Ok(()),
        }
    }
}
