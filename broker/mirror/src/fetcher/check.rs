//! Begins the check of a partition, and acts on its result.

use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::record::batch::NO_TIMESTAMP;
use chronik_client::BrokerConnection;
use chronik_core::log::Log;
use chronik_core::metadata::mirror::{LogReset, PartitionFailure};
use tokio::time::Instant;

use super::comparison::{Comparison, ComparisonResult};
use super::probes::{Probes, SourcePartition};
use super::proposals::Proposal;
use super::slot::{Cursor, Phase, Slot, UnconfirmedError};
use super::{RetryReason, Shared};

/// How many responses without records make a partition look for a gap at the source's end.
pub(super) const EMPTY_RESPONSES: u32 = 4;
/// How many checks have to agree. A broker may be wrong for a moment, while it rolls a segment.
const CONFIRMATIONS: u32 = 2;
/// A source without ids whose epoch stays below the log's for so many checks has a new topic.
const STALE_CHECKS: u32 = 20;

/// What a check is about.
#[derive(Debug, Clone, Copy)]
pub(super) struct CheckTarget {
    pub(super) attempt: u64,
    epoch: LeaderEpoch,
    end: Offset,
}

pub(super) struct Check {
    pub(super) about: CheckTarget,
    comparison: Comparison,
    log: Arc<Log>,
    partition: SourcePartition,
}

impl Check {
    /// Moves a waiting partition to its next phase. That is a check, unless its epoch is too low.
    pub(super) fn begin(slot: &mut Slot, attempt: u64) -> Result<Option<Self>, RetryReason> {
        let position = slot.partition.mirror_position()?;
        let source_epoch = slot.source_epoch();
        if let Some(epoch) = source_epoch.filter(|it| *it > position.leader_epoch) {
            slot.phase = Phase::Proposing(Proposal::raise_above(epoch)?);
            return Ok(None);
        }
        if !position.has_minimum_isr {
            return Err(RetryReason::new(
                "the partition has fewer in-sync replicas here than min.insync.replicas",
            ));
        }
        let log = Arc::clone(slot.partition.log());
        // Only durable batches can be read.
        if log.offsets().flushed_end < position.log_end {
            return Err(RetryReason::new("the local log waits for its disk"));
        }
        slot.phase = Phase::Checking(attempt);
        Ok(Some(Self {
            about: CheckTarget {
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

    pub(super) async fn run(
        self,
        connection: Arc<BrokerConnection>,
    ) -> Result<ComparisonResult, RetryReason> {
        let probes = Probes {
            log: self.log,
            partition: self.partition,
            connection,
        };
        let result = self.comparison.run(&probes).await?;
        // What is fetched later has a proof of its own.
        if !matches!(
            result,
            ComparisonResult::Continues(_) | ComparisonResult::StaleLeader
        ) {
            probes.confirm_topic(self.about.end).await?;
        }
        Ok(result)
    }
}

impl CheckTarget {
    /// The partition's next phase.
    pub(super) fn conclude(
        self,
        result: ComparisonResult,
        slot: &mut Slot,
        shared: &Shared,
        now: Instant,
    ) -> Result<Phase, RetryReason> {
        let Self { epoch, end, .. } = self;
        let continues = matches!(
            result,
            ComparisonResult::Continues(_)
                | ComparisonResult::ContinuesWithin(_)
                | ComparisonResult::ContinuesAt(_)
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
        let proposal = match result {
            ComparisonResult::Continues(anchor) => {
                slot.empty_responses = 0;
                return Ok(Phase::Fetching(Cursor { anchor, ..cursor }));
            }
            ComparisonResult::ContinuesWithin(next) => {
                return Ok(Phase::Fetching(Cursor { next, ..cursor }));
            }
            ComparisonResult::ContinuesAt(next) => {
                let why = "the source returns no records, although it reports more";
                slot.confirm(UnconfirmedError::GapTo(next), CONFIRMATIONS, why)?;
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
            ComparisonResult::StartsAt { start, missed } => {
                Proposal::reset(epoch, LogReset::RestartAt(start), missed)
            }
            ComparisonResult::Diverged(offset) => {
                let failure = PartitionFailure::Diverged(offset);
                let why = "the log seems to have diverged from the source";
                slot.confirm(UnconfirmedError::Failure(failure), CONFIRMATIONS, why)?;
                Proposal::fail(epoch, failure)
            }
            ComparisonResult::Recreated => {
                let why = "the source seems to have another topic under this name";
                slot.confirm(UnconfirmedError::Recreated, CONFIRMATIONS, why)?;
                Proposal::FailAsRecreated
            }
            ComparisonResult::StaleLeader => {
                let why = "the source's leader has an older epoch than records that were copied from the source; it is probably cut off from its cluster";
                if slot.source_id.is_some() {
                    return Err(RetryReason::new(why));
                }
                slot.confirm(UnconfirmedError::StaleLeader, STALE_CHECKS, why)?;
                Proposal::FailAsRecreated
            }
        };
        Ok(Phase::Proposing(proposal))
    }
}
