//! Replicas of one partition on simulated disks, each with its repair task. There are no links: a test
//! writes the same batches to their logs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{NodeId, Offset, TopicPartition};
use chronik_base::io::clock::Clock;
use chronik_base::io::disk::sim::{Damage, SimDisk};
use chronik_base::record::batch::{BatchHeader, HEADER_BYTES};
use chronik_base::record::records::Records;
use chronik_base::timeouts::TimeoutScale;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use crate::log::{
    FetchIsolation, Log, LogConfig, LogManager, LogManagerOptions, LogPiece, LogReadRequest,
    RangeDigest, ReadError, Scrubber,
};
use crate::metadata::testing::{Cluster as Metadata, InMemoryMetadata, claim_commands, node};
use crate::metadata::{
    AlterPartition, ClusterVersion, Command, ManifestLocation, MetadataPlane as _, ObjectId,
    Outcome, PartitionRegistration, RemoteChange, RemoteCommit, RemoteLog, Timeline,
};
use crate::stream::testing::{FixedSettings, only_dir, stored_batch, wal_dir, wal_options};
use crate::stream::{Partition, ReplicaManager, ReplicaPeers, ReplicaSummary, repair_replicas};
use crate::wal::{Admission, GroupCommitWal, WalError, WalOptions, WalRunMode};

pub(super) const FOLDER: &str = "data/wal/t/0";

/// Each look at it moves it by a millisecond, so that tombstones expire.
struct TickingClock(AtomicI64);

impl Clock for TickingClock {
    fn wall_ms(&self) -> i64 {
        self.0.fetch_add(1, Ordering::Relaxed)
    }

    fn monotonic(&self) -> Duration {
        Duration::from_millis(self.wall_ms() as u64)
    }
}

#[derive(Default)]
struct Network {
    nodes: Mutex<BTreeMap<NodeId, Arc<ReplicaManager>>>,
    copied_bytes: AtomicU64,
    /// The log that has the batches of the object store.
    store: Mutex<Option<Arc<Log>>>,
    /// How many more reads the object store answers. `None` if it answers all.
    store_reads_left: Mutex<Option<u64>>,
}

impl ReplicaPeers for Network {
    fn describe(
        &self,
        node: NodeId,
        partitions: Vec<TopicPartition>,
    ) -> BoxFuture<'_, Result<Vec<Option<ReplicaSummary>>, String>> {
        let node = self.nodes.lock().get(&node).cloned().ok_or("it is down");
        Box::pin(async move {
            let node = node?;
            Ok(partitions.iter().map(|id| node.describe(id)).collect())
        })
    }

    fn read_piece(
        &self,
        node: NodeId,
        partition: TopicPartition,
        from: Offset,
    ) -> BoxFuture<'_, Result<LogPiece, String>> {
        let node = self.nodes.lock().get(&node).cloned().ok_or("it is down");
        Box::pin(async move {
            let piece = node?.read_piece(&partition, from).await;
            let piece = piece.map_err(|error| error.to_string())?;
            (self.copied_bytes).fetch_add(piece.batches.len() as u64, Ordering::Relaxed);
            Ok(piece)
        })
    }

    fn digest(
        &self,
        node: NodeId,
        partition: TopicPartition,
        offsets: std::ops::Range<Offset>,
    ) -> BoxFuture<'_, Result<Option<RangeDigest>, String>> {
        let node = self.nodes.lock().get(&node).cloned().ok_or("it is down");
        Box::pin(async move {
            let digest = node?.digest(&partition, offsets).await;
            digest.map_err(|error| error.to_string())
        })
    }

    fn has_store(&self) -> bool {
        self.store.lock().is_some()
    }

    fn read_uploaded(
        &self,
        _: TopicPartition,
        _: ManifestLocation,
        offsets: std::ops::Range<Offset>,
    ) -> BoxFuture<'_, Result<LogPiece, String>> {
        if let Some(left) = &mut *self.store_reads_left.lock() {
            let Some(rest) = left.checked_sub(1) else {
                return Box::pin(std::future::ready(Err("it is down".to_owned())));
            };
            *left = rest;
        }
        let store = self.store.lock().clone().expect("there is a store");
        let piece = store.read_piece(offsets.start, 250);
        Box::pin(std::future::ready(piece.map_err(|it| it.to_string())))
    }
}

struct Running {
    logs: Arc<LogManager>,
    manager: Arc<ReplicaManager>,
    repairs: JoinHandle<()>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stop {
    Clean,
    Crash,
}

pub(super) struct Cluster {
    plane: Arc<InMemoryMetadata>,
    pub(super) id: TopicPartition,
    pub(super) disks: Vec<SimDisk>,
    running: Vec<Option<Running>>,
    was_clean: Vec<bool>,
    network: Arc<Network>,
    config: Arc<LogConfig>,
    clock: Arc<TickingClock>,
}

/// The repair tasks would keep the logs and their threads until the test ends.
impl Drop for Cluster {
    fn drop(&mut self) {
        for running in self.running.iter().flatten() {
            running.repairs.abort();
        }
    }
}

impl Cluster {
    pub(super) async fn start(nodes: usize, config: LogConfig) -> Self {
        Self::start_at(ClusterVersion::NEWEST, nodes, config).await
    }

    pub(super) async fn start_at(version: ClusterVersion, nodes: usize, config: LogConfig) -> Self {
        let mut metadata = Metadata::at(version, nodes as i32);
        let replicas: Vec<i32> = (0..nodes as i32).collect();
        metadata.create("t", 1, &[&replicas], 1);
        let mut cluster = Self {
            id: metadata.first_partition_of("t"),
            plane: InMemoryMetadata::with_state(metadata.0),
            disks: (0..nodes).map(|_| SimDisk::new()).collect(),
            running: (0..nodes).map(|_| None).collect(),
            was_clean: vec![false; nodes],
            network: Arc::default(),
            config: Arc::new(config),
            clock: Arc::new(TickingClock(AtomicI64::new(2000))),
        };
        for at in 0..nodes {
            cluster.restart(at);
        }
        cluster.until("a leader", |it| it.serving().is_some()).await;
        cluster
    }

    pub(super) fn command(&self, command: Command) -> Outcome {
        let outcome = self.plane.propose(command).now_or_never();
        outcome.expect("at once").expect("always available")
    }

    pub(super) fn restart(&mut self, at: usize) {
        let disk = Arc::new(self.disks[at].clone());
        let wal_options = WalOptions {
            journal_file_bytes: 1 << 18,
            ..wal_options()
        };
        // The WAL's threads outlive a simulated crash, and may be preparing a journal file then.
        let its_disk = disk.clone();
        let on_fatal = Box::new(move |error: &WalError| {
            if !its_disk.has_crashed() {
                // A panic of that thread would not fail the test.
                eprintln!("fatal: {error}");
                std::process::abort();
            }
        });
        let mode = WalRunMode::Threads;
        let wal = GroupCommitWal::open_with(disk.clone(), wal_dir(), wal_options, mode, on_fatal)
            .expect("opened");
        let options = LogManagerOptions {
            retention_check_interval_ms: 0,
            cleaner_backoff_ms: 0,
            cleaner_dedupe_bytes: 1 << 16,
            cleaner_threads: 1,
            recovery_threads: 1,
            read_ahead_bytes: 0,
            is_internal_topic: |_| false,
            cleaner_io_bytes_per_second: None,
            producer_id_expiration_ms: 86_400_000,
            max_producer_states: u64::MAX,
            producer_eviction_idle_ms: u64::MAX,
        };
        let (clock, clean) = (self.clock.clone(), self.was_clean[at]);
        let logs = LogManager::open(
            disk,
            "data".into(),
            wal,
            clock,
            options,
            clean,
            Arc::default(),
        );
        let logs = logs.expect("a node starts whatever the damage");
        let Outcome::Registered(epoch) = self.command(Command::RegisterNode {
            node: node(at as i32),
            acked_may_be_lost: false,
        }) else {
            panic!("the node is not registered");
        };
        let settings = Arc::new(FixedSettings {
            log: Mutex::new(Arc::clone(&self.config)),
            min_insync: AtomicUsize::new(1),
        });
        let id = NodeId::new(at as i32);
        let manager = ReplicaManager::new(
            id,
            epoch,
            only_dir(&logs),
            settings,
            TimeoutScale::default(),
        );
        manager.expect_repairs();
        manager.apply(&self.plane.image()).expect("applied");
        self.network.nodes.lock().insert(id, manager.clone());
        let repairs = repair_replicas(manager.clone(), self.plane.clone(), self.network.clone());
        self.running[at] = Some(Running {
            logs,
            manager,
            repairs: tokio::spawn(repairs),
        });
    }

    /// The metadata does not notice it.
    pub(super) fn stop(&mut self, at: usize, stop: Stop) {
        let running = self.running[at].take().expect("it runs");
        self.network.nodes.lock().remove(&NodeId::new(at as i32));
        running.repairs.abort();
        if stop == Stop::Clean {
            running.logs.close().expect("closed");
            running.logs.wal().shutdown().expect("shut down");
        }
        self.was_clean[at] = stop == Stop::Clean;
        self.disks[at] = self.disks[at].kill();
    }

    pub(super) fn logs(&self, at: usize) -> &Arc<LogManager> {
        &self.running[at].as_ref().expect("it runs").logs
    }

    pub(super) fn replica(&self, at: usize) -> Arc<Partition> {
        let running = self.running[at].as_ref().expect("it runs");
        running.manager.get(&self.id).expect("it is open")
    }

    pub(super) fn log(&self, at: usize) -> Arc<Log> {
        Arc::clone(self.replica(at).log())
    }

    pub(super) fn registration(&self) -> PartitionRegistration {
        PartitionRegistration::clone(self.plane.image().partition(&self.id).expect("it exists"))
    }

    pub(super) fn plane_image(&self) -> Arc<crate::metadata::Image> {
        self.plane.image()
    }

    /// Adds all replicas to the ISR, as their leader would.
    pub(super) fn rejoin_isr(&self) {
        let (image, registration) = (self.plane.image(), self.registration());
        let epoch = |id: NodeId| image.node(id).expect("registered").epoch;
        let leader = registration.leader.expect("there is one");
        let outcome = self.command(Command::AlterPartition(AlterPartition {
            partition: self.id,
            leader,
            leader_broker_epoch: epoch(leader),
            leader_epoch: registration.leader_epoch,
            partition_epoch: registration.partition_epoch,
            isr: registration
                .replicas
                .iter()
                .map(|it| (*it, epoch(*it)))
                .collect(),
            ends_leader_epoch: false,
        }));
        assert_eq!(outcome, Outcome::Done);
    }

    /// The node that acts as the leader.
    pub(super) fn serving(&self) -> Option<usize> {
        let epoch = Some(self.registration().leader_epoch);
        (0..self.disks.len())
            .find(|at| self.running[*at].is_some() && self.replica(*at).led_epoch() == epoch)
    }

    pub(super) fn mismatches(&self, at: usize) -> u64 {
        let counters = self.logs(at).counters();
        counters.replica_mismatches.load(Ordering::Relaxed)
    }

    pub(super) fn copied_bytes(&self) -> u64 {
        self.network.copied_bytes.load(Ordering::Relaxed)
    }

    /// Appends batches of the current leader epoch to these replicas. They count as committed there.
    pub(super) fn append_to(&self, replicas: &[usize], batches: &[Bytes]) {
        let epoch = self.registration().leader_epoch.get();
        for &at in replicas {
            let log = self.log(at);
            for batch in batches {
                let end = log.offsets().log_end;
                let batch = stored_batch(batch, end.get(), epoch);
                (log.append_as_follower(end, batch, Admission::unbounded())).expect("appended");
            }
            self.logs(at).wal().sync_all().expect("synced");
            log.advance_high_watermark(log.offsets().flushed_end);
        }
    }

    pub(super) fn append(&self, batches: &[Bytes]) {
        self.append_to(&(0..self.disks.len()).collect::<Vec<_>>(), batches);
    }

    /// Lets a replica of this or another cluster catch up with one of this cluster.
    pub(super) fn copy_log(&self, from: usize, target: &Self, to: usize) {
        let (source, log) = (self.log(from), target.log(to));
        while log.offsets().log_end < source.offsets().log_end {
            let end = log.offsets().log_end;
            let piece = source.read_piece(end, 1).expect("it is intact");
            (log.append_as_follower(end, piece.batches, Admission::unbounded())).expect("appended");
        }
        target.logs(to).wal().sync_all().expect("synced");
    }

    /// Lets the object store have the batches of another log, up to its present end.
    pub(super) fn upload(&self, copy: Arc<Log>) {
        for command in claim_commands() {
            assert_eq!(self.command(command), Outcome::Done);
        }
        let (end, leader_epoch) = (copy.offsets().log_end, self.registration().leader_epoch);
        let object = ObjectId {
            timeline: Timeline::FIRST,
            leader_epoch,
            sequence: 0,
            slot: None,
        };
        let log = RemoteLog {
            end,
            last_epoch: copy.epoch_at(Offset::new(end.get() - 1)),
            manifest: Some(ManifestLocation {
                object,
                position: 0,
                len: 1,
            }),
            ..RemoteLog::EMPTY
        };
        let previous = None;
        let outcome = self.command(Command::CommitRemoteLogs(vec![RemoteCommit {
            partition: self.id,
            leader_epoch,
            change: RemoteChange::Upload { previous, log },
        }]));
        assert_eq!(outcome, Outcome::Partitions(vec![Ok(())]));
        *self.network.store.lock() = Some(copy);
    }

    /// Lets the object store fail after so many more reads.
    pub(super) fn limit_store_reads(&self, reads: u64) {
        *self.network.store_reads_left.lock() = Some(reads);
    }

    pub(super) fn is_store_down(&self) -> bool {
        *self.network.store_reads_left.lock() == Some(0)
    }

    pub(super) fn compact(&self, at: usize) {
        self.logs(at).close().expect("checkpointed");
        self.logs(at).compact_due().expect("compacted");
        self.logs(at).close().expect("checkpointed");
    }

    pub(super) fn scrub(&self, at: usize) {
        let mut scrubber = Scrubber::new(Arc::clone(self.logs(at)));
        scrubber.begin_pass();
        while scrubber.is_running() {
            scrubber.step(700).expect("scrubbed");
        }
    }

    /// The segments that have bytes, with their lengths.
    pub(super) fn segments(&self, at: usize) -> Vec<(PathBuf, u64)> {
        let mut files = self.disks[at].files(Path::new(FOLDER));
        files.retain(|(path, length)| *length > 0 && path.extension() == Some("log".as_ref()));
        files
    }

    pub(super) fn damage(&self, at: usize, path: &Path, damage: &Damage) {
        self.disks[at].damage(path, damage).expect("it exists");
    }

    /// Applies images and lets the tasks run, until the condition holds or a simulated minute is over.
    pub(super) async fn run(&self, condition: impl Fn(&Self) -> bool) -> bool {
        for _ in 0..1200 {
            for running in self.running.iter().flatten() {
                running.manager.apply(&self.plane.image()).expect("applied");
                assert!(!running.repairs.is_finished(), "a task has panicked");
            }
            if condition(self) {
                return true;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        false
    }

    pub(super) async fn until(&self, what: &str, condition: impl Fn(&Self) -> bool) {
        let has_happened = self.run(condition).await;
        assert!(has_happened, "no {what}: {:?}", self.registration());
    }

    pub(super) async fn until_reported(&self, at: usize) {
        let running = self.running[at].as_ref().expect("it runs");
        let reported = running.manager.logs.damaged_logs().until_reported();
        let in_time = tokio::time::timeout(Duration::from_mins(1), reported).await;
        in_time.expect("the node reports");
    }

    pub(super) fn is_intact(&self) -> bool {
        let running = (0..self.disks.len()).filter(|at| self.running[*at].is_some());
        self.registration().damaged.is_empty()
            && self.serving().is_some()
            && running.into_iter().all(|at| !self.log(at).is_damaged())
    }

    /// What a `read_committed` consumer gets from an offset on, until the end or an error.
    pub(super) fn consume(&self, at: usize, from: i64) -> (Vec<Record>, Option<ReadError>) {
        let (log, mut from, mut records) = (self.log(at), Offset::new(from), Vec::new());
        // Without links, nothing else tells a replica that its records are committed.
        log.advance_high_watermark(log.offsets().flushed_end);
        loop {
            let read = log.read(LogReadRequest {
                from,
                upto: log.offsets().last_stable,
                max_bytes: 600,
                at_least_one: true,
                isolation: FetchIsolation::TxnCommitted,
                may_block: true,
                min_region_bytes: (from.get() % 2 == 0).then_some(200),
            });
            let mut read = match read {
                Ok(read) => read,
                Err(error) => return (records, Some(error)),
            };
            let Some(end) = read.end else {
                return (records, None);
            };
            let region = read
                .region
                .iter()
                .map(|it| it.read(usize::MAX).expect("it was verified"));
            let bytes = read
                .data
                .iter()
                .cloned()
                .chain(region)
                .collect::<Vec<_>>()
                .concat();
            let mut rest = &bytes[..];
            while !rest.is_empty() {
                // Like librdkafka by default, this checks no CRC.
                let header = BatchHeader::read(rest).expect("a batch");
                let is_aborted =
                    |it: &(_, Offset)| Some(it.0) == header.producer() && it.1 <= header.base();
                if header.is_control() {
                    read.aborted
                        .retain(|it| header.count == 0 || !is_aborted(it));
                } else if !(header.is_transactional() && read.aborted.iter().any(is_aborted)) {
                    records.extend(records_of(&header, rest));
                }
                rest = &rest[header.size()..];
            }
            from = end;
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) offset: i64,
    pub(super) epoch: i32,
    pub(super) key: Vec<u8>,
    pub(super) value: Option<Vec<u8>>,
}

fn records_of<'a>(header: &'a BatchHeader, batch: &'a [u8]) -> impl Iterator<Item = Record> {
    Records::new(&batch[HEADER_BYTES..header.size()], header.count).map(|record| {
        let record = record.expect("a record");
        Record {
            offset: header.base_offset + i64::from(record.offset_delta),
            epoch: header.leader_epoch,
            key: record.key.unwrap_or_default().to_vec(),
            value: record.value.map(<[u8]>::to_vec),
        }
    })
}
