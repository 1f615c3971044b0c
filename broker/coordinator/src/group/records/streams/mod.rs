//! The records of streams groups: key types 17 and 19 to 23, all with values of version 0.

mod reader;
mod writer;

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{MemberState, TargetMetadata};

const GROUP_KEY: i16 = 17;
const MEMBER_KEY: i16 = 19;
const TARGET_METADATA_KEY: i16 = 20;
const TARGET_KEY: i16 = 21;
const CURRENT_KEY: i16 = 22;
const TOPOLOGY_KEY: i16 = 23;
pub(super) const KEY_TYPES: [i16; 6] = [
    GROUP_KEY,
    MEMBER_KEY,
    TARGET_METADATA_KEY,
    TARGET_KEY,
    CURRENT_KEY,
    TOPOLOGY_KEY,
];

/// A record of a streams group. The string is a member id. Without a value it is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StreamsGroupRecord {
    Group(Option<StreamsGroupMetadata>),
    Member(Arc<str>, Option<StreamsMemberMetadata>),
    TargetMetadata(Option<TargetMetadata>),
    Target(Arc<str>, Option<Tasks>),
    Current(Arc<str>, Option<CurrentTasks>),
    Topology(Option<Arc<Topology>>),
}

/// Settings or tags by name.
pub type KeyValues = BTreeMap<Arc<str>, Arc<str>>;

/// `StreamsGroupMetadataValue`: the epoch of a group, and what its assignment is computed from.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StreamsGroupMetadata {
    pub epoch: i32,
    /// The hash of the topics of the topology.
    pub metadata_hash: i64,
    /// The epoch of the topology, if all its topics exist with the right numbers of partitions.
    pub validated_topology_epoch: Option<i32>,
    pub assignment_configs: KeyValues,
}

/// `StreamsGroupMemberMetadataValue`. A member is one thread of an instance of the application.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StreamsMemberMetadata {
    pub instance_id: Option<Arc<str>>,
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub rebalance_timeout_ms: i32,
    pub topology_epoch: i32,
    /// The members of a process share one directory for the state of their tasks.
    pub process_id: Arc<str>,
    pub endpoint: Option<Endpoint>,
    pub client_tags: KeyValues,
}

/// Where a process answers interactive queries (`application.server`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    pub host: Arc<str>,
    pub port: u16,
}

/// A task processes the same partition of all input topics of a subtopology.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TaskId {
    pub subtopology: Arc<str>,
    pub partition: i32,
}

/// The formats also have warm-up tasks. Kafka 4.4 assigns none, and they are read as standby tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TaskRole {
    /// Processes the input.
    Active,
    /// Keeps a copy of the state, to take over quickly.
    Standby,
}

pub type Tasks = BTreeMap<TaskId, TaskRole>;

/// Groups the tasks of one role by subtopology, as records and responses list them.
pub fn by_subtopology(tasks: &Tasks, role: TaskRole) -> BTreeMap<&Arc<str>, Vec<i32>> {
    let mut grouped: BTreeMap<_, Vec<i32>> = BTreeMap::new();
    for (task, _) in tasks.iter().filter(|(_, held)| **held == role) {
        grouped
            .entry(&task.subtopology)
            .or_default()
            .push(task.partition);
    }
    grouped
}

/// `StreamsGroupCurrentMemberAssignmentValue`: how far a member is on its way to its target.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CurrentTasks {
    pub epoch: i32,
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: Tasks,
    /// An active task that becomes a standby task is both here and in `assigned`.
    pub revoking: Tasks,
    /// For each active task, assigned or being revoked, the epoch since which the member has it.
    pub active_since: BTreeMap<TaskId, i32>,
}

/// `StreamsGroupTopologyValue`: the topics that an application reads and writes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Topology {
    pub epoch: i32,
    pub subtopologies: BTreeMap<Arc<str>, Subtopology>,
}

impl Topology {
    /// The topics that it reads or writes, some of them more than once.
    pub fn topic_names(&self) -> impl Iterator<Item = &str> {
        let names = self
            .subtopologies
            .values()
            .flat_map(|it| it.required_topics().chain(&it.repartition_sink_topics));
        names.map(|name| &**name)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Subtopology {
    pub source_topics: Vec<Arc<str>>,
    pub changelog_topics: Vec<TopicInfo>,
    pub repartition_sink_topics: Vec<Arc<str>>,
    pub repartition_source_topics: Vec<TopicInfo>,
    pub copartition_groups: Vec<CopartitionGroup>,
}

impl Subtopology {
    /// The topics that its tasks consume.
    pub fn input_topics(&self) -> impl Iterator<Item = &Arc<str>> {
        let repartitioned = self.repartition_source_topics.iter();
        self.source_topics
            .iter()
            .chain(repartitioned.map(|topic| &topic.name))
    }

    /// The topics that the broker creates for it.
    pub fn internal_topics(&self) -> impl Iterator<Item = &TopicInfo> {
        self.repartition_source_topics
            .iter()
            .chain(&self.changelog_topics)
    }

    /// The topics that must exist before its tasks can run.
    pub fn required_topics(&self) -> impl Iterator<Item = &Arc<str>> {
        let internal = self.internal_topics().map(|topic| &topic.name);
        self.source_topics.iter().chain(internal)
    }
}

/// A repartition topic or a changelog topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicInfo {
    pub name: Arc<str>,
    /// 0 if the broker derives the number from other topics.
    pub partitions: i32,
    /// 0 or −1 for the broker's default.
    pub replication_factor: i16,
    pub configs: KeyValues,
}

/// Topics that are joined, and so need the same number of partitions. They are given by their
/// positions in the lists of the subtopology.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CopartitionGroup {
    pub source_topics: Vec<i16>,
    pub repartition_source_topics: Vec<i16>,
}
