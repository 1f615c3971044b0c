//! The records of consumer groups (KIP-848). All values have version 0.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::TopicId;

use super::modern::{
    Assignment, MemberState, TargetMetadata, read_assignment, read_tag_zero, read_tagged_i64,
    read_value, write_assignment, write_key, write_tagged_i64, write_value,
};
use crate::record_codec::{CoordinatorRecordError, ReadResult, RecordReader, RecordWriter};

const METADATA: i16 = 3;
const MEMBER: i16 = 5;
const TARGET_METADATA: i16 = 6;
const TARGET: i16 = 7;
const CURRENT: i16 = 8;
const REGEX: i16 = 16;
pub(super) const KEY_TYPES: [i16; 6] = [METADATA, MEMBER, TARGET_METADATA, TARGET, CURRENT, REGEX];

/// A record of a consumer group, with the member id or the regular expression of its key. Without a
/// value it is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConsumerGroupRecord {
    Metadata(Option<ConsumerGroupMetadata>),
    Member(Arc<str>, Option<Box<ConsumerMemberMetadata>>),
    TargetMetadata(Option<TargetMetadata>),
    Target(Arc<str>, Option<Assignment>),
    Current(Arc<str>, Option<CurrentAssignment>),
    Regex(Arc<str>, Option<ResolvedRegex>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConsumerGroupMetadata {
    pub epoch: i32,
    /// The hash of the subscribed topics at this epoch.
    pub metadata_hash: i64,
}

/// What a member has said about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsumerMemberMetadata {
    pub instance_id: Option<Arc<str>>,
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub topics: BTreeSet<Arc<str>>,
    /// Empty if the member has none.
    pub regex: Arc<str>,
    pub rebalance_timeout_ms: i32,
    pub assignor: Option<Arc<str>>,
    /// Set if the member uses the classic protocol.
    pub classic: Option<ClassicMemberMetadata>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicMemberMetadata {
    pub session_timeout_ms: i32,
    /// The protocols of the member's JoinGroup request, with its metadata for each.
    pub protocols: Vec<(Arc<str>, Bytes)>,
}

/// Partitions of a member, each with the epoch at which the member got it (KIP-1251).
pub(crate) type PartitionEpochs = BTreeMap<(TopicId, i32), i32>;

/// The partitions that a member owns.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CurrentAssignment {
    pub epoch: i32,
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: PartitionEpochs,
    pub pending_revocation: PartitionEpochs,
}

impl CurrentAssignment {
    /// The partitions that no other member can get.
    pub fn owned(&self) -> impl Iterator<Item = &(TopicId, i32)> {
        self.assigned.keys().chain(self.pending_revocation.keys())
    }
}

/// The topics that match a regular expression.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResolvedRegex {
    pub topics: BTreeSet<Arc<str>>,
    /// The index of the image that had these topics.
    pub version: i64,
    pub timestamp_ms: i64,
}

impl ConsumerGroupRecord {
    pub(super) fn key(&self, group: &str) -> Bytes {
        let (key_type, name) = match self {
            Self::Metadata(_) => (METADATA, None),
            Self::Member(member, _) => (MEMBER, Some(member)),
            Self::TargetMetadata(_) => (TARGET_METADATA, None),
            Self::Target(member, _) => (TARGET, Some(member)),
            Self::Current(member, _) => (CURRENT, Some(member)),
            Self::Regex(regex, _) => (REGEX, Some(regex)),
        };
        write_key(key_type, group, name)
    }

    pub(super) fn value(&self) -> Option<Bytes> {
        match self {
            Self::Metadata(value) => write_value(value.as_ref(), |out, value| {
                out.i32(value.epoch);
                write_tagged_i64(out, value.metadata_hash);
            }),
            Self::Member(_, value) => write_value(value.as_deref(), write_member),
            Self::TargetMetadata(value) => write_value(value.as_ref(), TargetMetadata::write),
            Self::Target(_, value) => write_value(value.as_ref(), write_assignment),
            Self::Current(_, value) => write_value(value.as_ref(), write_current),
            Self::Regex(_, value) => write_value(value.as_ref(), |out, value| {
                out.array(&value.topics, |out, topic| out.string(topic));
                out.i64(value.version);
                out.i64(value.timestamp_ms);
            }),
        }
    }

    /// `key` is the rest of the key after the group id.
    pub(super) fn read(
        key_type: i16,
        key: &mut RecordReader,
        value: Option<Bytes>,
    ) -> ReadResult<Self> {
        Ok(match key_type {
            METADATA => Self::Metadata(read_value(value, read_metadata)?),
            MEMBER => Self::Member(key.string()?, read_value(value, read_member)?.map(Box::new)),
            TARGET_METADATA => Self::TargetMetadata(read_value(value, TargetMetadata::read)?),
            TARGET => Self::Target(key.string()?, read_value(value, read_assignment)?),
            CURRENT => Self::Current(key.string()?, read_value(value, read_current)?),
            REGEX => Self::Regex(key.string()?, read_value(value, read_regex)?),
            other => return Err(CoordinatorRecordError::UnknownKey(other)),
        })
    }
}

fn read_metadata(reader: &mut RecordReader) -> ReadResult<ConsumerGroupMetadata> {
    Ok(ConsumerGroupMetadata {
        epoch: reader.i32()?,
        metadata_hash: read_tagged_i64(reader)?,
    })
}

fn read_regex(reader: &mut RecordReader) -> ReadResult<ResolvedRegex> {
    Ok(ResolvedRegex {
        topics: reader.array(RecordReader::string)?,
        version: reader.i64()?,
        timestamp_ms: reader.i64()?,
    })
}

fn write_member(out: &mut RecordWriter, member: &ConsumerMemberMetadata) {
    out.nullable_string(member.instance_id.as_deref());
    out.nullable_string(member.rack_id.as_deref());
    out.string(&member.client_id);
    out.string(&member.client_host);
    out.array(&member.topics, |out, topic| out.string(topic));
    out.string(&member.regex);
    out.i32(member.rebalance_timeout_ms);
    out.nullable_string(member.assignor.as_deref());
    if let Some(classic) = &member.classic {
        out.tagged_field(0, |out| {
            out.i8(1); // The structure is not null.
            out.i32(classic.session_timeout_ms);
            out.array(&classic.protocols, |out, (name, metadata)| {
                out.string(name);
                out.bytes(metadata);
                out.end_struct();
            });
            out.end_struct();
        });
    }
}

fn read_member(reader: &mut RecordReader) -> ReadResult<ConsumerMemberMetadata> {
    Ok(ConsumerMemberMetadata {
        instance_id: reader.nullable_string()?,
        rack_id: reader.nullable_string()?,
        client_id: reader.string()?,
        client_host: reader.string()?,
        topics: reader.array(RecordReader::string)?,
        regex: reader.nullable_string()?.unwrap_or_default(),
        rebalance_timeout_ms: reader.i32()?,
        assignor: reader.nullable_string()?,
        classic: read_tag_zero(reader, read_classic_member)?.flatten(),
    })
}

fn read_classic_member(reader: &mut RecordReader) -> ReadResult<Option<ClassicMemberMetadata>> {
    if reader.i8()? <= 0 {
        return Ok(None);
    }
    Ok(Some(ClassicMemberMetadata {
        session_timeout_ms: reader.i32()?,
        protocols: reader.array(|reader| {
            // A slice would keep the whole buffer of the load in memory.
            let protocol = (reader.string()?, Bytes::copy_from_slice(&reader.bytes()?));
            reader.skip_tagged_fields()?;
            Ok(protocol)
        })?,
    }))
}

fn write_current(out: &mut RecordWriter, current: &CurrentAssignment) {
    out.i32(current.epoch);
    out.i32(current.previous_epoch);
    out.i8(match current.state {
        MemberState::Stable => 0,
        MemberState::Unrevoked => 1,
        MemberState::Unreleased => 2,
    });
    write_partition_epochs(out, &current.assigned);
    write_partition_epochs(out, &current.pending_revocation);
}

fn read_current(reader: &mut RecordReader) -> ReadResult<CurrentAssignment> {
    let epoch = reader.i32()?;
    Ok(CurrentAssignment {
        epoch,
        previous_epoch: reader.i32()?,
        state: match reader.i8()? {
            0 => MemberState::Stable,
            1 => MemberState::Unrevoked,
            2 => MemberState::Unreleased,
            _ => return Err(reader.malformed()),
        },
        assigned: read_partition_epochs(reader, epoch)?,
        pending_revocation: read_partition_epochs(reader, epoch)?,
    })
}

fn write_partition_epochs(out: &mut RecordWriter, owned: &PartitionEpochs) {
    let mut by_topic: BTreeMap<TopicId, (Vec<i32>, Vec<i32>)> = BTreeMap::new();
    for (&(topic, partition), &epoch) in owned {
        let (partitions, epochs) = by_topic.entry(topic).or_default();
        partitions.push(partition);
        epochs.push(epoch);
    }
    out.array(by_topic, |out, (topic, (partitions, epochs))| {
        out.topic_id(topic);
        out.array(partitions, RecordWriter::i32);
        out.tagged_field(0, |out| out.array(epochs, RecordWriter::i32));
        out.end_struct();
    });
}

/// Records from before KIP-1251 have no epochs. Their partitions get the member's.
fn read_partition_epochs(
    reader: &mut RecordReader,
    member_epoch: i32,
) -> ReadResult<PartitionEpochs> {
    let topics: Vec<_> = reader.array(|reader| {
        let topic = reader.topic_id()?.ok_or_else(|| reader.malformed())?;
        let partitions: Vec<i32> = reader.array(RecordReader::i32)?;
        let epochs: Option<Vec<i32>> =
            read_tag_zero(reader, |field| field.nullable_array(RecordReader::i32))?.flatten();
        let epochs = epochs
            .into_iter()
            .flatten()
            .chain(std::iter::repeat(member_epoch.max(0)));
        Ok(partitions
            .into_iter()
            .map(move |index| (topic, index))
            .zip(epochs))
    })?;
    Ok(topics.into_iter().flatten().collect())
}
