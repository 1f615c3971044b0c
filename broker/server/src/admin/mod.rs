//! The admin service: cluster administration over gRPC, for the operator and `chronik cluster`.
//!
//! Any node answers. It answers reads from its own metadata image, and asks other nodes for what
//! only they know, such as the progress of the Raft members and the sizes of replicas. Writes
//! become metadata commands.
//!
//! Reading order:
//!
//! - [`proto`] has the messages, [`service`] one function for each RPC.
//! - `caller` checks who may call.
//! - [`describe`] and [`health`] describe the cluster, [`progress`] its drains and reassignments.
//!   Most of this is pure functions of a metadata image.
//! - [`partition_requests`] turns requests about partitions into metadata commands, [`configs`]
//!   those about settings. `members` changes the Raft group, [`stops`] lets nodes stop.
//!   `maintenance` begins and ends the maintenance of a node.
//! - `topics`, `users` and [`acls`] change topics, passwords, quotas and ACLs. [`replica_plan`] plans
//!   another replication factor.
//! - `kafka_requests` passes requests that describe topics and groups on to Kafka's APIs.
//! - `rebalance` plans, starts and cancels rebalances, with the `load_reports` of all nodes.
//!   `rebalance_reports` describes them.
//! - `rebuild` moves the replicas of a node that stays away, with the same reports.
//! - `backups` takes backups, and has leaders upload for them. `object_storage` describes their state.
//!   `restores` restores single topics, and takes the prefix back from a restored cluster.
//! - `damage` describes damaged replicas, and accepts losses. `scrub` checks this node's logs.
//! - `proposals` proposes the commands, `refusal` explains errors to people.
//! - [`nodes`], [`replica_sizes`] and [`quorum`] ask other nodes, `drain_watch` follows a drain.

pub mod acls;
mod backups;
mod caller;
pub mod configs;
pub(crate) mod damage;
pub mod describe;
mod drain_watch;
pub mod health;
mod kafka_requests;
mod load_reports;
mod maintenance;
mod members;
pub mod nodes;
mod object_storage;
pub mod partition_requests;
pub mod progress;
mod proposals;
pub mod proto;
pub mod quorum;
mod rebalance;
mod rebalance_reports;
mod rebuild;
mod refusal;
pub mod replica_plan;
pub mod replica_sizes;
mod restores;
mod scrub;
pub mod service;
pub mod stops;
#[cfg(test)]
mod tests;
mod topics;
mod users;

pub use backups::{ObjectStorage, backup_call_timeout, describe_backup};
pub use caller::{CallerAuthenticator, ClaimedIdentity};
pub use kafka_requests::KafkaResponder;
pub use nodes::{AdminServiceClient, GrpcNodes, OtherNodes, channel, client};
pub use quorum::LeaderView;
pub(crate) use refusal::refusal;
pub use replica_sizes::{LocalReplicas, ReplicaTotals};
pub use service::{AdminOptions, AdminService};
