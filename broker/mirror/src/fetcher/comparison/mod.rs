//! Decides whether the source's log continues the local one (mirroring rules 6, 7 and 9).
//!
//! Usually the source has the last local batch, and one request shows it. Otherwise the leader
//! epochs give an upper bound of what the logs share, and the batches below it are searched.

#[cfg(test)]
mod tests;

use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::record::batch::BatchHeader;
use chronik_core::log::LeaderEpochCache;

use super::RetryReason;
use super::batches::{BatchMatch, compare};

/// How many empty batches are skipped in search of one with records.
const MAX_EMPTY_BATCHES: usize = 64;

/// The source's answer to a fetch of one batch.
#[derive(Debug, Clone, Copy)]
pub(super) enum SourceRead {
    Batch(BatchHeader),
    /// It has an old format, or is damaged.
    Unreadable,
    Nothing {
        high_watermark: Offset,
    },
    OutOfRange,
}

/// The two logs of a partition. The source answers only in one leader epoch.
pub(super) trait Logs {
    /// `None` if the batch is no longer on this disk.
    async fn local_batch(&self, offset: Offset) -> Result<Option<BatchHeader>, RetryReason>;
    async fn source_batch(&self, offset: Offset) -> Result<SourceRead, RetryReason>;
    /// The source's largest epoch up to this one, and its end (KIP-279).
    async fn source_epoch_end(
        &self,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, RetryReason>;
    async fn source_start(&self) -> Result<Offset, RetryReason>;
    /// The first offset that the source reads from its own disk.
    async fn source_local_start(&self) -> Result<Offset, RetryReason>;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ComparisonResult {
    /// The source continues the log. If it has the last batch with records, this is that batch.
    Continues(Option<BatchHeader>),
    /// It continues the log at this offset, and compaction has removed all batches before.
    ContinuesAt(Offset),
    /// Its next batch continues the log, but its log start is this offset within that batch.
    ContinuesWithin(Offset),
    /// It has deleted the log's end, or the log is empty and begins elsewhere.
    StartsAt { start: Offset, missed: u64 },
    /// The log has records from this offset on that the source has not.
    Diverged(Offset),
    /// The source has no topic ids, and nothing in common with the log.
    Recreated,
    /// The broker leads in an older epoch than the log's last one.
    StaleLeader,
}

/// What is known before the source is asked.
#[derive(Debug, Clone)]
pub(super) struct Comparison {
    pub(super) start: Offset,
    pub(super) end: Offset,
    pub(super) epochs: LeaderEpochCache,
    /// The epoch of this cluster's last promotion or failover.
    pub(super) takeover: Option<LeaderEpoch>,
    pub(super) source_epoch: Option<LeaderEpoch>,
    pub(super) has_source_id: bool,
    /// Whether fetches return nothing although the source reports more.
    pub(super) is_starved: bool,
}

impl Comparison {
    pub(super) async fn run(&self, logs: &impl Logs) -> Result<ComparisonResult, RetryReason> {
        let last_epoch = self.epoch_before(self.end);
        if self.source_epoch.is_some() && self.source_epoch < last_epoch && self.is_copy() {
            return Ok(ComparisonResult::StaleLeader);
        }
        let (last, records_end) = self.last_with_records(logs, self.end).await?;
        let matched = self.match_batch(logs, last.as_ref()).await?;
        let anchor = last.filter(|_| matched == Some(BatchMatch::Same));
        if anchor.is_none() {
            let mut shared = self.shared_by_epochs(logs, records_end).await?;
            let (mut last, mut matched) = (last, matched);
            if shared < records_end {
                last = self.last_with_records(logs, shared).await?.0;
                matched = self.match_batch(logs, last.as_ref()).await?;
            }
            if let (Some(last), BatchMatch::Different) = (last, committed(matched)?) {
                shared = self.first_different(logs, last.base()).await?;
            }
            if shared < records_end {
                return Ok(self.diverged(shared));
            }
        }
        if (anchor.is_none() || records_end < self.end)
            && let Some(result) = self.compare_ranges(logs, records_end).await?
        {
            return Ok(result);
        }
        if self.is_starved
            && let Some(next) = self.end_of_gap(logs).await?
        {
            return Ok(ComparisonResult::ContinuesAt(next));
        }
        Ok(ComparisonResult::Continues(anchor))
    }

    /// False if this cluster has written to the log after a takeover that the source knows nothing of.
    fn is_copy(&self) -> bool {
        self.takeover.is_none()
            || self.takeover <= self.source_epoch
            || self.epoch_before(self.end) < self.takeover
    }

    fn epoch_before(&self, end: Offset) -> Option<LeaderEpoch> {
        let last = (end > self.start).then(|| before(end))?;
        self.epochs.epoch_at(last)
    }

    fn diverged(&self, at: Offset) -> ComparisonResult {
        if at <= self.start && !self.has_source_id {
            return ComparisonResult::Recreated;
        }
        ComparisonResult::Diverged(at.max(self.start))
    }

    /// The last batch with records below `end`, and where the empty batches after it begin. Those
    /// can't be compared: they may fill a gap, and then their epoch is not the source's.
    async fn last_with_records(
        &self,
        logs: &impl Logs,
        mut end: Offset,
    ) -> Result<(Option<BatchHeader>, Offset), RetryReason> {
        for _ in 0..MAX_EMPTY_BATCHES {
            if end <= self.start {
                break;
            }
            match logs.local_batch(before(end)).await? {
                // Compaction has left a gap here, and this is the batch after it.
                Some(batch) if batch.base() >= end => break,
                Some(batch) if batch.count == 0 => end = batch.base().max(self.start),
                batch => return Ok((batch, end)),
            }
        }
        Ok((None, end))
    }

    /// `None` if the batch is above the source's high watermark, as after an election there.
    async fn match_batch(
        &self,
        logs: &impl Logs,
        ours: Option<&BatchHeader>,
    ) -> Result<Option<BatchMatch>, RetryReason> {
        let Some(ours) = ours.filter(|it| it.count > 0) else {
            return Ok(Some(BatchMatch::Unknown));
        };
        let offset = before(ours.end());
        Ok(Some(match logs.source_batch(offset).await? {
            SourceRead::Batch(theirs) => {
                let is_lower = theirs.epoch().is_some_and(|it| it < ours.stored_epoch());
                let is_foreign = is_lower && self.lacks_epoch(logs, ours.stored_epoch()).await?;
                compare(ours, &theirs, self.is_copy() && !is_foreign)
            }
            SourceRead::Nothing { high_watermark } if high_watermark <= offset => return Ok(None),
            SourceRead::Nothing { .. } | SourceRead::Unreadable => BatchMatch::Unknown,
            SourceRead::OutOfRange if logs.source_start().await? > offset => BatchMatch::Unknown,
            SourceRead::OutOfRange => BatchMatch::Different,
        }))
    }

    /// Whether the source has another batch where a local epoch begins. The append has not raised that
    /// one. So a lower epoch further on is not one that fell: the same batch was sent to two leaders,
    /// and an unclean election has kept the earlier one's log.
    async fn lacks_epoch(&self, logs: &impl Logs, epoch: LeaderEpoch) -> Result<bool, RetryReason> {
        let begin = self.start_of_epochs(|it| it >= epoch);
        // It may have begun below the log start.
        if begin <= self.start && self.start > Offset::FIRST {
            return Ok(false);
        }
        let Some(first) = logs.local_batch(begin).await?.filter(|it| it.count > 0) else {
            return Ok(false);
        };
        let SourceRead::Batch(theirs) = logs.source_batch(before(first.end())).await? else {
            return Ok(false);
        };
        Ok(compare(&first, &theirs, false) == BatchMatch::Different)
    }

    /// The offset up to which both logs have the same epochs, at most `end`.
    async fn shared_by_epochs(
        &self,
        logs: &impl Logs,
        mut end: Offset,
    ) -> Result<Offset, RetryReason> {
        // Each round but the last leaves an epoch behind.
        while let Some(epoch) = self.epoch_before(end) {
            end = match logs.source_epoch_end(epoch).await? {
                Some((theirs, their_end)) if theirs < epoch => {
                    let our_end = self.start_of_epochs(|it| it > theirs);
                    // A replica that was built from a compacted log lacks epochs without records.
                    if their_end >= end && is_compacted_away(logs, our_end, end).await? {
                        break;
                    }
                    our_end.min(their_end)
                }
                Some((_, their_end)) if their_end >= end => break,
                Some((_, their_end)) if self.epoch_before(their_end) == Some(epoch) => {
                    return Ok(their_end);
                }
                Some((_, their_end)) => their_end,
                None if self.source_epoch.is_some_and(|it| it < epoch) => {
                    self.start_of_epochs(|it| it >= epoch)
                }
                // The source keeps no history of its epochs.
                None => break,
            };
        }
        Ok(end.max(self.start))
    }

    fn start_of_epochs(&self, is_wanted: impl Fn(LeaderEpoch) -> bool) -> Offset {
        let first = self.epochs.entries().iter().find(|it| is_wanted(it.epoch));
        first.map_or(self.end, |it| it.start)
    }

    /// Where the batches that differ begin, given that the one at `high` does.
    async fn first_different(
        &self,
        logs: &impl Logs,
        mut high: Offset,
    ) -> Result<Offset, RetryReason> {
        let mut low = self.start;
        while low < high {
            let middle = low.plus(high.since(low) / 2);
            let ours = logs.local_batch(middle).await?;
            match (
                ours,
                committed(self.match_batch(logs, ours.as_ref()).await?)?,
            ) {
                (Some(ours), BatchMatch::Different) => high = ours.base().min(middle),
                _ => {
                    low = ours
                        .map_or(middle, |it| before(it.end()).max(middle))
                        .next();
                }
            }
        }
        Ok(high)
    }

    /// Whether the log's end is outside of the source's log.
    async fn compare_ranges(
        &self,
        logs: &impl Logs,
        records_end: Offset,
    ) -> Result<Option<ComparisonResult>, RetryReason> {
        let (start, is_empty) = (logs.source_start().await?, self.start == self.end);
        if start > self.end {
            // Without ids this may as well be a new topic, so the user decides about the records.
            if !is_empty && !self.has_source_id {
                return Ok(Some(ComparisonResult::Diverged(self.start)));
            }
            // The log takes only whole batches.
            let base = match logs.source_batch(start).await? {
                SourceRead::Batch(first) => Offset::new(first.base_offset.clamp(0, start.get())),
                _ => start,
            };
            if base <= self.end {
                return Ok(Some(ComparisonResult::ContinuesWithin(start)));
            }
            let is_new = self.end == Offset::FIRST;
            let missed = if is_new { 0 } else { base.since(self.end) };
            return Ok(Some(ComparisonResult::StartsAt {
                start: base,
                missed,
            }));
        }
        let Some(epoch) = self.source_epoch.filter(|_| start < self.end) else {
            return Ok(None);
        };
        let end = logs.source_epoch_end(epoch).await?.map(|(_, end)| end);
        Ok(end.filter(|end| *end < self.end).map(|end| {
            if is_empty {
                ComparisonResult::StartsAt { start, missed: 0 }
            } else {
                self.diverged(end.min(records_end))
            }
        }))
    }

    /// The source's high watermark, if it has no batch from the log's end up to there. A broker also
    /// returns nothing when its object store is slow, which must not be taken for a gap.
    async fn end_of_gap(&self, logs: &impl Logs) -> Result<Option<Offset>, RetryReason> {
        let SourceRead::Nothing { high_watermark } = logs.source_batch(self.end).await? else {
            return Ok(None);
        };
        let is_gap = high_watermark > self.end
            && logs.source_local_start().await? <= self.end
            && matches!(
                logs.source_batch(before(high_watermark)).await?,
                SourceRead::Nothing { .. }
            );
        Ok(is_gap.then_some(high_watermark))
    }
}

/// Whether the source has no record in a range.
async fn is_compacted_away(
    logs: &impl Logs,
    from: Offset,
    to: Offset,
) -> Result<bool, RetryReason> {
    let SourceRead::Batch(next) = logs.source_batch(from).await? else {
        return Ok(false);
    };
    Ok(next.base_offset >= to.get() || next.count == 0 && next.last_offset() >= before(to).get())
}

fn committed(matched: Option<BatchMatch>) -> Result<BatchMatch, RetryReason> {
    matched.ok_or_else(|| {
        RetryReason::new(
            "the source's leader has not committed all records yet that were copied before",
        )
    })
}

fn before(end: Offset) -> Offset {
    Offset::new((end.get() - 1).max(0))
}
