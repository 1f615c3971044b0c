//! Refuses a producer's first batch in a partition while the node holds too many producers. The error
//! is retriable, because idle producers are evicted. So a careless application is slowed down, and
//! loses nothing until its delivery timeout.

use chronik_base::limit::Growth;
use chronik_protocol::ErrorCode;
use chronik_protocol::produce::PartitionResponse;

use super::{PartitionBatch, RequestAppender, count_request};

impl RequestAppender {
    pub(super) fn check_producer_limit(
        &self,
        batch: PartitionBatch,
    ) -> Result<PartitionBatch, PartitionResponse> {
        let broker = &self.context.broker;
        let (limit, partition) = (broker.logs.producer_limit(), &batch.partition);
        if !limit.is_watched() {
            return Ok(batch);
        }
        let producer = batch.header.and_then(|header| header.producer());
        if producer.is_none_or(|id| partition.log().has_producer(id))
            || partition.led_epoch().is_none()
        {
            return Ok(batch);
        }
        let (client, now) = (self.context.client(), broker.clock.monotonic());
        if let Err(reached) = limit.admit(&client, Growth::Producer, now) {
            let error = ErrorCode::NotEnoughReplicas;
            count_request(partition, Some(error));
            return Err(PartitionResponse {
                error_message: Some(format!("Refused, because {reached}.")),
                ..PartitionResponse::without_offsets(batch.index, error)
            });
        }
        limit.record(&client, 1, now);
        Ok(batch)
    }
}
