//! Some runs end with further restores, from the backups of the restored cluster. These rules must hold:
//! - A restore does not take the prefix of a cluster that runs (rule 21).
//! - A copy into another prefix is whole despite faults, and only reads its source (rule 21).
//! - A topic comes back with the records of the backup, although the original is deleted and the backup
//!   expires meanwhile (rule 23).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{NodeId, TopicId, TopicPartition};
use chronik_config::{BackupChoice, ConfigLayers, RestoreConfig, RestoreMode};
use chronik_core::metadata::{BackupId, Command, NewTopic, RemoteLog};
use chronik_remote::backup::{self, VerifyDepth};
use chronik_remote::manifest::{self, ObjectError};
use chronik_remote::restore::{BackedUpTopic, RestoreError, RestoreRequest, first_image};
use chronik_remote::store::Store;
use chronik_remote::store::sim::{Faults, SimStore};

use super::{STEP_TIMEOUT, Workload, step};
use crate::batches::{Batch, parse_batches, read_batches};
use crate::scenario::Scenario;
use crate::tests::assert_pinned_seeds_do;
use crate::wait_until_resolved;

const FAULT_PERIOD_MS: u64 = 2_500;

/// The offset, the key and the value of each record.
type Content = Vec<(i64, Bytes, Bytes)>;

/// The store of these seeds loses no objects.
pub(super) fn are_due(seed: u64) -> bool {
    seed % 6 == 3
}

/// A restore without further settings.
fn request(source: Option<Store>) -> RestoreRequest {
    RestoreRequest {
        config: RestoreConfig {
            backup: BackupChoice::Latest,
            mode: RestoreMode::TakeOverIfUnused,
        },
        cluster_id: "drill".to_owned(),
        initial_voters: vec![NodeId::FIRST],
        source,
        layers: ConfigLayers::default(),
        backup_interval: Duration::ZERO,
        now_ms: i64::MAX,
    }
}

impl Workload {
    /// The cluster must be at rest, with a complete backup.
    pub(super) async fn run_drills(self: &Arc<Self>) -> Result<(), String> {
        self.check_refusal().await?;
        self.check_copy().await?;
        self.check_topic_restore().await
    }

    async fn check_refusal(&self) -> Result<(), String> {
        let store = self.access.bucket.store.store();
        let result = first_image(&store, &request(None), &self.cluster.rng).await;
        let error = result.err();
        if !matches!(error, Some(RestoreError::InUse { .. })) {
            return Err(format!(
                "a restore does not notice the running cluster: {error:?}"
            ));
        }
        self.count("takeovers refused");
        Ok(())
    }

    async fn check_copy(&self) -> Result<(), String> {
        let (source, rng) = (self.access.bucket.store.snapshot(), &self.cluster.rng);
        let target = SimStore::new(rng.u64());
        target.set_faults(Faults {
            error_rate: 0.05,
            lost_reply_rate: 0.05,
            ..Faults::default()
        });
        let image = first_image(&target.store(), &request(Some(source.store())), rng).await;
        image.map_err(|why| format!("the copy fails: {why}"))?;
        let store = target.snapshot().store();
        let backup = backup::read(&store, latest(&store).await?).await;
        let backup = backup.map_err(|why| why.to_string())?;
        let verified = backup::verify(&store, &backup, VerifyDepth::Everything, |_| ()).await;
        if let Some(problem) = verified.map_err(|why| why.to_string())?.problems.first() {
            return Err(format!("the copy is not whole: {}", problem.reason));
        }
        if let Some(change) = source.changes().first() {
            return Err(format!("the copy changes its source: {change:?}"));
        }
        self.count("backups copied");
        Ok(())
    }

    async fn check_topic_restore(self: &Arc<Self>) -> Result<(), String> {
        let (cluster, bucket) = (&self.cluster, &self.access.bucket.store);
        let (_, original) = self.random_partition().ok_or("there is no topic")?;
        let image = cluster.newest_image().ok_or("no node serves")?;
        let before = bucket.snapshot().store();
        let id = latest(&before).await?;
        let found = BackedUpTopic::find(&before, &image, &original.name, Some(id)).await;
        let found = found.map_err(|why| why.to_string())?;
        let topic = step("a topic is not restored", self.begin_restore(&found)).await?;
        if latest(&bucket.snapshot().store()).await? != id {
            // Backups live so briefly here that this one may have expired before the command.
            return Ok(());
        }
        bucket.set_faults(Faults {
            max_delay: Duration::from_millis(500),
            ..Faults::default()
        });
        step(
            "a topic is not deleted",
            cluster.delete_topic(&original.name),
        )
        .await?;
        self.cause_faults(FAULT_PERIOD_MS).await;
        self.recover().await?;

        for (origin, log) in found.logs() {
            let expected = uploaded(&before, origin, &log).await;
            let expected = expected.map_err(|why| why.to_string())?;
            let id = TopicPartition { topic, ..origin };
            wait_until_resolved(STEP_TIMEOUT, || match self.content_at_leader(id, &log) {
                Ok(actual) if actual == expected => None,
                Ok(actual) => Some(format!("{id:?} has {actual:?}, not {expected:?}")),
                Err(problem) => Some(format!("the restored {id:?} can't be read: {problem}")),
            })
            .await?;
            self.count("partitions of topics restored");
        }
        self.check_bucket().await
    }

    /// Returns the id of the new topic, which keeps all its records on the disks.
    async fn begin_restore(&self, found: &BackedUpTopic) -> TopicId {
        let cluster = &self.cluster;
        let id = TopicId::from_uuid(cluster.rng.uuid()).expect("a random id is not zero");
        let partitions = found.topic.partitions.iter();
        let command = Command::Restore(found.command(NewTopic {
            name: "again".to_owned(),
            id,
            assignment: partitions.map(|_| cluster.random_nodes(3)).collect(),
            configs: vec![("retention.ms".to_owned(), "-1".to_owned())],
        }));
        loop {
            cluster.propose(command.clone()).await;
            let image = cluster.newest_image();
            if image.is_some_and(|it| it.topic_by_id(id).is_some()) {
                return id;
            }
            self.pause(200).await;
        }
    }

    fn content_at_leader(&self, id: TopicPartition, log: &RemoteLog) -> Result<Content, String> {
        let node = self.cluster.find_leader(id).ok_or("it has no leader")?;
        let replica = node.partitions.get(&id);
        let replica = replica.filter(|it| it.led_epoch().is_some());
        let replica = replica.ok_or("it is not loaded")?;
        let batches = read_batches(&replica, log.log_start, log.end);
        Ok(content(batches.map_err(|why| why.to_string())?, log))
    }
}

pub(super) async fn latest(store: &Store) -> Result<BackupId, String> {
    let mut kept = backup::kept(store).await.map_err(|why| why.to_string())?;
    kept.pop().ok_or_else(|| "there is no backup".to_owned())
}

async fn uploaded(
    store: &Store,
    id: TopicPartition,
    log: &RemoteLog,
) -> Result<Content, ObjectError> {
    let mut batches = Vec::new();
    if let Some(at) = log.manifest {
        for entry in manifest::load(store, id, at).await?.objects {
            let object = manifest::load_object(store, id, &entry).await?;
            batches.extend(parse_batches(&object.data));
        }
    }
    Ok(content(batches, log))
}

fn content(batches: Vec<Batch>, log: &RemoteLog) -> Content {
    let offsets = log.log_start.get()..log.end.get();
    let records = batches.into_iter().flat_map(|batch| batch.records);
    let records = records.filter(|it| offsets.contains(&it.offset));
    records.map(|it| (it.offset, it.key, it.value)).collect()
}

#[test]
fn drills_and_restores_of_topics_find_no_bug() {
    let work = [
        "takeovers refused",
        "backups copied",
        "partitions of topics restored",
    ];
    assert_pinned_seeds_do(&work, Scenario::with_store, &[], &[3, 9]);
}
