//! The group coordinator: groups of all types, and their committed offsets.
//! Their state is in `__consumer_offsets`. The leader of a partition of this topic coordinates the
//! groups of the partition.
//!
//! In reading order:
//! - `GroupCoordinator` finds the shard of a group, and passes requests to it
//! - `offset_checks` asks the leaders of partitions about committed offsets
//! - `shard` is the state of a partition: its groups and their offsets, without I/O
//! - `consumer` has the rules of consumer groups (KIP-848)
//! - `streams` has the rules of streams groups (KIP-1071)
//! - `classic` has the rules of the classic protocol
//! - `modern` is the interface of all types but the classic one
//! - `mirroring` knows which groups are active at the source of a mirror
//! - `topic_offsets` reads the offsets in one topic from the log of a backup
//! - `positions` decides whether a committed offset still means the same records
//! - `memory` estimates the sizes of their parts
//! - `records` encodes the state for the log
//!
//! Each of these uses only the ones after it, and `timers`.

mod classic;
mod consumer;
mod group_offsets;
mod memory;
pub mod metrics;
mod mirroring;
mod modern;
mod offset_checks;
mod options;
mod positions;
mod records;
mod shard;
pub mod share;
pub mod streams;
#[cfg(test)]
mod tests;
mod timers;
mod topic_offsets;

use std::sync::Arc;

use chronik_base::limit::{Limit, LimitKind};
use chronik_core::metadata::MetadataPlane;
use chronik_protocol::ErrorCode;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub use self::classic::{
    GroupDescription, HeartbeatRequest, JoinRequest, JoinResponse, JoinedMember, LeaveRequest,
    LeaveResponse, LeavingMember, MemberDescription, SyncRequest, SyncResponse, millis,
};
pub use self::consumer::{
    ConsumerGroupDescription, ConsumerHeartbeatRequest, ConsumerHeartbeatResponse,
    ConsumerMemberDescription, TopicFilter,
};
use self::metrics::{GroupMetrics, OffsetMetrics, OffsetMetricsQuery};
pub use self::modern::GroupType;
pub use self::modern::{GroupError, JOIN_EPOCH, LEAVE_EPOCH};
pub use self::options::{GroupOptions, OFFSETS_TOPIC};
pub use self::records::{Assignment, CommitEpochs, CommittedOffset, OffsetKey};
use self::shard::GroupCoordinatorShard;
pub use self::shard::{
    CommitOffsetsRequest, DELETION_REASONS, FetchOffsetsRequest, FetchingMember, GroupRequest,
    ListedGroup, LocalGroup, MirrorRequest, MirroredOffsets, Presence, ShareGroupRequest,
    StableOffsets,
};
pub use self::topic_offsets::TopicOffsets;
use super::high_watermarks::HighWatermarks;
use crate::context::CoordinatorContext;
use crate::runtime::{CoordinatorRuntime, Reply};

/// Coordinates the groups whose partition of `__consumer_offsets` this node leads.
pub struct GroupCoordinator {
    options: Arc<GroupOptions>,
    pub runtime: Arc<CoordinatorRuntime<GroupCoordinatorShard>>,
    /// `chronik.group.memory.bytes`, and its use by all shards.
    pub limit: Arc<Limit>,
    /// For the lag of groups.
    pub high_watermarks: Arc<HighWatermarks>,
    metadata: Arc<dyn MetadataPlane>,
    /// Cancelled by [`Self::release`].
    releasing: CancellationToken,
    new_waiters: watch::Sender<()>,
}

impl GroupCoordinator {
    pub(super) fn start(context: &CoordinatorContext) -> Arc<Self> {
        let options = Arc::new(GroupOptions::of(&context.settings));
        let topic = options::offsets_topic(&context.settings);
        let (shard_options, rng) = (Arc::clone(&options), context.rng.clone());
        let settings = Arc::clone(&context.settings);
        let new_waiters = watch::Sender::new(());
        let shard_waiters = new_waiters.clone();
        let limit = context.limit(LimitKind::GroupBytes, |limits| limits.group_bytes);
        let shard_limit = Arc::clone(&limit);
        let runtime = CoordinatorRuntime::start(context, topic, move |_, _| {
            let rng = rng.clone();
            GroupCoordinatorShard::new(
                Arc::clone(&shard_options),
                Arc::clone(&settings),
                Box::new(move || rng.uuid()),
            )
            .reporting_waiters_to(shard_waiters.clone())
            .limited_by(&shard_limit)
        });
        let groups = Arc::new(Self {
            metadata: Arc::clone(&context.metadata),
            options,
            runtime,
            limit,
            high_watermarks: HighWatermarks::new(context),
            releasing: CancellationToken::new(),
            new_waiters,
        });
        let checked = Arc::clone(&groups);
        context.tasks.spawn(async move {
            loop {
                tokio::time::sleep(checked.options.offsets_retention_check_interval).await;
                checked.expire_read_offsets().await;
            }
        });
        groups
    }

    /// Changes when members begin to wait for the promotion of a group (mirroring rule 15).
    pub fn new_waiters(&self) -> watch::Receiver<()> {
        self.new_waiters.subscribe()
    }

    /// Ends the wait of members for each other, because the node is about to stop. From now on,
    /// their requests get NOT_COORDINATOR. Writes continue.
    pub fn release(&self) {
        self.releasing.cancel();
    }

    pub fn options(&self) -> &GroupOptions {
        &self.options
    }

    /// Passes a request to the shard of a group, and waits for the response. Fails if another node
    /// coordinates the group, or if the shard is still being loaded.
    pub async fn request<T>(
        &self,
        group: &str,
        request: impl FnOnce(Reply<T>) -> GroupRequest,
    ) -> Result<T, ErrorCode> {
        self.runtime.request(group, request).await
    }

    /// Like [`Self::request`], for requests that wait for other members, maybe for minutes. The
    /// wait ends with [`Self::release`], or when the writes of the shard are stalled.
    pub async fn request_until_shutdown<T>(
        &self,
        group: &str,
        request: impl FnOnce(Reply<T>) -> GroupRequest,
    ) -> Result<T, ErrorCode> {
        tokio::select! {
            biased;
            () = self.releasing.cancelled() => Err(ErrorCode::NotCoordinator),
            response = self.request(group, request) => response,
            () = self.writes_stalled(group) => Err(ErrorCode::CoordinatorNotAvailable),
        }
    }

    /// Resolves when a write of the group's shard takes longer than `offsets.commit.timeout.ms`.
    async fn writes_stalled(&self, group: &str) {
        loop {
            tokio::time::sleep(self.options.commit_timeout).await;
            let written = self
                .request_with_timeout(group, GroupRequest::AwaitWrites)
                .await;
            if written.is_err() {
                return;
            }
        }
    }

    /// Like [`Self::request`], for requests that wait for a write. The wait ends after
    /// `offsets.commit.timeout.ms`, but the write continues.
    pub async fn request_with_timeout<T>(
        &self,
        group: &str,
        request: impl FnOnce(Reply<T>) -> GroupRequest,
    ) -> Result<T, ErrorCode> {
        let timeout = self.options.commit_timeout;
        self.runtime
            .request_with_timeout(group, timeout, request)
            .await
    }

    /// All groups that this node coordinates, ordered by id.
    pub async fn list(&self) -> Result<Vec<ListedGroup>, ErrorCode> {
        let mut groups = Vec::new();
        for listed in self.runtime.request_all(GroupRequest::List).await {
            groups.extend(listed?);
        }
        groups.sort_by(|a, b| a.group.cmp(&b.group));
        Ok(groups)
    }

    /// The metrics of all loaded shards.
    pub async fn metrics(&self) -> GroupMetrics {
        let shards = self.runtime.request_all(GroupRequest::Metrics).await;
        GroupMetrics::of(shards.into_iter().flatten().collect())
    }

    /// The offsets and lags of all loaded shards.
    pub async fn offset_metrics(&self, query: OffsetMetricsQuery) -> OffsetMetrics {
        let query = Arc::new(query);
        let request = |reply| GroupRequest::OffsetMetrics(Arc::clone(&query), reply);
        let shards = self.runtime.request_all(request).await;
        OffsetMetrics::of(shards.into_iter().flatten().collect())
    }
}
