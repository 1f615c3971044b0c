//! Batches for a mirror partition. They are refused, or passed on to the source (mirroring rules 12
//! and 23).

use std::sync::Arc;
use std::task::{Context, Poll};

use chronik_base::ids::TopicPartition;
use chronik_core::metadata::Image;
use chronik_core::metadata::mirror::{MirrorPhase, MirrorState};
use chronik_core::stream::{Acks, Partition};
use chronik_protocol::ErrorCode;
use chronik_protocol::produce::PartitionResponse;
use futures::future::BoxFuture;

use super::response::PartitionOutcome;
use super::{PartitionBatch, RequestAppender, count_request};
use crate::common::errors::{ApiError, shortened};
use crate::common::mirrors::check_not_mirrored;
use crate::forwarding::{ForwardError, ForwardedBatch};

/// A batch on its way to the source and back.
pub(super) struct PendingForward {
    /// Its place among the outcomes of the request.
    outcome: usize,
    partition: Arc<Partition>,
    result: BoxFuture<'static, Result<ForwardedBatch, ForwardError>>,
}

/// Checks whether a batch for a mirror partition goes to the source.
fn check_forwarding(
    image: &Image,
    id: &TopicPartition,
    has_forwarder: bool,
    is_transactional: bool,
) -> Result<(), ApiError> {
    let topic = image.mirror_topic(id.topic).filter(|it| !it.is_stopped());
    let found = topic.and_then(|topic| Some((topic, image.mirror(&topic.mirror)?)));
    // The replica learns of a promotion after the image.
    let Some((_, mirror)) = found.filter(|(it, _)| it.state != MirrorState::Stopping) else {
        // After any other retriable error, franz-go tries again only every 5 s.
        let message = "The mirror topic is being promoted.".to_owned();
        return Err(ApiError::new(ErrorCode::NotLeaderOrFollower, message));
    };
    if !has_forwarder || !mirror.spec.forwards_produce || mirror.phase == MirrorPhase::Deleted {
        check_not_mirrored(image, id.topic, "Produce")
    } else if is_transactional {
        check_not_mirrored(image, id.topic, "Transactions are not forwarded. Run them")
    } else if image.is_copied(id) {
        Ok(())
    } else {
        let message = format!(
            "Records are not forwarded while the partition is paused or has failed. See: chronik \
             mirror describe {}",
            mirror.name
        );
        Err(ApiError::new(ErrorCode::NotEnoughReplicas, message))
    }
}

fn refusal(index: i32, error: ApiError) -> PartitionResponse {
    let mut response = PartitionResponse::without_offsets(index, error.code);
    response.error_message = error.message;
    response
}

impl RequestAppender {
    /// Takes a batch for a mirror partition that this node leads. It does not wait, so the next
    /// request of the connection can start.
    pub(super) fn forward_or_refuse(&mut self, batch: PartitionBatch) {
        let broker = &self.context.broker;
        let checked = check_forwarding(
            &broker.metadata.image(),
            &batch.partition.id(),
            broker.forwarder.is_some(),
            batch.header.is_some_and(|header| header.is_transactional()),
        );
        count_request(
            &batch.partition,
            checked.as_ref().err().map(|error| error.code),
        );
        if let Err(error) = checked {
            let response = refusal(batch.index, error);
            return self.outcomes.push(PartitionOutcome::Rejected(response));
        }
        let forwarder = broker.forwarder.as_ref().expect("checked above");
        // These producers have set no limit.
        let timeout = if self.timeout.is_zero() || batch.acks == Acks::None {
            super::MIN_FLUSH_TIMEOUT
        } else {
            self.timeout
        };
        let result = forwarder.forward(Arc::clone(&batch.partition), batch.records, timeout);
        self.forwards.push(PendingForward {
            outcome: self.outcomes.len(),
            partition: batch.partition,
            result,
        });
        let response = PartitionResponse::without_offsets(batch.index, ErrorCode::RequestTimedOut);
        self.outcomes.push(PartitionOutcome::Forwarded(response));
    }
}

impl PendingForward {
    /// Sets the outcome of the batch once there is one.
    pub(super) fn poll(
        &mut self,
        outcomes: &mut [PartitionOutcome],
        task: &mut Context<'_>,
    ) -> Poll<()> {
        let result = std::task::ready!(self.result.as_mut().poll(task));
        let index = self.partition.index().get();
        outcomes[self.outcome] = PartitionOutcome::Forwarded(match result {
            Ok(forwarded) => PartitionResponse {
                base_offset: forwarded.base_offset.get(),
                log_append_time_ms: forwarded.log_append_time_ms.unwrap_or(-1),
                log_start_offset: self.partition.offsets().log_start.get(),
                ..PartitionResponse::without_offsets(index, ErrorCode::None)
            },
            Err(ForwardError { code, message }) => PartitionResponse {
                error_message: Some(shortened(message)),
                ..PartitionResponse::without_offsets(index, code)
            },
        });
        Poll::Ready(())
    }
}
