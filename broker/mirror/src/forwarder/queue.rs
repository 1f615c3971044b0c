//! The batches of one partition, in their order.
//!
//! Several may be on their way, but only on one connection. After a failure nothing is sent until all
//! of those are answered, and then the failed ones go first.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::io::backoff::Backoff;
use chronik_base::record::batch::BatchHeader;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::Instant;

use super::rules::{self, Failure};
use super::{ForwardError, ForwardedBatch};

pub(super) struct Batch {
    pub(super) records: Bytes,
    pub(super) header: BatchHeader,
    pub(super) deadline: Instant,
    pub(super) reply: oneshot::Sender<Result<ForwardedBatch, ForwardError>>,
    pub(super) _room: OwnedSemaphorePermit,
}

struct Entry {
    batch: Batch,
    /// Whether an attempt has ended without a result.
    may_be_appended: bool,
}

impl Entry {
    fn answer(self, outcome: Result<ForwardedBatch, ForwardError>) {
        // A producer with acks=0 does not wait.
        drop(self.batch.reply.send(outcome));
    }

    /// Ends with an error that says that this attempt has appended nothing.
    fn give_up(self, error: ForwardError) {
        let error = if self.may_be_appended {
            rules::maybe_appended(&error.message)
        } else {
            error
        };
        self.answer(Err(error));
    }
}

#[derive(Default)]
pub(super) struct Queue {
    /// Both by the number of their arrival.
    waiting: BTreeMap<u64, Entry>,
    sent: BTreeMap<u64, Entry>,
    arrivals: u64,
    /// The connection of those that are sent.
    connection: u64,
    /// The number of the first batch that has failed since the last pause, and the end of the next.
    pause: Option<(u64, Instant)>,
    failures: u32,
    last_error: String,
}

impl Queue {
    pub(super) fn push(&mut self, batch: Batch) {
        self.arrivals += 1;
        let entry = Entry {
            batch,
            may_be_appended: false,
        };
        self.waiting.insert(self.arrivals, entry);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.sent.is_empty()
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// The end of the pause after a failure, and how many attempts in a row have failed.
    pub(super) fn pause(&self, now: Instant) -> Option<(Instant, u32)> {
        let (_, until) = self.pause.filter(|(_, until)| *until > now)?;
        Some((until, self.failures))
    }

    /// Whether the next batch may be sent, on some connection.
    pub(super) fn is_ready(&self, now: Instant) -> bool {
        let has_paused = |(_, until)| until <= now && self.sent.is_empty();
        self.has_waiting() && self.pause.is_none_or(has_paused)
    }

    /// Takes the next batch for a connection, with its number.
    pub(super) fn take(&mut self, connection: u64, now: Instant) -> Option<(u64, Bytes)> {
        if !self.is_ready(now) || !self.sent.is_empty() && self.connection != connection {
            return None;
        }
        let next = self.waiting.first_entry()?;
        let (number, records) = (*next.key(), next.get().batch.records.clone());
        self.sent.insert(number, next.remove());
        (self.connection, self.pause) = (connection, None);
        Some((number, records))
    }

    /// The source has appended a batch. Returns its header.
    pub(super) fn succeed(
        &mut self,
        number: u64,
        forwarded: ForwardedBatch,
    ) -> Option<BatchHeader> {
        let entry = self.sent.remove(&number)?;
        let header = entry.batch.header;
        entry.answer(Ok(forwarded));
        self.failures = 0;
        Some(header)
    }

    pub(super) fn fail(&mut self, number: u64, failure: Failure, backoff: Backoff, now: Instant) {
        let Some(mut entry) = self.sent.remove(&number) else {
            return;
        };
        let follows_failure = self.pause.is_some_and(|(first, _)| first < number);
        let why = match failure {
            // Only the producer's own retry can tell. An earlier batch may not have got this far.
            Failure::MayBeUnconfirmed(why) if entry.batch.header.base_sequence > 0 => {
                return entry.give_up(rules::not_sent(&why));
            }
            Failure::NotAppended(why) | Failure::MayBeUnconfirmed(why) => why,
            // Only the source's state of a producer makes a second attempt safe.
            Failure::Unknown(why) if entry.batch.header.producer().is_none() => {
                entry.answer(Err(rules::maybe_appended(&why)));
                return self.hold(number, why, backoff, now);
            }
            Failure::Unknown(why) => {
                entry.may_be_appended = true;
                why
            }
            Failure::OutOfOrder(error) if follows_failure => error.message,
            Failure::OutOfOrder(error) | Failure::Refused(error) => {
                return entry.answer(Err(error));
            }
        };
        self.waiting.insert(number, entry);
        self.hold(number, why, backoff, now);
    }

    /// A connection has ended, and its batches will not be answered.
    pub(super) fn lose(&mut self, connection: u64, why: &str, backoff: Backoff, now: Instant) {
        while self.connection == connection
            && let Some(&number) = self.sent.keys().next()
        {
            self.fail(number, Failure::Unknown(why.to_owned()), backoff, now);
        }
    }

    /// Pauses because the batches can't be sent.
    pub(super) fn delay(&mut self, why: String, backoff: Backoff, now: Instant) {
        self.pause = None;
        self.hold(u64::MAX, why, backoff, now);
    }

    fn hold(&mut self, number: u64, why: String, backoff: Backoff, now: Instant) {
        if let Some((first, _)) = &mut self.pause {
            *first = number.min(*first);
        } else {
            self.failures = self.failures.saturating_add(1);
            self.pause = Some((number, now + backoff.after(self.failures)));
            self.last_error = why;
        }
    }

    /// Fails all batches that are not on their way.
    pub(super) fn refuse_waiting(&mut self, error: &ForwardError) {
        for entry in std::mem::take(&mut self.waiting).into_values() {
            entry.give_up(error.clone());
        }
    }

    /// When the oldest waiting batch is given up. That is before its producer's own timeout, so that
    /// it learns the cause.
    pub(super) fn expires_at(&self, backoff: Backoff) -> Option<Instant> {
        let deadline = self.waiting.values().next()?.batch.deadline;
        let margin = if self.failures > 0 {
            backoff.min
        } else {
            Duration::ZERO
        };
        Some(deadline.checked_sub(margin).unwrap_or(deadline))
    }

    /// If the oldest batch has waited too long, fails those after it too, which must not overtake it.
    pub(super) fn expire(&mut self, backoff: Backoff, now: Instant) {
        if self.expires_at(backoff).is_some_and(|at| at <= now) {
            let cause = if self.failures > 0 {
                &self.last_error
            } else {
                "it is too slow"
            };
            let why = format!("can't forward the batch to the mirror's source: {cause}");
            self.refuse_waiting(&rules::not_sent(&why));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use chronik_base::ids::{Offset, ProducerEpoch, ProducerId};
    use chronik_base::record::{BatchBuilder, Compression};
    use chronik_protocol::ErrorCode;
    use tokio::sync::Semaphore;

    use super::*;

    const PAUSE: Duration = Duration::from_secs(1);
    const BACKOFF: Backoff = Backoff {
        min: PAUSE,
        max: PAUSE,
    };
    const TIMEOUT: Duration = Duration::from_secs(30);

    struct Case {
        queue: Queue,
        now: Instant,
        replies: Vec<oneshot::Receiver<Result<ForwardedBatch, ForwardError>>>,
    }

    impl Case {
        /// Batches 1 to 3 wait.
        fn new(is_idempotent: bool) -> Self {
            let (mut queue, now, mut replies) = (Queue::default(), Instant::now(), Vec::new());
            for sequence in 0..3 {
                let mut builder = BatchBuilder::new(Compression::None);
                if is_idempotent {
                    builder =
                        builder.idempotent(ProducerId::new(7), ProducerEpoch::FIRST, sequence);
                }
                let records = builder.record(0, None, None).build();
                let (reply, receiver) = oneshot::channel();
                queue.push(Batch {
                    header: BatchHeader::read(&records).unwrap(),
                    records,
                    deadline: now + TIMEOUT,
                    reply,
                    _room: Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap(),
                });
                replies.push(receiver);
            }
            Self {
                queue,
                now,
                replies,
            }
        }

        fn take(&mut self, connection: u64) -> Option<u64> {
            let taken = self.queue.take(connection, self.now);
            taken.map(|(number, _)| number)
        }

        fn fail(&mut self, number: u64, code: ErrorCode) {
            let failure = Failure::of(code.code(), None);
            self.queue.fail(number, failure, BACKOFF, self.now);
        }

        /// The codes of the answers since the last call.
        fn answers(&mut self) -> Vec<Option<ErrorCode>> {
            let code = |it: Result<_, ForwardError>| it.err().map_or(ErrorCode::None, |it| it.code);
            let answers = self
                .replies
                .iter_mut()
                .map(|it| it.try_recv().ok().map(code));
            answers.collect()
        }
    }

    #[test]
    fn mirror_rule_23_batches_keep_their_order_through_a_new_leader_without_an_error() {
        let mut case = Case::new(true);
        assert_eq!(
            [case.take(1), case.take(1), case.take(2)],
            [Some(1), Some(2), None]
        );
        case.fail(1, ErrorCode::NotLeaderOrFollower);
        case.now += PAUSE;
        assert_eq!(case.take(1), None, "the second is still on its way");
        case.fail(2, ErrorCode::OutOfOrderSequenceNumber);
        assert_eq!([(); 3].map(|()| case.take(2)), [1, 2, 3].map(Some));
        assert_eq!(case.answers(), [None; 3]);
        let forwarded = ForwardedBatch {
            base_offset: Offset::FIRST,
            log_append_time_ms: None,
        };
        case.queue.succeed(1, forwarded);
        case.fail(2, ErrorCode::OutOfOrderSequenceNumber);
        let out_of_order = Some(ErrorCode::OutOfOrderSequenceNumber);
        assert_eq!(case.answers(), [Some(ErrorCode::None), out_of_order, None]);
    }

    #[test]
    fn mirror_rule_23_only_its_producer_confirms_a_first_sequence_other_than_0() {
        let mut case = Case::new(true);
        assert_eq!([case.take(1), case.take(1)], [Some(1), Some(2)]);
        case.fail(1, ErrorCode::NotEnoughReplicas);
        case.fail(2, ErrorCode::NotEnoughReplicas);
        let refused = Some(ErrorCode::NotEnoughReplicas);
        assert_eq!(case.answers(), [None, refused, None]);
    }

    #[test]
    fn mirror_rule_23_a_batch_without_a_producer_id_is_never_sent_twice() {
        let mut case = Case::new(false);
        assert_eq!([case.take(1), case.take(1)], [Some(1), Some(2)]);
        case.fail(1, ErrorCode::NotEnoughReplicas);
        case.queue.lose(1, "closed", BACKOFF, case.now);
        let unknown = Some(ErrorCode::NotEnoughReplicasAfterAppend);
        assert_eq!(case.answers(), [None, unknown, None]);
        assert_eq!(case.take(2), None, "it pauses");
        case.now += PAUSE;
        assert_eq!([case.take(2), case.take(2)], [Some(1), Some(3)]);
    }

    #[test]
    fn mirror_rule_23_a_producer_learns_whether_a_batch_that_is_given_up_may_be_appended() {
        let mut case = Case::new(true);
        case.take(1);
        case.queue.lose(1, "closed", BACKOFF, case.now);
        case.queue.expire(BACKOFF, case.now + TIMEOUT / 2);
        assert_eq!(case.answers(), [None; 3]);
        case.queue.expire(BACKOFF, case.now + TIMEOUT);
        let (unknown, not_sent) = (
            ErrorCode::NotEnoughReplicasAfterAppend,
            ErrorCode::NotEnoughReplicas,
        );
        assert_eq!(case.answers(), [unknown, not_sent, not_sent].map(Some));
        assert!(case.queue.is_empty());
    }
}
