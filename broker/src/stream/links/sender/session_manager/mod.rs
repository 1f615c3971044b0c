//! The replication sessions of one link, on the leader. They decide what to send next, and leave
//! I/O to the link.
//!
//! A session on the live lane subscribes to appended records as soon as the follower is ready, and
//! reads from the log only the records before them. If there are many, or if the live queue
//! overflows, the partition moves to the catch-up lane. That lane reads the log until little is
//! left. When the follower has flushed everything that was sent, the partition moves back.
//!
//! Each move opens a new session, which starts at the follower's flushed end. So a partition is on
//! one lane at a time.

mod producers;
mod records;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use chronik_base::ids::{Offset, TopicPartition};
pub(super) use producers::ProducerRead;
use records::NEARLY_CAUGHT_UP_BYTES;
pub(super) use records::{LogRead, READ_BYTES};
use tokio::time::Instant;

use super::live_queue::LiveQueue;
use super::session::{ReadProgress, ReplicationSession, SessionNumbers, SessionPhase};
use crate::stream::links::backoff::Retries;
use crate::stream::links::error::LinkError;
use crate::stream::links::frame::{BrokerIdentity, Frame, Lane, PartitionAck, PartitionSession};
use crate::stream::links::metrics::SessionCounts;
use crate::stream::links::partition_map::PartitionMap;
use crate::stream::replication::{
    FollowerState, LeaderOffsets, LeaderReplicas, LedPartition, NotLeading, RejectReason, SessionId,
};

/// What the link has to do after a step.
#[derive(Debug, Default)]
pub(super) struct SessionOutput {
    /// To send, in order.
    pub(super) frames: Vec<Frame>,
    /// Partitions that move to the other lane.
    pub(super) hand_over: Vec<LedPartition>,
}

/// Dropped with its link, which ends all sessions.
pub(super) struct SessionManager {
    lane: Lane,
    follower: BrokerIdentity,
    leaders: Arc<dyn LeaderReplicas>,
    numbers: Arc<SessionNumbers>,
    queue: Arc<LiveQueue>,
    sessions: PartitionMap<ReplicationSession>,
    /// The sessions in `SessionPhase::BackingOff`, by the end of their delay.
    backing_off: BTreeSet<(Instant, TopicPartition)>,
    /// The sessions in `SessionPhase::ReadingLog`, by their turn.
    read_order: BTreeSet<(u64, TopicPartition)>,
    last_turn: u64,
    /// The sessions in `SessionPhase::ReadingProducers` whose read has not begun.
    producer_reads: BTreeSet<TopicPartition>,
    /// The partitions that have left for the catch-up lane, and have not resumed here since.
    catching_up: BTreeSet<TopicPartition>,
    /// The newest high watermarks and log starts that the follower has not been sent.
    unsent_offsets: PartitionMap<LeaderOffsets>,
    /// Records sent and not acknowledged.
    in_flight: u64,
    /// The batch whose acknowledgement is timed: its partition, its end, and when it was sent.
    timed_batch: Option<(TopicPartition, Offset, Instant)>,
    counts: SessionCounts,
}

impl SessionManager {
    pub(super) fn new(
        lane: Lane,
        follower: BrokerIdentity,
        leaders: Arc<dyn LeaderReplicas>,
        numbers: Arc<SessionNumbers>,
        queue: Arc<LiveQueue>,
    ) -> Self {
        Self {
            lane,
            follower,
            leaders,
            numbers,
            queue,
            sessions: PartitionMap::default(),
            backing_off: BTreeSet::new(),
            read_order: BTreeSet::new(),
            last_turn: 0,
            producer_reads: BTreeSet::new(),
            catching_up: BTreeSet::new(),
            unsent_offsets: PartitionMap::default(),
            in_flight: 0,
            timed_batch: None,
            counts: SessionCounts::default(),
        }
    }

    /// Opens a session for a partition, in place of its earlier one.
    pub(super) fn open(&mut self, led: LedPartition, output: &mut SessionOutput) {
        self.close(led.partition);
        self.open_after(Retries::default(), led, output);
    }

    fn open_after(&mut self, backoff: Retries, led: LedPartition, output: &mut SessionOutput) {
        let id = SessionId {
            epoch: led.epoch,
            number: self.numbers.next(),
        };
        self.counts.sessions += 1;
        let session = ReplicationSession {
            led,
            id,
            phase: SessionPhase::AwaitingState,
            acked_end: Offset::FIRST,
            backoff,
        };
        let partition = led.partition;
        self.sessions.insert(partition, session);
        output
            .frames
            .push(Frame::OpenSession(PartitionSession { partition, id }));
    }

    /// Ends the session of a partition.
    pub(super) fn close(&mut self, partition: TopicPartition) -> Option<LedPartition> {
        let session = self.sessions.swap_remove(&partition)?;
        self.unsent_offsets.swap_remove(&partition);
        self.in_flight -= session.in_flight();
        self.timed_batch.take_if(|it| it.0 == partition);
        match &session.phase {
            SessionPhase::BackingOff { until } => {
                self.backing_off.remove(&(*until, partition));
            }
            SessionPhase::ReadingLog(reading) => {
                self.read_order.remove(&(reading.turn, partition));
                let live_batches = reading.live_batches.iter();
                self.queue
                    .release(live_batches.map(|batch| batch.bytes.len()).sum());
            }
            SessionPhase::ReadingProducers(_) => {
                self.producer_reads.remove(&partition);
            }
            SessionPhase::AwaitingState
            | SessionPhase::AwaitingReady { .. }
            | SessionPhase::Streaming { .. }
            | SessionPhase::AwaitingFlush { .. } => {}
        }
        if session.is_subscribed() {
            self.leaders.unsubscribe(session.led, &*self.queue);
            self.queue.mark_unsubscribed(partition);
        }
        Some(session.led)
    }

    /// Moves a partition from a live lane to the catch-up lane, or back.
    fn hand_over(&mut self, partition: TopicPartition, output: &mut SessionOutput) {
        if self.lane != Lane::CatchUp {
            self.catching_up.insert(partition);
        }
        output.hand_over.extend(self.close(partition));
    }

    /// Handles a frame from the follower. An error closes the link, because the follower broke the
    /// protocol.
    pub(super) fn handle_frame(
        &mut self,
        frame: Frame,
        now: Instant,
        output: &mut SessionOutput,
    ) -> Result<(), LinkError> {
        match frame {
            Frame::FollowerState(session, state) => self.handle_state(session, &state, now, output),
            Frame::Ready(session) => self.handle_ready(session, now),
            Frame::Ack(acks) => {
                for ack in acks {
                    self.handle_ack(ack, now, output)?;
                }
            }
            Frame::RejectSession(session, reason) => self.handle_reject(session, &reason, now),
            Frame::Heartbeat => {}
            other => return Err(LinkError::UnexpectedFrame(other.name())),
        }
        Ok(())
    }

    fn handle_state(
        &mut self,
        session: PartitionSession,
        state: &FollowerState,
        now: Instant,
        output: &mut SessionOutput,
    ) {
        let Some(current) = find_current(&mut self.sessions, session)
            .filter(|current| matches!(current.phase, SessionPhase::AwaitingState))
        else {
            return;
        };
        let (led, leaders) = (current.led, &self.leaders);
        // One that comes back has fallen behind again while it changed lanes.
        let may_leave = self.lane != Lane::CatchUp && !self.catching_up.remove(&led.partition);
        match leaders.resume_point(led, self.follower.node, state) {
            Ok(resume_point) if resume_point.remote_prefix.is_some() => {
                current.phase = SessionPhase::ReadingProducers(Box::new(resume_point));
                self.producer_reads.insert(session.partition);
            }
            Ok(resume_point)
                if may_leave && is_far_behind(&**leaders, led, resume_point.start_at) =>
            {
                self.hand_over(led.partition, output);
            }
            Ok(resume_point) => {
                current.phase = SessionPhase::AwaitingReady {
                    start_at: resume_point.start_at,
                };
                output
                    .frames
                    .push(Frame::ResumePoint(session, resume_point));
            }
            Err(NotLeading) => self.back_off(session.partition, now),
        }
    }

    fn handle_ready(&mut self, session: PartitionSession, now: Instant) {
        let partition = session.partition;
        let Some(current) = find_current(&mut self.sessions, session) else {
            return;
        };
        let SessionPhase::AwaitingReady { start_at } = current.phase else {
            return;
        };
        let (led, leaders) = (current.led, &self.leaders);
        self.queue.drop_unsubscribed();
        let live_from = match self.lane {
            Lane::Live(_) => leaders
                .subscribe(led, self.follower.node, self.queue.clone())
                .map(Some),
            Lane::CatchUp => Ok(None),
        };
        let started = live_from.and_then(|live_from| Ok((live_from, leaders.leader_offsets(led)?)));
        let Ok((live_from, leader_offsets)) = started else {
            return self.back_off(partition, now);
        };
        current.acked_end = start_at;
        self.unsent_offsets.insert(partition, leader_offsets);
        // A follower that is ahead of the leader's flush skips the first batches of the queue.
        if live_from.is_some_and(|live_from| live_from <= start_at) {
            current.phase = SessionPhase::Streaming { position: start_at };
        } else {
            current.phase = SessionPhase::ReadingLog(ReadProgress {
                position: start_at,
                turn: 0,
                bytes: 0,
                live_from,
                live_batches: VecDeque::new(),
            });
            self.move_to_end_of_read_order(partition);
        }
    }

    fn handle_ack(
        &mut self,
        ack: PartitionAck,
        now: Instant,
        output: &mut SessionOutput,
    ) -> Result<(), LinkError> {
        let flushed_end = ack.offsets.flushed_end;
        let Some(current) = find_current(&mut self.sessions, ack.session) else {
            return Ok(());
        };
        let Some(position) = current.position() else {
            return Err(LinkError::UnexpectedFrame("Ack"));
        };
        if flushed_end > position {
            return Err(LinkError::AckBeyondSent);
        }
        let newly_acked = flushed_end.since(current.acked_end);
        if current.is_ready() && newly_acked > 0 {
            current.acked_end = flushed_end;
            current.backoff = Retries::default();
            self.in_flight -= newly_acked;
            let partition = ack.session.partition;
            if let Some((.., sent_at)) = self
                .timed_batch
                .take_if(|it| it.0 == partition && it.1 <= flushed_end)
            {
                self.counts.ack_latency = Some(now - sent_at);
            }
        }
        self.leaders.on_follower_ack(
            current.led,
            self.follower.node,
            self.follower.epoch,
            ack.offsets,
        );
        if matches!(current.phase, SessionPhase::AwaitingFlush { .. })
            && current.acked_end == position
        {
            self.hand_over(ack.session.partition, output);
        }
        Ok(())
    }

    fn handle_reject(&mut self, session: PartitionSession, reason: &RejectReason, now: Instant) {
        let partition = session.partition;
        let Some(current) = find_current(&mut self.sessions, session) else {
            return;
        };
        let led = current.led;
        self.counts.rejects += 1;
        tracing::debug!(
            %partition, follower = %self.follower.node, lane = %self.lane,
            "session rejected: {reason}"
        );
        self.back_off(partition, now);
        self.leaders
            .on_session_end(led, self.follower.node, Some(reason));
    }

    /// Ends a session, and schedules the next one.
    fn back_off(&mut self, partition: TopicPartition, now: Instant) {
        let Some(mut backoff) = self.sessions.get(&partition).map(|session| session.backoff) else {
            return;
        };
        let led = self.close(partition).expect("the session was just found");
        let until = now + backoff.next_delay();
        self.backing_off.insert((until, partition));
        let session = ReplicationSession {
            led,
            // No session has this number, so frames of the ended one are ignored.
            id: SessionId {
                epoch: led.epoch,
                number: 0,
            },
            phase: SessionPhase::BackingOff { until },
            acked_end: Offset::FIRST,
            backoff,
        };
        self.sessions.insert(partition, session);
    }

    /// Opens the sessions whose delay is over.
    pub(super) fn reopen_sessions(&mut self, now: Instant, output: &mut SessionOutput) {
        while self.next_reopen_at().is_some_and(|until| until <= now) {
            let (_, partition) = self.backing_off.pop_first().expect("one is due");
            let ended = &self.sessions[&partition];
            self.open_after(ended.backoff, ended.led, output);
        }
    }

    pub(super) fn next_reopen_at(&self) -> Option<Instant> {
        self.backing_off.first().map(|(until, _)| *until)
    }

    pub(super) fn partition_count(&self) -> usize {
        self.sessions.len()
    }

    /// Records sent and not acknowledged.
    pub(super) fn in_flight(&self) -> u64 {
        self.in_flight
    }

    /// What was counted since the last call.
    pub(super) fn take_counts(&mut self) -> SessionCounts {
        std::mem::take(&mut self.counts)
    }
}

impl Drop for SessionManager {
    fn drop(&mut self) {
        while let Some((&partition, _)) = self.sessions.last() {
            let led = self.close(partition).expect("the session was just found");
            self.leaders.on_session_end(led, self.follower.node, None);
        }
    }
}

/// The session that a frame belongs to. `None` if the session has ended: its last frames may still
/// arrive after the next one has opened.
fn find_current(
    sessions: &mut PartitionMap<ReplicationSession>,
    session: PartitionSession,
) -> Option<&mut ReplicationSession> {
    sessions
        .get_mut(&session.partition)
        .filter(|current| current.id == session.id)
}

/// Whether a follower whose log ends here lacks so many committed records that they should be sent as
/// background work. No producer waits for such a follower.
fn is_far_behind(leaders: &dyn LeaderReplicas, led: LedPartition, end: Offset) -> bool {
    (leaders.leader_offsets(led)).is_ok_and(|offsets| end < offsets.high_watermark)
        && (leaders.bytes_from(led, end)).is_ok_and(|bytes| bytes > NEARLY_CAUGHT_UP_BYTES as u64)
}
