//! The metrics of share partitions, for `/metrics`.

use std::sync::Arc;

use super::AcknowledgeType;

/// What has happened on this node since it started.
#[derive(Debug, Clone, Copy, Default)]
pub struct ShareCounters {
    /// Records, in the order of [`AcknowledgeType::ALL`].
    pub acknowledged: [u64; AcknowledgeType::ALL.len()],
    /// Records whose lock expired.
    pub expired: u64,
    /// Reads and writes of state that the share coordinator did not complete.
    pub coordinator_failures: u64,
}

#[derive(Debug, Clone)]
pub struct SharePartitionMetrics {
    pub group: Arc<str>,
    pub topic: Arc<str>,
    pub partition: i32,
    /// The offsets below the high watermark that are not done with.
    pub lag: i64,
    /// The records that members hold.
    pub acquired: i64,
}

#[derive(Debug, Clone, Default)]
pub struct ShareMetrics {
    pub sessions: usize,
    pub counters: ShareCounters,
    pub partitions: Vec<SharePartitionMetrics>,
}
