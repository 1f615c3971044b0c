//! What a leader sends, step by step.

use super::*;
use crate::stream::links::frame::PartitionProgress;
use crate::stream::links::sender::live_queue::QueueBudget;
use crate::stream::links::testing::{
    FakeLeaders, LeaderEvent, batch, identity, large_batch, led_partition, session,
};
use crate::stream::replication::{AppendSubscriber, FollowerOffsets};

/// A leader with one follower, node 2, on one lane.
struct Leader {
    leaders: Arc<FakeLeaders>,
    queue: Arc<LiveQueue>,
    sessions: SessionManager,
    now: Instant,
}

impl Leader {
    fn new(lane: Lane, queue_bytes: usize) -> Self {
        let leaders = Arc::new(FakeLeaders::default());
        let queue = Arc::new(LiveQueue::new(QueueBudget::new(queue_bytes)));
        let sessions = SessionManager::new(
            lane,
            identity(2, 7),
            leaders.clone(),
            Arc::default(),
            queue.clone(),
        );
        Self {
            leaders,
            queue,
            sessions,
            now: Instant::now(),
        }
    }

    /// Leads partition 0 with this many records in its log, and opens a session for it.
    fn with_records(lane: Lane, records: i64) -> Self {
        let mut leader = Self::new(lane, 1 << 20);
        leader.leaders.lead(0, &[2]);
        for base in 0..records {
            leader.leaders.append(0, batch(base, base + 1));
        }
        leader.open_session(0);
        leader
    }

    fn step(
        &mut self,
        step: impl FnOnce(&mut SessionManager, &mut SessionOutput),
    ) -> SessionOutput {
        let mut output = SessionOutput::default();
        step(&mut self.sessions, &mut output);
        self.sessions.send_progress(&mut output);
        output
    }

    fn open_session(&mut self, index: i32) {
        self.step(|sessions, output| sessions.open(led_partition(index), output));
    }

    fn receive(&mut self, frame: Frame) -> SessionOutput {
        let now = self.now;
        self.step(|sessions, output| {
            sessions
                .handle_frame(frame, now, output)
                .expect("the follower keeps to the protocol");
        })
    }

    /// Receives `FollowerState` and `Ready` from a follower that has all records below `end`.
    /// Returns the answer to `Ready`.
    fn start_session(&mut self, session: PartitionSession, end: i64) -> SessionOutput {
        let answer = self.receive_state(session, end);
        assert!(
            matches!(&answer.frames[..], [Frame::ResumePoint(_, point)] if point.start_at.get() == end)
        );
        self.receive(Frame::Ready(session))
    }

    fn receive_state(&mut self, session: PartitionSession, end: i64) -> SessionOutput {
        let end = Offset::new(end);
        let state = FollowerState {
            epochs: vec![],
            local_start: Offset::FIRST,
            flushed_end: end,
            high_watermark: None,
            starts_at_remote_end: false,
        };
        self.receive(Frame::FollowerState(session, state))
    }

    fn take_live_updates(&mut self) -> SessionOutput {
        let (updates, now) = (self.queue.take(usize::MAX), self.now);
        self.step(|sessions, output| sessions.handle_live_updates(updates, now, output))
    }

    fn read_log(&mut self) -> SessionOutput {
        let read = self.sessions.next_read(|_| false).expect("a read is due");
        let chunk = self
            .leaders
            .read(read.led, read.follower, read.from, READ_BYTES);
        let now = self.now;
        self.step(|sessions, output| sessions.handle_read(read, chunk, now, output))
    }

    /// Returns the partitions that move to the other lane.
    fn receive_ack(
        &mut self,
        session: PartitionSession,
        end: i64,
    ) -> Result<Vec<LedPartition>, LinkError> {
        let ack = PartitionAck {
            session,
            offsets: FollowerOffsets::flushed_to(Offset::new(end)),
        };
        let mut output = SessionOutput::default();
        self.sessions
            .handle_frame(Frame::Ack(vec![ack]), self.now, &mut output)?;
        Ok(output.hand_over)
    }
}

/// The end offsets of the batches that were sent.
fn sent_ends(output: &SessionOutput) -> Vec<i64> {
    let end = |frame: &Frame| {
        if let Frame::Append(_, batch) = frame {
            Some(batch.end.get())
        } else {
            None
        }
    };
    output.frames.iter().filter_map(end).collect()
}

/// A leader whose local start is 2, with a session that waits for the producers' state there.
fn with_new_follower() -> (Leader, ProducerRead) {
    let mut leader = Leader::with_records(Lane::Live(0), 3);
    leader.leaders.set_local_start(0, 2);
    let state = FollowerState {
        epochs: vec![],
        local_start: Offset::FIRST,
        flushed_end: Offset::FIRST,
        high_watermark: None,
        starts_at_remote_end: false,
    };
    let answer = leader.receive(Frame::FollowerState(session(0, 1), state));
    assert_eq!(answer.frames, []);
    let read = leader.sessions.next_producer_read().expect("a read is due");
    assert_eq!(leader.sessions.next_producer_read(), None);
    (leader, read)
}

#[test]
fn rule_19_a_resume_point_above_the_log_start_waits_for_the_producers() {
    let (mut leader, read) = with_new_follower();
    let (producers, now) = (leader.leaders.read_producers(read.led, read.at), leader.now);
    let output =
        leader.step(|sessions, output| sessions.handle_producers(read, producers, now, output));
    let [Frame::ResumePoint(_, point)] = &output.frames[..] else {
        panic!("{output:?}")
    };
    let prefix = point.remote_prefix.as_ref().expect("it has one");
    assert_eq!(prefix.producers, "producers at 2");
    leader.receive(Frame::Ready(session(0, 1)));
    assert_eq!(sent_ends(&leader.read_log()), [3]);
}

#[test]
fn rule_19_producers_that_cannot_be_read_or_come_too_late_are_not_sent() {
    let (mut leader, read) = with_new_follower();
    let now = leader.now;
    let output = leader
        .step(|sessions, output| sessions.handle_producers(read, Err(NotLeading), now, output));
    assert_eq!(output.frames, []);
    assert!(leader.sessions.next_reopen_at().is_some());

    let (mut leader, read) = with_new_follower();
    leader.open_session(0);
    let producers = leader.leaders.read_producers(read.led, read.at);
    let output =
        leader.step(|sessions, output| sessions.handle_producers(read, producers, now, output));
    assert_eq!(output.frames, []);
}

#[test]
fn a_follower_that_has_all_records_needs_no_read() {
    let mut leader = Leader::with_records(Lane::Live(0), 3);
    let output = leader.start_session(session(0, 1), 3);
    assert!(
        matches!(&output.frames[..], [Frame::Progress(_)]),
        "{output:?}"
    );
    leader.leaders.append(0, batch(3, 5));
    assert_eq!(sent_ends(&leader.take_live_updates()), [5]);
    assert_eq!(leader.sessions.in_flight(), 2);
    leader.receive_ack(session(0, 1), 5).unwrap();
    assert_eq!(leader.sessions.in_flight(), 0);
    assert_eq!(leader.leaders.events(), [LeaderEvent::Acked(0, 2, 5)]);
}

#[test]
fn records_from_the_log_and_live_batches_join_without_gap_or_overlap() {
    let mut leader = Leader::with_records(Lane::Live(0), 4);
    leader.start_session(session(0, 1), 1);
    leader.leaders.append(0, batch(4, 5));
    assert_eq!(
        sent_ends(&leader.take_live_updates()),
        [] as [i64; 0],
        "live records wait for those from the log"
    );
    let read = leader.sessions.next_read(|_| false).unwrap();
    let chunk = leader
        .leaders
        .read(read.led, read.follower, read.from, READ_BYTES);
    leader.leaders.append(0, batch(5, 6));
    leader.take_live_updates();
    let now = leader.now;
    let output = leader.step(|sessions, output| sessions.handle_read(read, chunk, now, output));
    assert_eq!(sent_ends(&output), [2, 3, 4, 5, 6]);
    leader.leaders.append(0, batch(6, 7));
    assert_eq!(sent_ends(&leader.take_live_updates()), [7]);
    assert_eq!(leader.queue.bytes(), 0, "the queue is empty again");
}

#[test]
fn a_partition_far_behind_moves_to_the_catch_up_lane() {
    let mut leader = Leader::new(Lane::Live(0), 1 << 20);
    leader.leaders.lead(0, &[2]);
    for base in 0..7 {
        leader.leaders.append(0, large_batch(base, READ_BYTES));
    }
    leader.open_session(0);
    leader.start_session(session(0, 1), 0);
    let handed_over: Vec<_> = (0..5).map(|_| leader.read_log().hand_over).collect();
    assert_eq!(handed_over.concat(), [led_partition(0)]);
    assert!(!leader.leaders.has_subscribers(0));
    assert_eq!(leader.sessions.partition_count(), 0);
}

#[test]
fn a_follower_that_lacks_many_committed_records_gets_none_on_the_live_lane_until_it_returns() {
    let mut leader = Leader::new(Lane::Live(0), 1 << 20);
    leader.leaders.lead(0, &[2]);
    for base in 0..3 {
        leader.leaders.append(0, large_batch(base, READ_BYTES));
    }
    leader.leaders.set_high_watermark(0, 2);
    let mut numbers = 1..;
    let leaves = [0, 0, 2, 1].map(|end| {
        leader.open_session(0);
        let answer = leader.receive_state(session(0, numbers.next().expect("endless")), end);
        assert_eq!(answer.frames.len() + answer.hand_over.len(), 1);
        answer.hand_over == [led_partition(0)]
    });
    assert_eq!(leaves, [true, false, false, true]);
}

#[test]
fn a_partition_returns_to_the_live_lane_when_the_follower_has_flushed_nearly_everything() {
    let mut leader = Leader::new(Lane::CatchUp, 1 << 20);
    leader.leaders.lead(0, &[2]);
    for base in 0..3 {
        leader.leaders.append(0, large_batch(base, READ_BYTES));
    }
    leader.open_session(0);
    leader.start_session(session(0, 1), 0);
    let reads: Vec<_> = (0..4).map(|_| leader.read_log()).collect();
    let ends: Vec<_> = reads.iter().flat_map(sent_ends).collect();
    assert_eq!(ends, [1, 2, 3]);
    assert_eq!(
        reads[3].hand_over,
        [],
        "a new session would discard records that are not flushed"
    );
    // The live lane will send what is appended from now on, however much it is.
    leader.leaders.append(0, large_batch(3, READ_BYTES));
    for flushed in 1..3 {
        assert_eq!(leader.receive_ack(session(0, 1), flushed).unwrap(), []);
        assert_eq!(leader.sessions.next_read(|_| false), None, "{flushed}");
    }
    assert_eq!(
        leader.receive_ack(session(0, 1), 3).unwrap(),
        [led_partition(0)]
    );
    assert_eq!(leader.sessions.partition_count(), 0);
    assert!(
        !leader.leaders.has_subscribers(0),
        "the catch-up lane never subscribes"
    );
}

#[test]
fn a_short_read_that_is_not_the_last_leaves_the_partition_on_the_catch_up_lane() {
    let mut leader = Leader::new(Lane::CatchUp, 1 << 20);
    leader.leaders.lead(0, &[2]);
    leader.leaders.append(0, batch(0, 1));
    leader.leaders.append(0, large_batch(1, READ_BYTES));
    leader.leaders.append(0, batch(2, 3));
    leader.open_session(0);
    leader.start_session(session(0, 1), 0);
    let handed_over = [1, 2, 3].map(|end| {
        assert_eq!(leader.read_log().hand_over, []);
        let acked = leader.receive_ack(session(0, 1), end);
        acked.expect("the batch was sent").len()
    });
    assert_eq!(handed_over, [0, 0, 1]);
}

#[test]
fn partitions_take_turns_to_read() {
    let mut leader = Leader::new(Lane::CatchUp, 1 << 20);
    for index in 0..3 {
        leader.leaders.lead(index, &[2]);
        for base in 0..2 {
            leader.leaders.append(index, large_batch(base, READ_BYTES));
        }
        leader.open_session(index);
        leader.start_session(session(index, 1 + index as u64), 0);
    }
    let turns = [(); 5].map(|()| leader.sessions.next_read(|_| false).unwrap().led);
    assert_eq!(turns, [0, 1, 2, 0, 1].map(led_partition));
    let without_2 = [(); 2].map(|()| {
        let read = leader
            .sessions
            .next_read(|partition| *partition == led_partition(2).partition);
        read.unwrap().led
    });
    assert_eq!(without_2, [0, 1].map(led_partition));
    assert_eq!(leader.sessions.next_read(|_| true), None);
    assert_eq!(
        leader.sessions.next_read(|_| false).unwrap().led,
        led_partition(2),
        "the partition that had to wait is next"
    );
}

#[test]
fn a_partition_that_overflows_the_live_queue_moves_to_the_catch_up_lane() {
    let mut leader = Leader::new(Lane::Live(0), 10);
    leader.leaders.lead(0, &[2]);
    leader.open_session(0);
    leader.start_session(session(0, 1), 0);
    leader.leaders.append(0, batch(0, 1));
    leader.leaders.append(0, batch(1, 2));
    let output = leader.take_live_updates();
    assert_eq!(sent_ends(&output), [1]);
    assert_eq!(output.hand_over, [led_partition(0)]);
    assert!(!leader.leaders.has_subscribers(0));
    assert_eq!(leader.queue.bytes(), 0);
    assert_eq!(leader.sessions.take_counts().overflows, 1);
}

#[test]
fn rule_5_acks_of_another_session_are_dropped() {
    let mut leader = Leader::with_records(Lane::Live(0), 3);
    leader.start_session(session(0, 1), 3);
    leader.open_session(0);
    leader.receive_ack(session(0, 1), 3).unwrap();
    assert_eq!(leader.leaders.events(), []);
    let late_ready = leader.receive(Frame::Ready(session(0, 1)));
    assert!(late_ready.frames.is_empty());
}

#[test]
fn an_acknowledgement_of_records_that_were_never_sent_closes_the_link() {
    let mut leader = Leader::with_records(Lane::Live(0), 3);
    assert!(
        matches!(
            leader.receive_ack(session(0, 1), 0),
            Err(LinkError::UnexpectedFrame("Ack"))
        ),
        "the session has no start yet"
    );
    leader.start_session(session(0, 1), 2);
    assert!(matches!(
        leader.receive_ack(session(0, 1), 3),
        Err(LinkError::AckBeyondSent)
    ));
    leader.read_log();
    leader.receive_ack(session(0, 1), 3).unwrap();
}

#[test]
fn a_rejected_session_is_reported_and_opened_again_after_a_delay() {
    let mut leader = Leader::with_records(Lane::Live(0), 3);
    leader.start_session(session(0, 1), 3);
    leader.receive(Frame::RejectSession(session(0, 1), RejectReason::DiskFull));
    assert_eq!(
        leader.leaders.events(),
        [LeaderEvent::Lost(0, 2, Some(RejectReason::DiskFull))]
    );
    assert!(!leader.leaders.has_subscribers(0));
    let reopen_at = leader.sessions.next_reopen_at().unwrap();
    let first_delay = reopen_at - leader.now;
    let now = leader.now;
    let early = leader.step(|sessions, output| sessions.reopen_sessions(now, output));
    assert!(early.frames.is_empty());
    let due = leader.step(|sessions, output| sessions.reopen_sessions(reopen_at, output));
    assert_eq!(due.frames, [Frame::OpenSession(session(0, 2))]);
    leader.receive(Frame::RejectSession(session(0, 1), RejectReason::Stale));
    assert_eq!(
        leader.leaders.events().len(),
        1,
        "a rejection of the earlier session is ignored"
    );
    leader.now = reopen_at;
    leader.receive(Frame::RejectSession(
        session(0, 2),
        RejectReason::NotYetKnown,
    ));
    assert!(
        leader.sessions.next_reopen_at().unwrap() - reopen_at > first_delay,
        "the delay grows"
    );
}

#[test]
fn a_session_ends_with_the_leadership() {
    let mut leader = Leader::with_records(Lane::Live(0), 3);
    leader.start_session(session(0, 1), 1);
    leader.leaders.resign(0);
    assert_eq!(sent_ends(&leader.read_log()), [] as [i64; 0]);
    assert!(
        leader.sessions.next_reopen_at().is_some(),
        "it is opened again unless the lane closes it"
    );
    assert_eq!(
        leader.sessions.close(led_partition(0).partition),
        Some(led_partition(0))
    );
    assert_eq!(leader.sessions.next_reopen_at(), None);
}

#[test]
fn only_the_newest_leader_offsets_are_sent_and_only_to_a_ready_follower() {
    let mut leader = Leader::with_records(Lane::Live(0), 3);
    let offsets = |high_watermark| LeaderOffsets {
        high_watermark: Offset::new(high_watermark),
        log_start: Offset::FIRST,
    };
    leader.queue.moved(led_partition(0), offsets(1));
    assert!(leader.take_live_updates().frames.is_empty());
    leader.start_session(session(0, 1), 3);
    leader.queue.moved(led_partition(0), offsets(2));
    leader.queue.moved(led_partition(0), offsets(3));
    let progress = PartitionProgress {
        session: session(0, 1),
        offsets: offsets(3),
    };
    assert_eq!(
        leader.take_live_updates().frames,
        [Frame::Progress(vec![progress])]
    );
}

#[test]
fn a_lost_link_is_reported_for_each_partition() {
    let mut leader = Leader::with_records(Lane::Live(0), 3);
    leader.start_session(session(0, 1), 3);
    let leaders = leader.leaders.clone();
    drop(leader);
    assert_eq!(leaders.events(), [LeaderEvent::Lost(0, 2, None)]);
    assert!(!leaders.has_subscribers(0));
}

#[test]
fn a_link_that_ends_late_leaves_the_next_one_subscribed() {
    let mut leader = Leader::with_records(Lane::Live(0), 3);
    leader.start_session(session(0, 1), 3);
    let queue = Arc::new(LiveQueue::new(QueueBudget::new(1 << 20)));
    let sessions = SessionManager::new(
        Lane::Live(0),
        identity(2, 7),
        leader.leaders.clone(),
        Arc::default(),
        queue.clone(),
    );
    let earlier = std::mem::replace(&mut leader.sessions, sessions);
    leader.queue = queue;
    leader.open_session(0);
    leader.start_session(session(0, 1), 3);
    drop(earlier);
    leader.leaders.append(0, batch(3, 4));
    assert_eq!(sent_ends(&leader.take_live_updates()), [4]);
}

#[test]
fn frames_that_only_leaders_send_close_the_link() {
    let mut leader = Leader::with_records(Lane::Live(0), 0);
    let frame = Frame::OpenSession(session(0, 1));
    let result = leader
        .sessions
        .handle_frame(frame, leader.now, &mut SessionOutput::default());
    assert!(matches!(
        result,
        Err(LinkError::UnexpectedFrame("OpenSession"))
    ));
}
