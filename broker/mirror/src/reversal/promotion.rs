//! Begins a promotion, and follows it to its end.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use super::calls::{Cluster, PollOptions, Transport, method};
use super::{OnProgress, Progress, PromotionResult, ReversalError};
use crate::findings::OBSTACLE_SEPARATOR;
use crate::proto::mirrors_client::MirrorsClient;
use crate::proto::{FindingKind, Mirror, PromoteTopicsRequest, PromotionState, TopicState};

/// The service's, for a request without a timeout.
const DEFAULT_TIMEOUT: Duration = Duration::from_mins(1);

/// Promotes topics, and waits for the result. After a refusal it also waits until the source's ACL fence
/// is gone. The request must not be a dry run.
pub async fn promote_and_wait<T: Transport>(
    client: &mut MirrorsClient<T>,
    request: PromoteTopicsRequest,
    polling: PollOptions,
    progress: OnProgress<'_>,
) -> Result<PromotionResult, ReversalError> {
    let cluster = Cluster {
        client: client.clone(),
        polling,
    };
    let Some(running) = RunningPromotion::begin(&cluster, request).await? else {
        return Ok(PromotionResult::default());
    };
    loop {
        let mirror = running.look(&cluster).await?;
        match running.result(&mirror) {
            None => progress(Progress::Verifying(&mirror)),
            Some(Err(ReversalError::Refused { mut obstacles })) => {
                obstacles.extend(remaining_fence(&cluster, mirror).await);
                return Err(ReversalError::Refused { obstacles });
            }
            Some(result) => return result,
        }
        sleep(polling.interval).await;
    }
}

/// Waits for the removal of an ACL fence. If it stays, returns what the user should know.
async fn remaining_fence<T: Transport>(cluster: &Cluster<T>, mut mirror: Mirror) -> Option<String> {
    let deadline = Instant::now() + cluster.polling.retry_timeout / 6;
    loop {
        let fence = mirror
            .findings
            .into_iter()
            .find(|it| it.is(FindingKind::FenceRemains))?;
        if Instant::now() >= deadline {
            return Some(fence.message);
        }
        sleep(cluster.polling.interval).await;
        mirror = match cluster.describe(&mirror.name).await {
            Ok((_, Some(mirror))) => mirror,
            _ => return Some(fence.message),
        };
    }
}

/// What an error of `PromoteTopics` means.
pub(super) fn promotion_error(why: Status) -> ReversalError {
    match why.code() {
        Code::FailedPrecondition => ReversalError::Refused {
            obstacles: why
                .message()
                .split(OBSTACLE_SEPARATOR)
                .map(str::to_owned)
                .collect(),
        },
        _ => ReversalError::Call(why),
    }
}

/// A promotion that has begun.
pub(super) struct RunningPromotion {
    name: String,
    id: u64,
    topics: Vec<String>,
    /// When its result is overdue.
    give_up_at: Instant,
}

impl RunningPromotion {
    /// `None` if there is nothing to promote.
    pub(super) async fn begin<T: Transport>(
        cluster: &Cluster<T>,
        request: PromoteTopicsRequest,
    ) -> Result<Option<Self>, ReversalError> {
        let name = request.name.clone();
        let timeout = Some(Duration::from_millis(request.timeout_ms)).filter(|it| !it.is_zero());
        let response = cluster
            .call(method!(promote_topics), request)
            .await
            .map_err(promotion_error)?;
        let Some(promotion) = response.promotion else {
            return Ok(None);
        };
        let give_up_at =
            Instant::now() + timeout.unwrap_or(DEFAULT_TIMEOUT) + cluster.polling.retry_timeout;
        Ok(Some(Self {
            name,
            id: promotion.id,
            topics: response.topics,
            give_up_at,
        }))
    }

    pub(super) async fn look<T: Transport>(
        &self,
        cluster: &Cluster<T>,
    ) -> Result<Mirror, ReversalError> {
        match cluster.describe(&self.name).await {
            Ok((_, Some(mirror))) => Ok(mirror),
            Ok((_, None)) => Err(ReversalError::Unknown("the mirror was deleted".to_owned())),
            Err(why) => Err(ReversalError::Unknown(why.message().to_owned())),
        }
    }

    /// `None` while it is being verified.
    pub(super) fn result(&self, mirror: &Mirror) -> Option<Result<PromotionResult, ReversalError>> {
        let promoted = |notes| PromotionResult {
            topics: self.topics.clone(),
            notes,
        };
        let promotion = mirror.promotion.clone().unwrap_or_default();
        if promotion.id > self.id {
            let is_promoted = |name: &String| {
                let topic = mirror.topics.iter().find(|it| it.name == *name);
                topic.is_some_and(|it| it.state() == TopicState::Stopped && !it.failed_over)
            };
            return Some(
                if !self.topics.is_empty() && self.topics.iter().all(is_promoted) {
                    Ok(promoted(Vec::new()))
                } else {
                    Err(ReversalError::Unknown(
                        "another promotion has begun".to_owned(),
                    ))
                },
            );
        }
        // A lower id is from a node with old metadata.
        match (promotion.id == self.id).then(|| promotion.state()) {
            Some(PromotionState::Promoted) => Some(Ok(promoted(promotion.notes))),
            Some(PromotionState::Refused) => Some(Err(ReversalError::Refused {
                obstacles: promotion.obstacles,
            })),
            Some(PromotionState::Cancelled) => Some(Err(ReversalError::Cancelled)),
            _ => (Instant::now() >= self.give_up_at).then(|| {
                Err(ReversalError::Unknown(
                    "the promotion has not ended in time".to_owned(),
                ))
            }),
        }
    }
}
