//! Topics and their partitions.

use std::ops::AddAssign;

use serde::{Deserialize, Serialize};

/// The rates of producers and consumers. Replication does not count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct Traffic {
    pub bytes_in: f64,
    pub bytes_out: f64,
    pub records_in: f64,
}

impl AddAssign for Traffic {
    fn add_assign(&mut self, other: Self) {
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.records_in += other.records_in;
    }
}

/// A topic on one node, or on all of them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct TopicStatus {
    pub traffic: Traffic,
    /// The partitions whose leaders have answered. If some are missing, `records` and `size_bytes`
    /// are too small.
    pub partitions: u32,
    /// The offsets from the log start to the high watermark. Compaction leaves fewer records.
    pub records: u64,
    /// The size of the leaders' replicas. `None` without DESCRIBE on the cluster.
    pub size_bytes: Option<u64>,
    /// The size of all replicas. `None` without DESCRIBE on the cluster.
    pub disk_bytes: Option<u64>,
    /// The size of the uploaded records. `None` unless it is tiered, and without DESCRIBE on the cluster.
    #[serde(default)]
    pub remote_bytes: Option<u64>,
}

impl AddAssign for TopicStatus {
    fn add_assign(&mut self, other: Self) {
        let sum = |a: Option<u64>, b| a.into_iter().chain(b).reduce(u64::saturating_add);
        self.traffic += other.traffic;
        self.partitions = self.partitions.saturating_add(other.partitions);
        self.records = self.records.saturating_add(other.records);
        self.size_bytes = sum(self.size_bytes, other.size_bytes);
        self.disk_bytes = sum(self.disk_bytes, other.disk_bytes);
        self.remote_bytes = sum(self.remote_bytes, other.remote_bytes);
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartitionSelection {
    /// By topic and index.
    Listed(Vec<(String, i32)>),
    /// Those with a follower that is out of sync or behind: the worst 200 of each leader.
    Behind,
}

/// A partition as its leader sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionStatus {
    pub topic: String,
    pub partition: i32,
    pub leader: i32,
    pub log_start: i64,
    pub high_watermark: i64,
    pub log_end: i64,
    /// The size of the leader's replica.
    pub size_bytes: u64,
    pub followers: Vec<Follower>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Follower {
    pub node: i32,
    pub in_sync: bool,
    /// One past the last record that it has flushed. `None` if this leader has not heard of it.
    pub acknowledged: Option<i64>,
    /// The records that the leader has flushed, and the follower has not.
    pub lag: Option<u64>,
}
