//! What consumer, share and streams groups have in common. Kafka calls them *modern* groups: their
//! members send one kind of heartbeat, and the coordinator assigns the work.
//!
//! Such a group checks a request, and then changes its state by applying records. The same records
//! go to the log, and restore the group when it is loaded. The shard holds the response back until
//! they are committed.

mod context;
mod membership;
#[cfg(test)]
pub(crate) mod testing;

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;

use chronik_base::ids::TopicId;
use chronik_core::metadata::Image;
use chronik_protocol::ErrorCode;
use crc_fast::{CrcAlgorithm, Digest};

pub(crate) use self::context::ModernContext;
pub(crate) use self::membership::{Membership, ModernMember};
use super::records::{CommittedOffset, CoordinatorRecord, OffsetKey, TargetMetadata};
pub(crate) use super::timers::ModernTimer;
use crate::runtime::CurrentTime;

/// The epoch in the heartbeat of a member that joins (rule heartbeat-epochs).
pub const JOIN_EPOCH: i32 = 0;
/// The epoch in the heartbeat of a member that leaves.
pub const LEAVE_EPOCH: i32 = -1;
/// The epoch of a static member that has left and will return.
pub(crate) const STATIC_LEAVE_EPOCH: i32 = -2;
/// The epoch of a new group, and of its empty target assignment.
pub(crate) const INITIAL_GROUP_EPOCH: i32 = 1;

impl TargetMetadata {
    /// Nothing has been assigned yet.
    pub const INITIAL: Self = Self {
        epoch: INITIAL_GROUP_EPOCH,
        timestamp_ms: 0,
    };
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupType {
    Classic,
    Consumer,
    Share,
    Streams,
}

impl GroupType {
    /// The name of the type in responses, settings and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }
}

/// The reason for which a request about a group is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupError {
    pub code: ErrorCode,
    pub message: Option<String>,
}

impl GroupError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: Some(message.into()),
        }
    }

    pub fn not_found(group: &str) -> Self {
        Self::new(
            ErrorCode::GroupIdNotFound,
            format!("Group {group} not found."),
        )
    }

    pub fn wrong_type(group: &str, expected: GroupType) -> Self {
        let message = format!("Group {group} is not a {} group.", expected.name());
        Self::new(ErrorCode::GroupIdNotFound, message)
    }
}

impl From<ErrorCode> for GroupError {
    fn from(code: ErrorCode) -> Self {
        Self {
            code,
            message: None,
        }
    }
}

/// The client that commits offsets.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Committer<'a> {
    /// Empty if the client is not a member.
    pub member_id: &'a str,
    pub instance_id: Option<&'a str>,
    /// The member epoch or the generation. −1 if the client is not a member.
    pub epoch: i32,
    /// Whether the request is TxnOffsetCommit.
    pub is_transactional: bool,
    /// Whether the request is at least OffsetCommit 9 or TxnOffsetCommit 6.
    pub supports_member_epoch: bool,
}

impl Committer<'_> {
    /// Whether the request names neither a member nor an epoch.
    pub(crate) fn is_anonymous(&self) -> bool {
        self.epoch < 0 && self.member_id.is_empty() && self.instance_id.is_none()
    }
}

/// What the shard needs from a group, whatever its type.
pub(crate) trait ModernGroup: Any + Debug + Send {
    fn group_type(&self) -> GroupType;

    /// The name of the state in responses and metrics.
    fn state_name(&self) -> &'static str;

    fn member_count(&self) -> usize;

    /// An estimate of the memory of its members and assignments.
    fn memory_bytes(&self) -> usize;

    /// Called after the last record of the log. Starts the timers.
    fn on_loaded(&mut self, cx: &mut ModernContext<'_>);

    fn on_timer(&mut self, cx: &mut ModernContext<'_>, timer: ModernTimer);

    /// The tombstones for all records of the group. That of the group itself is the last.
    fn tombstones(&self) -> Vec<CoordinatorRecord>;

    /// Offsets of such topics neither expire nor can be deleted.
    fn is_subscribed_to(&self, topic: &str) -> bool;

    /// Checks whether a client may commit these offsets (rule offset-fencing).
    fn validate_commit(
        &self,
        committer: &Committer<'_>,
        offsets: &[(OffsetKey, CommittedOffset)],
    ) -> Result<(), ErrorCode>;

    /// Whether this is a member that does not have the partition. It may still commit for it by name, if it had
    /// that of a deleted topic.
    fn member_lacks(&self, _member_id: &str, _topic: TopicId, _partition: i32) -> bool {
        false
    }

    /// Checks the member and the epoch of an OffsetFetch request.
    fn validate_fetch(&self, member_id: Option<&str>, epoch: i32) -> Result<(), ErrorCode>;

    fn validate_deletion(&self) -> Result<(), ErrorCode> {
        match self.member_count() {
            0 => Ok(()),
            _ => Err(ErrorCode::NonEmptyGroup),
        }
    }
}

/// How a group of one type is built from its records.
pub(crate) trait ReplayedGroup: ModernGroup + Sized {
    type Record;
    const TYPE: GroupType;

    fn new(id: Arc<str>) -> Self;

    /// Must accept records in any order that compaction leaves (rule replay-order).
    fn apply(&mut self, record: Self::Record);

    fn effect(record: &Self::Record) -> RecordEffect;
}

/// What a record means for the existence of its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordEffect {
    /// The group exists, and has the type of the record.
    Value,
    /// A part of the group is deleted, if there is such a group.
    Tombstone,
    /// The group is deleted, if there is such a group.
    GroupTombstone,
}

/// A number that changes when one of these topics is created or deleted, or gets more partitions.
/// It is 0 if none of them exists. The names must be sorted.
pub(crate) fn metadata_hash<'a>(image: &Image, topics: impl IntoIterator<Item = &'a str>) -> i64 {
    let mut digest = Digest::new(CrcAlgorithm::Crc64Nvme);
    for topic in topics.into_iter().filter_map(|name| image.topic(name)) {
        digest.update(&topic.id.to_bytes());
        digest.update(&(topic.partitions.len() as u32).to_be_bytes());
    }
    digest.finalize() as i64
}

/// Whether the interval between two target assignments is over (KIP-1263). A timestamp in the
/// future, from a coordinator whose clock was ahead, delays nothing.
pub(crate) fn is_assignment_due(
    last_timestamp_ms: i64,
    interval_ms: i32,
    now: CurrentTime,
) -> bool {
    let age_ms = now.wall_ms.saturating_sub(last_timestamp_ms);
    last_timestamp_ms == 0 || !(0..i64::from(interval_ms)).contains(&age_ms)
}
