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

/// What has become of the records that waited for a dead-letter topic, since the node started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DeadLetterCounters {
    /// Written as the group's settings ask.
    pub written: u64,
    /// Written without the key and the value that were to be copied.
    pub without_copy: u64,
    /// Not written, because the group no longer has a dead-letter topic.
    pub dropped: u64,
    /// Attempts to write that have failed.
    pub failures: u64,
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
    /// The records that wait for the dead-letter topic.
    pub archiving: i64,
}

#[derive(Debug, Clone, Default)]
pub struct ShareMetrics {
    pub sessions: usize,
    pub counters: ShareCounters,
    pub dead_letters: DeadLetterCounters,
    pub partitions: Vec<SharePartitionMetrics>,
}
