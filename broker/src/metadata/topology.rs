//! The objects that the metadata describes: nodes, topics, partitions and the resources that have
//! settings.

use std::sync::Arc;

use chronik_base::ids::{
    BrokerEpoch, LeaderEpoch, NodeId, PartitionEpoch, PartitionIndex, TopicId, TopicPartition,
};
use uuid::Uuid;

use super::damage::DamagedReplica;
use super::mirror::MirrorMarks;
use super::partitions::Partitions;
use super::remote::LeaderRecovery;
use super::replication::MinInsync;

/// The version of the formats that nodes use between each other and in the metadata log. An
/// operator raises it once every node runs software that understands it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClusterVersion(u32);

impl ClusterVersion {
    pub const FIRST: Self = Self(1);
    /// Adds feature levels, transactions, and consumer, share and streams groups.
    pub const COORDINATORS: Self = Self(2);
    /// Adds ACLs, SCRAM credentials, client quotas, and the addresses of named listeners.
    pub const SECURITY: Self = Self(3);
    /// Adds what long outages and failing disks need. `docs/operate/upgrade.md` has the list.
    pub const OPERATIONS: Self = Self(4);
    /// Adds reports of damaged replicas, and their repair, and the schema registry.
    pub const INTEGRITY: Self = Self(5);
    /// Adds what a cluster needs to look after itself. [`super::Capability`] has the list.
    pub const SELF_HEALING: Self = Self(6);
    /// Adds the defaults with which nothing is lost. [`super::Capability`] has the list.
    pub const SAFE_DEFAULTS: Self = Self(7);
    /// The newest version that this software understands.
    pub const NEWEST: Self = Self::SAFE_DEFAULTS;

    /// The version with this number. `None` for 0, which is not a version.
    pub fn new(number: u32) -> Option<Self> {
        (number > 0).then_some(Self(number))
    }

    /// The version's number.
    pub fn get(self) -> u32 {
        self.0
    }
}

impl std::fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// A network address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// A host name or an IP address. IPv6 addresses have no brackets.
    pub host: String,
    pub port: u16,
}

impl std::fmt::Display for Endpoint {
    /// Formats the address as `host:port`, with brackets around an IPv6 address.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// A broker's registration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    pub id: NodeId,
    /// The id of the node's data directory.
    pub directory: Uuid,
    /// The epoch of this registration.
    pub epoch: BrokerEpoch,
    /// Whether the node is considered dead. A fenced node leads no partition and is in no ISR.
    pub fenced: bool,
    /// Whether the node is about to stop. Until it registers again it gets no new replicas, and it
    /// leads a partition only if no other replica can.
    pub stopping: bool,
    /// The host that Kafka clients connect to.
    pub host: String,
    /// The port that Kafka clients connect to.
    pub port: u16,
    /// The address of its WAL receiver. `None` for a standalone node, which has none.
    pub wal: Option<Endpoint>,
    /// The address of Raft and of the admin service. `None` for a standalone node, which serves
    /// neither.
    pub grpc: Option<Endpoint>,
    /// The setting `broker.rack`, or the content of `broker_rack_file`.
    pub rack: Option<String>,
    /// The version of the node's software.
    pub version: String,
    /// The newest cluster version that the node understands.
    pub newest_version: ClusterVersion,
}

/// A partition's change of replicas, while it is in progress (KIP-455).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reassignment {
    /// The replicas before the reassignment.
    pub original: Vec<NodeId>,
    /// The replicas after the reassignment, the preferred leader first.
    pub target: Vec<NodeId>,
    /// Whether it brings back replicas that a quorum recovery has given up. `original` has only the
    /// survivors then, so it can't be cancelled.
    pub is_refill: bool,
}

/// The mark of a node that is being drained, or that is drained and kept empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Drain {
    /// How many partitions had a replica on the node when the drain began.
    pub partitions: u32,
}

/// The permission to stop a node. A cluster has at most one at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StopGrant {
    /// The node that may stop.
    pub node: NodeId,
    /// The node's registration. The grant ends with it.
    pub epoch: BrokerEpoch,
    /// The Raft index at which the stop was granted.
    pub granted_at: u64,
}

/// The permission to operate the cluster, which one operator holds at a time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OperatorLease {
    /// The Raft index at which the lease was acquired. Commands under an older lease are refused.
    pub epoch: u64,
    /// The holder's name, for display only.
    pub holder: String,
}

/// The state of a partition: its replicas, its ISR and its leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionRegistration {
    /// All replicas, the preferred leader first. During a reassignment, the target replicas come
    /// first, then those that will be removed.
    pub replicas: Vec<NodeId>,
    /// The in-sync replicas.
    pub isr: Vec<NodeId>,
    /// The eligible leader replicas, which are outside the ISR (KIP-966).
    pub elr: Vec<NodeId>,
    /// The replicas whose data directory has failed or stalled. They are not in the ISR, and are not
    /// elected. They may be in the ELR, because the directory may come back.
    pub offline: Vec<NodeId>,
    pub leader: Option<NodeId>,
    /// The leader's broker epoch when it was elected.
    pub leader_broker_epoch: Option<BrokerEpoch>,
    /// Incremented by each leader election.
    pub leader_epoch: LeaderEpoch,
    /// Incremented by each change of this registration.
    pub partition_epoch: PartitionEpoch,
    /// The last leader, if it still has the data directory with which it led. When the ISR and the
    /// ELR are empty, only this node may become the leader.
    pub last_leader: Option<NodeId>,
    /// The last leader and the data directory with which it led, if the node has another data
    /// directory now. With the old directory it may lead again.
    pub lost_leader: Option<(NodeId, Uuid)>,
    /// The reassignment in progress.
    pub reassignment: Option<Box<Reassignment>>,
    /// Set while the leader must bring its log in line with the object store, and may not serve.
    pub recovery: Option<LeaderRecovery>,
    /// `None` unless the partition is or was mirrored, or is fenced for a mirror elsewhere.
    pub mirror: Option<Box<MirrorMarks>>,
    /// The replicas that have reported damage, by node id.
    pub damaged: Vec<DamagedReplica>,
    /// The last leader epoch whose leader may have lacked committed records. Only records of earlier
    /// epochs may be truncated although they are committed (rule 24).
    pub unclean_epoch: Option<LeaderEpoch>,
}

impl PartitionRegistration {
    /// Whether a replica has all committed records, as far as the metadata knows.
    pub fn is_eligible(&self, node: NodeId) -> bool {
        self.isr.contains(&node) || self.elr.contains(&node)
    }

    /// The replicas that the reassignment in progress adds.
    pub fn adding(&self) -> impl Iterator<Item = NodeId> {
        self.reassignment.iter().flat_map(|moving| {
            moving
                .target
                .iter()
                .filter(|node| !moving.original.contains(node))
                .copied()
        })
    }

    /// Whether the preferred leader, which is the first replica, leads the partition.
    pub fn is_led_by_preferred(&self) -> bool {
        self.leader.is_some() && self.leader == self.replicas.first().copied()
    }

    /// Whether the replica is known to have held the partition's data: it was the last leader, or
    /// it was a replica before the reassignment in progress.
    pub(super) fn was_filled(&self, replica: NodeId) -> bool {
        let original = self
            .reassignment
            .as_ref()
            .map_or(&self.replicas, |moving| &moving.original);
        self.last_leader == Some(replica) || original.contains(&replica)
    }

    /// The replicas that the reassignment in progress removes.
    pub fn removing(&self) -> impl Iterator<Item = NodeId> {
        self.replicas
            .iter()
            .filter(|node| !self.target().contains(node))
            .copied()
    }

    /// How many in-sync replicas it takes to commit a record. During a reassignment, the smaller of
    /// the old and the new replica sets counts, so that replicas that are still catching up neither
    /// delay acknowledgements nor weaken them.
    pub fn minimum_isr(&self, min_insync: MinInsync) -> usize {
        let replicas = self
            .reassignment
            .as_ref()
            .map_or(self.replicas.len(), |moving| {
                moving.original.len().min(moving.target.len())
            });
        min_insync.of(replicas)
    }

    /// How many in-sync replicas a client's write with acks=all needs. That is more than
    /// [`Self::minimum_isr`] only after a quorum recovery: the survivors commit what they have, and end
    /// transactions, but take no new records with fewer copies than the topic asks for.
    pub fn minimum_for_clients(&self, min_insync: MinInsync) -> usize {
        match &self.reassignment {
            Some(moving) if moving.is_refill => min_insync.of(moving.target.len()),
            _ => self.minimum_isr(min_insync),
        }
    }

    /// The partition's replicas, or the target replicas if a reassignment is in progress.
    pub fn target(&self) -> &[NodeId] {
        self.reassignment
            .as_ref()
            .map_or(&self.replicas, |moving| &moving.target)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topic {
    pub id: TopicId,
    pub name: Arc<str>,
    pub partitions: Partitions,
    /// The leader epoch in which its partitions begin. Earlier ones are those of a deleted topic with
    /// this name, or from before a restore.
    pub first_epoch: LeaderEpoch,
    /// The topic of which it is a restored copy. Offsets in any other namesake mean nothing here.
    pub restored_from: Option<TopicId>,
}

impl Topic {
    /// The number of replicas that its first partition has, or is going to have.
    pub fn replication_factor(&self) -> usize {
        self.partitions.first().map_or(0, |it| it.target().len())
    }

    /// The partitions with their ids.
    pub fn indexed(&self) -> impl Iterator<Item = (TopicPartition, &Arc<PartitionRegistration>)> {
        let partitions = self.partitions.iter().enumerate();
        partitions.map(|(index, partition)| (self.partition_id(index), partition))
    }

    /// The partitions that are new or differ from those of an `earlier` state of this topic. This
    /// is cheap if one was derived from the other, and linear otherwise.
    pub fn changed_since<'a>(
        &'a self,
        earlier: &'a Self,
    ) -> impl Iterator<Item = (TopicPartition, &'a Arc<PartitionRegistration>)> {
        let changed = self.partitions.changed_since(&earlier.partitions);
        changed.map(|(index, partition)| (self.partition_id(index), partition))
    }

    fn partition_id(&self, index: usize) -> TopicPartition {
        let index = i32::try_from(index)
            .ok()
            .and_then(|index| PartitionIndex::try_from(index).ok())
            .expect("partitions are counted by an i32, because a command creates them with one");
        TopicPartition {
            topic: self.id,
            partition: index,
        }
    }
}

/// A resource that can have dynamic settings.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConfigResource {
    /// A topic, by name.
    Topic(Arc<str>),
    Broker(NodeId),
    /// The default for all brokers.
    BrokerDefault,
    Group(Arc<str>),
    /// A client metrics subscription (KIP-714).
    ClientMetrics(Arc<str>),
}
