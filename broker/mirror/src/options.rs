//! The intervals and limits of mirroring. The simulation makes them tiny.

use std::time::Duration;

use crate::fetcher::FetcherOptions;
use crate::forwarder::ForwarderOptions;
use crate::groups::GroupSyncOptions;

#[derive(Debug, Clone, Default)]
pub struct MirrorOptions {
    pub controller: ControllerOptions,
    pub fetcher: FetcherOptions,
    pub forwarder: ForwarderOptions,
    pub groups: GroupSyncOptions,
}

#[derive(Debug, Clone, Copy)]
pub struct ControllerOptions {
    /// Between two searches for new topics and partitions (mirroring rule 12).
    pub topics_interval: Duration,
    /// Between two copies of the topics' settings (rule 13).
    pub settings_interval: Duration,
    /// Between two copies of the ACLs and quotas (rule 17).
    pub security_interval: Duration,
    /// How long the source's brokers must agree that a topic is gone before it fails.
    pub deletion_delay: Duration,
    /// How long the source's log ends must stand still before a promotion (rule 21).
    pub stable_end_time: Duration,
    /// Between two looks at them. Forwarding producers wait meanwhile.
    pub verify_interval: Duration,
    /// Between two searches for records that were written at the source after a promotion.
    pub late_write_interval: Duration,
    /// For how long after a promotion they are searched.
    pub late_write_watch: Duration,
    /// For a request to the source, including the connection.
    pub source_timeout: Duration,
    /// For an answer that another node has in memory.
    pub peer_timeout: Duration,
}

impl Default for ControllerOptions {
    fn default() -> Self {
        Self {
            topics_interval: Duration::from_secs(3),
            settings_interval: Duration::from_secs(30),
            security_interval: Duration::from_secs(30),
            deletion_delay: Duration::from_secs(5),
            stable_end_time: Duration::from_secs(5),
            verify_interval: Duration::from_millis(100),
            late_write_interval: Duration::from_secs(30),
            late_write_watch: Duration::from_hours(24),
            source_timeout: Duration::from_secs(20),
            peer_timeout: Duration::from_secs(2),
        }
    }
}
