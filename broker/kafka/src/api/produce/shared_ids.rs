//! Batches whose producer id another producer may have too (mirroring rule 19). Their sequences
//! alone don't show what is in the log.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::ProducerId;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_core::metadata::mirror::is_low_producer_id;
use chronik_core::stream::{Acks, AppendReceipt, Partition, PartitionError};
use chronik_protocol::ErrorCode;
use chronik_protocol::produce::PartitionResponse;
use tokio::time::timeout;

use super::response::PartitionOutcome;
use super::{MIN_FLUSH_TIMEOUT, PartitionBatch, RequestAppender, count_request};
use crate::Broker;

static ID_SHARED: RateLimitedLog = RateLimitedLog::new("batches of producers with the same id");

const OTHER_RECORDS: &str = "Other records were written with this producer id and these sequences. \
    Two clusters may have given out the id. Restart the producer to get a new one.";

impl RequestAppender {
    /// Whether another producer may have this id.
    pub(super) fn may_share(&self, id: ProducerId) -> bool {
        // Each cluster with a mirror has moved its ids. Two of its sources may share an id too.
        let metadata = &self.context.broker.metadata;
        is_low_producer_id(id) && metadata.image().has_moved_producer_ids()
    }

    /// Answers a batch that has the sequences of `original`.
    pub(super) async fn confirm_duplicate(
        &mut self,
        batch: PartitionBatch,
        original: AppendReceipt,
    ) {
        let PartitionBatch {
            index,
            partition,
            records,
            acks,
            ..
        } = batch;
        let compared = is_retry(&self.context.broker, &partition, original, records);
        let response = match timeout(MIN_FLUSH_TIMEOUT, compared).await {
            Ok(Ok(true)) => return self.add_outcome(index, partition, acks, Ok(original)),
            Ok(Err(error)) => return self.add_outcome(index, partition, acks, Err(error)),
            Ok(Ok(false)) => {
                if let Some(line) = ID_SHARED.line() {
                    tracing::warn!(topic = %partition.topic(), partition = index, client = %self.context.session.peer, left_out = line.left_out(), "refused a batch because another producer seems to have the same id; restart the client's producer");
                }
                // Java and franz-go send it again in a new epoch. librdkafka tells the application.
                PartitionResponse {
                    log_start_offset: partition.offsets().log_start.get(),
                    error_message: Some(OTHER_RECORDS.to_owned()),
                    ..PartitionResponse::without_offsets(index, ErrorCode::OutOfOrderSequenceNumber)
                }
            }
            Err(_) => PartitionResponse::without_offsets(index, ErrorCode::RequestTimedOut),
        };
        count_request(&partition, Some(response.error));
        self.outcomes.push(PartitionOutcome::Rejected(response));
    }
}

async fn is_retry(
    broker: &Broker,
    partition: &Arc<Partition>,
    original: AppendReceipt,
    records: Bytes,
) -> Result<bool, PartitionError> {
    // Only flushed records can be read.
    partition.acked(&original, Acks::Leader).await?;
    let reader = Arc::clone(partition);
    let compare = move || reader.log().is_retry_of(&original.appended, &records);
    let is_retry = broker.offload.disk.run(compare).await;
    // Fails if another node has led meanwhile. Its records may have been compared then.
    partition.acked(&original, Acks::Leader).await?;
    Ok(is_retry?)
}
