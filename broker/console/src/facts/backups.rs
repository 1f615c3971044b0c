//! The object store and the backups in it.

use serde::{Deserialize, Serialize};

/// The state of a cluster's backups, as `chronik cluster status` shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backups {
    /// Of the object store. Empty if only other nodes have one.
    pub url: String,
    pub state: BackupState,
    /// What is wrong, or what the cluster waits for. Empty if all is well.
    pub reason: String,
    /// Whether backups have all topics. Otherwise they have only the tiered ones.
    pub has_all_topics: bool,
    pub interval_ms: u64,
    /// When the last complete backup began.
    pub last_complete_ms: Option<i64>,
    /// When the newest backup began that is known to restore.
    #[serde(default)]
    pub last_verified_ms: Option<i64>,
    /// The committed records that are not uploaded yet.
    pub pending_bytes: u64,
    /// The uploaded records that the partitions have now.
    pub remote_bytes: u64,
    pub tiered_topics: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupState {
    Healthy,
    /// For the first backup, or for the cluster version.
    Waiting,
    /// The cluster was restored read-only.
    ReadOnly,
    /// The last complete backup is old, or the last backup is incomplete.
    Behind,
    /// The store fails or has lost objects, or the cluster does not own its prefix.
    Failing,
}
