//! The supported APIs and the dispatch to their handlers. Each API has a file in this folder.
//!
//! # How to add an API
//!
//! 1. Create a file with the name of the API, and declare its module below.
//! 2. Write the handler in it: `pub async fn handle(context: &RequestContext, request: XRequest) ->
//!    XResponse`. The messages are generated (crate `kafka-wire`). List the response in
//!    `kafka/throttling/responses.rs`.
//! 3. Add the API to [`APIS`]. From then on `ApiVersions` advertises it, so every version of the
//!    range must be complete. If older nodes can't take part in it, state its cluster version with
//!    `Api::since`. The entry also states the operations that a client needs. Add them to
//!    `docs/secure/authorization.md`, and the response to a denial to `kafka/tests/authorization`.
//! 4. Test the handler in its file. `kafka::testing` provides a broker, `kafka::test_controller`
//!    only the metadata plane.
//! 5. Remove the API from the missing ones in `docs/reference/compatibility.md`.

pub mod add_offsets_to_txn;
pub mod add_partitions_to_txn;
pub mod alter_client_quotas;
pub mod alter_configs;
pub mod alter_partition_reassignments;
pub mod alter_replica_log_dirs;
pub mod alter_share_group_offsets;
pub mod alter_user_scram_credentials;
pub mod api_versions;
pub mod consumer_group_describe;
pub mod consumer_group_heartbeat;
pub mod create_acls;
pub mod create_partitions;
pub mod create_topics;
pub mod delete_acls;
pub mod delete_groups;
pub mod delete_records;
pub mod delete_share_group_offsets;
pub mod delete_topics;
pub mod describe_acls;
pub mod describe_client_quotas;
pub mod describe_cluster;
pub mod describe_configs;
pub mod describe_groups;
pub mod describe_log_dirs;
pub mod describe_producers;
pub mod describe_quorum;
pub mod describe_share_group_offsets;
pub mod describe_topic_partitions;
pub mod describe_transactions;
pub mod describe_user_scram_credentials;
pub mod elect_leaders;
pub mod end_txn;
pub mod fetch;
pub mod find_coordinator;
pub mod heartbeat;
pub mod incremental_alter_configs;
pub mod init_producer_id;
pub mod join_group;
pub mod leave_group;
pub mod list_config_resources;
pub mod list_groups;
pub mod list_offsets;
pub mod list_partition_reassignments;
pub mod list_transactions;
pub mod metadata;
pub mod offset_commit;
pub mod offset_delete;
pub mod offset_fetch;
pub mod offset_for_leader_epoch;
pub mod produce;
pub mod sasl_authenticate;
pub mod sasl_handshake;
pub mod share_acknowledge;
pub mod share_fetch;
pub mod share_group_describe;
pub mod share_group_heartbeat;
pub mod streams_group_describe;
pub mod streams_group_heartbeat;
pub mod streams_group_topology_description_update;
pub mod sync_group;
pub mod txn_offset_commit;
pub mod unregister_broker;
pub mod update_features;
pub mod write_txn_markers;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_core::metadata::{ClusterVersion, Image};
use chronik_protocol::produce::ProduceRequest;
use chronik_protocol::{DecodeError, DecodeRequest, EncodeResponse};
use futures::future::BoxFuture;
use kafka_wire::{KafkaMessage, KafkaRequest};
use kafka_wire_core::{ApiKey, ApiVersion};

use self::produce::DelayedProduce;
use super::authorization::denial;
use super::request_handler::{ApiRequest, ApiRequestHandler, ApiResponse, StartedRequest};
use super::throttling::ThrottledResponse;
use super::{Broker, RequestContext};

/// Creates an entry of [`APIS`].
macro_rules! api {
    ($request:ident, $min:literal..=$max:literal, Pipelined($handler:path); checks $checks:tt) => {
        Api::new::<kafka_wire::$request>(
            $min,
            $max,
            operations!(checks $checks),
            $handler,
            |body, version| ProduceRequest::decode(body, version).map(drop),
        )
    };
    ($request:ident, $min:literal..=$max:literal, $kind:ident($handler:path); $($access:tt)+) => {
        Api::new::<kafka_wire::$request>(
            $min,
            $max,
            operations!($($access)+),
            |context, body| {
                let request = DecodeRequest::decode(body, context.version)?;
                Ok(StartedRequest::$kind(Box::pin(async move {
                    encode(&context, respond!(context, request, $handler, $($access)+))
                })))
            },
            |body, version| decode_for($handler, body, version),
        )
    };
}

/// The operations that an entry of [`APIS`] asks for.
macro_rules! operations {
    (open) => {
        &[]
    };
    (cluster($operation:ident, $error_response:path)) => {
        operations!(checks(Cluster: $operation))
    };
    (checks($($resource:ident: $operation:ident),+)) => {
        &[$((ResourceType::$resource, AclOperation::$operation)),+]
    };
}

/// Runs a handler, unless its entry asks for an operation on the cluster that is denied.
macro_rules! respond {
    ($context:ident, $request:ident, $handler:path, cluster($operation:ident, $denied:path)) => {
        match $context
            .access()
            .authorize_cluster(AclOperation::$operation)
        {
            Ok(()) => $handler(&$context, $request).await,
            Err(code) => $denied(&$request, &denial(code), $context.version),
        }
    };
    ($context:ident, $request:ident, $handler:path, $($access:tt)+) => {
        $handler(&$context, $request).await
    };
}

/// The supported APIs, ordered by key, with the supported versions and the handler.
///
/// Most handlers are `Serial`. The variants of [`StartedRequest`] explain the other kinds. The
/// `Pipelined` handler of Produce decodes its request itself.
///
/// After the semicolon, each entry states what a client needs for the API:
/// - `open`: nothing.
/// - `cluster(OPERATION, FUNCTION)`: this operation on the cluster. If it is denied, the handler
///   does not run, and `FUNCTION(&request, &error, version)` builds the response.
/// - `checks(RESOURCE: OPERATION, …)`: the handler checks these with `RequestContext::access`.
pub static APIS: &[Api] = &[
    api!(ProduceRequest, 3..=13, Pipelined(produce::handle);
        checks(Topic: Write, TransactionalId: Write)),
    api!(FetchRequest, 4..=18, Cancellable(fetch::handle);
        checks(Topic: Read, Cluster: ClusterAction)),
    api!(ListOffsetsRequest, 1..=11, Serial(list_offsets::handle); checks(Topic: Describe)),
    api!(MetadataRequest, 0..=13, Serial(metadata::handle);
        checks(Topic: Describe, Topic: Create, Cluster: Create, Cluster: Describe)),
    api!(OffsetCommitRequest, 2..=10, Serial(offset_commit::handle);
        checks(Group: Read, Topic: Read)),
    api!(OffsetFetchRequest, 1..=10, Serial(offset_fetch::handle);
        checks(Group: Describe, Topic: Describe)),
    api!(FindCoordinatorRequest, 0..=6, Serial(find_coordinator::handle);
        checks(Group: Describe, TransactionalId: Describe, Cluster: ClusterAction)),
    api!(JoinGroupRequest, 0..=9, Serial(join_group::handle); checks(Group: Read)),
    api!(HeartbeatRequest, 0..=4, Serial(heartbeat::handle); checks(Group: Read)),
    api!(LeaveGroupRequest, 0..=5, Serial(leave_group::handle); checks(Group: Read)),
    api!(SyncGroupRequest, 0..=5, Serial(sync_group::handle); checks(Group: Read)),
    api!(DescribeGroupsRequest, 0..=6, Serial(describe_groups::handle); checks(Group: Describe)),
    api!(ListGroupsRequest, 0..=5, Serial(list_groups::handle);
        checks(Cluster: Describe, Group: Describe)),
    api!(SaslHandshakeRequest, 0..=1, Serial(sasl_handshake::handle); open),
    api!(ApiVersionsRequest, 0..=5, Serial(api_versions::handle); open),
    api!(CreateTopicsRequest, 2..=7, Serial(create_topics::handle);
        checks(Cluster: Create, Topic: Create, Topic: DescribeConfigs)),
    api!(DeleteTopicsRequest, 1..=6, Serial(delete_topics::handle);
        checks(Cluster: Delete, Topic: Delete, Topic: Describe)),
    api!(DeleteRecordsRequest, 0..=2, Cancellable(delete_records::handle); checks(Topic: Delete)),
    api!(InitProducerIdRequest, 0..=5, Serial(init_producer_id::handle);
        checks(TransactionalId: Write, Topic: Write, Cluster: IdempotentWrite)),
    api!(OffsetForLeaderEpochRequest, 2..=4, Serial(offset_for_leader_epoch::handle);
        checks(Cluster: ClusterAction, Topic: Describe)),
    api!(AddPartitionsToTxnRequest, 0..=5, Serial(add_partitions_to_txn::handle);
        checks(TransactionalId: Write, Topic: Write, Cluster: ClusterAction))
    .since(ClusterVersion::COORDINATORS),
    api!(AddOffsetsToTxnRequest, 0..=4, Serial(add_offsets_to_txn::handle);
        checks(TransactionalId: Write, Group: Read))
    .since(ClusterVersion::COORDINATORS),
    api!(EndTxnRequest, 0..=5, Serial(end_txn::handle); checks(TransactionalId: Write))
        .since(ClusterVersion::COORDINATORS),
    api!(WriteTxnMarkersRequest, 1..=2, Serial(write_txn_markers::handle);
        checks(Cluster: Alter, Cluster: ClusterAction))
    .since(ClusterVersion::COORDINATORS),
    api!(TxnOffsetCommitRequest, 0..=6, Serial(txn_offset_commit::handle);
        checks(TransactionalId: Write, Group: Read, Topic: Read))
    .since(ClusterVersion::COORDINATORS),
    api!(DescribeAclsRequest, 1..=3, Serial(describe_acls::handle);
        cluster(Describe, describe_acls::error_response)),
    api!(CreateAclsRequest, 1..=3, Serial(create_acls::handle);
        cluster(Alter, create_acls::error_response)),
    api!(DeleteAclsRequest, 1..=3, Serial(delete_acls::handle);
        cluster(Alter, delete_acls::error_response)),
    api!(DescribeConfigsRequest, 1..=4, Serial(describe_configs::handle);
        checks(Topic: DescribeConfigs, Group: DescribeConfigs, Cluster: DescribeConfigs)),
    api!(AlterConfigsRequest, 0..=2, Serial(alter_configs::handle);
        checks(Topic: AlterConfigs, Group: AlterConfigs, Cluster: AlterConfigs)),
    api!(AlterReplicaLogDirsRequest, 1..=2, Serial(alter_replica_log_dirs::handle);
        cluster(Alter, alter_replica_log_dirs::error_response)),
    api!(DescribeLogDirsRequest, 1..=5, Serial(describe_log_dirs::handle);
        cluster(Describe, describe_log_dirs::error_response)),
    api!(SaslAuthenticateRequest, 0..=2, Serial(sasl_authenticate::handle); open),
    api!(CreatePartitionsRequest, 0..=3, Serial(create_partitions::handle); checks(Topic: Alter)),
    api!(DeleteGroupsRequest, 0..=3, Serial(delete_groups::handle); checks(Group: Delete)),
    api!(ElectLeadersRequest, 0..=2, Serial(elect_leaders::handle);
        cluster(Alter, elect_leaders::error_response)),
    api!(IncrementalAlterConfigsRequest, 0..=1, Serial(incremental_alter_configs::handle);
        checks(Topic: AlterConfigs, Group: AlterConfigs, Cluster: AlterConfigs)),
    api!(AlterPartitionReassignmentsRequest, 0..=1, Serial(alter_partition_reassignments::handle);
        cluster(Alter, alter_partition_reassignments::error_response)),
    api!(ListPartitionReassignmentsRequest, 0..=0, Serial(list_partition_reassignments::handle);
        cluster(Describe, list_partition_reassignments::error_response)),
    api!(OffsetDeleteRequest, 0..=0, Serial(offset_delete::handle);
        checks(Group: Delete, Topic: Read)),
    api!(DescribeClientQuotasRequest, 0..=1, Serial(describe_client_quotas::handle);
        cluster(DescribeConfigs, describe_client_quotas::error_response)),
    api!(AlterClientQuotasRequest, 0..=1, Serial(alter_client_quotas::handle);
        cluster(AlterConfigs, alter_client_quotas::error_response)),
    api!(DescribeUserScramCredentialsRequest, 0..=0,
        Serial(describe_user_scram_credentials::handle);
        cluster(Describe, describe_user_scram_credentials::error_response)),
    api!(AlterUserScramCredentialsRequest, 0..=0, Serial(alter_user_scram_credentials::handle);
        cluster(Alter, alter_user_scram_credentials::error_response)),
    api!(DescribeQuorumRequest, 0..=2, Serial(describe_quorum::handle);
        cluster(Describe, describe_quorum::error_response)),
    api!(UpdateFeaturesRequest, 0..=2, Serial(update_features::handle);
        cluster(Alter, update_features::error_response)),
    api!(DescribeClusterRequest, 0..=2, Serial(describe_cluster::handle);
        checks(Cluster: Describe)),
    api!(DescribeProducersRequest, 0..=0, Serial(describe_producers::handle); checks(Topic: Read))
        .since(ClusterVersion::COORDINATORS),
    api!(UnregisterBrokerRequest, 0..=0, Serial(unregister_broker::handle);
        cluster(Alter, unregister_broker::error_response)),
    api!(DescribeTransactionsRequest, 0..=0, Serial(describe_transactions::handle);
        checks(TransactionalId: Describe, Topic: Describe))
    .since(ClusterVersion::COORDINATORS),
    api!(ListTransactionsRequest, 0..=2, Serial(list_transactions::handle);
        checks(TransactionalId: Describe))
    .since(ClusterVersion::COORDINATORS),
    api!(ConsumerGroupHeartbeatRequest, 0..=1, Serial(consumer_group_heartbeat::handle);
        checks(Group: Read, Topic: Describe))
    .since(ClusterVersion::COORDINATORS),
    api!(ConsumerGroupDescribeRequest, 0..=1, Serial(consumer_group_describe::handle);
        checks(Group: Describe, Topic: Describe))
    .since(ClusterVersion::COORDINATORS),
    api!(ListConfigResourcesRequest, 0..=1, Serial(list_config_resources::handle);
        cluster(DescribeConfigs, list_config_resources::error_response)),
    api!(DescribeTopicPartitionsRequest, 0..=0, Serial(describe_topic_partitions::handle);
        checks(Topic: Describe)),
    api!(ShareGroupHeartbeatRequest, 1..=1, Serial(share_group_heartbeat::handle);
        checks(Group: Read, Topic: Describe))
    .since(ClusterVersion::COORDINATORS),
    api!(ShareGroupDescribeRequest, 1..=1, Serial(share_group_describe::handle);
        checks(Group: Describe, Topic: Describe))
    .since(ClusterVersion::COORDINATORS),
    api!(ShareFetchRequest, 1..=2, Cancellable(share_fetch::handle);
        checks(Group: Read, Topic: Read))
    .since(ClusterVersion::COORDINATORS),
    api!(ShareAcknowledgeRequest, 1..=2, Serial(share_acknowledge::handle);
        checks(Group: Read, Topic: Read))
    .since(ClusterVersion::COORDINATORS),
    api!(StreamsGroupHeartbeatRequest, 0..=1, Serial(streams_group_heartbeat::handle);
        checks(Group: Read, Topic: Describe, Cluster: Create, Topic: Create))
    .since(ClusterVersion::COORDINATORS),
    api!(StreamsGroupDescribeRequest, 0..=1, Serial(streams_group_describe::handle);
        checks(Group: Describe, Topic: Describe))
    .since(ClusterVersion::COORDINATORS),
    api!(DescribeShareGroupOffsetsRequest, 0..=1, Serial(describe_share_group_offsets::handle);
        checks(Group: Describe, Topic: Describe))
    .since(ClusterVersion::COORDINATORS),
    api!(AlterShareGroupOffsetsRequest, 0..=0, Serial(alter_share_group_offsets::handle);
        checks(Group: Read, Topic: Read))
    .since(ClusterVersion::COORDINATORS),
    api!(DeleteShareGroupOffsetsRequest, 0..=0, Serial(delete_share_group_offsets::handle);
        checks(Group: Delete, Topic: Read))
    .since(ClusterVersion::COORDINATORS),
    api!(StreamsGroupTopologyDescriptionUpdateRequest, 0..=0,
        Serial(streams_group_topology_description_update::handle);
        checks(Group: Read))
    .since(ClusterVersion::COORDINATORS),
];

/// A supported API.
pub struct Api {
    /// The API key on the wire.
    pub key: i16,
    /// The lowest supported version.
    pub min: i16,
    /// The highest supported version.
    pub max: i16,
    /// The operations that the authorizer may be asked about. Empty if the API is open to all.
    pub operations: &'static [(ResourceType, AclOperation)],
    /// The first cluster version in which the API is advertised and served.
    since: ClusterVersion,
    request_name: &'static str,
    flexible_from: Option<i16>,
    start: StartFn,
    decode: DecodeFn,
}

type StartFn = fn(RequestContext, Bytes) -> Result<StartedRequest<DelayedProduce>, DecodeError>;
type DecodeFn = fn(Bytes, i16) -> Result<(), DecodeError>;

impl Api {
    const fn new<R: KafkaRequest + KafkaMessage>(
        min: i16,
        max: i16,
        operations: &'static [(ResourceType, AclOperation)],
        start: StartFn,
        decode: DecodeFn,
    ) -> Self {
        Self {
            key: R::API_KEY.value(),
            min,
            max,
            operations,
            since: ClusterVersion::FIRST,
            request_name: R::NAME,
            flexible_from: match R::FLEXIBLE_VERSIONS {
                Some(versions) => Some(versions.min().value()),
                None => None,
            },
            start,
            decode,
        }
    }

    /// Hides the API while the cluster's version is below `version`.
    #[must_use]
    pub const fn since(mut self, version: ClusterVersion) -> Self {
        self.since = version;
        self
    }

    fn is_enabled(&self, image: &Image) -> bool {
        self.since <= image.cluster_version()
    }

    /// The name of the API in the protocol, such as `Produce`.
    pub fn name(&self) -> &'static str {
        self.request_name.trim_end_matches("Request")
    }

    /// The lowest version that `ApiVersions` advertises. For Produce this is 0, as in Kafka,
    /// because librdkafka disables compression otherwise (KAFKA-18659).
    pub fn advertised_min(&self) -> i16 {
        if self.key == <kafka_wire::ProduceRequest as KafkaRequest>::API_KEY.value() {
            0
        } else {
            self.min
        }
    }

    pub fn supports(&self, version: i16) -> bool {
        (self.min..=self.max).contains(&version)
    }

    /// Whether requests of `version` have tagged fields (KIP-482).
    pub fn is_flexible(&self, version: i16) -> bool {
        self.flexible_from.is_some_and(|from| version >= from)
    }

    /// The header version of responses: 0, or 1 with tagged fields.
    pub fn response_header_version(&self, version: i16) -> i16 {
        kafka_wire::response_header_version(
            ApiKey::new(self.key),
            ApiVersion::new(version),
            self.is_flexible(version),
        )
    }

    /// Decodes the body of a request and drops it, for tests and fuzzing.
    pub fn decode(&self, version: i16, body: Bytes) -> Result<(), DecodeError> {
        (self.decode)(body, version)
    }
}

#[cfg(test)]
impl Api {
    /// An API for a test's own request handler, without tagged fields.
    pub(crate) const fn for_test(key: i16, request_name: &'static str) -> Self {
        Self {
            key,
            min: 0,
            max: 3,
            operations: &[],
            since: ClusterVersion::FIRST,
            request_name,
            flexible_from: None,
            start: |_, _| unreachable!(),
            decode: |_, _| unreachable!(),
        }
    }
}

impl std::fmt::Debug for Api {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// Returns the API with this key. The search is short for Produce and Fetch, which come first.
pub fn find(key: i16) -> Option<&'static Api> {
    APIS.iter().find(|api| api.key == key)
}

/// Decodes the request that a handler takes.
fn decode_for<Q: DecodeRequest, R>(
    _handler: impl AsyncFn(&RequestContext, Q) -> R,
    body: Bytes,
    version: i16,
) -> Result<(), DecodeError> {
    Q::decode(body, version).map(drop)
}

static TOO_LONG_RESPONSES: RateLimitedLog = RateLimitedLog::new("responses that are too long");

/// The longest body that fits into a frame with its header.
const MAX_RESPONSE_BYTES: usize = i32::MAX as usize - 16;

/// Encodes the response of a handler, with its throttle time. If it cannot be encoded, the connection is closed, because an
/// incomplete response could mislead the client.
fn encode(
    context: &RequestContext,
    mut response: impl EncodeResponse + ThrottledResponse,
) -> ApiResponse {
    context.throttle.finish();
    response.set_throttle_time_ms(context.throttle.time_ms());
    match response.encode(context.version) {
        Ok(body) if body.len() <= MAX_RESPONSE_BYTES => ApiResponse::Send(body),
        Ok(body) => {
            if let Some(line) = TOO_LONG_RESPONSES.line() {
                let (api, bytes, left_out) = (context.api, body.len(), line.left_out());
                tracing::warn!(?api, bytes, left_out, "response is too long for a frame");
            }
            ApiResponse::CloseConnection
        }
        Err(error) => {
            // The handler has set a field that the version does not have.
            tracing::error!(api = ?context.api, version = context.version, %error, "failed to encode a response");
            debug_assert!(false, "{:?} v{}: {error}", context.api, context.version);
            ApiResponse::CloseConnection
        }
    }
}

impl ApiRequestHandler for Arc<Broker> {
    type PipelinedResponse = DelayedProduce;

    fn api(&self, key: i16) -> Option<&'static Api> {
        // Most requests don't need to read the image.
        find(key).filter(|api| {
            api.since == ClusterVersion::FIRST || api.is_enabled(&self.metadata.image())
        })
    }

    fn apis_changed(&self) -> BoxFuture<'static, ()> {
        let mut images = self.metadata.subscribe();
        let known = images.borrow().cluster_version();
        Box::pin(async move {
            let raised = images.wait_for(|image| image.cluster_version() > known);
            if raised.await.is_err() {
                // The metadata plane has ended, so nothing changes any more.
                std::future::pending::<()>().await;
            }
        })
    }

    fn withdrawn(&self) -> tokio::sync::watch::Receiver<bool> {
        self.withdrawn.clone()
    }

    fn start(&self, request: ApiRequest) -> Result<StartedRequest<DelayedProduce>, DecodeError> {
        let throttle = self.throttler.begin(&request);
        let ApiRequest {
            api,
            version,
            client_id,
            session,
            body,
        } = request;
        let context = RequestContext {
            broker: Arc::clone(self),
            api,
            version,
            client_id,
            session,
            throttle: throttle.clone(),
        };
        throttle.measure(|| (api.start)(context, body))
    }

    fn admit_connection(&self, ip: IpAddr) -> Result<(), Duration> {
        self.throttler.admit_connection(ip)
    }

    fn connection_closed(&self, peer: SocketAddr) {
        self.shares.connection_closed(peer);
    }
}

#[cfg(test)]
mod tests {
    use chronik_coordinator::OFFSETS_TOPIC;
    use chronik_core::metadata::Command;
    use chronik_core::metadata::testing::node;
    use chronik_core::stream::Acks;
    use chronik_core::stream::testing::{batch, lead, registration};
    use chronik_protocol::message;
    use futures::FutureExt;
    use kafka_wire::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
    use kafka_wire::fetch_request::{FetchPartition, FetchTopic};
    use kafka_wire::join_group_request::JoinGroupRequestProtocol;
    use kafka_wire::{
        DeleteRecordsRequest, FetchRequest, HeartbeatRequest, JoinGroupRequest, SyncGroupRequest,
    };
    use kafka_wire_core::KafkaEncode;
    use proptest::prelude::*;

    use super::*;
    use crate::testing::{TestBroker, encoded};

    #[test]
    fn the_table_is_ordered_by_key_and_has_no_api_twice() {
        assert!(APIS.is_sorted_by(|api, next| api.key < next.key));
    }

    #[tokio::test]
    async fn a_new_api_is_served_once_the_cluster_version_is_raised() {
        let test = TestBroker::at_first_version();
        let key = kafka_wire::EndTxnRequest::API_KEY.value();
        let mut changed = test.broker.apis_changed();
        for (version, is_served) in [
            (ClusterVersion::FIRST, false),
            (ClusterVersion::COORDINATORS, true),
        ] {
            let raised = test
                .broker
                .metadata
                .propose(Command::SetClusterVersion(version));
            raised.await.expect("applied at once");
            assert_eq!(test.broker.api(key).is_some(), is_served);
            assert_eq!((&mut changed).now_or_never().is_some(), is_served);
        }
    }

    /// Starts a request that has to wait. Returns whether it keeps its frame in memory meanwhile.
    fn keeps_frame<R: KafkaRequest + KafkaEncode>(
        test: &TestBroker,
        version: i16,
        request: &R,
    ) -> bool {
        struct Frame(
            Bytes,
            #[expect(dead_code, reason = "it counts the frames")] Arc<()>,
        );
        impl AsRef<[u8]> for Frame {
            fn as_ref(&self) -> &[u8] {
                &self.0
            }
        }
        let frames = Arc::new(());
        let body = Bytes::from_owner(Frame(encoded(request, version), Arc::clone(&frames)));
        let context = test.context::<R>(version);
        let api = context.api;
        let started = (api.start)(context, body).expect("the test's request is valid");
        let (StartedRequest::Serial(mut response) | StartedRequest::Cancellable(mut response)) =
            started
        else {
            panic!("{api:?} is not pipelined")
        };
        assert!((&mut response).now_or_never().is_none(), "{api:?} waits");
        Arc::strong_count(&frames) > 1
    }

    #[tokio::test]
    async fn requests_that_wait_long_do_not_keep_their_frame() {
        let test = TestBroker::start();
        test.node.create(OFFSETS_TOPIC, 1);
        let offsets = test.node.partitions.by_name(OFFSETS_TOPIC, 0);
        let offsets = offsets.expect("it was created");
        let epoch = offsets.led_epoch().expect("it has one replica");
        test.broker.groups.runtime.elected(&offsets, epoch);
        let context = test.context::<HeartbeatRequest>(3);
        let heartbeat = message!(HeartbeatRequest {
            group_id: "g".into(),
            member_id: "m".into()
        });
        // While a group is being loaded, any member may be right.
        let loaded = async {
            while heartbeat::handle(&context, heartbeat.clone())
                .await
                .error_code
                == 0
            {
                tokio::task::yield_now().await;
            }
        };
        let loaded = tokio::time::timeout(Duration::from_mins(1), loaded).await;
        loaded.expect("an empty partition is loaded soon");
        test.node.command(Command::RegisterNode {
            node: node(1),
            acked_may_be_lost: false,
        });
        let partition = test.node.partition("t");
        chronik_core::stream::testing::append(&partition, batch(1), Acks::Leader)
            .expect("it is taken");
        test.node.flush();
        lead(&partition, &registration(1, &[0, 1], &[0, 1]));

        let partitions = vec![message!(FetchPartition {
            fetch_offset: 1,
            partition_max_bytes: 9
        })];
        let topics = vec![message!(FetchTopic {
            topic: "t".into(),
            partitions
        })];
        let fetch = message!(FetchRequest {
            max_wait_ms: i32::MAX,
            min_bytes: 1,
            max_bytes: 9,
            topics,
            rack_id: "rack".into(),
        });
        assert!(!keeps_frame(&test, 12, &fetch));

        let protocols = vec![message!(JoinGroupRequestProtocol {
            name: "range".into(),
            metadata: Bytes::from_static(b"topics")
        })];
        let join = message!(JoinGroupRequest {
            group_id: "g".into(),
            session_timeout_ms: 10_000,
            rebalance_timeout_ms: i32::MAX,
            protocol_type: "consumer".into(),
            protocols,
        });
        assert!(!keeps_frame(&test, 3, &join));

        let sync = message!(SyncGroupRequest {
            group_id: "g".into(),
            member_id: "m".into()
        });
        assert!(!keeps_frame(&test, 3, &sync));

        let partitions = vec![message!(DeleteRecordsPartition { offset: 1 })];
        let topics = vec![message!(DeleteRecordsTopic {
            name: "t".into(),
            partitions
        })];
        let delete = message!(DeleteRecordsRequest {
            topics,
            timeout_ms: i32::MAX
        });
        assert!(!keeps_frame(&test, 2, &delete));
    }

    proptest! {
        /// No body makes a decoder panic, or allocate much more memory than the body has bytes.
        #[test]
        fn any_body_is_decoded_or_rejected(body in prop::collection::vec(any::<u8>(), 0..300)) {
            let body = Bytes::from(body);
            for api in APIS {
                for version in api.min..=api.max {
                    let _ = api.decode(version, body.clone());
                }
            }
        }
    }

    /// A length of two billion, at every position of a short body. A decoder that believed it would
    /// run out of memory.
    #[test]
    fn a_length_of_two_billion_in_a_short_body_takes_no_memory() {
        let lengths = [
            &[0x7f, 0xff, 0xff, 0xff][..],
            &[0xff, 0xff, 0xff, 0xff, 0x07],
            &[0x80, 0, 0, 0],
        ];
        for (api, length) in APIS
            .iter()
            .flat_map(|api| lengths.map(|length| (api, length)))
        {
            for (version, filler, at) in (api.min..=api.max).flat_map(|version| {
                (0..30).flat_map(move |at| [0, 1].map(|filler| (version, filler, at)))
            }) {
                let mut body = vec![filler; 30];
                body.splice(
                    at..,
                    length
                        .iter()
                        .copied()
                        .chain(std::iter::repeat_n(filler, 30 - at)),
                );
                let _ = api.decode(version, Bytes::from(body));
            }
        }
    }

    #[test]
    fn versions_that_kafka_removed_are_not_served() {
        assert!(
            (4..=7).all(|key| find(key).is_none()),
            "LeaderAndIsr, StopReplica, UpdateMetadata, ControlledShutdown"
        );
    }
}
