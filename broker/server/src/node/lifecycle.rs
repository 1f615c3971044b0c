//! The lifecycle of a node in its cluster: it registers, sends heartbeats, runs the controller
//! while it leads the Raft group, and hands over its duties before it stops.

use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::ids::BrokerEpoch;
use chronik_config::{HostPort, Settings};
use chronik_core::metadata::controller::{
    self, ControllerOptions, ControllerService, LeaveError, RegisterError,
    register_with_directories,
};
use chronik_core::metadata::{
    Capability, ClusterVersion, DirectoryReport, Endpoint, Heartbeat, HeartbeatReply,
    HeartbeatSink, Membership as _, MetadataPlane as _, Node,
};
use chronik_core::raft::{ProbeDialler, RaftNode};
use chronik_core::stream::ReplicaManager;
use chronik_core::wal::Durability;
use tokio_util::sync::CancellationToken;

use super::addresses::AdvertisedAddresses;
use super::health::NodeHealth;
use super::storage::Storage;
use super::tasks::TaskResult;
use super::{METADATA_PLANE_ENDED, NodeError, failed, refused, upgrade};
use crate::admin::AdminService;
use crate::clock::{NodeClock, TimedHeartbeats};
use crate::datadir::DataDir;

/// How long an orderly shutdown waits until other nodes lead this node's partitions. A cluster with
/// a quorum needs much less, even if it must elect a Raft leader first. Without a quorum no
/// leader can move, and the wait must be short because all nodes of the cluster may be stopping.
const MOVE_LEADERS_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a shutdown waits until the node has left the ISRs. After that the controller removes it
/// when it notices that the node is dead.
const LEAVE_ISRS_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a shutdown waits until another voter leads the Raft group. After that the voters elect
/// one by themselves.
const RAFT_TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// Passes heartbeats to the controller without owning it, because the controller owns the Raft node.
pub(super) struct WeakSink(pub(super) Weak<ControllerService>);

impl HeartbeatSink for WeakSink {
    fn heartbeat(&self, heartbeat: &Heartbeat) -> HeartbeatReply {
        match self.0.upgrade() {
            Some(controller) => controller.heartbeat(heartbeat),
            None => HeartbeatReply::NotLeader {
                leader: None,
                fenced: false,
            },
        }
    }
}

/// Runs the controller. It only acts while this node leads the Raft group.
pub(super) async fn run_controller(
    controller: Arc<ControllerService>,
    raft: Arc<RaftNode>,
    prober: Arc<ProbeDialler>,
    stop: CancellationToken,
) -> TaskResult {
    let (leadership, lost_peers) = (raft.leadership(), raft.lost_peers());
    match stop
        .run_until_cancelled(controller.run(leadership, lost_peers, prober))
        .await
    {
        None => Ok(()),
        Some(()) => Err(METADATA_PLANE_ENDED.into()),
    }
}

pub(super) async fn run_rebuilds(admin: AdminService, stop: CancellationToken) -> TaskResult {
    match stop.run_until_cancelled(admin.rebuild_absent_nodes()).await {
        None => Ok(()),
        Some(()) => Err(METADATA_PLANE_ENDED.into()),
    }
}

/// Returns the registration of this node.
pub(super) fn registration(
    dir: &DataDir,
    settings: &Settings,
    advertised_addr: &HostPort,
    addresses: &AdvertisedAddresses,
    rack: Option<String>,
) -> Node {
    Node {
        id: settings.node(),
        directory: dir.identity().directory,
        // The actual epoch is assigned when the command is applied.
        epoch: BrokerEpoch::FIRST,
        fenced: false,
        stopping: false,
        host: advertised_addr.host.clone(),
        port: advertised_addr.port,
        wal: Some(Endpoint::from(&addresses.wal)),
        grpc: Some(Endpoint::from(&addresses.grpc)),
        rack,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        newest_version: ClusterVersion::NEWEST,
    }
}

/// Registers this node. The first node of a new cluster also stores the initial dynamic settings.
pub(super) async fn register(
    raft: &RaftNode,
    node: Node,
    dir: &mut DataDir,
    storage: &mut Storage,
    settings: &Settings,
) -> Result<BrokerEpoch, NodeError> {
    storage.distrust_old_copies(dir, &raft.image()).await?;
    if raft.image().predates_quorum_recovery(node.id) {
        storage.set_aside_unassigned(node.id, raft.image()).await?;
    }
    let logs = &storage.logs;
    let directories = logs.uses_all_dirs().then(|| DirectoryReport {
        online: logs.online_ids(),
        offline: logs.offline_replicas(),
        lost: logs.lost_replicas().to_vec(),
    });
    let acked_may_be_lost = dir.acked_may_be_lost() || storage.acked_may_be_lost();
    let epoch = register_with_directories(raft, node, acked_may_be_lost, directories)
        .await
        .map_err(|error| match error {
            RegisterError::Refused { .. } => refused(error),
            RegisterError::Failed { .. } => failed(error),
        })?;
    // The cluster knows now that a power loss may have taken acknowledged records. From now on this
    // node flushes before it acknowledges.
    if settings.config().durability == Durability::Fsync {
        dir.set_flushed().map_err(failed)?;
        storage.set_flushed();
    }
    upgrade::raise_version_if_alone(raft, &settings.config().cluster).await?;
    super::replica_defaults::store_minimum(raft, settings).await?;
    // After a rollback, an earlier release would leave the file as it is.
    if raft.image().supports(Capability::LastRun) {
        storage.set_last_run(dir, epoch);
    }
    Ok(epoch)
}

/// Sends heartbeats. Fails if the registration ends, because another process has registered with
/// the same node id or the node was removed.
pub(super) async fn send_heartbeats(
    raft: Arc<RaftNode>,
    clock: Arc<NodeClock>,
    prober: Arc<ProbeDialler>,
    (node, epoch): (Node, BrokerEpoch),
    options: ControllerOptions,
    health: Arc<NodeHealth>,
    stop: CancellationToken,
) -> TaskResult {
    // The Raft node is both the metadata plane and the connection for the heartbeats.
    let link = Arc::new(TimedHeartbeats {
        link: raft.clone(),
        plane: raft.clone(),
        clock,
    });
    let heartbeats =
        controller::send_heartbeats(raft, link, &*prober, (&node, epoch), &options, &*health);
    stop.run_until_cancelled(heartbeats)
        .await
        .map_or(Ok(()), |superseded| Err(superseded.into()))
}

/// Moves the leadership of this node's partitions to other nodes, and waits until its replicas have
/// applied the change. Returns whether the cluster could be reached.
pub(super) async fn move_leaders_away(
    raft: &RaftNode,
    partitions: &ReplicaManager,
    epoch: BrokerEpoch,
) -> bool {
    let time_limit = raft.timeout_scale().of(MOVE_LEADERS_TIMEOUT);
    let result = controller::move_leaders_away(raft, raft.node(), epoch, time_limit).await;
    match &result {
        Ok(()) => partitions.applied(raft.image().index()).await,
        Err(error) => {
            tracing::warn!(%error, "could not move partition leaders away before the shutdown");
        }
    }
    !matches!(result, Err(LeaveError::TimedOut))
}

/// Fences this node, which removes it from all ISRs at once. The heartbeats must have stopped,
/// because they would unfence it.
pub(super) async fn leave_isrs(raft: &RaftNode, epoch: BrokerEpoch) {
    let time_limit = raft.timeout_scale().of(LEAVE_ISRS_TIMEOUT);
    if let Err(error) = controller::leave_isrs(raft, raft.node(), epoch, time_limit).await {
        tracing::warn!(%error, "could not leave the ISRs before the shutdown");
    }
}

/// If this node leads the Raft group, transfers the leadership to another voter.
pub(super) async fn transfer_raft_leadership(raft: &RaftNode) {
    if raft.leadership().borrow().is_none() {
        return;
    }
    let Some(successor) = raft.status().successor(&raft.image()) else {
        return;
    };
    let transfer = raft.transfer_leadership(successor);
    match tokio::time::timeout(raft.timeout_scale().of(RAFT_TRANSFER_TIMEOUT), transfer).await {
        Ok(Ok(())) => tracing::info!(to = successor.get(), "transferred the Raft leadership"),
        Ok(Err(error)) => tracing::warn!(%error, "could not transfer the Raft leadership"),
        Err(_elapsed) => tracing::warn!("the transfer of the Raft leadership timed out"),
    }
}
