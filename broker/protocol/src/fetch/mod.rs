//! The codec of Fetch, versions 4–18. A response consists of encoded fields and of slices of record
//! data, which are sent as they were read, without a copy.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use chronik_base::ids::{NodeId, Offset, ProducerId};
use kafka_wire_core::{DecodeError, Decoder, EncodeError, StrBytes, TagOutcome};

use super::fields::{
    self, CurrentLeader, NodeEndpoint, TopicRef, put_array_len, put_no_tags, put_null_array,
};
use super::flexible::put_uvarint;
use super::{Chunk, DecodeRequest, EncodeResponse, ErrorCode, ResponseBody};
use crate::response_memory::ResponseReservation;

/// First version with the log start offset.
const LOG_START: i16 = 5;
/// First version whose clients know `KafkaStorageError` (KIP-112).
const STORAGE_ERRORS: i16 = 6;
/// First version with sessions (KIP-227).
const SESSIONS: i16 = 7;
/// First version with leader epochs (KIP-320).
const LEADER_EPOCHS: i16 = 9;
/// First version with racks and preferred read replicas (KIP-392).
const RACKS: i16 = 11;
/// First version with tagged fields, and with the epoch of the last fetched record (KIP-595).
const FLEXIBLE: i16 = 12;
/// First version with topic ids (KIP-516).
const TOPIC_IDS: i16 = 13;
/// First version where the replica's id is a tagged field (KIP-903).
const REPLICA_STATE: i16 = 15;
/// First version whose errors name the current leader (KIP-951).
const CURRENT_LEADER: i16 = 16;

/// A decoded request. Its strings are copies, because it may wait for minutes or be remembered in a
/// session, and slices would keep the connection's receive buffer in memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchRequest {
    /// The node id of a follower, or −1 for a consumer.
    pub replica_id: i32,
    /// How long to wait for `min_bytes`. Not validated.
    pub max_wait_ms: i32,
    /// The response is delayed until there are this many bytes.
    pub min_bytes: i32,
    /// The most bytes of all partitions. The first batch is returned even if it is larger.
    pub max_bytes: i32,
    /// Whether to return only records of committed transactions (`isolation_level` 1).
    pub read_committed: bool,
    /// 0 without a session.
    pub session_id: i32,
    /// 0 opens a session. −1 closes one, or fetches without a session.
    pub session_epoch: i32,
    /// The partitions to fetch. In a session, only those that are new or have changed.
    pub partitions: Vec<FetchPartition>,
    /// The partitions to remove from the session.
    pub forgotten: Vec<(TopicRef, i32)>,
    /// The rack of the consumer.
    pub rack_id: StrBytes,
}

/// One partition of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchPartition {
    pub topic: TopicRef,
    pub index: i32,
    /// The leader epoch in the client's metadata, or −1.
    pub current_leader_epoch: i32,
    /// The first offset to return. Not validated.
    pub fetch_offset: i64,
    /// The leader epoch of the record before `fetch_offset`, or −1.
    pub last_fetched_epoch: i32,
    /// The most bytes of this partition.
    pub max_bytes: i32,
}

impl DecodeRequest for FetchRequest {
    fn decode(body: Bytes, version: i16) -> Result<Self, DecodeError> {
        let limits = super::decode_limits(&body);
        let mut from = Decoder::new(body.clone(), limits)?;
        let flexible = version >= FLEXIBLE;
        let mut replica_id = if version < REPLICA_STATE {
            from.read_i32()?
        } else {
            -1
        };
        let max_wait_ms = from.read_i32()?;
        let min_bytes = from.read_i32()?;
        let max_bytes = from.read_i32()?;
        let read_committed = from.read_i8()? == 1;
        let (session_id, session_epoch) = if version >= SESSIONS {
            (from.read_i32()?, from.read_i32()?)
        } else {
            (0, -1)
        };
        let mut partitions = Vec::new();
        for _ in 0..fields::read_array_len(&mut from, flexible)? {
            let topic = TopicRef::read(&mut from, version >= TOPIC_IDS, flexible)?.into_copy();
            for _ in 0..fields::read_partitions_len(&mut from, flexible, partitions.len())? {
                let rest = &body[from.offset()..];
                partitions.push(FetchPartition::decode(
                    &mut from,
                    rest,
                    topic.clone(),
                    version,
                )?);
            }
            fields::skip_tagged(&mut from, flexible)?;
        }
        let mut forgotten = Vec::new();
        if version >= SESSIONS {
            for _ in 0..fields::read_array_len(&mut from, flexible)? {
                let topic = TopicRef::read(&mut from, version >= TOPIC_IDS, flexible)?.into_copy();
                for _ in 0..fields::read_partitions_len(&mut from, flexible, forgotten.len())? {
                    forgotten.push((topic.clone(), from.read_i32()?));
                }
                fields::skip_tagged(&mut from, flexible)?;
            }
        }
        let rack_id = match (version >= RACKS, flexible) {
            (false, _) => StrBytes::default(),
            (true, false) => from.read_string()?,
            (true, true) => from.read_compact_string()?,
        };
        if flexible {
            from.read_tagged_fields_with(|tag, from| {
                match tag {
                    // The cluster id is only for fetches of Kafka's own Raft log.
                    0 => drop(from.read_compact_nullable_string()?),
                    1 if version >= REPLICA_STATE => {
                        replica_id = from.read_i32()?;
                        from.read_i64()?;
                        fields::skip_tagged(from, true)?;
                    }
                    _ => return Ok(TagOutcome::Retained),
                }
                Ok(TagOutcome::Decoded)
            })?;
        }
        Ok(Self {
            replica_id,
            max_wait_ms,
            min_bytes,
            max_bytes,
            read_committed,
            session_id,
            session_epoch,
            partitions,
            forgotten,
            rack_id: StrBytes::from(rack_id.as_str()),
        })
    }
}

impl FetchPartition {
    /// `rest` is what `from` has left. Each read from the decoder changes a reference count, and a
    /// client without a session lists all its partitions each time. So there is only one read.
    fn decode(
        from: &mut Decoder,
        rest: &[u8],
        topic: TopicRef,
        version: i16,
    ) -> Result<Self, DecodeError> {
        let since = |first: i16, bytes: usize| if version >= first { bytes } else { 0 };
        let len = 16 + since(LEADER_EPOCHS, 4) + since(FLEXIBLE, 4) + since(LOG_START, 8);
        let has_empty_tags = version >= FLEXIBLE && rest.get(len) == Some(&0);
        let entry = from.take_bytes(len + usize::from(has_empty_tags))?;
        fields::skip_tagged(from, version >= FLEXIBLE && !has_empty_tags)?;
        let mut entry = &entry[..];
        let index = entry.get_i32();
        let current_leader_epoch = if version >= LEADER_EPOCHS {
            entry.get_i32()
        } else {
            -1
        };
        let fetch_offset = entry.get_i64();
        let last_fetched_epoch = if version >= FLEXIBLE {
            entry.get_i32()
        } else {
            -1
        };
        // The log start offset of a follower. Consumers do not set it.
        entry.advance(since(LOG_START, 8));
        let max_bytes = entry.get_i32();
        Ok(Self {
            topic,
            index,
            current_leader_epoch,
            fetch_offset,
            last_fetched_epoch,
            max_bytes,
        })
    }
}

#[derive(Debug, Default)]
pub struct FetchResponse {
    pub throttle_time_ms: i32,
    /// An error of the whole request.
    pub error: Option<ErrorCode>,
    /// 0 without a session.
    pub session_id: i32,
    /// Consecutive partitions of the same topic are encoded as one topic.
    pub partitions: FetchedPartitions,
    /// The addresses of the leaders that `partitions` name.
    pub endpoints: Vec<NodeEndpoint>,
    /// The reservation for the record data.
    pub reservation: Option<ResponseReservation>,
}

/// The data of each partition, in the order of the response.
pub type FetchedPartitions = Vec<(TopicRef, PartitionData)>;

/// The response for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionData {
    pub index: i32,
    pub error: ErrorCode,
    /// −1 if unknown.
    pub high_watermark: i64,
    /// −1 if unknown.
    pub last_stable_offset: i64,
    /// −1 if unknown.
    pub log_start_offset: i64,
    /// Set if the client's log diverges from this one: the largest epoch that both have, and its
    /// end offset in this log.
    pub diverging_epoch: Option<(i32, i64)>,
    /// Set if the client's metadata is stale.
    pub current_leader: Option<CurrentLeader>,
    /// A closer replica that the client should fetch from instead (KIP-392).
    pub preferred_read_replica: Option<NodeId>,
    /// The aborted transactions in the records. Null unless the request is `read_committed`.
    pub aborted: Option<Vec<(ProducerId, Offset)>>,
    /// Whole record batches.
    pub records: Vec<Chunk>,
}

impl PartitionData {
    /// A response without offsets and records. It is the complete response if there is an error.
    pub fn without_records(index: i32, error: ErrorCode) -> Self {
        Self {
            index,
            error,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            diverging_epoch: None,
            current_leader: None,
            preferred_read_replica: None,
            aborted: None,
            records: Vec::new(),
        }
    }

    /// The bytes of all records.
    pub fn size(&self) -> usize {
        self.records.iter().map(Chunk::len).sum()
    }
}

impl EncodeResponse for FetchResponse {
    fn encode(self, version: i16) -> Result<ResponseBody, EncodeError> {
        let flexible = version >= FLEXIBLE;
        let mut body = ResponseBody::with_capacity(32 + 72 * self.partitions.len());
        let to = body.fields();
        to.put_i32(self.throttle_time_ms);
        if version >= SESSIONS {
            to.put_i16(self.error.map_or(0, ErrorCode::code));
            to.put_i32(self.session_id);
        }
        put_array_len(to, self.partitions.chunk_by(same_topic).count(), flexible);
        for partitions in self.partitions.chunk_by(same_topic) {
            let to = body.fields();
            partitions[0].0.put(to, flexible);
            put_array_len(to, partitions.len(), flexible);
            for (_, partition) in partitions {
                put_partition(&mut body, partition, version);
            }
            put_no_tags(body.fields(), flexible);
        }
        if version >= CURRENT_LEADER {
            fields::put_endpoints(body.fields(), &self.endpoints);
        } else {
            put_no_tags(body.fields(), flexible);
        }
        body.set_reservation(self.reservation);
        Ok(body)
    }
}

fn same_topic(one: &(TopicRef, PartitionData), other: &(TopicRef, PartitionData)) -> bool {
    one.0 == other.0
}

fn put_partition(body: &mut ResponseBody, partition: &PartitionData, version: i16) {
    let flexible = version >= FLEXIBLE;
    let to = body.fields();
    to.put_i32(partition.index);
    to.put_i16(partition.error.code_for(version >= STORAGE_ERRORS));
    to.put_i64(partition.high_watermark);
    to.put_i64(partition.last_stable_offset);
    if version >= LOG_START {
        to.put_i64(partition.log_start_offset);
    }
    match &partition.aborted {
        None => put_null_array(to, flexible),
        Some(aborted) => {
            put_array_len(to, aborted.len(), flexible);
            for (producer, first) in aborted {
                to.put_i64(producer.get());
                to.put_i64(first.get());
                put_no_tags(to, flexible);
            }
        }
    }
    if version >= RACKS {
        to.put_i32(partition.preferred_read_replica.map_or(-1, NodeId::get));
    }
    put_array_len(to, partition.size(), flexible);
    for records in &partition.records {
        body.push_chunk(records.clone());
    }
    if flexible {
        put_tags(body.fields(), partition, version);
    }
}

fn put_tags(to: &mut BytesMut, partition: &PartitionData, version: i16) {
    let leader = partition
        .current_leader
        .filter(|_| version >= CURRENT_LEADER);
    put_uvarint(
        to,
        u32::from(partition.diverging_epoch.is_some()) + u32::from(leader.is_some()),
    );
    if let Some((epoch, end)) = partition.diverging_epoch {
        put_uvarint(to, 0);
        put_uvarint(to, 13);
        to.put_i32(epoch);
        to.put_i64(end);
        put_uvarint(to, 0);
    }
    if let Some(leader) = leader {
        leader.put_tagged(to, 1);
    }
}

#[cfg(test)]
mod tests;
