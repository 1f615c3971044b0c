//! Gives a batch the retriable error with which this replica has refused its producer's batch before it on
//! the connection. In the log, its sequences would do harm:
//!
//! - After OUT_OF_ORDER_SEQUENCE_NUMBER librdkafka fails a transaction. Without one it begins a new epoch, in
//!   which no partition recognizes its retries.
//! - With a shared producer id they may be accepted (mirroring rule 19): the other producer may have
//!   filled the gap, and librdkafka takes the acknowledgement of a batch for one of all before it.
//! - If the log does not know the producer, it would take a batch that gets there twice for the oldest one
//!   (rule first-batch).

use chronik_base::ids::TopicPartition;
use chronik_base::record::batch::BatchHeader;
use chronik_protocol::ErrorCode;

use super::response::PartitionOutcome;
use super::{PartitionBatch, RequestAppender, count_request};

/// A batch of the request that is remembered if it is refused.
pub(super) struct OrderedBatch {
    /// Its place among the outcomes of the request.
    outcome: usize,
    partition: TopicPartition,
    header: BatchHeader,
}

impl RequestAppender {
    /// Fails if the batch that was checked last would overtake a refused one.
    pub(super) fn check_order(
        &mut self,
        mut batch: PartitionBatch,
    ) -> Result<PartitionBatch, ErrorCode> {
        let with_producer = batch.header.and_then(|it| Some((it, it.producer()?)));
        let Some((header, producer)) = with_producer else {
            return Ok(batch);
        };
        batch.may_share_id = self.may_share(producer);
        let partition = batch.partition.id();
        self.ordered.push(OrderedBatch {
            outcome: self.outcomes.len() + self.checked.len(),
            partition,
            header,
        });
        let refused = &self.context.session.refused_batches;
        refused
            .check(partition, &header)
            .inspect_err(|&error| count_request(&batch.partition, Some(error)))?;
        Ok(batch)
    }

    /// To be called when all batches have their outcomes, before the connection's next request starts.
    pub(super) fn remember_refused_batches(&self) {
        for batch in &self.ordered {
            if let PartitionOutcome::Rejected(response) = &self.outcomes[batch.outcome] {
                let refused = &self.context.session.refused_batches;
                refused.insert(batch.partition, &batch.header, response.error);
            }
        }
    }
}
