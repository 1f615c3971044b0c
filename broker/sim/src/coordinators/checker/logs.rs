//! Follows the logs of all partitions while they grow. These rules must hold:
//! - A marker is written only after the record that prepares it is committed (rule commit-first).
//! - A producer's transaction has its marker before the next epoch writes (rules txn-verification
//!   and marker-retries).
//! - No last stable offset passes a transaction whose marker is not committed (rule stable-offset).
//! - Once the faults have ended, no transaction stays open.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ids::{Offset, TopicPartition};
use chronik_base::record::TransactionResult;
use chronik_core::log::ReadError;

use super::ProducerIdAndEpoch;
use super::committed_log::CommittedLog;
use crate::batches::{Batch, read_batches, uncommitted_batches};
use crate::cluster::Cluster;
use crate::coordinators::client::CoordinatorType;
use crate::coordinators::records::TransactionState;
use crate::machine::ServingNode;

#[derive(Default)]
pub(crate) struct Logs {
    /// The partitions of the topics that exist.
    logs: BTreeMap<TopicPartition, CommittedLog>,
    /// The nodes that served at the last observation. One that has crashed since then may be the only
    /// one that knows the newest high watermark.
    nodes: Vec<Arc<ServingNode>>,
}

impl Logs {
    pub(super) fn get(&self, id: TopicPartition) -> &CommittedLog {
        &self.logs[&id]
    }

    pub(super) fn of_topic(&self, topic: &str) -> impl Iterator<Item = &CommittedLog> {
        self.logs.values().filter(move |log| log.topic == topic)
    }

    /// Whether the checker has every record that was committed in a topic so far.
    pub(crate) fn is_complete(&self, topic: &str) -> bool {
        self.of_topic(topic).all(CommittedLog::is_complete)
    }

    /// Copies the records that were committed since the last call, and checks all replicas.
    pub(crate) fn observe(&mut self, cluster: &Cluster) -> Result<(), String> {
        let former_nodes = std::mem::replace(&mut self.nodes, cluster.serving_nodes());
        let partitions = cluster.partitions();
        self.logs
            .retain(|id, _| partitions.iter().any(|(other, _)| other == id));
        let mut batches = Vec::new();
        for (id, plan) in partitions {
            let new_log = || CommittedLog::new(&plan.name, id.partition.get());
            let log = self.logs.entry(id).or_insert_with(new_log);
            let ended_nodes = former_nodes.iter().filter(|node| node.has_ended());
            for replica in ended_nodes.filter_map(|node| node.partitions.get(&id)) {
                let high_watermark = replica.offsets().high_watermark.get();
                log.high_watermark = log.high_watermark.max(high_watermark);
            }
            for node in &self.nodes {
                let read = copy_replica(cluster, node, id, log)?;
                batches.extend(read.into_iter().map(|batch| (id, batch)));
            }
            for node in &self.nodes {
                check_last_stable_offset(node, id, log)?;
            }
        }
        for (id, batch) in batches {
            if let Some(result) = batch.marker {
                let producer = (batch.header.producer_id, batch.header.producer_epoch);
                self.check_marker(id, producer, result)?;
            }
        }
        Ok(())
    }

    /// Describes a transaction that is open at a coordinator or at a replica.
    pub(crate) fn open_transaction(&self, cluster: &Cluster) -> Option<String> {
        let states = self.transaction_states();
        let newest: BTreeMap<_, _> = states.map(|((id, _), state)| (id, state)).collect();
        let mut newest = newest.into_iter();
        if let Some((id, state)) = newest.find(|(_, state)| *state != TransactionState::Idle) {
            return Some(format!("the transaction of producer {id} stays {state:?}"));
        }
        self.logs.iter().find_map(|(id, log)| {
            let name = &log.name;
            if let Some((offset, producer)) = log.first_open() {
                return Some(format!(
                    "{name}: the transaction of producer {producer} from offset {offset} has no marker"
                ));
            }
            cluster.serving_nodes().iter().find_map(|node| {
                let (machine, offsets) = (node.process.machine, node.partitions.get(id)?.offsets());
                (offsets.last_stable < offsets.high_watermark).then(|| {
                    format!("{name} has no open transaction, but node {machine} has {offsets:?}")
                })
            })
        })
    }

    /// The committed records of the transaction coordinators, in the order of each producer.
    fn transaction_states(&self) -> impl Iterator<Item = (ProducerIdAndEpoch, TransactionState)> {
        self.of_topic(CoordinatorType::Transaction.topic())
            .flat_map(|log| &log.entries)
            .filter_map(|entry| entry.record.transaction_state())
    }

    fn check_marker(
        &self,
        id: TopicPartition,
        producer: ProducerIdAndEpoch,
        result: TransactionResult,
    ) -> Result<(), String> {
        let prepare = (producer, TransactionState::Prepare(result));
        if !self.is_complete(CoordinatorType::Transaction.topic())
            || self.transaction_states().any(|state| state == prepare)
        {
            return Ok(());
        }
        Err(format!(
            "{} has a marker for the {result:?} of producer {producer:?}, but no committed record prepares it",
            self.get(id).name
        ))
    }
}

/// Appends the committed batches that `log` lacks. Returns them, and a leader's uncommitted ones.
fn copy_replica(
    cluster: &Cluster,
    node: &ServingNode,
    id: TopicPartition,
    log: &mut CommittedLog,
) -> Result<Vec<Batch>, String> {
    let Some(replica) = node.partitions.get(&id) else {
        return Ok(Vec::new());
    };
    let report = |error: ReadError| {
        cluster.report_read_error(node, id, &error);
        Vec::new()
    };
    let offsets = replica.offsets();
    log.high_watermark = log.high_watermark.max(offsets.high_watermark.get());
    let from = Offset::new(log.end).max(offsets.log_start);
    let mut batches = read_batches(&replica, from, offsets.high_watermark).unwrap_or_else(report);
    for batch in &batches {
        let header = &batch.header;
        let producer = (header.producer_id, header.producer_epoch);
        let (offset, marker) = (header.base_offset, batch.marker);
        tracing::debug!(log.name, offset, ?producer, ?marker, "batch is committed");
        log.append(batch)?;
    }
    if replica.led_epoch().is_some() {
        batches.extend(uncommitted_batches(&replica).unwrap_or_else(report));
    }
    Ok(batches)
}

fn check_last_stable_offset(
    node: &ServingNode,
    id: TopicPartition,
    log: &CommittedLog,
) -> Result<(), String> {
    if let Some((first, producer)) = log.first_open().filter(|_| log.is_complete())
        && let Some(replica) = node.partitions.get(&id)
        && (replica.check_replica(None).is_ok() || !replica.log().damage().needs_replay)
        && let last_stable = replica.offsets().last_stable.get()
        && last_stable > first
    {
        return Err(format!(
            "{}: the last stable offset of node {} is {last_stable}, but the transaction of producer {producer} from offset {first} has no committed marker",
            log.name, node.process.machine
        ));
    }
    Ok(())
}
