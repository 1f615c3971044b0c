//! The mirrors of other clusters, as `chronik mirror describe` shows them.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirror {
    pub name: String,
    pub source_cluster_id: String,
    pub state: MirrorState,
    pub forwards_produce: bool,
    /// Why the source can't be read. Empty if it can.
    pub source_error: String,
    /// What is not copied, and why.
    pub findings: Vec<String>,
    /// What the running promotion waits for, or why the last one was refused.
    pub obstacles: Vec<String>,
    pub acls: u32,
    pub quotas: u32,
    pub topics: Vec<MirrorTopic>,
    pub groups: Vec<MirrorGroup>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorState {
    Running,
    Promoting,
    Paused,
    Ended,
    /// Only read-only topics are left of it.
    Deleted,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorTopic {
    pub name: String,
    pub state: MirrorTopicState,
    /// Why it has failed, or what else needs attention.
    pub reason: String,
    pub partitions: u32,
    /// The offsets that are here.
    pub records: u64,
    pub lag_records: Option<u64>,
    pub lag_ms: Option<u64>,
}

/// In the order of the list: those that need attention come first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorTopicState {
    Failed,
    Stopping,
    Mirroring,
    Paused,
    Promoted,
    FailedOver,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorGroup {
    pub name: String,
    pub is_promoted: bool,
    pub is_in_sync: bool,
    pub is_active_at_source: bool,
    pub waiting_members: u32,
    pub reason: String,
}
