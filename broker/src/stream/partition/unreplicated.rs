//! Records that a leader acknowledges with acks=1, before another replica has them (rule leader-lease). It
//! does so only while no successor can exist, and sets them aside if a successor lacks them.

use chronik_base::ids::Offset;

use super::Partition;
use super::state::{LeaderRole, ReplicaState};
use crate::log::{LogError, TruncationReason};
use crate::stream::replication::ResumePoint;

impl Partition {
    /// The end of the appends that may be acknowledged with acks=1 now.
    pub(super) fn acks_1_end(&self, state: &ReplicaState, leader: &LeaderRole) -> Offset {
        let is_only_candidate = || leader.isr.is_leader_alone() && leader.elr.is_empty();
        if is_only_candidate() || self.signals.lease.check() {
            state.flushed_end
        } else {
            // Any successor has these.
            state.high_watermark
        }
    }

    /// Acknowledges what has waited for the lease.
    pub(in crate::stream) fn on_lease_renewed(&self) {
        let due = self.advance_leader(&mut self.state.lock());
        due.notify();
    }

    /// Has the records set aside that the leader lacks, if this node may have acknowledged them. `reason` is
    /// that for the truncation to the resume point, and is returned unless this is the same truncation.
    /// The caller holds the lock of the session. Blocks.
    pub(super) fn keep_unreplicated(
        &self,
        point: &ResumePoint,
        reason: TruncationReason,
    ) -> Result<TruncationReason, LogError> {
        let state = self.state.lock();
        let (acked_end, recovered_end) = (state.acked_end, state.recovered_end);
        if state.is_mirror() || reason.may_take_last_copy() {
            return Ok(reason);
        }
        drop(state);
        let offsets = self.log.offsets();
        // A follower that copies the log again also drops records that the leader has.
        let shared = point.leader_log.map_or(Offset::FIRST, |leader| {
            let own = self.log.epochs_below(offsets.flushed_end);
            own.common_end(offsets.flushed_end, &point.epochs, leader.end)
        });
        let from = (shared.max(offsets.high_watermark)).max(point.truncate_to.max(point.start_at));
        let (topic, partition) = (&self.topic, self.index());
        if from < acked_end {
            tracing::error!(
                %topic, %partition, first_offset = %from, last_offset = acked_end.get() - 1,
                "the new leader lacks records that this node has acknowledged with acks=1; they leave the log, and are set aside"
            );
        } else if from < recovered_end {
            tracing::warn!(
                %topic, %partition, first_offset = %from, last_offset = recovered_end.get() - 1,
                "the leader lacks records that this node may have acknowledged with acks=1 before its restart; they leave the log, and are set aside"
            );
        } else {
            return Ok(reason);
        }
        if from == point.truncate_to {
            return Ok(TruncationReason::Unreplicated);
        }
        let truncated = self.log.truncate_to(from, TruncationReason::Unreplicated);
        self.log_changed();
        truncated.map(|()| reason)
    }
}
