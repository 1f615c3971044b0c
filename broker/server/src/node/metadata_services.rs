//! The first half of a node's start: the ports for other nodes, the Raft group and the controller.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::net::Listener;
use chronik_config::{HostPort, Settings};
use chronik_core::metadata::controller::{ControllerOptions, ControllerService};
use chronik_core::raft::{LocalNode, ProbeDialler, RaftLimits, RaftNode};
use chronik_remote::store::Store;
use tokio::sync::mpsc;

use super::addresses::{self, AdvertisedAddresses, Listeners};
use super::grpc::GrpcServer;
use super::tasks::TaskGroup;
use super::{Io, NodeError, failed, lifecycle, raft_group};
use crate::datadir::DataDir;

/// The running metadata plane of a node that is a member of the Raft group but not registered yet.
pub(super) struct MetadataServices {
    pub(super) local_node: LocalNode,
    pub(super) addresses: AdvertisedAddresses,
    pub(super) wal_listener: Box<dyn Listener>,
    pub(super) grpc_server: GrpcServer,
    pub(super) raft: Arc<RaftNode>,
    pub(super) controller: Arc<ControllerService>,
    pub(super) prober: Arc<ProbeDialler>,
    pub(super) tasks: TaskGroup,
}

impl MetadataServices {
    /// Listens for other nodes, and joins the Raft group.
    pub(super) async fn start(
        io: &Io,
        limits: RaftLimits,
        dir: &mut DataDir,
        settings: &Settings,
        advertised_addr: &HostPort,
        store: Option<&Store>,
        fatal_errors: mpsc::Sender<String>,
    ) -> Result<Self, NodeError> {
        let config = settings.config();
        let Listeners {
            addresses,
            grpc: grpc_listener,
            wal: wal_listener,
        } = addresses::listen(io.network.as_ref(), config, advertised_addr).await?;
        let identity = dir.identity();
        let local_node = LocalNode {
            cluster_id: identity.cluster_id.clone(),
            node: identity.node,
            directory: identity.directory,
            address: addresses.grpc.to_string(),
            timeout_scale: config.timeout_scale,
        };
        let options = raft_group::raft_options(io, limits, dir, &local_node, fatal_errors);
        let found = raft_group::open_data_dir(&options, dir, config.durability)?;
        let mut tasks = TaskGroup::new();
        let grpc_server = GrpcServer::serve(
            grpc_listener,
            local_node.clone(),
            matches!(found, raft_group::FoundMetadata::None),
            config.console.is_some(),
            &mut tasks,
        );
        let raft = tokio::select! {
            biased;
            raft = raft_group::join(options, dir, config, store, grpc_server.peers_service(), found) => raft?,
            reason = tasks.failure() => return Err(failed(reason)),
        };
        let controller =
            ControllerService::new(local_node.node, raft.clone(), controller_options(settings));
        raft.set_heartbeat_sink(Arc::new(lifecycle::WeakSink(Arc::downgrade(&controller))));
        let prober = Arc::new(ProbeDialler::new(local_node.clone(), io.network.clone()));
        tasks.spawn("run the controller", |stop| {
            lifecycle::run_controller(controller.clone(), raft.clone(), prober.clone(), stop)
        });
        Ok(Self {
            local_node,
            addresses,
            wal_listener,
            grpc_server,
            raft,
            controller,
            prober,
            tasks,
        })
    }
}

pub(super) fn controller_options(settings: &Settings) -> ControllerOptions {
    let config = settings.static_broker_config();
    let interval = u64::try_from(config.leader_imbalance_check_interval_seconds)
        .unwrap_or(0)
        .max(1);
    ControllerOptions {
        preferred_election_interval: config
            .auto_leader_rebalance_enable
            .then(|| Duration::from_secs(interval)),
        unclean_leader_election: config.unclean_leader_election_enable,
        health_enable: config.chronik_health_enable,
        recovery_time: settings.config().health_recovery_time,
        ..ControllerOptions::scaled(settings.config().timeout_scale)
    }
}
