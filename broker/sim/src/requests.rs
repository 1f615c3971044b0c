//! Kafka's requests, as the simulated clients hand them to a node.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::TopicPartition;
use chronik_core::metadata::MetadataPlane as _;
use chronik_kafka::request_handler::{
    ApiRequest, ApiRequestHandler as _, ApiResponse, StartedRequest,
};
use chronik_kafka::session::Session;
use chronik_kafka::testing::{decoded, encoded, wire_id};
use chronik_protocol::{ErrorCode, ResponseBody, StrBytes, message};
use futures::future::{BoxFuture, FutureExt as _};
use kafka_wire::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_wire::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_wire::{
    DeleteRecordsRequest, FindCoordinatorRequest, ProduceRequest, RequestResponsePair,
};
use tokio::time::{sleep, timeout};

use super::CHECK_INTERVAL;
use super::cluster::Cluster;
use super::machine::ServingNode;
use super::scenario::{CleanupPolicy, TopicPlan};

pub(super) const OFFSETS_TOPIC: &str = "__consumer_offsets";
pub(super) const TRANSACTIONS_TOPIC: &str = "__transaction_state";
const REQUEST_TIMEOUT: Duration = Duration::from_millis(1_500);
pub(super) const CLIENT_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9);

/// After these errors a client looks for the node again, and retries its request.
pub(super) const RETRIABLE_ERRORS: [ErrorCode; 14] = [
    ErrorCode::ConcurrentTransactions,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::KafkaStorageError,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::NotCoordinator,
    ErrorCode::NotEnoughReplicas,
    ErrorCode::NotEnoughReplicasAfterAppend,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::OffsetNotAvailable,
    ErrorCode::RequestTimedOut,
    ErrorCode::UnknownTopicId,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnstableOffsetCommit,
];

pub(super) fn is_retriable(code: i16) -> bool {
    RETRIABLE_ERRORS.iter().any(|error| error.code() == code)
}

/// Passes a request to its handler, as a connection does.
pub(super) async fn handle(
    node: &ServingNode,
    client: SocketAddr,
    key: i16,
    version: i16,
    body: Bytes,
) -> Option<ResponseBody> {
    start(node, Session::anonymous(client), key, version, body)
        .await?
        .await
}

/// Like `handle`, but returns when the connection may start its next request.
pub(super) async fn start(
    node: &ServingNode,
    session: Arc<Session>,
    key: i16,
    version: i16,
    body: Bytes,
) -> Option<BoxFuture<'static, Option<ResponseBody>>> {
    let started = node.broker.start(ApiRequest {
        api: node.broker.api(key)?,
        version,
        client_id: "client".into(),
        session,
        body,
    });
    let response = match started.expect("the clients send valid requests") {
        StartedRequest::Pipelined(response) => response.boxed(),
        StartedRequest::Deferred(request) => request.await.boxed(),
        StartedRequest::Serial(response) | StartedRequest::Cancellable(response) => {
            std::future::ready(response.await).boxed()
        }
    };
    let body = |response| match response {
        ApiResponse::Send(body) => Some(body),
        ApiResponse::NoOp | ApiResponse::CloseConnection | ApiResponse::AuthenticationFailed(_) => {
            None
        }
    };
    Some(response.map(body).boxed())
}

/// A request with acks=all for one batch, of version 13.
pub(super) fn produce_request(
    id: TopicPartition,
    transactional_id: Option<StrBytes>,
    batch: Bytes,
) -> ProduceRequest {
    let partition = message!(PartitionProduceData {
        index: id.partition.get(),
        records: Some(batch),
    });
    message!(ProduceRequest {
        transactional_id,
        acks: -1,
        timeout_ms: 1_000,
        topic_data: vec![message!(TopicProduceData {
            topic_id: wire_id(id.topic),
            partition_data: vec![partition],
        })],
    })
}

/// A request to delete the records of a partition of `topic` below an offset.
pub(super) fn delete_records_request(
    topic: &str,
    id: TopicPartition,
    offset: i64,
) -> DeleteRecordsRequest {
    message!(DeleteRecordsRequest {
        timeout_ms: 1_000,
        topics: vec![message!(DeleteRecordsTopic {
            name: topic.into(),
            partitions: vec![message!(DeleteRecordsPartition {
                partition_index: id.partition.get(),
                offset,
            })],
        })],
    })
}

impl Cluster {
    /// Sends a request to a node. `None` if no response arrives.
    pub(super) async fn send<R: RequestResponsePair>(
        &self,
        node: &Arc<ServingNode>,
        version: i16,
        request: &R,
    ) -> Option<R::Response> {
        let (key, body) = (R::API_KEY.value(), encoded(request, version));
        let (net, receiver) = (&self.env.net, node.clone());
        sleep(net.delay()).await;
        // The request takes effect even if the client stops waiting.
        let delivery = tokio::spawn(async move {
            tokio::select! {
                biased;
                () = receiver.listener_closed.cancelled() => None,
                response = handle(&receiver, CLIENT_ADDRESS, key, version, body) => response,
            }
        });
        let body = timeout(REQUEST_TIMEOUT, delivery).await.ok()?.ok()??;
        sleep(net.delay()).await;
        (!node.has_ended() && !self.chance(1)).then(|| decoded(&body, version))
    }

    /// The node that a random other one takes for the leader of a partition.
    pub(super) fn find_leader(&self, id: TopicPartition) -> Option<Arc<ServingNode>> {
        let image = self.random_serving_node()?.raft.image();
        let leader = image.partition(&id)?.leader?;
        self.machines[leader.get() as usize].serving_node()
    }

    /// Sends a request to the supposed leader of a partition.
    pub(super) async fn ask_once<R: RequestResponsePair>(
        &self,
        id: TopicPartition,
        version: i16,
        request: &R,
    ) -> Option<R::Response> {
        self.send(&self.find_leader(id)?, version, request).await
    }

    /// Likewise, for an internal topic with one partition.
    pub(super) async fn ask_coordinator<R: RequestResponsePair>(
        &self,
        topic: &str,
        version: i16,
        request: &R,
    ) -> Option<R::Response> {
        let id = self.partitions_of_topic(topic)[0];
        self.ask_once(id, version, request).await
    }

    /// Asks for a coordinator until a node has created its topic, which must get one partition.
    pub(super) async fn create_internal_topic(&self, name: &str, segment_ms: Option<u32>) {
        let request = message!(FindCoordinatorRequest {
            key: "any".into(),
            key_type: i8::from(name == TRANSACTIONS_TOPIC),
        });
        let topic = loop {
            if let Some(node) = self.random_serving_node() {
                self.send(&node, 3, &request).await;
            }
            let image = self.newest_image();
            if let Some(topic) = image.and_then(|image| image.topic(name).cloned()) {
                break topic;
            }
            sleep(CHECK_INTERVAL).await;
        };
        let plan = TopicPlan {
            name: name.to_owned(),
            partitions: 1,
            replicas: topic.partitions[0].replicas.len(),
            cleanup: CleanupPolicy::Compaction,
            segment_ms,
        };
        self.add_topic(topic.id, &plan);
    }
}
