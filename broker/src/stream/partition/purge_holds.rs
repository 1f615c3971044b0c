//! The leader's side of rule 17: no follower misses a tombstone or a transaction marker for records
//! that it has. The log's [`PurgeState`] decides, and learns here where the followers are.

use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, NodeId, Offset};

use super::Partition;
use super::state::{LeaderRole, ReplicaState};
use crate::log::PurgeState;
use crate::stream::replication::{NotLeading, ResumePoint};

impl Partition {
    /// Holds purging back for a new session. Returns false if the follower must not resume at `point`,
    /// but has to drop its log and start at `new_start`. It also has to if it `needs_refill` (rule 26).
    pub(super) fn begin_purge_hold(
        &self,
        leader: &LeaderRole,
        follower: NodeId,
        point: &ResumePoint,
        new_start: Offset,
        needs_refill: bool,
    ) -> bool {
        self.log.with_purge_state(|purge| {
            let drops_log = point.truncate_to < point.start_at;
            let may_resume = drops_log
                || is_exempt(leader, follower)
                || (!needs_refill && purge.may_resume(follower, point.start_at));
            let start = if may_resume {
                point.start_at
            } else {
                new_start
            };
            purge.hold(follower, start, may_resume && !drops_log);
            may_resume
        })
    }

    /// Fails if batches that were just read from `from` on must not be sent to the follower.
    pub(super) fn check_purge_hold(
        &self,
        epoch: LeaderEpoch,
        follower: NodeId,
        from: Offset,
    ) -> Result<(), NotLeading> {
        let mut state = self.state.lock();
        let may_send = is_exempt(state.leader_in(epoch)?, follower)
            || self.log.with_purge_state(|it| it.may_send(follower, from));
        may_send.then_some(()).ok_or(NotLeading)
    }

    /// Moves the holds of all followers, and lets those expire that make no progress. A replica gets as
    /// long as a consumer does, `delete.retention.ms`, but at least as long as it may lag in the ISR.
    ///
    /// Topics that are not compacted have holds too, because their cleanup policy can change.
    pub(super) fn update_purge_holds(
        &self,
        state: &ReplicaState,
        now: Duration,
        lag_max: Duration,
    ) {
        let Some(leader) = state.leader() else { return };
        let is_follower = |node| leader.isr_planner.has_follower(node);
        let timeout = Duration::from_millis(self.log.config().delete_retention_ms).max(lag_max);
        self.log.with_purge_state(|purge| {
            for follower in leader.isr.replicas().filter(|node| is_follower(*node)) {
                advance_purge_hold(purge, leader, follower);
            }
            purge.retain_holds(is_follower);
            purge.expire_holds(now, timeout, state.high_watermark);
        });
    }

    /// Removes all holds, because followers may get records of another leader, which purges by itself.
    pub(super) fn release_purge_holds(&self) {
        self.log
            .with_purge_state(|purge| purge.retain_holds(|_| false));
    }
}

/// Moves a follower's hold to what it has acknowledged in its current session.
pub(super) fn advance_purge_hold(purge: &mut PurgeState, leader: &LeaderRole, follower: NodeId) {
    // What the leader has not flushed itself, the follower may have to truncate again (rule 18).
    let leaders_end = leader.isr.flushed_end(leader.isr_planner.leader());
    if let Some(end) = leader.isr.flushed_end(follower).min(leaders_end) {
        purge.advance_hold(follower, end);
    }
}

/// Whether a follower has all committed records, and so everything that compaction can have reached.
/// It may be elected, so it must keep its log even if the purged end is only an upper bound.
fn is_exempt(leader: &LeaderRole, follower: NodeId) -> bool {
    #[cfg(any(test, feature = "testing"))]
    if crate::planted_bugs::is_planted(crate::planted_bugs::PlantedBug::StaleReplicaResumes) {
        return true;
    }
    leader.isr.is_member(follower)
        || leader.isr.is_joining(follower)
        || leader.elr.contains(&follower)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use chronik_base::ids::BrokerEpoch;
    use chronik_base::record::batch::set_offset_and_epoch;

    use super::*;
    use crate::log::EpochEntry;
    use crate::stream::replication::{FollowerOffsets, FollowerState};
    use crate::stream::testing::{TestNode, batch, follow, lead, registration};
    use crate::wal::Admission;

    const FOLLOWER: NodeId = NodeId::new(1);

    /// Leads in epoch 1, with a log that has the offsets 0 to 9 and may lack tombstones below 8.
    fn leader(node: &TestNode, isr: &[i32]) -> Arc<Partition> {
        let partition = node.partition("t");
        for (previous, base) in [(0, 0), (2, 8)] {
            let mut bytes = batch(2).to_vec();
            set_offset_and_epoch(&mut bytes, Offset::new(base), LeaderEpoch::new(0));
            let (previous, admission) = (Offset::new(previous), Admission::unbounded());
            let appended = partition
                .log
                .append_as_follower(previous, bytes.into(), admission);
            appended.expect("it continues");
        }
        node.flush();
        lead(&partition, &registration(1, &[0, 1], isr));
        partition
    }

    /// Opens a session for a follower whose log ends here. Returns where it is to be truncated.
    fn resume(partition: &Partition, end: i64) -> i64 {
        let state = FollowerState {
            epochs: vec![EpochEntry {
                epoch: LeaderEpoch::new(0),
                start: Offset::FIRST,
            }],
            high_watermark: None,
            starts_at_remote_end: false,
            local_start: Offset::FIRST,
            flushed_end: Offset::new(end),
        };
        let epoch = partition.led_epoch().expect("it leads");
        let point = partition.resume_point(epoch, FOLLOWER, &state);
        point.expect("it leads").truncate_to.get()
    }

    fn acknowledge(partition: &Partition, end: i64) {
        let offsets = FollowerOffsets::flushed_to(Offset::new(end));
        let epoch = partition.led_epoch().expect("it leads");
        partition.on_follower_ack(epoch, FOLLOWER, BrokerEpoch::new(1), offsets);
    }

    #[test]
    fn rule_17_a_follower_below_the_purged_end_starts_over_unless_it_can_be_elected() {
        for (isr, end, kept) in [(&[0][..], 2, 0), (&[0], 8, 8), (&[0, 1], 2, 2)] {
            let node = TestNode::stepped();
            assert_eq!(resume(&leader(&node, isr), end), kept, "{isr:?} {end}");
        }
    }

    #[test]
    fn rule_17_a_copy_continues_in_later_sessions_of_the_same_leader_only() {
        let node = TestNode::stepped();
        let partition = leader(&node, &[0]);
        assert_eq!(resume(&partition, 2), 0);
        assert_eq!(resume(&partition, 2), 0, "it has not dropped its log");
        acknowledge(&partition, 2);
        assert_eq!(resume(&partition, 2), 2);
        lead(&partition, &registration(2, &[0, 1], &[0]));
        assert_eq!(resume(&partition, 2), 2, "no other node has led");
        follow(&partition, &registration(3, &[1, 0], &[1]));
        lead(&partition, &registration(4, &[0, 1], &[0]));
        assert_eq!(resume(&partition, 2), 0);
    }

    #[test]
    fn rule_17_a_session_ends_when_something_is_purged_ahead_of_it() {
        let node = TestNode::stepped();
        let partition = leader(&node, &[0]);
        resume(&partition, 0);
        let read =
            |from| partition.read_records(LeaderEpoch::new(1), FOLLOWER, Offset::new(from), 1);
        assert!(read(0).is_ok());
        partition
            .log
            .with_purge_state(|it| it.record_purge(Offset::new(5)));
        assert_eq!(read(2), Err(NotLeading));
    }
}
