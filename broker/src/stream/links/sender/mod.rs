//! The leader's end of links: sends the records of the partitions that this node leads.
//!
//! Reading order: `routes` gives each partition its lane; `lane` keeps a link established, with the
//! help of `connect`; `outbound_link` drives the link; `session_manager` decides what to send;
//! `session` is the state of one partition on the link; `live_queue` brings appended records to it;
//! `progress_delay` saves sends; `throttle` slows reassignments down.

mod connect;
mod lane;
mod live_queue;
mod outbound_link;
mod progress_delay;
mod routes;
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
use futures::future::BoxFuture;
use lane::{LaneCommand, LaneTask};
use routes::LaneRoutes;
use session::SessionNumbers;
use throttle::CatchUpThrottle;
use tokio::runtime::Handle;
use tokio::sync::{broadcast, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::frame::{Lane, MAX_LIVE_LANES};
use super::handshake::{BrokerRegistration, BrokerRegistry, LocalBroker};
use super::metrics::LinkMetrics;
use crate::metadata::{Capability, Image};
use crate::stream::replication::{LeaderReplicas, LedPartition};

/// Reports of lost followers that are kept for a slow receiver.
const LOST_FOLLOWERS_CAPACITY: usize = 64;

/// The wanted number of live lanes to each follower, by the settings in an image.
pub type LiveLaneCount = Box<dyn Fn(&Image) -> usize + Send + Sync>;

pub struct WalSenderOptions {
    pub local_broker: LocalBroker,
    pub network: Arc<dyn Network>,
    pub leaders: Arc<dyn LeaderReplicas>,
    pub images: watch::Receiver<Arc<Image>>,
    /// `CHRONIK_REPLICATION_FOLLOWERS`: unless empty, these addresses replace those in the metadata
    /// image. Each follower may be at any of them.
    pub override_addresses: Vec<String>,
    /// Bytes of record batches in the live queues to each follower. A partition that does not fit
    /// moves to the catch-up lane.
    pub live_queue_bytes: usize,
    pub metrics: LinkMetrics,
    pub live_lanes: LiveLaneCount,
    /// The runtimes of the live lanes. At least one.
    pub runtimes: Vec<Handle>,
}

/// What all lanes of this node share.
struct SenderContext {
    local_broker: LocalBroker,
    network: Arc<dyn Network>,
    leaders: Arc<dyn LeaderReplicas>,
    images: watch::Receiver<Arc<Image>>,
    metrics: LinkMetrics,
    live_queue_bytes: usize,
    runtimes: Vec<Handle>,
    throttle: CatchUpThrottle,
    session_numbers: Arc<SessionNumbers>,
    /// Followers that could not be reached right after their link ended. The controller probes
    /// them, and Raft stops waiting for them.
    lost_followers: broadcast::Sender<NodeId>,
}

/// Sends records to all followers of this node, over several lanes to each.
pub struct WalSenders {
    context: Arc<SenderContext>,
    override_addresses: Option<Arc<[String]>>,
    live_lanes: LiveLaneCount,
    followers: BTreeMap<NodeId, FollowerLanes>,
    lane_tasks: JoinSet<()>,
}

/// What an image says about the lanes.
#[derive(PartialEq, Eq)]
struct LanePlan {
    registry: BrokerRegistry,
    /// The number of live lanes to each follower.
    live_lanes: u8,
}

struct FollowerLanes {
    registration: BrokerRegistration,
    live_lanes: u8,
    /// The partitions that this node leads and the follower replicates.
    replicated: Arc<BTreeMap<TopicPartition, LedPartition>>,
    routes: Arc<LaneRoutes>,
    tasks: Vec<AbortHandle>,
}

impl Drop for FollowerLanes {
    fn drop(&mut self) {
        // Each lane holds the command senders of all lanes, so none would end by itself.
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
            runtimes: options.runtimes,
            throttle: CatchUpThrottle::new(Instant::now()),
            session_numbers: Arc::default(),
            lost_followers: broadcast::Sender::new(LOST_FOLLOWERS_CAPACITY),
        };
        Self {
            context: Arc::new(context),
            override_addresses: (!override_addresses.is_empty()).then(|| override_addresses.into()),
            live_lanes: options.live_lanes,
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
    ///
    /// Boxed, so that the links are compiled and optimised with this crate, and not with the caller's.
    pub fn run(self, stop: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(self.keep_lanes(stop))
    }

    async fn keep_lanes(mut self, stop: CancellationToken) {
        let mut images = self.context.images.clone();
        let mut leadership_changes = self.context.leaders.changes();
        let mut plan = LanePlan::new(&images.borrow_and_update(), &self.live_lanes);
        loop {
            leadership_changes.mark_unchanged();
            self.update_lanes(&plan);
            // Most images leave the plan as it is.
            let live_lanes = &self.live_lanes;
            let plan_changed = async {
                while images.changed().await.is_ok() {
                    let updated = LanePlan::new(&images.borrow_and_update(), live_lanes);
                    if updated != plan {
                        return updated;
                    }
                }
                std::future::pending().await
            };
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                Some(ended) = self.lane_tasks.join_next() => drop(propagate_panic(ended)),
                updated = plan_changed => plan = updated,
                Ok(()) = leadership_changes.changed() => {}
            }
        }
    }

    /// Starts and ends lanes, and updates their partitions.
    fn update_lanes(&mut self, plan: &LanePlan) {
        let (registry, live_lanes) = (&plan.registry, plan.live_lanes);
        // A follower that registered again gets new lanes, because acknowledgements belong to a
        // registration.
        self.followers.retain(|node, lanes| {
            registry.get(*node) == Some(&lanes.registration) && lanes.live_lanes == live_lanes
        });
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
                    let registration = registration.clone();
                    FollowerLanes::start(context, tasks, node, registration, &addresses, live_lanes)
                })
                .set_partitions(replicated);
        }
    }
}

impl LanePlan {
    fn new(image: &Image, live_lanes: &LiveLaneCount) -> Self {
        // Nodes of earlier releases accept one live lane from each leader.
        let most = if image.supports(Capability::SeveralLiveLanes) {
            MAX_LIVE_LANES
        } else {
            1
        };
        Self {
            registry: BrokerRegistry::from_image(image),
            live_lanes: live_lanes(image).clamp(1, usize::from(most)) as u8,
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
        live_lanes: u8,
    ) -> Self {
        let (routes, inboxes) = LaneRoutes::new(live_lanes, context.live_queue_bytes);
        let follower_epoch = registration.epoch;
        let start = |(lane, commands)| {
            let task = LaneTask::new(
                Arc::clone(context),
                lane,
                (follower, follower_epoch),
                Arc::clone(addresses),
                commands,
                Arc::clone(&routes),
            );
            match lane {
                // The lanes of a partition to all followers share a thread, which so wakes up once
                // for an append.
                Lane::Live(number) => {
                    let runtimes = &context.runtimes;
                    tasks.spawn_on(task.run(), &runtimes[usize::from(number) % runtimes.len()])
                }
                Lane::CatchUp => tasks.spawn(task.run()),
            }
        };
        Self {
            registration,
            live_lanes,
            replicated: Arc::default(),
            tasks: inboxes.into_iter().map(start).collect(),
            routes,
        }
    }

    fn set_partitions(&mut self, replicated: BTreeMap<TopicPartition, LedPartition>) {
        if *self.replicated == replicated {
            return;
        }
        self.replicated = Arc::new(replicated);
        let command = LaneCommand::SetPartitions(Arc::clone(&self.replicated));
        self.routes.broadcast(&command);
    }
}
