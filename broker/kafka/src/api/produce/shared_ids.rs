//! Batches whose producer id another producer may have too (mirroring rule 19). Their sequences
//! alone don't show what is in the log.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::TopicPartition;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_base::record::batch::BatchHeader;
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

/// A batch of the request whose producer id may be shared.
pub(super) struct SharedIdBatch {
    /// Its place among the outcomes of the request.
    outcome: usize,
    partition: TopicPartition,
    header: BatchHeader,
}

impl RequestAppender {
    /// Finds out whether the id of the batch that was checked last may be shared. Such a batch must
    /// not overtake a refused one.
    pub(super) fn check_shared_id(
        &mut self,
        mut batch: PartitionBatch,
    ) -> Result<PartitionBatch, ErrorCode> {
        // Each cluster with a mirror has moved its ids. Two of its sources may share an id too.
        let metadata = &self.context.broker.metadata;
        let may_share = |id| is_low_producer_id(id) && metadata.image().has_moved_producer_ids();
        let header = BatchHeader::read(&batch.records).ok();
        let Some(header) = header.filter(|it| it.producer().is_some_and(may_share)) else {
            return Ok(batch);
        };
        let partition = batch.partition.id();
        self.shared_ids.push(SharedIdBatch {
            outcome: self.outcomes.len() + self.checked.len(),
            partition,
            header,
        });
        let refused = &self.context.session.refused_batches;
        refused.check(partition, &header)?;
        batch.may_share_id = true;
        Ok(batch)
    }

    /// To be called when all batches have their outcomes, before the connection's next request starts.
    pub(super) fn remember_refused_batches(&self) {
        for batch in &self.shared_ids {
            if let PartitionOutcome::Rejected(response) = &self.outcomes[batch.outcome] {
                let refused = &self.context.session.refused_batches;
                refused.insert(batch.partition, &batch.header, response.error);
            }
        }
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
        count_request(&partition, true);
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
