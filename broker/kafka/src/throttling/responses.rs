//! Sets `throttle_time_ms` in responses. The generated messages have no common trait for it.

use chronik_protocol::{fetch, share_fetch, streams_group_describe};

/// The response of a handler.
pub(crate) trait ThrottledResponse {
    /// Versions without the field ignore it. Their connections are throttled all the same.
    fn set_throttle_time_ms(&mut self, _throttle_time_ms: i32) {}
}

impl ThrottledResponse for kafka_wire::DescribeQuorumResponse {}
impl ThrottledResponse for kafka_wire::SaslAuthenticateResponse {}
impl ThrottledResponse for kafka_wire::SaslHandshakeResponse {}
impl ThrottledResponse for kafka_wire::WriteTxnMarkersResponse {}

macro_rules! with_throttle_time {
    ($($response:ty),* $(,)?) => {$(
        impl ThrottledResponse for $response {
            fn set_throttle_time_ms(&mut self, throttle_time_ms: i32) {
                self.throttle_time_ms = throttle_time_ms;
            }
        }
    )*};
}

with_throttle_time!(
    fetch::FetchResponse,
    share_fetch::ShareFetchResponse,
    streams_group_describe::StreamsGroupDescribeResponse,
    kafka_wire::AddOffsetsToTxnResponse,
    kafka_wire::AddPartitionsToTxnResponse,
    kafka_wire::AlterClientQuotasResponse,
    kafka_wire::AlterConfigsResponse,
    kafka_wire::AlterPartitionReassignmentsResponse,
    kafka_wire::AlterReplicaLogDirsResponse,
    kafka_wire::AlterShareGroupOffsetsResponse,
    kafka_wire::AlterUserScramCredentialsResponse,
    kafka_wire::ApiVersionsResponse,
    kafka_wire::ConsumerGroupDescribeResponse,
    kafka_wire::ConsumerGroupHeartbeatResponse,
    kafka_wire::CreateAclsResponse,
    kafka_wire::CreatePartitionsResponse,
    kafka_wire::CreateTopicsResponse,
    kafka_wire::DeleteAclsResponse,
    kafka_wire::DeleteGroupsResponse,
    kafka_wire::DeleteRecordsResponse,
    kafka_wire::DeleteShareGroupOffsetsResponse,
    kafka_wire::DeleteTopicsResponse,
    kafka_wire::DescribeAclsResponse,
    kafka_wire::DescribeClientQuotasResponse,
    kafka_wire::DescribeClusterResponse,
    kafka_wire::DescribeConfigsResponse,
    kafka_wire::DescribeGroupsResponse,
    kafka_wire::DescribeLogDirsResponse,
    kafka_wire::DescribeProducersResponse,
    kafka_wire::DescribeShareGroupOffsetsResponse,
    kafka_wire::DescribeTopicPartitionsResponse,
    kafka_wire::DescribeTransactionsResponse,
    kafka_wire::DescribeUserScramCredentialsResponse,
    kafka_wire::ElectLeadersResponse,
    kafka_wire::EndTxnResponse,
    kafka_wire::FindCoordinatorResponse,
    kafka_wire::HeartbeatResponse,
    kafka_wire::IncrementalAlterConfigsResponse,
    kafka_wire::InitProducerIdResponse,
    kafka_wire::JoinGroupResponse,
    kafka_wire::LeaveGroupResponse,
    kafka_wire::ListConfigResourcesResponse,
    kafka_wire::ListGroupsResponse,
    kafka_wire::ListOffsetsResponse,
    kafka_wire::ListPartitionReassignmentsResponse,
    kafka_wire::ListTransactionsResponse,
    kafka_wire::MetadataResponse,
    kafka_wire::OffsetCommitResponse,
    kafka_wire::OffsetDeleteResponse,
    kafka_wire::OffsetFetchResponse,
    kafka_wire::OffsetForLeaderEpochResponse,
    kafka_wire::ShareAcknowledgeResponse,
    kafka_wire::ShareGroupDescribeResponse,
    kafka_wire::ShareGroupHeartbeatResponse,
    kafka_wire::StreamsGroupHeartbeatResponse,
    kafka_wire::StreamsGroupTopologyDescriptionUpdateResponse,
    kafka_wire::SyncGroupResponse,
    kafka_wire::TxnOffsetCommitResponse,
    kafka_wire::UnregisterBrokerResponse,
    kafka_wire::UpdateFeaturesResponse,
);
