//! The two planes of the broker, which share nothing but the process.
//!
//! The data plane stores messages and streams them between nodes: [`stream`] has the replicas, [`log`]
//! their segments, and [`wal`] makes appends durable. The metadata plane decides what the nodes must
//! agree on: [`metadata`] is the state machine, and [`raft`] replicates it.
//!
//! `docs/overview.md` shows the crates above and below this one.

pub mod log;
pub mod metadata;
#[cfg(any(test, feature = "testing"))]
pub mod planted_bugs;
pub mod raft;
pub mod stream;
pub mod wal;
