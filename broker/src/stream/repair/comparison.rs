//! Decides whether another replica should lead instead of the elected one. The table of rule compare-first
//! lists the reasons. There is no I/O here.

use chronik_base::ids::{LeaderEpoch, NodeId, Offset};

use super::ReplicaSummary;
use crate::log::LogSummary;
use crate::metadata::PartitionRegistration;

/// Why the records of another log count, which the elected replica lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    /// It has all records of the elected replica, and more.
    Continues,
    /// It knows that some of them are committed.
    HasCommitted,
    /// It is eligible and not shorter, and the elected replica may lack its end.
    NotShorter,
    /// It ends with a newer epoch, and is eligible, or the elected replica may lack its end.
    NewerEpoch,
}

/// The epoch of a log's last record, and its end.
type Position = (Option<LeaderEpoch>, Offset);

fn position(log: &LogSummary, end: Offset) -> Position {
    (log.epochs.below(end).newest().map(|it| it.epoch), end)
}

/// The end of a log without the holes there. Records that it cannot read are no reason to lead.
fn readable_end(log: &LogSummary) -> Offset {
    let skip = |end, hole: &std::ops::Range<Offset>| if hole.end == end { hole.start } else { end };
    log.holes.iter().rev().fold(log.offsets.end, skip)
}

/// The best replica that should lead instead of the one with the log `own`.
pub(super) fn longer_replica<'a>(
    own: &LogSummary,
    may_lack_end: bool,
    registration: &PartitionRegistration,
    others: &[(NodeId, &'a ReplicaSummary)],
) -> Option<(NodeId, &'a ReplicaSummary, Reason)> {
    #[cfg(any(test, feature = "testing"))]
    if crate::planted_bugs::is_planted(crate::planted_bugs::PlantedBug::DamagedLeaderTruncates) {
        return None;
    }
    let candidates = others.iter().filter_map(|&(node, summary)| {
        let reason = compare(own, may_lack_end, registration, node, &summary.log)?;
        Some((node, summary, reason))
    });
    candidates.max_by_key(|(node, ReplicaSummary { log, .. }, _)| {
        let position = position(log, readable_end(log));
        (position, registration.is_eligible(*node))
    })
}

/// Why `node`, whose log is `other`, should lead instead of the replica with the log `own`.
fn compare(
    own: &LogSummary,
    may_lack_end: bool,
    registration: &PartitionRegistration,
    node: NodeId,
    other: &LogSummary,
) -> Option<Reason> {
    let (own_end, end) = (own.offsets.end, readable_end(other));
    let by_epochs = own.epochs.common_end(own_end, other.epochs.entries(), end);
    // Only committed records are deleted.
    let deleted = own.log_start.max(other.log_start).min(own_end).min(end);
    let common_end = by_epochs.max(deleted);
    if end <= common_end || own.high_watermark > common_end {
        return None;
    }

    // Older epochs are those of a mirror's source, or were given up.
    let takeover = registration.mirror.as_ref().and_then(|it| it.takeover);
    let first_trusted = registration.unclean_epoch.max(takeover.map(|it| it.epoch));
    let first_epoch = other.epochs.epoch_at(common_end.max(other.log_start));
    let is_eligible = registration.is_eligible(node);
    if !is_eligible && (registration.is_mirror() || first_epoch < first_trusted) {
        return None;
    }

    // Without a sign of a loss, its further records were probably never acknowledged. They are not
    // worth a leader that may lack others, can't send them, or has deleted records.
    let has_committed = other.high_watermark > common_end;
    let is_worse = registration.may_lack_end(node)
        || registration.is_unrepairable(node)
        || (!is_eligible && (by_epochs < common_end || other.log_start < own.log_start));
    if is_worse && !may_lack_end && !has_committed {
        return None;
    }

    // Of two eligible logs that differ, one may be an old copy. That is mostly the one with the older
    // last epoch, but a later leader may also have committed the older records.
    if common_end == own_end {
        Some(Reason::Continues)
    } else if has_committed {
        Some(Reason::HasCommitted)
    } else if is_eligible && may_lack_end && end >= own_end {
        Some(Reason::NotShorter)
    } else if (is_eligible || may_lack_end) && position(other, end) > position(own, own_end) {
        Some(Reason::NewerEpoch)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::BrokerEpoch;

    use super::Reason::{Continues, HasCommitted, NewerEpoch, NotShorter};
    use super::*;
    use crate::log::LeaderEpochCache;
    use crate::metadata::{Damage, DamagedReplica};
    use crate::stream::testing::registration;

    /// A log without holes, whose records are of these epochs from these offsets on.
    fn summary(epochs: &[(i32, i64)], offsets: std::ops::Range<i64>) -> ReplicaSummary {
        let mut history = LeaderEpochCache::default();
        for (epoch, start) in epochs {
            history.assign(LeaderEpoch::new(*epoch), Offset::new(*start));
        }
        let log = LogSummary {
            epochs: history,
            log_start: Offset::new(offsets.start),
            offsets: Offset::new(offsets.start)..Offset::new(offsets.end),
            high_watermark: Offset::new(offsets.start),
            cleaned_end: Offset::FIRST,
            purged_end: Offset::FIRST,
            compactions: 0,
            holes: Vec::new(),
        };
        ReplicaSummary {
            broker_epoch: BrokerEpoch::new(1),
            leader_epoch: LeaderEpoch::new(7),
            log,
        }
    }

    #[test]
    fn rule_23_records_that_a_later_epoch_has_replaced_do_not_come_back_with_an_old_copy() {
        let (newer, older) = (summary(&[(0, 0), (1, 6)], 0..10), summary(&[(0, 0)], 0..10));
        let registration = registration(7, &[0, 1], &[0, 1]);
        let hands_over = |own: &ReplicaSummary, other| {
            longer_replica(&own.log, false, &registration, &[(NodeId::new(1), other)]).is_some()
        };
        assert!(!hands_over(&newer, &older));
        assert!(hands_over(&older, &newer));
    }

    #[test]
    fn rule_23_a_mere_crash_does_not_bring_deleted_records_back() {
        let (own, stale) = (summary(&[], 100..100), summary(&[(1, 0)], 0..150));
        let registration = registration(7, &[0, 1], &[0]);
        let others = [(NodeId::new(1), &stale)];
        assert_eq!(
            longer_replica(&own.log, false, &registration, &others),
            None
        );
    }

    #[test]
    fn rule_23_a_replica_that_may_lack_its_end_does_not_replace_one_that_has_merely_crashed() {
        let (own, longer) = (summary(&[(1, 0)], 0..100), summary(&[(1, 0)], 0..101));
        let mut registration = registration(7, &[0, 1, 2], &[0, 2]);
        let others = [(NodeId::new(1), &longer)];
        assert!(longer_replica(&own.log, false, &registration, &others).is_some());
        registration.damaged.push(DamagedReplica {
            node: NodeId::new(1),
            damage: Damage {
                may_lack_end: true,
                ..Damage::default()
            },
            is_loss_accepted: false,
        });
        assert_eq!(
            longer_replica(&own.log, false, &registration, &others),
            None
        );
        assert!(longer_replica(&own.log, true, &registration, &others).is_some());
    }

    #[test]
    fn rule_23_each_row_of_the_table_has_its_reason() {
        let own = summary(&[(1, 0), (3, 5)], 0..10).log;
        let longer = summary(&[(1, 0), (3, 5)], 0..11).log;
        let shorter = summary(&[(1, 0), (3, 5)], 0..9).log;
        let older = summary(&[(1, 0)], 0..10).log;
        let newer = summary(&[(1, 0), (4, 5)], 0..6).log;
        let mut committed = summary(&[(1, 0)], 0..6).log;
        committed.high_watermark = Offset::new(6);
        // Whether the other replica is eligible, and whether the elected one may lack its end.
        let columns = [(false, false), (true, false), (false, true), (true, true)];
        for (other, expected) in [
            (longer, [Some(Continues); 4]),
            (shorter, [None; 4]),
            (committed, [Some(HasCommitted); 4]),
            (older, [None, None, None, Some(NotShorter)]),
            (
                newer,
                [None, Some(NewerEpoch), Some(NewerEpoch), Some(NewerEpoch)],
            ),
        ] {
            let reasons = columns.map(|(is_eligible, may_lack_end)| {
                let registration =
                    registration(7, &[0, 1], if is_eligible { &[0, 1] } else { &[0] });
                compare(&own, may_lack_end, &registration, NodeId::new(1), &other)
            });
            assert_eq!(reasons, expected, "{other:?}");
        }
    }
}
