//! What the metadata remembers of quorum recoveries, in which an administrator has made one survivor
//! the only voter. `state/quorum_recovery.rs` makes the change, and `docs/internals/raft.md` explains it.

use chronik_base::ids::NodeId;
use uuid::Uuid;

use super::image::Image;

/// A recovery continues at the next multiple of this Raft index. The lost voters may have gone on, but not
/// that far. Broker epochs, operator leases and the names of backups are indexes, so they jump too.
pub(super) const GENERATION_ENTRIES: u64 = 1_000_000_000_000;

/// How many quorum recoveries came before the entry at this Raft index.
pub fn generation_at(index: u64) -> u64 {
    index / GENERATION_ENTRIES
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumRecovery {
    /// Random. It tells apart two recoveries that were made from the same cluster.
    pub id: Uuid,
    /// The Raft index from which the cluster has continued.
    pub index: u64,
    /// The data directories of the lost nodes, which may never take part again.
    pub excluded: Vec<Uuid>,
}

/// Why a partition may not be served with all its records right after a quorum recovery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PartitionRisk {
    /// All its replicas were on lost nodes.
    NoReplica,
    /// No surviving replica was in sync. That of this node leads, with what it has.
    NotInSync(NodeId),
    /// Only other survivors have all its records. This is the first of them.
    WaitsFor(NodeId),
}

impl Image {
    /// Oldest first.
    pub fn quorum_recoveries(&self) -> &[QuorumRecovery] {
        &self.quorum_recoveries
    }

    /// The ids of [`Self::quorum_recoveries`]. Two nodes have the same history if the lineage of one
    /// begins with that of the other.
    pub fn lineage(&self) -> impl Iterator<Item = Uuid> {
        self.quorum_recoveries.iter().map(|it| it.id)
    }

    /// The recovery that has given up this data directory.
    pub fn exclusion_of(&self, directory: Uuid) -> Option<&QuorumRecovery> {
        let mut recoveries = self.quorum_recoveries.iter();
        recoveries.find(|it| it.excluded.contains(&directory))
    }

    /// Whether there was a quorum recovery, and the node has not registered since.
    pub fn predates_quorum_recovery(&self, node: NodeId) -> bool {
        self.quorum_recoveries.last().is_some_and(|recovery| {
            self.node(node)
                .is_none_or(|it| it.epoch.get().unsigned_abs() < recovery.index)
        })
    }
}
