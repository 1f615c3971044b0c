//! Compares a log with the metadata's record of its uploads (rule continue-store). That needs no request
//! to the store.

use chronik_base::ids::{LeaderEpoch, Offset};

use super::Partition;
use crate::metadata::RemoteLog;

/// How a log relates to the one in the object store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Continuation {
    /// It has all that was uploaded.
    Continues,
    /// It lacks uploaded records. Any that it has in their place were replaced by a later leader.
    Behind,
    /// A leader has ignored the store, as those of release 0.3 did, and given uploaded offsets to new
    /// records. The log has their only copy.
    Diverged,
}

/// What the comparison needs of a log.
#[derive(Debug, Clone, Copy)]
struct LocalLog {
    log_start: Offset,
    end: Offset,
    /// The epoch of its last record.
    last_epoch: Option<LeaderEpoch>,
    /// The epoch of its record before the remote end.
    epoch_at_remote_end: Option<LeaderEpoch>,
    /// Whether that record is in a hole, so that recovery may have guessed its epoch.
    is_epoch_guessed: bool,
    /// Whether the replica may have missed whole epochs: after an unclean election, or in an old copy.
    may_be_outdated: bool,
    /// Whether its epochs are those of a mirror's source.
    is_mirror: bool,
}

fn compare(log: &LocalLog, remote: &RemoteLog) -> Continuation {
    let uploader = remote.uploader_epoch();
    let start = log.log_start.max(remote.log_start);
    if log.end < remote.next_offset() {
        let has_later_records = log.end > start && log.last_epoch > uploader;
        return if has_later_records {
            Continuation::Diverged
        } else {
            Continuation::Behind
        };
    }
    if remote.end <= start || log.epoch_at_remote_end == remote.last_epoch {
        return Continuation::Continues;
    }
    if log.epoch_at_remote_end > uploader {
        return Continuation::Diverged;
    }
    // Another epoch is no proof: replicas fill the gaps of compaction with different ones. And the records
    // above the remote end may have no other copy.
    let is_superseded = log.last_epoch < remote.last_epoch
        || (log.may_be_outdated && (log.last_epoch < uploader || log.is_mirror));
    if is_superseded && !log.is_epoch_guessed {
        Continuation::Behind
    } else {
        Continuation::Continues
    }
}

impl Partition {
    /// `is_unclean` says whether the replica was elected from outside the ISR and the ELR.
    pub(super) fn continuation(&self, remote: &RemoteLog, is_unclean: bool) -> Continuation {
        let before = |end: Offset| Offset::try_from(end.get() - 1).ok();
        let (offsets, last_uploaded) = (self.log.offsets(), before(remote.end));
        let is_in_hole = |offset| {
            let is_damaged = self.log.is_damaged();
            is_damaged && (self.log.damage().ranges.iter()).any(|hole| hole.contains(&offset))
        };
        let log = LocalLog {
            log_start: offsets.log_start,
            end: offsets.flushed_end,
            last_epoch: before(offsets.flushed_end).and_then(|it| self.log.epoch_at(it)),
            epoch_at_remote_end: last_uploaded.and_then(|it| self.log.epoch_at(it)),
            is_epoch_guessed: last_uploaded.is_some_and(is_in_hole),
            may_be_outdated: is_unclean || self.may_lack_end(),
            is_mirror: self.is_mirror(),
        };
        compare(&log, remote)
    }

    /// Whether a transaction with uploaded records is open. Uploads end below the last stable offset, so
    /// its marker was committed, and the log has lost it.
    pub(super) fn lacks_markers(&self, remote: &RemoteLog) -> bool {
        remote.end > remote.log_start.max(self.log.offsets().log_start)
            // The marker may be in a hole.
            && !self.log.is_damaged()
            && !self.log.transactions_open_below(remote.end).is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::Continuation::{Behind, Continues, Diverged};
    use super::*;
    use crate::metadata::{ManifestLocation, ObjectId, Timeline};

    /// The leader of epoch 6 has uploaded the offsets 20 to 199. The last of them is of epoch 4.
    fn remote() -> RemoteLog {
        let object = ObjectId {
            timeline: Timeline::FIRST,
            leader_epoch: LeaderEpoch::new(6),
            sequence: 0,
            slot: None,
        };
        RemoteLog {
            log_start: Offset::new(20),
            end: Offset::new(200),
            last_epoch: Some(LeaderEpoch::new(4)),
            bytes: 1,
            manifest: Some(ManifestLocation {
                object,
                position: 0,
                len: 1,
            }),
        }
    }

    fn log(end: i64, epoch_at_remote_end: i32, last_epoch: i32) -> LocalLog {
        LocalLog {
            log_start: Offset::FIRST,
            end: Offset::new(end),
            last_epoch: Some(LeaderEpoch::new(last_epoch)),
            epoch_at_remote_end: Some(LeaderEpoch::new(epoch_at_remote_end)),
            is_epoch_guessed: false,
            may_be_outdated: false,
            is_mirror: false,
        }
    }

    #[test]
    fn rule_20_a_log_is_behind_only_if_none_of_its_records_can_be_the_last_copy() {
        let outdated = |log| LocalLog {
            may_be_outdated: true,
            ..log
        };
        let guessed = |log| LocalLog {
            is_epoch_guessed: true,
            ..log
        };
        for (name, log, expected) in [
            ("the same", log(200, 4, 4), Continues),
            ("longer", outdated(log(300, 4, 9)), Continues),
            ("an old copy", log(50, 2, 2), Behind),
            ("short, of a deposed leader", log(50, 5, 5), Behind),
            ("long, of a deposed leader", log(300, 3, 3), Behind),
            ("of one after the last", outdated(log(300, 5, 5)), Behind),
            ("a gap with a later epoch", log(300, 5, 5), Continues),
            ("follows the uploader", outdated(log(300, 3, 6)), Continues),
            ("a hole", guessed(log(300, 3, 3)), Continues),
            ("short, with new records", log(100, 7, 7), Diverged),
            ("long, with new records", outdated(log(300, 7, 8)), Diverged),
            ("its new records are deleted", log(20, 7, 7), Behind),
        ] {
            assert_eq!(compare(&log, &remote()), expected, "{name}");
        }
    }

    #[test]
    fn rule_20_a_log_that_ends_below_the_committed_log_start_is_behind() {
        let remote = RemoteLog {
            log_start: Offset::new(20),
            ..RemoteLog::EMPTY
        };
        assert_eq!(compare(&log(19, 1, 1), &remote), Behind);
        assert_eq!(compare(&log(20, 1, 1), &remote), Continues);
    }
}
