//! The data plane: the replicas of this node, and their replication.
//!
//! - `ReplicaManager` follows the metadata image. It opens and deletes logs, and gives each
//!   `Partition` its role.
//! - A `Partition` is one replica. As the leader it appends records, moves the high watermark and
//!   acknowledges. As a follower it obeys the sessions of its leader.
//! - `links` carries records between nodes. `replication` is the interface between the two.
//! - `repair` reports damaged replicas, and repairs them from others.
//! - `LoadMeter` measures the traffic of each replica, for balancing.
//!
//! The modules that decide do no I/O: `isr` (the high watermark), `isr_planner` (which followers
//! join and leave the ISR), `resume_point` (where a follower truncates its log), `follower_session`
//! (which leader a follower obeys) and `append_subscribers` (what followers are sent, and when).

mod append_subscribers;
mod error;
mod follower_session;
mod isr;
mod isr_changes;
mod isr_maintenance;
mod isr_planner;
mod lease;
mod link_faults;
pub mod links;
mod load_meter;
mod partition;
mod repair;
mod replica_manager;
pub mod replication;
mod resume_point;
mod signals;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod waiters;

use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, PartitionIndex};
pub use error::PartitionError;
pub use isr_changes::{IsrCounters, ShrinkReason};
pub use isr_maintenance::maintain_isrs;
pub use link_faults::watch_links;
pub use load_meter::{LoadMeter, LoadReport, LoadSource, ReplicaLoad};
pub use partition::{
    Acks, AppendReceipt, AppendRequest, LogRecovery, MirrorPosition, Partition, ReadRequest,
    RecoveryCause,
};
pub use repair::{MAX_DESCRIBED, PIECE_BYTES, ReplicaPeers, ReplicaSummary, repair_replicas};
pub use replica_manager::{
    ReplicaManager, finish_mirror_resets, move_replicas, report_directories,
    resign_offline_replicas, skip_recoveries,
};
pub use waiters::{AckWaiter, DataWaiter};

use crate::log::LogConfig;
pub use crate::log::{MirrorAppend, MirrorStop};
use crate::metadata::{Image, MinInsync};

/// Follows the leaderships of this node, in their order. Implemented by coordinators.
pub trait LeadershipListener: Send + Sync {
    /// This node begins to lead the partition.
    fn elected(&self, partition: &Arc<Partition>, epoch: LeaderEpoch);
    /// This node no longer leads the partition, or the topic was deleted.
    fn resigned(&self, topic: &str, partition: PartitionIndex);
}

/// The effective settings of a topic: its own, or else those of the brokers, or else Kafka's
/// defaults.
pub trait TopicSettings: Send + Sync {
    /// The settings of the topic's logs.
    fn log_config(&self, image: &Image, topic: &str) -> Arc<LogConfig>;
    /// `min.insync.replicas`.
    fn min_insync_replicas(&self, image: &Image, topic: &str) -> MinInsync;
}
