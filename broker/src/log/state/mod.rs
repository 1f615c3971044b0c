//! The state of a log in memory.
//!
//! [`LogState`] changes with each append, and has a short lock: no I/O happens while it is held.
//! Its fields are private to this directory, which keeps its invariants: the order of the offsets,
//! and that the segments, the epochs and the producers match the log's end. [`MaintenanceState`]
//! belongs to background work, whose lock may be held for long.

mod appends;
mod base_producers;
mod invariants;
mod maintenance;
mod purge;
mod repair;
mod segments;
mod start;
mod takeover;

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use appends::PendingAppend;
pub(crate) use appends::{AppendSize, PlacedBatch, WalWrite};
use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::limit::{Charge, Limit};
pub(crate) use maintenance::MaintenanceState;
pub use purge::PurgeState;
pub(crate) use takeover::LogTakeover;

use super::leader_epochs::LeaderEpochCache;
use super::producer_state::{FirstBatches, ProducerStateManager, VerificationGuards};
use super::segment::{Segment, SegmentFile};
use super::types::{AppendObserver, LogOffsets, RemoteBounds};

/// Whether a log accepts appends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AppendState {
    Open,
    /// The disk was full. See [`LogState::reopen`].
    Refused,
    /// The log is being deleted.
    Closed,
}

/// The part of a log's state that changes with appends.
pub(crate) struct LogState {
    /// `topic-partition`, for messages.
    name: Box<str>,
    /// At least one. The last one is active: it is appended to.
    segments: Vec<Segment>,
    log_start: Offset,
    local_start: Offset,
    log_end: Offset,
    flushed_end: Offset,
    high_watermark: Offset,
    /// The end of the batches that recovery has dropped, until this node leads.
    discarded_end: Offset,
    /// No record gets a lower offset.
    skipped_end: Offset,
    /// `None` if the metadata has no record of uploads.
    remote: Option<RemoteBounds>,
    /// From the log start on.
    epochs: LeaderEpochCache,
    /// The epoch of the record before the log start, if it is known. Only in memory.
    epoch_before_start: Option<LeaderEpoch>,
    takeover: Option<Box<LogTakeover>>,
    is_mirror: bool,
    producers: ProducerStateManager,
    /// The share of `producers`, `guards` and `first_batches` in the node's limit.
    producer_charge: Charge,
    /// The share of `producers` in the node's batches of evicted producers.
    evicted_charge: Charge,
    /// Changes with `producers`, so that an unchanged state is not stored again.
    producers_version: u64,
    /// From this offset on, `producers` and the aborted transactions may lack batches of holes.
    unreplayed_from: Option<Offset>,
    /// The state at the bases of the newest segments of a tiered topic, until it is in snapshots.
    base_producers: Vec<(Offset, ProducerStateManager)>,
    /// The bytes of all appends since the log was opened.
    appended_bytes: u64,
    guards: VerificationGuards,
    first_batches: FirstBatches,
    purge: PurgeState,
    /// If not, reads need not search the segments for aborted transactions.
    may_have_aborted: bool,
    /// Appends that are not durable yet, in log order.
    pending: VecDeque<PendingAppend>,
    next_token: u64,
    append_state: AppendState,
    /// Counts changes of segments other than appends: refusals, truncations, compactions and local
    /// retention.
    segments_version: u64,
    /// Counts the replacements of segments by compaction.
    compactions: u64,
    /// Segments after the log's end, left by refused appends. Their files have to be removed.
    orphans: Vec<Arc<SegmentFile>>,
    observer: Option<Arc<dyn AppendObserver>>,
}

/// A log's content after recovery. All of it is durable.
pub(crate) struct RecoveredState {
    /// At least one.
    pub segments: Vec<Segment>,
    pub log_start: Offset,
    pub local_start: Offset,
    pub log_end: Offset,
    pub high_watermark: Offset,
    /// The end of the batches that were dropped as interrupted writes.
    pub discarded_end: Offset,
    pub epochs: LeaderEpochCache,
    pub producers: ProducerStateManager,
    /// Version 0 is the state that is stored in a snapshot.
    pub producers_version: u64,
    pub unreplayed_from: Option<Offset>,
    pub purge: PurgeState,
}

impl LogState {
    pub(crate) fn new(recovered: RecoveredState) -> Self {
        assert!(
            !recovered.segments.is_empty(),
            "a log has at least one segment"
        );
        Self {
            name: Box::default(),
            may_have_aborted: recovered.segments.iter().any(Segment::has_aborted),
            segments: recovered.segments,
            log_start: recovered.log_start,
            local_start: recovered.local_start,
            remote: None,
            log_end: recovered.log_end,
            flushed_end: recovered.log_end,
            high_watermark: recovered.high_watermark,
            discarded_end: recovered.discarded_end,
            skipped_end: Offset::FIRST,
            epochs: recovered.epochs,
            epoch_before_start: None,
            takeover: None,
            is_mirror: false,
            producers: recovered.producers,
            producer_charge: Charge::default(),
            evicted_charge: Charge::default(),
            producers_version: recovered.producers_version,
            unreplayed_from: recovered.unreplayed_from,
            base_producers: Vec::new(),
            appended_bytes: 0,
            guards: VerificationGuards::default(),
            first_batches: FirstBatches::default(),
            purge: recovered.purge,
            pending: VecDeque::new(),
            next_token: 1,
            append_state: AppendState::Open,
            segments_version: 0,
            compactions: 0,
            orphans: Vec::new(),
            observer: None,
        }
    }

    /// Makes it the state of the log with this name.
    pub(crate) fn named(self, name: &str) -> Self {
        let state = Self {
            name: name.into(),
            ..self
        };
        state.debug_validate();
        state
    }

    pub(crate) fn offsets(&self) -> LogOffsets {
        debug_assert!(
            self.log_start <= self.local_start && self.local_start <= self.high_watermark,
            "the log starts at or below the high watermark"
        );
        debug_assert!(
            self.high_watermark <= self.flushed_end,
            "only durable records are committed"
        );
        debug_assert!(
            self.flushed_end <= self.log_end,
            "only appended records are durable"
        );
        LogOffsets {
            log_start: self.log_start,
            local_start: self.local_start,
            log_end: self.log_end,
            flushed_end: self.flushed_end,
            high_watermark: self.high_watermark,
            last_stable: self.last_stable(),
        }
    }

    pub(crate) fn log_start(&self) -> Offset {
        self.log_start
    }

    pub(crate) fn local_start(&self) -> Offset {
        self.local_start
    }

    /// Whether the oldest records are only in the object store.
    pub(crate) fn has_remote_records(&self) -> bool {
        self.log_start < self.local_start
    }

    pub(crate) fn remote(&self) -> Option<RemoteBounds> {
        self.remote
    }

    /// No record below this offset waits for its upload.
    pub(crate) fn upload_start(&self) -> Offset {
        self.remote
            .map_or(self.log_start, |remote| remote.end.max(self.log_start))
    }

    pub(crate) fn set_remote(&mut self, remote: Option<RemoteBounds>) {
        self.remote = remote;
        self.follow_remote_log_start();
    }

    pub(crate) fn log_end(&self) -> Offset {
        self.log_end
    }

    pub(crate) fn flushed_end(&self) -> Offset {
        self.flushed_end
    }

    pub(crate) fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// See [`LogOffsets::last_stable`].
    pub(crate) fn last_stable(&self) -> Offset {
        // A source that was a mirror of this log may never have had a deleted transaction, and then
        // writes no marker.
        let start = if self.is_mirror {
            self.log_start
        } else {
            Offset::FIRST
        };
        self.producers
            .first_unstable_from(start, self.high_watermark)
            .map_or(self.high_watermark, |first| {
                first.min(self.high_watermark).max(self.log_start)
            })
    }

    pub(crate) fn epochs(&self) -> &LeaderEpochCache {
        &self.epochs
    }

    pub(crate) fn producers(&self) -> &ProducerStateManager {
        &self.producers
    }

    pub(crate) fn producers_version(&self) -> u64 {
        self.producers_version
    }

    pub(crate) fn appended_bytes(&self) -> u64 {
        self.appended_bytes
    }

    pub(crate) fn guards(&self) -> &VerificationGuards {
        &self.guards
    }

    pub(crate) fn guards_mut(&mut self) -> &mut VerificationGuards {
        &mut self.guards
    }

    pub(crate) fn first_batches_mut(&mut self) -> &mut FirstBatches {
        &mut self.first_batches
    }

    pub(crate) fn purge(&self) -> &PurgeState {
        &self.purge
    }

    pub(crate) fn purge_mut(&mut self) -> &mut PurgeState {
        &mut self.purge
    }

    pub(crate) fn append_state(&self) -> AppendState {
        self.append_state
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.append_state == AppendState::Closed
    }

    /// Closes the log for good, because it will be deleted.
    pub(crate) fn close(&mut self) {
        self.append_state = AppendState::Closed;
    }

    pub(crate) fn observer(&self) -> Option<&Arc<dyn AppendObserver>> {
        self.observer.as_ref()
    }

    pub(crate) fn set_observer(&mut self, observer: Option<Arc<dyn AppendObserver>>) {
        self.observer = observer;
    }

    /// Records that a leader epoch begins at the log's end.
    pub(crate) fn begin_epoch(&mut self, epoch: LeaderEpoch) {
        self.epochs.assign(epoch, self.log_end);
        self.guards.expire_all();
        // Their producers may have sent earlier batches to another leader meanwhile.
        self.first_batches = FirstBatches::default();
    }

    /// Decides about the offsets of the batches that recovery has dropped. Returns them if they are
    /// skipped, which they are if this replica `is_alone`.
    pub(crate) fn settle_discarded(&mut self, is_alone: bool) -> Option<Range<Offset>> {
        let offsets = self.log_end..std::mem::replace(&mut self.discarded_end, Offset::FIRST);
        (is_alone && !offsets.is_empty()).then(|| {
            self.skipped_end = offsets.end;
            offsets
        })
    }

    pub(crate) fn skipped_end(&self) -> Offset {
        self.skipped_end
    }

    /// The lowest epoch that the next batch may have: the newest one, also if its records are deleted.
    /// `None` if it is not known.
    pub(crate) fn last_epoch(&self) -> Option<LeaderEpoch> {
        let newest = self.epochs.newest().map(|newest| newest.epoch);
        let first = (self.log_end == Offset::FIRST).then_some(LeaderEpoch::FIRST);
        newest.or(self.epoch_before_start).or(first)
    }

    /// Records that no replica keeps any batch before the log start.
    pub(crate) fn accept_any_epoch(&mut self) {
        self.epoch_before_start = Some(LeaderEpoch::FIRST);
    }

    /// Removes epochs that have no records.
    pub(crate) fn forget_empty_epochs(&mut self) {
        self.epochs.truncate_from_end(self.log_end);
    }

    /// Moves the high watermark forward, but not past the last durable record.
    pub(crate) fn advance_high_watermark(&mut self, to: Offset) {
        let to = to.min(self.flushed_end);
        if to > self.high_watermark {
            self.high_watermark = to;
            self.producers.forget_ended_transactions(to);
            self.follow_remote_log_start();
        }
    }

    /// Removes the state of producers that have been idle for long. `now_ms` is of the monotonic
    /// clock.
    pub(crate) fn expire_producers(&mut self, now_ms: u64, expiration_ms: u64) {
        self.producers.expire(now_ms, expiration_ms);
        self.guards.expire(now_ms);
        self.first_batches.expire(now_ms);
        self.count_producers();
    }

    /// Evicts the producers that have been idle for `idle_ms`. Returns their number.
    pub(crate) fn evict_idle_producers(&mut self, now_ms: i64, idle_ms: u64) -> u64 {
        let before = self.producers.len();
        self.producers.evict_idle(now_ms, idle_ms);
        self.guards.expire(now_ms as u64);
        self.first_batches.expire(now_ms as u64);
        self.count_producers();
        (before - self.producers.len()) as u64
    }

    /// Evicts all but the `count` producers that wrote last, and those with an open transaction.
    /// Returns the number of the evicted ones.
    pub(crate) fn evict_producers_beyond(&mut self, count: usize, now_ms: i64) -> u64 {
        let before = self.producers.len();
        self.producers.evict_beyond(count, now_ms);
        self.count_producers();
        (before - self.producers.len()) as u64
    }

    /// Forgets all but the `count` newest batches of evicted producers. Returns the number of the others.
    pub(crate) fn forget_evicted_beyond(&mut self, count: usize) -> usize {
        let forgotten = self.producers.forget_evicted_beyond(count);
        self.count_producers();
        forgotten
    }

    /// Whether this node leads the log, and does not copy it from the source of a mirror.
    pub(crate) fn is_written_by_clients(&self) -> bool {
        self.observer.is_some() && !self.is_mirror
    }

    /// Counts the producers, and the batches of evicted ones, towards these limits from now on.
    pub(crate) fn limited_by(mut self, producers: &Arc<Limit>, evicted: &Arc<Limit>) -> Self {
        self.producer_charge = Charge::new(producers);
        self.evicted_charge = Charge::new(evicted);
        self.count_producers();
        self
    }

    /// To be called when producers, guards or first batches were added or removed.
    pub(crate) fn count_producers(&mut self) {
        /// So many guards or first batches take the memory of one producer.
        const GUARDS_PER_PRODUCER: usize = 4;
        let guards = self.guards.len() + self.first_batches.len();
        let count = self.producers.len() + guards / GUARDS_PER_PRODUCER;
        self.producer_charge.set(count as u64);
        self.evicted_charge
            .set(self.producers.evicted_batches() as u64);
    }
}
