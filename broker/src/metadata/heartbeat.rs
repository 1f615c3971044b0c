//! Heartbeats, by which the controller knows which nodes are alive: the messages, and the
//! interfaces to send and to receive them.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, NodeId};
use uuid::Uuid;

use super::clocks::ClockReport;

/// The message by which a node shows the controller that it is alive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heartbeat {
    pub node: NodeId,
    /// The id of the node's data directory.
    pub directory: Uuid,
    /// The node's registration.
    pub epoch: BrokerEpoch,
    /// The Raft index of the node's image.
    pub applied: u64,
    /// Whether the node's disk is full.
    pub disk_full: bool,
    pub disk: DiskState,
    /// What the node's system clock shows, in ms since the Unix epoch. Releases up to 0.3 don't say.
    pub time_ms: Option<i64>,
    /// Of its slowest disk. Releases up to 0.3 report neither this nor their links.
    pub syncs: Option<SyncReport>,
    /// `None` while the node starts.
    pub links: Option<LinkReport>,
}

/// How long the syncs of a disk take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SyncReport {
    pub recent: Duration,
    /// `None` unless its last syncs have together taken long enough to judge it by them.
    pub sustained: Option<Duration>,
    pub bytes_per_second: u64,
}

/// How long a node reports a failure of a link. That is longer than an attempt to connect and the pause after it.
/// A node that is short of CPU time waits longer for each attempt, so its reports have gaps, and blame others less.
pub const LINK_FAILURE_MEMORY: Duration = Duration::from_secs(4);

/// What is wrong with a leader's link to a follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkFault {
    /// It has failed lately.
    Unsteady,
    /// It has failed lately, and an ISR waits for the follower.
    Blocking,
}

/// By follower.
pub type LinkFaults = BTreeMap<NodeId, LinkFault>;

/// The percentage of a node's packets to another one that are lost.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PacketLoss {
    pub recent: u32,
    /// 0 unless packets were lost so often that it can't be one interruption.
    pub sustained: u32,
}

/// By leader or follower. Those to which no packet has got through lately are left out.
pub type PacketLosses = BTreeMap<NodeId, PacketLoss>;

/// What is wrong with the replication links of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LinkReport {
    pub faults: LinkFaults,
    pub losses: PacketLosses,
}

/// The leaders that get no records through to a follower, each with that follower. Like [`FullDisks`], the replies of
/// the controller spread them.
pub type BrokenLinks = BTreeSet<(NodeId, NodeId)>;

/// Whether a node's disk answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum DiskState {
    #[default]
    Working,
    /// An operation is waiting, but not for long enough to give up on the disk.
    Slow,
    /// An operation has taken longer than `chronik.disk.stall.timeout.ms`, and has not ended.
    Stalled,
    /// The disk answers again after a stall, but not for long yet.
    Recovering,
}

impl DiskState {
    /// Whether no operation is waiting for long.
    pub fn answers(self) -> bool {
        matches!(self, Self::Working | Self::Recovering)
    }

    /// Whether a fenced node with such a disk stays fenced.
    pub fn keeps_fenced(self) -> bool {
        matches!(self, Self::Stalled | Self::Recovering)
    }
}

/// The nodes whose disks are full. They get new replicas only if too few other nodes can. This is
/// not part of the replicated state, because it may change often: the controller learns it from
/// heartbeats, and its replies spread it.
pub type FullDisks = BTreeSet<NodeId>;

/// The controller's reply to a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HeartbeatReply {
    /// The controller accepted the heartbeat.
    Alive {
        /// Whether the node is still fenced. The controller unfences it once its image has caught
        /// up.
        fenced: bool,
        degraded: bool,
        full_disks: FullDisks,
        broken_links: BrokenLinks,
        /// Whether the controller acts on `Heartbeat::disk`. Those of 0.1 and 0.2 don't.
        reads_disk_state: bool,
        /// Controllers up to 0.3 compare no clocks, so each node is alone with its own.
        clocks: ClockReport,
    },
    /// The receiver does not lead the metadata plane.
    NotLeader {
        /// The leader, as far as the receiver knows.
        leader: Option<NodeId>,
        /// Whether the receiver's image is at least as new as the sender's, and shows the sender as fenced.
        fenced: bool,
    },
    /// The heartbeat is from an old registration: another process has registered with this node id,
    /// or the node was unregistered.
    Superseded,
}

/// Receives heartbeats. This is the controller on the node that leads the metadata plane. Any other
/// node replies `NotLeader`.
pub trait HeartbeatSink: Send + Sync + 'static {
    /// Handles a heartbeat and returns at once. The transport has verified that the sender is
    /// `heartbeat.node`.
    fn heartbeat(&self, heartbeat: &Heartbeat) -> HeartbeatReply;
}

/// A heartbeat that got no reply.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("node {to} did not reply to a heartbeat: {why}")]
pub struct HeartbeatError {
    /// The receiver.
    pub to: NodeId,
    pub why: String,
}

/// The future that `HeartbeatLink::send` returns.
pub type HeartbeatFuture<'a> =
    Pin<Box<dyn Future<Output = Result<HeartbeatReply, HeartbeatError>> + Send + 'a>>;

/// Sends heartbeats to a `HeartbeatSink` on any node, including this one. Implemented by `raft`.
pub trait HeartbeatLink: Send + Sync + 'static {
    /// Sends a heartbeat to the presumed leader. The caller sets the timeout.
    fn send<'a>(&'a self, to: NodeId, heartbeat: &'a Heartbeat) -> HeartbeatFuture<'a>;
}
