//! The cluster according to the metadata, and the state of this node.

use std::collections::BTreeMap;

use chronik_base::ids::NodeId;
use chronik_console::facts::{
    Cluster, Damage, Degradation, Disk, DiskState, Drain, Node, NodeStatus, PartitionCounts,
    RaftRole, Reassignment,
};
use chronik_core::log::{DirState, LogDir};
use chronik_core::metadata::{self, Membership as _, MinInsync, PartitionRegistration, VotingRole};

use crate::admin::damage::{damaged_partitions, lacks_intact_copy};
use crate::admin::proto::DamageState;
use crate::console_backend::NodeBackend;
use crate::console_backend::rights::Rights;

const MAX_REASSIGNMENTS: usize = 200;
const MAX_DAMAGE: usize = 200;

impl NodeBackend {
    pub(super) fn cluster(&self, rights: &Rights<'_>) -> Cluster {
        let image = &rights.image;
        let describe = |node: &metadata::Node| Node {
            id: node.id.get(),
            address: self.client_address(image, node),
            rack: node.rack.clone(),
            version: node.version.clone(),
            fenced: node.fenced,
            stopping: node.stopping,
            voter: image.voting_role(node.id) == Some(VotingRole::Voter),
            drain: image.drain(node.id).map(|drain| Drain {
                initial_replicas: drain.partitions,
            }),
            degradation: image.degradation(node.id).map(|it| Degradation {
                is_maintenance: *it == metadata::Degradation::Maintenance,
                description: it.to_string(),
            }),
            ..Node::default()
        };
        let mut nodes: BTreeMap<_, _> = image.nodes().map(|it| (it.id, describe(it))).collect();
        let (mut partitions, mut reassignments) = (PartitionCounts::default(), Vec::new());
        for topic in image.topics() {
            let min_insync = image.min_insync_replicas(&topic.name);
            for (index, partition) in (0..).zip(&topic.partitions) {
                count_partition(&mut partitions, partition, min_insync);
                count_replicas(&mut nodes, partition);
                if let Some(moving) = &partition.reassignment
                    && reassignments.len() < MAX_REASSIGNMENTS
                    && rights.sees_topic(&topic.name)
                {
                    let catching_up = partition.adding().filter(|it| !partition.isr.contains(it));
                    reassignments.push(Reassignment {
                        topic: topic.name.to_string(),
                        partition: index,
                        original: moving.original.iter().map(|it| it.get()).collect(),
                        target: moving.target.iter().map(|it| it.get()).collect(),
                        catching_up: catching_up.map(NodeId::get).collect(),
                    });
                }
            }
        }
        partitions.not_spread = image.partitions_not_spread() as u32;
        Cluster {
            controller: self.broker.metadata.leader().map(NodeId::get),
            cluster_version: image.cluster_version().get(),
            nodes: nodes.into_values().collect(),
            partitions,
            reassignments,
            reassignment_throttle: image.reassignment_throttle(),
            damage: damage(rights),
        }
    }

    pub(super) fn node_status(&self) -> NodeStatus {
        let raft = self.raft.status();
        let replicas = self.broker.partitions.all();
        let mut disks: Vec<_> = self.broker.logs.dirs().iter().map(|it| disk(it)).collect();
        // The first directory has the metadata. Its stall takes the whole node out of service.
        if let Some(first) = disks.first_mut().filter(|_| (self.is_disk_stalled)()) {
            first.state = DiskState::Stalled;
        }
        let traffic = self.traffic.lock();
        NodeStatus {
            node: self.broker.node.get(),
            started_at_ms: self.started_at_ms,
            raft_role: match raft.role {
                metadata::RaftRole::Leader => RaftRole::Leader,
                metadata::RaftRole::Follower => RaftRole::Follower,
                metadata::RaftRole::Candidate => RaftRole::Candidate,
                metadata::RaftRole::Learner => RaftRole::Learner,
            },
            raft_term: raft.term,
            raft_applied: raft.applied,
            disks,
            size_bytes: replicas.iter().map(|it| it.log().size_bytes()).sum(),
            connections: self.diagnostics.clients.open_connections() as u32,
            traffic: traffic.of_node(),
            produce_p99_ms: traffic.produce_p99_ms(),
        }
    }
}

fn damage(rights: &Rights<'_>) -> Vec<Damage> {
    let partitions = damaged_partitions(&rights.image);
    let visible = partitions.iter().filter(|it| rights.sees_topic(&it.topic));
    let damage = visible.flat_map(|partition| {
        partition.damage.iter().map(|it| Damage {
            topic: partition.topic.clone(),
            partition: partition.partition,
            node: it.node,
            state: it.state().name().to_owned(),
            is_unrepairable: it.state() == DamageState::NoIntactCopy,
            offsets: it.offsets.iter().map(|it| (it.first, it.last)).collect(),
        })
    });
    damage.take(MAX_DAMAGE).collect()
}

fn count_partition(
    counts: &mut PartitionCounts,
    partition: &PartitionRegistration,
    min_insync: MinInsync,
) {
    counts.total += 1;
    counts.reassigning += u32::from(partition.reassignment.is_some());
    counts.damaged += u32::from(!partition.damaged.is_empty());
    counts.without_intact_copy += u32::from(lacks_intact_copy(partition));
    if partition.leader.is_none() {
        counts.offline += 1;
        return;
    }
    counts.recovering += u32::from(partition.recovery.is_some());
    let is_missing =
        |node| !partition.isr.contains(node) && !partition.adding().any(|it| it == *node);
    counts.under_replicated += u32::from(partition.replicas.iter().any(is_missing));
    counts.under_min_isr +=
        u32::from(partition.isr.len() < partition.minimum_for_clients(min_insync));
    counts.not_preferred += u32::from(!partition.is_led_by_preferred());
}

fn count_replicas(nodes: &mut BTreeMap<NodeId, Node>, partition: &PartitionRegistration) {
    for id in &partition.replicas {
        if let Some(node) = nodes.get_mut(id) {
            node.replicas += 1;
            node.in_sync_replicas += u32::from(partition.isr.contains(id));
            node.leaders += u32::from(partition.leader == Some(*id));
        }
    }
}

fn disk(dir: &LogDir) -> Disk {
    let space = dir.space();
    Disk {
        path: dir.path().display().to_string(),
        state: match dir.status().state() {
            DirState::Online if dir.is_full() => DiskState::Full,
            DirState::Online => DiskState::Online,
            DirState::Stalled => DiskState::Stalled,
            DirState::Failed(_) => DiskState::Failed,
        },
        total_bytes: space.map(|it| it.total_bytes),
        free_bytes: space.map(|it| it.free_bytes),
    }
}
