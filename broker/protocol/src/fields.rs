//! Fields of the messages that are encoded by hand: arrays, strings, tagged fields (KIP-482), and
//! topics by name or by id.

use bytes::{BufMut, BytesMut};
use kafka_wire_core::{DecodeError, Decoder, StrBytes, TagOutcome, Uuid};

use super::flexible::{put_tagged_fields, put_uvarint};

/// A topic in a request. Newer versions identify topics by id instead of by name (KIP-516).
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum TopicRef {
    Name(StrBytes),
    Id(Uuid),
}

impl TopicRef {
    pub(super) fn read(
        from: &mut Decoder,
        by_id: bool,
        flexible: bool,
    ) -> Result<Self, DecodeError> {
        Ok(match (by_id, flexible) {
            (true, _) => Self::Id(from.read_uuid()?),
            (false, true) => Self::Name(from.read_compact_string()?),
            (false, false) => Self::Name(from.read_string()?),
        })
    }

    /// Copies the name out of the request that it is a slice of.
    #[must_use]
    pub fn into_copy(self) -> Self {
        match self {
            Self::Name(name) => Self::Name(StrBytes::from(name.as_str())),
            Self::Id(id) => Self::Id(id),
        }
    }

    pub(super) fn put(&self, to: &mut BytesMut, flexible: bool) {
        match self {
            Self::Name(name) => put_string(to, name, flexible),
            Self::Id(id) => to.put_slice(id.as_bytes()),
        }
    }
}

/// The leader of a partition, sent to clients with stale metadata (KIP-951).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CurrentLeader {
    /// −1 without a leader.
    pub leader_id: i32,
    /// −1 if unknown.
    pub leader_epoch: i32,
}

impl CurrentLeader {
    /// The length of the encoded value in bytes.
    const LEN: u32 = 9;

    /// Writes a tagged field.
    pub(super) fn put_tagged(self, to: &mut BytesMut, tag: u32) {
        put_uvarint(to, tag);
        put_uvarint(to, Self::LEN);
        to.put_i32(self.leader_id);
        to.put_i32(self.leader_epoch);
        put_uvarint(to, 0);
    }
}

/// The address of a node that a `CurrentLeader` names (KIP-951).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeEndpoint {
    pub node_id: i32,
    pub host: String,
    pub port: u16,
    pub rack: Option<String>,
}

/// Writes the tagged fields of a response. Endpoints, if there are any, are tag 0.
pub(super) fn put_endpoints(to: &mut BytesMut, endpoints: &[NodeEndpoint]) {
    if endpoints.is_empty() {
        put_uvarint(to, 0);
        return;
    }
    let mut value = BytesMut::new();
    put_endpoint_array(&mut value, endpoints);
    put_tagged_fields(to, &[(0, value.freeze())]);
}

pub(super) fn put_endpoint_array(to: &mut BytesMut, endpoints: &[NodeEndpoint]) {
    put_array_len(to, endpoints.len(), true);
    for endpoint in endpoints {
        to.put_i32(endpoint.node_id);
        put_string(to, &endpoint.host, true);
        to.put_i32(i32::from(endpoint.port));
        put_nullable_string(to, endpoint.rack.as_deref(), true);
        put_uvarint(to, 0);
    }
}

/// Reads the length of an array. Nothing is allocated for the elements before they are read.
pub(super) fn read_array_len(from: &mut Decoder, flexible: bool) -> Result<usize, DecodeError> {
    let count = if flexible {
        from.read_compact_array_len()
    } else {
        from.read_array_len()
    }?;
    Ok(count.get())
}

/// Reads the number of partitions of a topic. `before` is the number of partitions of the topics
/// before it. Their sum may not exceed the limit for one array.
pub(super) fn read_partitions_len(
    from: &mut Decoder,
    flexible: bool,
    before: usize,
) -> Result<usize, DecodeError> {
    let offset = from.offset();
    let count = read_array_len(from, flexible)?;
    from.check_collection_limit("partitions of all topics", before + count, offset)?;
    Ok(count)
}

/// Skips tagged fields that this broker does not use.
pub(super) fn skip_tagged(from: &mut Decoder, flexible: bool) -> Result<(), DecodeError> {
    if flexible {
        from.read_tagged_fields_with(|_, _| Ok(TagOutcome::Retained))?;
    }
    Ok(())
}

/// Writes an empty list of tagged fields.
pub(super) fn put_no_tags(to: &mut BytesMut, flexible: bool) {
    if flexible {
        put_uvarint(to, 0);
    }
}

pub(super) fn put_array_len(to: &mut BytesMut, len: usize, flexible: bool) {
    if flexible {
        put_uvarint(to, len as u32 + 1);
    } else {
        to.put_i32(len as i32);
    }
}

/// Writes a null array.
pub(super) fn put_null_array(to: &mut BytesMut, flexible: bool) {
    if flexible {
        put_uvarint(to, 0);
    } else {
        to.put_i32(-1);
    }
}

pub(super) fn put_string(to: &mut BytesMut, value: &str, flexible: bool) {
    put_nullable_string(to, Some(value), flexible);
}

/// Writes a string. One that is too long for its length field (32 KiB) is cut off. Only error
/// messages can be that long.
pub(super) fn put_nullable_string(to: &mut BytesMut, value: Option<&str>, flexible: bool) {
    let value = value.map(|value| &value[..value.floor_char_boundary(i16::MAX as usize)]);
    match (value, flexible) {
        (None, true) => put_uvarint(to, 0),
        (None, false) => to.put_i16(-1),
        (Some(value), true) => put_uvarint(to, value.len() as u32 + 1),
        (Some(value), false) => to.put_i16(value.len() as i16),
    }
    to.put_slice(value.unwrap_or_default().as_bytes());
}
