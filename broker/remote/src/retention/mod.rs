//! Applies `retention.ms` and `retention.bytes` to the tiered partitions that this node leads (rule 13).
//!
//! It only commits a new log start in Raft. The replicas follow that, the next backup's upload drops
//! the expired objects from the manifest, and [`crate::deletion`] deletes them when no backup needs
//! them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, Offset, TopicPartition};
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_core::log::{LogConfig, SegmentSummary};
use chronik_core::metadata::{ObjectId, RemoteChange, RemoteLog};
use chronik_core::stream::Partition;
use futures::StreamExt as _;
use futures::future::join_all;

use crate::commit::Committer;
use crate::context::{RemoteContext, remote_log};
use crate::manifest::{self, ObjectEntry, ObjectError};
use crate::ownership::NotOwner;
use crate::proof::RecordReason;
use crate::upload::rewritten_from;

/// The number of manifests that are downloaded at once.
const MANIFESTS_AT_ONCE: usize = 8;

static FAILED_CHECKS: RateLimitedLog = RateLimitedLog::new("failed checks of retention");

/// The total retention of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Limits {
    ms: Option<u64>,
    bytes: Option<u64>,
}

impl Limits {
    /// `None` if this module deletes nothing of such a log.
    fn of(config: &LogConfig) -> Option<Self> {
        let (ms, bytes) = (config.retention_ms, config.retention_bytes);
        let applies = config.tiering.is_tiered && config.cleanup_policy.delete;
        (applies && (ms.is_some() || bytes.is_some())).then_some(Self { ms, bytes })
    }

    /// A mirror partition has no limits, but the log start that it takes from its source is committed.
    fn of_partition(partition: &Partition) -> Option<Self> {
        let config = partition.log().config();
        let (ms, bytes) = (None, None);
        let follows = partition.is_mirror() && config.tiering.is_tiered;
        Self::of(&config).or(follows.then_some(Self { ms, bytes }))
    }

    /// Whether the oldest part of a log has expired. `bytes_after` is the size of the rest.
    fn expires(self, age_ms: u64, bytes_after: u64) -> bool {
        self.ms.is_some_and(|limit| age_ms > limit)
            || self.bytes.is_some_and(|limit| bytes_after >= limit)
    }

    /// The end of the last expired object. `objects` are the oldest ones above the log start, and
    /// `total_bytes` is the size of the log from the first of them on. Without a time for expiry, none
    /// expires by its age.
    fn expired_objects(
        self,
        objects: &[ObjectEntry],
        mut total_bytes: u64,
        now_ms: Option<i64>,
    ) -> Option<Offset> {
        let expired = objects.iter().take_while(|object| {
            let has_timestamps = object.max_timestamp >= 0;
            let newest_ms = if has_timestamps {
                object.max_timestamp
            } else {
                object.uploaded_ms
            };
            total_bytes = total_bytes.saturating_sub(object.bytes());
            let age_ms = now_ms.map_or(0, |ms| ms.saturating_sub(newest_ms).max(0));
            self.expires(age_ms as u64, total_bytes)
        });
        expired.last().map(|object| object.end)
    }

    /// Moves `log_start` over the local segments that have expired, if it has reached them. They may not
    /// be uploaded, or be smaller than the object that has their records.
    fn expired_segments(
        self,
        segments: &[SegmentSummary],
        mut log_start: Offset,
        high_watermark: Offset,
    ) -> Offset {
        if segments.first().is_none_or(|first| first.base > log_start) {
            return log_start;
        }
        let mut bytes_after: u64 = segments.iter().map(|segment| segment.bytes).sum();
        for segment in segments {
            bytes_after -= segment.bytes;
            if segment.end <= log_start || segment.bytes == 0 {
                continue;
            }
            if segment.end > high_watermark || !self.expires(segment.newest_age_ms, bytes_after) {
                break;
            }
            log_start = segment.end;
        }
        log_start
    }

    /// Moves `log_start` without a look at the objects: to the end of the last local segment that has
    /// expired together with everything before it. Older records may have later timestamps, so the time
    /// of the append must have expired too.
    fn expired_without_objects(
        self,
        mut segments: Vec<SegmentSummary>,
        log_start: Offset,
        high_watermark: Offset,
    ) -> Offset {
        for segment in &mut segments {
            segment.newest_age_ms = segment.newest_age_ms.min(segment.appended_age_ms);
        }
        let from = segments
            .first()
            .map_or(log_start, |it| it.base.max(log_start));
        let end = self.expired_segments(&segments, from, high_watermark);
        if end > from { end } else { log_start }
    }
}

/// What is remembered of a manifest, so that an idle partition causes no download until something
/// expires.
#[derive(Debug, Clone, Copy)]
struct OldestObject {
    /// The manifest and the log start for which this is true.
    of: (ObjectId, Offset),
    object: Option<ObjectEntry>,
    /// The size of all objects above the log start.
    remote_bytes: u64,
}

/// The outcome of the check of one partition.
struct Check {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    limits: Limits,
    new_log_start: Option<Offset>,
    oldest: Option<OldestObject>,
}

/// Applies total retention.
pub(crate) struct Retention {
    context: RemoteContext,
    committer: Arc<Committer>,
}

impl Retention {
    pub(crate) fn new(context: RemoteContext, committer: Arc<Committer>) -> Self {
        Self { context, committer }
    }

    /// Checks all partitions each `log.retention.check.interval.ms`. Never returns.
    pub(crate) async fn run(&self) {
        let mut known = BTreeMap::new();
        loop {
            let context = &self.context;
            let options = context
                .settings
                .log_manager_options(&context.metadata.image());
            let interval = Duration::from_millis(options.retention_check_interval_ms);
            tokio::time::sleep(interval).await;
            // While the store is down, the disks must not fill with records that have expired.
            let is_due = matches!(
                *context.ownership.borrow(),
                Ok(_) | Err(NotOwner::Unreachable(_))
            );
            if is_due && context.metadata.image().writable_timeline().is_some() {
                known = self.check_all(&known).await;
            }
        }
    }

    async fn check_all(
        &self,
        known: &BTreeMap<TopicPartition, OldestObject>,
    ) -> BTreeMap<TopicPartition, OldestObject> {
        let mut checks = Vec::new();
        for partition in self.context.partitions.all() {
            let led = partition.led_epoch().zip(Limits::of_partition(&partition));
            if let Some((epoch, limits)) = led {
                let oldest = known.get(&partition.id()).copied();
                checks.push(Box::pin(self.check(partition, epoch, limits, oldest)));
            }
        }
        let mut checks = futures::stream::iter(checks).buffered(MANIFESTS_AT_ONCE);
        let (mut known, mut commits) = (BTreeMap::new(), Vec::new());
        while let Some(check) = checks.next().await {
            known.extend(check.oldest.map(|oldest| (check.partition.id(), oldest)));
            if let Some(log_start) = check.new_log_start {
                commits.push(self.commit(check, log_start));
            }
        }
        join_all(commits).await;
        known
    }

    async fn check(
        &self,
        partition: Arc<Partition>,
        epoch: LeaderEpoch,
        limits: Limits,
        mut oldest: Option<OldestObject>,
    ) -> Check {
        let record = remote_log(&self.context.metadata.image(), partition.id());
        // The age of an object says nothing of newer records that the log has at its offsets.
        let is_rewritten = rewritten_from(partition.log(), &record).is_some();
        let found = if self.context.is_owner() && !is_rewritten {
            let found = self.log_start(&partition, &record, limits, &mut oldest);
            found
                .await
                .inspect_err(|error| report(&partition, error))
                .ok()
        } else {
            None
        };
        let log_start = found.unwrap_or_else(|| {
            let log = partition.log();
            let high_watermark = log.offsets().high_watermark;
            limits.expired_without_objects(
                log.segment_summaries(),
                record.log_start,
                high_watermark,
            )
        });
        // The limits may have been raised during the downloads.
        let is_current = Limits::of_partition(&partition) == Some(limits);
        Check {
            partition,
            epoch,
            limits,
            new_log_start: (log_start > record.log_start && is_current).then_some(log_start),
            oldest,
        }
    }

    /// The log start after retention.
    async fn log_start(
        &self,
        partition: &Partition,
        record: &RemoteLog,
        limits: Limits,
        oldest: &mut Option<OldestObject>,
    ) -> Result<Offset, ObjectError> {
        let log = partition.log();
        let mut log_start = record.log_start.max(log.offsets().log_start);
        if let Some(at) = record.manifest.filter(|_| record.end > log_start) {
            // Records that are both here and there count once.
            let local_bytes = log.bytes_from(record.end);
            let now_ms = self.context.clock.expiry_ms();
            let expired = |objects: &[ObjectEntry], remote_bytes: u64| {
                limits.expired_objects(objects, remote_bytes + local_bytes, now_ms)
            };
            let of = (at.object, log_start);
            let known = oldest.filter(|oldest| oldest.of == of);
            if known.is_none_or(|it| expired(it.object.as_slice(), it.remote_bytes).is_some()) {
                let mut objects = manifest::load(&self.context.store, log.id(), at)
                    .await?
                    .objects;
                objects.retain(|object| object.end > log_start);
                let remote_bytes = objects.iter().map(ObjectEntry::bytes).sum();
                *oldest = Some(OldestObject {
                    of,
                    object: objects.first().copied(),
                    remote_bytes,
                });
                log_start = expired(&objects, remote_bytes).unwrap_or(log_start);
            }
        }
        let high_watermark = log.offsets().high_watermark;
        Ok(limits.expired_segments(&log.segment_summaries(), log_start, high_watermark))
    }

    async fn commit(&self, check: Check, log_start: Offset) {
        let (partition, Limits { ms, bytes }) = (&check.partition, check.limits);
        let (change, reason) = (
            RemoteChange::LogStart(log_start),
            RecordReason::Retention { ms, bytes },
        );
        let commit = (self.committer).commit_deleting(partition, check.epoch, change, reason);
        // The next check, or the next leader, tries again.
        if let Err(refused) = commit.await {
            let (topic, partition) = (partition.topic(), partition.index());
            tracing::debug!(%topic, %partition, %refused, "a new log start was refused");
        }
    }
}

fn report(partition: &Partition, error: &ObjectError) {
    if let Some(line) = FAILED_CHECKS.line() {
        let (topic, partition) = (partition.topic(), partition.index());
        let left_out = line.left_out();
        tracing::warn!(%topic, %partition, %error, left_out, "retention sees only the local segments until the manifest can be read");
    }
}

#[cfg(test)]
mod tests;
