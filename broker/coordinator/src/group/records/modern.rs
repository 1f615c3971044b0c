//! The values and fields that the records of consumer, share and streams groups have in common.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::TopicId;

use crate::record_codec::{CoordinatorRecordError, ReadResult, RecordReader, RecordWriter};

/// Partitions by topic. No topic has an empty set.
pub type Assignment = BTreeMap<TopicId, BTreeSet<i32>>;

/// How far a member is on the way to its target assignment (rule single-owner).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MemberState {
    /// It has all that the target of its epoch gives it.
    #[default]
    Stable,
    /// It keeps its epoch until it has revoked what it must give up.
    Unrevoked,
    /// It waits for partitions that other members still own.
    Unreleased,
}

/// The group epoch that a target assignment was computed for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TargetMetadata {
    pub epoch: i32,
    /// When the assignor ran, in ms since the epoch. 0 if it did not.
    pub timestamp_ms: i64,
}

impl TargetMetadata {
    pub(super) fn write(out: &mut RecordWriter, value: &Self) {
        out.i32(value.epoch);
        write_tagged_i64(out, value.timestamp_ms);
    }

    pub(super) fn read(reader: &mut RecordReader) -> ReadResult<Self> {
        Ok(Self {
            epoch: reader.i32()?,
            timestamp_ms: read_tagged_i64(reader)?,
        })
    }
}

/// Encodes a key. `name` is that of a member or a regular expression, if the record is about one.
pub(super) fn write_key(key_type: i16, group: &str, name: Option<&Arc<str>>) -> Bytes {
    let mut out = RecordWriter::new(key_type);
    out.string(group);
    if let Some(name) = name {
        out.string(name);
    }
    out.finish()
}

/// Encodes a value in version 0, which is flexible.
pub(super) fn write_value<T>(
    value: Option<&T>,
    write: impl FnOnce(&mut RecordWriter, &T),
) -> Option<Bytes> {
    let value = value?;
    let mut out = RecordWriter::flexible(0);
    write(&mut out, value);
    Some(out.finish())
}

pub(super) fn read_value<T>(
    value: Option<Bytes>,
    read: impl FnOnce(&mut RecordReader) -> ReadResult<T>,
) -> ReadResult<Option<T>> {
    let Some(value) = value else { return Ok(None) };
    let (version, mut reader) = RecordReader::open(value, "group's value")?;
    if version != 0 {
        return Err(CoordinatorRecordError::UnknownValue(version));
    }
    reader.flexible = true;
    read(&mut reader).map(Some)
}

/// Writes a number with tag 0, unless it has the default value 0.
pub(super) fn write_tagged_i64(out: &mut RecordWriter, number: i64) {
    if number != 0 {
        out.tagged_field(0, |out| out.i64(number));
    }
}

pub(super) fn read_tagged_i64(reader: &mut RecordReader) -> ReadResult<i64> {
    Ok(read_tag_zero(reader, RecordReader::i64)?.unwrap_or(0))
}

/// Reads the tagged fields of a structure, and returns the one with tag 0.
pub(super) fn read_tag_zero<T>(
    reader: &mut RecordReader,
    read: impl Fn(&mut RecordReader) -> ReadResult<T>,
) -> ReadResult<Option<T>> {
    let mut value = None;
    reader.tagged_fields(|tag, field| {
        if tag == 0 {
            value = Some(read(field)?);
        }
        Ok(())
    })?;
    Ok(value)
}

pub(super) fn write_assignment(out: &mut RecordWriter, assignment: &Assignment) {
    out.array(assignment, |out, (topic, partitions)| {
        out.topic_id(*topic);
        out.array(partitions.iter().copied(), RecordWriter::i32);
        out.end_struct();
    });
}

pub(super) fn read_assignment(reader: &mut RecordReader) -> ReadResult<Assignment> {
    reader.array(|reader| {
        let topic = reader.topic_id()?.ok_or_else(|| reader.malformed())?;
        let partitions = reader.array(RecordReader::i32)?;
        reader.skip_tagged_fields()?;
        Ok((topic, partitions))
    })
}
