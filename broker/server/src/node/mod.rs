//! A node of a cluster: its metadata plane and its data plane. The parts around them, such as
//! the Kafka listener, HTTP and signals, are in `server`, so that the simulation can start nodes
//! too.
//!
//! Start reading at [`Planes`], which starts and stops everything in order. The other files are in
//! the order of the start-up:
//!
//! - `disk_watchdog` notices a disk that no longer answers.
//! - `metadata_services` starts the next three.
//! - `addresses` listens for other nodes.
//! - `grpc` serves the gRPC port.
//! - `raft_group` forms the Raft group, or joins it; `restore` lets it begin from a backup.
//! - `storage` opens the message WAL and the logs of each data directory, and `maintenance` runs their
//!   background work.
//! - `rack` finds out in which rack the node is, and follows its rack file.
//! - `lifecycle` registers the node, sends heartbeats, and hands over its duties at shutdown.
//! - `health` gives the heartbeats the state of the disks and links, and `withdrawal` sends clients away.
//! - `upgrade` raises the cluster version of a standalone node, and the format of the data directory.
//! - `endpoints` publishes the addresses of its listeners.
//! - `remote` starts the uploads to the object store, and `backups` the backups.
//! - `replication` starts the links between leaders and followers, and the repairs, which use
//!   `replica_peers`.
//! - `mirror` starts the copying of other clusters.

pub mod addresses;
mod admin_port;
mod backups;
mod disk_watchdog;
mod endpoints;
mod grpc;
mod health;
mod lifecycle;
mod maintenance;
mod metadata_services;
mod mirror;
mod rack;
mod raft_group;
mod remote;
mod replica_defaults;
mod replica_limit;
mod replica_peers;
mod replication;
mod restore;
mod storage;
pub(crate) mod tasks;
#[cfg(test)]
mod tests;
mod timekeeping;
mod upgrade;
mod withdrawal;

use std::sync::Arc;
use std::time::Duration;

use addresses::AdvertisedAddresses;
use chronik_base::ids::{BrokerEpoch, NodeId};
use chronik_base::io::blocking;
use chronik_base::io::clock::Clock;
use chronik_base::io::disk::Disk;
use chronik_base::io::disk::watched::{DiskMonitor, WatchedDisk};
use chronik_base::io::net::Network;
use chronik_base::io::rng::Rng;
use chronik_config::{HostPort, PoolSizes, Settings};
use chronik_coordinator::peers::Peers;
use chronik_coordinator::{CoordinatorContext, CoordinatorTasks, Coordinators};
use chronik_core::log::LogDirs;
use chronik_core::metadata::quorum::QuorumView;
use chronik_core::metadata::{Image, ListenerEndpoints, MetadataPlane};
use chronik_core::raft::{ProbeDialler, RaftLimits, RaftNode, RaftRunMode};
use chronik_core::stream::links::LinkMetrics;
use chronik_core::stream::{LoadMeter, ReplicaManager, move_replicas};
use chronik_core::wal::{self, WalOptions};
use chronik_kafka::Broker;
use chronik_kafka::audit_log::AuditLog;
use chronik_kafka::common::fenced_brokers::FencedBrokers;
use chronik_kafka::common::fetch_session::FetchSessionCache;
use chronik_kafka::common::offload::OffloadPools;
use chronik_kafka::diagnostics::Diagnostics;
use chronik_kafka::metrics::ListenerMetrics;
use chronik_kafka::schema_ids::SchemaIds;
use chronik_kafka::share_partition::SharePartitions;
use chronik_kafka::throttling::Throttler;
use chronik_mirror::Mirroring;
use chronik_protocol::response_memory::ResponseMemory;
use chronik_registry::{Access, Registry, RegistryService};
use chronik_remote::Remote;
pub use disk_watchdog::DiskWatchdog;
use endpoints::EndpointPublisher;
use futures::TryFutureExt as _;
use grpc::{ConsoleRoute, RegistryRoute};
use metadata_services::{MetadataServices, controller_options};
use mirror::MirrorForwarder;
pub use mirror::MirrorSetup;
pub use remote::RemoteStore;
use storage::Storage;
pub use storage::wal_options;
use tasks::{TaskGroup, TaskResult};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_util::sync::CancellationToken;
pub use withdrawal::Withdrawal;

use crate::admin::{AdminService, ObjectStorage};
use crate::clock::NodeClock;
use crate::console_backend::{BackendOptions, ConsolePort, ConsoleService, NodeBackend};
use crate::datadir::{DataDir, DataDirs};

/// Everything outside of the process that a node uses. The simulation replaces it.
#[derive(Clone)]
pub struct Io {
    /// The disk with the metadata.
    pub disk: Arc<dyn Disk>,
    pub clock: Arc<dyn Clock>,
    pub network: Arc<dyn Network>,
    pub rng: Rng,
    pub raft_run_mode: RaftRunMode,
    pub wal_run_mode: wal::WalRunMode,
    /// The runtimes that share the shards of the transaction coordinator. At least one.
    pub transaction_runtimes: Vec<tokio::runtime::Handle>,
    /// The runtimes that share the links to leaders and followers. At least one.
    pub link_runtimes: Vec<tokio::runtime::Handle>,
}

/// The reason why a node did not start or could not continue, in one line.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The administrator must change something: a setting, the data directory, or an address.
    #[error("{0}")]
    Refused(String),
    /// Something failed. A restart may help.
    #[error("{0}")]
    Failed(String),
}

pub(crate) fn refused(reason: impl std::fmt::Display) -> NodeError {
    NodeError::Refused(reason.to_string())
}

pub fn failed(reason: impl std::fmt::Display) -> NodeError {
    NodeError::Failed(reason.to_string())
}

/// Arguments of [`Planes::start`].
pub struct PlanesOptions {
    pub io: Io,
    /// The limits of memory and of open files are for all data directories together.
    pub wal: WalOptions,
    pub raft: RaftLimits,
    pub dirs: DataDirs,
    pub settings: Arc<Settings>,
    /// The address that clients of the first listener use to connect to this node.
    pub advertised_addr: HostPort,
    /// The advertised addresses of the named listeners.
    pub endpoints: ListenerEndpoints,
    /// `None` without `chronik.remote.url`.
    pub remote: Option<RemoteStore>,
    /// `None` reaches sources by the files in `chronik.mirror.config.dir`.
    pub mirror: Option<MirrorSetup>,
}

/// Both planes of a node that is registered in its cluster. It leads and follows partitions, and
/// applies changes of the metadata.
pub struct Planes {
    pub node: NodeId,
    pub epoch: BrokerEpoch,
    pub raft: Arc<RaftNode>,
    /// The state of the Raft group as its leader sees it.
    pub quorum: Arc<dyn QuorumView>,
    admin: AdminService,
    /// Checks whether the process of another node is alive.
    prober: Arc<ProbeDialler>,
    /// Of the disk with the metadata.
    pub disk: Arc<DiskWatchdog>,
    pub withdrawal: Arc<Withdrawal>,
    pub logs: Arc<LogDirs>,
    storage: Storage,
    pub partitions: Arc<ReplicaManager>,
    /// `None` without an object store.
    pub remote: Option<Arc<Remote>>,
    /// The same with the backups.
    pub object_storage: Option<ObjectStorage>,
    pub coordinators: Coordinators,
    shares: Arc<SharePartitions>,
    pub mirroring: Arc<Mirroring>,
    pub link_metrics: LinkMetrics,
    /// The addresses that other nodes use to connect to this node.
    pub addresses: AdvertisedAddresses,
    settings: Arc<Settings>,
    pub clock: Arc<NodeClock>,
    network: Arc<dyn Network>,
    console_route: ConsoleRoute,
    registry_route: RegistryRoute,
    coordinator_context: CoordinatorContext,
    dir: DataDir,
    /// Whether the cluster answered when the leaders were moved away. If it did not, the rest of
    /// the shutdown does not wait for it again.
    cluster_reachable: bool,
    /// Apply the metadata to the replicas, and maintain the logs.
    replica_tasks: TaskGroup,
    /// Use the object store. They stop at once, whatever the store does.
    remote_tasks: TaskGroup,
    /// Copy other clusters. They stop at once, whatever the sources do.
    mirror_tasks: TaskGroup,
    /// Replicate to and from other nodes.
    link_tasks: TaskGroup,
    /// Send heartbeats, and publish the addresses of the listeners.
    registration_tasks: TaskGroup,
    /// Serve the gRPC port, watch the disk, and run the controller while this node leads the Raft
    /// group. They stop last.
    metadata_tasks: TaskGroup,
    /// Receives the reason if the Raft node or the WAL can no longer run.
    fatal_errors: mpsc::Receiver<String>,
}

impl Planes {
    /// Starts both planes. Returns when the node is registered, and its replicas are in the state
    /// that the metadata demands. If the Raft group has no majority, this waits until it has one.
    pub async fn start(options: PlanesOptions) -> Result<Self, NodeError> {
        let PlanesOptions {
            mut io,
            wal,
            raft: limits,
            dirs:
                DataDirs {
                    metadata: mut dir,
                    further,
                    assignments,
                },
            settings,
            advertised_addr,
            endpoints,
            remote: store,
            mirror: mirror_setup,
        } = options;
        let clock = timekeeping::guard_clock(&mut io, &dir);
        let disk_monitor = DiskMonitor::new(io.clock.clone());
        io.disk = Arc::new(WatchedDisk::new(io.disk, disk_monitor.clone()));
        let disk = DiskWatchdog::new(disk_monitor, None);
        let (fatal_sender, mut fatal_errors) = mpsc::channel(1);
        let is_first_start = !dir.is_formed();
        let MetadataServices {
            local_node,
            addresses,
            wal_listener,
            grpc_server,
            raft,
            controller,
            prober,
            tasks: mut metadata_tasks,
        } = MetadataServices::start(
            &io,
            limits,
            &mut dir,
            &settings,
            &advertised_addr,
            store.as_ref().map(|it| &it.store),
            fatal_sender.clone(),
        )
        .await
        .map_err(|error| actual_reason(error, &mut fatal_errors))?;
        disk.spawn(
            &io.clock,
            settings.config().disk_stall_timeout,
            &mut metadata_tasks,
        );
        // The dynamic settings are those that the node knew when it stopped.
        let log_options = settings.log_manager_options(&raft.image());
        let storage_options = storage::StorageOptions::new(
            &io,
            wal,
            log_options,
            1 + further.len(),
            settings.config(),
        );
        let (mut storage, (), rack) = tokio::try_join!(
            storage_options.open(
                &dir,
                further,
                assignments,
                fatal_sender,
                &mut metadata_tasks
            ),
            raft_group::catch_up(&raft, &settings.config().cluster, &io),
            rack::rack(&settings),
        )
        .map_err(|error| actual_reason(error, &mut fatal_errors))?;
        if store.is_none() {
            remote::check_no_tiered_topic(&raft.image())?;
            restore::check_not_restoring(&raft.image())?;
        }
        let logs = storage.logs.clone();
        let rack = rack.or_registered(&raft.image(), local_node.node);
        let registration =
            lifecycle::registration(&dir, &settings, &advertised_addr, &addresses, rack);
        let epoch = lifecycle::register(
            &raft,
            registration.clone(),
            &mut dir,
            &mut storage,
            &settings,
        )
        .await
        .map_err(|error| actual_reason(error, &mut fatal_errors))?;
        let (withdrawal, link_metrics) = (Withdrawal::new(disk.clone()), LinkMetrics::default());
        let health = Arc::new(health::NodeHealth {
            logs: logs.clone(),
            disk: disk.clone(),
            further_disks: storage.watchdogs.clone(),
            link_metrics: link_metrics.clone(),
            links: parking_lot::Mutex::default(),
            partitions: parking_lot::Mutex::default(),
            withdrawal: withdrawal.clone(),
        });
        let mut registration_tasks = TaskGroup::new();
        registration_tasks.spawn("send heartbeats to the controller", |stop| {
            lifecycle::send_heartbeats(
                raft.clone(),
                clock.clone(),
                prober.clone(),
                (registration, epoch),
                controller_options(&settings),
                health.clone(),
                stop,
            )
        });

        timekeeping::save_known_time(clock.clone(), &dir, &mut registration_tasks);
        rack::follow_rack_file(raft.clone(), &settings, epoch, &mut registration_tasks);

        let mut publisher =
            EndpointPublisher::new(raft.clone(), settings.config(), epoch, endpoints);
        publisher.publish().await;
        registration_tasks.spawn(
            "publish the addresses of the listeners",
            |stop| async move {
                stop.run_until_cancelled(publisher.follow_changes()).await;
                stop.cancelled().await;
                Ok(())
            },
        );

        registration_tasks.spawn("keep the configured minimum ISR", |stop| {
            replica_defaults::keep_configured_minimum(raft.clone(), settings.clone(), stop)
        });
        if is_first_start {
            replica_defaults::wait_for_first_nodes(&*raft, &settings.config().cluster).await;
        }
        restore::wait_for_topics(&raft, settings.config())
            .await
            .map_err(|error| actual_reason(error, &mut fatal_errors))?;
        upgrade::prepare_further_dirs(&io.disk, &logs, raft.image().cluster_version()).await?;
        let partitions = ReplicaManager::new(
            local_node.node,
            epoch,
            logs.clone(),
            settings.clone(),
            local_node.timeout_scale,
        );
        partitions.expect_repairs();
        grpc_server.serve_replicas(&local_node, &partitions);
        let mut replica_tasks = TaskGroup::new();
        replica_tasks.spawn("raise the format of the data directory", |stop| {
            upgrade::raise_data_format(io.disk.clone(), logs.clone(), raft.subscribe(), stop)
        });
        let images = raft.subscribe();
        replica_tasks.spawn("apply the metadata to the replicas", |stop| {
            apply_images(partitions.clone(), images, logs.changes(), stop)
        });
        let index = raft.image().index();
        tokio::select! {
            biased;
            () = partitions.applied(index) => {}
            reason = replica_tasks.failure() => {
                return Err(actual_reason(failed(reason), &mut fatal_errors));
            }
        }
        let mut remote_tasks = TaskGroup::new();
        let remote = remote::start(store, &io, &raft, &partitions, &settings, &mut remote_tasks);
        // Only now do all logs have the settings of their topics.
        maintenance::spawn(&storage, &settings, &raft, &mut replica_tasks);
        replica_tasks.spawn("publish the limit of replicas", |stop| {
            replica_limit::publish(raft.clone(), settings.clone(), partitions.clone(), stop)
        });
        replica_tasks.spawn("move replicas between data directories", |stop| {
            move_replicas(partitions.clone(), stop).err_into()
        });
        let window = settings.config().load_window;
        let load = Arc::new(LoadMeter::new(partitions.clone(), io.clock.clone(), window));
        let meter = load.clone();
        replica_tasks.spawn("measure the traffic of the replicas", |stop| async move {
            stop.run_until_cancelled(meter.run()).await;
            Ok(())
        });
        let mut link_tasks = TaskGroup::new();
        let replication = replication::ReplicationServices {
            io: &io,
            local_node: &local_node,
            epoch,
            raft: &raft,
            controller: &controller,
            partitions: &partitions,
            settings: &settings,
            metrics: &link_metrics,
            store: remote.as_ref().map(|it| it.reader.clone()),
        };
        replication.start(wal_listener, &mut link_tasks);
        health.spawn(raft.clone(), partitions.clone(), &mut link_tasks);
        let load_buffers = settings.config().pool_sizes().coordinator_load_threads;
        let context = CoordinatorContext {
            node: local_node.node,
            clock: io.clock.clone(),
            rng: io.rng.clone(),
            metadata: raft.clone(),
            partitions: partitions.clone(),
            settings: settings.clone(),
            peers: Peers::new(io.network.clone(), raft.clone()),
            tasks: CoordinatorTasks::on_current_runtime(),
            transaction_runtimes: io.transaction_runtimes.clone(),
            load_buffers: Arc::new(Semaphore::new(load_buffers)),
        };
        let coordinators = Coordinators::start(&context);
        let shares = SharePartitions::new(
            &context,
            &coordinators.share_groups.coordinator,
            remote.as_ref().map(|it| it.reader.clone()),
        );
        grpc_server.serve_coordinators(&local_node, &coordinators, &shares);
        let (admin, quorum) = grpc_server.serve_admin(
            &local_node,
            (&io, &clock),
            &raft,
            &partitions,
            &settings,
            load,
        );
        replica_tasks.spawn("rebuild the replicas of absent nodes", |stop| {
            lifecycle::run_rebuilds(admin.clone(), stop)
        });
        let mut mirror_tasks = TaskGroup::new();
        let mirroring = mirror::start(
            mirror_setup,
            &context,
            &coordinators,
            &raft,
            io.raft_run_mode,
            &mut mirror_tasks,
        );
        grpc_server.serve_mirrors(&local_node, &raft, &mirroring, &admin);
        let object_storage = remote
            .clone()
            .map(|remote| backups::start(remote, &raft, &admin, &mut remote_tasks));
        Ok(Self {
            node: local_node.node,
            epoch,
            raft,
            quorum,
            admin,
            prober,
            disk,
            withdrawal,
            logs,
            storage,
            partitions,
            remote,
            object_storage,
            coordinators,
            shares,
            mirroring,
            link_metrics,
            addresses,
            settings,
            clock,
            network: io.network,
            console_route: grpc_server.console.clone(),
            registry_route: grpc_server.registry.clone(),
            coordinator_context: context,
            dir,
            cluster_reachable: true,
            replica_tasks,
            remote_tasks,
            mirror_tasks,
            link_tasks,
            registration_tasks,
            metadata_tasks,
            fatal_errors,
        })
    }

    /// Returns the current sizes of the node's pools of threads and memory.
    pub fn pool_sizes(&self) -> PoolSizes {
        self.settings.pool_sizes(&self.raft.image())
    }

    /// Builds the state that the handlers of Kafka requests share.
    pub fn broker(&self) -> Arc<Broker> {
        let config = self.settings.static_broker_config();
        let slots = usize::try_from(config.max_incremental_fetch_session_cache_slots).unwrap_or(0);
        let sizes = self.pool_sizes();
        let has_console = self.settings.config().console.is_some();
        Arc::new(Broker {
            node: self.node,
            groups: self.coordinators.groups.clone(),
            transactions: self.coordinators.transactions.clone(),
            share_groups: self.coordinators.share_groups.clone(),
            shares: self.shares.clone(),
            producer_ids: self.coordinators.producer_ids.clone(),
            metadata: self.raft.clone(),
            quorum: self.quorum.clone(),
            partitions: self.partitions.clone(),
            logs: self.logs.clone(),
            remote: self.remote.as_ref().map(|it| it.reader.clone()),
            forwarder: Some(Arc::new(MirrorForwarder(
                self.mirroring.forwarder().clone(),
            ))),
            schema_ids: SchemaIds::default(),
            withdrawn: self.withdrawal.subscribe(),
            audit: AuditLog::default(),
            diagnostics: has_console.then(|| Diagnostics::new(self.clock.clone())),
            fetch_sessions: Arc::new(
                FetchSessionCache::new(slots).within(sizes.resources.memory_bytes),
            ),
            offload: OffloadPools::new(&sizes),
            response_memory: ResponseMemory::new(sizes.response_bytes),
            fenced_brokers: FencedBrokers::new(self.prober.clone()),
            resetting_sessions: Default::default(),
            throttler: Throttler::new(&*self.raft, &config, self.clock.clone()),
            settings: self.settings.clone(),
            clock: self.clock.clone(),
        })
    }

    /// Builds what the web console needs, and starts to serve the consoles of other nodes. To be called
    /// once.
    pub(crate) fn console_backend(
        &self,
        broker: &Arc<Broker>,
        port: ConsolePort,
        metrics: Arc<ListenerMetrics>,
        runtime: tokio::runtime::Handle,
    ) -> Arc<NodeBackend> {
        let disk = self.disk.clone();
        let backend = NodeBackend::new(BackendOptions {
            broker: broker.clone(),
            is_disk_stalled: Box::new(move || disk.state().keeps_fenced()),
            raft: self.raft.clone(),
            admin: self.admin.clone(),
            mirroring: self.mirroring.clone(),
            network: self.network.clone(),
            port,
            metrics,
            runtime,
        });
        let service = ConsoleService::new(&backend);
        self.console_route
            .serve(self.raft.image().cluster_id(), service);
        backend
    }

    /// Builds the schema registry, and starts to serve those of other nodes. To be called once.
    pub(crate) fn registry(&self, access: Arc<dyn Access>) -> Arc<Registry> {
        let registry = Registry::new(&self.coordinator_context, self.raft.clone(), access);
        self.registry_route.serve(
            self.raft.image().cluster_id(),
            RegistryService::new(&registry),
        );
        registry
    }

    /// The watchdogs of the disks of all data directories.
    pub fn disk_watchdogs(&self) -> Vec<Arc<DiskWatchdog>> {
        let further = self.storage.watchdogs.iter();
        std::iter::once(&self.disk)
            .chain(further)
            .cloned()
            .collect()
    }

    /// Waits until the node can no longer run, and returns the reason.
    pub async fn failure(&mut self) -> String {
        tokio::select! {
            biased;
            Some(reason) = self.fatal_errors.recv() => reason,
            reason = self.replica_tasks.failure() => reason,
            reason = self.remote_tasks.failure() => reason,
            reason = self.mirror_tasks.failure() => reason,
            reason = self.link_tasks.failure() => reason,
            reason = self.registration_tasks.failure() => reason,
            reason = self.metadata_tasks.failure() => reason,
        }
    }

    /// The first step of an orderly shutdown, while the node still serves clients. Moves the
    /// leadership of its partitions to other nodes where possible.
    pub async fn move_leaders_away(&mut self) {
        self.cluster_reachable =
            lifecycle::move_leaders_away(&self.raft, &self.partitions, self.epoch).await;
    }

    /// The second step of an orderly shutdown, after the node has stopped to serve clients. The
    /// node leaves the ISRs, transfers the Raft leadership, writes everything to disk, and marks
    /// the shutdown as clean if nothing has failed. The data directories stay locked until the
    /// returned value is dropped.
    pub async fn stop(self) -> Result<Vec<DataDir>, NodeError> {
        self.remote_tasks.stop().await;
        self.mirror_tasks.stop().await;
        self.coordinators.stop().await;
        self.registration_tasks.stop().await;
        if self.cluster_reachable {
            lifecycle::leave_isrs(&self.raft, self.epoch).await;
        }
        self.link_tasks.stop().await;
        self.logs.stop_background();
        self.replica_tasks.stop().await;
        let mut dirs = self.storage.close(self.epoch).await?;
        if self.cluster_reachable {
            lifecycle::transfer_raft_leadership(&self.raft).await;
        }
        self.metadata_tasks.stop().await;
        let (raft, dir, epoch, mut fatal_errors) =
            (self.raft, self.dir, self.epoch, self.fatal_errors);
        blocking(move || {
            raft.shutdown();
            // A failure during the shutdown may have left an incomplete record. The next start
            // would not repair it after a clean shutdown.
            if let Ok(reason) = fatal_errors.try_recv() {
                return Err(failed(reason));
            }
            dir.set_clean_shutdown(epoch).map_err(failed)?;
            dirs.push(dir);
            Ok(dirs)
        })
        .await
    }
}

/// Returns the fatal error, if there was one. After it all parts of the start fail that need the
/// metadata plane, and `error` only says that it has ended.
fn actual_reason(error: NodeError, fatal_errors: &mut mpsc::Receiver<String>) -> NodeError {
    fatal_errors.try_recv().map_or(error, failed)
}

/// How long a replica stays offline after its disk was full, before it is started again.
const OFFLINE_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Applies each new metadata image to the replicas of this node, and the same one again when a data
/// directory goes offline or comes back.
async fn apply_images(
    partitions: Arc<ReplicaManager>,
    mut images: watch::Receiver<Arc<Image>>,
    mut dir_changes: watch::Receiver<()>,
    stop: CancellationToken,
) -> TaskResult {
    loop {
        dir_changes.mark_unchanged();
        let image = images.borrow_and_update().clone();
        let replicas = partitions.clone();
        blocking(move || replicas.apply(&image)).await?;
        tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(()),
            changed = images.changed() => changed.map_err(|_| METADATA_PLANE_ENDED)?,
            changed = dir_changes.changed() => changed?,
            () = tokio::time::sleep(OFFLINE_RETRY_DELAY), if partitions.has_offline() => {}
        }
    }
}

/// The reason of a failure that follows from the end of the Raft node.
const METADATA_PLANE_ENDED: &str = "the metadata plane has ended";
