//! Answers Kafka requests that arrive at the admin port, so that an administrator can look at topics and
//! groups of a secured cluster without a login.
//!
//! ACLs don't apply, because callers of that port can change them anyway. Only APIs that describe are
//! served: none returns a record, and none creates a topic of the caller's choice.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use chronik_base::security::Principal;
use chronik_core::metadata::ListenerId;
use chronik_protocol::{DecodeError, RequestHeader, ResponseBody, StrBytes};
use kafka_wire::KafkaRequest;

use crate::Broker;
use crate::api_spec::{API_VERSIONS_KEY, ApiSpec};
use crate::common::version_negotiation;
use crate::request_handler::{ApiRequest, ApiRequestHandler, ApiResponse, StartedRequest};
use crate::session::Session;

macro_rules! keys {
    ($($request:ident),+ $(,)?) => {
        &[$(kafka_wire::$request::API_KEY.value()),+]
    };
}

const SERVED_APIS: &[i16] = keys![
    ApiVersionsRequest,
    ConsumerGroupDescribeRequest,
    DescribeClusterRequest,
    DescribeConfigsRequest,
    DescribeGroupsRequest,
    DescribeLogDirsRequest,
    DescribeProducersRequest,
    DescribeShareGroupOffsetsRequest,
    DescribeTopicPartitionsRequest,
    DescribeTransactionsRequest,
    FindCoordinatorRequest,
    ListGroupsRequest,
    ListOffsetsRequest,
    ListPartitionReassignmentsRequest,
    ListTransactionsRequest,
    MetadataRequest,
    OffsetFetchRequest,
    ShareGroupDescribeRequest,
    StreamsGroupDescribeRequest,
];

/// The name of the caller for quotas and in logs, as its user and as its client id.
const CALLER: &str = "chronik-admin-port";

/// Why a request has no response.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    #[error(
        "the admin port does not serve the Kafka API with key {0}, only those that describe; use a Kafka listener"
    )]
    NotServed(i16),
    #[error("version {1} of {0:?} is not supported")]
    UnsupportedVersion(&'static ApiSpec, i16),
    #[error("the Kafka request is malformed: {0}")]
    Malformed(#[from] DecodeError),
    #[error("{0:?} failed; the node's log says why")]
    Failed(&'static ApiSpec),
}

/// Answers one request. It and the response are frames without their length.
pub async fn answer(
    broker: &Arc<Broker>,
    peer: SocketAddr,
    frame: Bytes,
) -> Result<Bytes, RequestError> {
    let mut header = RequestHeader::peek(&frame)?;
    let (key, version) = (header.api_key, header.version);
    let api = broker.api(key).filter(|_| SERVED_APIS.contains(&key));
    let api = api.ok_or(RequestError::NotServed(key))?;
    let body = if api.supports(version) {
        let mut session = Session::new(ListenerId::UNNAMED, peer, Principal::user(CALLER));
        session.is_admin_port = true;
        let request = ApiRequest {
            api,
            version,
            client_id: StrBytes::from(CALLER),
            session: Arc::new(session),
            body: header.finish(frame, api.is_flexible(version))?,
        };
        respond(broker, request).await?
    } else if key == API_VERSIONS_KEY {
        // A client first tries the newest version that it knows.
        ResponseBody::encode(&version_negotiation::unsupported_version(), 0)
            .expect("the response only has fields of version 0")
    } else {
        return Err(RequestError::UnsupportedVersion(api, version));
    };
    let mut response = BytesMut::with_capacity(5 + body.len());
    response.put_i32(header.correlation_id);
    if api.response_header_version(version) > 0 {
        // No tagged fields.
        response.put_u8(0);
    }
    response.put(body.to_bytes());
    Ok(response.freeze())
}

async fn respond(broker: &Arc<Broker>, request: ApiRequest) -> Result<ResponseBody, RequestError> {
    let api = request.api;
    let (StartedRequest::Serial(response) | StartedRequest::Cancellable(response)) =
        broker.start(request)?
    else {
        unreachable!("only Produce is pipelined, and it is not served")
    };
    match response.await {
        ApiResponse::Send(body) => Ok(body),
        _ => Err(RequestError::Failed(api)),
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::security::acl::AclOperation;
    use chronik_protocol::{ErrorCode, message};
    use kafka_wire::metadata_request::MetadataRequestTopic;
    use kafka_wire::{MetadataRequest, MetadataResponse};
    use proptest::prelude::*;

    use super::*;
    use crate::api_spec::APIS;
    use crate::testing::{TestBroker, decoded, encoded};

    /// Sends a request with a header of version 1, the correlation id 7 and no client id.
    async fn send(
        test: &TestBroker,
        key: i16,
        version: i16,
        body: &[u8],
    ) -> Result<Bytes, RequestError> {
        let header = [
            &key.to_be_bytes()[..],
            &version.to_be_bytes(),
            &[0, 0, 0, 7, 0xff, 0xff],
        ];
        let frame = [&header.concat(), body].concat();
        answer(&test.broker, ([127, 0, 0, 1], 1).into(), frame.into()).await
    }

    #[tokio::test]
    async fn no_api_is_served_that_reads_records_or_changes_anything() {
        use AclOperation::{ClusterAction, Create, Describe, DescribeConfigs, Read};
        let test = TestBroker::start();
        for api in APIS {
            let describes = api.operations.iter().all(|(_, operation)| match operation {
                Describe | DescribeConfigs => true,
                // The next test shows that it creates nothing.
                Create => api.key == MetadataRequest::API_KEY.value(),
                ClusterAction => api.key == kafka_wire::FindCoordinatorRequest::API_KEY.value(),
                // Kafka asks for this permission, although the response has no records.
                Read => api.key == kafka_wire::DescribeProducersRequest::API_KEY.value(),
                _ => false,
            });
            let outcome = send(&test, api.key, api.min, &[]).await;
            let is_refused = matches!(outcome, Err(RequestError::NotServed(_)));
            assert!(describes || is_refused, "{api:?}: {outcome:?}");
        }
    }

    #[tokio::test]
    async fn topics_are_described_without_acls_and_none_is_created() {
        let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        let test = TestBroker::with(&[("authorizer.class.name", authorizer)]);
        test.node.create("orders", 1);
        let topic = |name: &str| {
            message!(MetadataRequestTopic {
                name: Some(name.into())
            })
        };
        let request = message!(MetadataRequest {
            topics: Some(vec![topic("orders"), topic("missing")]),
            allow_auto_topic_creation: true,
        });
        let key = MetadataRequest::API_KEY.value();
        let response = send(&test, key, 8, &encoded(&request, 8)).await;
        let response = response.expect("it is served");
        assert_eq!(response[..4], [0, 0, 0, 7]);
        let mut body = ResponseBody::with_capacity(0);
        body.push_data(response.slice(4..));
        let response: MetadataResponse = decoded(&body, 8);
        let mut codes: Vec<i16> = response.topics.iter().map(|it| it.error_code).collect();
        codes.sort_unstable();
        assert_eq!(codes, [0, ErrorCode::UnknownTopicOrPartition.code()]);
        assert!(test.broker.metadata.image().topic("missing").is_none());
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        /// The decoders of the bodies are fuzzed with those of the listeners.
        #[test]
        fn a_short_or_unknown_request_is_an_error(
            key in -1..100_i16,
            version in prop_oneof![i16::MIN..0, 100..i16::MAX],
            length in 0..8_usize,
        ) {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime").block_on(async {
                let test = TestBroker::start();
                let outcome = send(&test, key, version, &[]).await;
                assert_eq!(outcome.is_ok(), key == API_VERSIONS_KEY, "{outcome:?}");
                let short = answer(&test.broker, ([127, 0, 0, 1], 1).into(), vec![0; length].into());
                assert!(matches!(short.await, Err(RequestError::Malformed(_))));
            });
        }
    }
}
