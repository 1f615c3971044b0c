//! The store loses and damages objects whose records the disks still have. These rules must hold:
//! - When the faults have ended, a check finds a backup whole, and it is (rules 25 and 26).
//! - The damaged backups expire, like the others.

use chronik_core::metadata::BackupId;
use chronik_remote::backup::{self, VerifyDepth};
use chronik_remote::format::Footer;
use chronik_remote::keys;
use chronik_remote::manifest::{Manifest, unpack};
use tokio::time::{Instant, sleep};

use super::plan::{Losses, TIERED_TOPIC};
use super::{CHECK_INTERVAL, STEP_TIMEOUT, Workload};
use crate::trace::note;

impl Workload {
    /// Deletes an object, cuts it short, or flips a bit of it.
    pub(super) fn lose_object(&self) -> Option<()> {
        let (cluster, bucket) = (&self.cluster, &self.access.bucket);
        let mut choices = bucket.store.keys(keys::LOGS);
        choices.retain(|key| self.plan().losses == Losses::OfAllTopics || !self.may_be_tiered(key));
        // The next backup takes the groups' offsets from one of the last two.
        choices.extend(bucket.kept().into_iter().rev().skip(2).map(keys::backup));
        choices.retain(|key| !bucket.is_harmed(key));
        let key = cluster.choose(choices)?;
        let mut bytes = bucket.store.object(&key)?.to_vec();
        let position = cluster.rng.below(bytes.len() as u64) as usize;
        let kind = cluster.rng.below(3);
        match kind {
            0 => bytes.truncate(position),
            _ => bytes[position] ^= 1,
        }
        note!(
            cluster.env.trace,
            "store: {key} is harmed ({kind}) at {position}"
        );
        bucket.harm(&key, (kind != 2).then(|| bytes.into()));
        self.count("objects lost or damaged");
        Some(())
    }

    /// Whether an object may have records that are on no disk.
    fn may_be_tiered(&self, key: &str) -> bool {
        let others = self.cluster.partitions().into_iter();
        let others: Vec<_> = others
            .filter(|it| it.1.name != TIERED_TOPIC)
            .map(|it| it.0)
            .collect();
        if let Some((partition, _)) = keys::parse_log_object(key) {
            return !others.contains(&partition);
        }
        let pack = self.access.bucket.store.object(key).unwrap_or_default();
        let is_other = |(bytes, footer): &(&[u8], Footer)| {
            let range = footer.manifest.expect("each has a manifest").range();
            let manifest = Manifest::decode(&bytes[range.start as usize..range.end as usize]);
            manifest.is_ok_and(|it| others.contains(&it.partition))
        };
        !unpack(&pack).is_ok_and(|objects| objects.iter().all(is_other))
    }

    /// Waits until all kept backups restore, and the cluster knows it. There must be no faults.
    pub(super) async fn wait_for_healing(&self) -> Result<(), String> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        while let Some(problem) = self.unhealed().await? {
            if Instant::now() > deadline {
                return Err(problem);
            }
            sleep(4 * CHECK_INTERVAL).await;
        }
        self.count("buckets that are verified");
        Ok(())
    }

    async fn unhealed(&self) -> Result<Option<String>, String> {
        let image = self.cluster.newest_image().ok_or("no node serves")?;
        let Some(check) = image.backup_check().filter(|it| it.is_whole()) else {
            return Ok(Some(format!(
                "no check finds a backup whole: {:?}",
                image.backup_check()
            )));
        };
        self.check_bucket().await?;
        let kept = self.access.bucket.kept();
        for &id in &kept {
            if let Some(problem) = self.problem_of(id).await {
                return Ok(Some(format!("backup {id} stays damaged: {problem}")));
            }
        }
        let is_kept = kept.contains(&check.backup);
        Ok((!is_kept).then(|| format!("the verified backup {} is not kept", check.backup)))
    }

    async fn problem_of(&self, id: BackupId) -> Option<String> {
        let store = self.access.bucket.store.snapshot().store();
        let backup = match backup::read(&store, id).await {
            Ok(backup) => backup,
            Err(error) => return Some(error.to_string()),
        };
        let verified = backup::verify(&store, &backup, VerifyDepth::Everything, |_| {}).await;
        let problems = verified.expect("the copy has no faults").problems;
        problems.into_iter().next().map(|it| it.reason)
    }
}
