//! How many more bytes a rebuild may put on each node.

use std::collections::{BTreeMap, HashMap};

use chronik_base::ids::{NodeId, TopicPartition};

use crate::metadata::balance::DiskSpace;
use crate::metadata::heartbeat::FullDisks;
use crate::metadata::image::Image;
use crate::metadata::rebuild::Shortage;
use crate::metadata::topology::PartitionRegistration;

/// What a node says about its disks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeDisks {
    /// `None` if its file systems don't tell. Then only a full disk keeps replicas away.
    pub space: Option<DiskSpace>,
    pub replica_bytes: HashMap<TopicPartition, u64>,
}

/// Of the nodes that have answered.
pub type DiskReports = BTreeMap<NodeId, NodeDisks>;

pub(super) struct DiskRoom<'a> {
    reports: &'a DiskReports,
    /// The bytes up to the limit, once all replicas have caught up. Negative above the limit.
    left: BTreeMap<NodeId, i128>,
}

impl<'a> DiskRoom<'a> {
    pub(super) fn new(
        image: &Image,
        reports: &'a DiskReports,
        full_disks: &FullDisks,
        limit_percent: u32,
    ) -> Self {
        let left = |(node, disks): (&NodeId, &NodeDisks)| {
            let left = match disks.space {
                _ if full_disks.contains(node) => -1,
                Some(DiskSpace { capacity, free }) => {
                    let allowed = i128::from(capacity) * i128::from(limit_percent) / 100;
                    allowed - i128::from(capacity.saturating_sub(free))
                }
                None => i128::MAX,
            };
            (*node, left)
        };
        let left = reports.iter().map(left).collect();
        let mut room = Self { reports, left };
        for (id, partition) in image.partitions() {
            let replicas = partition.replicas.iter();
            for &node in replicas.filter(|it| !partition.isr.contains(it)) {
                let size = room.size(&id, partition).unwrap_or(0);
                let copied = room.bytes_on(node, &id).unwrap_or(0);
                room.take(node, size.saturating_sub(copied));
            }
        }
        room
    }

    /// The size of the leader's replica.
    pub(super) fn size(
        &self,
        id: &TopicPartition,
        partition: &PartitionRegistration,
    ) -> Option<u64> {
        self.bytes_on(partition.leader?, id)
    }

    fn bytes_on(&self, node: NodeId, id: &TopicPartition) -> Option<u64> {
        self.reports.get(&node)?.replica_bytes.get(id).copied()
    }

    /// Why the node can't take so many bytes.
    pub(super) fn shortage(&self, node: NodeId, bytes: u64) -> Option<Shortage> {
        match self.left.get(&node) {
            Some(left) => (*left < i128::from(bytes)).then_some(Shortage::DiskSpace),
            None => Some(Shortage::Reports),
        }
    }

    pub(super) fn take(&mut self, node: NodeId, bytes: u64) {
        if let Some(left) = self.left.get_mut(&node) {
            *left -= i128::from(bytes);
        }
    }
}
