//! One link from a leader, on the follower: passes frames to this node's replicas, and sends their
//! answers back.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::Poll;

use chronik_base::ids::{NodeId, TopicPartition};
use chronik_base::io::{blocking, propagate_panic};
use futures::FutureExt;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::pending_acks::PendingAcks;
use crate::stream::links::error::LinkError;
use crate::stream::links::frame::{Frame, Lane, PartitionSession};
use crate::stream::links::frame_io::{FrameReader, FrameWriter};
use crate::stream::links::liveness::{LinkTimer, Liveness};
use crate::stream::links::metrics::LinkCounters;
use crate::stream::replication::{
    AckSink, FollowerReplicas, RejectReason, ReplicatedBatch, ResumePoint, SessionId,
};
use crate::wal::Admission;

/// While this many replicas are being truncated, no frame is read.
const MAX_TRUNCATIONS: usize = 32;
/// While more than this waits for the socket, no frame is read.
const MAX_UNSENT_BYTES: usize = 4 << 20;

pub(super) struct InboundLink {
    leader: NodeId,
    lane: Lane,
    followers: Arc<dyn FollowerReplicas>,
    reader: FrameReader,
    writer: FrameWriter,
    counters: LinkCounters,
    liveness: Liveness,
    timer: LinkTimer,
    acks: Arc<PendingAcks>,
    truncations: JoinSet<(PartitionSession, Result<(), RejectReason>)>,
    /// The batch that waits for space in the WAL. No frame is read meanwhile.
    waiting_append: Option<WaitingAppend>,
    /// Sessions that this node rejected. Their remaining frames are ignored.
    rejected: BTreeMap<TopicPartition, SessionId>,
}

struct WaitingAppend {
    session: PartitionSession,
    batch: ReplicatedBatch,
    admission: Pin<Box<dyn Future<Output = Admission> + Send>>,
}

impl InboundLink {
    pub(super) fn new(
        (leader, lane): (NodeId, Lane),
        followers: Arc<dyn FollowerReplicas>,
        reader: FrameReader,
        writer: FrameWriter,
        counters: LinkCounters,
        liveness: Liveness,
    ) -> Self {
        Self {
            leader,
            lane,
            followers,
            reader,
            writer,
            counters,
            timer: LinkTimer::new(liveness.deadline()),
            liveness,
            acks: Arc::default(),
            truncations: JoinSet::new(),
            waiting_append: None,
            rejected: BTreeMap::new(),
        }
    }

    /// Runs until the link ends, and returns the reason.
    pub(super) async fn serve(mut self) -> LinkError {
        loop {
            if let Err(error) = self.run_once().await {
                return error;
            }
        }
    }

    /// Does everything that is possible at once, then waits for the next event.
    async fn run_once(&mut self) -> Result<(), LinkError> {
        while self.can_read() {
            let Some(frame) = self.reader.next_buffered()? else {
                break;
            };
            self.handle_frame(frame)?;
        }
        self.check_liveness(Instant::now())?;
        self.counters.set_overdue(self.liveness.is_overdue());
        self.counters.add_bytes(
            self.writer.take_sent_bytes(),
            self.reader.take_received_bytes(),
        );
        let can_read = self.can_read();
        tokio::select! {
            biased;
            admission = wait_for_admission(&mut self.waiting_append) => self.finish_append(admission),
            Some(ended) = self.truncations.join_next() => {
                if let Some((session, result)) = propagate_panic(ended) {
                    self.answer(session, result.map(|()| Frame::Ready(session)));
                }
            }
            () = self.acks.added(), if self.has_room_to_send() => self.send_acks(),
            written = self.writer.write(), if !self.writer.is_idle() => {
                written?;
                self.liveness.record_sent(Instant::now());
            }
            received = self.reader.fill_buffer(), if can_read => {
                received?;
                self.liveness.record_received(Instant::now());
            }
            () = self.timer.wait_at_most_until(self.liveness.deadline()) => {}
        }
        Ok(())
    }

    fn can_read(&self) -> bool {
        self.waiting_append.is_none()
            && self.truncations.len() < MAX_TRUNCATIONS
            && self.has_room_to_send()
    }

    fn has_room_to_send(&self) -> bool {
        self.writer.queued_bytes() < MAX_UNSENT_BYTES
    }

    fn check_liveness(&mut self, now: Instant) -> Result<(), LinkError> {
        self.liveness.keep_alive(&mut self.writer, now);
        if let Err(error) = self.liveness.check(now) {
            if self.can_read() {
                return Err(error);
            }
            // Nothing was received because nothing was read.
            self.liveness.record_received(now);
        }
        Ok(())
    }

    fn handle_frame(&mut self, frame: Frame) -> Result<(), LinkError> {
        match frame {
            Frame::OpenSession(session) => self.open_session(session),
            Frame::ResumePoint(session, point) => self.truncate(session, point),
            Frame::Append(session, batch) => self.append(session, batch),
            Frame::Progress(partitions) => {
                for progress in partitions {
                    let session = progress.session;
                    // Also after a rejection, because a replica with a full disk needs the log start.
                    let result = self.followers.update_leader_offsets(
                        session.partition,
                        session.id,
                        progress.offsets,
                    );
                    if !self.is_rejected(session) {
                        self.reject_on_error(session, result);
                    }
                }
            }
            Frame::Heartbeat => {}
            other => return Err(LinkError::UnexpectedFrame(other.name())),
        }
        Ok(())
    }

    fn open_session(&mut self, session: PartitionSession) {
        self.rejected.remove(&session.partition);
        let acks: Arc<dyn AckSink> = self.acks.clone();
        let acks: Weak<dyn AckSink> = Arc::downgrade(&acks);
        let state = self
            .followers
            .open_session(session.partition, self.leader, session.id, acks);
        self.answer(
            session,
            state.map(|state| Frame::FollowerState(session, state)),
        );
    }

    /// Runs in a task of its own, because the truncation is synced to disk before `Ready`. Other
    /// partitions continue meanwhile.
    fn truncate(&mut self, session: PartitionSession, point: ResumePoint) {
        let followers = Arc::clone(&self.followers);
        self.truncations.spawn(async move {
            // Before the truncation begins, because a suspended replica is not found any more.
            let offline = followers.until_offline(session.partition);
            let replicas = Arc::clone(&followers);
            let truncate = move || replicas.resume_session(session.partition, session.id, &point);
            let result = tokio::select! {
                biased;
                // The truncation may never end, and must not keep the link from reading for other
                // directories. This comes first, so that no further thread begins to wait for the disk.
                () = offline => Err(RejectReason::NotYetKnown),
                result = blocking(truncate) => result,
            };
            (session, result)
        });
    }

    fn append(&mut self, session: PartitionSession, batch: ReplicatedBatch) {
        if self.is_rejected(session) {
            return;
        }
        let bytes = batch.bytes.len();
        let catch_up_end = (self.lane == Lane::CatchUp).then_some(batch.end);
        if let Some(admission) = self
            .followers
            .admit(session.partition, bytes, catch_up_end)
            .now_or_never()
        {
            return self.append_admitted(session, batch, admission);
        }
        let followers = Arc::clone(&self.followers);
        self.waiting_append = Some(WaitingAppend {
            session,
            batch,
            admission: Box::pin(async move {
                followers
                    .admit(session.partition, bytes, catch_up_end)
                    .await
            }),
        });
    }

    fn finish_append(&mut self, admission: Admission) {
        let waiting = self.waiting_append.take();
        let WaitingAppend { session, batch, .. } =
            waiting.expect("the admission belongs to this append");
        self.append_admitted(session, batch, admission);
        // Nothing was received meanwhile because nothing was read.
        self.liveness.record_received(Instant::now());
    }

    fn append_admitted(
        &mut self,
        session: PartitionSession,
        batch: ReplicatedBatch,
        admission: Admission,
    ) {
        let result = self
            .followers
            .append(session.partition, session.id, batch, admission);
        self.reject_on_error(session, result);
    }

    fn is_rejected(&self, session: PartitionSession) -> bool {
        self.rejected.get(&session.partition) == Some(&session.id)
    }

    fn answer(&mut self, session: PartitionSession, answer: Result<Frame, RejectReason>) {
        match answer {
            Ok(frame) => self.writer.push(&frame),
            Err(reason) => self.reject(session, reason),
        }
    }

    fn reject_on_error(&mut self, session: PartitionSession, result: Result<(), RejectReason>) {
        if let Err(reason) = result {
            self.reject(session, reason);
        }
    }

    fn reject(&mut self, session: PartitionSession, reason: RejectReason) {
        self.rejected.insert(session.partition, session.id);
        self.writer.push(&Frame::RejectSession(session, reason));
    }

    fn send_acks(&mut self) {
        for frame in self.acks.take() {
            if let Frame::RejectSession(session, _) = &frame {
                self.rejected.insert(session.partition, session.id);
            }
            self.writer.push(&frame);
        }
    }
}

/// Waits until the WAL has space for the waiting batch; forever if no batch waits.
async fn wait_for_admission(waiting_append: &mut Option<WaitingAppend>) -> Admission {
    poll_fn(|context| match waiting_append {
        Some(waiting) => waiting.admission.as_mut().poll(context),
        None => Poll::Pending,
    })
    .await
}
