//! When and how the operator moves partitions between nodes, and what the status says about it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// When the operator moves partitions to other nodes.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rebalance {
    /// Only on request.
    #[default]
    Manual,
    /// After nodes were added.
    OnScale,
    /// After nodes were added, and whenever their load is uneven.
    Continuous,
}

/// Goals and limits of `rebalance: Continuous`.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Balancing {
    /// How far a node's disk use, traffic or number of leaders may be from its share before anything
    /// moves, in percent. Defaults to 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub tolerance_percent: Option<i32>,

    /// A node whose disk is fuller than this is relieved first, in percent. Defaults to 85.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 10, max = 100))]
    pub disk_limit_percent: Option<i32>,

    /// A smaller difference from a node's share of disk use moves nothing. Defaults to 100 MiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub min_disk_bytes: Option<i64>,

    /// A smaller difference from a node's share of traffic moves nothing. Defaults to 100 KiB/s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub min_traffic_bytes_per_second: Option<i64>,

    /// How fast each node may send data to new replicas. Defaults to 50 MiB/s. A new value also
    /// applies to a rebalance in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub throttle_bytes_per_second: Option<i64>,

    /// How many partitions are copied at the same time. Defaults to 10. A new value also applies to
    /// a rebalance in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1000))]
    pub max_moves: Option<i32>,
}

/// A rebalance by load.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RebalanceStatus {
    /// Number that identifies the rebalance. Later ones have higher numbers.
    pub id: i64,
    /// `Running`, `Done`, `Cancelled`, or `Expired` if the cluster was unhealthy for so long that the
    /// plan became outdated.
    pub state: String,
    /// Number of moves that are done, and of all planned moves, such as `3/10`.
    pub progress: String,
    /// Bytes that are still to be copied, by the sizes in the plan.
    pub bytes_left: i64,
    /// What the plan does, in words. Absent if somebody else began the rebalance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
}

impl RebalanceStatus {
    /// The `state` of a rebalance in progress.
    pub const RUNNING: &str = "Running";

    pub fn is_running(&self) -> bool {
        self.state == Self::RUNNING
    }
}
