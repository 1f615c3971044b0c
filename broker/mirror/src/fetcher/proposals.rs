//! The changes of the metadata that partitions need. Those of many go into one command.

use std::collections::BTreeMap;

use chronik_base::ids::{LeaderEpoch, TopicPartition};
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_core::metadata::mirror::{
    LogReset, MirrorChange, MirrorCommand, PartitionChange, PartitionChangeKind, PartitionFailure,
    TopicFailure, epoch_above,
};
use chronik_core::metadata::propose::{CommandError, propose};
use chronik_core::metadata::{Command, MetadataPlane, Outcome, Refused};
use chronik_core::stream::Partition;

use super::RetryReason;

/// Keeps a command far below the size of an entry of the metadata log.
pub(super) const MAX_PROPOSALS: usize = 2_000;

static INTERRUPTIONS: RateLimitedLog = RateLimitedLog::new("interrupted mirror partitions");

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Proposal {
    RaiseEpoch(LeaderEpoch),
    /// Valid only in this local epoch.
    Change(LeaderEpoch, PartitionChangeKind),
    FailAsRecreated,
}

impl Proposal {
    /// Raises the local epoch above one of the source (mirroring rule 5).
    pub(super) fn raise_above(source: LeaderEpoch) -> Result<Self, RetryReason> {
        let too_high = || RetryReason(format!("the source's leader epoch {source} is too high"));
        epoch_above(source)
            .map(Self::RaiseEpoch)
            .ok_or_else(too_high)
    }

    pub(super) fn fail(epoch: LeaderEpoch, failure: PartitionFailure) -> Self {
        Self::Change(epoch, PartitionChangeKind::Fail(failure))
    }

    pub(super) fn reset(epoch: LeaderEpoch, reset: LogReset, missed_offsets: u64) -> Self {
        let kind = PartitionChangeKind::Reset {
            reset,
            missed_offsets,
        };
        Self::Change(epoch, kind)
    }

    /// Logs what the user has to know of.
    pub(super) fn log(self, mirror: &str, partition: &Partition) {
        let what = match self {
            Self::Change(_, PartitionChangeKind::Fail(failure)) => failure.to_string(),
            Self::Change(_, PartitionChangeKind::Reset { missed_offsets, .. })
                if missed_offsets > 0 =>
            {
                format!("the source has deleted {missed_offsets} offsets before they were copied")
            }
            Self::FailAsRecreated => TopicFailure::Recreated.to_string(),
            Self::RaiseEpoch(_) | Self::Change(..) => return,
        };
        if let Some(line) = INTERRUPTIONS.line() {
            tracing::error!(
                mirror, topic = %partition.topic(), partition = %partition.index(),
                left_out = line.left_out(), "a mirror partition can't continue its log: {what}"
            );
        }
    }
}

pub(super) type Outcomes = Vec<(TopicPartition, Result<(), RetryReason>)>;

/// Proposes at most three commands, and returns the outcome for each partition.
pub(super) async fn propose_all(
    metadata: &dyn MetadataPlane,
    mirror: &str,
    proposals: Vec<(TopicPartition, Proposal)>,
) -> Outcomes {
    let mirror_id = metadata.image().mirror(mirror).map_or(0, |it| it.id);
    let mut outcomes = Vec::new();
    for (ids, command) in commands(mirror, mirror_id, proposals) {
        let outcome = propose(metadata, Command::Mirror(command)).await;
        outcomes.extend(ids.into_iter().enumerate().map(|(index, id)| {
            let outcome = match &outcome {
                Ok(Outcome::Partitions(each)) => each[index].map_err(refused),
                Ok(_) => Ok(()),
                Err(CommandError::Refused(why)) => Err(refused(*why)),
                Err(CommandError::NotCommitted(why)) => Err(unchanged(why)),
            };
            (id, outcome)
        }));
    }
    outcomes
}

/// The commands, each with the partitions that it is for.
fn commands(
    mirror: &str,
    mirror_id: u64,
    proposals: Vec<(TopicPartition, Proposal)>,
) -> Vec<(Vec<TopicPartition>, MirrorCommand)> {
    let (mut raises, mut changes, mut failures) = (Vec::new(), Vec::new(), BTreeMap::new());
    let mut ids: [Vec<TopicPartition>; 3] = Default::default();
    for (partition, proposal) in proposals {
        match proposal {
            Proposal::RaiseEpoch(epoch) => {
                ids[0].push(partition);
                raises.push((partition, epoch));
            }
            Proposal::Change(leader_epoch, kind) => {
                ids[1].push(partition);
                changes.push(PartitionChange {
                    partition,
                    leader_epoch,
                    kind,
                });
            }
            Proposal::FailAsRecreated => {
                ids[2].push(partition);
                failures.insert(partition.topic, TopicFailure::Recreated);
            }
        }
    }
    let commands = [
        MirrorCommand::RaiseLeaderEpochs(raises),
        MirrorCommand::ChangePartitions(changes),
        MirrorCommand::Change {
            name: mirror.to_owned(),
            id: mirror_id,
            change: MirrorChange::FailTopics(failures.into_iter().collect()),
        },
    ];
    let commands = ids.into_iter().zip(commands);
    commands.filter(|(ids, _)| !ids.is_empty()).collect()
}

fn refused(why: Refused) -> RetryReason {
    unchanged(&why)
}

fn unchanged(why: &dyn std::fmt::Display) -> RetryReason {
    RetryReason(format!("can't change the partition's metadata: {why}"))
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::{PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn mirror_rule_5_one_command_raises_all_epochs_and_none_overflows() {
        let id = |index| TopicPartition {
            topic: TopicId::from_bytes([1; 16]).unwrap(),
            partition: PartitionIndex::new(index),
        };
        let raise = |epoch| Proposal::raise_above(LeaderEpoch::new(epoch));
        let proposals = vec![(id(0), raise(3).unwrap()), (id(1), raise(7).unwrap())];
        let raised = vec![(id(0), LeaderEpoch::new(13)), (id(1), LeaderEpoch::new(17))];
        assert_eq!(
            commands("m", 1, proposals),
            [(vec![id(0), id(1)], MirrorCommand::RaiseLeaderEpochs(raised))]
        );
        assert!(raise(i32::MAX).is_err());
    }
}
