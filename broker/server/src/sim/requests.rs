//! Kafka's requests, as the simulated clients hand them to a node.

use std::net::SocketAddr;

use bytes::Bytes;
use chronik_kafka::request_handler::{
    ApiRequest, ApiRequestHandler as _, ApiResponse, StartedRequest,
};
use chronik_kafka::session::Session;
use chronik_protocol::{ErrorCode, ResponseBody};

use super::machine::ServingNode;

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

/// Passes a request to its handler, as a connection does.
pub(super) async fn handle(
    node: &ServingNode,
    client: SocketAddr,
    key: i16,
    version: i16,
    body: Bytes,
) -> Option<ResponseBody> {
    let started = node.broker.start(ApiRequest {
        api: node.broker.api(key)?,
        version,
        client_id: "client".into(),
        session: Session::anonymous(client),
        body,
    });
    let response = match started.expect("the clients send valid requests") {
        StartedRequest::Pipelined(response) => response.await,
        StartedRequest::Deferred(request) => request.await.await,
        StartedRequest::Serial(response) | StartedRequest::Cancellable(response) => response.await,
    };
    match response {
        ApiResponse::Send(body) => Some(body),
        ApiResponse::NoOp | ApiResponse::CloseConnection | ApiResponse::AuthenticationFailed(_) => {
            None
        }
    }
}
