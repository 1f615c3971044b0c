//! The rebuild of an absent node, as `chronik cluster status` shows it.

use chronik_base::io::printable::escape;
use chronik_server::admin::proto::Rebuild;
use serde::Serialize;

#[derive(Serialize)]
pub(super) struct RebuildRow {
    node: i32,
    state: String,
    partitions_total: u32,
    partitions_left: u32,
    partitions_moving: u32,
    partitions_blocked: u32,
    description: String,
}

impl From<Rebuild> for RebuildRow {
    fn from(it: Rebuild) -> Self {
        Self {
            node: it.node,
            state: it.state,
            partitions_total: it.partitions_total,
            partitions_left: it.partitions_left,
            partitions_moving: it.partitions_moving,
            partitions_blocked: it.partitions_blocked,
            description: it.description,
        }
    }
}

impl RebuildRow {
    pub(super) fn line(&self) -> String {
        escape(&self.description).into_owned()
    }
}
