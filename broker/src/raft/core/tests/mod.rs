//! `RaftCore`, driven by hand: one node alone, three nodes with fixed members, and groups whose
//! members change.

use std::path::Path;
use std::time::Duration;

use crate::raft::storage::RaftLimits;

mod changing_members;
mod failover;
mod group;
mod leadership;
mod lost_log;
mod single_node;
mod three_nodes;

const NOW: Duration = Duration::ZERO;
/// So small that the tests reach every limit.
const SMALL: RaftLimits = RaftLimits {
    segment_bytes: 2_000,
    snapshot_every_bytes: 3_000,
    kept_bytes: 500,
    message_bytes: 1 << 20,
    reserve_bytes: 0,
};

fn dir() -> &'static Path {
    Path::new("/data/wal/__meta")
}
