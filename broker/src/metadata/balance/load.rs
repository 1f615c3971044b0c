//! The load of a cluster: its nodes, and the size and traffic of each partition.

use std::collections::{BTreeMap, HashMap};

use chronik_base::ids::{NodeId, TopicPartition};

use super::PlannedMove;

/// The space in the file systems of a node's data directories, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    pub capacity: u64,
    pub free: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeSpec {
    pub id: NodeId,
    pub rack: Option<String>,
    /// `None` if it is unknown.
    pub space: Option<DiskSpace>,
    /// `chronik.max.replicas`, if it is known.
    pub max_replicas: Option<u32>,
    /// Whether the node may give and get replicas and leaders.
    pub takes_part: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionLoad {
    pub id: TopicPartition,
    /// The preferred leader is first.
    pub replicas: Vec<NodeId>,
    /// One of the replicas.
    pub leader: NodeId,
    /// The size of one replica.
    pub bytes: u64,
    /// The bytes per second from producers, and to consumers.
    pub bytes_in: u64,
    pub bytes_out: u64,
}

impl PartitionLoad {
    /// The bytes per second that the leader sends to consumers and followers.
    pub(super) fn leader_bytes_out(&self) -> u64 {
        self.bytes_out + self.bytes_in * (self.replicas.len() as u64 - 1)
    }
}

/// The sums over a node's replicas.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct NodeLoad {
    pub disk_bytes: u64,
    /// Bytes per second, with those of replication.
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub leaders: u32,
    pub replicas: u32,
    pub free_bytes: Option<u64>,
}

/// The input of the planner. Each replica is on one of the nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterLoad {
    pub nodes: Vec<NodeSpec>,
    pub partitions: Vec<PartitionLoad>,
}

impl ClusterLoad {
    /// The position of each node in `nodes`.
    pub(super) fn positions(&self) -> BTreeMap<NodeId, usize> {
        self.nodes.iter().map(|node| node.id).zip(0..).collect()
    }

    /// The load of each node, in the order of `nodes`.
    pub fn node_loads(&self) -> Vec<NodeLoad> {
        let positions = self.positions();
        let idle = |node: &NodeSpec| NodeLoad {
            free_bytes: node.space.map(|space| space.free),
            ..NodeLoad::default()
        };
        let mut loads: Vec<NodeLoad> = self.nodes.iter().map(idle).collect();
        for partition in &self.partitions {
            for replica in &partition.replicas {
                let load = &mut loads[positions[replica]];
                load.disk_bytes += partition.bytes;
                load.bytes_in += partition.bytes_in;
                load.replicas += 1;
            }
            let leader = &mut loads[positions[&partition.leader]];
            leader.bytes_out += partition.leader_bytes_out();
            leader.leaders += 1;
        }
        loads
    }

    /// The cluster after these moves, if its sizes and rates stay the same.
    #[must_use]
    pub fn after<'a>(&self, moves: impl IntoIterator<Item = &'a PlannedMove>) -> Self {
        let moves = moves.into_iter();
        let targets: HashMap<_, _> = moves.map(|it| (it.partition, &it.to)).collect();
        let mut after = self.clone();
        for partition in &mut after.partitions {
            if let Some(&target) = targets.get(&partition.id) {
                partition.replicas.clone_from(target);
                partition.leader = target[0];
            }
        }
        let loads = self.node_loads().into_iter().zip(after.node_loads());
        for (node, (old, new)) in after.nodes.iter_mut().zip(loads) {
            if let Some(space) = &mut node.space {
                let free = (space.free + old.disk_bytes).saturating_sub(new.disk_bytes);
                space.free = free.min(space.capacity);
            }
        }
        after
    }
}
