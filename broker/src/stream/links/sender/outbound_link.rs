//! One link to a follower, on the leader: sends what its sessions have to say, and passes them the
//! follower's answers.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use chronik_base::ids::TopicPartition;
use chronik_base::io::blocking;
use tokio::time::Instant;

use super::SenderContext;
use super::connect::FollowerConnection;
use super::live_queue::{LiveQueue, QueueBudget};
use super::progress_delay::ProgressDelay;
use super::session_manager::{LogRead, ProducerRead, READ_BYTES, SessionManager, SessionOutput};
use super::throttle::FollowerThrottle;
use crate::stream::links::error::LinkError;
use crate::stream::links::frame::{Frame, Lane};
use crate::stream::links::frame_io::{FrameReader, FrameWriter};
use crate::stream::links::liveness::{LinkTimer, Liveness};
use crate::stream::links::metrics::LinkCounters;
use crate::stream::replication::{LedPartition, LogChunk, NotLeading};

/// While more than this waits for the socket, nothing is taken from the live queue or the log.
const MAX_UNSENT_BYTES: usize = 2 << 20;

pub(super) struct OutboundLink {
    context: Arc<SenderContext>,
    lane: Lane,
    reader: FrameReader,
    writer: FrameWriter,
    counters: LinkCounters,
    liveness: Liveness,
    timer: LinkTimer,
    progress_delay: ProgressDelay,
    live_queue: Arc<LiveQueue>,
    sessions: SessionManager,
    /// The read of the log that is running.
    log_read: Option<RunningRead<FinishedLogRead>>,
    /// Apart from `log_read`, because it may take seconds.
    producer_read: Option<RunningRead<FinishedProducerRead>>,
    throttle: FollowerThrottle,
    /// Throttled partitions are not read before this.
    throttled_until: Instant,
}

type RunningRead<T> = Pin<Box<dyn Future<Output = T> + Send>>;
type FinishedProducerRead = (ProducerRead, Result<Bytes, NotLeading>);
type FinishedLogRead = (LogRead, Result<LogChunk, NotLeading>);

impl OutboundLink {
    pub(super) fn new(
        context: Arc<SenderContext>,
        lane: Lane,
        connection: FollowerConnection,
        budget: Arc<QueueBudget>,
    ) -> Self {
        let FollowerConnection {
            follower,
            reader,
            writer,
        } = connection;
        let live_queue = Arc::new(LiveQueue::new(budget));
        let sessions = SessionManager::new(
            lane,
            follower,
            Arc::clone(&context.leaders),
            Arc::clone(&context.session_numbers),
            Arc::clone(&live_queue),
        );
        let has_rack =
            (context.images.borrow().node(follower.node)).is_some_and(|it| it.rack.is_some());
        let now = Instant::now();
        let throttle = FollowerThrottle::new(context.local_broker.node, follower.node, now);
        Self {
            counters: context.metrics.link_to_follower(follower.node, lane),
            liveness: Liveness::new(now, context.local_broker.timeouts.clone()),
            context,
            lane,
            reader,
            writer,
            timer: LinkTimer::new(now),
            progress_delay: ProgressDelay::new(has_rack),
            live_queue,
            sessions,
            log_read: None,
            producer_read: None,
            throttle,
            throttled_until: now,
        }
    }

    pub(super) fn open_session(&mut self, led: LedPartition) {
        let mut output = SessionOutput::default();
        self.sessions.open(led, &mut output);
        self.push_all(output.frames);
    }

    pub(super) fn close_session(&mut self, partition: TopicPartition) {
        self.sessions.close(partition);
    }

    /// Does everything that is possible at once, then waits for the next event. Returns the
    /// partitions that move to the other lane. An error means that the link has ended. Cancel safe.
    pub(super) async fn run_once(&mut self) -> Result<Vec<LedPartition>, LinkError> {
        let hand_over = self.process_pending(Instant::now())?;
        if !hand_over.is_empty() {
            return Ok(hand_over);
        }
        let deadline = self.next_deadline();
        tokio::select! {
            biased;
            finished = wait_for_read(&mut self.log_read) => return Ok(self.finish_read(finished)),
            finished = wait_for_read(&mut self.producer_read) => self.finish_producer_read(finished),
            // Before writing: if the connection takes everything at once, there may always be more
            // to write, and a link on which nothing is read times out.
            received = self.reader.fill_buffer() => {
                received?;
                self.liveness.record_received(Instant::now());
            }
            written = self.writer.write(), if !self.writer.is_idle() => {
                written?;
                self.liveness.record_sent(Instant::now());
            }
            () = self.live_queue.added(), if self.has_room_to_send() => {}
            () = self.timer.wait_at_most_until(deadline) => {}
        }
        Ok(Vec::new())
    }

    fn process_pending(&mut self, now: Instant) -> Result<Vec<LedPartition>, LinkError> {
        let mut output = SessionOutput::default();
        while let Some(frame) = self.reader.next_buffered()? {
            self.sessions.handle_frame(frame, now, &mut output)?;
        }
        self.sessions.reopen_sessions(now, &mut output);
        if self.has_room_to_send() {
            self.send_live_updates(now, &mut output);
        }
        self.push_all(output.frames);
        if self.log_read.is_none() && self.has_room_to_send() && self.sessions.has_reads() {
            let image = self.context.images.borrow();
            let is_throttled = now < self.throttled_until;
            let read = self.sessions.next_read(|partition| {
                is_throttled && self.throttle.is_throttled(&image, partition)
            });
            drop(image);
            self.log_read = read.map(|read| self.start_read(read));
        }
        if self.producer_read.is_none() && self.has_room_to_send() {
            let read = self.sessions.next_producer_read();
            self.producer_read = read.map(|read| self.start_producer_read(read));
        }
        self.liveness.check(now)?;
        self.liveness.keep_alive(&mut self.writer, now);
        self.update_metrics();
        Ok(output.hand_over)
    }

    fn send_live_updates(&mut self, now: Instant, output: &mut SessionOutput) {
        let updates = self.live_queue.take(MAX_UNSENT_BYTES);
        self.sessions.handle_live_updates(updates, now, output);
        let is_needed = self.sessions.has_progress();
        let is_sending = !output.frames.is_empty() || !self.writer.is_idle();
        if self.progress_delay.is_due(is_needed, is_sending, now) {
            self.sessions.send_progress(output);
        }
    }

    fn has_room_to_send(&self) -> bool {
        self.writer.queued_bytes() < MAX_UNSENT_BYTES
    }

    fn start_producer_read(&self, read: ProducerRead) -> RunningRead<FinishedProducerRead> {
        let leaders = Arc::clone(&self.context.leaders);
        Box::pin(blocking(move || {
            (read, leaders.read_producers(read.led, read.at))
        }))
    }

    fn finish_producer_read(&mut self, (read, producers): FinishedProducerRead) {
        self.producer_read = None;
        let mut output = SessionOutput::default();
        self.sessions
            .handle_producers(read, producers, Instant::now(), &mut output);
        self.push_all(output.frames);
    }

    fn start_read(&self, read: LogRead) -> RunningRead<FinishedLogRead> {
        let leaders = Arc::clone(&self.context.leaders);
        Box::pin(blocking(move || {
            let chunk = leaders.read(read.led, read.follower, read.from, READ_BYTES);
            (read, chunk)
        }))
    }

    fn finish_read(&mut self, (read, chunk): FinishedLogRead) -> Vec<LedPartition> {
        self.log_read = None;
        let now = Instant::now();
        if self.lane == Lane::CatchUp {
            let batches = chunk.iter().flat_map(|chunk| &chunk.batches);
            let bytes = batches.map(|batch| batch.bytes.len()).sum();
            let image = self.context.images.borrow();
            let shared = &self.context.throttle;
            let next_read =
                self.throttle
                    .record_read(&image, &read.led.partition, bytes, shared, now);
            self.throttled_until = next_read.unwrap_or(self.throttled_until);
        }
        let mut output = SessionOutput::default();
        self.sessions.handle_read(read, chunk, now, &mut output);
        self.push_all(output.frames);
        output.hand_over
    }

    fn push_all(&mut self, frames: Vec<Frame>) {
        for frame in frames {
            self.writer.push(&frame);
        }
    }

    /// When `process_pending` has something to do even if nothing else happens.
    fn next_deadline(&self) -> Instant {
        let throttle_ends = (self.log_read.is_none() && self.throttled_until > Instant::now())
            .then_some(self.throttled_until);
        let progress_is_due = self
            .progress_delay
            .deadline()
            .filter(|_| self.has_room_to_send());
        [
            self.sessions.next_reopen_at(),
            throttle_ends,
            progress_is_due,
        ]
        .into_iter()
        .flatten()
        .fold(self.liveness.deadline(), Instant::min)
    }

    fn update_metrics(&mut self) {
        self.counters.set_overdue(self.liveness.is_overdue());
        self.counters.add_bytes(
            self.writer.take_sent_bytes(),
            self.reader.take_received_bytes(),
        );
        self.counters
            .add_session_counts(self.sessions.take_counts());
        self.counters.set_gauges(
            self.sessions.partition_count(),
            self.sessions.in_flight(),
            self.live_queue.bytes(),
        );
    }
}

/// Waits for the running read; forever if there is none.
async fn wait_for_read<T>(read: &mut Option<RunningRead<T>>) -> T {
    poll_fn(|context| match read {
        Some(read) => read.as_mut().poll(context),
        None => Poll::Pending,
    })
    .await
}
