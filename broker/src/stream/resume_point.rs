//! Where replication to a follower resumes: the last offset up to which its log equals the
//! leader's.
//!
//! Both logs are compared by their leader-epoch histories (rule 3; KIP-101, KIP-279).

use std::cmp::Ordering;

use chronik_base::ids::{LeaderEpoch, Offset};

use super::replication::{FollowerState, ResumePoint};
use crate::log::LeaderEpochCache;

/// The leader's log. It includes the records that are not on disk yet, because followers may have
/// them, and have acknowledged them (rule 18).
#[derive(Debug)]
pub(super) struct LeaderLog {
    /// The leader-epoch history below `end`.
    pub(super) epochs: LeaderEpochCache,
    /// The leader's local start, or the base offset of the batch that contains it.
    pub(super) start: Offset,
    /// The remote end, if the topic is tiered and has records in the store.
    pub(super) remote_end: Option<Offset>,
    pub(super) high_watermark: Offset,
    pub(super) end: Offset,
    /// Whether the log was never compacted, so that its history shows every difference from its start on.
    pub(super) has_exact_epochs: bool,
}

impl LeaderLog {
    /// Where a follower begins that keeps none of its records (rule 19).
    pub(super) fn start_for(&self, follower: &FollowerState) -> Offset {
        let remote_end = self.remote_end.filter(|_| follower.starts_at_remote_end);
        // A new leader may not know yet that the uploaded records are committed.
        let remote_end = remote_end.filter(|end| *end <= self.high_watermark);
        remote_end.map_or(self.start, |end| end.max(self.start))
    }
}

/// Returns where to resume. The follower keeps its log up to the end of the newest epoch that both
/// logs have.
///
/// `is_eligible` says whether the follower is in the ISR or the ELR, and so has every committed
/// record. Such a follower also keeps everything that is known to be committed: what is below the
/// leader's high watermark, and what is below the follower's local start, because retention and
/// `DeleteRecords` delete only committed records. The epoch histories cannot always show this: the
/// records of an epoch may all be deleted or compacted away. Without this rule the follower's log
/// would end below acknowledged records, and it might then be elected.
pub(super) fn resume_point(
    leader: &LeaderLog,
    follower: &FollowerState,
    is_eligible: bool,
) -> ResumePoint {
    let mut truncate_to = common_end(leader, follower);
    if is_eligible {
        // An old copy of a data directory may have other records below the high watermark.
        let unproven_end = if leader.has_exact_epochs {
            leader.start
        } else {
            leader.high_watermark
        };
        let committed = unproven_end
            .max(follower.local_start)
            .min(follower.flushed_end);
        truncate_to = truncate_to.max(committed.min(leader.end));
    }
    if leader.remote_end.is_some() && truncate_to < follower.local_start {
        // The follower has to drop its log, and with it what it knows of the records before.
        truncate_to = Offset::FIRST;
    }
    let keeps_records = truncate_to >= leader.start && truncate_to > follower.local_start;
    ResumePoint {
        epochs: leader.epochs.entries().to_vec(),
        truncate_to,
        start_at: if keeps_records {
            truncate_to
        } else {
            truncate_to.max(leader.start_for(follower))
        },
        remote_prefix: None,
        leader_log: None,
    }
}

/// The end of the newest epoch that both logs have, or offset 0 if they share no epoch.
fn common_end(leader: &LeaderLog, follower: &FollowerState) -> Offset {
    #[cfg(any(test, feature = "testing"))]
    if crate::planted_bugs::is_planted(crate::planted_bugs::PlantedBug::NoTruncation) {
        return follower.flushed_end.min(leader.end);
    }
    (leader.epochs).common_end(leader.end, &follower.epochs, follower.flushed_end)
}

/// Whether a resume point proves that its leader lacks the follower's record at `offset`, which is of
/// `epoch` and would be truncated. A follower also drops records that it gets again: for rule 17, or if
/// compaction has left the leader no trace of their epoch.
pub(super) fn lacks_record(point: &ResumePoint, offset: Offset, epoch: LeaderEpoch) -> bool {
    #[cfg(any(test, feature = "testing"))]
    if crate::planted_bugs::is_planted(crate::planted_bugs::PlantedBug::DamagedLeaderTruncates) {
        return false;
    }
    match point.leader_log {
        Some(log) if offset >= log.end => return true,
        Some(log) if offset < log.purged_end => return false,
        _ => {}
    }
    let after = point.epochs.partition_point(|entry| entry.start <= offset);
    let Some(leaders) = point.epochs[..after].last() else {
        return point.epochs.is_empty();
    };
    let is_last = after == point.epochs.len();
    match leaders.epoch.cmp(&epoch) {
        Ordering::Greater => true,
        Ordering::Less => is_last,
        // Only the end of the leader's log lies within an epoch that both have.
        Ordering::Equal => is_last && point.truncate_to > leaders.start,
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::LeaderEpoch;
    use proptest::prelude::*;

    use super::*;
    use crate::log::EpochEntry;

    fn entries(epochs: &[(i32, i64)]) -> Vec<EpochEntry> {
        let entry = |&(epoch, start): &(i32, i64)| EpochEntry {
            epoch: LeaderEpoch::new(epoch),
            start: Offset::new(start),
        };
        epochs.iter().map(entry).collect()
    }

    fn leader(epochs: &[(i32, i64)], start: i64, end: i64) -> LeaderLog {
        let epochs = LeaderEpochCache::from_entries(entries(epochs)).expect("in order");
        let (start, end) = (Offset::new(start), Offset::new(end));
        LeaderLog {
            remote_end: None,
            epochs,
            start,
            high_watermark: start,
            has_exact_epochs: false,
            end,
        }
    }

    fn follower(epochs: &[(i32, i64)], end: i64) -> FollowerState {
        FollowerState {
            epochs: entries(epochs),
            local_start: Offset::FIRST,
            flushed_end: Offset::new(end),
            high_watermark: None,
            starts_at_remote_end: false,
        }
    }

    #[test]
    fn rule_3_a_follower_keeps_what_lies_below_the_end_of_the_last_epoch_that_both_share() {
        type Epochs = &'static [(i32, i64)];
        // (leader's epochs, start, end) and (follower's epochs, end) → (truncate to, start at)
        type Case = ((Epochs, i64, i64), (Epochs, i64), (i64, i64));
        let cases: [Case; 11] = [
            ((&[], 0, 0), (&[], 0), (0, 0)),
            ((&[(0, 0)], 0, 9), (&[], 0), (0, 0)),
            ((&[(0, 0)], 0, 9), (&[(0, 0)], 5), (5, 5)),
            ((&[(0, 0)], 0, 9), (&[(0, 0)], 12), (9, 9)),
            ((&[(0, 0), (2, 5)], 0, 9), (&[(0, 0)], 7), (5, 5)),
            ((&[(0, 0), (2, 5)], 0, 9), (&[(0, 0), (1, 3)], 7), (3, 3)),
            (
                (&[(0, 0), (1, 3), (3, 6)], 0, 9),
                (&[(0, 0), (1, 3), (2, 8)], 20),
                (6, 6),
            ),
            ((&[(4, 60)], 60, 90), (&[(4, 40)], 55), (55, 60)),
            ((&[(4, 60)], 60, 90), (&[(3, 0)], 80), (0, 60)),
            ((&[(4, 60)], 60, 90), (&[(3, 0), (4, 50)], 80), (80, 80)),
            ((&[(5, 0)], 0, 3), (&[(1, 0), (2, 4)], 9), (0, 0)),
        ];
        for ((epochs, start, end), (others, flushed_end), expected) in cases {
            let resume = resume_point(
                &leader(epochs, start, end),
                &follower(others, flushed_end),
                false,
            );
            let found = (resume.truncate_to.get(), resume.start_at.get());
            assert_eq!(found, expected, "{epochs:?} {others:?} {flushed_end}");
        }
    }

    #[test]
    fn rule_3_an_eligible_follower_keeps_what_both_know_to_be_committed() {
        type Epochs = &'static [(i32, i64)];
        // (leader's epochs, start, end) and (follower's epochs, start, end) → offset to truncate to
        // if the follower is eligible, and if it is not
        type Case = ((Epochs, i64, i64), (Epochs, i64, i64), (i64, i64));
        let cases: [Case; 8] = [
            ((&[(0, 0)], 0, 9), (&[], 0, 0), (0, 0)),
            // The follower's records are all deleted.
            ((&[(0, 0)], 0, 9), (&[], 9, 9), (9, 0)),
            ((&[(0, 0), (2, 5)], 0, 12), (&[], 9, 9), (9, 0)),
            // The leader's records are all deleted.
            ((&[], 9, 9), (&[(0, 0)], 0, 9), (9, 0)),
            ((&[(3, 9)], 9, 12), (&[(0, 0)], 0, 9), (9, 0)),
            ((&[(3, 9)], 9, 12), (&[(0, 0), (1, 9)], 0, 11), (9, 0)),
            // The epoch histories show that more is shared.
            ((&[(0, 0), (2, 5)], 3, 9), (&[(0, 1), (1, 6)], 1, 8), (5, 5)),
            ((&[(0, 0)], 0, 9), (&[(0, 4)], 4, 7), (7, 7)),
        ];
        for ((epochs, start, end), (others, log_start, flushed_end), expected) in cases {
            let leader = leader(epochs, start, end);
            let state = FollowerState {
                local_start: Offset::new(log_start),
                ..follower(others, flushed_end)
            };
            let kept = [true, false]
                .map(|is_eligible| resume_point(&leader, &state, is_eligible).truncate_to.get());
            assert_eq!(
                kept,
                <[i64; 2]>::from(expected),
                "{epochs:?} {others:?} {log_start} {flushed_end}"
            );
        }
    }

    #[test]
    fn rule_3_an_eligible_follower_keeps_what_is_committed_in_an_epoch_that_its_leader_has_forgotten()
     {
        // Compaction has removed all records of epoch 1 from the leader's log.
        let mut leader = leader(&[(0, 0), (2, 5)], 0, 9);
        leader.high_watermark = Offset::new(5);
        let state = follower(&[(0, 0), (1, 2)], 5);
        let kept = [false, true]
            .map(|is_eligible| resume_point(&leader, &state, is_eligible).truncate_to.get());
        assert_eq!(kept, [2, 5]);
    }

    /// The leader-epoch history of a log whose records have these epochs.
    fn history(records: &[i32]) -> Vec<(i32, i64)> {
        let mut epochs: Vec<(i32, i64)> = Vec::new();
        for (offset, epoch) in records.iter().enumerate() {
            if epochs.last().is_none_or(|last| last.0 < *epoch) {
                epochs.push((*epoch, offset as i64));
            }
        }
        epochs
    }

    proptest! {
        /// An epoch has one leader, so two records with the same epoch and offset are the same.
        /// Then the follower keeps exactly the records that both logs have.
        #[test]
        fn what_is_kept_is_what_both_have(
            common in prop::collection::vec(0..3_i32, 0..6),
            leaders in prop::collection::vec(3..6_i32, 0..6),
            followers in prop::collection::vec(3..6_i32, 0..6),
        ) {
            let grow = |own: &[i32], parity: i32| {
                let mut records = common.clone();
                records.sort_unstable();
                let mut own: Vec<i32> = own.iter().map(|epoch| 2 * epoch + parity).collect();
                own.sort_unstable();
                records.extend(own);
                records
            };
            let (leaders, followers) = (grow(&leaders, 0), grow(&followers, 1));
            let leader = leader(&history(&leaders), 0, leaders.len() as i64);
            let state = follower(&history(&followers), followers.len() as i64);
            let kept = resume_point(&leader, &state, false).truncate_to.get() as usize;
            prop_assert!(kept <= leaders.len() && kept <= followers.len());
            prop_assert_eq!(&leaders[..kept], &followers[..kept]);
            prop_assert_eq!(kept, common.len(), "nothing of what both have is sent again");
        }

        #[test]
        fn any_state_from_the_network_is_taken_without_panic(
            epochs in prop::collection::vec((0..9_i32, 0..99_i64), 0..9),
            log_start in 0..99_i64,
            end in 0..99_i64,
            is_eligible: bool,
        ) {
            let leader = leader(&[(1, 10), (4, 20)], 10, 30);
            let state = FollowerState { local_start: Offset::new(log_start), ..follower(&epochs, end) };
            let resume = resume_point(&leader, &state, is_eligible);
            prop_assert!(resume.start_at >= leader.start && resume.start_at <= leader.end);
        }
    }
}
