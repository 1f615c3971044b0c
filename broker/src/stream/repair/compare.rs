//! Rule 25: compares what the scrubber has read with the other replicas. That finds batches that have
//! a valid checksum and are wrong all the same, as after a write to the wrong place.

use std::sync::Arc;

use chronik_base::ids::NodeId;
use chronik_base::io::rate_limited_log::RateLimitedLog;

use super::{Repairs, on_disk};
use crate::log::RangeDigest;
use crate::stream::Partition;

static MISMATCHES: RateLimitedLog = RateLimitedLog::new("replicas that differ");

impl Repairs {
    pub(super) async fn compare_replicas(&self) {
        loop {
            let (id, own) = self.manager.logs.digests().pop().await;
            if let Some(partition) = self.manager.get(&id) {
                Box::pin(self.compare(&partition, own)).await;
            }
        }
    }

    /// Asks the next replica, and the others only if that one differs.
    async fn compare(&self, partition: &Arc<Partition>, own: RangeDigest) {
        let (id, node) = (partition.id(), self.manager.node);
        let mut others: Vec<NodeId> = match self.plane.image().partition(&id) {
            Some(it) if it.isr.contains(&node) => it.isr.clone(),
            _ => return,
        };
        others.sort_unstable_by_key(|other| (*other <= node, *other));
        others.pop();
        let mut differing = Vec::new();
        for other in others {
            let answer = self.peers.digest(other, id, own.offsets.clone()).await;
            let answer = answer.unwrap_or_else(|why| {
                tracing::debug!(%other, why, "a node does not compare its replica");
                None
            });
            let is_comparable =
                |it: &RangeDigest| (&it.offsets, it.last_epoch) == (&own.offsets, own.last_epoch);
            match answer.filter(is_comparable) {
                // If a third one differs, its own pass finds that.
                Some(digest) if digest == own => return,
                Some(digest) => differing.push(digest),
                None => {}
            }
        }
        let Some(first) = differing.first() else {
            return;
        };
        let is_outvoted = differing.len() >= 2 && differing.iter().all(|it| it == first);
        partition.log().count_mismatch();
        if let Some(line) = MISMATCHES.line() {
            tracing::error!(
                topic = %partition.topic(), partition = %partition.index(), first_offset = %own.offsets.start,
                last_offset = own.offsets.end.get() - 1, is_outvoted, left_out = line.left_out(),
                "this replica has other records than the others; it takes theirs only if at least two agree"
            );
        }
        if is_outvoted
            && let Err(error) = on_disk(partition, move |it| Ok(it.log().discard(&own)?)).await
        {
            tracing::warn!(topic = %partition.topic(), partition = %partition.index(), %error, "cannot discard records that differ");
        }
    }
}
