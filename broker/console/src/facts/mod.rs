//! What the nodes know and Kafka's APIs don't tell: the queries, and their answers.
//!
//! Nodes of different releases exchange these types as JSON. So a field is never renamed, and a new
//! one needs a default. Times are milliseconds since the Unix epoch. Rates are per second, over the
//! last 10 s.

mod backups;
mod clients;
mod cluster;
mod events;
mod groups;
mod history;
mod mirrors;
mod topics;

use chronik_base::security::acl::AclOperation;
use serde::{Deserialize, Serialize};

pub use self::backups::{BackupState, Backups};
pub use self::clients::{Client, ClientTopic, Refusal, RefusalKind};
pub use self::cluster::{
    Cluster, Damage, Degradation, Disk, DiskState, Drain, Node, NodeStatus, PartitionCounts,
    RaftRole, Reassignment,
};
pub use self::events::{Event, EventKind, LeaderChange, Severity};
pub use self::groups::{GroupLag, PartitionLag, Position, TopicLag};
pub use self::history::{History, Point, Sample, Series, Span, Subject};
pub use self::mirrors::{Mirror, MirrorGroup, MirrorState, MirrorTopic, MirrorTopicState};
pub use self::topics::{Follower, PartitionSelection, PartitionStatus, TopicStatus, Traffic};
pub(crate) use self::{clients::merge_refusals, events::merge_events};

/// The most partitions, positions or groups that a query can name. Further ones are ignored.
pub const MAX_QUERY_ITEMS: usize = 5000;
/// The most subjects of a query for history. Further ones have none.
pub const MAX_SUBJECTS: usize = 64;

/// A question to one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    Cluster,
    Node,
    /// All topics, or one.
    Topics(Option<String>),
    Partitions(PartitionSelection),
    /// All groups, or these with their partitions.
    GroupLags(Option<Vec<String>>),
    LagAges(Vec<Position>),
    History(Vec<Subject>, Span),
    /// At most this many of the newest events.
    Events(usize),
    /// All clients, or those of one topic.
    Clients(Option<String>),
    Refusals,
    /// Of the whole cluster, so one node is asked.
    Backups,
    /// Likewise.
    Mirrors,
}

impl Query {
    /// The operation on the cluster that the query needs. Besides, answers leave out the topics and
    /// groups that the caller may not describe. Clients, refusals and mirrors are complete, because
    /// ALTER on the cluster can grant itself every right.
    pub fn cluster_operation(&self) -> Option<AclOperation> {
        match self {
            Self::Cluster | Self::Node | Self::Partitions(_) | Self::Events(_) | Self::Backups => {
                Some(AclOperation::Describe)
            }
            Self::History(subjects, _) if subjects.contains(&Subject::Nodes) => {
                Some(AclOperation::Describe)
            }
            Self::Clients(_) | Self::Refusals | Self::Mirrors => Some(AclOperation::Alter),
            Self::Topics(_) | Self::GroupLags(_) | Self::LagAges(_) | Self::History(..) => None,
        }
    }
}

/// A node's answer to the [`Query`] of the same name.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Answer {
    Cluster(Cluster),
    Node(NodeStatus),
    Topics(Vec<(String, TopicStatus)>),
    Partitions(Vec<PartitionStatus>),
    GroupLags(Vec<GroupLag>),
    LagAges(Vec<(Position, u64)>),
    /// One for each subject.
    History(Vec<Option<Series>>),
    Events(Vec<Event>),
    Clients(Vec<Client>),
    Refusals(Vec<Refusal>),
    /// `None` without an object store.
    Backups(Option<Backups>),
    /// Or why they can't be described now.
    Mirrors(Result<Vec<Mirror>, String>),
}

/// The caller lacks an operation on the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("this needs {0} on the cluster")]
pub struct Forbidden(pub AclOperation);

/// What the nodes have answered together, and which of them have not.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Gathered<T> {
    pub value: T,
    pub missing: Vec<MissingNode>,
}

impl<T> Gathered<T> {
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Gathered<U> {
        Gathered {
            value: convert(self.value),
            missing: self.missing,
        }
    }
}

/// A node whose part is missing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct MissingNode {
    pub node: i32,
    /// Such as "it is fenced", or "it did not answer within 1 s".
    pub reason: String,
}
