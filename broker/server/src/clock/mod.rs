//! The clock of a node: that of its system, checked against the other nodes' with each heartbeat.
//! `docs/operate/clocks.md` has the rules, and `known_time` decides by them.

mod known_time;

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use chronik_base::ids::NodeId;
use chronik_base::io::clock::Clock;
use chronik_core::metadata::clocks::{ClockConsensus, ClockReport};
use chronik_core::metadata::heartbeat::{HeartbeatFuture, HeartbeatLink};
use chronik_core::metadata::{Heartbeat, HeartbeatReply, MetadataPlane};
pub use known_time::ClockState;
use known_time::{KnownTime, Reading};

/// The clock that all parts of a node use.
pub struct NodeClock {
    system: Arc<dyn Clock>,
    /// Each append reads this. Only the task that sends heartbeats changes it.
    known: ArcSwap<KnownTime>,
    report: ArcSwap<ClockReport>,
}

/// A clock that its node does not trust.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DoubtedClock {
    pub node: NodeId,
    pub state: ClockState,
    /// How far it is ahead of the time that it was compared with.
    pub ahead_ms: i64,
}

fn read(system: &dyn Clock) -> Reading {
    Reading {
        system_ms: system.wall_ms(),
        monotonic_ms: system.monotonic().as_millis() as i64,
    }
}

impl NodeClock {
    /// `last_known_ms` is the last time for expiry of the node's previous run.
    pub fn new(system: Arc<dyn Clock>, last_known_ms: Option<i64>) -> Arc<Self> {
        Arc::new(Self {
            known: ArcSwap::from_pointee(KnownTime::at_start(last_known_ms, read(&*system))),
            report: ArcSwap::default(),
            system,
        })
    }

    pub fn state(&self) -> ClockState {
        self.known.load().state()
    }

    /// How far the system's clock is ahead of the time that this node knows.
    pub fn ahead_ms(&self) -> i64 {
        self.known.load().error_ms(read(&*self.system))
    }

    /// The doubted clocks of the cluster, as this node, `local`, knows them. Ordered by node.
    pub fn doubted_clocks(&self, local: NodeId) -> Vec<DoubtedClock> {
        let report = self.report.load();
        let (state, errors_ms) = match report.consensus {
            ClockConsensus::Majority(_) => (ClockState::Wrong, report.errors_ms.clone()),
            ClockConsensus::Disputed => (ClockState::Disputed, report.errors_ms.clone()),
            ClockConsensus::Alone => (self.state(), [(local, self.ahead_ms())].into()),
        };
        let is_doubted = !matches!(state, ClockState::Trusted | ClockState::Unconfirmed);
        let doubted = |(node, ahead_ms)| DoubtedClock {
            node,
            state,
            ahead_ms,
        };
        let errors_ms = errors_ms.into_iter().filter(|_| is_doubted);
        errors_ms.map(doubted).collect()
    }

    fn update(&self, report: &ClockReport, has_peers: bool) {
        let (mut known, now) = (**self.known.load(), read(&*self.system));
        let before = known.state();
        known.update(report.consensus, has_peers, now);
        self.known.store(Arc::new(known));
        self.report.store(Arc::new(report.clone()));
        let ahead_seconds = known.error_ms(now) / 1000;
        match known.state() {
            state if state == before => {}
            ClockState::Unconfirmed => {}
            ClockState::Trusted if before == ClockState::Unconfirmed => {}
            ClockState::Trusted => tracing::info!("this node trusts its clock again"),
            ClockState::Wrong => {
                tracing::warn!(
                    ahead_seconds,
                    "this node's clock differs from that of most nodes, so nothing expires by time here until it is set"
                );
            }
            ClockState::Disputed => {
                tracing::warn!(
                    "the clocks of the nodes differ and have no majority, so nothing expires by time until they are set"
                );
            }
            ClockState::Stepped => {
                tracing::warn!(
                    ahead_seconds,
                    "this node's clock has jumped, or the node was stopped for long; for an hour, things expire by the earlier of the two times"
                );
            }
        }
    }
}

impl Clock for NodeClock {
    fn wall_ms(&self) -> i64 {
        self.known.load().wall_ms(read(&*self.system))
    }

    fn expiry_ms(&self) -> Option<i64> {
        self.known.load().expiry_ms(read(&*self.system))
    }

    fn system_ms(&self) -> i64 {
        self.system.wall_ms()
    }

    fn monotonic(&self) -> Duration {
        self.system.monotonic()
    }
}

/// Adds the time to each heartbeat, and passes the controller's comparison to the node's clock.
pub struct TimedHeartbeats {
    pub link: Arc<dyn HeartbeatLink>,
    pub plane: Arc<dyn MetadataPlane>,
    pub clock: Arc<NodeClock>,
}

impl HeartbeatLink for TimedHeartbeats {
    fn send<'a>(&'a self, to: NodeId, heartbeat: &'a Heartbeat) -> HeartbeatFuture<'a> {
        Box::pin(async move {
            let heartbeat = Heartbeat {
                time_ms: Some(self.clock.system_ms()),
                ..heartbeat.clone()
            };
            let reply = self.link.send(to, &heartbeat).await?;
            if let HeartbeatReply::Alive { clocks, .. } = &reply {
                let has_peers = self.plane.image().nodes().nth(1).is_some();
                self.clock.update(clocks, has_peers);
            }
            Ok(reply)
        })
    }
}
