//! The supported APIs and the dispatch to their handlers. Each API has a file in this directory.
//!
//! # How to add an API
//!
//! 1. Create a file with the name of the API, and declare its module below.
//! 2. Write the handler in it: `pub async fn handle(context: &RequestContext, request: XRequest) ->
//!    XResponse`. The messages are generated (crate `kafka-wire`). Add the handler to `HANDLERS`
//!    below, and list the response in `throttling/responses.rs`.
//! 3. Add the API to [`APIS`] in `api_spec.rs`. From then on `ApiVersions` advertises it, so every
//!    version of the range must be complete. If older nodes can't take part in it, state its cluster
//!    version with [`ApiSpec::since`]. The entry also states the operations that a client needs. Add
//!    them to `docs/secure/authorization.md`, and the response to a denial to `tests/authorization`.
//! 4. Test the handler in its file. `crate::testing` provides a broker, `crate::test_controller`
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
use chronik_base::security::acl::AclOperation;
use chronik_protocol::produce::ProduceRequest;
use chronik_protocol::{DecodeError, DecodeRequest, EncodeError, EncodeResponse, ResponseBody};
use futures::future::BoxFuture;
use kafka_wire::KafkaRequest;

use self::produce::DelayedProduce;
use crate::api_spec::{APIS, ApiSpec, find};
use crate::authorization::denial;
use crate::common::listing;
use crate::common::long_response::ListResponse;
use crate::diagnostics::Diagnostics;
use crate::request_handler::{ApiRequest, ApiRequestHandler, ApiResponse, StartedRequest};
use crate::throttling::ThrottledResponse;
use crate::{Broker, RequestContext};

/// Creates an entry of [`HANDLERS`]. This code is compiled for each API, so it only decodes, calls
/// the handler and encodes.
macro_rules! handler {
    ($request:ident, Pipelined($handler:path)) => {
        Handler {
            key: kafka_wire::$request::API_KEY.value(),
            start: $handler,
            decode: |body, version| ProduceRequest::decode(body, version).map(drop),
        }
    };
    ($request:ident, Listing($handler:path) $(if $is_long:path)? $(; $($access:tt)+)?) => {
        Handler {
            key: kafka_wire::$request::API_KEY.value(),
            start: |context, body| {
                let request: kafka_wire::$request = DecodeRequest::decode(body, context.version)?;
                Ok(StartedRequest::Serial(Box::pin(async move {
                    let build = || -> BoxFuture<'_, ApiResponse> {
                        Box::pin(async {
                            let request = request.clone();
                            encode(&context, respond!(context, request, $handler $(, $($access)+)?))
                        })
                    };
                    $(if !$is_long(&request, context.version) {
                        return build().await;
                    })?
                    listing::respond(&context, &build).await
                })))
            },
            decode: |body, version| decode_for($handler, body, version),
        }
    };
    ($request:ident, $kind:ident($handler:path) $(; $($access:tt)+)?) => {
        Handler {
            key: kafka_wire::$request::API_KEY.value(),
            start: |context, body| {
                let request = DecodeRequest::decode(body, context.version)?;
                Ok(StartedRequest::$kind(Box::pin(async move {
                    encode(&context, respond!(context, request, $handler $(, $($access)+)?))
                })))
            },
            decode: |body, version| decode_for($handler, body, version),
        }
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
    ($context:ident, $request:ident, $handler:path) => {
        $handler(&$context, $request).await
    };
}

/// The handler of each API, in the order of [`APIS`].
///
/// Most handlers are `Serial`. The variants of [`StartedRequest`] explain the other kinds. The
/// `Pipelined` handler of Produce decodes its request itself. A `Listing` is serial too. It changes
/// nothing, and its response grows with what the node holds; see [`listing`].
///
/// A handler checks the client's permissions with `RequestContext::access`, unless its entry has
/// `cluster(OPERATION, FUNCTION)`. Then the client needs this operation on the cluster. If it is
/// denied, the handler does not run, and `FUNCTION(&request, &error, version)` builds the response.
static HANDLERS: &[Handler] = &[
    handler!(ProduceRequest, Pipelined(produce::handle)),
    handler!(FetchRequest, Cancellable(fetch::handle)),
    handler!(ListOffsetsRequest, Serial(list_offsets::handle)),
    handler!(MetadataRequest, Serial(metadata::handle)),
    handler!(OffsetCommitRequest, Serial(offset_commit::handle)),
    handler!(OffsetFetchRequest, Listing(offset_fetch::handle) if offset_fetch::asks_for_all),
    handler!(FindCoordinatorRequest, Serial(find_coordinator::handle)),
    handler!(JoinGroupRequest, Serial(join_group::handle)),
    handler!(HeartbeatRequest, Serial(heartbeat::handle)),
    handler!(LeaveGroupRequest, Serial(leave_group::handle)),
    handler!(SyncGroupRequest, Serial(sync_group::handle)),
    handler!(DescribeGroupsRequest, Listing(describe_groups::handle)),
    handler!(ListGroupsRequest, Listing(list_groups::handle)),
    handler!(SaslHandshakeRequest, Serial(sasl_handshake::handle)),
    handler!(ApiVersionsRequest, Serial(api_versions::handle)),
    handler!(CreateTopicsRequest, Serial(create_topics::handle)),
    handler!(DeleteTopicsRequest, Serial(delete_topics::handle)),
    handler!(DeleteRecordsRequest, Cancellable(delete_records::handle)),
    handler!(InitProducerIdRequest, Serial(init_producer_id::handle)),
    handler!(
        OffsetForLeaderEpochRequest,
        Serial(offset_for_leader_epoch::handle)
    ),
    handler!(
        AddPartitionsToTxnRequest,
        Serial(add_partitions_to_txn::handle)
    ),
    handler!(AddOffsetsToTxnRequest, Serial(add_offsets_to_txn::handle)),
    handler!(EndTxnRequest, Serial(end_txn::handle)),
    handler!(WriteTxnMarkersRequest, Serial(write_txn_markers::handle)),
    handler!(TxnOffsetCommitRequest, Serial(txn_offset_commit::handle)),
    handler!(DescribeAclsRequest, Listing(describe_acls::handle);
        cluster(Describe, describe_acls::error_response)),
    handler!(CreateAclsRequest, Serial(create_acls::handle);
        cluster(Alter, create_acls::error_response)),
    handler!(DeleteAclsRequest, Serial(delete_acls::handle);
        cluster(Alter, delete_acls::error_response)),
    handler!(DescribeConfigsRequest, Serial(describe_configs::handle)),
    handler!(AlterConfigsRequest, Serial(alter_configs::handle)),
    handler!(AlterReplicaLogDirsRequest, Serial(alter_replica_log_dirs::handle);
        cluster(Alter, alter_replica_log_dirs::error_response)),
    handler!(DescribeLogDirsRequest, Listing(describe_log_dirs::handle);
        cluster(Describe, describe_log_dirs::error_response)),
    handler!(SaslAuthenticateRequest, Serial(sasl_authenticate::handle)),
    handler!(CreatePartitionsRequest, Serial(create_partitions::handle)),
    handler!(DeleteGroupsRequest, Serial(delete_groups::handle)),
    handler!(ElectLeadersRequest, Serial(elect_leaders::handle);
        cluster(Alter, elect_leaders::error_response)),
    handler!(
        IncrementalAlterConfigsRequest,
        Serial(incremental_alter_configs::handle)
    ),
    handler!(AlterPartitionReassignmentsRequest, Serial(alter_partition_reassignments::handle);
        cluster(Alter, alter_partition_reassignments::error_response)),
    handler!(ListPartitionReassignmentsRequest, Listing(list_partition_reassignments::handle);
        cluster(Describe, list_partition_reassignments::error_response)),
    handler!(OffsetDeleteRequest, Serial(offset_delete::handle)),
    handler!(DescribeClientQuotasRequest, Listing(describe_client_quotas::handle);
        cluster(DescribeConfigs, describe_client_quotas::error_response)),
    handler!(AlterClientQuotasRequest, Serial(alter_client_quotas::handle);
        cluster(AlterConfigs, alter_client_quotas::error_response)),
    handler!(DescribeUserScramCredentialsRequest, Listing(describe_user_scram_credentials::handle);
        cluster(Describe, describe_user_scram_credentials::error_response)),
    handler!(AlterUserScramCredentialsRequest, Serial(alter_user_scram_credentials::handle);
        cluster(Alter, alter_user_scram_credentials::error_response)),
    handler!(DescribeQuorumRequest, Serial(describe_quorum::handle);
        cluster(Describe, describe_quorum::error_response)),
    handler!(UpdateFeaturesRequest, Serial(update_features::handle);
        cluster(Alter, update_features::error_response)),
    handler!(DescribeClusterRequest, Serial(describe_cluster::handle)),
    handler!(
        DescribeProducersRequest,
        Listing(describe_producers::handle)
    ),
    handler!(UnregisterBrokerRequest, Serial(unregister_broker::handle);
        cluster(Alter, unregister_broker::error_response)),
    handler!(
        DescribeTransactionsRequest,
        Listing(describe_transactions::handle)
    ),
    handler!(ListTransactionsRequest, Listing(list_transactions::handle)),
    handler!(
        ConsumerGroupHeartbeatRequest,
        Serial(consumer_group_heartbeat::handle)
    ),
    handler!(
        ConsumerGroupDescribeRequest,
        Listing(consumer_group_describe::handle)
    ),
    handler!(ListConfigResourcesRequest, Listing(list_config_resources::handle);
        cluster(DescribeConfigs, list_config_resources::error_response)),
    handler!(
        DescribeTopicPartitionsRequest,
        Listing(describe_topic_partitions::handle)
    ),
    handler!(
        ShareGroupHeartbeatRequest,
        Serial(share_group_heartbeat::handle)
    ),
    handler!(
        ShareGroupDescribeRequest,
        Listing(share_group_describe::handle)
    ),
    handler!(ShareFetchRequest, Cancellable(share_fetch::handle)),
    handler!(ShareAcknowledgeRequest, Serial(share_acknowledge::handle)),
    handler!(
        StreamsGroupHeartbeatRequest,
        Serial(streams_group_heartbeat::handle)
    ),
    handler!(
        StreamsGroupDescribeRequest,
        Listing(streams_group_describe::handle)
    ),
    handler!(
        DescribeShareGroupOffsetsRequest,
        Listing(describe_share_group_offsets::handle)
    ),
    handler!(
        AlterShareGroupOffsetsRequest,
        Serial(alter_share_group_offsets::handle)
    ),
    handler!(
        DeleteShareGroupOffsetsRequest,
        Serial(delete_share_group_offsets::handle)
    ),
    handler!(
        StreamsGroupTopologyDescriptionUpdateRequest,
        Serial(streams_group_topology_description_update::handle)
    ),
];

// No API is advertised without a handler.
const _: () = {
    assert!(HANDLERS.len() == APIS.len());
    let mut index = 0;
    while index < APIS.len() {
        assert!(HANDLERS[index].key == APIS[index].key);
        index += 1;
    }
};

/// The code that serves an API.
struct Handler {
    key: i16,
    start: StartFn,
    decode: DecodeFn,
}

type StartFn = fn(RequestContext, Bytes) -> Result<StartedRequest<DelayedProduce>, DecodeError>;
type DecodeFn = fn(Bytes, i16) -> Result<(), DecodeError>;

/// The search is short for Produce and Fetch, which come first.
fn handler_of(api: &ApiSpec) -> &'static Handler {
    let found = HANDLERS.iter().find(|handler| handler.key == api.key);
    found.expect("each API has a handler")
}

/// Decodes the body of a request and drops it, for tests and fuzzing.
pub fn decode(api: &ApiSpec, version: i16, body: Bytes) -> Result<(), DecodeError> {
    (handler_of(api).decode)(body, version)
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

impl<M: ThrottledResponse> ThrottledResponse for ListResponse<M> {
    fn set_throttle_time_ms(&mut self, throttle_time_ms: i32) {
        self.message.set_throttle_time_ms(throttle_time_ms);
    }
}

/// Encodes the response of a handler, with its throttle time.
fn encode(
    context: &RequestContext,
    mut response: impl EncodeResponse + ThrottledResponse,
) -> ApiResponse {
    response.set_throttle_time_ms(finish_throttle(context));
    send_or_close(context, response.encode(context.version))
}

/// Ends the measurement of a request, and returns its throttle time in milliseconds.
#[inline(never)]
fn finish_throttle(context: &RequestContext) -> i32 {
    context.throttle.finish();
    context.throttle.time_ms()
}

/// If a response could not be encoded, the connection is closed, because an incomplete response
/// could mislead the client. Not inlined, so that it is compiled once and not for each API.
#[inline(never)]
fn send_or_close(
    context: &RequestContext,
    encoded: Result<ResponseBody, EncodeError>,
) -> ApiResponse {
    match encoded {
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

    fn api(&self, key: i16) -> Option<&'static ApiSpec> {
        // Most requests don't need to read the image.
        find(key).filter(|api| api.is_always_enabled() || api.is_enabled(&self.metadata.image()))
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
        throttle.measure(|| (handler_of(api).start)(context, body))
    }

    fn admit_connection(&self, ip: IpAddr) -> Result<(), Duration> {
        self.throttler.admit_connection(ip)
    }

    fn diagnostics(&self) -> Option<&Arc<Diagnostics>> {
        self.diagnostics.as_ref()
    }

    fn connection_closed(&self, peer: SocketAddr) {
        self.shares.connection_closed(peer);
    }
}

#[cfg(test)]
mod tests {
    use chronik_coordinator::OFFSETS_TOPIC;
    use chronik_core::metadata::testing::node;
    use chronik_core::metadata::{ClusterVersion, Command};
    use chronik_core::stream::Acks;
    use chronik_core::stream::testing::{batch, changed, lead, registration};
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
        let started = (handler_of(api).start)(context, body).expect("the test's request is valid");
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
        // In the epoch that the metadata has, because DeleteRecords commits its log start.
        lead(&partition, &changed(registration(0, &[0, 1], &[0, 1])));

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
                    let _ = decode(api, version, body.clone());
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
                let _ = decode(api, version, Bytes::from(body));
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
