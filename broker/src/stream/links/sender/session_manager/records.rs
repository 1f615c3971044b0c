//! How sessions send batches: those read from the log, and those that arrive as they are appended.

use chronik_base::ids::{NodeId, Offset, TopicPartition};
use tokio::time::Instant;

use super::{SessionManager, SessionOutput, find_current};
use crate::stream::links::codec::MAX_ENTRIES;
use crate::stream::links::frame::{Frame, Lane, PartitionProgress, PartitionSession};
use crate::stream::links::sender::live_queue::LiveUpdates;
use crate::stream::links::sender::session::{ReadProgress, ReplicationSession, SessionPhase};
use crate::stream::replication::{LedPartition, LogChunk, NotLeading, ReplicatedBatch, SessionId};

/// Bytes that one read of the log asks for.
pub(crate) const READ_BYTES: usize = 1 << 20;
/// A session on the live lane that has to read more than this moves to the catch-up lane.
const MAX_LIVE_READ_BYTES: usize = 4 << 20;
/// A partition is nearly caught up once a read reaches the end of the log in fewer bytes than this.
pub(super) const NEARLY_CAUGHT_UP_BYTES: usize = READ_BYTES / 4;

/// A read of the log for one session. The link runs it, and passes the result to
/// `SessionManager::handle_read`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogRead {
    pub(crate) led: LedPartition,
    pub(crate) follower: NodeId,
    session: SessionId,
    pub(crate) from: Offset,
}

impl SessionManager {
    /// Handles what the live queue held.
    pub(crate) fn handle_live_updates(
        &mut self,
        updates: LiveUpdates,
        now: Instant,
        output: &mut SessionOutput,
    ) {
        for (led, batch) in updates.batches {
            self.handle_live_batch(led, batch, now, output);
        }
        for (led, offsets) in updates.leader_offsets {
            let session = self.sessions.get(&led.partition);
            if session.is_some_and(|session| session.led == led && session.is_ready()) {
                self.unsent_offsets.insert(led.partition, offsets);
            }
        }
        for partition in updates.overflowed {
            let session = self.sessions.get(&partition);
            if session.is_some_and(ReplicationSession::is_subscribed) {
                self.counts.overflows += 1;
                self.hand_over(partition, output);
            }
        }
    }

    fn handle_live_batch(
        &mut self,
        led: LedPartition,
        batch: ReplicatedBatch,
        now: Instant,
        output: &mut SessionOutput,
    ) {
        let bytes = batch.bytes.len();
        let session = self
            .sessions
            .get_mut(&led.partition)
            .filter(|session| session.led == led);
        match session.map(|session| &mut session.phase) {
            Some(SessionPhase::ReadingLog(reading)) if batch.end > reading.position => {
                // Its bytes are released when it is sent.
                reading.live_batches.push_back(batch);
                return;
            }
            Some(SessionPhase::Streaming { position }) if batch.previous == *position => {
                self.timed_batch
                    .get_or_insert((led.partition, batch.end, now));
                self.send(led.partition, batch, output);
            }
            Some(SessionPhase::Streaming { position }) if batch.end > *position => {
                tracing::error!(
                    partition = %led.partition, expected = %position, got = %batch.previous,
                    "gap in appended batches, the replication session restarts"
                );
                self.back_off(led.partition, now);
            }
            // The batch belongs to an earlier session, or was read from the log already.
            _ => {}
        }
        self.queue.release(bytes);
    }

    fn send(
        &mut self,
        partition: TopicPartition,
        batch: ReplicatedBatch,
        output: &mut SessionOutput,
    ) {
        let session = self
            .sessions
            .get_mut(&partition)
            .expect("the caller has found the session");
        let (SessionPhase::ReadingLog(ReadProgress { position, .. })
        | SessionPhase::Streaming { position }) = &mut session.phase
        else {
            unreachable!("only these phases send batches");
        };
        assert_eq!(
            batch.previous, *position,
            "batches are sent in order, without gaps"
        );
        *position = batch.end;
        self.in_flight += batch.end.since(batch.previous);
        self.counts.batches += 1;
        self.counts.batch_bytes += batch.bytes.len() as u64;
        let id = session.id;
        output
            .frames
            .push(Frame::Append(PartitionSession { partition, id }, batch));
    }

    /// Whether any session reads the log.
    pub(crate) fn has_reads(&self) -> bool {
        !self.read_order.is_empty()
    }

    /// Chooses the next read. Partitions take turns, except those for which `must_wait` is true.
    /// `handle_read` is called with the result before the next call.
    pub(crate) fn next_read(
        &mut self,
        mut must_wait: impl FnMut(&TopicPartition) -> bool,
    ) -> Option<LogRead> {
        let mut partitions = self.read_order.iter().map(|(_, partition)| *partition);
        let partition = partitions.find(|partition| !must_wait(partition))?;
        self.move_to_end_of_read_order(partition);
        let session = &self.sessions[&partition];
        Some(LogRead {
            led: session.led,
            follower: self.follower.node,
            session: session.id,
            from: session
                .position()
                .expect("a session that reads has a position"),
        })
    }

    pub(super) fn move_to_end_of_read_order(&mut self, partition: TopicPartition) {
        let session = self.sessions.get_mut(&partition);
        if let Some(SessionPhase::ReadingLog(reading)) = session.map(|session| &mut session.phase) {
            self.read_order.remove(&(reading.turn, partition));
            self.last_turn += 1;
            reading.turn = self.last_turn;
            self.read_order.insert((reading.turn, partition));
        }
    }

    /// Sends the records that a read returned, and decides how the session continues.
    pub(crate) fn handle_read(
        &mut self,
        read: LogRead,
        chunk: Result<LogChunk, NotLeading>,
        now: Instant,
        output: &mut SessionOutput,
    ) {
        let partition = read.led.partition;
        let session = PartitionSession {
            partition,
            id: read.session,
        };
        let Some(SessionPhase::ReadingLog(reading)) =
            find_current(&mut self.sessions, session).map(|session| &session.phase)
        else {
            return;
        };
        let continues = reading.position == read.from;
        let chunk = chunk
            .ok()
            .filter(|chunk| continues && is_contiguous(read.from, &chunk.batches));
        let Some(LogChunk { batches, is_last }) = chunk else {
            return self.back_off(partition, now);
        };
        let bytes: usize = batches.iter().map(|batch| batch.bytes.len()).sum();
        for batch in batches {
            self.send(partition, batch, output);
        }
        match self.lane {
            Lane::Live(_) => self.continue_live_session(partition, bytes, now, output),
            Lane::CatchUp => {
                let nearly_caught_up = is_last && bytes < NEARLY_CAUGHT_UP_BYTES;
                self.continue_catch_up_session(partition, nearly_caught_up, now, output);
            }
        }
    }

    /// Once everything before `live_from` is read, sends the records that arrived meanwhile, and
    /// streams from then on.
    fn continue_live_session(
        &mut self,
        partition: TopicPartition,
        bytes: usize,
        now: Instant,
        output: &mut SessionOutput,
    ) {
        let Some(session) = self.sessions.get_mut(&partition) else {
            return;
        };
        let SessionPhase::ReadingLog(reading) = &mut session.phase else {
            return;
        };
        reading.bytes += bytes;
        let live_from = reading
            .live_from
            .expect("a session on the live lane subscribes before it reads");
        if reading.position < live_from {
            if bytes == 0 {
                // This node stopped leading during the read, and truncated its log below `live_from`.
                self.back_off(partition, now);
            } else if reading.bytes > MAX_LIVE_READ_BYTES {
                self.hand_over(partition, output);
            }
            return;
        }
        self.read_order.remove(&(reading.turn, partition));
        let live_batches = std::mem::take(&mut reading.live_batches);
        let (led, position) = (session.led, reading.position);
        session.phase = SessionPhase::Streaming { position };
        for batch in live_batches {
            self.handle_live_batch(led, batch, now, output);
        }
    }

    /// A partition that is nearly caught up reads no more on this lane. It moves to the live lane
    /// when the follower has flushed everything that was sent, because a new session discards what
    /// is not flushed.
    fn continue_catch_up_session(
        &mut self,
        partition: TopicPartition,
        nearly_caught_up: bool,
        now: Instant,
        output: &mut SessionOutput,
    ) {
        let Some(session) = self.sessions.get_mut(&partition) else {
            return;
        };
        let SessionPhase::ReadingLog(reading) = &session.phase else {
            return;
        };
        let position = reading.position;
        match self.leaders.leader_offsets(session.led) {
            Err(NotLeading) => self.back_off(partition, now),
            Ok(_) if nearly_caught_up && position == session.acked_end => {
                self.hand_over(partition, output);
            }
            Ok(leader_offsets) => {
                self.unsent_offsets.insert(partition, leader_offsets);
                if nearly_caught_up {
                    self.read_order.remove(&(reading.turn, partition));
                    session.phase = SessionPhase::AwaitingFlush { position };
                }
            }
        }
    }

    /// Whether `send_progress` has something to send.
    pub(crate) fn has_progress(&self) -> bool {
        !self.unsent_offsets.is_empty()
    }

    /// Sends the high watermarks and log starts that have moved.
    pub(crate) fn send_progress(&mut self, output: &mut SessionOutput) {
        let unsent = self.unsent_offsets.drain(..);
        let progress: Vec<_> = unsent
            .filter_map(|(partition, offsets)| {
                let id = self.sessions.get(&partition)?.id;
                Some(PartitionProgress {
                    session: PartitionSession { partition, id },
                    offsets,
                })
            })
            .collect();
        output.frames.extend(
            progress
                .chunks(MAX_ENTRIES)
                .map(|chunk| Frame::Progress(chunk.to_vec())),
        );
    }
}

/// Whether each batch starts where the one before ended, and the first one at `from`.
fn is_contiguous(from: Offset, batches: &[ReplicatedBatch]) -> bool {
    let mut position = from;
    batches
        .iter()
        .all(|batch| std::mem::replace(&mut position, batch.end) == batch.previous)
}
