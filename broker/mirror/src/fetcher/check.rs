//! Begins the check of a partition, and acts on its verdict.

use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::record::batch::NO_TIMESTAMP;
use chronik_client::BrokerConnection;
use chronik_core::log::Log;
use chronik_core::metadata::mirror::{LogReset, PartitionFailure};
use tokio::time::Instant;

use super::comparison::{Comparison, Verdict};
use super::probes::{Probes, SourcePartition};
use super::proposals::Proposal;
use super::slot::{Cursor, Phase, Slot, Suspicion};
use super::{Setback, Shared};

/// How many responses without records make a partition look for a gap at the source's end.
pub(super) const EMPTY_RESPONSES: u32 = 4;
/// How many checks have to agree. A broker may be wrong for a moment, while it rolls a segment.
const CONFIRMATIONS: u32 = 2;
/// A source without ids whose epoch stays below the log's for so many checks has a new topic.
const STALE_CHECKS: u32 = 20;

/// What a check is about.
#[derive(Debug, Clone, Copy)]
pub(super) struct Checked {
    pub(super) attempt: u64,
    epoch: LeaderEpoch,
    end: Offset,
}

pub(super) struct Check {
    pub(super) about: Checked,
    comparison: Comparison,
    log: Arc<Log>,
    partition: SourcePartition,
}

impl Check {
    /// Moves a waiting partition to its next phase. That is a check, unless its epoch is too low.
    pub(super) fn begin(slot: &mut Slot, attempt: u64) -> Result<Option<Self>, Setback> {
        let position = slot.partition.mirror_position()?;
        let source_epoch = slot.source_epoch();
        if let Some(epoch) = source_epoch.filter(|it| *it > position.leader_epoch) {
            slot.phase = Phase::Proposing(Proposal::raise_above(epoch)?);
            return Ok(None);
        }
        if !position.has_minimum_isr {
            return Err(Setback::new(
                "the partition has fewer in-sync replicas here than min.insync.replicas",
            ));
        }
        let log = Arc::clone(slot.partition.log());
        // Only durable batches can be read.
        if log.offsets().flushed_end < position.log_end {
            return Err(Setback::new("the local log waits for its disk"));
        }
        slot.phase = Phase::Checking(attempt);
        Ok(Some(Self {
            about: Checked {
                attempt,
                epoch: position.leader_epoch,
                end: position.log_end,
            },
            comparison: Comparison {
                start: position.log_start,
                end: position.log_end,
                epochs: log.epochs_below(position.log_end),
                takeover: slot.takeover,
                source_epoch,
                has_source_id: slot.source_id.is_some(),
                is_starved: slot.empty_responses >= EMPTY_RESPONSES,
            },
            log,
            partition: slot.source_partition(),
        }))
    }

    pub(super) async fn run(self, connection: Arc<BrokerConnection>) -> Result<Verdict, Setback> {
        let probes = Probes {
            log: self.log,
            partition: self.partition,
            connection,
        };
        let verdict = self.comparison.run(&probes).await?;
        // What is fetched later has a proof of its own.
        if !matches!(verdict, Verdict::Continues(_) | Verdict::StaleLeader) {
            probes.confirm_topic(self.about.end).await?;
        }
        Ok(verdict)
    }
}

impl Checked {
    /// The partition's next phase.
    pub(super) fn conclude(
        self,
        verdict: Verdict,
        slot: &mut Slot,
        shared: &Shared,
        now: Instant,
    ) -> Result<Phase, Setback> {
        let Self { epoch, end, .. } = self;
        let continues = matches!(
            verdict,
            Verdict::Continues(_) | Verdict::ContinuesWithin(_) | Verdict::ContinuesAt(_)
        );
        slot.partition.set_matches_source(epoch, continues)?;
        let cursor = Cursor {
            attempt: self.attempt,
            epoch,
            end,
            next: end,
            anchor: None,
            last_epoch: None,
            source_start: Offset::FIRST,
        };
        let proposal = match verdict {
            Verdict::Continues(anchor) => {
                slot.empty_responses = 0;
                return Ok(Phase::Fetching(Cursor { anchor, ..cursor }));
            }
            Verdict::ContinuesWithin(next) => {
                return Ok(Phase::Fetching(Cursor { next, ..cursor }));
            }
            Verdict::ContinuesAt(next) => {
                let why = "the source returns no records, although it reports more";
                slot.suspect(Suspicion::GapTo(next), CONFIRMATIONS, why)?;
                if !slot.may_miss_tombstones(end, NO_TIMESTAMP, shared, now) {
                    slot.partition.fill_mirrored(epoch, end, next)?;
                    slot.recover();
                    let end = next;
                    return Ok(Phase::Fetching(Cursor {
                        end,
                        next,
                        ..cursor
                    }));
                }
                Proposal::fail(epoch, PartitionFailure::MissedTombstones(end))
            }
            Verdict::StartsAt { start, missed } => {
                Proposal::reset(epoch, LogReset::RestartAt(start), missed)
            }
            Verdict::Diverged(offset) => {
                let failure = PartitionFailure::Diverged(offset);
                let why = "the log seems to have diverged from the source";
                slot.suspect(Suspicion::Failure(failure), CONFIRMATIONS, why)?;
                Proposal::fail(epoch, failure)
            }
            Verdict::Recreated => {
                let why = "the source seems to have another topic under this name";
                slot.suspect(Suspicion::Recreated, CONFIRMATIONS, why)?;
                Proposal::FailAsRecreated
            }
            Verdict::StaleLeader => {
                let why = "the source's leader has an older epoch than records that were copied from the source; it is probably cut off from its cluster";
                if slot.source_id.is_some() {
                    return Err(Setback::new(why));
                }
                slot.suspect(Suspicion::StaleLeader, STALE_CHECKS, why)?;
                Proposal::FailAsRecreated
            }
        };
        Ok(Phase::Proposing(proposal))
    }
}
