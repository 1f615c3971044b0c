//! The restore of a backup whose objects are missing or damaged (rules 5 and 24). A partition may wait, and a
//! fetch may fail, but no consumer gets wrong records or a gap. After some seconds the objects are put back.
//! `restore` then requires all records, so it notices a partition that has loaded without some.

use std::sync::Arc;
use std::time::Duration;

use chronik_core::metadata::{BackupId, MetadataPlane as _};
use tokio::time::Instant;

use super::Workload;
use crate::batches::without_aborted;
use crate::machine::ServingNode;
use crate::scenario::CleanupPolicy;

/// How long the objects stay lost once a node serves, and how long if none does.
const LOST_FOR: Duration = Duration::from_secs(3);
const LOST_AT_MOST_FOR: Duration = Duration::from_secs(15);

impl Workload {
    /// Harms up to three objects of the backup that this cluster will restore, if the plan says so.
    /// Returns their keys.
    pub(super) async fn damage_backup(&self) -> Vec<String> {
        let bucket = &self.access.bucket;
        let name = self.access.restores.as_deref();
        let named = name.and_then(|it| it.parse::<BackupId>().ok());
        let backup = named
            .or(bucket.kept().pop())
            .and_then(|id| bucket.backup(id));
        let Some(backup) = backup.filter(|_| self.plan().restore.is_damaged) else {
            return Vec::new();
        };
        let (in_use, mut harmed) = (bucket.keys_in_use(&backup.image).await, Vec::new());
        for _ in 0..=self.cluster.rng.below(3) {
            if let Some((_, key)) = self.cluster.choose(&in_use)
                && !bucket.is_harmed(key)
                && self.harm_object(key).is_some()
            {
                harmed.push(key.clone());
            }
        }
        harmed
    }

    /// Reads from the restored cluster for a while, and then puts the objects back.
    pub(super) async fn read_until_put_back(
        &self,
        source: &Self,
        harmed: &[String],
    ) -> Result<(), String> {
        if harmed.is_empty() {
            return Ok(());
        }
        let mut end = Instant::now() + LOST_AT_MOST_FOR;
        while Instant::now() < end {
            self.pause(60).await;
            if let Some(node) = self.cluster.random_serving_node() {
                end = end.min(Instant::now() + LOST_FOR);
                self.read_restored(&node, source).await.transpose()?;
            }
        }
        for key in harmed {
            self.access.bucket.put_back(key);
        }
        self.count("restores of damaged backups");
        Ok(())
    }

    /// Fetches from a random offset of the backup, and compares that with the source's records. `None`
    /// if there is nothing to fetch, or no response.
    async fn read_restored(
        &self,
        node: &Arc<ServingNode>,
        source: &Self,
    ) -> Option<Result<(), String>> {
        let restored_from = node.raft.image().timeline_claim()?.restored_from?;
        let backup = self.access.bucket.backup(restored_from)?;
        let (id, log) = self.cluster.choose(backup.image.needed_logs())?;
        let cleanup = source.history.lock().partitions.get(&id)?.topic.cleanup;
        if cleanup == CleanupPolicy::Compaction
            || log.end <= log.log_start
            || node.partitions.get(&id).is_none()
        {
            return None;
        }
        let skipped = self.cluster.rng.below(log.end.since(log.log_start));
        let from = log.log_start.plus(skipped).get();
        let fetched = self.send_fetch(node, id, from, 1 << 20).await?;
        let delivered = without_aborted(&fetched.batches, fetched.aborted.clone());
        let range = from..fetched.end.min(log.end.get());
        let history = source.history.lock();
        let partition = history.partitions.get(&id)?;
        let result = (partition.log).check_read(range, &fetched.batches, &delivered, 0);
        let name = &partition.name;
        Some(result.map_err(|problem| {
            format!("{name} of a damaged backup, in a fetch from offset {from}: {problem}")
        }))
    }
}
