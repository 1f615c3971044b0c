//! Rule 26: the log start of a follower is that of its leader.
//!
//! A follower of 0.3 or older applies retention by its own clock, and so may lack records that the
//! others must keep. If it were elected, they would take its log start. So it copies the log again.

use chronik_base::ids::{NodeId, Offset};
use chronik_base::io::rate_limited_log::RateLimitedLog;

use super::Partition;
use super::state::LeaderRole;
use crate::log::StartReason;
use crate::metadata::Capability;
use crate::stream::isr_planner::ProposedIsr;
use crate::stream::replication::SessionId;

static SHORT_FOLLOWERS: RateLimitedLog = RateLimitedLog::new("followers that lack old records");

impl Partition {
    /// Takes the leader's log start from a session that has ended. With a full disk each session ends
    /// at its first batch, and only the log start can free the disk.
    pub(super) fn follow_log_start_without_session(&self, id: SessionId, log_start: Offset) {
        let mut state = self.state.lock();
        let is_current = state.epoch == Some(id.epoch);
        if is_current && (state.follower_mut()).is_some_and(|it| it.streaming.is_none()) {
            self.log.advance_log_start(log_start, StartReason::Leader);
        }
    }

    /// Whether a follower whose log starts here may have deleted records too early. Once all nodes leave
    /// retention to the leader, it can only know of a deletion that this log has missed.
    pub(super) fn needs_refill(&self, follower_start: Offset) -> bool {
        !self.signals.version.supports(Capability::LeaderRetention)
            && self.log.has_unexpired_records_below(follower_start)
    }

    /// A member of the ISR that lacks records which have not expired, and that the ISR can spare.
    pub(super) fn follower_to_refill(&self, leader: &LeaderRole) -> Option<NodeId> {
        let isr = &leader.isr;
        let (follower, log_start) = isr.replicas().find_map(|node| {
            let start = isr.log_start(node).filter(|_| isr.is_member(node))?;
            self.needs_refill(start).then_some((node, start))
        })?;
        let members = isr.replicas().filter(|node| isr.is_member(*node));
        // Below the minimum it would stay eligible, and keep its log. Only a leader that sends
        // early can end its epoch.
        let is_refilled =
            members.count() > isr.minimum() && self.signals.version.supports(Capability::EarlySend);
        if let Some(line) = SHORT_FOLLOWERS.line() {
            tracing::warn!(
                topic = %self.topic, partition = %self.index(), %follower, %log_start, is_refilled, left_out = line.left_out(),
                "a follower has deleted records that have not expired, and must not lead before it has copied the partition again"
            );
        }
        is_refilled.then_some(follower)
    }
}

/// Takes a follower out of an ISR that is to be proposed, if that keeps its minimum. Returns whether
/// it did. The leader epoch must end then, so that the follower gets a new session.
pub(super) fn remove_for_refill(isr: &mut ProposedIsr, follower: NodeId, minimum: usize) -> bool {
    let position = isr.iter().position(|(node, _)| *node == follower);
    let spare = position.filter(|_| isr.len() > minimum);
    spare.map(|at| isr.remove(at)).is_some()
}
