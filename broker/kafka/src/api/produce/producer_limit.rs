//! Refuses a producer's first batch in a partition while the node holds too many producers. The error
//! is retriable, because idle producers are evicted. So a careless application is slowed down, and
//! loses nothing until its delivery timeout.
//!
//! The log accepts any sequence from a producer that it does not know. So the later batches of a
//! connection are refused too, until the first one is back.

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
        if !limit.is_watched() && limit.refusals() == 0 {
            return Ok(batch);
        }
        let first = batch.header.filter(|header| {
            (header.producer()).is_some_and(|id| !partition.log().has_producer(id))
                && partition.led_epoch().is_some()
        });
        let Some(header) = first else {
            return Ok(batch);
        };
        let refuse = |message| {
            let error = ErrorCode::NotEnoughReplicas;
            count_request(partition, Some(error));
            PartitionResponse {
                error_message: Some(message),
                ..PartitionResponse::without_offsets(batch.index, error)
            }
        };
        let refused = &self.context.session.refused_batches;
        if refused.follows_first(partition.id(), &header) {
            let setting = limit.kind().setting();
            return Err(refuse(format!(
                "Refused, because {setting} has refused an earlier batch."
            )));
        }
        let (client, now) = (self.context.client(), broker.clock.monotonic());
        if let Err(reached) = limit.admit(&client, Growth::Producer, now) {
            refused.insert_first(partition.id(), &header);
            return Err(refuse(format!("Refused, because {reached}.")));
        }
        limit.record(&client, 1, now);
        Ok(batch)
    }
}
