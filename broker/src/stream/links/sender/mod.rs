//! The leader's end of links: sends the records of the partitions that this node leads.
//!
//! Reading order: `lane` keeps a link established, with the help of `connect`; `outbound_link`
//! drives the link; `session_manager` decides what to send; `session` is the state of one partition
//! on the link; `live_queue` brings appended records to it; `throttle` slows reassignments down.

mod connect;
mod lane;
mod live_queue;
mod outbound_link;
mod session;
mod session_manager;
#[cfg(test)]
mod tests;
mod throttle;

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ids::{NodeId, TopicPartition};
use chronik_base::io::net::Network;
use chronik_base::io::propagate_panic;
use lane::{LaneCommand, LaneTask};
use session::SessionNumbers;
use throttle::CatchUpThrottle;
use tokio::sync::{broadcast, mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::frame::Lane;
use super::handshake::{BrokerRegistration, BrokerRegistry, LocalBroker};
use super::metrics::LinkMetrics;
use crate::metadata::Image;
use crate::stream::replication::{LeaderReplicas, LedPartition};

/// Reports of lost followers that are kept for a slow receiver.
const LOST_FOLLOWERS_CAPACITY: usize = 64;

pub struct WalSenderOptions {
    pub local_broker: LocalBroker,
    pub network: Arc<dyn Network>,
    pub leaders: Arc<dyn LeaderReplicas>,
    pub images: watch::Receiver<Arc<Image>>,
    /// `CHRONIK_REPLICATION_FOLLOWERS`: unless empty, these addresses replace those in the metadata
    /// image. Each follower may be at any of them.
    pub override_addresses: Vec<String>,
    /// Bytes of record batches in the live queue of each follower. A partition that does not fit
    /// moves to the catch-up lane.
    pub live_queue_bytes: usize,
    pub metrics: LinkMetrics,
}

/// What all lanes of this node share.
struct SenderContext {
    local_broker: LocalBroker,
    network: Arc<dyn Network>,
    leaders: Arc<dyn LeaderReplicas>,
    images: watch::Receiver<Arc<Image>>,
    metrics: LinkMetrics,
    live_queue_bytes: usize,
    throttle: CatchUpThrottle,
    session_numbers: Arc<SessionNumbers>,
    /// Followers that could not be reached right after their link ended. The controller probes
    /// them, and Raft stops waiting for them.
    lost_followers: broadcast::Sender<NodeId>,
}

/// Sends records to all followers of this node, over two lanes to each.
pub struct WalSenders {
    context: Arc<SenderContext>,
    override_addresses: Option<Arc<[String]>>,
    followers: BTreeMap<NodeId, FollowerLanes>,
    lane_tasks: JoinSet<()>,
}

struct FollowerLanes {
    registration: BrokerRegistration,
    /// The partitions that this node leads and the follower replicates.
    replicated: Arc<BTreeMap<TopicPartition, LedPartition>>,
    live: mpsc::UnboundedSender<LaneCommand>,
    catch_up: mpsc::UnboundedSender<LaneCommand>,
    tasks: [AbortHandle; 2],
}

impl Drop for FollowerLanes {
    fn drop(&mut self) {
        // Each lane holds a command sender of the other one, so neither would end by itself.
        self.tasks.iter().for_each(AbortHandle::abort);
    }
}

impl WalSenders {
    pub fn new(options: WalSenderOptions) -> Self {
        let override_addresses = options.override_addresses;
        let context = SenderContext {
            local_broker: options.local_broker,
            network: options.network,
            leaders: options.leaders,
            images: options.images,
            metrics: options.metrics,
            live_queue_bytes: options.live_queue_bytes,
            throttle: CatchUpThrottle::new(Instant::now()),
            session_numbers: Arc::default(),
            lost_followers: broadcast::Sender::new(LOST_FOLLOWERS_CAPACITY),
        };
        Self {
            context: Arc::new(context),
            override_addresses: (!override_addresses.is_empty()).then(|| override_addresses.into()),
            followers: BTreeMap::new(),
            lane_tasks: JoinSet::new(),
        }
    }

    /// Receives a follower's id when its connection has ended and a new one failed, which probably
    /// means that its process is gone.
    pub fn lost_followers(&self) -> broadcast::Receiver<NodeId> {
        self.context.lost_followers.subscribe()
    }

    /// Runs until `stop`, which closes all links.
    pub async fn run(mut self, stop: CancellationToken) {
        let mut images = self.context.images.clone();
        let mut leadership_changes = self.context.leaders.changes();
        let mut registry = BrokerRegistry::from_image(&images.borrow_and_update());
        loop {
            leadership_changes.mark_unchanged();
            self.update_lanes(&registry);
            // Most images leave the registrations as they are.
            let registry_changed = async {
                while images.changed().await.is_ok() {
                    let updated = BrokerRegistry::from_image(&images.borrow_and_update());
                    if updated != registry {
                        return updated;
                    }
                }
                std::future::pending().await
            };
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                Some(ended) = self.lane_tasks.join_next() => drop(propagate_panic(ended)),
                updated = registry_changed => registry = updated,
                Ok(()) = leadership_changes.changed() => {}
            }
        }
    }

    /// Starts and ends lanes, and updates their partitions.
    fn update_lanes(&mut self, registry: &BrokerRegistry) {
        // A follower that registered again gets new lanes, because acknowledgements belong to a
        // registration.
        self.followers
            .retain(|node, lanes| registry.get(*node) == Some(&lanes.registration));
        let local_node = self.context.local_broker.node;
        for (node, registration) in registry.iter().filter(|(node, _)| *node != local_node) {
            let led_partitions = self.context.leaders.led_partitions_for(node).into_iter();
            let replicated: BTreeMap<_, _> =
                led_partitions.map(|led| (led.partition, led)).collect();
            if replicated.is_empty() && !self.followers.contains_key(&node) {
                continue;
            }
            let registered_address = || Some([registration.wal_address.clone()?].into());
            let Some(addresses) = self.override_addresses.clone().or_else(registered_address)
            else {
                continue;
            };
            let (context, tasks) = (&self.context, &mut self.lane_tasks);
            self.followers
                .entry(node)
                .or_insert_with(|| {
                    FollowerLanes::start(context, tasks, node, registration.clone(), &addresses)
                })
                .set_partitions(replicated);
        }
    }
}

impl FollowerLanes {
    fn start(
        context: &Arc<SenderContext>,
        tasks: &mut JoinSet<()>,
        follower: NodeId,
        registration: BrokerRegistration,
        addresses: &Arc<[String]>,
    ) -> Self {
        let (live, live_commands) = mpsc::unbounded_channel();
        let (catch_up, catch_up_commands) = mpsc::unbounded_channel();
        let mut start = |lane, commands, other_lane: &mpsc::UnboundedSender<LaneCommand>| {
            let task = LaneTask::new(
                Arc::clone(context),
                lane,
                follower,
                Arc::clone(addresses),
                commands,
                other_lane.clone(),
            );
            tasks.spawn(task.run())
        };
        let tasks = [
            start(Lane::Live, live_commands, &catch_up),
            start(Lane::CatchUp, catch_up_commands, &live),
        ];
        Self {
            registration,
            replicated: Arc::default(),
            live,
            catch_up,
            tasks,
        }
    }

    fn set_partitions(&mut self, replicated: BTreeMap<TopicPartition, LedPartition>) {
        if *self.replicated == replicated {
            return;
        }
        self.replicated = Arc::new(replicated);
        // The catch-up lane first, because it ignores partitions from the live lane that it does
        // not know.
        for lane in [&self.catch_up, &self.live] {
            // Fails if the lane panicked, which `run` propagates.
            let _ = lane.send(LaneCommand::SetPartitions(Arc::clone(&self.replicated)));
        }
    }
}
