//! Reads the records of `__consumer_offsets`, in every version that Kafka defines. Malformed bytes
//! cause an error, never a panic.

use std::sync::Arc;

use bytes::Bytes;

use super::consumer::{self, ConsumerGroupRecord};
use super::mirror::{self, MirrorMark};
use super::share::{self, ShareGroupRecord};
use super::streams::{self, StreamsGroupRecord};
use super::{
    CommitEpochs, CommittedOffset, CoordinatorRecord, CoordinatorRecordError, EPOCHS_TAG,
    GROUP_KEY_VERSION, GroupMetadataValue, MemberMetadata, TOPIC_ID_TAG,
};
use crate::record_codec::{ReadResult, RecordReader};

/// First version of values with compact strings and tagged fields.
const FLEXIBLE_VERSION: i16 = 4;
/// The longest string in a record that this node writes.
const MAX_STRING_BYTES: usize = i16::MAX as usize;

pub(super) fn read_record(key: Bytes, value: Option<Bytes>) -> ReadResult<CoordinatorRecord> {
    let (version, mut key) = RecordReader::open(key, "key")?;
    match version {
        0 | 1 => {
            key.what = "offset's key";
            Ok(CoordinatorRecord::Offset {
                group: key.string()?,
                topic: key.string()?,
                partition: key.i32()?,
                value: read_value(value, "offset's value", offset)?,
            })
        }
        GROUP_KEY_VERSION => {
            key.what = "group's key";
            Ok(CoordinatorRecord::Group {
                group: key.string()?,
                value: read_value(value, "group's value", group)?,
            })
        }
        _ if consumer::KEY_TYPES.contains(&version) => Ok(CoordinatorRecord::Consumer {
            group: key.string()?,
            record: ConsumerGroupRecord::read(version, &mut key, value)?,
        }),
        _ if share::KEY_TYPES.contains(&version) => Ok(CoordinatorRecord::Share {
            group: key.string()?,
            record: ShareGroupRecord::read(version, &mut key, value)?,
        }),
        _ if streams::KEY_TYPES.contains(&version) => Ok(CoordinatorRecord::Streams {
            group: key.string()?,
            record: StreamsGroupRecord::read(version, &mut key, value)?,
        }),
        mirror::KEY_TYPE => Ok(CoordinatorRecord::Mirror {
            group: key.string()?,
            value: value.map(MirrorMark::read).transpose()?,
        }),
        other => Err(CoordinatorRecordError::UnknownKey(other)),
    }
}

fn read_value<T>(
    value: Option<Bytes>,
    what: &'static str,
    read: impl FnOnce(&mut RecordReader, i16) -> ReadResult<T>,
) -> ReadResult<Option<T>> {
    let Some(value) = value else { return Ok(None) };
    let (version, mut reader) = RecordReader::open(value, what)?;
    if !(0..=FLEXIBLE_VERSION).contains(&version) {
        return Err(CoordinatorRecordError::UnknownValue(version));
    }
    reader.flexible = version >= FLEXIBLE_VERSION;
    read(&mut reader, version).map(Some)
}

fn offset(reader: &mut RecordReader, version: i16) -> ReadResult<CommittedOffset> {
    let mut offset = CommittedOffset {
        offset: reader.i64()?,
        leader_epoch: if version >= 3 { reader.i32()? } else { -1 },
        metadata: reader.string()?,
        commit_timestamp_ms: reader.i64()?,
        expire_timestamp_ms: if version == 1 {
            Some(reader.i64()?).filter(|at| *at != -1)
        } else {
            None
        },
        topic_id: None,
        epochs: None,
    };
    reader.tagged_fields(|tag, field| {
        if tag == TOPIC_ID_TAG {
            offset.topic_id = field.topic_id()?;
        } else if tag == EPOCHS_TAG {
            let mut epoch = || field.i32()?.try_into().map_err(|_| field.malformed());
            offset.epochs = Some(CommitEpochs {
                commit: epoch()?,
                position: epoch()?,
            });
        }
        Ok(())
    })?;
    Ok(offset)
}

fn group(reader: &mut RecordReader, version: i16) -> ReadResult<GroupMetadataValue> {
    Ok(GroupMetadataValue {
        protocol_type: group_string(reader)?,
        generation: reader.i32()?,
        protocol: nullable_group_string(reader)?,
        leader: nullable_group_string(reader)?,
        state_timestamp_ms: if version >= 2 {
            Some(reader.i64()?).filter(|at| *at != -1)
        } else {
            None
        },
        members: reader.array(|reader| member(reader, version))?,
    })
}

fn member(reader: &mut RecordReader, version: i16) -> ReadResult<MemberMetadata> {
    let member_id = group_string(reader)?;
    let instance_id = if version >= 3 {
        nullable_group_string(reader)?
    } else {
        None
    };
    let client_id = group_string(reader)?;
    let client_host = group_string(reader)?;
    let rebalance_timeout_ms = reader.i32()?;
    let member = MemberMetadata {
        member_id,
        instance_id,
        client_id,
        client_host,
        rebalance_timeout_ms,
        // Version 0 has one timeout for both.
        session_timeout_ms: if version >= 1 {
            reader.i32()?
        } else {
            rebalance_timeout_ms
        },
        subscription: reader.bytes()?,
        assignment: reader.bytes()?,
    };
    reader.skip_tagged_fields()?;
    Ok(member)
}

/// Reads a string of a group, which is written again later. The written format has a limit that
/// compact strings do not have.
fn nullable_group_string(reader: &mut RecordReader) -> ReadResult<Option<Arc<str>>> {
    match reader.nullable_string()? {
        Some(text) if text.len() > MAX_STRING_BYTES => Err(reader.malformed()),
        text => Ok(text),
    }
}

fn group_string(reader: &mut RecordReader) -> ReadResult<Arc<str>> {
    nullable_group_string(reader)?.ok_or_else(|| reader.malformed())
}
