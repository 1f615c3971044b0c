//! A node: the process that puts its parts together, and its administration.
//!
//! - [`server`]: the process of a node: its ports, threads and signals
//! - [`http`]: health checks and metrics
//! - [`node`]: starts and stops both planes and the coordinators
//! - [`admin`]: the gRPC service for the operator and for `chronik cluster`
//! - [`clock`]: the node's clock, checked against those of the others
//! - `console_backend`: what the web console gets from a node
//! - `latest_offsets`: the ends of partitions, for the lag of groups
//! - [`datadir`]: the data directory's identity, lock and format version
//!
//! `docs/overview.md` shows the crates below this one, and `layers.rs` checks what each may use.

pub mod admin;
pub mod clock;
mod console_backend;
pub mod datadir;
pub mod http;
mod latest_offsets;
#[cfg(test)]
mod layers;
pub mod node;
pub mod server;
