//! The response of ShareFetch, versions 1 and 2. It is encoded by hand, so that record data is not
//! copied.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes};

use super::fields::{
    CurrentLeader, NodeEndpoint, put_array_len, put_endpoint_array, put_no_tags,
    put_nullable_string,
};
use super::response_memory::ResponseReservation;
use super::{EncodeError, EncodeResponse, ErrorCode, ResponseBody};

/// A partition as a request names it. It need not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicIdPartition {
    pub topic: [u8; 16],
    pub index: i32,
}

/// Consecutive offsets that a member has acquired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AcquiredRecords {
    pub first_offset: i64,
    pub last_offset: i64,
    /// 1 for the first delivery.
    pub delivery_count: i16,
}

impl AcquiredRecords {
    pub fn count(&self) -> i64 {
        self.last_offset - self.first_offset + 1
    }
}

#[derive(Debug, Default)]
pub struct SharePartitionData {
    pub error: Option<ErrorCode>,
    pub error_message: Option<String>,
    pub acknowledge_error: Option<ErrorCode>,
    pub acknowledge_error_message: Option<String>,
    pub current_leader: Option<CurrentLeader>,
    /// Whole batches. The client ignores their records outside of `acquired`.
    pub records: Vec<Bytes>,
    pub acquired: Vec<AcquiredRecords>,
}

#[derive(Debug, Default)]
pub struct ShareFetchResponse {
    pub throttle_time_ms: i32,
    pub error: Option<ErrorCode>,
    pub acquisition_lock_timeout_ms: i32,
    pub partitions: BTreeMap<TopicIdPartition, SharePartitionData>,
    pub endpoints: Vec<NodeEndpoint>,
    /// The memory of the records.
    pub reservation: Option<ResponseReservation>,
}

impl ShareFetchResponse {
    /// The bytes of all records.
    pub fn record_bytes(&self) -> usize {
        let batches = self.partitions.values().flat_map(|data| &data.records);
        batches.map(Bytes::len).sum()
    }
}

impl EncodeResponse for ShareFetchResponse {
    fn encode(self, _version: i16) -> Result<ResponseBody, EncodeError> {
        let partitions: Vec<_> = self.partitions.iter().collect();
        let topics = || partitions.chunk_by(|one, other| one.0.topic == other.0.topic);
        let mut body = ResponseBody::with_capacity(32 + 72 * partitions.len());
        let to = body.fields();
        to.put_i32(self.throttle_time_ms);
        to.put_i16(self.error.map_or(0, ErrorCode::code));
        put_nullable_string(to, None, true); // error message
        to.put_i32(self.acquisition_lock_timeout_ms);
        put_array_len(to, topics().count(), true);
        for topic in topics() {
            body.fields().put_slice(&topic[0].0.topic);
            put_array_len(body.fields(), topic.len(), true);
            for (id, data) in topic {
                put_partition(&mut body, id.index, data);
            }
            put_no_tags(body.fields(), true);
        }
        put_endpoint_array(body.fields(), &self.endpoints);
        put_no_tags(body.fields(), true);
        body.set_reservation(self.reservation);
        Ok(body)
    }
}

fn put_partition(body: &mut ResponseBody, index: i32, data: &SharePartitionData) {
    let to = body.fields();
    to.put_i32(index);
    to.put_i16(data.error.map_or(0, ErrorCode::code));
    put_nullable_string(to, data.error_message.as_deref(), true);
    to.put_i16(data.acknowledge_error.map_or(0, ErrorCode::code));
    put_nullable_string(to, data.acknowledge_error_message.as_deref(), true);
    to.put_i32(data.current_leader.map_or(0, |it| it.leader_id));
    to.put_i32(data.current_leader.map_or(0, |it| it.leader_epoch));
    put_no_tags(to, true);
    put_array_len(to, data.records.iter().map(Bytes::len).sum(), true);
    for batch in &data.records {
        body.push_data(batch.clone());
    }
    let to = body.fields();
    put_array_len(to, data.acquired.len(), true);
    for range in &data.acquired {
        to.put_i64(range.first_offset);
        to.put_i64(range.last_offset);
        to.put_i16(range.delivery_count);
        put_no_tags(to, true);
    }
    put_no_tags(to, true);
}
