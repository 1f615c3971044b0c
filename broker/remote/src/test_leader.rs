//! A node that leads all partitions, and uploads them to a simulated store. Its tests run with Tokio's
//! paused clock.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use chronik_base::io::blocking;
use chronik_base::io::clock::SystemClock;
use chronik_base::io::rng::Rng;
use chronik_base::record::{
    BatchBuilder, Compression, EndTransactionMarker, TransactionResult, TransactionVersion,
};
use chronik_base::timeouts::TimeoutScale;
use chronik_config::Settings;
use chronik_core::log::{AppendOrigin, EndState, LogConfig, TruncationReason, Verification};
use chronik_core::metadata::testing::{InMemoryMetadata, claim_commands, node};
use chronik_core::metadata::{Command, MetadataPlane, RemoteLog, Timeline};
use chronik_core::stream::testing::{NODE, TestNode, broker_epoch};
use chronik_core::stream::{Partition, ReadRequest, ReplicaManager, finish_mirror_resets};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::commit::Committer;
use crate::context::{RemoteContext, remote_log};
use crate::manifest::{self, FullManifest};
use crate::memory::MemoryBudget;
use crate::ownership::OwnershipState;
use crate::recovery::Recovery;
use crate::retention::Retention;
use crate::store::Store;
use crate::store::sim::SimStore;
use crate::upload::{UploadDelay, UploadOptions, Uploader};

pub(crate) const RETENTION_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Objects of about 10 batches of [`records`], of which less than 3 are small.
pub(crate) fn tiny_sizes() -> UploadOptions {
    UploadOptions {
        block_bytes: 2500,
        small_object_bytes: 3000,
        manifest_entries: 4,
        ..UploadOptions::new(10_000, 100_000)
    }
}

/// A batch of 1000 bytes with two records.
pub(crate) fn records(timestamp_ms: i64) -> BatchBuilder {
    BatchBuilder::new(Compression::None)
        .record(timestamp_ms, Some(b"a"), Some(&[1; 460]))
        .record(timestamp_ms, Some(b"b"), Some(&[2; 459]))
}

/// What a test may change before the node starts.
pub(crate) struct LeaderSetup {
    pub options: UploadOptions,
    pub log: LogConfig,
    pub settings: Vec<(&'static str, &'static str)>,
}

impl Default for LeaderSetup {
    fn default() -> Self {
        Self {
            options: tiny_sizes(),
            log: LogConfig {
                retention_ms: None,
                index_interval_bytes: 100,
                ..LogConfig::default()
            },
            settings: Vec::new(),
        }
    }
}

impl LeaderSetup {
    pub(crate) fn tiered() -> Self {
        let mut setup = Self::default();
        setup.log.tiering.is_tiered = true;
        setup
    }

    /// All small uploads are in packs, which have room for those of all partitions.
    pub(crate) fn packed() -> Self {
        let mut setup = Self::default();
        (setup.options.pack_bytes, setup.options.pack_min_uploads) = (1 << 20, 1);
        setup.options.memory_bytes = 1 << 20;
        setup
    }

    pub(crate) fn start(self) -> TestLeader {
        self.start_with(|_, bucket| bucket.store())
    }

    /// `open` returns the handle through which the node uses the bucket.
    pub(crate) fn start_with(self, open: impl FnOnce(&TestNode, &SimStore) -> Store) -> TestLeader {
        let (node, bucket) = (TestNode::running(), SimStore::new(1));
        for command in claim_commands() {
            node.command(command);
        }
        let store = open(&node, &bucket);
        TestLeader::start(node, self, bucket, store)
    }
}

pub(crate) struct TestLeader {
    pub node: TestNode,
    pub bucket: SimStore,
    pub ownership: watch::Sender<OwnershipState>,
    pub uploader: Arc<Uploader>,
    pub recovery: Arc<Recovery>,
    pub settings: Arc<Settings>,
    setup: LeaderSetup,
    _tasks: JoinSet<()>,
}

impl TestLeader {
    fn start(node: TestNode, setup: LeaderSetup, bucket: SimStore, store: Store) -> Self {
        *node.settings.log.lock() = Arc::new(setup.log.clone());
        let settings = [
            ("chronik.remote.url", "file:///bucket"),
            ("log.retention.check.interval.ms", "10000"),
        ];
        let settings = settings.iter().chain(&setup.settings);
        let settings = settings.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let config = chronik_config::load(None, [], settings).expect("the settings are valid");
        let ownership = watch::Sender::new(Ok(Timeline::FIRST));
        let settings = Arc::new(Settings::new(config));
        let context = RemoteContext {
            node: NODE,
            store,
            metadata: node.plane.clone(),
            partitions: node.partitions.clone(),
            settings: settings.clone(),
            clock: Arc::new(SystemClock::start()),
            rng: Rng::seeded(1),
            ownership: ownership.subscribe(),
        };
        let options = setup.options.clone();
        let committer = Arc::new(Committer::new(node.plane.clone(), options.commit_interval));
        let memory = Arc::new(MemoryBudget::new(options.memory_bytes));
        let uploader = Uploader::new(
            context.clone(),
            options.clone(),
            committer.clone(),
            memory.clone(),
        );
        let recovery = Recovery::new(context.clone(), options, committer.clone(), memory);
        let retention = Retention::new(context, committer.clone());
        let (uploader, recovery) = (Arc::new(uploader), Arc::new(recovery));
        let mut tasks = JoinSet::new();
        tasks.spawn(apply_images(node.plane.clone(), node.partitions.clone()));
        tasks.spawn(finish_mirror_resets(
            node.partitions.clone(),
            node.plane.clone(),
        ));
        let parts = (uploader.clone(), recovery.clone());
        tasks.spawn(async move {
            tokio::join!(
                parts.0.run(),
                parts.1.run(),
                retention.run(),
                committer.run()
            );
        });
        Self {
            node,
            bucket,
            ownership,
            uploader,
            recovery,
            settings,
            setup,
            _tasks: tasks,
        }
    }

    /// Starts the node again with empty logs, as after the loss of its disk.
    pub(crate) fn lose_logs(self) -> Self {
        self.restart(Some(TestNode::running()))
    }

    /// Starts the node again after a crash that may have lost records. `other` has the logs that it
    /// finds, unless those are its own.
    pub(crate) fn restart(self, other: Option<TestNode>) -> Self {
        self.register_again(other, true)
    }

    /// Starts the node again with a log that ends here. It stays eligible, as after the loss of its journal.
    pub(crate) fn lose_end(self, partition: &Partition, end: i64) -> Self {
        let log = partition.log();
        log.truncate_to(Offset::new(end), TruncationReason::Recopy)
            .expect("the disk works");
        log.set_end_state(EndState::Unverified);
        self.register_again(None, false)
    }

    fn register_again(self, other: Option<TestNode>, acked_may_be_lost: bool) -> Self {
        let plane = self.node.plane.clone();
        let register = Command::RegisterNode {
            node: node(0),
            acked_may_be_lost,
        };
        drop(plane.propose(register));
        let mut node = other.unwrap_or(self.node);
        let (epoch, logs) = (broker_epoch(&plane), node.dirs.clone());
        node.partitions = ReplicaManager::new(
            NODE,
            epoch,
            logs,
            node.settings.clone(),
            TimeoutScale::default(),
        );
        node.plane = plane;
        let store = self.bucket.store();
        let restarted = Self::start(node, self.setup, self.bucket, store);
        let image = restarted.node.plane.image();
        restarted
            .node
            .partitions
            .apply(&image)
            .expect("the disk works");
        restarted
    }

    pub(crate) fn record(&self, partition: &Partition) -> RemoteLog {
        remote_log(&self.node.plane.image(), partition.id())
    }

    /// The committed manifest, read without faults and without counting the requests.
    pub(crate) async fn manifest(&self, partition: &Partition) -> FullManifest {
        let (store, at) = (
            self.bucket.snapshot().store(),
            self.record(partition).manifest,
        );
        let loaded = manifest::load(&store, partition.id(), at.expect("there was an upload")).await;
        loaded.expect("the manifest is whole")
    }

    /// All batches of the committed remote log.
    pub(crate) async fn uploaded(&self, partition: &Partition) -> Vec<u8> {
        let (store, id, mut bytes) = (self.bucket.snapshot().store(), partition.id(), Vec::new());
        for object in self.manifest(partition).await.objects {
            let index = manifest::load_index(&store, id, &object).await.unwrap();
            bytes.extend(
                manifest::load_blocks(&store, id, object.id, &index.blocks)
                    .await
                    .unwrap(),
            );
        }
        bytes
    }

    /// Asks as a backup does, for at most a minute.
    pub(crate) async fn back_up(&self, partition: &Partition) -> Option<UploadDelay> {
        let epoch = LeaderEpoch::FIRST;
        let mut progress = self.uploader.request(&partition.id(), epoch, None);
        for _ in 0..300 {
            if progress.behind.is_none() {
                break;
            }
            pass(Duration::from_millis(200)).await;
            progress = self
                .uploader
                .request(&partition.id(), epoch, progress.target);
        }
        progress.behind
    }
}

async fn apply_images(metadata: Arc<InMemoryMetadata>, partitions: Arc<ReplicaManager>) {
    let mut images = metadata.subscribe();
    while images.changed().await.is_ok() {
        let image = images.borrow_and_update().clone();
        partitions.apply(&image).expect("the disk works");
    }
}

/// Lets time pass on the paused clock. It moves only while no task has work.
pub(crate) async fn pass(time: Duration) {
    tokio::time::sleep(time).await;
}

/// Appends these batches, and waits until they are committed. The clock stands still meanwhile.
async fn append_as(partition: &Arc<Partition>, batches: Vec<Bytes>, origin: AppendOrigin) {
    let partition = Arc::clone(partition);
    blocking(move || {
        let epoch = partition.led_epoch().expect("this node leads");
        let appends = batches
            .into_iter()
            .map(|it| partition.append_and_wait(it, epoch, origin));
        let appended = Handle::current().block_on(futures::future::try_join_all(appends));
        appended.expect("the batches are valid");
    })
    .await;
}

pub(crate) async fn append(partition: &Arc<Partition>, batch: BatchBuilder, count: usize) {
    append_as(partition, vec![batch.build(); count], AppendOrigin::Client).await;
}

/// Appends `count` batches to each partition, with a timestamp of its own, while no paused time passes.
pub(crate) async fn append_to_all(partitions: &[Arc<Partition>], count: usize) {
    // A blocking task keeps the paused clock still, so no backup becomes due between the appends.
    let (appending, ended) = std::sync::mpsc::channel::<()>();
    let clock_hold = tokio::task::spawn_blocking(move || ended.recv());
    let appends = partitions.iter().zip(1000..);
    futures::future::join_all(appends.map(|(it, time)| append(it, records(time), count))).await;
    drop(appending);
    clock_hold.await.unwrap().unwrap_err();
}

/// Appends a batch of [`records`] in the producer's transaction.
pub(crate) async fn append_in_transaction(partition: &Arc<Partition>, producer: i64) {
    let batch = records(1000).transactional(ProducerId::new(producer), ProducerEpoch::FIRST, -1);
    let origin = AppendOrigin::TransactionalCoordinator(Verification::Disabled);
    append_as(partition, vec![batch.build()], origin).await;
}

pub(crate) async fn end_transaction(
    partition: &Arc<Partition>,
    producer: i64,
    result: TransactionResult,
) {
    let marker = EndTransactionMarker {
        result,
        coordinator_epoch: 0,
    };
    let id = ProducerId::new(producer);
    let batch = BatchBuilder::transaction_marker(1000, id, ProducerEpoch::FIRST, marker).build();
    append_as(
        partition,
        vec![batch],
        AppendOrigin::Marker(TransactionVersion::V1),
    )
    .await;
}

/// What a `read_committed` consumer gets from the local log: batches and aborted transactions.
pub(crate) fn local(partition: &Partition) -> (Vec<u8>, Vec<(ProducerId, Offset)>) {
    let offsets = partition.offsets();
    let (mut from, mut bytes, mut aborted) = (offsets.local_start, Vec::new(), Vec::new());
    while from < offsets.last_stable {
        let request = ReadRequest {
            offsets,
            from: from.get(),
            max_bytes: 1 << 20,
            at_least_one: true,
            read_committed: true,
            may_block: true,
            min_region_bytes: None,
        };
        let read = partition.read(&request).expect("the log is readable");
        bytes.extend(read.data.concat());
        aborted.extend(read.aborted);
        from = read.end.expect("there are batches");
    }
    aborted.sort_unstable();
    aborted.dedup();
    (bytes, aborted)
}
