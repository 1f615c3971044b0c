//! The records of `__consumer_offsets`. They have the same bytes as in Kafka, so that the tools of
//! Kafka can read them.
//!
//! Records are written in these versions:
//! - an offset: `OffsetCommitKey` 1 and `OffsetCommitValue` 4, or 1 if the commit has its own
//!   expiration time
//! - a group: `GroupMetadataKey` 2 and `GroupMetadataValue` 3
//! - the parts of a consumer group: see [`consumer`]
//! - the parts of a share group: see [`share`]
//! - the role of a group for mirrors, which Kafka does not have: see [`mirror`]
//!
//! [`reader`] reads every version that Kafka defines.

pub(crate) mod consumer;
mod mirror;
mod modern;
mod reader;
pub(crate) mod share;
pub(crate) mod streams;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, TopicId};

use self::consumer::ConsumerGroupRecord;
pub(crate) use self::mirror::{MirrorMark, MirrorRole};
pub use self::modern::Assignment;
pub(crate) use self::modern::{MemberState, TargetMetadata};
use self::share::ShareGroupRecord;
use self::streams::StreamsGroupRecord;
use crate::record_codec::{CoordinatorRecordError, RecordWriter};
use crate::runtime::LogRecord;

/// The key version of groups. Lower versions belong to offsets.
const GROUP_KEY_VERSION: i16 = 2;
/// The tag of the topic id in the value of an offset.
const TOPIC_ID_TAG: u32 = 0;
/// The tag of [`CommitEpochs`], which Kafka lacks. Readers skip tags that they don't know.
const EPOCHS_TAG: u32 = 10_000;

/// A committed offset, as in `OffsetCommitValue`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The offset from which the group continues. As in Kafka, it can be any number.
    pub offset: i64,
    /// The leader epoch of the last consumed record, or −1 if unknown.
    pub leader_epoch: i32,
    /// The text that the client attached.
    pub metadata: Arc<str>,
    /// When the offset was committed, in ms since the epoch.
    pub commit_timestamp_ms: i64,
    /// When the offset expires, in ms since the epoch. Only clients with OffsetCommit 2–4 set this.
    pub expire_timestamp_ms: Option<i64>,
    /// The id that the topic had at the time of the commit.
    pub topic_id: Option<TopicId>,
    /// Set by the shard for the commits of clients.
    pub epochs: Option<CommitEpochs>,
}

/// What a coordinator knew about the partition when an offset was committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommitEpochs {
    /// The partition's leader epoch.
    pub commit: LeaderEpoch,
    /// The same, or an earlier one if the consumer had its position from before a divergence.
    pub position: LeaderEpoch,
}

#[cfg(any(test, feature = "testing"))]
impl CommittedOffset {
    /// An offset without any of the optional fields, committed at time 0.
    pub(super) fn at(offset: i64) -> Self {
        Self {
            offset,
            leader_epoch: -1,
            metadata: "".into(),
            commit_timestamp_ms: 0,
            expire_timestamp_ms: None,
            topic_id: None,
            epochs: None,
        }
    }
}

/// The partition that an offset is committed for. As in Kafka, records name the topic instead of its
/// id.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OffsetKey {
    pub topic: Arc<str>,
    pub partition: i32,
}

impl OffsetKey {
    /// The record that commits an offset. Without a value it deletes the offset.
    pub fn record(&self, group: &Arc<str>, value: Option<CommittedOffset>) -> CoordinatorRecord {
        CoordinatorRecord::Offset {
            group: group.clone(),
            topic: self.topic.clone(),
            partition: self.partition,
            value,
        }
    }
}

/// A member in `GroupMetadataValue`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberMetadata {
    pub member_id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    pub subscription: Bytes,
    pub assignment: Bytes,
}

/// The value of a group, `GroupMetadataValue`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMetadataValue {
    pub protocol_type: Arc<str>,
    pub generation: i32,
    pub protocol: Option<Arc<str>>,
    pub leader: Option<Arc<str>>,
    /// When the group entered its state, in ms since the epoch.
    pub state_timestamp_ms: Option<i64>,
    pub members: Vec<MemberMetadata>,
}

/// A record of the topic. Without a value it is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CoordinatorRecord {
    Offset {
        group: Arc<str>,
        topic: Arc<str>,
        partition: i32,
        value: Option<CommittedOffset>,
    },
    Group {
        group: Arc<str>,
        value: Option<GroupMetadataValue>,
    },
    Consumer {
        group: Arc<str>,
        record: ConsumerGroupRecord,
    },
    Share {
        group: Arc<str>,
        record: ShareGroupRecord,
    },
    Streams {
        group: Arc<str>,
        record: StreamsGroupRecord,
    },
    Mirror {
        group: Arc<str>,
        value: Option<MirrorMark>,
    },
}

impl CoordinatorRecord {
    /// Upper bound for the size of the record in a batch, in bytes.
    pub fn size(&self) -> usize {
        const OVERHEAD: usize = 32;
        OVERHEAD + self.key().len() + self.value().map_or(0, |value| value.len())
    }
}

impl LogRecord for CoordinatorRecord {
    fn key(&self) -> Bytes {
        match self {
            Self::Offset {
                group,
                topic,
                partition,
                ..
            } => {
                let mut out = RecordWriter::new(1);
                out.string(group);
                out.string(topic);
                out.i32(*partition);
                out.finish()
            }
            Self::Group { group, .. } => {
                let mut out = RecordWriter::new(GROUP_KEY_VERSION);
                out.string(group);
                out.finish()
            }
            Self::Consumer { group, record } => record.key(group),
            Self::Share { group, record } => record.key(group),
            Self::Streams { group, record } => record.key(group),
            Self::Mirror { group, .. } => mirror::key(group),
        }
    }

    fn parse(key: Bytes, value: Option<Bytes>) -> Result<Self, CoordinatorRecordError> {
        reader::read_record(key, value)
    }

    fn value(&self) -> Option<Bytes> {
        match self {
            Self::Offset { value, .. } => value.as_ref().map(offset_value),
            Self::Group { value, .. } => value.as_ref().map(group_value),
            Self::Consumer { record, .. } => record.value(),
            Self::Share { record, .. } => record.value(),
            Self::Streams { record, .. } => record.value(),
            Self::Mirror { value, .. } => value.as_ref().map(MirrorMark::value),
        }
    }
}

fn offset_value(value: &CommittedOffset) -> Bytes {
    if let Some(expires) = value.expire_timestamp_ms {
        let mut out = RecordWriter::new(1);
        out.i64(value.offset);
        out.string(&value.metadata);
        out.i64(value.commit_timestamp_ms);
        out.i64(expires);
        return out.finish();
    }
    let mut out = RecordWriter::flexible(4);
    out.i64(value.offset);
    out.i32(value.leader_epoch);
    out.string(&value.metadata);
    out.i64(value.commit_timestamp_ms);
    if let Some(id) = value.topic_id {
        out.tagged_field(TOPIC_ID_TAG, |out| out.topic_id(id));
    }
    if let Some(epochs) = value.epochs {
        out.tagged_field(EPOCHS_TAG, |out| {
            out.i32(epochs.commit.get());
            out.i32(epochs.position.get());
        });
    }
    out.finish()
}

fn group_value(value: &GroupMetadataValue) -> Bytes {
    let mut out = RecordWriter::new(3);
    out.string(&value.protocol_type);
    out.i32(value.generation);
    out.nullable_string(value.protocol.as_deref());
    out.nullable_string(value.leader.as_deref());
    out.i64(value.state_timestamp_ms.unwrap_or(-1));
    out.array(&value.members, |out, member| {
        out.string(&member.member_id);
        out.nullable_string(member.instance_id.as_deref());
        out.string(&member.client_id);
        out.string(&member.client_host);
        out.i32(member.rebalance_timeout_ms);
        out.i32(member.session_timeout_ms);
        out.bytes(&member.subscription);
        out.bytes(&member.assignment);
    });
    out.finish()
}
