//! Describes the cluster and its nodes, from a metadata image and the status of the Raft group.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::clock::Clock as _;
use chronik_core::metadata::{
    BrokenLinks, ClusterVersion, FullDisks, Image, Member, Node, RaftStatus, TargetRole, Topic,
    VotingRole, leaders_left,
};

use super::health;
use super::progress::{self, partitions};
use super::proto::{self, RaftRole};
use super::rebalance_reports::describe_rebalance;
use super::replica_sizes::ReplicaSizes;
use super::service::AdminService;
use crate::clock::{ClockState, DoubtedClock};

/// Describes the Raft group. The members come from the image, their progress from `status`.
pub fn raft_group(image: &Image, status: &RaftStatus) -> proto::RaftGroup {
    let member = |member: &Member| {
        let peer = status.peers.iter().find(|peer| peer.node == member.node);
        proto::RaftMember {
            node: member.node.get(),
            role: raft_role(image, status.leader, member.node).into(),
            directory: member.directory.to_string(),
            grpc_address: member.address.clone(),
            wants_vote: member.target == TargetRole::Voter,
            progress: peer.map(|peer| proto::RaftProgress {
                matched_index: peer.matched,
                receives_snapshot: peer.receives_snapshot,
                last_contact_ms: peer.since_contact.map(milliseconds),
                last_caught_up_ms: peer.since_caught_up.map(milliseconds),
            }),
        }
    };
    proto::RaftGroup {
        leader: status.leader.map(NodeId::get),
        term: status.term,
        committed: status.committed,
        members: image.all_members().map(member).collect(),
    }
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The role of a node in the Raft group.
pub fn raft_role(image: &Image, leader: Option<NodeId>, node: NodeId) -> RaftRole {
    match image.voting_role(node) {
        Some(VotingRole::Voter) if leader == Some(node) => RaftRole::Leader,
        Some(VotingRole::Voter) => RaftRole::Voter,
        Some(VotingRole::Learner) => RaftRole::Learner,
        None if image.member(node).is_some() => RaftRole::Joining,
        None => RaftRole::Unspecified,
    }
}

/// Describes all nodes and counts the replicas of each, ordered by node id.
pub fn nodes(
    image: &Image,
    leader: Option<NodeId>,
    full_disks: &FullDisks,
    broken_links: &BrokenLinks,
) -> Vec<proto::Node> {
    let counts = count_replicas(image);
    let node = |node: &Node| {
        let count = counts.get(&node.id).copied().unwrap_or_default();
        proto::Node {
            id: node.id.get(),
            directory: node.directory.to_string(),
            epoch: node.epoch.get(),
            kafka_address: chronik_core::metadata::Endpoint {
                host: node.host.clone(),
                port: node.port,
            }
            .to_string(),
            wal_address: node.wal.as_ref().map_or_default(ToString::to_string),
            grpc_address: node.grpc.as_ref().map_or_default(ToString::to_string),
            rack: node.rack.clone(),
            version: node.version.clone(),
            fenced: node.fenced,
            draining: image.drain(node.id).is_some(),
            stopping: node.stopping,
            role: raft_role(image, leader, node.id).into(),
            leaders: count.leaders,
            preferred_leaders: count.preferred_leaders,
            replicas: count.replicas,
            out_of_sync: count.out_of_sync,
            adding: count.adding,
            offline_replicas: count.offline,
            disk_full: full_disks.contains(&node.id),
            unreachable_followers: (broken_links.iter())
                .filter(|(leader, _)| *leader == node.id)
                .map(|(_, follower)| follower.get())
                .collect(),
            supported_cluster_version: node.newest_version.get(),
            degradation: image.degradation(node.id).map(|it| proto::Degradation {
                cause: it.name().to_owned(),
                description: it.to_string(),
            }),
        }
    };
    image.nodes().map(node).collect()
}

/// The number of replicas on one node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct ReplicaCounts {
    leaders: u32,
    preferred_leaders: u32,
    replicas: u32,
    out_of_sync: u32,
    adding: u32,
    offline: u32,
}

fn count_replicas(image: &Image) -> BTreeMap<NodeId, ReplicaCounts> {
    let mut counts: BTreeMap<NodeId, ReplicaCounts> = BTreeMap::new();
    for (_, _, partition) in partitions(image) {
        if let Some(leader) = partition.leader {
            counts.entry(leader).or_default().leaders += 1;
        }
        if let Some(&preferred) = partition.replicas.first() {
            counts.entry(preferred).or_default().preferred_leaders += 1;
        }
        for replica in &partition.replicas {
            let count = counts.entry(*replica).or_default();
            count.replicas += 1;
            count.offline += u32::from(partition.offline.contains(replica));
            count.out_of_sync += u32::from(!partition.isr.contains(replica));
        }
        for replica in partition.adding() {
            counts.entry(replica).or_default().adding += 1;
        }
    }
    counts
}

/// The topic with the highest replication factor.
pub fn widest_topic(image: &Image) -> Option<proto::ReplicatedTopic> {
    let replication_factor = |topic: &Topic| {
        topic
            .partitions
            .iter()
            .map(|partition| partition.target().len())
            .max()
            .unwrap_or(0)
    };
    let widest = image
        .topics()
        .max_by_key(|topic| (replication_factor(topic), std::cmp::Reverse(&topic.name)))?;
    Some(proto::ReplicatedTopic {
        topic: widest.name.to_string(),
        replication_factor: replication_factor(widest) as u32,
    })
}

/// The current stop grant, with the number of leaders that must still move away from the node.
pub fn stop_grant(image: &Image) -> Option<proto::StopGrant> {
    let grant = image.stop_grant()?;
    Some(proto::StopGrant {
        node: grant.node.get(),
        leaders_left: leaders_left(image, grant.node) as u32,
    })
}

fn doubted_clock(clock: &DoubtedClock) -> proto::DoubtedClock {
    let doubt = match clock.state {
        ClockState::Wrong => proto::ClockDoubt::Wrong,
        ClockState::Disputed => proto::ClockDoubt::Disputed,
        ClockState::Stepped => proto::ClockDoubt::Stepped,
        ClockState::Unconfirmed | ClockState::Trusted => proto::ClockDoubt::Unspecified,
    };
    proto::DoubtedClock {
        node: clock.node.get(),
        doubt: doubt.into(),
        ahead_ms: clock.ahead_ms,
    }
}

impl AdminService {
    /// Describes the whole cluster, including its drains and its rebalance.
    pub(super) async fn cluster_description(&self) -> proto::DescribeClusterResponse {
        let (status, object_storage) =
            futures::join!(self.options.quorum.describe(), self.object_storage());
        let image = self.image();
        // Only drains and rebalances need the sizes, for which other nodes must be asked.
        let sizes = if image.drains().next().is_some() || image.running_rebalance().is_some() {
            self.replica_sizes(&image).await
        } else {
            ReplicaSizes::default()
        };
        let drains = image
            .drains()
            .filter_map(|(node, _)| progress::drain(&image, &sizes, node))
            .collect();
        proto::DescribeClusterResponse {
            cluster_id: image.cluster_id().to_owned(),
            answered_by: self.options.node.get(),
            index: image.index(),
            cluster_version: image.cluster_version().get(),
            raft: Some(raft_group(&image, &status)),
            nodes: nodes(
                &image,
                status.leader,
                &self.options.metadata.full_disks(),
                &self.options.metadata.broken_links(),
            ),
            partitions: Some(health::partition_counts(&image)),
            drains,
            stop: stop_grant(&image),
            operator: image.operator().map(|lease| proto::OperatorLease {
                holder: lease.holder.clone(),
                epoch: lease.epoch,
            }),
            throttle_bytes_per_second: image.reassignment_throttle(),
            unreplicated_topics: health::unreplicated_topics(&image),
            widest_topic: widest_topic(&image),
            rebalance: describe_rebalance(&image, &sizes),
            rebuild: self.describe_rebuild(&image),
            object_storage,
            doubted_clocks: (self.options.clock.doubted_clocks(self.options.node).iter())
                .map(doubted_clock)
                .collect(),
        }
    }

    /// Describes this process.
    pub(super) fn node_description(&self) -> proto::DescribeNodeResponse {
        let image = self.image();
        let status = self.options.metadata.status();
        // The id may be registered to a process with another data directory.
        let registration = image
            .node(self.options.node)
            .filter(|node| node.directory == self.options.directory);
        let totals = self.options.replicas.totals();
        proto::DescribeNodeResponse {
            cluster_id: image.cluster_id().to_owned(),
            id: self.options.node.get(),
            directory: self.options.directory.to_string(),
            epoch: registration.map_or(0, |node| node.epoch.get()),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            role: raft_role(&image, status.leader, self.options.node).into(),
            term: status.term,
            applied_index: image.index(),
            leader: status.leader.map(NodeId::get),
            registered: registration.is_some_and(|node| !node.fenced),
            supported_cluster_version: ClusterVersion::NEWEST.get(),
            replicas: totals.replicas,
            leaders: totals.leaders,
            log_bytes: totals.bytes,
            uptime_seconds: self.options.clock.monotonic().as_secs(),
        }
    }
}
