//! The checks at the end of a run, when faults and writes have ended. These rules must hold:
//! - The mirror catches up, and no transaction stays open (mirroring rule 22).
//! - Both clusters have the same log, with each acknowledged record once (rules 19, 21, 23 and 24).
//! - Each transaction has the outcome that was reported to its writer.
//! - Each replica gives a `read_committed` consumer the committed records, or their newest values.

use std::collections::BTreeMap;

use chronik_base::record::TransactionResult;
use chronik_core::stream::Partition;

use super::Run;
use super::committed_log::CommittedLog;
use super::history::{Ack, PartitionHistory};
use super::plan::SourceFault;
use super::site::Side;
use crate::views::{View, apply, committed_records, view_of};

impl Run {
    /// The first reason for which the clusters are not at rest.
    pub(super) fn convergence_problem(&self) -> Option<String> {
        for side in Side::BOTH {
            if let Some(problem) = self.cluster(side).convergence_problem() {
                return Some(format!("{side:?}: {problem}"));
            }
        }
        let partitions = self.partitions.lock();
        for partition in partitions.iter().filter(|it| !it.is_deleted) {
            let nodes = self.clusters.iter().flat_map(|it| it.serving_nodes());
            let replicas = nodes.filter_map(|node| node.partitions.get(&partition.id));
            let offsets: Vec<_> = replicas.map(|replica| replica.offsets()).collect();
            if offsets.iter().any(|it| it.log_end != offsets[0].log_end) {
                return Some(format!("{partition} is not copied to its end: {offsets:?}"));
            }
            if offsets.iter().any(|it| it.last_stable < it.log_end) {
                return Some(format!("{partition} has an open transaction: {offsets:?}"));
            }
        }
        None
    }

    /// Reads all replicas once more from their starts, and checks the complete logs.
    pub(super) fn check_final_logs(&self) -> Result<(), String> {
        for partition in self.partitions.lock().iter_mut() {
            for side in &mut partition.sides {
                side.checked.clear();
            }
        }
        self.observe();
        let partitions = self.partitions.lock();
        for partition in partitions.iter().filter(|it| !it.is_deleted) {
            let result = self.check_final_log(partition);
            result.map_err(|problem| format!("in the end, {partition}: {problem}"))?;
        }
        Ok(())
    }

    fn check_final_log(&self, partition: &PartitionHistory) -> Result<(), String> {
        if let Some(offset) = partition.parted_at {
            return Err(format!("the logs differ at offset {offset}"));
        }
        // Each side may lack what was deleted or compacted before it was copied.
        let mut log = partition.at(Side::East).log.clone();
        (log.entries).extend(partition.at(Side::West).log.entries.clone());
        log.end = log.end.max(partition.at(Side::West).log.end);
        check_acks(partition, &log)?;
        self.check_records(partition, &log)?;
        // An unclean election leaves replicas that have compacted records in favour of lost ones.
        let is_unclean =
            self.plan.source_fault == Some(SourceFault::UncleanElection) && partition.was_lossy;
        if is_unclean && partition.is_compacted() {
            return Ok(());
        }
        // If compaction was faster than the checker, the replicas are compared with each other.
        let mut view = (log.entries.len() as i64 == log.end).then(|| view_of_log(&log));
        for side in Side::BOTH {
            for node in self.cluster(side).serving_nodes() {
                let (machine, replica) = (node.process.machine, node.partitions.get(&partition.id));
                let replica = replica.ok_or("a replica is missing")?;
                let result = if partition.is_compacted() {
                    check_view(&mut view, &replica)
                } else {
                    check_committed_records(&log, &replica)
                };
                result.map_err(|problem| format!("at node {machine} of {side:?}, {problem}"))?;
                self.count("replicas compared");
            }
        }
        Ok(())
    }

    fn check_records(
        &self,
        partition: &PartitionHistory,
        log: &CommittedLog,
    ) -> Result<(), String> {
        let (outcomes, shared_ids) = (self.outcomes.lock(), self.shared_ids.lock());
        let mut offsets = BTreeMap::new();
        for (offset, entry, outcome) in log.records() {
            // As in Kafka, a producer is forgotten with its last batch. A takeover forgets shared ids.
            if let Some(earlier) = offsets.insert(&entry.value, offset)
                && !entry.value.is_empty()
                && earlier >= partition.deleted_end
                && !shared_ids.contains(&entry.header.producer_id)
            {
                return Err(format!("{entry} is at the offsets {earlier} and {offset}"));
            }

            if let Some(&told) = outcomes.get(&entry.value)
                && outcome != Some(told)
                && log.entries.range(offset..).count() as i64 == log.end - offset
                && !partition.was_lossy
            {
                return Err(format!(
                    "{entry} at offset {offset} has the outcome {outcome:?}, not {told:?}"
                ));
            }
        }
        Ok(())
    }
}

fn check_acks(partition: &PartitionHistory, log: &CommittedLog) -> Result<(), String> {
    for ack @ Ack { offset, value, .. } in &partition.acks {
        let may_be_gone = partition.is_compacted() || *offset < partition.deleted_end;
        let entry = log.entries.get(offset);
        if !entry.map_or(may_be_gone && *offset < log.end, |it| ack.is_of(it)) {
            return Err(format!(
                "{value:?} was acknowledged at offset {offset}, and is lost"
            ));
        }
    }
    Ok(())
}

fn view_of_log(log: &CommittedLog) -> View {
    let mut view = View::new();
    for (offset, entry, outcome) in log.records() {
        if outcome == Some(TransactionResult::Commit) {
            apply(&mut view, offset, entry.key.clone(), entry.value.clone());
        }
    }
    view
}

fn check_view(expected: &mut Option<View>, replica: &Partition) -> Result<(), String> {
    let actual = view_of(replica)?;
    let expected = expected.get_or_insert_with(|| actual.clone());
    if actual != *expected {
        return Err(format!("the keys are {actual:?}, not {expected:?}"));
    }
    Ok(())
}

fn check_committed_records(log: &CommittedLog, replica: &Partition) -> Result<(), String> {
    let start = replica.offsets().log_start.get();
    let mut expected = log.records();
    expected.retain(|(at, _, outcome)| *at >= start && *outcome == Some(TransactionResult::Commit));
    let expected: Vec<_> = expected.iter().map(|(offset, ..)| *offset).collect();
    let actual = committed_records(replica).map_err(|error| error.to_string())?;
    let actual: Vec<_> = actual.iter().map(|record| record.offset).collect();
    if actual != expected {
        return Err(format!(
            "a consumer gets the offsets {actual:?}, not {expected:?}"
        ));
    }
    Ok(())
}
