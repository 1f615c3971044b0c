//! Commands that register, fence, unfence and unregister nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::ids::{BrokerEpoch, NodeId};

use super::State;
use crate::metadata::command::DirectoryReport;
use crate::metadata::election;
use crate::metadata::endpoints::ListenerEndpoints;
use crate::metadata::outcome::{Outcome, Refused};
use crate::metadata::topology::{Node, PartitionRegistration};

impl State {
    /// A registration from the same data directory replaces the old one at once. One from another
    /// data directory is refused until the old one is fenced. The broker epoch is the command's
    /// Raft index, so it grows with each registration.
    ///
    /// Kafka's brokers start fenced (KIP-631). Here a node is alive from its registration on,
    /// because it registers only once its image has caught up.
    ///
    /// `acked_may_be_lost` means that the node acknowledged records before it flushed them, and then
    /// stopped uncleanly. A replica whose directory is lost is treated like one on a wiped node.
    pub(super) fn register_node(
        &mut self,
        node: Node,
        acked_may_be_lost: bool,
        directories: DirectoryReport,
    ) -> Result<Outcome, Refused> {
        let before = self.image.nodes.get(&node.id);
        let wiped = before.is_some_and(|before| before.directory != node.directory);
        if wiped && before.is_some_and(|before| !before.fenced) {
            return Err(Refused::NodeIdInUse);
        }
        if node.newest_version < self.image.cluster_version {
            return Err(Refused::UnsupportedClusterVersion);
        }
        // The simulation can plant a bug here, to see whether it finds it.
        #[cfg(any(test, feature = "testing"))]
        let wiped = wiped && !crate::metadata::testing::WIPED_ELECTABLE.get();
        let is_new = before.is_none();
        let lost = before.map(|before| before.directory).filter(|_| wiped);
        let (id, directory) = (node.id, node.directory);
        let epoch = BrokerEpoch::new(self.image.index as i64);
        self.image.nodes.insert(
            id,
            Arc::new(Node {
                epoch,
                fenced: false,
                stopping: false,
                ..node
            }),
        );
        self.image.stop = self.image.stop.filter(|grant| grant.node != id);
        let offline: BTreeSet<_> = directories.offline.into_iter().collect();
        let lost_replicas: BTreeMap<_, _> = directories.lost.into_iter().collect();
        let is_back =
            |(node, lost)| node == id && (lost == directory || directories.online.contains(&lost));
        self.update_partitions_by_id(
            |partition| partition.replicas.contains(&id),
            |partition_id, image, minimum, partition| {
                let lost_replica = lost_replicas.get(&partition_id).copied();
                if wiped || acked_may_be_lost || lost_replica.is_some() {
                    election::remove_from_isr_and_elr(partition, id);
                }
                election::set_offline(partition, id, offline.contains(&partition_id), minimum);
                // The last leader may lead again only with the data directory with which it led.
                let lost = if partition.lost_leader.is_some_and(is_back) {
                    (partition.last_leader, partition.lost_leader) = (Some(id), None);
                    lost_replica
                } else {
                    lost_replica.or(lost)
                };
                if let Some(lost) = lost.filter(|_| partition.last_leader == Some(id)) {
                    (partition.last_leader, partition.lost_leader) = (None, Some((id, lost)));
                }
                // Rule 14: a broker that restarts never continues in its old leader epoch.
                if partition.leader.is_none_or(|leader| leader == id) {
                    election::elect(partition, minimum, |node| image.candidate(node));
                }
            },
        );
        if is_new {
            self.widen_topics();
        }
        Ok(Outcome::Registered(epoch))
    }

    /// Leaders that await addresses hand their partitions over where that has become possible.
    pub(super) fn set_endpoints(
        &mut self,
        id: NodeId,
        epoch: BrokerEpoch,
        endpoints: ListenerEndpoints,
        awaits_addresses: bool,
    ) -> Result<Outcome, Refused> {
        self.registered(id, epoch)?;
        if awaits_addresses && !endpoints.is_empty() {
            self.image.awaiting_addresses.insert(id);
        } else {
            self.image.awaiting_addresses.remove(&id);
        }
        if endpoints.is_empty() {
            self.image.endpoints.remove(&id);
        } else {
            self.image.endpoints.insert(id, Arc::new(endpoints));
        }
        let awaiting = self.image.awaiting_addresses.clone();
        self.update_partitions(
            |partition| {
                partition
                    .leader
                    .is_some_and(|leader| awaiting.contains(&leader))
            },
            |image, minimum, partition| {
                election::elect(partition, minimum, |node| image.candidate(node));
            },
        );
        Ok(Outcome::Done)
    }

    pub(super) fn set_replica_limit(&mut self, id: NodeId, max: u32) -> Result<Outcome, Refused> {
        self.image.node(id).ok_or(Refused::UnknownNode)?;
        self.image.replica_limits.insert(id, max);
        Ok(Outcome::Done)
    }

    pub(super) fn set_rack(
        &mut self,
        id: NodeId,
        epoch: BrokerEpoch,
        rack: Option<String>,
    ) -> Result<Outcome, Refused> {
        self.registered(id, epoch)?;
        self.update_node(id, |node| node.rack = rack);
        Ok(Outcome::Done)
    }

    pub(super) fn fence_node(
        &mut self,
        id: NodeId,
        epoch: BrokerEpoch,
    ) -> Result<Outcome, Refused> {
        if self.registered(id, epoch)?.fenced {
            return Ok(Outcome::Done);
        }
        self.update_node(id, |node| node.fenced = true);
        self.update_partitions(
            |partition| partition.isr.contains(&id) || partition.leader == Some(id),
            |image, minimum, partition| {
                let rest = partition
                    .isr
                    .iter()
                    .copied()
                    .filter(|&member| member != id)
                    .collect();
                election::replace_isr(partition, rest, minimum);
                if partition.leader == Some(id) {
                    election::elect(partition, minimum, |node| image.candidate(node));
                }
            },
        );
        Ok(Outcome::Done)
    }

    /// The node keeps its registration, because its process did not restart. The partitions that it
    /// led have a newer leader epoch by now.
    pub(super) fn unfence_node(
        &mut self,
        id: NodeId,
        epoch: BrokerEpoch,
    ) -> Result<Outcome, Refused> {
        if !self.registered(id, epoch)?.fenced {
            return Ok(Outcome::Done);
        }
        self.update_node(id, |node| node.fenced = false);
        self.update_partitions(
            |partition| partition.leader.is_none() && partition.replicas.contains(&id),
            |image, minimum, partition| {
                election::elect(partition, minimum, |node| image.candidate(node));
            },
        );
        Ok(Outcome::Done)
    }

    /// The cluster forgets the node's data directory. If the node registers again later, its data no
    /// longer counts. So this is refused while the node is the only possible leader of a
    /// partition. With `only_if_empty`, it must also be fenced and have no replicas.
    pub(super) fn unregister_node(
        &mut self,
        id: NodeId,
        only_if_empty: bool,
    ) -> Result<Outcome, Refused> {
        let node = self.image.node(id).ok_or(Refused::UnknownNode)?;
        if only_if_empty && !node.fenced {
            return Err(Refused::NodeAlive);
        }
        let is_blocking = |partition: &PartitionRegistration| {
            partition.replicas.contains(&id)
                && (only_if_empty || election::is_only_possible_leader(partition, id))
        };
        if self
            .image
            .partitions()
            .any(|(_, partition)| is_blocking(partition))
        {
            return Err(Refused::NodeNotEmpty);
        }
        self.image.nodes.remove(&id);
        self.image.endpoints.remove(&id);
        self.image.awaiting_addresses.remove(&id);
        self.image.drains.remove(&id);
        self.image.degraded.remove(&id);
        self.image.replica_limits.remove(&id);
        self.image.stop = self.image.stop.filter(|grant| grant.node != id);
        self.update_partitions(
            |partition| partition.replicas.contains(&id),
            |image, minimum, partition| {
                election::remove_from_isr_and_elr(partition, id);
                election::set_offline(partition, id, false, minimum);
                if partition.leader == Some(id) {
                    election::elect(partition, minimum, |node| image.candidate(node));
                }
                partition.last_leader = partition.last_leader.filter(|last| *last != id);
                partition.lost_leader = partition.lost_leader.filter(|(lost, _)| *lost != id);
            },
        );
        Ok(Outcome::Done)
    }
}
