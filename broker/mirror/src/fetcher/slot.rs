//! What a copier knows of one partition.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, Offset, PartitionEpoch, TopicId, TopicPartition};
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_base::record::batch::BatchHeader;
use chronik_core::metadata::mirror::{MirrorState, MirrorTopic, PartitionFailure};
use chronik_core::metadata::{Image, PartitionRegistration};
use chronik_core::stream::Partition;
use tokio::time::Instant;

use super::lag::Lag;
use super::probes::SourcePartition;
use super::proposals::Proposal;
use super::{FetcherOptions, PartitionStatus, RetryReason, Shared};
use crate::source::leaders::{Leader, Leaders};

/// Fewer failures in a row are normal, for example while a leader moves.
const REPORTED_FAILURES: u32 = 3;

static PARTITION_ERRORS: RateLimitedLog = RateLimitedLog::new("errors of mirror partitions");
static LONG_LAGS: RateLimitedLog = RateLimitedLog::new("mirror partitions that are far behind");

pub(super) type Slots = BTreeMap<TopicPartition, Slot>;

/// Where a checked partition continues.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cursor {
    /// The number of its check. What comes back for another one is dropped.
    pub(super) attempt: u64,
    /// The local leader epoch.
    pub(super) epoch: LeaderEpoch,
    pub(super) end: Offset,
    /// The offset to fetch. It is above `end` if the source's log starts within the next batch.
    pub(super) next: Offset,
    /// The last batch with records, if the source is known to have had it.
    pub(super) anchor: Option<BatchHeader>,
    /// The source's epoch of the last batch, if that was fetched since the check.
    pub(super) last_epoch: Option<LeaderEpoch>,
    /// The source's log start.
    pub(super) source_start: Offset,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Phase {
    /// At least until this time.
    Waiting(Instant),
    Checking(u64),
    Fetching(Cursor),
    /// It is taken into the next command.
    Proposing(Proposal),
    Proposed,
}

/// What has consequences only if several attempts find it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum UnconfirmedError {
    Failure(PartitionFailure),
    Recreated,
    GapTo(Offset),
    StaleLeader,
}

pub(super) struct Slot {
    pub(super) partition: Arc<Partition>,
    pub(super) source_id: Option<TopicId>,
    pub(super) takeover: Option<LeaderEpoch>,
    partition_epoch: PartitionEpoch,
    pub(super) is_copied: bool,
    /// Whether a promotion waits for it.
    pub(super) is_stopping: bool,
    /// As the topic has copied it. The log has none (mirroring rule 9).
    pub(super) source_retention: Option<Duration>,
    pub(super) leader: Result<Leader, RetryReason>,
    pub(super) phase: Phase,
    pub(super) lag: Lag,
    /// The number of the last fetch that brought records.
    pub(super) turn: u64,
    /// How many responses in a row had room, but no records, although the source has more.
    pub(super) empty_responses: u32,
    /// How many attempts in a row have failed.
    pub(super) failures: u32,
    error: Option<RetryReason>,
    unconfirmed: Option<(UnconfirmedError, u32)>,
    was_near_retention: bool,
}

impl Slot {
    pub(super) fn new(
        partition: Arc<Partition>,
        source_id: Option<TopicId>,
        leaders: &Leaders,
        now: Instant,
    ) -> Self {
        let leader = leaders.of(partition.topic(), source_id, partition.index());
        Self {
            source_id,
            takeover: None,
            partition_epoch: PartitionEpoch::FIRST,
            is_copied: false,
            is_stopping: false,
            source_retention: None,
            leader: leader.map_err(RetryReason::new),
            phase: Phase::Waiting(now),
            lag: Lag::new(now, partition.log().last_append_ms()),
            turn: 0,
            empty_responses: 0,
            failures: 0,
            error: None,
            unconfirmed: None,
            was_near_retention: false,
            partition,
        }
    }

    pub(super) fn follow_metadata(
        &mut self,
        image: &Image,
        topic: &MirrorTopic,
        registration: &PartitionRegistration,
        now: Instant,
    ) {
        let marks = registration.mirror.as_ref();
        self.takeover = marks.and_then(|it| it.takeover).map(|it| it.epoch);
        self.is_stopping = topic.state == MirrorState::Stopping;
        let is_copied = image.is_copied(&self.partition.id());
        if is_copied != self.is_copied {
            self.is_copied = is_copied;
            self.recover();
            self.restart(now);
        }
        // The ISR may have grown, or a reset may have ended.
        let before = std::mem::replace(&mut self.partition_epoch, registration.partition_epoch);
        if before != self.partition_epoch && matches!(self.phase, Phase::Waiting(_)) {
            self.failures = 0;
            self.restart(now);
        }
    }

    pub(super) fn follow_leaders(&mut self, leaders: &Leaders, now: Instant) {
        let partition = &self.partition;
        let leader = leaders.of(partition.topic(), self.source_id, partition.index());
        if leader.ok() != self.leader.as_ref().ok().copied() {
            self.failures = 0;
            self.restart(now);
        }
        self.leader = leader.map_err(RetryReason::new);
    }

    pub(super) fn is_at(&self, broker: i32) -> bool {
        self.is_copied && self.leader.as_ref().is_ok_and(|it| it.broker == broker)
    }

    pub(super) fn source_partition(&self) -> SourcePartition {
        SourcePartition {
            topic: Arc::clone(self.partition.topic()),
            topic_id: self.source_id,
            index: self.partition.index(),
            epoch: self.source_epoch(),
        }
    }

    pub(super) fn source_epoch(&self) -> Option<LeaderEpoch> {
        self.leader.as_ref().ok()?.epoch
    }

    /// The cursor, if the partition is still fetched in this attempt.
    pub(super) fn cursor(&self, attempt: u64) -> Option<Cursor> {
        match self.phase {
            Phase::Fetching(cursor) if cursor.attempt == attempt => Some(cursor),
            _ => None,
        }
    }

    pub(super) fn is_behind(&self, end: Offset) -> bool {
        self.lag.source_end().is_some_and(|it| it > end)
    }

    /// Whether it will probably be fetched soon, but is not yet.
    pub(super) fn is_joining(&self) -> bool {
        !matches!(self.phase, Phase::Fetching(_)) && self.failures < REPORTED_FAILURES
    }

    /// Begins again with a check.
    pub(super) fn restart(&mut self, now: Instant) {
        self.phase = Phase::Waiting(now);
    }

    /// Enters the phase that a step has led to, or pauses if it has failed.
    pub(super) fn enter(
        &mut self,
        phase: Result<Phase, RetryReason>,
        shared: &Shared,
        now: Instant,
    ) {
        match phase {
            Ok(phase) => self.phase = phase,
            Err(why) => self.set_back(why, shared, now),
        }
        self.follow_log_start(now);
    }

    /// Begins again after a pause.
    pub(super) fn set_back(&mut self, why: RetryReason, shared: &Shared, now: Instant) {
        self.failures = self.failures.saturating_add(1);
        self.phase = Phase::Waiting(now + shared.options.backoff.after(self.failures));
        if self.failures < REPORTED_FAILURES {
            return;
        }
        shared.totals.lock().errors += 1;
        if self.error.as_ref() != Some(&why)
            && let Some(line) = PARTITION_ERRORS.line()
        {
            tracing::warn!(
                topic = %self.partition.topic(), partition = %self.partition.index(), error = why.0,
                left_out = line.left_out(), "a mirror partition is not copied, and is tried again"
            );
        }
        self.error = Some(why);
    }

    /// The partition makes progress, or has all that the source has.
    pub(super) fn recover(&mut self) {
        (self.failures, self.empty_responses) = (0, 0);
        (self.error, self.unconfirmed) = (None, None);
    }

    /// Fails with `why` until `needed` attempts without progress have found the same.
    pub(super) fn confirm(
        &mut self,
        found: UnconfirmedError,
        needed: u32,
        why: impl ToString,
    ) -> Result<(), RetryReason> {
        let before = self.unconfirmed.filter(|it| it.0 == found);
        let count = before.map_or(0, |it| it.1).saturating_add(1);
        self.unconfirmed = Some((found, count));
        if count < needed {
            return Err(RetryReason::new(why));
        }
        Ok(())
    }

    /// Whether a gap at the log's end may hide a tombstone that the source has purged.
    pub(super) fn may_miss_tombstones(
        &self,
        end: Offset,
        gap_ms: i64,
        shared: &Shared,
        now: Instant,
    ) -> bool {
        let now = (now, shared.context.clock.wall_ms());
        let retention = self.delete_retention(&shared.options);
        self.partition.offsets().log_start < end
            && retention.is_some_and(|it| self.lag.may_miss_tombstones(now, end, gap_ms, it))
    }

    /// `None` unless the topic is compacted.
    pub(super) fn delete_retention(&self, options: &FetcherOptions) -> Option<Duration> {
        let config = self.partition.log().config();
        let retention = Duration::from_millis(config.delete_retention_ms);
        (config.cleanup_policy.compact).then(|| retention.max(options.min_delete_retention))
    }

    /// What has to be done from time to time, because an idle partition is in no response.
    pub(super) fn maintain(&mut self, options: &FetcherOptions, now: Instant) {
        let offsets = self.partition.offsets();
        self.lag.committed(offsets.high_watermark);
        if let Phase::Fetching(cursor) = self.phase {
            let position = self.partition.mirror_position();
            let is_current = position.is_ok_and(|it| {
                // A full disk takes back what it could not write.
                it.leader_epoch == cursor.epoch && it.has_minimum_isr && it.log_end >= cursor.end
            });
            if is_current {
                self.follow_log_start(now);
            } else {
                self.restart(now);
            }
        }
        let status = self.status(now, options);
        let was_near = std::mem::replace(&mut self.was_near_retention, status.is_near_retention);
        if status.is_near_retention
            && !was_near
            && let Some(line) = LONG_LAGS.line()
        {
            tracing::warn!(
                topic = %self.partition.topic(), partition = %self.partition.index(),
                lag = ?status.lag.unwrap_or_default(), left_out = line.left_out(),
                "a mirror partition is behind by more than half of its retention, so the source may delete records before they are copied; raise the retention there, or speed the mirror up"
            );
        }
    }

    /// Mirroring rule 9. The log start can't pass the high watermark, so this may take several calls.
    fn follow_log_start(&mut self, now: Instant) {
        let Phase::Fetching(cursor) = self.phase else {
            return;
        };
        let (partition, start) = (&self.partition, cursor.source_start);
        // The next check reports the cause of an error.
        if partition.offsets().log_start < start
            && partition.follow_log_start(cursor.epoch, start).is_err()
        {
            self.restart(now);
        }
    }

    pub(super) fn status(&self, now: Instant, options: &FetcherOptions) -> PartitionStatus {
        let committed = self.partition.offsets().high_watermark;
        let lag = self.lag.time(now, committed, 4 * options.max_wait);
        let retentions = [self.source_retention, self.delete_retention(options)];
        let retention = retentions.into_iter().flatten().min();
        PartitionStatus {
            source_end: self.lag.source_end(),
            lag_records: self.lag.source_end().map(|end| end.since(committed)),
            lag,
            is_near_retention: retention.is_some_and(|it| lag > Some(it / 2)),
            error: self.error.as_ref().map(|it| it.0.clone()),
        }
    }
}
