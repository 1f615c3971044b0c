//! A node's data plane on a simulated disk, for tests.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use chronik_base::ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionEpoch, TopicId};
use chronik_base::io::clock::SystemClock;
use chronik_base::io::disk::sim::{Operation, SimDisk};
use chronik_base::io::disk::{Disk as _, OpenMode};
use chronik_base::record::batch::set_offset_and_epoch;
use chronik_base::record::{BatchBuilder, Compression};
use chronik_base::timeouts::TimeoutScale;
use futures::FutureExt;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::replication::{AppendSubscriber, LeaderOffsets, LedPartition, ReplicatedBatch};
use super::{
    AckWaiter, Acks, AppendReceipt, AppendRequest, DataWaiter, MirrorAppend, Partition,
    PartitionError, ReadRequest, ReplicaManager, TopicSettings,
};
use crate::log::{
    AppendOrigin, LogConfig, LogDirs, LogManager, LogManagerOptions, Offloadable, ReadBatches,
};
use crate::metadata::testing::InMemoryMetadata;
use crate::metadata::{
    Command, ConfigResource, Image, MetadataPlane, MinInsync, NewTopic, PartitionRegistration,
    Proposal, ProposeError,
};
use crate::wal::{Admission, Durability, GroupCommitWal, Stepper, WalOptions};

/// The node under test.
pub const NODE: NodeId = NodeId::new(0);

/// The same settings for every topic, except that a topic may override `min.insync.replicas`.
pub struct FixedSettings {
    pub log: Mutex<Arc<LogConfig>>,
    pub min_insync: AtomicUsize,
}

impl TopicSettings for FixedSettings {
    fn log_config(&self, _image: &Image, _topic: &str) -> Arc<LogConfig> {
        Arc::clone(&self.log.lock())
    }

    fn min_insync_replicas(&self, image: &Image, topic: &str) -> MinInsync {
        let own = image.config(&ConfigResource::Topic(topic.into()), "min.insync.replicas");
        MinInsync::Set(own.map_or_else(
            || self.min_insync.load(Ordering::Relaxed),
            |own| own.parse().expect("a number"),
        ))
    }
}

/// One node with a simulated disk, and the metadata plane of a cluster of one.
pub struct TestNode {
    pub disk: SimDisk,
    pub wal: Arc<GroupCommitWal>,
    pub logs: Arc<LogManager>,
    /// Has only `logs`.
    pub dirs: Arc<LogDirs>,
    pub plane: Arc<InMemoryMetadata>,
    pub settings: Arc<FixedSettings>,
    pub partitions: Arc<ReplicaManager>,
    /// Runs the WAL; `None` if the WAL has its own threads.
    stepper: Option<Mutex<Stepper>>,
}

impl TestNode {
    /// A node that flushes only when the test calls `flush`.
    pub fn stepped() -> Self {
        let disk = SimDisk::new();
        let (wal, stepper) =
            GroupCommitWal::open_stepped(Arc::new(disk.clone()), wal_dir(), wal_options())
                .expect("an empty disk can be opened");
        Self::with(disk, wal, Some(Mutex::new(stepper)))
    }

    /// A node that flushes by itself.
    pub fn running() -> Self {
        let disk = SimDisk::new();
        let wal = GroupCommitWal::open(Arc::new(disk.clone()), wal_dir(), wal_options())
            .expect("an empty disk can be opened");
        Self::with(disk, wal, None)
    }

    fn with(disk: SimDisk, wal: Arc<GroupCommitWal>, stepper: Option<Mutex<Stepper>>) -> Self {
        let logs = open_logs(&disk, &wal);
        let plane = InMemoryMetadata::new();
        let settings = Arc::new(FixedSettings {
            log: Mutex::new(Arc::new(LogConfig::default())),
            min_insync: AtomicUsize::new(1),
        });
        let dirs = only_dir(&logs);
        let partitions = ReplicaManager::new(
            NODE,
            broker_epoch(&plane),
            Arc::clone(&dirs),
            settings.clone(),
            TimeoutScale::default(),
        );
        Self {
            disk,
            wal,
            logs,
            dirs,
            plane,
            settings,
            partitions,
            stepper,
        }
    }

    /// Flushes everything that was appended.
    pub fn flush(&self) {
        let stepper = self
            .stepper
            .as_ref()
            .expect("the node was made by `stepped`");
        stepper
            .lock()
            .run()
            .expect("the simulated disk has not failed");
    }

    /// Proposes a command, and applies the new image.
    pub fn command(&self, command: Command) {
        let outcome = self
            .plane
            .propose(command)
            .now_or_never()
            .expect("the plane applies commands at once");
        let outcome = outcome.expect("the plane is always available");
        assert!(outcome.refused().is_none(), "{outcome:?}");
        self.partitions
            .apply(&self.plane.image())
            .expect("the image can be applied");
    }

    /// Creates a topic with all partitions on this node.
    pub fn create(&self, name: &str, partitions: usize) -> TopicId {
        let id = TopicId::from_uuid(uuid::Uuid::new_v4()).expect("a drawn id is not nil");
        let topic = NewTopic {
            name: name.to_owned(),
            id,
            assignment: vec![vec![NODE]; partitions],
            configs: vec![],
        };
        self.command(Command::CreateTopic(topic));
        id
    }

    /// Makes the next attempt to open the topic's first partition fail with a full disk. Opening it
    /// has to remove a leftover file first, and that fails.
    pub fn no_room_for(&self, topic: &str) {
        const ENOSPC: i32 = 28;
        let folder = PathBuf::from(format!("data/wal/{topic}/0"));
        self.disk.create_dir_all(&folder).expect("there is room");
        self.disk
            .open(&folder.join("left.cleaned"), OpenMode::Create)
            .expect("there is room");
        self.disk.fail(Operation::Remove, "left.cleaned", 1, ENOSPC);
    }

    /// Creates a topic with one partition, and returns the partition.
    pub fn partition(&self, topic: &str) -> Arc<Partition> {
        self.create(topic, 1);
        self.partitions.by_name(topic, 0).expect("it was created")
    }
}

/// Opens the logs on a disk.
pub fn open_logs(disk: &SimDisk, wal: &Arc<GroupCommitWal>) -> Arc<LogManager> {
    let options = LogManagerOptions {
        retention_check_interval_ms: 300_000,
        cleaner_backoff_ms: 15_000,
        cleaner_dedupe_bytes: 1 << 20,
        cleaner_threads: 1,
        recovery_threads: 8,
        read_ahead_bytes: 64 << 20,
        is_internal_topic: crate::metadata::topic_names::is_internal,
        cleaner_io_bytes_per_second: None,
        producer_id_expiration_ms: 86_400_000,
        max_producer_states: u64::MAX,
        producer_eviction_idle_ms: u64::MAX,
    };
    let clock = Arc::new(SystemClock::start());
    LogManager::open(
        Arc::new(disk.clone()),
        PathBuf::from("data"),
        Arc::clone(wal),
        clock,
        options,
        false,
        Arc::default(),
    )
    .expect("the logs can be opened")
}

/// The data directories of a node that has only the one with these logs.
pub fn only_dir(logs: &Arc<LogManager>) -> Arc<LogDirs> {
    let dir =
        crate::log::LogDir::open(uuid::Uuid::nil(), "/data".into(), logs).expect("the disk works");
    LogDirs::new(vec![dir], crate::log::Assignments::default())
}

pub(super) fn wal_dir() -> PathBuf {
    PathBuf::from("data/wal/__commit")
}

pub(super) fn wal_options() -> WalOptions {
    WalOptions {
        journal_file_bytes: 4 << 20,
        journal_files: 4,
        queue_bytes: 8 << 20,
        direct_sync_bytes: 1 << 20,
        writeback_bytes: 0,
        deferred_bytes: 64 << 10,
        reserve_bytes: 0,
        open_files: 100,
        durability: Durability::Fsync,
        inline_commit_time: std::time::Duration::ZERO,
        round_threads: 1,
        was_clean_shutdown: false,
    }
}

/// The broker epoch of this node.
pub fn broker_epoch(plane: &InMemoryMetadata) -> BrokerEpoch {
    plane
        .image()
        .node(NODE)
        .expect("the node is registered")
        .epoch
}

/// A registration that this node leads, with replicas on nodes that need not exist.
pub fn registration(epoch: i32, replicas: &[i32], isr: &[i32]) -> PartitionRegistration {
    let nodes = |ids: &[i32]| ids.iter().map(|&id| NodeId::new(id)).collect();
    PartitionRegistration {
        replicas: nodes(replicas),
        isr: nodes(isr),
        elr: Vec::new(),
        offline: Vec::new(),
        leader: Some(NODE),
        leader_broker_epoch: Some(BrokerEpoch::FIRST),
        leader_epoch: LeaderEpoch::new(epoch),
        partition_epoch: PartitionEpoch::new(epoch),
        last_leader: None,
        lost_leader: None,
        recovery: None,
        mirror: None,
        damaged: Vec::new(),
        unclean_epoch: None,
        reassignment: None,
    }
}

/// The registration with the next partition epoch, in the same leader epoch.
pub fn changed(registration: PartitionRegistration) -> PartitionRegistration {
    PartitionRegistration {
        partition_epoch: registration.partition_epoch.next(),
        ..registration
    }
}

/// A batch with this number of records.
pub fn batch(records: usize) -> Bytes {
    let empty = BatchBuilder::new(Compression::None);
    (0..records)
        .fold(empty, |batch, _| batch.record(1000, None, Some(b"value")))
        .build()
}

/// A batch of records with these values.
pub fn value_batch(values: impl IntoIterator<Item = String>) -> Bytes {
    let empty = BatchBuilder::new(Compression::None);
    values
        .into_iter()
        .fold(empty, |batch, value| {
            batch.record(1000, None, Some(value.as_bytes()))
        })
        .build()
}

/// A batch as a leader has stored it, at this offset and in this epoch.
pub fn stored_batch(batch: &[u8], base: i64, epoch: i32) -> Bytes {
    let mut bytes = batch.to_vec();
    set_offset_and_epoch(&mut bytes, Offset::new(base), LeaderEpoch::new(epoch));
    bytes.into()
}

/// Appends a source's batches at the end of a mirror partition.
pub fn append_mirrored(
    partition: &Partition,
    batches: &[Bytes],
) -> Result<MirrorAppend, PartitionError> {
    let position = partition.mirror_position()?;
    partition.append_mirrored(
        position.leader_epoch,
        position.log_end,
        batches.concat().into(),
        Admission::unbounded(),
    )
}

/// A batch of records with these timestamps, ms.
pub fn timed_batch(times: &[i64]) -> Bytes {
    let empty = BatchBuilder::new(Compression::None);
    times
        .iter()
        .fold(empty, |batch, time| {
            batch.record(*time, None, Some(b"value"))
        })
        .build()
}

/// Appends a client's batch.
pub fn append(
    partition: &Partition,
    records: Bytes,
    acks: Acks,
) -> Result<AppendReceipt, PartitionError> {
    let request = AppendRequest {
        records,
        acks,
        origin: AppendOrigin::Client,
        admission: Admission::unbounded(),
        may_block: true,
    };
    match partition.append(request)? {
        Offloadable::Done(receipt) => Ok(receipt),
        Offloadable::NeedsOffload(_) | Offloadable::Undecided(_) => {
            unreachable!("the append may block, and has no check")
        }
    }
}

/// Reads what is committed from `from` on.
pub fn read(partition: &Partition, from: i64) -> Result<ReadBatches, PartitionError> {
    let request = ReadRequest {
        offsets: partition.offsets(),
        from,
        max_bytes: 1 << 20,
        at_least_one: true,
        read_committed: false,
        may_block: true,
        min_region_bytes: None,
    };
    partition.read(&request)
}

/// A waiter that records its notifications.
#[derive(Default)]
pub struct RecordingWaiter {
    outcomes: Mutex<Vec<(u32, Result<(), PartitionError>)>>,
    changes: AtomicUsize,
}

impl RecordingWaiter {
    /// The settled slots in order, each with "acknowledged" or its error.
    pub fn outcomes(&self) -> Vec<(u32, String)> {
        let text = |outcome: &Result<(), PartitionError>| match outcome {
            Ok(()) => "acknowledged".to_owned(),
            Err(error) => error.to_string(),
        };
        self.outcomes
            .lock()
            .iter()
            .map(|(slot, outcome)| (*slot, text(outcome)))
            .collect()
    }

    /// How often the waiter was notified that there is more to read.
    pub fn changes(&self) -> usize {
        self.changes.load(Ordering::Relaxed)
    }
}

impl AckWaiter for RecordingWaiter {
    fn settled(&self, slot: u32, outcome: Result<(), PartitionError>) {
        self.outcomes.lock().push((slot, outcome));
    }
}

impl DataWaiter for RecordingWaiter {
    fn changed(&self) {
        self.changes.fetch_add(1, Ordering::Relaxed);
    }
}

/// A subscriber that notes the base and end offsets of the records that it is sent.
#[derive(Default)]
pub struct SentRecords(Mutex<Vec<(i64, i64)>>);

impl SentRecords {
    pub fn take(&self) -> Vec<(i64, i64)> {
        std::mem::take(&mut self.0.lock())
    }
}

impl AppendSubscriber for SentRecords {
    fn appended(&self, _led: LedPartition, batch: ReplicatedBatch) {
        assert_eq!(batch.previous, batch.base, "there are no holes");
        self.0.lock().push((batch.base.get(), batch.end.get()));
    }

    fn moved(&self, _led: LedPartition, _offsets: LeaderOffsets) {}
}

/// Makes this node the leader by a registration that the metadata plane does not have.
pub fn lead(partition: &Partition, registration: &PartitionRegistration) {
    lead_with(partition, registration, 1);
}

/// Like `lead`, with another `min.insync.replicas` than 1.
pub fn lead_with(partition: &Partition, registration: &PartitionRegistration, min_insync: usize) {
    partition.register(registration, None, true, MinInsync::Set(min_insync));
}

/// Makes another node the leader by a registration that the metadata plane does not have.
pub fn follow(partition: &Partition, registration: &PartitionRegistration) {
    partition.register(registration, None, false, MinInsync::Set(1));
}

/// A metadata plane of which the first replies are lost.
pub struct LossyPlane {
    plane: Arc<dyn MetadataPlane>,
    /// How many replies will be lost.
    lost: AtomicUsize,
    loss: Loss,
}

#[derive(Debug, Clone, Copy)]
pub enum Loss {
    /// The command is applied, and the proposer gets a timeout.
    Reply,
    /// The command is lost too, and the proposer gets no reply at all.
    CommandAndReply,
}

impl LossyPlane {
    pub fn new(plane: Arc<dyn MetadataPlane>, lost: usize, loss: Loss) -> Self {
        Self {
            plane,
            lost: AtomicUsize::new(lost),
            loss,
        }
    }
}

impl MetadataPlane for LossyPlane {
    fn image(&self) -> Arc<Image> {
        self.plane.image()
    }

    fn subscribe(&self) -> watch::Receiver<Arc<Image>> {
        self.plane.subscribe()
    }

    fn propose(&self, command: Command) -> Proposal<'_> {
        let left = self
            .lost
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| {
                left.checked_sub(1)
            });
        match self.loss {
            _ if left.is_err() => self.plane.propose(command),
            Loss::Reply => {
                drop(self.plane.propose(command));
                Box::pin(std::future::ready(Err(ProposeError::TimedOut)))
            }
            Loss::CommandAndReply => Box::pin(std::future::pending()),
        }
    }

    fn propose_in(&self, _term: u64, command: Command) -> Proposal<'_> {
        self.propose(command)
    }

    fn leader(&self) -> Option<NodeId> {
        self.plane.leader()
    }
}
