//! Starts the services that replicate partitions between this node and the others.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, NodeId};
use chronik_base::io::net::Listener;
use chronik_config::Settings;
use chronik_coordinator::peers::Peers;
use chronik_core::metadata::controller::ControllerService;
use chronik_core::metadata::{Membership as _, MetadataPlane as _};
use chronik_core::raft::{LocalNode, RaftNode};
use chronik_core::stream::links::{
    LinkMetrics, LinkTimeouts, LocalBroker, WalReceiver, WalSenderOptions, WalSenders,
};
use chronik_core::stream::{
    ReplicaManager, maintain_isrs, repair_replicas, report_directories, resign_offline_replicas,
};
use chronik_remote::read::RemoteReader;
use tokio::sync::broadcast;
use tokio_util::sync::CancellationToken;

use super::Io;
use super::replica_peers::OtherCopies;
use super::tasks::{TaskGroup, TaskResult};

/// The parts of a node that its replication services use.
pub(super) struct ReplicationServices<'a> {
    pub(super) io: &'a Io,
    pub(super) local_node: &'a LocalNode,
    pub(super) epoch: BrokerEpoch,
    pub(super) raft: &'a Arc<RaftNode>,
    pub(super) controller: &'a Arc<ControllerService>,
    pub(super) partitions: &'a Arc<ReplicaManager>,
    pub(super) settings: &'a Arc<Settings>,
    pub(super) metrics: &'a LinkMetrics,
    pub(super) store: Option<Arc<RemoteReader>>,
}

impl ReplicationServices<'_> {
    /// Starts the tasks that receive records from leaders at `listener`, send records to followers,
    /// keep the ISRs up to date, and repair damage.
    pub(super) fn start(self, listener: Box<dyn Listener>, tasks: &mut TaskGroup) {
        let local_broker = LocalBroker {
            cluster: self.local_node.cluster_id.clone(),
            node: self.local_node.node,
            directory: self.local_node.directory,
            epoch: self.epoch,
            timeouts: LinkTimeouts::new(self.local_node.timeout_scale),
        };
        let images = self.raft.subscribe();
        let receiver = WalReceiver::new(
            listener,
            local_broker.clone(),
            self.partitions.clone(),
            images.clone(),
            self.metrics.clone(),
        );
        let runtimes = self.io.link_runtimes.clone();
        tasks.spawn("receive records from leaders", |stop| async move {
            receiver.serve(runtimes, stop).await;
            Ok(())
        });
        let override_addresses = self
            .settings
            .config()
            .cluster
            .replication_followers
            .iter()
            .map(ToString::to_string)
            .collect();
        let settings = self.settings.clone();
        let senders = WalSenders::new(WalSenderOptions {
            local_broker,
            network: self.io.network.clone(),
            leaders: self.partitions.clone(),
            images,
            override_addresses,
            live_queue_bytes: self.settings.config().pool_sizes().follower_queue_bytes,
            metrics: self.metrics.clone(),
            live_lanes: Box::new(move |image| settings.pool_sizes(image).live_lanes),
            runtimes: self.io.link_runtimes.clone(),
        });
        let lost_followers = senders.lost_followers();
        tasks.spawn("send records to followers", |stop| async move {
            senders.run(stop).await;
            Ok(())
        });
        tasks.spawn("report lost followers", |stop| {
            report_lost_followers(
                lost_followers,
                self.raft.clone(),
                self.controller.clone(),
                stop,
            )
        });
        let max_lag = Duration::from_millis(
            self.settings
                .static_broker_config()
                .replica_lag_time_max_ms
                .max(0)
                .unsigned_abs(),
        );
        let isr_maintenance = maintain_isrs(
            self.partitions.clone(),
            self.raft.clone(),
            self.io.clock.clone(),
            max_lag,
        );
        tasks.spawn("maintain the ISRs", |stop| async move {
            stop.run_until_cancelled(isr_maintenance).await;
            Ok(())
        });
        let reports = report_directories(self.partitions.clone(), self.raft.clone());
        tasks.spawn("report on the data directories", |stop| async move {
            stop.run_until_cancelled(reports).await;
            Ok(())
        });
        let peers = OtherCopies {
            peers: Peers::new(self.io.network.clone(), self.raft.clone()),
            store: self.store,
        };
        let repairs = repair_replicas(self.partitions.clone(), self.raft.clone(), Arc::new(peers));
        tasks.spawn("repair damaged replicas", |stop| async move {
            stop.run_until_cancelled(repairs).await;
            Ok(())
        });
        let resignations = resign_offline_replicas(self.partitions.clone(), self.raft.clone());
        tasks.spawn("resign offline replicas", |stop| async move {
            stop.run_until_cancelled(resignations).await;
            Ok(())
        });
    }
}

/// Reports followers whose links have ended, because they may be dead. The controller then probes
/// them, and Raft does not wait until their lease ends.
async fn report_lost_followers(
    mut lost_followers: broadcast::Receiver<NodeId>,
    raft: Arc<RaftNode>,
    controller: Arc<ControllerService>,
    stop: CancellationToken,
) -> TaskResult {
    use broadcast::error::RecvError;
    loop {
        match stop.run_until_cancelled(lost_followers.recv()).await {
            None => return Ok(()),
            Some(Err(RecvError::Closed)) if stop.is_cancelled() => return Ok(()),
            Some(Err(RecvError::Closed)) => return Err("the WAL senders have ended".into()),
            // The controller notices the missed ones by their heartbeats.
            Some(Err(RecvError::Lagged(_))) => {}
            Some(Ok(node)) => {
                raft.suspect(node);
                controller.on_connection_closed(node);
            }
        }
    }
}
