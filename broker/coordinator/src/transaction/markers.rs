//! Gets the markers of a transaction into all its partitions (rule marker-retries).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chronik_base::ids::{NodeId, TopicPartition};
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_core::log::AppendOrigin;
use chronik_core::metadata::Image;
#[cfg(any(test, feature = "testing"))]
use chronik_core::planted_bugs::{PlantedBug, is_planted};
use chronik_protocol::ErrorCode;
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::messages::{self, MarkerTarget};
use super::options::WRITE_TIMEOUT;
use crate::context::CoordinatorContext;
use crate::group::{GroupCoordinator, GroupRequest, OFFSETS_TOPIC};
use crate::peers::proto::transactions_client::TransactionsClient;
use crate::runtime::{TransactionMarker, WriteError};

static MARKERS_DELAYED: RateLimitedLog = RateLimitedLog::new("delayed transaction markers");
static MARKERS_OUTDATED: RateLimitedLog = RateLimitedLog::new("outdated transaction markers");
static MARKERS_OF_MIRRORS: RateLimitedLog = RateLimitedLog::new("markers for mirror partitions");

/// The pause before markers are sent again. It doubles each time. New metadata ends it.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(5);
const MAX_RETRY_DELAY: Duration = Duration::from_millis(500);
/// A marker that takes longer is logged. Shorter delays are usual in a failover.
const WARNING_DELAY: Duration = Duration::from_secs(5);
/// After this time, a topic that is neither known nor listed as deleted counts as deleted long ago.
/// Before, it may be newer than the metadata of this node.
const UNKNOWN_TOPIC_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct MarkerWriter {
    context: CoordinatorContext,
    groups: Arc<GroupCoordinator>,
    /// The number of markers that are not committed yet.
    pending: AtomicU64,
    /// The number of calls that got no response. See `WriteMarkersRequest.abandoned_calls`.
    abandoned_calls: AtomicU64,
}

/// The share of one transaction in the number of pending markers.
struct PendingMarkers<'a>(&'a AtomicU64, u64);

impl Drop for PendingMarkers<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}

/// Counts a call as abandoned if it fails or is cancelled.
struct RunningCall<'a> {
    abandoned_calls: &'a AtomicU64,
    has_response: bool,
}

impl Drop for RunningCall<'_> {
    fn drop(&mut self) {
        if !self.has_response {
            self.abandoned_calls.fetch_add(1, Ordering::SeqCst);
        }
    }
}

impl MarkerWriter {
    pub(super) fn new(context: &CoordinatorContext, groups: Arc<GroupCoordinator>) -> Self {
        Self {
            context: context.clone(),
            groups,
            pending: AtomicU64::new(0),
            abandoned_calls: AtomicU64::new(0),
        }
    }

    pub(super) fn pending(&self) -> u64 {
        self.pending.load(Ordering::Relaxed)
    }

    /// Resolves when the marker is committed in all partitions that still exist. There is no time
    /// limit, because a partition without its marker would block its consumers forever.
    pub(super) async fn write_all(
        &self,
        marker: TransactionMarker,
        mut partitions: Vec<TopicPartition>,
    ) {
        let mut images = self.context.metadata.subscribe();
        let (start, mut delay) = (Instant::now(), MIN_RETRY_DELAY);
        loop {
            let count = partitions.len() as u64;
            self.pending.fetch_add(count, Ordering::Relaxed);
            let _pending = PendingMarkers(&self.pending, count);
            let image = images.borrow_and_update().clone();
            partitions.retain(|id| !is_deleted(&image, id, start.elapsed()));
            let failed = self.write_once(marker, &partitions, &image).await;
            let Some((id, error)) = failed.first() else {
                return;
            };
            if start.elapsed() >= WARNING_DELAY
                && let Some(line) = MARKERS_DELAYED.line()
            {
                let topic = image.topic_by_id(id.topic).map(|topic| &*topic.name);
                tracing::warn!(producer_id = %marker.producer.id, topic, partition = %id.partition, ?error, left_out = line.left_out(), "a transaction cannot end until a partition takes its marker");
            }
            partitions = failed.into_iter().map(|(id, _)| id).collect();
            tokio::select! {
                biased;
                // The new leaders need a moment to apply the same metadata.
                Ok(()) = images.changed() => delay = MIN_RETRY_DELAY,
                () = sleep(delay) => delay = (2 * delay).min(MAX_RETRY_DELAY),
            }
        }
    }

    /// Sends the marker to the leaders. Returns the partitions that still need it.
    async fn write_once(
        &self,
        marker: TransactionMarker,
        partitions: &[TopicPartition],
        image: &Image,
    ) -> Vec<(TopicPartition, ErrorCode)> {
        let mut failed = Vec::new();
        let mut by_leader: BTreeMap<NodeId, Vec<MarkerTarget>> = BTreeMap::new();
        for &id in partitions {
            match image
                .partition(&id)
                .and_then(|it| Some((it.leader?, it.leader_epoch)))
            {
                Some((leader, leader_epoch)) => by_leader
                    .entry(leader)
                    .or_default()
                    .push(MarkerTarget { id, leader_epoch }),
                #[cfg(any(test, feature = "testing"))]
                None if is_planted(PlantedBug::OfflineIsDeleted) => {}
                None => failed.push((id, ErrorCode::LeaderNotAvailable)),
            }
        }
        let calls = by_leader
            .iter()
            .map(|(leader, targets)| self.send(*leader, marker, targets, image));
        let errors = join_all(calls).await.into_iter().flatten();
        for (target, error) in by_leader.values().flatten().zip(errors) {
            match error {
                ErrorCode::None => {}
                ErrorCode::InvalidProducerEpoch => {
                    if let Some(line) = MARKERS_OUTDATED.line() {
                        tracing::error!(producer_id = %marker.producer.id, partition = %target.id, left_out = line.left_out(), "a partition has a newer producer epoch than a marker; the marker is skipped");
                    }
                }
                // The topic has become a mirror topic. Its transactions end as they do at the
                // source, or at its next promotion (mirroring rule 24).
                ErrorCode::PolicyViolation => {
                    if let Some(line) = MARKERS_OF_MIRRORS.line() {
                        tracing::warn!(producer_id = %marker.producer.id, partition = %target.id, left_out = line.left_out(), "a partition of a transaction is a mirror partition now; the marker is skipped");
                    }
                }
                // A fenced coordinator also tries again, until its leadership ends.
                error => failed.push((target.id, error)),
            }
        }
        failed
    }

    async fn send(
        &self,
        leader: NodeId,
        marker: TransactionMarker,
        targets: &[MarkerTarget],
        image: &Image,
    ) -> Vec<ErrorCode> {
        let node = self.context.node;
        if leader == node {
            return self.append_all(marker, targets).await;
        }
        let mut request = messages::markers_request(marker, targets);
        request.node = node.get();
        request.broker_epoch = image.node(node).map_or(-1, |node| node.epoch.get());
        request.abandoned_calls = self.abandoned_calls.load(Ordering::SeqCst);
        let mut call = RunningCall {
            abandoned_calls: &self.abandoned_calls,
            has_response: false,
        };
        let send = |channel| async move {
            TransactionsClient::new(channel)
                .write_markers(request)
                .await
        };
        let response = self.context.peers.call(leader, send).await;
        call.has_response = response.is_ok();
        drop(call);
        messages::error_codes(leader, response, targets.len(), ErrorCode::NetworkException)
    }

    /// Appends the marker to partitions that this node leads, and waits until it is committed.
    pub(super) async fn append_all(
        &self,
        marker: TransactionMarker,
        targets: &[MarkerTarget],
    ) -> Vec<ErrorCode> {
        join_all(targets.iter().map(|target| async move {
            match timeout(WRITE_TIMEOUT, self.append(marker, *target)).await {
                Ok(Ok(())) => ErrorCode::None,
                Ok(Err(ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress)) => {
                    ErrorCode::NotLeaderOrFollower
                }
                Ok(Err(ErrorCode::CoordinatorNotAvailable)) => ErrorCode::NotEnoughReplicas,
                Ok(Err(error)) => error,
                Err(_elapsed) => ErrorCode::RequestTimedOut,
            }
        }))
        .await
    }

    async fn append(
        &self,
        marker: TransactionMarker,
        target: MarkerTarget,
    ) -> Result<(), ErrorCode> {
        let partition = self.context.partitions.get(&target.id);
        let partition = partition
            .filter(|partition| partition.led_epoch() == Some(target.leader_epoch))
            .ok_or(ErrorCode::NotLeaderOrFollower)?;
        if &**partition.topic() == OFFSETS_TOPIC {
            // The marker decides about the offsets of the transaction (rule txn-offsets).
            let shard = self.groups.runtime.shard(partition.index())?;
            return shard
                .request(|reply| GroupRequest::WriteMarker(marker, reply))
                .await?;
        }
        let batch = marker.batch(self.context.clock.wall_ms());
        let origin = AppendOrigin::Marker(marker.version);
        let appended = partition
            .append_and_wait(batch, target.leader_epoch, origin)
            .await;
        appended
            .map(drop)
            .map_err(|error| WriteError::from(&error).code())
    }
}

fn is_deleted(image: &Image, id: &TopicPartition, waited: Duration) -> bool {
    image.topic_by_id(id.topic).is_none()
        && (waited >= UNKNOWN_TOPIC_TIMEOUT
            || image.deleted_topics().any(|topic| topic == id.topic))
}
