//! A cluster of one node that uploads real logs, takes backups, checks them, and deletes what has expired.
//! Time must be paused.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use chronik_base::ids::NodeId;
use chronik_base::io::rng::Rng;
use chronik_core::log::{LogManagerOptions, RemotePolicy};
use chronik_core::metadata::testing::TestMember;
use chronik_core::metadata::{BackupCheck, MetadataPlane as _};
use chronik_core::stream::Partition;
use tokio::task::JoinSet;

use crate::backup::testing::{OPTIONS, TokioClock};
use crate::backup::{
    self, Backup, BackupContext, BackupOptions, Backups, Leaders, UploadAnswer, UploadRequest,
    VerifyDepth,
};
use crate::check::Checks;
use crate::deletion::Deletion;
use crate::ownership::{Ownership, OwnershipOptions, TimelineObject};
use crate::test_leader::{LeaderSetup, TestLeader, local, pass};
use crate::upload::Uploader;

/// A backup each 10 s, and a check each minute, which reads all objects.
pub(crate) const QUICK: BackupOptions = BackupOptions {
    interval: Duration::from_secs(10),
    retention: Duration::from_mins(3),
    deletion_interval: Duration::from_mins(1),
    check_slices: 1,
    timeout: Duration::from_secs(10),
    retry_delay: Duration::from_secs(1),
    ..OPTIONS
};

#[async_trait]
impl Leaders for Uploader {
    async fn upload(
        &self,
        _: NodeId,
        requests: &[UploadRequest],
    ) -> Result<Vec<UploadAnswer>, String> {
        Ok(requests
            .iter()
            .map(|it| UploadAnswer::of(self, it))
            .collect())
    }
}

pub(crate) struct TestCluster {
    pub leader: TestLeader,
    pub backups: Arc<Backups>,
    pub checks: Arc<Checks>,
    _tasks: JoinSet<()>,
}

impl TestCluster {
    pub(crate) async fn start(setup: LeaderSetup, options: BackupOptions) -> Self {
        let mut opened = None;
        let leader = setup.start_with(|node, bucket| {
            let checks = OwnershipOptions::new(options.interval);
            let ownership =
                Ownership::new(bucket.store(), node.plane.clone(), Rng::seeded(1), checks);
            let store = ownership.verified_store();
            opened = Some((ownership, store.clone()));
            store
        });
        let (ownership, store) = opened.expect("the leader has opened it");
        let plane = &leader.node.plane;
        let claim = *plane.image().timeline_claim().expect("it is claimed");
        let object = TimelineObject {
            timeline: claim.timeline,
            id: claim.token,
            claim: claim.token,
            cluster_id: "test".to_owned(),
            restored_from: None,
        };
        assert!(object.create(&leader.bucket.store()).await.is_ok());
        let backups = Backups::new(BackupContext {
            store,
            metadata: TestMember::for_nodes(plane, [NodeId::FIRST].into_iter()).remove(0),
            ownership: ownership.clone(),
            leaders: leader.uploader.clone(),
            clock: Arc::new(TokioClock::start()),
            settings: leader.settings.clone(),
            options,
        });
        let (checks, deletion) = (Checks::new(backups.clone()), Deletion::new(backups.clone()));
        let (mut tasks, parts) = (JoinSet::new(), (backups.clone(), checks.clone()));
        tasks.spawn(async move {
            tokio::join!(
                ownership.run(),
                parts.0.run(),
                parts.1.run(),
                deletion.run()
            );
        });
        Self {
            leader,
            backups,
            checks,
            _tasks: tasks,
        }
    }

    /// Takes a backup, which must be complete.
    pub(crate) async fn back_up(&self) -> Backup {
        let new = self.backups.now(None).await.expect("a backup");
        assert_eq!(new.backup.behind, []);
        new.backup.clone()
    }

    /// Takes a backup, which must have all records of the partitions.
    pub(crate) async fn assert_backs_up(&self, partitions: &[Arc<Partition>]) {
        let backup = self.back_up().await;
        assert_eq!(self.problems(&backup).await, [""; 0]);
        for partition in partitions {
            assert_eq!(self.leader.uploaded(partition).await, local(partition).0);
        }
    }

    /// The result of the next check that ends.
    pub(crate) async fn next_check(&self) -> BackupCheck {
        let check = || self.leader.node.plane.image().backup_check().cloned();
        let (before, options) = (check(), &self.backups.context().options);
        for _ in 0..10 * (options.deletion_interval + options.interval * 2).as_secs() {
            if check() != before {
                return check().expect("it is recorded");
            }
            pass(Duration::from_millis(100)).await;
        }
        panic!("there is no check: {:?}", self.checks.last_error());
    }

    /// The keys of a backup that are missing or damaged.
    pub(crate) async fn problems(&self, backup: &Backup) -> Vec<String> {
        let store = self.leader.bucket.snapshot().store();
        let verified = backup::verify(&store, backup, VerifyDepth::Everything, |_| {}).await;
        let problems = verified.expect("the store answers").problems;
        problems.into_iter().map(|it| it.key).collect()
    }

    /// Flips a bit of an object.
    pub(crate) fn damage(&self, key: &str, position: usize) {
        let mut bytes = self.leader.bucket.object(key).expect("it exists").to_vec();
        bytes[position] ^= 1;
        self.leader.bucket.insert(key, bytes.into());
    }

    /// Lets local retention run, and returns the local start afterwards.
    pub(crate) fn offload(&self, partition: &Partition) -> i64 {
        self.leader.node.partitions.set_remote_policy(RemotePolicy {
            may_remove: true,
            ..RemotePolicy::default()
        });
        let logs = &self.leader.node.logs;
        let settings = &self.leader.settings;
        logs.set_options(LogManagerOptions {
            retention_check_interval_ms: 0,
            ..settings.log_manager_options(&self.leader.node.plane.image())
        });
        logs.maintain().expect("the disk works");
        partition.offsets().local_start.get()
    }
}
