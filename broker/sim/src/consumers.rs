//! The consumers of a run. They check all records that they read.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{Offset, TopicPartition};
use chronik_core::log::ReadError;
use chronik_core::stream::{PartitionError, ReadRequest};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::checker::read_records;
use super::cluster::Cluster;
use super::machine::ServingNode;
use super::scenario::{CleanupPolicy, TopicPlan};

/// Maximum time to read a whole partition without faults.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of bytes in one response.
const FETCH_BYTES: usize = 2_000;

/// Reads random partitions from their beginning, at leaders and followers.
pub(super) async fn consume(cluster: Arc<Cluster>, stop: CancellationToken) {
    let mut positions: BTreeMap<TopicPartition, i64> = BTreeMap::new();
    loop {
        let pause = Duration::from_micros(cluster.rng.below(150_000));
        if stop.run_until_cancelled(sleep(pause)).await.is_none() {
            return;
        }
        let partitions = cluster.partitions();
        let Some(node) = cluster
            .random_serving_node()
            .filter(|_| !partitions.is_empty())
        else {
            continue;
        };
        let partition = partitions[cluster.rng.below(partitions.len() as u64) as usize].0;
        let position = positions.entry(partition).or_insert(0);
        let from = *position;
        // Without a response, the consumer reads the same records again later.
        if let Ok(Some(next)) = cluster
            .call(&node, async |node| fetch(&cluster, node, partition, from))
            .await
        {
            *position = next;
        }
    }
}

/// Reads a partition at its leader, from the beginning to the end. Fails if an acknowledged record
/// is missing.
pub(super) async fn read_to_end(
    cluster: &Cluster,
    id: TopicPartition,
    plan: &TopicPlan,
) -> Result<(), String> {
    let name = format!("{}-{}", plan.name, id.partition);
    let leader = cluster
        .newest_image()
        .and_then(|image| image.partition(&id)?.leader)
        .ok_or(format!("{name} has no leader"))?;
    let machine = &cluster.machines[leader.get() as usize];
    let node = machine.serving_node().ok_or(format!(
        "the leader of {name} is node {leader}, which does not serve"
    ))?;
    let deadline = Instant::now() + READ_TIMEOUT;
    let mut position = 0;
    while Instant::now() < deadline {
        match cluster
            .call(&node, async |node| fetch(cluster, node, id, position))
            .await
        {
            Ok(Some(next)) if next > position => position = next,
            Ok(_) => break,
            Err(_no_response) => {}
        }
    }
    // Compaction can have removed the last records.
    let end = cluster.checker.acked_end(id);
    if position < end && plan.cleanup != CleanupPolicy::Compaction {
        return Err(format!(
            "a consumer can read {name} up to offset {position} only, but records up to {end} were acknowledged"
        ));
    }
    Ok(())
}

/// Reads once, and returns the next position. `None` if there is nothing to read.
fn fetch(
    cluster: &Cluster,
    node: &ServingNode,
    partition: TopicPartition,
    from: i64,
) -> Option<i64> {
    let replica = node.partitions.get(&partition)?;
    replica.check_replica(None).ok()?;
    let offsets = replica.offsets();
    cluster
        .checker
        .record_log_start(partition, offsets.log_start);
    let request = ReadRequest {
        offsets,
        from,
        max_bytes: FETCH_BYTES,
        at_least_one: true,
        read_committed: false,
        may_block: true,
        min_region_bytes: None,
    };
    match replica.read(&request) {
        Err(PartitionError::Read(ReadError::OutOfRange { start, .. })) => {
            // The records before the log start were deleted. A position after the log end is
            // normal, because a follower may not have the records yet.
            return (from < start.get()).then_some(start.get());
        }
        Err(error) => {
            cluster.report_read_error(node, partition, &error);
            return None;
        }
        Ok(_) if from >= offsets.high_watermark.get() => return None,
        Ok(_) => {}
    }
    match read_records(
        &replica,
        Offset::new(from),
        offsets.high_watermark,
        FETCH_BYTES,
    ) {
        Ok(chunk) => {
            cluster
                .checker
                .check_records(partition, node.process.machine, from, &chunk.records);
            chunk
                .end
                .map(|end| end.get().min(offsets.high_watermark.get()))
        }
        Err(error) => {
            cluster.report_read_error(node, partition, &error);
            None
        }
    }
}
