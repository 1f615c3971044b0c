//! The operations on share groups that need both the group coordinator and the share coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, Offset, TopicId, TopicPartition};
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_base::limit::Client;
use chronik_protocol::ErrorCode;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::time::timeout;

use super::CoordinatorContext;
use super::group::share::{
    ShareGroupDescription, ShareHeartbeatRequest, ShareHeartbeatResponse, StateChange, StateRequest,
};
use super::group::{GroupCoordinator, GroupError, GroupRequest, MirrorRequest, ShareGroupRequest};
use super::runtime::Reply;
use super::share_state::{ShareCoordinator, SharePartitionKey};

static NOT_INITIALIZED: RateLimitedLog =
    RateLimitedLog::new("failed initializations of share partitions");

/// The most calls to share coordinators that one operation makes at a time.
const MAX_CONCURRENT_CALLS: usize = 64;

pub struct ShareGroups {
    context: CoordinatorContext,
    groups: Arc<GroupCoordinator>,
    pub coordinator: Arc<ShareCoordinator>,
}

/// How far a group is in a partition.
#[derive(Debug, Clone, Copy, Default)]
pub struct ShareOffset {
    pub start_offset: Option<Offset>,
    /// `None` if the group has no state for the partition.
    pub leader_epoch: Option<LeaderEpoch>,
    /// `None` without a start offset, and while the partition has no leader.
    pub lag: Option<i64>,
}

impl ShareGroups {
    pub(super) fn start(context: &CoordinatorContext, groups: &Arc<GroupCoordinator>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            groups: Arc::clone(groups),
            coordinator: ShareCoordinator::start(context),
        })
    }

    async fn request<T>(
        &self,
        group: &Arc<str>,
        request: impl FnOnce(Reply<Result<T, GroupError>>) -> ShareGroupRequest,
    ) -> Result<T, GroupError> {
        let request = |reply| GroupRequest::Share(Arc::clone(group), request(reply));
        self.groups.request_with_timeout(group, request).await?
    }

    /// New partitions are initialized in the background. A later heartbeat assigns them.
    pub async fn heartbeat(
        self: &Arc<Self>,
        group: Arc<str>,
        request: ShareHeartbeatRequest,
        client: Client,
    ) -> Result<ShareHeartbeatResponse, GroupError> {
        let request = |reply| {
            let heartbeat = ShareGroupRequest::Heartbeat(request, reply);
            GroupRequest::Share(Arc::clone(&group), heartbeat).limited(client)
        };
        let mut response = self.groups.request_with_timeout(&group, request).await??;
        if let Some(change) = response.state_change.take() {
            let groups = Arc::clone(self);
            self.context.tasks.spawn(async move {
                if let Err(error) = groups.carry_out(&group, change).await
                    && let Some(line) = NOT_INITIALIZED.line()
                {
                    tracing::warn!(?group, error = ?error.code, left_out = line.left_out(), "partitions of a share group are not initialized yet");
                }
            });
        }
        Ok(response)
    }

    pub async fn describe(&self, group: &Arc<str>) -> Result<ShareGroupDescription, GroupError> {
        self.request(group, ShareGroupRequest::Describe).await
    }

    /// Changes the offsets of a group without members. Returns the topics whose state was deleted.
    pub async fn change_state(
        &self,
        group: &Arc<str>,
        request: StateRequest,
    ) -> Result<BTreeSet<TopicId>, GroupError> {
        let change = self
            .request(group, |reply| {
                ShareGroupRequest::StartStateChange(request, reply)
            })
            .await?;
        let deleted = change.deletions.iter().map(|it| it.topic).collect();
        self.carry_out(group, change).await.map(|()| deleted)
    }

    /// Gives a group the start offsets that it has at the source of the mirror with this id, unless it
    /// has them already (mirroring rule 14).
    pub async fn mirror_start_offsets(
        &self,
        mirror: u64,
        group: &Arc<str>,
        offsets: Vec<(TopicPartition, Offset)>,
    ) -> Result<(), GroupError> {
        let Some((first, _)) = offsets.first() else {
            return Ok(());
        };
        let coordinator = &self.coordinator;
        // Otherwise each of the calls would try to create the coordinator's topic.
        coordinator
            .find_coordinator(&SharePartitionKey::new(group, *first))
            .await;
        let changed = for_each(offsets, |(id, offset)| async move {
            let stored = coordinator
                .describe(&SharePartitionKey::new(group, id))
                .await?;
            let stored = stored.and_then(|it| it.state.start_offset);
            Ok((stored != Some(offset)).then_some((id, Some(offset))))
        });
        let changed: BTreeMap<_, _> = changed.await?.into_iter().flatten().collect();
        if changed.is_empty() {
            return Ok(());
        }
        let request = |reply| {
            let (group, reset) = (Arc::clone(group), StateRequest::Reset(changed));
            GroupRequest::Mirror(MirrorRequest::StartShareChange(mirror, group, reset, reply))
        };
        let change = self.groups.request_with_timeout(group, request).await??;
        self.carry_out(group, change).await
    }

    /// Deletes a group of any type that the source of the mirror with this id has lacked for the
    /// retention time, with its share state (mirroring rule 14).
    pub async fn expire_mirrored(&self, mirror: u64, group: &Arc<str>) -> Result<(), GroupError> {
        let expire =
            |reply| GroupRequest::Mirror(MirrorRequest::Expire(mirror, Arc::clone(group), reply));
        // The first request may only begin to delete the state.
        for _ in 0..2 {
            match self.groups.request_with_timeout(group, expire).await?? {
                Some(change) => self.carry_out(group, change).await?,
                None => break,
            }
        }
        Ok(())
    }

    async fn carry_out(&self, group: &Arc<str>, change: StateChange) -> Result<(), GroupError> {
        let time_left = change
            .deadline
            .saturating_sub(self.context.clock.monotonic());
        let result = timeout(time_left, self.call_coordinators(group, change.clone())).await;
        let result = result.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable));
        let has_succeeded = result.is_ok();
        self.request(group, |reply| ShareGroupRequest::FinishStateChange {
            change,
            has_succeeded,
            reply,
        })
        .await?;
        Ok(result?)
    }

    async fn call_coordinators(
        &self,
        group: &Arc<str>,
        change: StateChange,
    ) -> Result<(), ErrorCode> {
        let coordinator = &self.coordinator;
        if let Some(first) = change.initializations.keys().next() {
            // Otherwise each of the calls would try to create the coordinator's topic.
            coordinator
                .find_coordinator(&SharePartitionKey::new(group, *first))
                .await;
        }
        for_each(change.deletions, |id| async move {
            coordinator.delete(&SharePartitionKey::new(group, id)).await
        })
        .await?;
        let is_reset = change.is_reset;
        for_each(change.initializations, |(id, start_offset)| async move {
            let key = SharePartitionKey::new(group, id);
            if is_reset {
                coordinator.reset(&key, start_offset).await
            } else {
                coordinator.initialize(&key, start_offset).await
            }
        })
        .await
        .map(drop)
    }

    /// The offsets of a group, in the order of the partitions.
    pub async fn offsets(
        &self,
        group: &Arc<str>,
        partitions: Vec<TopicPartition>,
    ) -> Result<Vec<ShareOffset>, ErrorCode> {
        for_each(partitions, |id| async move {
            let Some(stored) = self
                .coordinator
                .describe(&SharePartitionKey::new(group, id))
                .await?
            else {
                return Ok(ShareOffset::default());
            };
            let start_offset = stored.state.start_offset;
            let range = start_offset.zip(self.coordinator.high_watermark(id).await);
            let done = stored.state.delivery_complete_count();
            Ok(ShareOffset {
                start_offset,
                leader_epoch: Some(stored.leader_epoch),
                lag: range.map(|(start, end)| (end.get() - start.get() - done).max(0)),
            })
        })
        .await
    }
}

/// Makes a call for each item, several at a time. Ends with the first error.
async fn for_each<I, T, F: Future<Output = Result<T, ErrorCode>>>(
    items: impl IntoIterator<Item = I>,
    call: impl FnMut(I) -> F,
) -> Result<Vec<T>, ErrorCode> {
    stream::iter(items)
        .map(call)
        .buffered(MAX_CONCURRENT_CALLS)
        .try_collect()
        .await
}
