//! The cluster and its nodes.

use serde::{Deserialize, Serialize};

use super::Traffic;

/// The cluster according to the metadata of one node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Cluster {
    /// The Raft leader. `None` during an election, and without a quorum.
    pub controller: Option<i32>,
    pub cluster_version: u32,
    /// By id.
    pub nodes: Vec<Node>,
    /// Of all topics, also of those that the caller may not describe.
    pub partitions: PartitionCounts,
    /// The first 200, by topic and partition.
    pub reassignments: Vec<Reassignment>,
    /// The bytes per second that each node may send to new replicas.
    pub reassignment_throttle: Option<u64>,
    /// The 200 worst.
    #[serde(default)]
    pub damage: Vec<Damage>,
}

/// One kind of damage of one replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Damage {
    pub topic: String,
    pub partition: i32,
    pub node: i32,
    /// As `chronik cluster status` names it.
    pub state: String,
    /// Whether records are lost unless an administrator finds another copy.
    pub is_unrepairable: bool,
    /// The first and the last offset of each range. Empty if they are not known.
    pub offsets: Vec<(i64, i64)>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionCounts {
    pub total: u32,
    /// Without a leader.
    pub offline: u32,
    /// Unavailable while the leader recovers its log from the object store.
    pub recovering: u32,
    /// With a leader, but too few in-sync replicas for acks=all.
    pub under_min_isr: u32,
    /// With a leader, and a replica that is not in sync. Those that a reassignment adds don't count.
    pub under_replicated: u32,
    /// With a leader that is not the preferred one.
    pub not_preferred: u32,
    pub reassigning: u32,
    /// With a replica that has reported damage.
    #[serde(default)]
    pub damaged: u32,
    /// With records that no replica can read.
    #[serde(default)]
    pub without_intact_copy: u32,
    /// In fewer racks than they could be.
    #[serde(default)]
    pub not_spread: u32,
}

/// A registered node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub id: i32,
    /// For clients of the console's listener. `None` if the node lacks that listener.
    pub address: Option<String>,
    pub rack: Option<String>,
    /// The version of its software.
    pub version: String,
    /// Whether it is considered dead.
    pub fenced: bool,
    pub stopping: bool,
    /// Whether it votes in Raft.
    pub voter: bool,
    pub replicas: u32,
    pub in_sync_replicas: u32,
    pub leaders: u32,
    pub drain: Option<Drain>,
    #[serde(default)]
    pub degradation: Option<Degradation>,
}

impl Node {
    pub(crate) fn is_in_maintenance(&self) -> bool {
        matches!(&self.degradation, Some(it) if it.is_maintenance)
    }

    /// Why the controller has marked it as degraded, if it has.
    pub(crate) fn degraded_because(&self) -> Option<&str> {
        let degradation = self.degradation.as_ref()?;
        (!degradation.is_maintenance).then_some(degradation.description.as_str())
    }
}

/// Why a node leads only what no other replica can, and is only in the ISRs that need it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Degradation {
    /// Whether an administrator has asked for it.
    pub is_maintenance: bool,
    /// Continues "node 2 is degraded: ".
    pub description: String,
}

/// A drain. It is complete when the node has no replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drain {
    /// The replicas that the node had at the start.
    pub initial_replicas: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reassignment {
    pub topic: String,
    pub partition: i32,
    pub original: Vec<i32>,
    pub target: Vec<i32>,
    /// The new replicas that are not in sync yet.
    pub catching_up: Vec<i32>,
}

/// What a node says about itself.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NodeStatus {
    pub node: i32,
    pub started_at_ms: i64,
    pub raft_role: RaftRole,
    pub raft_term: u64,
    /// The index of the last entry of the Raft log that it has applied.
    pub raft_applied: u64,
    pub disks: Vec<Disk>,
    /// The size of its replicas.
    pub size_bytes: u64,
    /// Open connections of Kafka clients.
    pub connections: u32,
    pub traffic: Traffic,
    /// The 99th percentile of the latency of Produce. `None` without such requests.
    pub produce_p99_ms: Option<f64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RaftRole {
    Leader,
    Follower,
    Candidate,
    Learner,
}

/// A data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    pub path: String,
    pub state: DiskState,
    /// Of its file system.
    pub total_bytes: Option<u64>,
    pub free_bytes: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskState {
    Online,
    /// It refuses appends for lack of space.
    Full,
    Stalled,
    Failed,
}
