//! A controller with a simulated store, for the tests of backups and deletion. Its leaders have logs
//! of equal batches, and write real objects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId, TopicPartition};
use chronik_base::io::clock::Clock;
use chronik_base::io::rng::Rng;
use chronik_base::record::batch::set_offset_and_epoch;
use chronik_base::record::{BatchBuilder, Compression};
use chronik_config::{RestoreMode, Settings};
use chronik_core::metadata::testing::{InMemoryMetadata, TestMember, ids, node};
use chronik_core::metadata::{
    Command, Image, MetadataPlane as _, NewTopic, ObjectId, Outcome, RemoteChange, RemoteCommit,
    RemoteLog, State, Timeline, TopicPlacement,
};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::{
    BackupContext, BackupOptions, Backups, Leaders, NewBackup, UploadAnswer, UploadRequest,
    UploadState,
};
use crate::format::{ObjectBuilder, TransactionTracker};
use crate::keys;
use crate::manifest::{self, Manifest};
use crate::ownership::{Ownership, OwnershipOptions};
use crate::restore::{RestoreRequest, first_image};
use crate::store::sim::SimStore;
use crate::store::{Store, StoreOptions};

pub(crate) const OPTIONS: BackupOptions = BackupOptions {
    is_enabled: true,
    interval: Duration::from_mins(5),
    retention: Duration::from_hours(3),
    deletion_interval: Duration::from_hours(1),
    check_bytes: 4 << 30,
    check_slices: 24,
    timeout: Duration::from_mins(5),
    offline_timeout: Duration::from_secs(20),
    poll_interval: Duration::from_millis(200),
    retry_delay: Duration::from_secs(30),
};

pub(crate) struct TokioClock(Instant);

impl TokioClock {
    pub(crate) fn start() -> Self {
        Self(Instant::now())
    }
}

impl Clock for TokioClock {
    fn wall_ms(&self) -> i64 {
        self.0.elapsed().as_millis() as i64
    }

    fn monotonic(&self) -> Duration {
        self.0.elapsed()
    }
}

type Hook = Box<dyn FnMut(&TestLeaders, TopicPartition) + Send>;

pub(crate) struct TestLeaders {
    pub(crate) plane: Arc<InMemoryMetadata>,
    sim: SimStore,
    logs: Mutex<BTreeMap<TopicPartition, TestLog>>,
    /// Runs whenever a leader has answered for a partition.
    pub(crate) after_answer: Mutex<Option<Hook>>,
}

struct TestLog {
    log_start: Offset,
    high_watermark: Offset,
    /// The first offset of an open transaction.
    last_stable: Option<Offset>,
    manifest: Manifest,
    next_sequence: u64,
}

impl TestLeaders {
    fn with_log<T>(&self, id: TopicPartition, change: impl FnOnce(&mut TestLog) -> T) -> T {
        change(self.logs.lock().entry(id).or_insert_with(|| TestLog {
            log_start: Offset::FIRST,
            high_watermark: Offset::FIRST,
            last_stable: None,
            manifest: Manifest::empty(id, Offset::FIRST, 0),
            next_sequence: 0,
        }))
    }

    pub(crate) fn append(&self, id: TopicPartition, records: u64) {
        self.with_log(id, |log| {
            log.high_watermark = log.high_watermark.plus(records);
        });
    }

    pub(crate) fn set_last_stable(&self, id: TopicPartition, offset: Option<i64>) {
        self.with_log(id, |log| log.last_stable = offset.map(Offset::new));
    }

    pub(crate) fn set_log_start(&self, id: TopicPartition, offset: i64) {
        self.with_log(id, |log| log.log_start = Offset::new(offset));
    }

    /// Lets the next upload continue this manifest. Returns the one that it would have continued.
    pub(crate) fn replace_manifest(&self, id: TopicPartition, manifest: Manifest) -> Manifest {
        self.with_log(id, |log| std::mem::replace(&mut log.manifest, manifest))
    }

    /// Applies a command that must not be refused.
    pub(crate) fn apply(&self, command: Command) {
        let outcome = futures::FutureExt::now_or_never(self.plane.propose(command));
        let outcome = outcome.expect("applied at once").expect("committed");
        let is_refused =
            matches!(&outcome, Outcome::Partitions(it) if it.iter().any(Result::is_err));
        assert!(outcome.refused().is_none() && !is_refused, "{outcome:?}");
    }

    /// Creates a topic with one partition on these nodes.
    pub(crate) fn create(&self, name: &str, replicas: &[i32]) -> TopicPartition {
        let number = u128::from(self.plane.image().index());
        let topic = TopicId::from_uuid(uuid::Uuid::from_u128(number)).expect("not nil");
        self.apply(Command::CreateTopic(NewTopic {
            name: name.to_owned(),
            id: topic,
            assignment: vec![ids(replicas)],
            configs: Vec::new(),
        }));
        TopicPartition {
            topic,
            partition: PartitionIndex::FIRST,
        }
    }

    pub(crate) fn fence(&self, id: i32) {
        let node = NodeId::new(id);
        let epoch = self.plane.image().node(node).expect("registered").epoch;
        self.apply(Command::FenceNode { node, epoch });
    }

    /// Leaves the object of a failed upload in the store, and returns its key.
    pub(crate) fn fail_upload(&self, id: TopicPartition) -> String {
        let key = keys::log_object(id, self.with_log(id, |log| self.next_id(id, log)));
        self.sim.insert(&key, Bytes::from_static(b"orphan"));
        key
    }

    fn next_id(&self, id: TopicPartition, log: &mut TestLog) -> ObjectId {
        log.next_sequence += 1;
        let image = self.plane.image();
        ObjectId {
            timeline: Timeline::FIRST,
            leader_epoch: image.partition(&id).expect("it exists").leader_epoch,
            sequence: log.next_sequence,
            slot: None,
        }
    }

    /// Uploads all stable records as one object. A manifest lists four objects at most.
    pub(crate) fn upload(&self, id: TopicPartition) {
        self.with_log(id, |log| {
            let (start, end) = (
                log.manifest.end,
                log.last_stable.unwrap_or(log.high_watermark),
            );
            if end <= start {
                return;
            }
            let mut tracker = TransactionTracker::new(Vec::new());
            let mut builder = ObjectBuilder::new(id, start, log.log_start, 200, &mut tracker);
            let batches: Vec<Bytes> = (start.get()..end.get()).map(batch).collect();
            builder.add(&batches, &[]).expect("they are valid");
            let put = |object, parts: Vec<Bytes>| {
                self.sim
                    .insert(&keys::log_object(id, object), parts.concat().into());
            };
            let mut manifest = log.manifest.clone();
            manifest.expire(log.log_start, &[]);
            if let Some(objects) = manifest.next_page(4) {
                let page_id = self.next_id(id, log);
                let (parts, page) = manifest::page_object(page_id, id, objects);
                put(page_id, parts);
                manifest.add_page(page);
            }
            let object = self.next_id(id, log);
            let (parts, (manifest, at)) =
                manifest::last_object(object, builder.finish().as_ref(), manifest, 0);
            put(object, parts);
            let previous = self
                .plane
                .image()
                .remote_log(&id)
                .and_then(RemoteLog::manifest_object);
            let remote = RemoteLog {
                log_start: log.log_start,
                end,
                last_epoch: Some(LeaderEpoch::FIRST),
                bytes: manifest.bytes(),
                manifest: Some(at),
            };
            log.manifest = manifest;
            self.apply(Command::CommitRemoteLogs(vec![RemoteCommit {
                partition: id,
                leader_epoch: object.leader_epoch,
                change: RemoteChange::Upload {
                    previous,
                    log: remote,
                },
            }]));
        });
    }

    fn answer(&self, request: &UploadRequest) -> UploadAnswer {
        let id = request.partition;
        self.upload(id);
        let answer = self.with_log(id, |log| {
            let target = request.target.unwrap_or(log.high_watermark);
            UploadAnswer {
                target: Some(target),
                state: if log.manifest.end >= target {
                    UploadState::Done
                } else {
                    UploadState::Pending("a transaction is open".to_owned())
                },
            }
        });
        if let Some(hook) = &mut *self.after_answer.lock() {
            hook(self, id);
        }
        answer
    }
}

fn batch(offset: i64) -> Bytes {
    let builder = BatchBuilder::new(Compression::None).record(offset, None, Some(b"a value"));
    let mut batch = builder.build_vec();
    set_offset_and_epoch(&mut batch, Offset::new(offset), LeaderEpoch::FIRST);
    batch.into()
}

#[async_trait]
impl Leaders for TestLeaders {
    async fn upload(
        &self,
        _: NodeId,
        requests: &[UploadRequest],
    ) -> Result<Vec<UploadAnswer>, String> {
        Ok(requests.iter().map(|it| self.answer(it)).collect())
    }
}

/// Node 0 of a cluster of three, which is the controller. Time must be paused.
pub(crate) struct TestController {
    pub(crate) sim: SimStore,
    pub(crate) store: Store,
    pub(crate) leaders: Arc<TestLeaders>,
    pub(crate) backups: Arc<Backups>,
    pub(crate) tasks: JoinSet<()>,
}

impl TestController {
    /// Returns when the first backup is taken. A listing has pages of three keys.
    pub(crate) async fn start(options: BackupOptions) -> Self {
        let (sim, plane) = (SimStore::new(1), InMemoryMetadata::new());
        Self::start_on(sim, plane, BTreeMap::new(), options).await
    }

    /// Stops this cluster, and starts one from its last backup. Its leaders have the same logs.
    pub(crate) async fn restore(self) -> Self {
        drop(self.tasks);
        let request = RestoreRequest::of_latest(RestoreMode::TakeOver);
        let image = first_image(&self.store, &request, &Rng::seeded(2)).await;
        let plane = InMemoryMetadata::with_state(State::new(image.expect("it is whole")));
        let logs = std::mem::take(&mut *self.leaders.logs.lock());
        Self::start_on(
            self.sim,
            plane,
            logs,
            self.backups.context().options.clone(),
        )
        .await
    }

    async fn start_on(
        sim: SimStore,
        plane: Arc<InMemoryMetadata>,
        logs: BTreeMap<TopicPartition, TestLog>,
        options: BackupOptions,
    ) -> Self {
        let store = sim.store_with(StoreOptions {
            page_size: 3,
            ..StoreOptions::default()
        });
        let restored = logs.keys().map(|id| TopicPlacement {
            topic: id.topic,
            assignment: vec![ids(&[1, 2])],
        });
        let placement = Command::PlaceRestoredTopics(restored.collect());
        let leaders = Arc::new(TestLeaders {
            plane: plane.clone(),
            sim: sim.clone(),
            logs: Mutex::new(logs),
            after_answer: Mutex::default(),
        });
        for id in [1, 2] {
            leaders.apply(Command::RegisterNode {
                node: node(id),
                acked_may_be_lost: false,
            });
        }
        leaders.apply(placement);
        let metadata = TestMember::for_nodes(&plane, [NodeId::FIRST].into_iter()).remove(0);
        let checks = OwnershipOptions::new(options.interval);
        let ownership = Ownership::new(store.clone(), plane, Rng::seeded(1), checks);
        let backups = Backups::new(BackupContext {
            store: ownership.verified_store(),
            metadata,
            ownership: ownership.clone(),
            leaders: leaders.clone(),
            clock: Arc::new(TokioClock::start()),
            settings: Arc::new(Settings::new(
                chronik_config::load(None, [], []).expect("valid"),
            )),
            options,
        });
        let mut tasks = JoinSet::new();
        tasks.spawn(async move { ownership.run().await });
        let running = backups.clone();
        tasks.spawn(async move { running.run().await });
        let mut taken = backups.subscribe();
        taken.wait_for(Option::is_some).await.expect("it runs");
        Self {
            sim,
            store,
            leaders,
            backups,
            tasks,
        }
    }

    pub(crate) async fn back_up(&self) -> Arc<NewBackup> {
        self.backups.now(None).await.expect("a backup")
    }

    /// The keys in `logs/` that an image needs.
    pub(crate) async fn named_keys(&self, image: &Image) -> BTreeSet<String> {
        let (mut named, store) = (BTreeSet::new(), self.sim.snapshot().store());
        for (id, log) in image.remote_logs() {
            let manifest = manifest::load(&store, id, log.manifest.expect("uploaded")).await;
            let objects = manifest.expect("it is whole").named();
            named.extend(objects.into_iter().map(|it| keys::log_object(id, it)));
        }
        named
    }

    /// Flips a bit of an object.
    pub(crate) fn damage(&self, key: &str, position: usize) {
        let mut bytes = self.sim.object(key).expect("it exists").to_vec();
        bytes[position] ^= 1;
        self.sim.insert(key, bytes.into());
    }
}
