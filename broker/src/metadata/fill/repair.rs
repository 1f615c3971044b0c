//! Moves replicas to the racks that their partitions lack. This comes before the nodes are evened out.

use std::cmp::Reverse;

use chronik_base::ids::NodeId;

use super::FillPlan;
use crate::metadata::heartbeat::FullDisks;
use crate::metadata::image::Image;
use crate::metadata::topology::Node;

impl FillPlan<'_> {
    /// Any node that can copy a replica now may get one, not only those that are filled. A move to
    /// another node might never end.
    pub(super) fn repair_spread(&mut self, image: &Image, full_disks: &FullDisks) {
        let can_copy = |node: &&Node| {
            !node.fenced
                && !node.stopping
                && !full_disks.contains(&node.id)
                && !image.is_degraded(node.id)
                && !image.awaits_addresses(node.id)
        };
        let destinations: Vec<(NodeId, usize)> = (image.nodes_for_replicas().filter(can_copy))
            .map(|node| (node.id, image.max_replicas(node.id)))
            .collect();
        for index in 0..self.partitions.len() {
            while let Some((from, to)) = self.next_repair(image, index, &destinations) {
                self.change_replica(index, from, to);
            }
        }
    }

    /// The node that gives up its replica, and the one that gets it. Each destination has the most
    /// replicas that it can hold.
    fn next_repair(
        &self,
        image: &Image,
        index: usize,
        destinations: &[(NodeId, usize)],
    ) -> Option<(NodeId, NodeId)> {
        let (id, target) = (self.partitions[index].id, &self.partitions[index].target);
        if self.racks.is_spread(target) {
            return None;
        }
        let (to, _) = *destinations
            .iter()
            .filter(|(node, _)| self.racks.adds_rack(*node, target))
            .filter(|(node, max)| self.replica_counts[node] < *max)
            .min_by_key(|(node, _)| (self.replica_counts[node], !self.nodes.contains(node)))?;
        let isr = &image.partition(&id)?.isr;
        let spare = target.iter().copied();
        let spare = spare.filter(|node| self.racks.can_spare(*node, target));
        // Among equals this is the last, so the preferred leader stays.
        let from = spare.max_by_key(|node| {
            (
                image.node(*node).is_none() || image.drain(*node).is_some(),
                Reverse(isr.contains(node)),
                self.racks.sharing(*node, target),
                self.replica_counts.get(node),
            )
        })?;
        Some((from, to))
    }
}
