//! The Raft node: it replicates and stores the commands of the metadata plane, and nothing else.
//! `docs/internals/raft.md` explains its rules; [`crate::metadata`] is the state that the commands
//! change.
//!
//! # The life of a proposal
//!
//! 1. **Propose.** A caller on any node passes a [`Command`](crate::metadata::Command) to
//!    `RaftNode::propose` (`node/proposing`). If another node leads, the command is sent to that
//!    node's `peers_service`. The caller's node stores the proposal's id with the channel for the
//!    answer (`proposals`).
//! 2. **Log.** The leader's `driver` collects all proposals that have arrived, and its [`core`]
//!    appends them to the log as entries. They are sent to the other members (`transport`) while
//!    [`storage`] writes and syncs them here.
//! 3. **Commit.** An entry is committed once a majority of the voters has it on disk. The leader
//!    tells the others with its next message.
//! 4. **Apply.** Each node applies committed entries in order to its own copy of the metadata
//!    (`core/ready`). The result is the same everywhere, including a refusal.
//! 5. **Image.** The driver publishes the changed metadata as a new immutable
//!    [`Image`](crate::metadata::Image), which the whole broker reads.
//! 6. **Answer.** The caller's node recognises the id in the entry that it has applied, and returns
//!    the outcome. By then the caller can see the change in the image.
//!
//! If an entry of a later term is applied first, the proposal can no longer reach the log. It had
//! no effect, so it is proposed again.
//!
//! # Reading order
//!
//! Each module uses only modules above it in this list.
//!
//! - `raft_id`, `message_check`, `error`, `stats`, `proposals`: small parts that all others use.
//! - [`storage`]: log and snapshots on disk, as raft-rs needs them.
//! - [`core`]: one Raft node without threads, sockets and clocks.
//! - [`peers`]: the messages between nodes, and who may send them; `member_list`.
//! - `driver_input`, `transport`, `driver`: the loop around the core, and its connections.
//! - `discovery`: requests to nodes that are not connected yet.
//! - `node`: [`RaftNode`], which the rest of the broker holds.
//! - `peers_service`: the gRPC service that passes peers' requests to it.
//! - [`bootstrap`]: how a node becomes part of a cluster.
//! - [`quorum_recovery`]: how a stopped node becomes the only voter.
//! - `observer`: each applied entry, for the timeline of the web console.
//! - `probe_dialler`: whether another node's process is alive, for the controller.

pub mod bootstrap;
pub mod core;
mod discovery;
mod driver;
mod driver_input;
mod error;
mod member_list;
pub mod message_check;
mod node;
mod observer;
pub mod peers;
mod peers_service;
mod probe_dialler;
pub mod proposals;
pub mod quorum_recovery;
mod raft_id;
pub mod stats;
pub mod storage;
#[cfg(test)]
mod tests;
mod transport;

pub use bootstrap::{BootstrapAction, BootstrapError, BootstrapPeers};
pub use discovery::Readmission;
pub use driver::{FatalHandler, RaftRunMode};
pub use error::RaftError;
pub use node::files::FileCheck;
pub use node::{RaftNode, RaftOptions};
pub use observer::{AppliedEntry, ApplyObserver};
pub use peers::LocalNode;
pub use peers_service::PeersService;
pub use probe_dialler::ProbeDialler;
pub use stats::RaftStats;
pub use storage::RaftLimits;
