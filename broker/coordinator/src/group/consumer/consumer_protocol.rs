//! The subscriptions and assignments that classic consumers embed in JoinGroup and SyncGroup. A later
//! version only adds fields, so it is read like the newest known one.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use chronik_core::metadata::Image;

use crate::group::records::Assignment;
use crate::record_codec::{ReadResult, RecordReader, RecordWriter};

pub(super) const PROTOCOL_TYPE: &str = "consumer";
const NEWEST_VERSION: i16 = 3;

/// `ConsumerProtocolSubscription`.
pub(super) struct ClassicSubscription {
    pub topics: BTreeSet<Arc<str>>,
    /// The partitions that a cooperative consumer keeps while it joins (KIP-429).
    pub owned: Assignment,
    pub rack_id: Option<Arc<str>>,
}

/// `ConsumerProtocolAssignment`.
#[derive(Default)]
pub(super) struct ClassicAssignment {
    pub partitions: Assignment,
    pub has_user_data: bool,
}

/// The name and the metadata of the protocol that a member prefers.
pub(super) fn preferred(protocols: &[(Arc<str>, Bytes)]) -> (Arc<str>, Bytes) {
    protocols.first().cloned().unwrap_or_default()
}

pub(super) fn read_subscription(metadata: Bytes, image: &Image) -> ReadResult<ClassicSubscription> {
    let (version, mut reader) = open(metadata, "subscription")?;
    let topics = reader.array(RecordReader::string)?;
    read_user_data(&mut reader)?;
    let owned = if version >= 1 {
        read_partitions(&mut reader, image)?
    } else {
        Assignment::new()
    };
    let rack_id = if version >= 3 {
        let _generation = reader.i32()?;
        reader.nullable_string()?.filter(|rack| !rack.is_empty())
    } else {
        None
    };
    Ok(ClassicSubscription {
        topics,
        owned,
        rack_id,
    })
}

pub(super) fn read_assignment(bytes: Bytes, image: &Image) -> ReadResult<ClassicAssignment> {
    if bytes.is_empty() {
        return Ok(ClassicAssignment::default());
    }
    let (_, mut reader) = open(bytes, "assignment")?;
    Ok(ClassicAssignment {
        partitions: read_partitions(&mut reader, image)?,
        has_user_data: !read_user_data(&mut reader)?.is_empty(),
    })
}

/// Encodes an assignment in the version of the member's subscription.
pub(super) fn write_assignment(
    assignment: &Assignment,
    mut subscription: &[u8],
    image: &Image,
) -> Bytes {
    let version = subscription.try_get_i16().unwrap_or(0);
    let mut out = RecordWriter::new(version.clamp(0, NEWEST_VERSION));
    let topics = assignment
        .iter()
        .filter_map(|(id, partitions)| Some((image.topic_by_id(*id)?, partitions)));
    out.array(topics.collect::<Vec<_>>(), |out, (topic, partitions)| {
        out.string(&topic.name);
        out.array(partitions.iter().copied(), RecordWriter::i32);
    });
    out.null_array(); // No user data.
    out.finish()
}

fn open(bytes: Bytes, what: &'static str) -> ReadResult<(i16, RecordReader)> {
    match RecordReader::open(bytes, what)? {
        (..0, reader) => Err(reader.malformed()),
        opened => Ok(opened),
    }
}

fn read_user_data(reader: &mut RecordReader) -> ReadResult<Vec<i8>> {
    Ok(reader.nullable_array(RecordReader::i8)?.unwrap_or_default())
}

/// Reads partitions by topic name. Leaves out those that do not exist.
fn read_partitions(reader: &mut RecordReader, image: &Image) -> ReadResult<Assignment> {
    let mut assignment = Assignment::new();
    reader.array::<(), ()>(|reader| {
        let topic = image.topic(&reader.string()?);
        reader.array(|reader| {
            let index = reader.i32()?;
            if let Some(topic) = topic
                && (0..topic.partitions.len() as i32).contains(&index)
            {
                assignment.entry(topic.id).or_default().insert(index);
            }
            Ok(())
        })
    })?;
    Ok(assignment)
}
