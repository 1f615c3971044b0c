//! The store loses and damages objects whose records the disks still have. These rules must hold:
//! - When the faults have ended, a check finds a backup whole, and it is (rules 25 and 26).
//! - The damaged backups expire, like the others.
//! - The first check that begins after an object was deleted finds that (rule 25).
//! - From then on, local retention removes none of its records until it is replaced (rule 26).

use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::ids::TopicPartition;
use chronik_core::metadata::{BackupCheck, BackupId, LostObject, MetadataPlane as _};
use chronik_remote::backup::{self, VerifyDepth};
use chronik_remote::format::Footer;
use chronik_remote::keys;
use chronik_remote::manifest::{Manifest, unpack};
use tokio::time::{Instant, sleep};

use super::plan::{Losses, TIERED_TOPIC};
use super::{CHECK_INTERVAL, STEP_TIMEOUT, Workload, step};
use crate::machine::ServingNode;
use crate::trace::note;
use crate::wait_until_resolved;

/// More than a node needs to act on a check, and than it needs to apply local retention.
const HOLD_DELAY: Duration = Duration::from_secs(1);
const RETENTION_DELAY: Duration = Duration::from_millis(1_500);

impl Workload {
    pub(super) fn lose_object(&self) -> Option<()> {
        let (cluster, bucket) = (&self.cluster, &self.access.bucket);
        let mut choices = bucket.store.keys(keys::LOGS);
        choices.retain(|key| self.plan().losses == Losses::OfAllTopics || !self.may_be_tiered(key));
        // The next backup takes the groups' offsets from one of the last two.
        let recorded = cluster.newest_image()?.last_backup().map(|it| it.id);
        let earlier = bucket.kept().into_iter().rev().skip(2);
        choices.extend(earlier.filter(|id| Some(*id) < recorded).map(keys::backup));
        choices.retain(|key| !bucket.is_harmed(key));
        self.harm_object(&cluster.choose(choices)?)
    }

    /// Deletes an object, cuts it short, or flips a bit of it. `None` if it does not exist.
    pub(super) fn harm_object(&self, key: &str) -> Option<()> {
        let (cluster, bucket) = (&self.cluster, &self.access.bucket);
        let mut bytes = bucket.store.object(key)?.to_vec();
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
        bucket.harm(key, (kind != 2).then(|| bytes.into()));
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

    /// Deletes an object that backups need, and refuses the uploads that would replace it until the last
    /// two rules are checked. There must be no faults and no writes, and all backups must be whole.
    pub(super) async fn try_loss(&self) -> Result<(), String> {
        let (cluster, bucket, losses) = (&self.cluster, &self.access.bucket, self.plan().losses);
        if losses == Losses::None {
            return Ok(());
        }
        let image = cluster.newest_image().ok_or("no node serves")?;
        let tiered = cluster.partitions_of_topic(TIERED_TOPIC);
        let mut choices = bucket.keys_in_use(&image).await;
        choices.retain(|(_, key)| !bucket.is_harmed(key) && bucket.store.object(key).is_some());
        if losses == Losses::OfAllTopics {
            choices.retain(|(id, _)| tiered.contains(id));
        } else {
            choices.retain(|(_, key)| !self.may_be_tiered(key));
        }
        let Some((id, key)) = cluster.choose(choices) else {
            return Ok(());
        };
        note!(cluster.env.trace, "store: {key} is lost, and uploads fail");
        self.access.refuses_uploads.store(true, Ordering::Relaxed);
        bucket.harm(&key, None);
        let lost = step("there are no checks", self.wait_for_detection(id, &key)).await??;
        if let Some(lost) = lost.filter(|_| losses == Losses::OfAllTopics) {
            self.try_local_retention(lost).await?;
        }
        note!(cluster.env.trace, "store: uploads work again");
        self.access.refuses_uploads.store(false, Ordering::Relaxed);
        self.wait_for_healing().await
    }

    fn last_check(&self) -> Option<BackupCheck> {
        self.cluster.newest_image()?.backup_check().cloned()
    }

    /// Waits for two checks, because one may have begun already. `None` if they don't need the object.
    async fn wait_for_detection(
        &self,
        id: TopicPartition,
        key: &str,
    ) -> Result<Option<LostObject>, String> {
        let (bucket, mut last, mut checks) = (&self.access.bucket, self.last_check(), 0);
        while checks < 2 {
            sleep(CHECK_INTERVAL).await;
            let Some(check) = self.last_check().filter(|it| Some(it) != last.as_ref()) else {
                continue;
            };
            let mut lost = check.lost_in(id).iter().copied();
            if let Some(lost) = lost.find(|it| keys::log_object(id, it.object) == key) {
                self.count("losses found in time");
                return Ok(Some(lost));
            }
            (last, checks) = (Some(check), checks + 1);
        }
        self.check_bucket().await?;
        let whole = last.filter(BackupCheck::is_whole);
        if let Some(backup) = whole.and_then(|it| bucket.backup(it.backup)) {
            let in_use = bucket.keys_in_use(&backup.image).await;
            if in_use.iter().any(|(_, other)| other == key) {
                let name = backup.header.id;
                return Err(format!("a check finds {name} whole, but {key} is deleted"));
            }
        }
        Ok(None)
    }

    /// Lets all segments of the tiered topic expire, while only the disks have the records of `lost`.
    async fn try_local_retention(&self, lost: LostObject) -> Result<(), String> {
        let (id, nodes) = (lost.partition, self.cluster.serving_nodes());
        let knows = |node: &ServingNode| {
            let image = node.raft.image();
            image
                .lost_objects(id)
                .iter()
                .any(|it| it.object == lost.object)
        };
        let has_records = |node: &ServingNode| {
            let offsets = node.partitions.get(&id)?.offsets();
            Some(offsets.local_start <= lost.start.max(offsets.log_start))
        };
        let disagreement = || {
            let informed = nodes.iter().filter(|node| knows(node)).count();
            let is_partial = (1..nodes.len()).contains(&informed);
            is_partial.then(|| format!("only {informed} nodes learn of {lost:?}"))
        };
        wait_until_resolved(STEP_TIMEOUT, disagreement).await?;
        sleep(HOLD_DELAY).await;
        let mut holders = nodes.clone();
        holders.retain(|node| has_records(node) == Some(true));
        let nothing = vec![("local.retention.bytes", "1".to_owned())];
        self.configure(TIERED_TOPIC, nothing).await;
        sleep(RETENTION_DELAY).await;
        for node in holders.iter().filter(|node| knows(node)) {
            if has_records(node) == Some(false) {
                let machine = node.process.machine;
                return Err(format!(
                    "node {machine} has removed the last copy of {lost:?}"
                ));
            }
            self.count("replicas that keep the records of a lost object");
        }
        Ok(())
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
