//! The metadata image: an immutable snapshot of the replicated state, which the rest of the broker
//! reads.
//!
//! Its maps are persistent trees. Consecutive images share everything that did not change, so a new
//! image is cheap, and the cost of comparing two images depends only on their differences.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ids::{BrokerEpoch, NodeId, ProducerId, TopicId, TopicPartition};
use chronik_base::security::acl::Acls;
use chronik_base::security::quota::ClientQuotas;
use chronik_base::security::scram::ScramUsers;
use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet, Vector};

use super::backup_check::BackupCheck;
use super::command::Command;
use super::degradation::Degradation;
use super::election::Candidate;
use super::endpoints::ListenerEndpoints;
use super::features::Feature;
use super::first_epochs::DeletedName;
use super::membership::{Member, TargetRole, VotingRole};
use super::mirror::Mirrors;
use super::quorum_recovery::QuorumRecovery;
use super::rebalance::Rebalance;
use super::rebuild::Rebuild;
use super::remote::RemoteLog;
use super::restore::Restore;
use super::timeline::{BackupRecord, TimelineClaim};
use super::topology::{
    ClusterVersion, ConfigResource, Drain, Node, OperatorLease, PartitionRegistration, StopGrant,
    Topic,
};

/// The dynamic settings of one resource, by name.
pub(super) type Settings = Arc<BTreeMap<String, String>>;

/// How many deleted topics are remembered, for nodes that were down when the topics were deleted.
/// They take 180 KB of a snapshot.
pub(super) const MAX_DELETED_TOPICS: usize = 10_000;

/// The replicated state at one Raft index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Image {
    pub(super) index: u64,
    /// `index` minus the revision.
    pub(super) since_revision: u64,
    pub(super) cluster_id: Arc<str>,
    pub(super) nodes: OrdMap<NodeId, Arc<Node>>,
    /// Only of nodes with named listeners. They outlast a registration, so that a node that
    /// restarts has addresses at once.
    pub(super) endpoints: OrdMap<NodeId, Arc<ListenerEndpoints>>,
    /// The nodes in `endpoints` that have further listeners, without an address.
    pub(super) awaiting_addresses: OrdSet<NodeId>,
    pub(super) degraded: OrdMap<NodeId, Degradation>,
    /// They outlast a registration, so that they hold while a node restarts.
    pub(super) replica_limits: OrdMap<NodeId, u32>,
    pub(super) topics_by_id: OrdMap<TopicId, Arc<Topic>>,
    pub(super) topics_by_name: OrdMap<Arc<str>, Arc<Topic>>,
    /// The last `MAX_DELETED_TOPICS` deleted topics, oldest first.
    pub(super) deleted_topics: Vector<TopicId>,
    /// As many names of deleted topics.
    pub(super) deleted_names: OrdMap<Arc<str>, DeletedName>,
    /// The topics that got fewer replicas than they should have, with that number. Nodes that register
    /// later get the missing replicas.
    pub(super) narrow_topics: OrdMap<TopicId, u32>,
    pub(super) configs: OrdMap<ConfigResource, Settings>,
    pub(super) next_producer_id: ProducerId,
    pub(super) highest_schema_id: i32,
    pub(super) cluster_version: ClusterVersion,
    /// The levels that were set. The other features have their default.
    pub(super) feature_levels: OrdMap<Feature, i16>,
    pub(super) acls: Arc<Acls>,
    pub(super) scram_users: ScramUsers,
    pub(super) client_quotas: Arc<ClientQuotas>,
    pub(super) drains: OrdMap<NodeId, Drain>,
    pub(super) stop: Option<StopGrant>,
    pub(super) operator: Option<OperatorLease>,
    pub(super) throttle: Option<u64>,
    /// The running rebalance, or else the last one.
    pub(super) rebalance: Option<Rebalance>,
    pub(super) rebuild: Option<Rebuild>,
    pub(super) remote_logs: OrdMap<TopicPartition, RemoteLog>,
    pub(super) claim: Option<TimelineClaim>,
    pub(super) last_backup: Option<BackupRecord>,
    pub(super) last_complete_backup: Option<BackupRecord>,
    pub(super) backup_check: Option<Arc<BackupCheck>>,
    pub(super) restore: Restore,
    pub(super) mirrors: Mirrors,
    pub(super) quorum_recoveries: Arc<[QuorumRecovery]>,
    /// The members of the Raft group, and those that are joining or leaving.
    pub(super) members: OrdMap<NodeId, Arc<Member>>,
    /// The voters and learners in Raft's configuration. Not part of the encoded snapshot, because
    /// Raft's own snapshots contain them.
    pub(super) voting_roles: OrdMap<NodeId, VotingRole>,
}

/// A difference between the topics of two images.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopicChange<'a> {
    /// A new topic. If a topic was deleted and created again with the same name, there is a
    /// `Deleted` and a `Created`.
    Created(&'a Arc<Topic>),
    /// The topic has new partitions, or the registration of a partition has changed.
    Changed {
        before: &'a Arc<Topic>,
        after: &'a Arc<Topic>,
    },
    Deleted(&'a Arc<Topic>),
}

impl Image {
    /// The image of a new cluster of the newest version.
    pub fn empty(cluster_id: &str) -> Self {
        Self::empty_at(cluster_id, ClusterVersion::NEWEST)
    }

    /// The image of a new cluster of this version.
    pub fn empty_at(cluster_id: &str, cluster_version: ClusterVersion) -> Self {
        Self {
            index: 0,
            since_revision: 0,
            cluster_id: cluster_id.into(),
            nodes: OrdMap::new(),
            endpoints: OrdMap::new(),
            awaiting_addresses: OrdSet::new(),
            replica_limits: OrdMap::new(),
            degraded: OrdMap::new(),
            topics_by_id: OrdMap::new(),
            topics_by_name: OrdMap::new(),
            deleted_topics: Vector::new(),
            deleted_names: OrdMap::new(),
            narrow_topics: OrdMap::new(),
            configs: OrdMap::new(),
            next_producer_id: ProducerId::FIRST,
            highest_schema_id: 0,
            cluster_version,
            feature_levels: OrdMap::new(),
            acls: Arc::default(),
            scram_users: ScramUsers::default(),
            client_quotas: Arc::default(),
            drains: OrdMap::new(),
            stop: None,
            operator: None,
            throttle: None,
            rebalance: None,
            rebuild: None,
            remote_logs: OrdMap::new(),
            claim: None,
            last_backup: None,
            last_complete_backup: None,
            backup_check: None,
            restore: Restore::default(),
            mirrors: Mirrors::default(),
            quorum_recoveries: Arc::default(),
            members: OrdMap::new(),
            voting_roles: OrdMap::new(),
        }
    }

    /// The Raft index of the last applied command.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// The index of the last command that did more than record uploads or a backup. Those come every
    /// second, so caches of anything else should be valid for a revision, not for an index.
    pub fn revision(&self) -> u64 {
        self.index - self.since_revision
    }

    /// The cluster id that Kafka clients see.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// All nodes, by id.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values().map(Arc::as_ref)
    }

    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.nodes.get(&id).map(Arc::as_ref)
    }

    /// The highest id that the schema registry has reserved, or 0.
    pub fn highest_schema_id(&self) -> i32 {
        self.highest_schema_id
    }

    /// The current cluster version. Commands of a newer version are refused.
    pub fn cluster_version(&self) -> ClusterVersion {
        self.cluster_version
    }

    /// Whether the cluster version allows this command. A command that is not allowed must not get
    /// into the log: nodes of older releases can't decode it, and would stop.
    pub fn allows(&self, command: &Command) -> bool {
        command.since() <= self.cluster_version
    }

    /// The nodes that don't understand a cluster version. Fenced nodes count, because they may return.
    pub fn nodes_older_than(&self, version: ClusterVersion) -> impl Iterator<Item = &Node> {
        self.nodes()
            .filter(move |node| node.newest_version < version)
    }

    /// The members of the Raft group that have not registered yet. They apply commands, but it is not
    /// known which cluster versions they understand.
    pub fn unregistered_members(&self) -> impl Iterator<Item = &Member> {
        self.all_members().filter(|member| {
            let registered = self.node(member.node).map(|node| node.directory);
            member.target != TargetRole::Removed && registered != Some(member.directory)
        })
    }

    /// The ACLs. Later images have the same `Arc` until the ACLs change, so decisions can be cached
    /// by it.
    pub fn acls(&self) -> &Arc<Acls> {
        &self.acls
    }

    pub fn scram_users(&self) -> &ScramUsers {
        &self.scram_users
    }

    /// The client quotas. Later images have the same `Arc` until the quotas change.
    pub fn client_quotas(&self) -> &Arc<ClientQuotas> {
        &self.client_quotas
    }

    /// The nodes that are being drained, or that are drained and kept empty.
    pub fn drains(&self) -> impl Iterator<Item = (NodeId, Drain)> {
        self.drains.iter().map(|(&node, &drain)| (node, drain))
    }

    pub fn drain(&self, node: NodeId) -> Option<Drain> {
        self.drains.get(&node).copied()
    }

    /// The current permission to stop a node.
    pub fn stop_grant(&self) -> Option<StopGrant> {
        self.stop
    }

    /// The current operator lease.
    pub fn operator(&self) -> Option<&OperatorLease> {
        self.operator.as_ref()
    }

    /// How many bytes per second each node may send to replicas that reassignments add. `None`
    /// means no limit.
    pub fn reassignment_throttle(&self) -> Option<u64> {
        self.throttle
    }

    /// All topics, by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics_by_name.values()
    }

    /// The topics from this name on, by name. For responses with several pages.
    pub fn topics_from(&self, name: &str) -> impl Iterator<Item = &Arc<Topic>> {
        let from = (std::ops::Bound::Included(name), std::ops::Bound::Unbounded);
        self.topics_by_name
            .range::<_, str>(from)
            .map(|(_, topic)| topic)
    }

    pub fn topic_count(&self) -> usize {
        self.topics_by_id.len()
    }

    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics_by_name.get(name)
    }

    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topics_by_id.get(&id)
    }

    pub fn partition(&self, id: &TopicPartition) -> Option<&Arc<PartitionRegistration>> {
        self.topics_by_id
            .get(&id.topic)?
            .partitions
            .get(id.partition.get() as usize)
    }

    /// The topics that were deleted last. A node that was down meanwhile deletes its data of these
    /// topics. A topic that is neither here nor among the current topics may be unknown for another
    /// reason, so its data must be kept.
    pub fn deleted_topics(&self) -> impl Iterator<Item = TopicId> {
        self.deleted_topics.iter().copied()
    }

    /// Whether the topic is one of [`Self::deleted_topics`].
    pub fn was_deleted(&self, topic: TopicId) -> bool {
        self.deleted_topics.iter().rev().any(|it| *it == topic)
    }

    /// All partitions, by topic id.
    pub fn partitions(
        &self,
    ) -> impl Iterator<Item = (TopicPartition, &Arc<PartitionRegistration>)> {
        self.topics_by_id.values().flat_map(|topic| topic.indexed())
    }

    /// The nodes that may get new replicas, which are those that are not drained.
    pub fn nodes_for_replicas(&self) -> impl Iterator<Item = &Node> {
        self.nodes()
            .filter(|node| !self.drains.contains_key(&node.id))
    }

    /// The broker epoch of a node that is not fenced.
    pub(crate) fn active_epoch(&self, id: NodeId) -> Option<BrokerEpoch> {
        self.node(id)
            .filter(|node| !node.fenced)
            .map(|node| node.epoch)
    }

    /// A node as a candidate for leader elections. `None` if it is fenced.
    pub(super) fn candidate(&self, id: NodeId) -> Option<Candidate> {
        let node = self.node(id).filter(|node| !node.fenced)?;
        Some(Candidate {
            epoch: node.epoch,
            stopping: node.stopping,
            is_degraded: self.is_degraded(id),
            awaits_addresses: self.awaits_addresses(id),
        })
    }

    /// How many in-sync replicas acks=all needs for a partition.
    pub(super) fn minimum_isr(&self, topic: &Topic, partition: &PartitionRegistration) -> usize {
        partition.minimum_isr(self.min_insync_replicas(&topic.name))
    }

    /// The topics that prevent a drain of this node: they have a partition on it, and more replicas
    /// than the remaining nodes can hold.
    pub fn topics_blocking_drain(&self, node: NodeId) -> impl Iterator<Item = &Arc<Topic>> {
        let left = self
            .nodes_for_replicas()
            .filter(|other| other.id != node)
            .count();
        let too_wide = move |partition: &Arc<PartitionRegistration>| {
            partition.target().contains(&node) && partition.target().len() > left
        };
        self.topics()
            .filter(move |topic| topic.partitions.iter().any(too_wide))
    }

    /// A resource's dynamic settings, by Kafka's names. The values are as they were set.
    pub fn configs<'a>(
        &'a self,
        resource: &ConfigResource,
    ) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        self.configs
            .get(resource)
            .into_iter()
            .flat_map(|settings| settings.iter())
            .map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The value of one dynamic setting, as it was set.
    pub fn config(&self, resource: &ConfigResource, name: &str) -> Option<&str> {
        self.configs.get(resource)?.get(name).map(String::as_str)
    }

    pub fn config_resources(&self) -> impl Iterator<Item = &ConfigResource> {
        self.configs.keys()
    }

    /// The topics that differ from those of an `earlier` image of the same cluster. The cost
    /// depends only on the differences.
    pub fn changed_topics<'a>(
        &'a self,
        earlier: &'a Image,
    ) -> impl Iterator<Item = TopicChange<'a>> {
        earlier
            .topics_by_id
            .diff(&self.topics_by_id)
            .map(|item| match item {
                DiffItem::Add(_, topic) => TopicChange::Created(topic),
                DiffItem::Update {
                    old: (_, before),
                    new: (_, after),
                } => TopicChange::Changed { before, after },
                DiffItem::Remove(_, topic) => TopicChange::Deleted(topic),
            })
    }

    /// The resources whose dynamic settings differ from those of an `earlier` image of the same
    /// cluster.
    pub fn changed_configs<'a>(
        &'a self,
        earlier: &'a Image,
    ) -> impl Iterator<Item = &'a ConfigResource> {
        earlier.configs.diff(&self.configs).map(|item| match item {
            DiffItem::Add(resource, _)
            | DiffItem::Remove(resource, _)
            | DiffItem::Update {
                new: (resource, _), ..
            } => resource,
        })
    }
}
