//! Nodes that run, but on which no application should wait. `docs/decisions/0040-degraded-nodes.md` has the reasons.
//!
//! A degraded node is elected leader only if no healthy replica is eligible, and stays in an ISR only if that would
//! otherwise be too small. It keeps replicating, so it can rejoin quickly when another node fails.

use std::fmt;
use std::time::Duration;

use chronik_base::ids::NodeId;

use super::image::Image;
use super::topology::PartitionRegistration;

/// An ISR gives up a degraded or unreachable member only if so many others remain, even if its minimum is 1.
pub const MIN_COPIES: usize = 2;

/// Why a node is degraded, with the figures at the time of the decision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Degradation {
    SlowDisk {
        sync_time: Duration,
        /// The median of the other nodes.
        others: Duration,
    },
    /// Records don't get through between the node and these.
    BrokenLinks { peers: Vec<NodeId> },
    /// Of the packets on the links of the node, and on those between other nodes.
    PacketLoss { percent: u32, others_percent: u32 },
    /// It was fenced for its silence, and returned without a restart, so many times.
    Unreliable { outages: u32 },
    /// An administrator has asked for it. Only an administrator ends it.
    Maintenance,
}

impl Degradation {
    /// All values of [`Self::name`].
    pub const NAMES: [&str; 5] = [
        "slow_disk",
        "broken_links",
        "packet_loss",
        "unreliable",
        "maintenance",
    ];

    /// The label of the metric.
    pub const fn name(&self) -> &'static str {
        Self::NAMES[match self {
            Self::SlowDisk { .. } => 0,
            Self::BrokenLinks { .. } => 1,
            Self::PacketLoss { .. } => 2,
            Self::Unreliable { .. } => 3,
            Self::Maintenance => 4,
        }]
    }
}

/// Continues "node 2 is degraded: ".
impl fmt::Display for Degradation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SlowDisk { sync_time, others } => write!(
                f,
                "its syncs take {} ms, those of the others {} ms",
                sync_time.as_millis(),
                others.as_micros().div_ceil(1000)
            ),
            Self::BrokenLinks { peers } => {
                let peers: Vec<String> = peers.iter().map(NodeId::to_string).collect();
                write!(
                    f,
                    "replication fails between it and nodes {}",
                    peers.join(", ")
                )
            }
            Self::PacketLoss {
                percent,
                others_percent,
            } => write!(
                f,
                "its links lose {percent} % of their packets, those of the others {others_percent} %"
            ),
            Self::Unreliable { outages } => {
                write!(f, "it has lost contact with the controller {outages} times")
            }
            Self::Maintenance => f.write_str("it is in maintenance"),
        }
    }
}

impl PartitionRegistration {
    /// Whether a reassignment needs this replica in the ISR, to end and to leave enough copies.
    pub fn move_needs(&self, node: NodeId, minimum: usize) -> bool {
        let target = self.target();
        let is_essential = target.contains(&node) && target.len() <= minimum.max(MIN_COPIES);
        self.reassignment.is_some() && (is_essential || self.adding().any(|it| it == node))
    }
}

impl Image {
    /// The mark outlasts a restart of the node.
    pub fn degradation(&self, node: NodeId) -> Option<&Degradation> {
        self.degraded.get(&node)
    }

    pub fn is_degraded(&self, node: NodeId) -> bool {
        self.degraded.contains_key(&node)
    }

    /// By node id.
    pub fn degraded_nodes(&self) -> impl Iterator<Item = (NodeId, &Degradation)> {
        self.degraded.iter().map(|(&node, cause)| (node, cause))
    }

    /// Whether more than half of all nodes are heard, and neither fenced, stopping nor degraded, not counting this one.
    pub(super) fn has_healthy_majority_without(
        &self,
        node: NodeId,
        is_heard: impl Fn(NodeId) -> bool,
    ) -> bool {
        let healthy = self
            .nodes()
            .filter(|it| it.id != node && !it.fenced && !it.stopping && !self.is_degraded(it.id));
        healthy.filter(|it| is_heard(it.id)).count() * 2 > self.nodes.len()
    }
}
