//! The codec of Produce, versions 3–13. A request is decoded in place: its records are slices of
//! the connection's receive buffer, and a request for one partition needs no allocation.

use bytes::{BufMut, Bytes};
use chronik_base::record::RecordError;
use kafka_wire_core::{DecodeError, Decoder, StrBytes};
use smallvec::SmallVec;

use super::fields::{
    self, CurrentLeader, NodeEndpoint, TopicRef, put_array_len, put_no_tags, put_nullable_string,
};
use super::flexible::put_uvarint;
use super::{ErrorCode, ResponseBody};

/// First version with tagged fields.
const FLEXIBLE: i16 = 9;
/// First version with topic ids (KIP-516).
const TOPIC_IDS: i16 = 13;
/// First version whose errors name the current leader (KIP-951).
const CURRENT_LEADER: i16 = 10;
/// First version with record errors and messages (KIP-467).
const RECORD_ERRORS: i16 = 8;
/// First version with the log start offset.
const LOG_START: i16 = 5;
/// First version whose clients know `KafkaStorageError` (KIP-112).
const STORAGE_ERRORS: i16 = 4;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProduceRequest {
    pub transactional_id: Option<StrBytes>,
    /// The replicas that must have the records before the response: 0, 1 (the leader) or −1 (all
    /// that are in sync). Not validated.
    pub acks: i16,
    /// How long to wait for the replicas. Not validated.
    pub timeout_ms: i32,
    /// Each topic with the number of its partitions.
    pub topics: SmallVec<(TopicRef, usize), 1>,
    /// The partitions of all topics, in order.
    pub partitions: SmallVec<PartitionRecords, 1>,
}

/// The records for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionRecords {
    pub index: i32,
    /// Record batches. Not validated.
    pub records: Option<Bytes>,
}

impl ProduceRequest {
    /// Decodes the body. Bytes after the last field are ignored, as in Kafka.
    pub fn decode(body: Bytes, version: i16) -> Result<Self, DecodeError> {
        let limits = super::decode_limits(&body);
        let mut from = Decoder::new(body, limits)?;
        let flexible = version >= FLEXIBLE;
        let transactional_id = if flexible {
            from.read_compact_nullable_string()?
        } else {
            from.read_nullable_string()?
        };
        let acks = from.read_i16()?;
        let timeout_ms = from.read_i32()?;
        let mut topics = SmallVec::new();
        let mut partitions = SmallVec::new();
        for _ in 0..fields::read_array_len(&mut from, flexible)? {
            let topic = TopicRef::read(&mut from, version >= TOPIC_IDS, flexible)?;
            let count = fields::read_partitions_len(&mut from, flexible, partitions.len())?;
            for _ in 0..count {
                let index = from.read_i32()?;
                let records = if flexible {
                    from.read_compact_nullable_bytes()?
                } else {
                    from.read_nullable_bytes()?
                };
                fields::skip_tagged(&mut from, flexible)?;
                partitions.push(PartitionRecords { index, records });
            }
            fields::skip_tagged(&mut from, flexible)?;
            topics.push((topic, count));
        }
        fields::skip_tagged(&mut from, flexible)?;
        Ok(Self {
            transactional_id,
            acks,
            timeout_ms,
            topics,
            partitions,
        })
    }
}

/// The response for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionResponse {
    pub index: i32,
    pub error: ErrorCode,
    /// The offset of the first record, or −1.
    pub base_offset: i64,
    /// The timestamp that the log gave the records, or −1 if they kept their own.
    pub log_append_time_ms: i64,
    /// −1 if unknown.
    pub log_start_offset: i64,
    /// The records that caused the error.
    pub record_errors: Vec<RecordError>,
    pub error_message: Option<String>,
    /// Set if this node is not the leader.
    pub current_leader: Option<CurrentLeader>,
}

impl PartitionResponse {
    /// A response without offsets. It is the complete response if nothing was stored.
    pub fn without_offsets(index: i32, error: ErrorCode) -> Self {
        Self {
            index,
            error,
            base_offset: -1,
            log_append_time_ms: -1,
            log_start_offset: -1,
            record_errors: Vec::new(),
            error_message: None,
            current_leader: None,
        }
    }
}

/// Encodes a response. `topics` and `partitions` are in the order of the request.
pub fn encode_response(
    version: i16,
    topics: &[(TopicRef, usize)],
    partitions: &[PartitionResponse],
    endpoints: &[NodeEndpoint],
    throttle_time_ms: i32,
) -> ResponseBody {
    let flexible = version >= FLEXIBLE;
    let mut body = ResponseBody::with_capacity(32 + 48 * topics.len() + 48 * partitions.len());
    let to = body.fields();
    let mut rest = partitions;
    put_array_len(to, topics.len(), flexible);
    for (topic, count) in topics {
        topic.put(to, flexible);
        let (partitions, others) = rest.split_at(*count);
        rest = others;
        put_array_len(to, partitions.len(), flexible);
        for partition in partitions {
            put_partition(to, partition, version);
        }
        put_no_tags(to, flexible);
    }
    assert!(rest.is_empty(), "every partition belongs to a topic");
    to.put_i32(throttle_time_ms);
    if version >= CURRENT_LEADER {
        fields::put_endpoints(to, endpoints);
    } else {
        put_no_tags(to, flexible);
    }
    body
}

fn put_partition(to: &mut bytes::BytesMut, partition: &PartitionResponse, version: i16) {
    let flexible = version >= FLEXIBLE;
    to.put_i32(partition.index);
    to.put_i16(partition.error.code_for(version >= STORAGE_ERRORS));
    to.put_i64(partition.base_offset);
    to.put_i64(partition.log_append_time_ms);
    if version >= LOG_START {
        to.put_i64(partition.log_start_offset);
    }
    if version >= RECORD_ERRORS {
        put_array_len(to, partition.record_errors.len(), flexible);
        for error in &partition.record_errors {
            to.put_i32(error.index);
            put_nullable_string(to, Some(&error.message), flexible);
            put_no_tags(to, flexible);
        }
        put_nullable_string(to, partition.error_message.as_deref(), flexible);
    }
    match partition.current_leader {
        Some(leader) if version >= CURRENT_LEADER => {
            put_uvarint(to, 1);
            leader.put_tagged(to, 0);
        }
        _ => put_no_tags(to, flexible),
    }
}

#[cfg(test)]
mod tests;
