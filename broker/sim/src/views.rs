//! What a `read_committed` consumer makes of a replica: the newest value of each key. Replicas compact
//! at different times, so their records differ, but their views must not.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_base::ids::TopicPartition;
use chronik_core::stream::{Partition, PartitionError, ReadRequest};

use super::batches::{Record, parse_batches, without_aborted};
use super::cluster::Cluster;

/// The offset and the value of each key's newest record. Deleted keys are missing.
pub(super) type View = BTreeMap<Bytes, (i64, Bytes)>;

/// The records that a consumer gets from the log start to the last stable offset.
pub(super) fn committed_records(replica: &Partition) -> Result<Vec<Record>, PartitionError> {
    let offsets = replica.offsets();
    let (mut from, mut records) = (offsets.log_start.get(), Vec::new());
    while from < offsets.last_stable.get() {
        let read = replica.read(&ReadRequest {
            offsets,
            from,
            max_bytes: 1 << 20,
            at_least_one: true,
            read_committed: true,
            may_block: true,
            min_region_bytes: None,
        })?;
        let Some(end) = read.end else { break };
        let batches = parse_batches(&read.data.concat());
        let aborted = read.aborted.iter();
        let aborted = aborted.map(|(producer, first)| (producer.get(), first.get()));
        let committed = without_aborted(&batches, aborted.collect());
        records.extend(
            committed
                .into_iter()
                .filter(|it| it.offset >= from)
                .cloned(),
        );
        from = end.get();
    }
    Ok(records)
}

/// Applies a record to a view.
pub(super) fn apply(view: &mut View, offset: i64, key: Bytes, value: Bytes) {
    if value.is_empty() {
        view.remove(&key);
    } else {
        view.insert(key, (offset, value));
    }
}

impl Cluster {
    /// Checks that all replicas of each partition give the same view, and the one of `expected` if
    /// that has any. The cluster must have converged, and all transactions must have ended.
    pub(super) fn check_views(
        &self,
        expected: impl Fn(TopicPartition) -> Option<View>,
    ) -> Result<(), String> {
        for (id, plan) in self.partitions() {
            let name = format!("{}-{}", plan.name, id.partition);
            let nodes = self.serving_nodes();
            let replicas = nodes.iter().filter(|_| !self.is_offline(id));
            let replicas: Vec<_> = replicas
                .filter_map(|node| Some((node.process.machine, node.partitions.get(&id)?)))
                .collect();
            // A former leader may have deleted more than its successor.
            let starts = replicas.iter().map(|(_, it)| it.offsets().log_start.get());
            let start = starts.max().unwrap_or(0);
            let from_start = |mut view: View| {
                view.retain(|_, (offset, _)| *offset >= start);
                view
            };
            let mut reference = expected(id).map(|it| ("the writers".to_owned(), from_start(it)));
            for (machine, replica) in replicas {
                let view = view_of(&replica)
                    .map_err(|problem| format!("{name} at node {machine}: {problem}"))?;
                let (view, node) = (from_start(view), format!("node {machine}"));
                let (other, known) = reference.get_or_insert_with(|| (node.clone(), view.clone()));
                let mut keys = view.keys().chain(known.keys());
                if let Some(key) = keys.find(|key| view.get(*key) != known.get(*key)) {
                    let (here, there) = (view.get(key), known.get(key));
                    return Err(format!(
                        "{name}: the key {key:?} is {here:?} for {node}, but {there:?} for {other}"
                    ));
                }
                self.env.trace.count("views compared", 1);
            }
        }
        Ok(())
    }
}

/// Fails while a transaction is open.
pub(super) fn view_of(replica: &Partition) -> Result<View, String> {
    let offsets = replica.offsets();
    if offsets.last_stable < offsets.high_watermark {
        return Err(format!("a transaction never ends: {offsets:?}"));
    }
    let mut view = View::new();
    for record in committed_records(replica).map_err(|error| error.to_string())? {
        apply(&mut view, record.offset, record.key, record.value);
    }
    Ok(view)
}
