//! Which segments a compaction works on.

use std::cmp::Ordering;

use chronik_base::ids::Offset;

use crate::log::config::LogConfig;
use crate::log::producer_state::ProducerStateManager;
use crate::log::segment::transaction_index::TransactionIndex;
use crate::log::segment::{Segment, total_size};
use crate::log::state::LogState;
#[cfg(any(test, feature = "testing"))]
use crate::planted_bugs::{PlantedBug, is_planted};

/// The part of a log that is to be compacted.
pub(super) struct CompactionPlan {
    /// The segments from the first one of the log on.
    pub segments: Vec<Segment>,
    /// The first offset that was not compacted yet. Below it no key occurs twice.
    pub dirty_start: Offset,
    pub producers: ProducerStateManager,
    /// Of all segments, because a marker may be later than what is compacted.
    pub aborted: Vec<TransactionIndex>,
    /// Everything below is committed and in the checkpoint.
    pub committed_end: Offset,
}

impl CompactionPlan {
    pub(super) fn end(&self) -> Offset {
        self.segments.last().map_or(self.dirty_start, Segment::end)
    }
}

/// How much a log needs a compaction.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Dirtiness {
    /// It has dirty records that are older than `max.compaction.lag.ms`.
    is_overdue: bool,
    /// The size of the segments with dirty records, divided by that of all that may be compacted.
    ratio: f64,
}

impl Dirtiness {
    pub(crate) fn total_cmp(self, other: Self) -> Ordering {
        let by_lag = self.is_overdue.cmp(&other.is_overdue);
        by_lag.then(self.ratio.total_cmp(&other.ratio))
    }
}

/// What is to be compacted, without the copies that a [`CompactionPlan`] needs.
pub(super) struct DuePart<'a> {
    pub dirtiness: Dirtiness,
    segments: &'a [Segment],
    dirty_start: Offset,
    committed_end: Offset,
}

impl DuePart<'_> {
    pub(super) fn plan(&self, state: &LogState) -> CompactionPlan {
        CompactionPlan {
            segments: self.segments.to_vec(),
            dirty_start: self.dirty_start,
            producers: state.producers().clone(),
            aborted: state
                .segments()
                .iter()
                .map(|it| it.aborted().clone())
                .collect(),
            committed_end: self.committed_end,
        }
    }
}

/// Returns what is to be compacted now, all below `limit`; `None` if too little is dirty.
pub(super) fn find_due_part<'a>(
    state: &'a LogState,
    config: &LogConfig,
    cleaned_end: Offset,
    limit: Offset,
    now_ms: Option<i64>,
) -> Option<DuePart<'a>> {
    if state.is_closed() {
        return None;
    }
    let committed_end = state.last_stable().min(limit);
    #[cfg(any(test, feature = "testing"))]
    let committed_end = if is_planted(PlantedBug::CompactionAboveHighWatermark) {
        limit
    } else {
        committed_end
    };
    let dirty_start = cleaned_end.max(state.log_start());
    let is_dirty = |segment: &&Segment| segment.end() > dirty_start;
    let is_compactable = |segment: &&Segment| {
        let age_ms = now_ms.map_or(0, |ms| segment.newest_age_ms(ms));
        let is_new = is_dirty(segment) && age_ms < config.min_compaction_lag_ms;
        segment.end() <= committed_end && !is_new
    };
    let (_active, sealed) = state.segments().split_last()?;
    let segments = &sealed[..sealed.iter().take_while(is_compactable).count()];
    let end = segments.last()?.end();
    if dirty_start >= end {
        return None;
    }
    let total_bytes = total_size(segments.iter());
    let dirty = segments.iter().filter(is_dirty);
    let dirty_bytes = total_size(dirty);
    let ratio = dirty_bytes as f64 / total_bytes.max(1) as f64;
    let is_overdue = segments.iter().filter(is_dirty).any(|segment| {
        let age_ms = now_ms.map_or(0, |ms| segment.oldest_age_ms(ms));
        segment.size() > 0 && age_ms > config.max_compaction_lag_ms
    });
    (is_overdue || ratio > config.min_cleanable_dirty_ratio).then_some(DuePart {
        dirtiness: Dirtiness { is_overdue, ratio },
        segments,
        dirty_start,
        committed_end,
    })
}

/// Groups neighbouring segments that fit into one segment together.
pub(super) fn group_segments(segments: &[Segment], segment_bytes: u32) -> Vec<&[Segment]> {
    let mut groups = Vec::new();
    let mut start = 0;
    let mut bytes = 0u64;
    for (at, segment) in segments.iter().enumerate() {
        let fits = bytes + u64::from(segment.size()) <= u64::from(segment_bytes)
            && i32::try_from(segment.end().since(segments[start].base())).is_ok();
        if at > start && !fits {
            groups.push(&segments[start..at]);
            (start, bytes) = (at, 0);
        }
        bytes += u64::from(segment.size());
    }
    if start < segments.len() {
        groups.push(&segments[start..]);
    }
    groups
}
