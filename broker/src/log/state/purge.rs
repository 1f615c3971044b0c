//! Which tombstones and transaction markers a log lacks, and which ones it must keep for followers
//! (rule 17 of the replication).
//!
//! Compaction *purges* a tombstone or a marker when it removes it for its age. A follower that has
//! the records before it and never gets it would keep a deleted key, or a transaction that never
//! ends. So a follower may only continue its log below the *purged end* while it has a *hold*: the
//! proof that nothing at or after its position was purged since it began to copy.

use std::time::Duration;

use chronik_base::ids::{NodeId, Offset};

/// The position of one follower, on its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Hold {
    follower: NodeId,
    /// The follower has everything below, as this log had it when it was sent.
    offset: Offset,
    /// False until the follower has acknowledged that it dropped its old log.
    is_confirmed: bool,
    /// When the follower last made progress or was up to date, by the monotonic clock.
    active_at: Option<Duration>,
    /// An expired hold no longer keeps compaction from purging.
    is_expired: bool,
}

/// The purged end of a log, and the holds of its followers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PurgeState {
    end: Offset,
    /// Below this offset purges were not recorded, as in releases up to 0.2.
    unrecorded_end: Offset,
    holds: Vec<Hold>,
}

impl PurgeState {
    pub(crate) fn new(end: Offset, unrecorded_end: Offset) -> Self {
        Self {
            end,
            unrecorded_end,
            holds: Vec::new(),
        }
    }

    /// From this offset on the log has every tombstone and marker that a follower can need.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// The offset from which compaction must not purge. `None` if no follower holds it back.
    pub(crate) fn limit(&self) -> Option<Offset> {
        let holds = self.holds.iter().filter(|hold| !hold.is_expired);
        holds.map(|hold| hold.offset).min()
    }

    /// Records that tombstones or markers below `end` are missing from now on. Followers that had not
    /// got that far lose their holds: these had expired, or are newer than the compaction.
    pub(crate) fn record_purge(&mut self, end: Offset) {
        self.end = self.end.max(end);
        self.holds.retain(|hold| hold.offset >= end);
    }

    /// Records that the topic is compacted, so that there may have been unrecorded purges.
    pub(crate) fn assume_compacted(&mut self) {
        let end = std::mem::replace(&mut self.unrecorded_end, Offset::FIRST);
        if end > self.end {
            self.record_purge(end);
        }
    }

    /// Forgets what concerns the offsets from `end` on, which the log no longer has.
    pub(super) fn truncate(&mut self, end: Offset) {
        self.end = self.end.min(end);
        self.unrecorded_end = self.unrecorded_end.min(end);
    }

    /// Whether a follower may keep its log up to `end`, and copy the rest from this one.
    pub fn may_resume(&self, follower: NodeId, end: Offset) -> bool {
        end >= self.end
            || self
                .hold_of(follower)
                .is_some_and(|hold| hold.is_confirmed && hold.offset <= end)
    }

    /// Whether batches that were read from `from` on continue what the follower's session was sent.
    /// To be asked after the read, because a compaction may end during it.
    pub fn may_send(&self, follower: NodeId, from: Offset) -> bool {
        from >= self.end || self.hold_of(follower).is_some_and(|it| it.offset <= from)
    }

    /// Holds purging back for a session that begins at `offset`. `keeps_log` is false if the follower
    /// has to drop its log first.
    pub fn hold(&mut self, follower: NodeId, offset: Offset, keeps_log: bool) {
        // A follower that only opens one session after the other makes no progress.
        let unmoved = self.hold_of(follower).filter(|it| it.offset == offset);
        let hold = Hold {
            follower,
            offset,
            is_confirmed: keeps_log,
            active_at: unmoved.and_then(|it| it.active_at),
            is_expired: unmoved.is_some_and(|it| it.is_expired),
        };
        self.holds.retain(|it| it.follower != follower);
        self.holds.push(hold);
    }

    /// Moves a hold to what the follower has acknowledged in its current session.
    pub fn advance_hold(&mut self, follower: NodeId, flushed_end: Offset) {
        let has_hold = self.hold_of(follower).is_some();
        if has_hold || flushed_end >= self.end {
            let offset = self.hold_of(follower).map(|it| it.offset);
            self.hold(
                follower,
                offset.unwrap_or(flushed_end).max(flushed_end),
                true,
            );
        }
    }

    /// Lets the holds of followers expire that are below the high watermark and have not moved for
    /// longer than `timeout`.
    pub fn expire_holds(&mut self, now: Duration, timeout: Duration, high_watermark: Offset) {
        for hold in &mut self.holds {
            if hold.offset >= high_watermark {
                hold.active_at = None;
            }
            hold.is_expired = now.saturating_sub(*hold.active_at.get_or_insert(now)) > timeout;
        }
    }

    /// Removes the holds of all nodes that are no longer followers of this log.
    pub fn retain_holds(&mut self, is_follower: impl Fn(NodeId) -> bool) {
        self.holds.retain(|hold| is_follower(hold.follower));
    }

    fn hold_of(&self, follower: NodeId) -> Option<&Hold> {
        self.holds.iter().find(|hold| hold.follower == follower)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOLLOWER: NodeId = NodeId::new(1);
    const TIMEOUT: Duration = Duration::from_secs(10);

    fn purged_to(end: i64) -> PurgeState {
        PurgeState::new(Offset::new(end), Offset::FIRST)
    }

    fn limit_at(purge: &mut PurgeState, second: u64) -> Option<i64> {
        purge.expire_holds(Duration::from_secs(second), TIMEOUT, Offset::new(100));
        purge.limit().map(Offset::get)
    }

    #[test]
    fn rule_17_a_hold_counts_once_the_follower_has_dropped_its_log() {
        let mut purge = purged_to(50);
        assert!(purge.may_resume(FOLLOWER, Offset::new(50)));
        assert!(!purge.may_resume(FOLLOWER, Offset::new(49)));
        purge.hold(FOLLOWER, Offset::FIRST, false);
        assert!(purge.may_send(FOLLOWER, Offset::FIRST));
        assert!(
            !purge.may_resume(FOLLOWER, Offset::new(49)),
            "the order to drop the log may have been lost"
        );
        purge.advance_hold(FOLLOWER, Offset::new(20));
        assert!(purge.may_resume(FOLLOWER, Offset::new(20)));
        assert!(
            !purge.may_resume(FOLLOWER, Offset::new(19)),
            "what is below the hold may be purged"
        );
    }

    #[test]
    fn rule_17_a_purge_after_a_follower_s_position_ends_its_copy() {
        let mut purge = purged_to(50);
        purge.hold(FOLLOWER, Offset::new(20), true);
        purge.record_purge(Offset::new(20));
        assert!(purge.may_send(FOLLOWER, Offset::new(20)));
        purge.record_purge(Offset::new(21));
        purge.advance_hold(FOLLOWER, Offset::new(30));
        assert!(!purge.may_send(FOLLOWER, Offset::new(30)));
        assert!(!purge.may_resume(FOLLOWER, Offset::new(30)));
    }

    #[test]
    fn rule_17_only_a_follower_that_makes_progress_holds_purging_back() {
        let mut purge = purged_to(0);
        purge.hold(FOLLOWER, Offset::new(20), true);
        assert_eq!(limit_at(&mut purge, 0), Some(20));
        purge.advance_hold(FOLLOWER, Offset::new(30));
        assert_eq!(limit_at(&mut purge, 9), Some(30));
        assert_eq!(limit_at(&mut purge, 19), Some(30));
        purge.hold(FOLLOWER, Offset::new(30), true);
        assert_eq!(
            limit_at(&mut purge, 20),
            None,
            "a new session is no progress"
        );
        purge.advance_hold(FOLLOWER, Offset::new(100));
        assert_eq!(limit_at(&mut purge, 21), Some(100));
        assert_eq!(limit_at(&mut purge, 999), Some(100), "it is up to date");
    }
}
