//! How flushes and a full disk move the high watermark, and which waiters they end.

use chronik_base::ids::Offset;

use super::Partition;
use super::state::{ReplicaState, Role, StreamingSession};
use crate::log::{AppendError, LogListener, StartReason};
use crate::stream::PartitionError;
use crate::stream::replication::RejectReason;
use crate::stream::waiters::{self, DueAcks, DueReaders};

impl Partition {
    /// Moves the leader's high watermark to where the ISR is (rule 6), and takes the waiters that
    /// are due.
    pub(super) fn advance_leader(&self, state: &mut ReplicaState) -> DueWaiters {
        let mut due = DueWaiters::default();
        let Role::Leader(leader) = &state.role else {
            return due;
        };
        if !leader.isr.has_minimum_for_clients() {
            state
                .awaiting_commit
                .take_below_minimum(&mut due.below_minimum);
        }
        let moved_to = (leader.isr.high_watermark()).filter(|to| *to > state.high_watermark);
        if let Some(to) = moved_to {
            assert!(
                to <= state.flushed_end,
                "the leader is in its own ISR, so nothing is committed that it has not flushed"
            );
            self.move_high_watermark(state, to, &mut due);
        }
        if let Some(leader) = state.leader().filter(|_| !state.awaiting_flush.is_empty()) {
            let end = self.acks_1_end(state, leader);
            state
                .awaiting_flush
                .take_reached(end, &mut due.acknowledged);
            if let Some(last) = due.acknowledged.last() {
                state.acked_end = state.acked_end.max(last.end);
            }
        }
        if let Some(to) = moved_to {
            state
                .awaiting_commit
                .take_reached(to, &mut due.acknowledged);
            self.send_leader_offsets(state);
        }
        due
    }

    /// Moves a follower's high watermark and log start to those of its leader, as far as it has
    /// flushed its own log. Returns the session if it is to be acknowledged.
    pub(super) fn advance_follower(
        &self,
        state: &mut ReplicaState,
        due: &mut DueWaiters,
    ) -> Option<StreamingSession> {
        let session = state.follower_mut()?.streaming.as_ref()?;
        let (leader_offsets, are_known) = (session.leader_offsets, session.has_leader_offsets);
        // After a crash the leader's high watermark may be below acknowledged records.
        let needed_end = leader_offsets.high_watermark.max(session.leader_end);
        if are_known && needed_end <= state.flushed_end {
            self.set_end_verified(state);
        }
        let to = leader_offsets.high_watermark.min(state.flushed_end);
        if to > state.high_watermark {
            self.move_high_watermark(state, to, due);
        }
        let session = state.follower_mut()?.streaming.as_mut()?;
        if leader_offsets.log_start > session.acked_log_start {
            self.log
                .advance_log_start(leader_offsets.log_start, StartReason::Leader);
        }
        // Also if the metadata of a tiered topic has moved it.
        session.acked_log_start = self.log.offsets().log_start;
        Some(session.clone())
    }

    fn move_high_watermark(&self, state: &mut ReplicaState, to: Offset, due: &mut DueWaiters) {
        state.high_watermark = to;
        self.log.advance_high_watermark(to);
        let last_stable = if state.readers.has_read_committed() {
            self.log.offsets().last_stable
        } else {
            to
        };
        state
            .readers
            .take_readable(to, last_stable, &mut due.readers);
    }
}

impl LogListener for Partition {
    fn is_leader(&self) -> bool {
        self.led_epoch().is_some()
    }

    fn flushed(&self, end: Offset) {
        let (session, due) = {
            let mut state = self.state.lock();
            let has_room = state.flushed_end < end;
            state.flushed_end = state.flushed_end.max(end);
            if let Some(leader) = state.leader_mut() {
                if has_room {
                    leader.isr_planner.set_leader_is_full(false);
                }
                leader.isr.flushed(self.node, end);
                if let Some(subscribers) = &leader.subscribers
                    && subscribers.flushed(end)
                {
                    self.signals.led_partitions_changed();
                }
            }
            let mut due = self.advance_leader(&mut state);
            (self.advance_follower(&mut state, &mut due), due)
        };
        due.notify();
        if let Some(session) = session {
            session.acknowledge(self.id, end);
        }
    }

    fn refused(&self, from: Offset) {
        let mut due = DueWaiters::default();
        let session = {
            let mut state = self.state.lock();
            state.lost_appends += 1;
            state.awaiting_flush.take_from(from, &mut due.disk_full);
            state.awaiting_commit.take_from(from, &mut due.disk_full);
            self.on_disk_full(&mut state);
            match &mut state.role {
                Role::Leader(leader) => {
                    leader.epoch_start = leader.epoch_start.min(from);
                    if let Some(subscribers) = &leader.subscribers
                        && subscribers.lower_epoch_start(from)
                    {
                        self.signals.led_partitions_changed();
                    }
                    None
                }
                Role::Follower(follower) => follower.streaming.take(),
                Role::LeaderElect(_) | Role::Offline | Role::Closed => None,
            }
        };
        due.notify();
        if let Some(session) = session {
            session.reject(self.id, RejectReason::DiskFull);
        }
    }
}

/// Waiters whose wait is over, grouped by their outcome. They are notified after all locks are
/// released.
#[derive(Default)]
pub(super) struct DueWaiters {
    pub(super) acknowledged: DueAcks,
    pub(super) below_minimum: DueAcks,
    pub(super) disk_full: DueAcks,
    pub(super) not_leader: DueAcks,
    pub(super) readers: DueReaders,
}

impl DueWaiters {
    pub(super) fn append(&mut self, other: Self) {
        self.acknowledged.extend(other.acknowledged);
        self.below_minimum.extend(other.below_minimum);
        self.disk_full.extend(other.disk_full);
        self.not_leader.extend(other.not_leader);
        self.readers.extend(other.readers);
    }

    pub(super) fn notify(self) {
        for ack in self.acknowledged {
            ack.waiter.settled(ack.slot, Ok(()));
        }
        for ack in self.below_minimum {
            ack.waiter
                .settled(ack.slot, Err(PartitionError::NotEnoughReplicasAfterAppend));
        }
        for ack in self.disk_full {
            ack.waiter
                .settled(ack.slot, Err(AppendError::DiskFull.into()));
        }
        for ack in self.not_leader {
            ack.waiter.settled(ack.slot, Err(PartitionError::NotLeader));
        }
        waiters::notify_readers(self.readers);
    }
}
