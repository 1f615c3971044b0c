//! Rule 22: fills the holes of this node's replicas with the batches of other replicas, or of the
//! object store.

mod copies;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{NodeId, Offset, PartitionEpoch, TopicPartition};
use chronik_base::io::rate_limited_log::RateLimitedLog;
use tokio::time::{Instant, sleep};

use self::copies::Mismatch;
use super::sources::{Source, compacted_end, first_lacking, segments_to_replace, source_of};
use super::{PIECE_BYTES, Repairs, is_available, on_disk};
use crate::log::segment::Hole;
use crate::log::{LogSummary, SegmentHoles, SegmentRewrite};
use crate::metadata::PartitionRegistration;
use crate::stream::{Partition, PartitionError};

const MIN_RETRY_DELAY: Duration = Duration::from_millis(50);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(3);
/// The copy of a larger hole is not collected in memory. The tests have small segments.
const MAX_PATCH_BYTES: usize = if cfg!(test) { 500 } else { 16 << 20 };

/// After a loss is accepted, the object store is tried for so long. It may have lost its copy too.
const STORE_PATIENCE: Duration = Duration::from_mins(1);

static FAILURES: RateLimitedLog = RateLimitedLog::new("failed repairs");

#[derive(Debug, thiserror::Error)]
enum RepairError {
    #[error(transparent)]
    Local(#[from] PartitionError),
    #[error("{0}")]
    Source(String),
    #[error("{0}")]
    Store(String),
    #[error("{0}")]
    Mismatch(String, Mismatch),
}

/// A replica whose last attempt has repaired nothing.
#[derive(Debug)]
struct Retry {
    at: Instant,
    delay: Duration,
    /// Since when reads from the object store fail.
    store_fails_since: Option<Instant>,
    mismatches: Vec<Mismatch>,
}

/// One attempt to repair a replica.
struct Repair<'a> {
    repairs: &'a Repairs,
    partition: &'a Arc<Partition>,
    partition_epoch: PartitionEpoch,
    own: LogSummary,
    sources: Vec<Source>,
    /// Whether any of the copies may be.
    is_compacted: bool,
    /// Whether the object store has a copy.
    is_uploaded: bool,
    /// Records below are deleted, or in the object store.
    local_start: Offset,
    /// What may be given up.
    accepted: Vec<Range<Offset>>,
}

impl Repairs {
    /// Repairs one segment of each replica in turn.
    pub(super) async fn fill_holes(&self) {
        let damaged = self.manager.logs.damaged_logs();
        let mut additions = damaged.additions();
        let mut retries: BTreeMap<TopicPartition, Retry> = BTreeMap::new();
        loop {
            additions.mark_unchanged();
            let ids = damaged.ids();
            retries.retain(|id, _| ids.binary_search(id).is_ok());
            if ids.is_empty() {
                additions.changed().await.expect("the logs have the sender");
                continue;
            }
            let mut has_progressed = false;
            for id in ids {
                let is_due = retries.get(&id).is_none_or(|it| it.at <= Instant::now());
                let partition = self.manager.get(&id).filter(|it| it.log().is_damaged());
                let Some(partition) = partition.filter(|_| is_due) else {
                    continue;
                };
                let retry = retries.remove(&id);
                let mut delay = (retry.as_ref())
                    .map_or(MIN_RETRY_DELAY, |it| MAX_RETRY_DELAY.min(it.delay * 2));
                let store_fails_since = retry.as_ref().and_then(|it| it.store_fails_since);
                let mut mismatches = retry.map_or_else(Vec::new, |it| it.mismatches);
                let is_store_lost =
                    store_fails_since.is_some_and(|it| it.elapsed() >= STORE_PATIENCE);
                let repaired =
                    Box::pin(self.repair(&partition, is_store_lost, &mut mismatches)).await;
                partition.log().update_damage();
                if let Err(error) = &repaired
                    && let Some(line) = FAILURES.line()
                {
                    tracing::warn!(topic = %partition.topic(), partition = %partition.index(), %error, left_out = line.left_out(), "a repair has failed, and is tried again");
                }
                if matches!(repaired, Ok(true)) {
                    has_progressed = true;
                } else {
                    let has_store_failed = matches!(repaired, Err(RepairError::Store(_)));
                    if let Err(RepairError::Mismatch(_, mismatch)) = repaired {
                        mismatches.push(mismatch);
                        delay = MIN_RETRY_DELAY;
                    } else {
                        // Not before an attempt has used them, however long a round takes.
                        mismatches.retain(|it| !it.has_expired());
                    }
                    let retry = Retry {
                        at: Instant::now() + delay,
                        delay,
                        store_fails_since: has_store_failed
                            .then(|| store_fails_since.unwrap_or_else(Instant::now)),
                        mismatches,
                    };
                    retries.insert(id, retry);
                }
            }
            if has_progressed {
                tokio::task::yield_now().await;
            } else {
                sleep(MIN_RETRY_DELAY).await;
            }
        }
    }

    /// Returns whether anything was repaired. Drops the mismatches that may no longer hold.
    async fn repair(
        &self,
        partition: &Arc<Partition>,
        is_store_lost: bool,
        mismatches: &mut Vec<Mismatch>,
    ) -> Result<bool, RepairError> {
        let (id, log, node) = (partition.id(), partition.log(), self.manager.node);
        if log.is_unrepairable() {
            on_disk(partition, |it| Ok(it.log().survey_holes_that_are_gone()?)).await?;
        }
        if !log.segment_holes().iter().any(is_damaged) {
            return replay(partition).await;
        }
        let image = self.plane.image();
        let Some(registration) = image
            .partition(&id)
            .filter(|_| partition.epoch_for_peers().is_some())
        else {
            return Ok(false);
        };
        let others = registration.replicas.iter().filter(|other| **other != node);
        let summaries = self
            .describe(others.map(|other| (*other, vec![id])).collect())
            .await;
        let has_all_answers = summaries.len() + 1 >= registration.replicas.len();
        let is_awaited = |other: &NodeId| {
            *other != node
                && is_available(&image, registration, *other)
                && !summaries.contains_key(&(id, *other))
        };
        // A replica that is merely slow may have most of what would be given up.
        let may_give_up = !registration.replicas.iter().any(is_awaited);
        let own = on_disk(partition, |it| Ok(it.log().exact_summary())).await?;
        let accepted = registration
            .damaged_replica(node)
            .filter(|it| it.is_loss_accepted && may_give_up);
        let answers = summaries.into_iter().map(|((_, node), it)| (node, it));
        let is_complete = has_all_answers || accepted.is_some();
        let sources = Source::replicas(&own, registration, answers.collect(), is_complete);
        let is_compacted = log.config().cleanup_policy.compact
            || own.cleaned_end > Offset::FIRST
            || sources.iter().any(|it| it.log.cleaned_end > Offset::FIRST);
        let uses_store = self.peers.has_store() && !(is_store_lost && accepted.is_some());
        let remote = image.remote_log(&id).filter(|_| uses_store);
        let store = remote.and_then(|remote| Source::store(&own, remote, is_compacted));
        let mut repair = Repair {
            repairs: self,
            partition,
            partition_epoch: registration.partition_epoch,
            sources,
            is_compacted,
            is_uploaded: store.is_some(),
            own,
            local_start: log.offsets().local_start,
            accepted: accepted.map_or_default(|it| it.damage.holes.clone()),
        };
        let segments = log.segment_holes();
        mismatches.retain(|it| it.holds(registration.partition_epoch));
        let is_repaired =
            Box::pin(repair.fill_from_all(&segments, registration, store, mismatches)).await?;
        if is_repaired {
            return Ok(true);
        }
        let lacking = segments
            .iter()
            .flat_map(|it| &it.holes)
            .find_map(|it| repair.lacking(it));
        let Some(lacking) = lacking.filter(|_| has_all_answers) else {
            log.set_unrepairable(false);
            return Ok(false);
        };
        if repair
            .leader_has_other_batches(registration, mismatches, lacking.start)
            .await?
        {
            let (from, epoch) = (lacking.start, registration.partition_epoch);
            tracing::warn!(topic = %partition.topic(), partition = %partition.index(), %from, "the leader's batches don't fit into the damaged segments, so the rest of the log is copied again");
            on_disk(partition, move |it| {
                it.request_recopy(from, epoch);
                Ok(())
            })
            .await?;
            return Ok(false);
        }
        // Skipped once the log is marked unrepairable, or each retry would download the same batches.
        if !log.is_unrepairable() {
            match repair.split_a_hole(&segments).await {
                Ok(true) => return Ok(true),
                Ok(false) => {}
                // The loss has to be reported all the same.
                Err(error) => tracing::debug!(%error, "a hole was not narrowed"),
            }
        }
        if log.set_unrepairable(true) {
            tracing::error!(
                topic = %partition.topic(), partition = %partition.index(), first_offset = %lacking.start, last_offset = lacking.end.get() - 1,
                copies_with_other_records = mismatches.len(),
                "no replica has an intact copy of these records; restore the segment from a copy of the data directory, or give them up with `chronik cluster accept-loss`"
            );
        }
        // So that the other records can be served.
        replay(partition).await
    }
}

fn is_damaged(segment: &SegmentHoles) -> bool {
    segment.is_unlinked || !segment.holes.is_empty()
}

async fn replay(partition: &Arc<Partition>) -> Result<bool, RepairError> {
    let is_needed = partition.log().damage().needs_replay;
    if is_needed {
        on_disk(partition, |it| Ok(it.replay_repaired()?)).await?;
    }
    Ok(is_needed)
}

impl Repair<'_> {
    /// Like `fill`, with the store too, and without what earlier attempts have found to be other records.
    async fn fill_from_all(
        &mut self,
        segments: &[SegmentHoles],
        registration: &PartitionRegistration,
        mut store: Option<Source>,
        mismatches: &[Mismatch],
    ) -> Result<bool, RepairError> {
        if !self.is_compacted {
            self.sources.extend(store.take());
        }
        for mismatch in mismatches {
            mismatch.remove_from(&mut self.sources);
        }
        // A compacted log takes all that the store has, or nothing.
        match store.filter(|_| !mismatches.iter().any(Mismatch::is_of_store)) {
            Some(store) => Box::pin(self.fill_compacted(segments, registration, store)).await,
            None => self.fill(segments, registration).await,
        }
    }

    /// Repairs the first segment for which that is possible. Returns whether there was one.
    async fn fill(
        &mut self,
        segments: &[SegmentHoles],
        registration: &PartitionRegistration,
    ) -> Result<bool, RepairError> {
        for (at, segment) in segments.iter().enumerate().filter(|it| is_damaged(it.1)) {
            self.prefer_source_of(segment);
            let patched = if self.may_have_older_values_before(segment) {
                Ok(false)
            } else {
                self.patch(segment).await
            };
            let repaired = match patched {
                Ok(false) => self.replace(segments, at, false).await,
                patched => patched,
            };
            let is_repaired = match repaired {
                // Only now, because the search costs traffic.
                Err(RepairError::Local(_))
                    if self.prefer_other_history(segment, registration).await? =>
                {
                    self.replace(segments, at, true).await?
                }
                repaired => self.explain(segment, repaired).await?,
            };
            if is_repaired {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether an interrupted repair from the store may have put values into earlier segments whose
    /// tombstones this one had purged. A replica's copy of the hole would lack those too.
    fn may_have_older_values_before(&self, segment: &SegmentHoles) -> bool {
        let start = segment.offsets.start;
        self.is_uploaded
            && self.own.cleaned_end.max(self.local_start) < start
            && start < self.own.purged_end
    }

    /// Like `fill`, for a compacted log with a copy in the store. That copy is used only if the replicas
    /// can't help, and then for all that it has, so that it is not mixed with theirs.
    async fn fill_compacted(
        &mut self,
        segments: &[SegmentHoles],
        registration: &PartitionRegistration,
        store: Source,
    ) -> Result<bool, RepairError> {
        let accepted = std::mem::take(&mut self.accepted);
        if Box::pin(self.fill(segments, registration)).await? {
            return Ok(true);
        }
        self.accepted = accepted;
        // Otherwise this log may have purged a tombstone that the store never got.
        let compacted_end = compacted_end(&self.own);
        let has_all_tombstones = store.end() >= compacted_end;
        self.sources.insert(0, store);
        // A copy of the hole's size is as compacted as this log. Each retry would download the same.
        let may_patch = has_all_tombstones || !self.partition.log().is_unrepairable();
        for (at, segment) in segments.iter().enumerate().filter(|it| is_damaged(it.1)) {
            if may_patch && self.explain(segment, self.patch(segment).await).await? {
                return Ok(true);
            }
            let is_later = |it: &&SegmentHoles| it.offsets.start < compacted_end;
            let later = segments[at + 1..].iter().take_while(is_later);
            let needed: Vec<_> = std::iter::once(segment).chain(later).collect();
            if has_all_tombstones && needed.iter().all(|it| self.is_complete(it)) {
                let offsets = segment.offsets.start..needed[needed.len() - 1].offsets.end;
                self.sources[0].log.purged_end = self.last_gap_end(offsets).await?;
                let replaced = self.replace(segments, at, false).await;
                return self.explain(segment, replaced).await;
            }
        }
        if has_all_tombstones {
            return Ok(false);
        }
        self.sources.remove(0);
        Box::pin(self.fill(segments, registration)).await
    }

    /// How far the first source lacks records within these offsets, which may have been tombstones.
    async fn last_gap_end(&self, offsets: Range<Offset>) -> Result<Offset, RepairError> {
        let source = &self.sources[0];
        let (mut next, end) = (
            offsets.start.max(source.start()),
            offsets.end.min(source.end()),
        );
        let mut gap_end = Offset::FIRST;
        while next < end {
            let piece = self.copy(source, next..end).await?;
            (gap_end, next) = (piece.last_gap_end(next).unwrap_or(gap_end), piece.end);
        }
        Ok(gap_end)
    }

    /// Whether all that a segment lacks has a source, or may be given up.
    fn is_complete(&self, segment: &SegmentHoles) -> bool {
        segment.holes.iter().all(|it| self.lacking(it).is_none())
    }

    /// Puts a source first that has all that a segment lacks.
    fn prefer_source_of(&mut self, segment: &SegmentHoles) {
        let has_all = |source: &Source| {
            let source = std::slice::from_ref(source);
            (segment.holes.iter()).all(|it| first_lacking(source, it.offsets.clone()).is_none())
        };
        if let Some(at) = self.sources.iter().position(has_all) {
            self.sources.swap(0, at);
        }
    }

    /// The first offsets of a hole that are needed, and that no source has.
    fn lacking(&self, hole: &Hole) -> Option<Range<Offset>> {
        let mut rest = hole.offsets.start.max(self.local_start)..hole.offsets.end;
        loop {
            let lacking = first_lacking(&self.sources, rest.clone())?;
            let mut accepted = self.accepted.iter();
            if !accepted.any(|it| it.start <= lacking.start && lacking.end <= it.end) {
                return Some(lacking);
            }
            rest.start = lacking.end;
        }
    }

    /// Puts an eligible replica first, if it has all of a segment, and a batch across an end of one of
    /// its holes. The batch beside that hole was then never committed, and has come back with an older
    /// copy of the file. Returns whether that is so.
    async fn prefer_other_history(
        &mut self,
        segment: &SegmentHoles,
        registration: &PartitionRegistration,
    ) -> Result<bool, RepairError> {
        let offsets = segment.offsets.start.max(self.local_start)..segment.offsets.end;
        let has_all = |source: &Source| {
            source
                .node()
                .is_some_and(|it| registration.is_eligible(it.0))
                && source.intact_until(offsets.start) >= Some(offsets.end)
        };
        let is_leader = registration.leader == Some(self.repairs.manager.node);
        let Some(at) = self.sources.iter().position(has_all).filter(|_| !is_leader) else {
            return Ok(false);
        };
        let ends = (segment.holes.iter()).flat_map(|it| [it.offsets.start, it.offsets.end]);
        for end in ends.filter(|it| offsets.start < *it && *it < offsets.end) {
            let piece = self.copy(&self.sources[at], end..offsets.end).await?;
            if piece.has_batch_across(end) {
                self.sources.swap(0, at);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Repairs in place the holes for which that is possible. Returns whether there were any.
    async fn patch(&self, segment: &SegmentHoles) -> Result<bool, RepairError> {
        let mut has_patched = false;
        for hole in segment.holes.iter().filter(|_| !segment.is_unlinked) {
            if hole.bytes.len() > MAX_PATCH_BYTES
                || first_lacking(&self.sources, hole.offsets.clone()).is_some()
            {
                continue;
            }
            let (mut pieces, mut bytes, mut next) = (Vec::new(), 0, hole.offsets.start);
            while next < hole.offsets.end && bytes <= hole.bytes.len() {
                let (source, end) = source_of(&self.sources, next).expect("none is lacking");
                let piece = self.copy(source, next..end.min(hole.offsets.end)).await?;
                (bytes, next) = (bytes + piece.batches.len(), piece.end);
                pieces.push(piece);
            }
            let (base, hole) = (segment.offsets.start, hole.clone());
            has_patched |= next == hole.offsets.end
                && on_disk(self.partition, move |it| {
                    Ok(it.log().patch(base, &hole, &pieces)?)
                })
                .await?;
        }
        Ok(has_patched)
    }

    /// Splits a recoverable prefix or suffix off a hole, so that `patch` can repair it in place. This is
    /// needed because a segment is not rewritten while some of its records have no intact copy. Returns
    /// whether a hole was split.
    async fn split_a_hole(&self, segments: &[SegmentHoles]) -> Result<bool, RepairError> {
        // The copies of a compacted log have other sizes.
        for segment in segments
            .iter()
            .filter(|it| !it.is_unlinked && !self.is_compacted)
        {
            for hole in &segment.holes {
                let log = self.partition.log();
                if let Some(at) = self.split_point(hole).await?
                    && log.split_hole(segment.offsets.start, hole, at)
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// The position and the offset after the hole's first piece, or else before all that follows its last
    /// lacking record.
    async fn split_point(&self, hole: &Hole) -> Result<Option<(u32, Offset)>, RepairError> {
        let Range { start, end } = hole.offsets;
        let mut after_lacking = start;
        while let Some(lacking) = first_lacking(&self.sources, after_lacking..end) {
            after_lacking = lacking.end;
        }
        if after_lacking == start && hole.bytes.len() <= MAX_PATCH_BYTES {
            return Ok(None);
        }
        if source_of(&self.sources, start).is_some() {
            let piece = self.measure(start..end).await?;
            return Ok(piece.map(|(bytes, next)| (hole.bytes.start.saturating_add(bytes), next)));
        }
        let (mut position, mut next) = (hole.bytes.end, after_lacking);
        while next < end {
            let Some((bytes, piece_end)) = self.measure(next..end).await? else {
                return Ok(None);
            };
            (position, next) = (position.saturating_sub(bytes), piece_end);
        }
        Ok(Some((position, after_lacking)))
    }

    /// The size and the end of the first batches of these offsets, which a source must have.
    async fn measure(&self, offsets: Range<Offset>) -> Result<Option<(u32, Offset)>, RepairError> {
        let (source, end) = source_of(&self.sources, offsets.start).expect("it is not lacking");
        let piece = self
            .copy(source, offsets.start..end.min(offsets.end))
            .await?;
        Ok(piece.measure(offsets.start, MAX_PATCH_BYTES))
    }

    /// Writes the segment at an index anew, and the others that have to go with it. Returns false if
    /// records are lacking for that. With `is_own_wrong`, it keeps none of its own batches.
    async fn replace(
        &self,
        segments: &[SegmentHoles],
        at: usize,
        is_own_wrong: bool,
    ) -> Result<bool, RepairError> {
        let is_complete = |at: usize| self.is_complete(&segments[at]);
        if !is_complete(at) {
            return Ok(false);
        }
        let source = self.sources.first();
        let whole = source
            .filter(|_| self.is_compacted)
            .map_or_else(Vec::new, |source| {
                segments_to_replace(&self.own, &source.log, segments, at)
            });
        if whole.is_empty() {
            let preferred = source.filter(|_| is_own_wrong);
            self.rewrite(&segments[at], preferred, is_own_wrong).await?;
        }
        for next in whole.into_iter().filter(|it| is_complete(*it)) {
            self.rewrite(&segments[next], source, is_own_wrong && next == at)
                .await?;
        }
        Ok(true)
    }

    /// Takes all that `preferred` has from there, and of the rest only the holes from other replicas.
    async fn rewrite(
        &self,
        segment: &SegmentHoles,
        preferred: Option<&Source>,
        is_own_wrong: bool,
    ) -> Result<(), RepairError> {
        let base = segment.offsets.start;
        let mut rewrite = on_disk(self.partition, move |it| {
            Ok(it.log().begin_rewrite(base)?)
        })
        .await?;
        if is_own_wrong {
            rewrite.distrust_own();
        }
        let mut used: Vec<&Source> = Vec::new();
        while !rewrite.remaining().is_empty() {
            let Range { start, end } = rewrite.remaining();
            let hole = segment.holes.iter().find(|it| it.offsets.contains(&start));
            let source = preferred
                .and_then(|it| Some((it, it.intact_until(start)?)))
                .or_else(|| {
                    let hole_end = hole?.offsets.end;
                    source_of(&self.sources, start).map(|(it, end)| (it, end.min(hole_end)))
                });
            rewrite = match (source, hole) {
                (Some((source, until)), _) => {
                    let piece = self.copy(source, start..until.min(end)).await?;
                    if !used.iter().any(|it| it.place == source.place) {
                        used.push(source);
                    }
                    self.write(rewrite, move |_, it| Ok(it.add_copy(&piece)?))
                        .await?
                }
                (None, Some(hole)) => {
                    let lacking = first_lacking(&self.sources, start..hole.offsets.end);
                    let mut until = lacking.map_or(hole.offsets.end, |it| it.end);
                    if start < self.local_start {
                        until = until.min(self.local_start);
                    }
                    self.write(rewrite, move |_, it| Ok(it.skip_to(until)?))
                        .await?
                }
                (None, None) => {
                    self.write(rewrite, |_, it| Ok(it.add_own(PIECE_BYTES)?))
                        .await?
                }
            };
        }
        self.check_unchanged(&used, preferred.is_some()).await?;
        let used: Vec<_> = used.iter().map(|it| it.log.clone()).collect();
        Ok(on_disk(self.partition, move |_| Ok(rewrite.finish(&used)?)).await?)
    }

    async fn write(
        &self,
        mut rewrite: SegmentRewrite,
        step: impl FnOnce(&Partition, &mut SegmentRewrite) -> Result<(), PartitionError>
        + Send
        + 'static,
    ) -> Result<SegmentRewrite, PartitionError> {
        on_disk(self.partition, move |it| {
            step(it, &mut rewrite).map(|()| rewrite)
        })
        .await
    }

    /// Fails if a source has dropped or purged records since its summary, on which the choice of the
    /// segments rests. If whole segments were copied, any compaction counts.
    async fn check_unchanged(
        &self,
        sources: &[&Source],
        is_whole: bool,
    ) -> Result<(), RepairError> {
        let id = self.partition.id();
        let replicas = || sources.iter().filter_map(|it| Some((it.node()?, &it.log)));
        let wanted = replicas().map(|((node, _), _)| (node, vec![id])).collect();
        let summaries = self.repairs.describe(wanted).await;
        for ((node, broker_epoch), before) in replicas() {
            let is_unchanged = summaries.get(&(id, node)).is_some_and(|now| {
                now.broker_epoch == broker_epoch
                    && now.log.purged_end == before.purged_end
                    && (!is_whole || now.log.compactions == before.compactions)
            });
            if !is_unchanged {
                let why = format!("the log of node {node} has changed meanwhile");
                return Err(RepairError::Source(why));
            }
        }
        Ok(())
    }
}
