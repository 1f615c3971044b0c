//! The records of share groups (KIP-932). All values have version 0.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::TopicId;

use super::modern::{
    Assignment, TargetMetadata, read_assignment, read_value, write_assignment, write_key,
    write_value,
};
use crate::record_codec::{CoordinatorRecordError, ReadResult, RecordReader, RecordWriter};

const MEMBER: i16 = 10;
const METADATA: i16 = 11;
const TARGET_METADATA: i16 = 12;
const TARGET: i16 = 13;
const CURRENT: i16 = 14;
const STATE_PARTITIONS: i16 = 15;
pub(super) const KEY_TYPES: [i16; 6] = [
    MEMBER,
    METADATA,
    TARGET_METADATA,
    TARGET,
    CURRENT,
    STATE_PARTITIONS,
];

/// A record of a share group, with the member id of its key. Without a value it is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShareGroupRecord {
    Member(Arc<str>, Option<ShareMemberMetadata>),
    Metadata(Option<ShareGroupMetadata>),
    TargetMetadata(Option<TargetMetadata>),
    Target(Arc<str>, Option<Assignment>),
    Current(Arc<str>, Option<ShareAssignment>),
    StatePartitions(Option<StatePartitions>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareGroupMetadata {
    pub epoch: i32,
    /// The hash of the subscribed topics at this epoch.
    pub metadata_hash: i64,
}

/// What a member has said about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareMemberMetadata {
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub topics: BTreeSet<Arc<str>>,
}

/// The partitions that are assigned to a member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareAssignment {
    pub epoch: i32,
    pub previous_epoch: i32,
    pub partitions: Assignment,
}

/// Partitions by topic, with the topic's name.
pub(crate) type NamedPartitions = BTreeMap<TopicId, (Arc<str>, BTreeSet<i32>)>;

/// The partitions for which the share coordinator has state of the group, or may have.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StatePartitions {
    pub initializing: NamedPartitions,
    /// Only these are assigned.
    pub initialized: NamedPartitions,
    pub deleting: BTreeMap<TopicId, Arc<str>>,
}

impl ShareGroupRecord {
    pub(super) fn key(&self, group: &str) -> Bytes {
        let (key_type, member) = match self {
            Self::Member(member, _) => (MEMBER, Some(member)),
            Self::Metadata(_) => (METADATA, None),
            Self::TargetMetadata(_) => (TARGET_METADATA, None),
            Self::Target(member, _) => (TARGET, Some(member)),
            Self::Current(member, _) => (CURRENT, Some(member)),
            Self::StatePartitions(_) => (STATE_PARTITIONS, None),
        };
        write_key(key_type, group, member)
    }

    pub(super) fn value(&self) -> Option<Bytes> {
        match self {
            Self::Member(_, value) => write_value(value.as_ref(), |out, member| {
                out.nullable_string(member.rack_id.as_deref());
                out.string(&member.client_id);
                out.string(&member.client_host);
                out.array(&member.topics, |out, topic| out.string(topic));
            }),
            Self::Metadata(value) => write_value(value.as_ref(), |out, group| {
                out.i32(group.epoch);
                out.i64(group.metadata_hash);
            }),
            Self::TargetMetadata(value) => write_value(value.as_ref(), TargetMetadata::write),
            Self::Target(_, value) => write_value(value.as_ref(), write_assignment),
            Self::Current(_, value) => write_value(value.as_ref(), |out, current| {
                out.i32(current.epoch);
                out.i32(current.previous_epoch);
                out.i8(0); // A member of a share group is always stable.
                write_assignment(out, &current.partitions);
            }),
            Self::StatePartitions(value) => write_value(value.as_ref(), write_state_partitions),
        }
    }

    /// `key` is the rest of the key after the group id.
    pub(super) fn read(
        key_type: i16,
        key: &mut RecordReader,
        value: Option<Bytes>,
    ) -> ReadResult<Self> {
        Ok(match key_type {
            MEMBER => Self::Member(key.string()?, read_value(value, read_member)?),
            METADATA => Self::Metadata(read_value(value, read_metadata)?),
            TARGET_METADATA => Self::TargetMetadata(read_value(value, TargetMetadata::read)?),
            TARGET => Self::Target(key.string()?, read_value(value, read_assignment)?),
            CURRENT => Self::Current(key.string()?, read_value(value, read_current)?),
            STATE_PARTITIONS => Self::StatePartitions(read_value(value, read_state_partitions)?),
            other => return Err(CoordinatorRecordError::UnknownKey(other)),
        })
    }
}

fn read_member(reader: &mut RecordReader) -> ReadResult<ShareMemberMetadata> {
    Ok(ShareMemberMetadata {
        rack_id: reader.nullable_string()?,
        client_id: reader.string()?,
        client_host: reader.string()?,
        topics: reader.array(RecordReader::string)?,
    })
}

fn read_metadata(reader: &mut RecordReader) -> ReadResult<ShareGroupMetadata> {
    Ok(ShareGroupMetadata {
        epoch: reader.i32()?,
        metadata_hash: reader.i64()?,
    })
}

fn read_current(reader: &mut RecordReader) -> ReadResult<ShareAssignment> {
    let (epoch, previous_epoch, _state) = (reader.i32()?, reader.i32()?, reader.i8()?);
    Ok(ShareAssignment {
        epoch,
        previous_epoch,
        partitions: read_assignment(reader)?,
    })
}

fn write_state_partitions(out: &mut RecordWriter, value: &StatePartitions) {
    for topics in [&value.initializing, &value.initialized] {
        out.array(topics, |out, (id, (name, partitions))| {
            out.topic_id(*id);
            out.string(name);
            out.array(partitions.iter().copied(), RecordWriter::i32);
            out.end_struct();
        });
    }
    out.array(&value.deleting, |out, (id, name)| {
        out.topic_id(*id);
        out.string(name);
        out.end_struct();
    });
}

fn read_state_partitions(reader: &mut RecordReader) -> ReadResult<StatePartitions> {
    let partitions =
        |reader: &mut RecordReader| Ok((reader.string()?, reader.array(RecordReader::i32)?));
    Ok(StatePartitions {
        initializing: read_topics(reader, partitions)?,
        initialized: read_topics(reader, partitions)?,
        deleting: read_topics(reader, RecordReader::string)?,
    })
}

/// Reads an array of structures that begin with a topic id.
fn read_topics<T>(
    reader: &mut RecordReader,
    rest: impl Fn(&mut RecordReader) -> ReadResult<T>,
) -> ReadResult<BTreeMap<TopicId, T>> {
    reader.array(|reader| {
        let topic = (
            reader.topic_id()?.ok_or_else(|| reader.malformed())?,
            rest(reader)?,
        );
        reader.skip_tagged_fields().map(|()| topic)
    })
}
