//! Decides which replicas a repair copies from, and which segments it has to replace.

use std::fmt;
use std::ops::Range;

use chronik_base::ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset};

use super::ReplicaSummary;
use crate::log::{LogSummary, SegmentHoles};
use crate::metadata::{ManifestLocation, PartitionRegistration, RemoteLog};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    /// A node, and its registration.
    Node(NodeId, BrokerEpoch),
    Store(ManifestLocation),
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node, _) => write!(f, "node {node}"),
            Self::Store(_) => f.write_str("the object store"),
        }
    }
}

/// Another copy of a log, and what it has of this one's records.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) place: Place,
    pub(super) log: LogSummary,
    /// In order.
    intact: Vec<Range<Offset>>,
    /// Whether its batches are right even if they lack the epochs in `log`.
    pub(super) has_own_epochs: bool,
    /// Whether this log has records of a later leader where that one ends, so that their histories differ.
    pub(super) is_superseded: bool,
}

/// Holes that no intact batch of their epoch follows. Recovery counts a hole to the epoch before it if
/// nothing tells its own, and a deposed leader may have other records of that epoch there.
struct OpenHole {
    offsets: Range<Offset>,
    epoch: LeaderEpoch,
    /// Where another replica has a newer epoch within it, which may be the lost one.
    disputed_from: Offset,
}

/// The offsets of a log's holes, with neighbours joined.
pub(super) fn runs_of_holes(log: &LogSummary) -> Vec<Range<Offset>> {
    let runs = log.holes.chunk_by(|hole, next| hole.end == next.start);
    runs.map(|run| run[0].start..run[run.len() - 1].end)
        .collect()
}

fn open_holes(own: &LogSummary, others: &[(NodeId, ReplicaSummary)]) -> Vec<OpenHole> {
    let mut open = Vec::new();
    for run in runs_of_holes(own) {
        let (mut start, end) = (run.start.max(own.log_start), run.end);
        while let Some((epoch, span)) = own.epochs.span_at(start).filter(|_| start < end) {
            let offsets = start..span.end.min(own.offsets.end);
            if offsets.is_empty() || offsets.end > end {
                break;
            }
            let entries = others.iter().flat_map(|it| it.1.log.epochs.entries());
            let newer = entries.filter(|it| it.epoch > epoch && offsets.contains(&it.start));
            let disputed_from = newer.map(|it| it.start).min().unwrap_or(offsets.end);
            start = offsets.end;
            open.push(OpenHole {
                offsets,
                epoch,
                disputed_from,
            });
        }
    }
    open
}

impl Source {
    /// The other replicas that have answered. Their records count as far as the leader epochs of both
    /// logs agree (rule 18), and within an [`OpenHole`] only if something confirms them.
    /// `is_complete` says that no further replica will answer.
    pub(super) fn replicas(
        own: &LogSummary,
        registration: &PartitionRegistration,
        others: Vec<(NodeId, ReplicaSummary)>,
        is_complete: bool,
    ) -> Vec<Self> {
        let open_holes = open_holes(own, &others);
        let source = |(node, summary): (NodeId, ReplicaSummary)| {
            let log = summary.log;
            let mut end =
                (own.epochs).common_end(own.offsets.end, log.epochs.entries(), log.offsets.end);
            // A replica that shares a batch after the hole has the same records before it.
            let hole = open_holes
                .iter()
                .find(|it| it.offsets.start < end && end <= it.offsets.end);
            // An eligible replica has all that is committed, and at the log's end no batch depends on the rest.
            let is_trusted =
                |it: &OpenHole| it.offsets.end == own.offsets.end && registration.is_eligible(node);
            if let Some(hole) = hole.filter(|it| !is_trusted(it)) {
                let mut confirmed_end = hole.offsets.start;
                if is_complete {
                    confirmed_end = hole.disputed_from;
                }
                // An unclean election may have replaced committed records.
                if registration.unclean_epoch <= Some(hole.epoch) {
                    confirmed_end = confirmed_end.max(log.high_watermark);
                }
                end = end.min(confirmed_end);
            }
            Self {
                place: Place::Node(node, summary.broker_epoch),
                intact: intact_ranges(&log, end),
                has_own_epochs: false,
                is_superseded: false,
                log,
            }
        };
        others.into_iter().map(source).collect()
    }

    /// The uploaded records. The store does not say how far they are compacted: they count as not compacted
    /// at all, and the caller of [`segments_to_replace`] first looks for what may have been purged.
    ///
    /// Each batch must have the epoch that the own log has for it, or one that a hole may hide. But the copy
    /// of a compacted log does not know the epochs of the batches that were gone by then. There the last
    /// uploaded epoch is the proof.
    pub(super) fn store(own: &LogSummary, remote: &RemoteLog, is_compacted: bool) -> Option<Self> {
        let start = remote.log_start.max(own.log_start);
        let uploaded = Some(start..remote.end).filter(|it| !it.is_empty())?;
        let last = Offset::new(remote.end.get() - 1);
        let own_epoch = own.epochs.epoch_at(last).filter(|_| last < own.offsets.end);
        Some(Self {
            place: Place::Store(remote.manifest?),
            log: LogSummary {
                cleaned_end: Offset::FIRST,
                purged_end: Offset::FIRST,
                ..own.clone()
            },
            intact: vec![uploaded],
            has_own_epochs: is_compacted && own_epoch.is_some() && own_epoch == remote.last_epoch,
            is_superseded: own_epoch > remote.uploader_epoch(),
        })
    }

    pub(super) fn node(&self) -> Option<(NodeId, BrokerEpoch)> {
        match self.place {
            Place::Node(node, epoch) => Some((node, epoch)),
            Place::Store(_) => None,
        }
    }

    /// The first offset that it has.
    pub(super) fn start(&self) -> Offset {
        self.intact.first().map_or(Offset::FIRST, |it| it.start)
    }

    /// The end of what it has.
    pub(super) fn end(&self) -> Offset {
        self.intact.last().map_or(Offset::FIRST, |it| it.end)
    }

    /// Counts these offsets as missing.
    pub(super) fn exclude(&mut self, offsets: &Range<Offset>) {
        let parts = self.intact.iter().flat_map(|it| {
            [
                it.start..it.end.min(offsets.start),
                it.start.max(offsets.end)..it.end,
            ]
        });
        self.intact = parts.filter(|it| !it.is_empty()).collect();
    }

    /// How far it is intact from an offset on. `None` if it lacks that one.
    pub(super) fn intact_until(&self, offset: Offset) -> Option<Offset> {
        let range = self.intact.iter().find(|range| range.contains(&offset));
        range.map(|range| range.end)
    }
}

/// The offsets below `end` that a log can read.
fn intact_ranges(log: &LogSummary, end: Offset) -> Vec<Range<Offset>> {
    let mut from = log.offsets.start.max(log.log_start);
    let mut intact = Vec::new();
    for hole in &log.holes {
        intact.push(from..hole.start.min(end));
        from = from.max(hole.end);
    }
    intact.push(from..end);
    intact.retain(|range| !range.is_empty());
    intact
}

/// The first source that has an offset, and how far it is intact from there on.
pub(super) fn source_of(sources: &[Source], offset: Offset) -> Option<(&Source, Offset)> {
    sources
        .iter()
        .find_map(|it| Some((it, it.intact_until(offset)?)))
}

/// The first offsets in a range that no source has.
pub(super) fn first_lacking(sources: &[Source], mut range: Range<Offset>) -> Option<Range<Offset>> {
    while let Some((_, end)) = source_of(sources, range.start) {
        range.start = end;
    }
    let starts = sources.iter().flat_map(|it| &it.intact).map(|it| it.start);
    let next = starts.filter(|start| *start > range.start).min();
    Some(range.start..next.map_or(range.end, |next| next.min(range.end)))
        .filter(|it| !it.is_empty())
}

/// From this offset on, a log has all its records.
pub(super) fn compacted_end(log: &LogSummary) -> Offset {
    log.cleaned_end.max(log.purged_end)
}

/// The indexes of the segments to take from `source` as a whole, in that order, so that the one at
/// `damaged` gets repaired. Empty if the batches of its holes are enough.
///
/// Replicas compact at different times, and a mix of two logs could bring a deleted key back: with an
/// old value from the log that is less compacted, and without the tombstone that the other has purged.
/// The same goes for aborted records and their markers. In this order no step leaves such a mix.
pub(super) fn segments_to_replace(
    own: &LogSummary,
    source: &LogSummary,
    segments: &[SegmentHoles],
    damaged: usize,
) -> Vec<usize> {
    let Some(hole) = segments[damaged].holes.first().map(|it| it.offsets.start) else {
        return Vec::new();
    };
    let compacted_end = compacted_end(own);
    let needs_later = hole < compacted_end && source.cleaned_end < compacted_end;
    let needs_earlier = source.purged_end > hole.max(own.cleaned_end);
    let later = (damaged + 1..segments.len()).rev();
    let later = later.filter(|at| needs_later && segments[*at].offsets.start < compacted_end);
    let earlier = (0..damaged).filter(|_| needs_earlier);
    let last = (needs_later || needs_earlier).then_some(damaged);
    later.chain(earlier).chain(last).collect()
}
