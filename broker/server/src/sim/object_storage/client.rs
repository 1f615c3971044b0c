//! Sends Kafka's requests to the handlers of the nodes, and retries them as a client does.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::TopicPartition;
use chronik_core::metadata::MetadataPlane as _;
use chronik_kafka::testing::{decoded, encoded};
use chronik_protocol::ErrorCode;
use kafka_wire::RequestResponsePair;
use tokio::time::{Instant, sleep, timeout};

use super::Workload;
use crate::sim::machine::ServingNode;
use crate::sim::requests::{RETRIABLE_ERRORS, handle};

const REQUEST_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How long a request is retried.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_BACKOFF_MS: u64 = 300;
const CLIENT_ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 9);

/// A request has not succeeded. It may have taken effect all the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestError {
    TimedOut,
    Refused(i16),
}

impl Workload {
    /// Sends a request to a node. `None` if no response arrives.
    pub(super) async fn send<R: RequestResponsePair>(
        &self,
        node: &Arc<ServingNode>,
        version: i16,
        request: &R,
    ) -> Option<R::Response> {
        let (key, body) = (R::API_KEY.value(), encoded(request, version));
        let (net, receiver) = (&self.cluster.env.net, node.clone());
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
        (!node.has_ended() && !self.cluster.chance(1)).then(|| decoded(&body, version))
    }

    /// The node that a random other one takes for the leader of a partition.
    pub(super) fn find_leader(&self, id: TopicPartition) -> Option<Arc<ServingNode>> {
        let image = self.cluster.random_serving_node()?.raft.image();
        let leader = image.partition(&id)?.leader?;
        self.cluster.machines[leader.get() as usize].serving_node()
    }

    /// Sends a request to the leader of a partition until it succeeds.
    pub(super) async fn ask_leader<R: RequestResponsePair>(
        &self,
        id: TopicPartition,
        version: i16,
        request: &R,
        error_code: fn(&R::Response) -> i16,
    ) -> Result<R::Response, RequestError> {
        let deadline = Instant::now() + DELIVERY_TIMEOUT;
        while Instant::now() < deadline {
            if let Some(node) = self.find_leader(id)
                && let Some(response) = self.send(&node, version, request).await
            {
                match error_code(&response) {
                    code if code == ErrorCode::None.code() => return Ok(response),
                    code if RETRIABLE_ERRORS.iter().any(|it| it.code() == code) => {
                        tracing::debug!(request = R::NAME, code, "retry");
                    }
                    code => return Err(RequestError::Refused(code)),
                }
            }
            self.pause(MAX_BACKOFF_MS).await;
        }
        Err(RequestError::TimedOut)
    }

    /// The only partition of an internal topic.
    pub(super) fn coordinator(&self, topic: &str) -> TopicPartition {
        self.cluster.partitions_of_topic(topic)[0]
    }
}
