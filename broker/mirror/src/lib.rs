//! Mirrors another cluster, batch for batch and at the same offsets, and takes over from it.
//!
//! [`Mirroring`] is all that a node runs:
//!
//! - [`source`] reaches the other cluster, and `source_admin` asks it about its topics.
//! - [`fetcher`] copies records, and [`forwarder`] passes writes on. They run on partition leaders.
//! - [`groups`] copies offsets, on coordinators.
//! - `controller` copies topics, settings, ACLs and quotas, and promotes. It runs on the Raft leader.
//! - `nodes` lets the nodes of a cluster ask each other.
//!
//! [`MirrorService`] serves administrators, with `check` and `description`. [`reversal`] is a client of it.
//!
//! `docs/internals/mirroring.md` has the rules that comments cite by their number.

mod check;
mod context;
mod controller;
mod description;
pub mod fetcher;
mod findings;
pub mod forwarder;
pub mod groups;
mod mirroring;
mod nodes;
mod options;
pub mod reversal;
mod service;
pub mod source;
mod source_admin;
mod spec;

pub use context::MirrorContext;
pub use description::topic_state;
pub use mirroring::Mirroring;
pub use nodes::MirrorPeerService;
pub use options::{ControllerOptions, MirrorOptions};
pub use service::{MirrorService, Proposer};

/// The largest response that clients should accept. It has room for 100,000 partitions with errors.
pub const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// The messages and services of `proto/mirror.proto` and `proto/mirror_peers.proto`.
#[allow(clippy::pedantic, unreachable_pub)]
pub mod proto {
    tonic::include_proto!("chronik.mirror.v1");
}
