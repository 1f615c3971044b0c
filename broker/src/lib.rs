//! The Chronik broker: a Kafka-compatible server with two planes. Metadata is replicated by Raft,
//! messages by WAL streaming.
//!
//! The modules form layers, from `cli` at the top to `io` and `ids` at the bottom. A module uses only
//! modules below it. `layers.rs` lists them in this order, and a test there checks the rule.
//! `docs/overview.md` describes what each module does.

pub mod admin;
pub mod cli;
pub mod client;
pub mod config;
pub mod coordinator;
pub mod datadir;
pub mod http;
pub mod ids;
pub mod io;
pub mod kafka;
#[cfg(test)]
mod layers;
pub mod log;
pub mod logging;
pub mod metadata;
pub mod node;
#[cfg(test)]
mod planted_bugs;
pub mod protocol;
pub mod raft;
pub mod record;
pub mod security;
pub mod server;
pub mod share;
#[cfg(test)]
mod sim;
pub mod stream;
pub mod wal;
