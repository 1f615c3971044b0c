//! Retries Kafka's requests as a client does.

use std::time::Duration;

use chronik_base::ids::TopicPartition;
use chronik_protocol::ErrorCode;
use kafka_wire::RequestResponsePair;
use tokio::time::Instant;

use super::Workload;
use crate::requests::is_retriable;

/// How long a request is retried.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_BACKOFF_MS: u64 = 300;

/// A request has not succeeded. It may have taken effect all the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestError {
    TimedOut,
    Refused(i16),
}

impl Workload {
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
            if let Some(response) = self.cluster.ask_once(id, version, request).await {
                match error_code(&response) {
                    code if code == ErrorCode::None.code() => return Ok(response),
                    code if is_retriable(code) => {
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
