//! Takes a batch of dead letters to the leader of its partition, which appends it with acks=all.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::TopicPartition;
use chronik_coordinator::peers::proto::dead_letters_client::DeadLettersClient;
use chronik_coordinator::peers::{encode_partition, proto};
use chronik_core::log::{AppendOrigin, Offloadable};
use chronik_core::stream::{Acks, AppendRequest, Partition, PartitionError};
use chronik_protocol::ErrorCode;
use tokio::time::timeout;

use super::topic::{self, Destination};
use super::{DeadLetterWriter, MAX_BATCH_BYTES};
use crate::common::errors::ToErrorCode;

/// Shorter than a call may take, so that the caller learns the reason.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(8);

/// Why a batch is not known to be committed.
pub(super) struct AppendFailure {
    pub(super) code: ErrorCode,
    pub(super) message: String,
}

impl AppendFailure {
    fn new(code: ErrorCode, message: impl ToString) -> Self {
        let message = message.to_string();
        Self { code, message }
    }
}

impl From<PartitionError> for AppendFailure {
    fn from(error: PartitionError) -> Self {
        Self::new(error.error_code(), error)
    }
}

impl DeadLetterWriter {
    pub(super) async fn append(&self, to: &Destination, batch: Bytes) -> Result<(), AppendFailure> {
        if batch.len() > to.max_message_bytes.min(MAX_BATCH_BYTES) {
            let message = "even the headers exceed max.message.bytes";
            return Err(AppendFailure::new(ErrorCode::MessageTooLarge, message));
        }
        if to.leader == self.node.node {
            return self.append_here(to.partition, batch).await;
        }
        let request = proto::AppendDeadLettersRequest {
            partition: Some(encode_partition(&to.partition)),
            batch,
        };
        let call = |channel| async move { DeadLettersClient::new(channel).append(request).await };
        let response = self
            .node
            .peers
            .call(to.leader, call)
            .await
            .map_err(|status| {
                let message = format!("node {} does not answer: {}", to.leader, status.message());
                AppendFailure::new(ErrorCode::NetworkException, message)
            })?;
        match ErrorCode::from_code(response.error as i16).unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => Ok(()),
            code => Err(AppendFailure::new(code, response.message)),
        }
    }

    /// Checks the topic once more, so that no call can write to any other.
    pub(super) async fn append_here(
        &self,
        id: TopicPartition,
        batch: Bytes,
    ) -> Result<(), AppendFailure> {
        let image = self.node.metadata.image();
        let found = image
            .topic_by_id(id.topic)
            .zip(self.node.partitions.get(&id));
        let (topic, partition) = found.ok_or(PartitionError::NotLeader)?;
        topic::check(&self.node.settings, &image, &topic.name)
            .map_err(|error| AppendFailure::new(ErrorCode::InvalidTopicException, error))?;
        let committed = timeout(COMMIT_TIMEOUT, self.commit(partition, batch)).await;
        Ok(committed.map_err(|_elapsed| {
            let message = "its replicas have not confirmed them in time";
            AppendFailure::new(ErrorCode::RequestTimedOut, message)
        })??)
    }

    async fn commit(
        &self,
        partition: Arc<Partition>,
        records: Bytes,
    ) -> Result<(), PartitionError> {
        let admission = partition.log().admit(records.len()).await;
        let request = AppendRequest {
            records,
            acks: Acks::All,
            origin: AppendOrigin::Client,
            admission,
            may_block: true,
        };
        let leader = Arc::clone(&partition);
        let Offloadable::Done(receipt) = self.threads.run(move || leader.append(request)).await?
        else {
            unreachable!("an append that may block gives no records back")
        };
        partition.acked(&receipt, Acks::All).await
    }
}
