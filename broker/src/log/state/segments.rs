//! The segments of a log, and all changes of them other than appends.

use std::sync::Arc;

use chronik_base::ids::{Offset, ProducerId};

use super::{AppendState, LogState};
use crate::log::leader_epochs::LeaderEpochCache;
use crate::log::producer_state::ProducerStateManager;
use crate::log::segment::transaction_index::AbortedTransaction;
use crate::log::segment::{Segment, SegmentFile};

impl LogState {
    /// The segments, oldest first. There is at least one.
    pub(crate) fn segments(&self) -> &[Segment] {
        &self.segments
    }

    /// The segment that is appended to.
    pub(crate) fn active(&self) -> &Segment {
        self.segments
            .last()
            .expect("a log has at least one segment")
    }

    pub(super) fn active_mut(&mut self) -> &mut Segment {
        self.segments
            .last_mut()
            .expect("a log has at least one segment")
    }

    pub(super) fn segment_at_mut(&mut self, base: Offset) -> Option<&mut Segment> {
        self.segments.iter_mut().rev().find(|it| it.base() == base)
    }

    /// The segments from the one that holds `offset` on. If compaction has removed that offset,
    /// from the next one on.
    pub(crate) fn segments_from(&self, offset: Offset) -> &[Segment] {
        let first = self.segments.partition_point(|it| it.end() <= offset);
        &self.segments[first.min(self.segments.len() - 1)..]
    }

    /// Whether the file is still that of a segment. If not, another file may have its path.
    pub(crate) fn has_file(&self, file: &Arc<SegmentFile>) -> bool {
        let found = self
            .segments
            .binary_search_by_key(&file.base(), Segment::base);
        !self.is_closed() && found.is_ok_and(|at| Arc::ptr_eq(self.segments[at].file(), file))
    }

    /// The aborted transactions with records in `from..upto`: producer id and first offset.
    pub(crate) fn aborted_transactions(
        &self,
        from: Offset,
        upto: Offset,
    ) -> Vec<(ProducerId, Offset)> {
        self.map_aborted(from, upto, |it| (it.producer_id, it.first))
    }

    /// Like `aborted_transactions`, with what `map` takes from each entry.
    pub(crate) fn map_aborted<T>(
        &self,
        from: Offset,
        upto: Offset,
        map: impl Fn(&AbortedTransaction) -> T,
    ) -> Vec<T> {
        if !self.may_have_aborted {
            return Vec::new();
        }
        let mut found = Vec::new();
        for segment in self.segments_from(from) {
            if (segment.aborted()).for_overlapping(from, upto, |it| found.push(map(it))) {
                break;
            }
        }
        found
    }

    /// Changes with each change of the segments other than an append.
    pub(crate) fn segments_version(&self) -> u64 {
        self.segments_version
    }

    pub(crate) fn compactions(&self) -> u64 {
        self.compactions
    }

    pub(crate) fn orphans(&self) -> &[Arc<SegmentFile>] {
        &self.orphans
    }

    /// Forgets orphaned segments whose files were removed.
    pub(crate) fn forget_orphans(&mut self, removed: &[Arc<SegmentFile>]) {
        self.orphans
            .retain(|orphan| !removed.iter().any(|it| Arc::ptr_eq(it, orphan)));
    }

    /// Adds an empty segment at the log's end, which is the active one from now on.
    pub(crate) fn roll(&mut self, file: Arc<SegmentFile>, now_ms: i64) {
        debug_assert_eq!(file.base(), self.log_end, "a segment begins at the end");
        self.segments.push(Segment::empty(file, now_ms));
    }

    /// Removes the oldest segments, which are below the local start.
    pub(crate) fn remove_oldest_segments(&mut self, count: usize) {
        assert!(count < self.segments.len(), "the active segment stays");
        self.segments.drain(..count);
        self.debug_validate();
    }

    /// Replaces neighbouring segments with a compacted one.
    pub(crate) fn replace_segments(&mut self, replaced: &[Offset], compacted: Segment) {
        let first = self.segments.iter().position(|it| it.base() == replaced[0]);
        let first =
            first.expect("segments are removed only under the maintenance lock, which is held");
        self.may_have_aborted |= compacted.has_aborted();
        self.segments
            .splice(first..first + replaced.len(), [compacted]);
        self.compactions += 1;
        self.segments_version += 1;
        self.debug_validate();
    }

    /// Truncates the log to `to`, or to the end of the remaining segments if they end before. Their
    /// files were truncated, and everything in them is durable.
    pub(crate) fn truncate(
        &mut self,
        segments: Vec<Segment>,
        producers: ProducerStateManager,
        to: Offset,
    ) {
        let end = segments
            .last()
            .expect("a log has at least one segment")
            .end();
        let to = to.min(end).max(self.local_start);
        self.segments = segments;
        self.producers = producers;
        self.count_producers();
        self.producers_version += 1;
        self.pending.clear();
        self.skipped_end = Offset::FIRST;
        self.log_end = to;
        self.flushed_end = to;
        self.high_watermark = self.high_watermark.min(to);
        self.producers
            .forget_ended_transactions(self.high_watermark);
        self.epochs.truncate_from_end(to);
        self.purge.truncate(to);
        self.truncate_base_producers();
        self.segments_version += 1;
        self.debug_validate();
    }

    /// Replaces everything with an empty log whose local start is the base of `file`. The epochs and
    /// the producers are those of the records from `log_start` up to there.
    pub(crate) fn restart(
        &mut self,
        file: Arc<SegmentFile>,
        log_start: Offset,
        epochs: LeaderEpochCache,
        producers: ProducerStateManager,
        now_ms: i64,
    ) {
        let start = file.base();
        self.segments = vec![Segment::empty(file, now_ms)];
        self.orphans.clear();
        self.forget_base_producers();
        self.pending.clear();
        self.producers = producers;
        self.count_producers();
        self.producers_version += 1;
        self.unreplayed_from = None;
        self.epochs = epochs;
        self.epoch_before_start = None;
        self.purge.truncate(Offset::FIRST);
        self.log_start = log_start;
        self.local_start = start;
        self.skipped_end = Offset::FIRST;
        self.log_end = start;
        self.flushed_end = start;
        self.high_watermark = start;
        self.follow_remote_log_start();
        self.segments_version += 1;
        if self.append_state == AppendState::Refused {
            self.append_state = AppendState::Open;
        }
        self.debug_validate();
    }
}
