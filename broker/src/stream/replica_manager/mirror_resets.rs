//! Performs the resets that the metadata demands of the mirror partitions of this node (mirroring
//! rule 8).

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::LeaderEpoch;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use futures::StreamExt;

use super::ReplicaManager;
use crate::metadata::mirror::{MirrorCommand, PartitionChange, PartitionChangeKind};
use crate::metadata::propose::propose_each;
use crate::metadata::{Command, MetadataPlane};
use crate::stream::Partition;

/// The time after which a reset that is still due is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// A reply may be lost with its connection.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// Resets in one command.
const MAX_RESETS: usize = 256;
/// Each of them waits for the disk several times.
const CONCURRENT_RESETS: usize = 16;

static FAILURES: RateLimitedLog = RateLimitedLog::new("mirror partitions that cannot be reset");

/// Resets the logs of the mirror partitions for which this node is elected, and tells the metadata, so
/// that they can lead. Runs until it is dropped.
pub async fn finish_mirror_resets(manager: Arc<ReplicaManager>, metadata: Arc<dyn MetadataPlane>) {
    let mut changes = manager.signals.led_partitions_version();
    loop {
        changes.mark_unchanged();
        let with_epoch = |partition: Arc<Partition>| Some((partition.reset_epoch()?, partition));
        let due: Vec<_> = manager.all().into_iter().filter_map(with_epoch).collect();
        if due.is_empty() {
            changes.changed().await.expect("the manager has the sender");
            continue;
        }
        for chunk in due.chunks(MAX_RESETS) {
            let resets: Vec<_> = chunk.iter().cloned().map(reset).collect();
            let resets = futures::stream::iter(resets).buffered(CONCURRENT_RESETS);
            let finished: Vec<_> = resets.collect().await;
            let finished = finished.into_iter().flatten().collect();
            let command = Command::Mirror(MirrorCommand::ChangePartitions(finished));
            // The next image shows the outcome.
            let reply = tokio::time::timeout(REPLY_TIMEOUT, propose_each(&*metadata, command));
            let reply = reply.await;
            tracing::debug!(?reply, "proposed to finish the resets of mirror partitions");
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn reset(
    (leader_epoch, partition): (LeaderEpoch, Arc<Partition>),
) -> Option<PartitionChange> {
    if let Err(error) = partition.reset_log(leader_epoch).await {
        if partition.reset_epoch() == Some(leader_epoch)
            && let Some(line) = FAILURES.line()
        {
            tracing::warn!(topic = %partition.topic(), partition = %partition.index(), %error, left_out = line.left_out(), "cannot reset the log of a mirror partition, so the replica does not lead yet");
        }
        return None;
    }
    Some(PartitionChange {
        partition: partition.id(),
        leader_epoch,
        kind: PartitionChangeKind::FinishReset,
    })
}
