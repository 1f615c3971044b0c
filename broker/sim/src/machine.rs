//! A machine of the simulation: a disk, clocks, and the node that runs on it from time to time.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, NodeId};
use chronik_base::io::disk::create_dir_durably;
use chronik_base::io::disk::sim::{SimDisk, Speed};
use chronik_base::io::rng::Rng;
use chronik_config::{HostPort, NodeConfig, Settings, load};
use chronik_core::raft::{self, RaftNode, RaftRunMode};
use chronik_core::stream::ReplicaManager;
use chronik_core::wal::{self, Durability, WalOptions};
use chronik_kafka::Broker;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use super::clock::SimClock;
use super::coordinators::plan::CoordinatorPlan;
use super::data_dirs::{FurtherDisks, further_path};
use super::mirroring::{Site, Uplink};
use super::network::{ProcessId, SimNetwork};
use super::object_storage::BucketAccess;
use super::scenario::Scenario;
use super::trace::{Trace, note};
use chronik_server::admin::ObjectStorage;
use chronik_server::datadir::{DataDirs, DataDirsOptions};
use chronik_server::node::{Io, NodeError, Planes, PlanesOptions, failed};

/// Maximum duration of an orderly stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(25);
pub(super) const CLUSTER_ID: &str = "simulated-cluster-0001";
pub(super) const DATA_DIR: &str = "/data";
/// Free bytes below which appends are rejected.
const RESERVE_BYTES: u64 = 8 << 10;
/// Size of the reserve file of the metadata. Less than `RESERVE_BYTES`, as in production, so that
/// appends do not take the space when the file is deleted.
const METADATA_RESERVE_BYTES: u64 = 6 << 10;
/// Space for records that are in the journal, but not in their segments yet.
const DEFERRED_BYTES: u64 = 64 << 10;
/// Limits that cause many snapshots of the metadata, and few commands in each message.
const SMALL_RAFT_LIMITS: raft::RaftLimits = raft::RaftLimits {
    segment_bytes: 2_000,
    snapshot_every_bytes: 1_500,
    kept_bytes: 500,
    message_bytes: 300,
    reserve_bytes: METADATA_RESERVE_BYTES,
};

/// A node that has registered, and serves clients.
pub(super) struct ServingNode {
    pub(super) process: ProcessId,
    pub(super) epoch: BrokerEpoch,
    pub(super) raft: Arc<RaftNode>,
    pub(super) partitions: Arc<ReplicaManager>,
    /// Handles Kafka's requests.
    pub(super) broker: Arc<Broker>,
    /// Cancelled when the node stops to handle them.
    pub(super) listener_closed: CancellationToken,
    pub(super) object_storage: Option<ObjectStorage>,
    ended: CancellationToken,
}

impl ServingNode {
    /// Whether the node's process has ended. Its responses must then be ignored, because they would
    /// not have been sent.
    pub(super) fn has_ended(&self) -> bool {
        self.ended.is_cancelled()
    }
}

struct RunningProcess {
    id: ProcessId,
    task: JoinHandle<()>,
    stop: CancellationToken,
    ended: CancellationToken,
    /// The node, once it serves.
    node: Option<Arc<ServingNode>>,
}

struct MachineState {
    /// With the metadata.
    disk: SimDisk,
    further: FurtherDisks,
    /// The number of times that the node was started.
    starts: u64,
    running: Option<RunningProcess>,
    restart_at: Option<Instant>,
    /// Whether the node never starts again.
    is_destroyed: bool,
    rng: SmallRng,
}

/// What all machines share.
#[derive(Clone)]
pub(super) struct SimEnvironment {
    pub(super) seed: u64,
    pub(super) scenario: Arc<Scenario>,
    pub(super) net: SimNetwork,
    pub(super) store: Option<BucketAccess>,
    /// Set if there is another cluster.
    pub(super) site: Option<Site>,
    pub(super) trace: Trace,
    /// Nodes that have failed, or refused to start, for a reason that no fault explains.
    pub(super) unexpected_exits: Arc<Mutex<Vec<String>>>,
}

pub(super) struct Machine {
    pub(super) id: i32,
    env: SimEnvironment,
    clock: Arc<SimClock>,
    /// Maximum duration of a write and flush of the journal.
    max_flush_us: Arc<AtomicU64>,
    is_disk_full: AtomicBool,
    /// Whether the disk was full at some time since the node started. The node may report the
    /// failure only when there is free space again.
    was_disk_full: AtomicBool,
    /// Whether a file was damaged, and may not be repaired yet.
    is_damaged: AtomicBool,
    state: Mutex<MachineState>,
}

impl Machine {
    pub(super) fn new(id: i32, env: SimEnvironment) -> Arc<Self> {
        let rng = SmallRng::seed_from_u64(env.seed.wrapping_mul(31).wrapping_add(id as u64));
        let clock = Arc::new(SimClock::new());
        let state = MachineState {
            disk: SimDisk::new().with_clock(Some(clock.clone())),
            further: FurtherDisks::new(env.scenario.further_dirs, clock.clone()),
            starts: 0,
            running: None,
            restart_at: None,
            is_destroyed: false,
            rng,
        };
        Arc::new(Self {
            id,
            clock,
            max_flush_us: Arc::new(AtomicU64::new(env.scenario.max_flush_us)),
            is_disk_full: AtomicBool::new(false),
            was_disk_full: AtomicBool::new(false),
            is_damaged: AtomicBool::new(false),
            state: Mutex::new(state),
            env,
        })
    }

    /// The machine's node, if it serves.
    pub(super) fn serving_node(&self) -> Option<Arc<ServingNode>> {
        self.state.lock().running.as_ref()?.node.clone()
    }

    pub(super) fn is_running(&self) -> bool {
        self.state.lock().running.is_some()
    }

    /// Sets the error of the wall clock.
    pub(super) fn set_clock_offset(&self, ms: i64) {
        self.clock.set_offset(ms);
    }

    pub(super) fn set_max_flush_us(&self, max_us: u64) {
        self.max_flush_us.store(max_us, Ordering::Relaxed);
    }

    pub(super) fn set_disk_speed(&self, speed: Speed) {
        note!(self.env.trace, "the disk of node {} is {speed:?}", self.id);
        self.state.lock().disk.set_speed(speed);
    }

    /// Limits the free space of the disk, or removes the limit (`None`).
    pub(super) fn set_free_bytes(&self, bytes: Option<u64>) {
        let state = self.state.lock();
        state
            .disk
            .set_capacity(bytes.map(|bytes| state.disk.used() + bytes));
        self.is_disk_full.store(bytes.is_some(), Ordering::Relaxed);
        self.was_disk_full
            .fetch_or(bytes.is_some(), Ordering::Relaxed);
    }

    /// The disk with the metadata.
    pub(super) fn disk(&self) -> SimDisk {
        self.state.lock().disk.clone()
    }

    pub(super) fn set_damaged(&self) {
        self.is_damaged.store(true, Ordering::Relaxed);
    }

    pub(super) fn set_repaired(&self) {
        self.is_damaged.store(false, Ordering::Relaxed);
    }

    pub(super) fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed)
    }

    /// Whether a planned power loss has happened, but the node was not killed yet.
    pub(super) fn has_lost_power(&self) -> bool {
        self.state.lock().disk.has_crashed()
    }

    /// Plans a power loss for the `n`-th operation on the disk from now on.
    pub(super) fn lose_power_at_operation(&self, n: u64) {
        self.state.lock().disk.crash_at(n);
    }

    /// Ends all faults of this machine.
    pub(super) fn end_faults(&self) {
        self.set_free_bytes(None);
        self.set_max_flush_us(self.env.scenario.max_flush_us);
        self.set_clock_offset(0);
        self.state.lock().disk.set_speed(Speed::Normal);
        self.state.lock().disk.cancel_crash();
        self.state.lock().disk.cancel_failures();
        self.state.lock().further.end_faults();
        let has_failed = |node: Arc<ServingNode>| {
            node.broker
                .logs
                .dirs()
                .iter()
                .any(|it| it.status().has_failed())
        };
        if self.has_failed_disk() || self.serving_node().is_some_and(has_failed) {
            self.stop();
        }
    }

    /// Changes the disks of the further data directories.
    pub(super) fn with_further_disks<T>(&self, change: impl FnOnce(&mut FurtherDisks) -> T) -> T {
        change(&mut self.state.lock().further)
    }

    pub(super) fn has_failed_disk(&self) -> bool {
        self.state.lock().further.has_failed()
    }

    /// Describes a data directory that has failed although its disk never had a fault.
    pub(super) fn unexplained_dir_failure(&self) -> Option<String> {
        let node = self.serving_node()?;
        let mut further = node.broker.logs.dirs()[1..].iter().enumerate();
        let (_, dir) = further.find(|(at, dir)| {
            dir.status().has_failed() && !self.state.lock().further.had_fault(*at)
        })?;
        Some(format!(
            "node {}: {} is {:?}",
            self.id,
            dir.path().display(),
            dir.status().state()
        ))
    }

    /// Starts the node, unless it is running.
    pub(super) fn start(self: &Arc<Self>) {
        let mut state = self.state.lock();
        if state.running.is_some() || state.is_destroyed {
            return;
        }
        state.starts += 1;
        state.restart_at = None;
        self.was_disk_full
            .store(self.is_disk_full.load(Ordering::Relaxed), Ordering::Relaxed);
        let id = ProcessId {
            machine: self.id,
            start: state.starts,
        };
        note!(
            self.env.trace,
            "node {} starts (start {})",
            self.id,
            state.starts
        );
        let (stop, ended) = (CancellationToken::new(), CancellationToken::new());
        let seed = state.rng.random();
        let process = NodeProcess {
            machine: self.clone(),
            id,
            disk: state.disk.clone(),
            further: state.further.mounted(),
            stop: stop.clone(),
            seed,
        };
        let span = tracing::info_span!("node", id = self.id, start = state.starts);
        let task = tokio::spawn(process.run(ended.clone()).instrument(span));
        state.running = Some(RunningProcess {
            id,
            task,
            stop,
            ended,
            node: None,
        });
    }

    /// Starts the node if the time of its planned restart has come.
    pub(super) fn start_if_due(self: &Arc<Self>) {
        let is_due = self
            .state
            .lock()
            .restart_at
            .is_some_and(|restart_at| restart_at <= Instant::now());
        if is_due {
            self.start();
        }
    }

    /// Plans a restart of the node.
    pub(super) fn restart_in(&self, ms: u64) {
        self.state.lock().restart_at = Some(Instant::now() + Duration::from_millis(ms));
    }

    /// Starts an orderly stop of the node.
    pub(super) fn stop(&self) {
        if let Some(running) = &self.state.lock().running {
            note!(self.env.trace, "node {} begins an orderly stop", self.id);
            running.stop.cancel();
        }
    }

    /// Kills the node. If the machine loses power, data that was not synced is lost too.
    pub(super) fn kill(&self, power_loss: bool) {
        let running = {
            let mut state = self.state.lock();
            let running = state.running.take();
            state.reset_disk(power_loss);
            running
        };
        let Some(running) = running else { return };
        note!(
            self.env.trace,
            "node {} {}",
            self.id,
            if power_loss {
                "loses power"
            } else {
                "is killed"
            }
        );
        running.task.abort();
        self.clean_up(&running, power_loss);
    }

    /// Kills the node, and replaces the disk with the metadata by an empty one. Sometimes the others
    /// too.
    pub(super) fn wipe(&self) {
        self.kill(true);
        let state = &mut *self.state.lock();
        state.disk = SimDisk::new().with_clock(Some(self.clock.clone()));
        create_dir_durably(&state.disk, Path::new(DATA_DIR)).expect("a new disk works");
        state.further.on_wipe(&mut state.rng);
        note!(self.env.trace, "node {} gets an empty disk", self.id);
    }

    /// Kills the node for good, and with it all its disks.
    pub(super) fn destroy(&self) {
        self.kill(true);
        self.state.lock().is_destroyed = true;
    }

    fn on_serving(&self, node: Arc<ServingNode>) {
        let mut state = self.state.lock();
        let running = state
            .running
            .as_mut()
            .filter(|running| running.id == node.process);
        if let Some(running) = running {
            note!(
                self.env.trace,
                "node {} serves with broker epoch {}",
                self.id,
                node.epoch
            );
            running.node = Some(node);
        }
    }

    /// Handles the end of a process that was not killed, and plans the next start.
    fn on_exit(&self, id: ProcessId, result: Result<(), NodeError>) {
        let mut state = self.state.lock();
        let Some(running) = state.running.take_if(|running| running.id == id) else {
            return;
        };
        let has_lost_power = state.disk.has_crashed();
        let outcome = match &result {
            Ok(()) => "has stopped".to_owned(),
            Err(NodeError::Refused(why)) => format!("refused to start: {why}"),
            Err(NodeError::Failed(why)) => format!("failed: {why}"),
        };
        note!(self.env.trace, "node {} {outcome}", self.id);
        // The cluster takes the previous process for alive for a while, and longer if the leader of
        // the metadata plane changes. A node that is refused for this reason tries again.
        let is_id_in_use =
            matches!(&result, Err(NodeError::Refused(why)) if why.contains("another process"));
        // A restore gives up after three damaged downloads. If the backup itself were damaged, the
        // next starts would fail too, and the run with them.
        let is_backup_damaged = matches!(&result, Err(NodeError::Refused(why))
            if why.starts_with("cannot restore a backup") && why.contains("is damaged"));
        let has_no_space =
            matches!(&result, Err(NodeError::Failed(why)) if why.contains("no storage space"));
        let is_disk_full = self.is_disk_full.load(Ordering::Relaxed)
            || (has_no_space && self.was_disk_full.load(Ordering::Relaxed));
        let is_expected =
            result.is_ok() || has_lost_power || is_id_in_use || is_backup_damaged || is_disk_full;
        // If no later start succeeds, the run fails because the node does not serve.
        let causes = [
            "damaged",
            "corrupt",
            "old copy",
            "holds no metadata",
            "Input/output error",
            "entity not found",
            "the WAL has ended",
        ];
        let is_due_to_damage = self.is_damaged() && causes.iter().any(|it| outcome.contains(it));
        if !is_expected && !is_due_to_damage {
            self.env
                .unexpected_exits
                .lock()
                .push(format!("node {} {outcome}", self.id));
        }
        state.reset_disk(has_lost_power);
        if state.restart_at.is_none() {
            let pause = state.rng.random_range(300..2_000);
            state.restart_at = Some(Instant::now() + Duration::from_millis(pause));
        }
        drop(state);
        self.clean_up(&running, has_lost_power);
    }

    /// Ends what a process has left behind: its connections, and its Raft node.
    fn clean_up(&self, process: &RunningProcess, power_loss: bool) {
        process.ended.cancel();
        self.env.net.detach(process.id, power_loss);
        if let Some(site) = &self.env.site {
            site.detach(process.id, power_loss);
        }
        if let Some(node) = &process.node {
            node.raft.shutdown();
        }
    }

    fn config(&self) -> NodeConfig {
        let scenario = &self.env.scenario;
        let voters: Vec<_> = (0..scenario.voters)
            .map(|id| format!("{id}@node{id}:9391"))
            .collect();
        let seeds: Vec<_> = (0..scenario.voters)
            .map(|id| format!("node{id}:9391"))
            .collect();
        let id = self.id;
        // Node 1 has room for about 20 keys, so its compactions end within segments.
        let dedupe_bytes = if id == 1 { 700 } else { 65_536 };
        let dirs = (0..scenario.further_dirs).map(further_path);
        let dirs: Vec<_> = std::iter::once(DATA_DIR.to_owned()).chain(dirs).collect();
        let store = self.env.store.as_ref();
        let site = self.env.site.as_ref();
        let cluster_id = site.map_or(CLUSTER_ID, Site::cluster_id);
        let cluster_id = store.map_or(cluster_id, |store| store.cluster_id);
        let settings = [
            ("node_id", id.to_string()),
            ("cluster_id", cluster_id.to_owned()),
            ("log.dirs", dirs.join(",")),
            ("kafka_addr", format!("node{id}:9092")),
            ("grpc_addr", format!("node{id}:9391")),
            ("wal_receiver_addr", format!("node{id}:9291")),
            ("initial_voters", voters.join(",")),
            ("seeds", seeds.join(",")),
            ("replica.lag.time.max.ms", scenario.lag_max_ms.to_string()),
            ("num.replica.fetchers", scenario.live_lanes.to_string()),
            scenario.disk_faults.setting(),
            ("log.retention.check.interval.ms", "1000".to_owned()),
            ("log.cleaner.backoff.ms", "500".to_owned()),
            ("log.cleaner.min.cleanable.ratio", "0.01".to_owned()),
            ("log.cleaner.dedupe.buffer.size", dedupe_bytes.to_string()),
            ("log.segment.delete.delay.ms", "1000".to_owned()),
            ("leader.imbalance.check.interval.seconds", "5".to_owned()),
        ];
        let coordinators = scenario.coordinators.iter();
        let settings =
            (settings.into_iter()).chain(coordinators.flat_map(CoordinatorPlan::settings));
        let settings = settings.chain(scenario.min_insync_setting());
        let settings = settings.chain(scenario.health.settings());
        let settings = settings.chain(scenario.expiry_settings());
        let settings = settings.chain(scenario.damage_settings());
        let settings = settings.chain(scenario.rebuild_setting());
        let settings = settings.chain(store.into_iter().flat_map(BucketAccess::settings));
        let settings = settings.chain(site.into_iter().flat_map(Site::settings));
        load(
            None,
            [],
            settings.map(|(name, value)| (name.to_owned(), value)),
        )
        .expect("these settings are valid")
    }
}

impl MachineState {
    /// Removes the data that does not survive the end of a process: open files, and after a power
    /// loss also the page cache.
    fn reset_disk(&mut self, power_loss: bool) {
        self.disk = if power_loss {
            self.disk.crash(self.rng.random())
        } else {
            self.disk.kill()
        };
        self.further.reset(power_loss, &mut self.rng);
    }
}

/// One run of the node on its machine.
struct NodeProcess {
    machine: Arc<Machine>,
    id: ProcessId,
    disk: SimDisk,
    further: Vec<SimDisk>,
    stop: CancellationToken,
    seed: u64,
}

impl NodeProcess {
    async fn run(self, ended: CancellationToken) {
        let (machine, id) = (self.machine.clone(), self.id);
        let result = self.run_node(ended).await;
        machine.on_exit(id, result);
    }

    async fn run_node(self, ended: CancellationToken) -> Result<(), NodeError> {
        let Self {
            machine,
            id,
            disk,
            further,
            stop,
            seed,
        } = self;
        let rng = Rng::seeded(seed);
        let node = NodeId::new(machine.id);
        let config = machine.config();
        let disks = std::iter::once(disk)
            .chain(further)
            .map(|disk| Arc::new(disk) as _);
        let options = DataDirsOptions {
            dirs: config.data_dirs.iter().cloned().zip(disks).collect(),
            node,
            cluster_id: config.cluster_id.clone(),
            can_rejoin: true,
            timeout: config.disk_stall_timeout,
        };
        let ids = rng.clone();
        let dirs = DataDirs::open(&options, move || ids.uuid())
            .await
            .map_err(failed)?;
        let disk = dirs.metadata.disk().clone();
        let (flush_rng, max_flush_us) = (
            Mutex::new(SmallRng::seed_from_u64(seed ^ 1)),
            machine.max_flush_us.clone(),
        );
        let flush_duration = move || {
            let max_us = max_flush_us.load(Ordering::Relaxed);
            Duration::from_micros(flush_rng.lock().random_range(0..=max_us))
        };
        let uplink = machine.env.site.as_ref().map(|site| site.attach(id));
        let mut planes = Planes::start(PlanesOptions {
            mirror: uplink.as_ref().map(Uplink::mirror_setup),
            remote: (machine.env.store.as_ref()).map(|store| store.open(machine.id, &config)),
            io: Io {
                disk,
                clock: machine.clock.clone(),
                network: machine.env.net.attach(id),
                rng,
                raft_run_mode: RaftRunMode::Task,
                transaction_runtimes: vec![tokio::runtime::Handle::current()],
                link_runtimes: vec![tokio::runtime::Handle::current()],
                wal_run_mode: wal::WalRunMode::Task(Arc::new(flush_duration)),
            },
            wal: WalOptions {
                journal_file_bytes: 32 << 10,
                journal_files: 3,
                queue_bytes: 256 << 10,
                direct_sync_bytes: 8 << 10,
                writeback_bytes: 512,
                deferred_bytes: DEFERRED_BYTES,
                reserve_bytes: RESERVE_BYTES,
                open_files: 32,
                durability: Durability::Fsync,
                inline_commit_time: Duration::ZERO,
                round_threads: 1,
                was_clean_shutdown: false,
            },
            raft: if machine.env.scenario.small_raft_limits {
                SMALL_RAFT_LIMITS
            } else {
                raft::RaftLimits {
                    reserve_bytes: METADATA_RESERVE_BYTES,
                    ..raft::RaftLimits::default()
                }
            },
            dirs,
            settings: Arc::new(Settings::new(config)),
            endpoints: Default::default(),
            advertised_addr: HostPort {
                host: format!("node{}", machine.id),
                port: 9092,
            },
        })
        .await?;
        let listener_closed = ended.child_token();
        let serving = Arc::new(ServingNode {
            process: id,
            epoch: planes.epoch,
            raft: planes.raft.clone(),
            partitions: planes.partitions.clone(),
            broker: planes.broker(),
            listener_closed: listener_closed.clone(),
            object_storage: planes.object_storage.clone(),
            ended,
        });
        if let Some(uplink) = uplink {
            tokio::spawn(uplink.serve(serving.clone()));
        }
        machine.on_serving(serving);
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            failure = planes.failure() => return Err(NodeError::Failed(failure)),
        }
        let stopped = tokio::time::timeout(STOP_TIMEOUT, async {
            planes.move_leaders_away().await;
            listener_closed.cancel();
            planes.stop().await.map(drop)
        });
        // As in `server`, a stop that takes too long is cut off, and the next start recovers.
        stopped.await.unwrap_or(Ok(()))
    }
}
