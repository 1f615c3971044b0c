//! The `chronik` binary: its command line, and the process that puts the parts of a node together.
//!
//! - [`cli`]: the commands
//! - [`server`]: the process of a node: its ports, threads and signals
//! - [`http`]: health checks and metrics
//! - [`node`]: starts and stops both planes and the coordinators
//! - [`admin`]: the gRPC service for the operator and for `chronik cluster`
//! - [`datadir`]: the data directory's identity, lock and format version
//! - `sim`: whole clusters on simulated disks and networks, in tests only
//!
//! `docs/overview.md` shows the crates below this one, and `layers.rs` checks what each may use.

pub mod admin;
pub mod cli;
pub mod datadir;
pub mod http;
#[cfg(test)]
mod layers;
pub mod node;
pub mod server;
#[cfg(test)]
mod sim;
