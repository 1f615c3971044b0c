//! Keeps consumers from skipping records after OFFSET_OUT_OF_RANGE.
//!
//! A consumer whose position is gone resets it, by default to the *latest* offset. If retention has passed it by
//! ten records, it would so give up the million that follow. The error must stay, because applications with
//! `auto.offset.reset=none` rely on it. So the lookup with which the consumer resets its position is answered
//! with the first record that it has not read.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, Offset, TopicPartition};
use chronik_core::stream::Partition;
use parking_lot::Mutex;

use crate::RequestContext;
use crate::session::Session;

/// Java's consumer sees the error in its next `poll`, which may take `max.poll.interval.ms`.
const MAX_AGE: Duration = Duration::from_mins(10);
/// Clients with earlier versions of Fetch may reset their position on another connection.
const OWN_CONNECTION_VERSION: i16 = 12;
/// The most partitions that are remembered for one connection.
const MAX_PARTITIONS: usize = 100_000;

/// The partitions for which a connection has got the error, and not yet reset its position.
#[derive(Debug, Default)]
pub(crate) struct PendingResets {
    client_id: String,
    /// Where the consumer should continue, and when it got the error.
    partitions: HashMap<TopicPartition, (Offset, Duration)>,
}

/// The connections with pending resets whose clients may look offsets up on another one, as KafkaJS does.
#[derive(Default)]
pub struct ResettingSessions(Mutex<Vec<Weak<Session>>>);

/// The first record that a consumer at `offset` has not read. `None` if it has merely asked for an offset that
/// never existed.
fn first_unread(context: &RequestContext, partition: &Partition, offset: i64) -> Option<Offset> {
    let log_start = partition.offsets().log_start;
    if offset < log_start.get() {
        return (offset >= 0).then_some(log_start);
    }
    let image = context.broker.metadata.image();
    let before = LeaderEpoch::try_from(image.divergence_epoch(partition.id())?.get() - 1).ok()?;
    let (_, end) = partition.end_offset_for_epoch(before)?;
    (end.get() < offset).then_some(end)
}

/// Notes that a fetch at `offset` was out of range.
pub(crate) fn note_out_of_range(context: &RequestContext, partition: &Partition, offset: i64) {
    let Some(first) = first_unread(context, partition, offset) else {
        return;
    };
    let session = &context.session;
    {
        let mut pending = session.pending_resets.lock();
        if pending.partitions.len() < MAX_PARTITIONS {
            let now = context.broker.clock.monotonic();
            pending.partitions.insert(partition.id(), (first, now));
        }
        context
            .client_id
            .as_str()
            .clone_into(&mut pending.client_id);
    }
    // A client id may be shared, so it stands for the consumer only where the connection can't.
    if !session.has_pending_resets.swap(true, Ordering::Relaxed)
        && context.version < OWN_CONNECTION_VERSION
        && !session.is_librdkafka.load(Ordering::Relaxed)
    {
        let mut sessions = context.broker.resetting_sessions.0.lock();
        sessions.retain(|it| it.strong_count() > 0 && it.as_ptr() != Arc::as_ptr(session));
        sessions.push(Arc::downgrade(session));
    }
}

/// Notes that a consumer reads a partition, so it has found a position by itself.
pub(crate) fn note_in_range(session: &Session, partition: &Partition) {
    if session.has_pending_resets.load(Ordering::Relaxed) {
        take_from(session, partition);
    }
}

fn take_from(session: &Session, partition: &Partition) -> Option<(Offset, Duration)> {
    let mut pending = session.pending_resets.lock();
    let found = pending.partitions.remove(&partition.id());
    if pending.partitions.is_empty() {
        *pending = PendingResets::default();
        session.has_pending_resets.store(false, Ordering::Relaxed);
    }
    found
}

/// Where the client that looks up an offset of this partition should continue, if it has lost its position.
pub(crate) fn take_reset(context: &RequestContext, partition: &Partition) -> Option<Offset> {
    let own = &context.session;
    // This one lasts until the next fetch, because KafkaJS asks once for each node that it fetches from.
    let of_other_connection = || {
        let mut sessions = context.broker.resetting_sessions.0.lock();
        let is_pending = |it: Arc<Session>| it.has_pending_resets.load(Ordering::Relaxed);
        sessions.retain(|it| it.upgrade().is_some_and(is_pending));
        let is_same_client = |it: &Arc<Session>| {
            (it.peer.ip(), &it.principal) == (own.peer.ip(), &own.principal)
                && it.pending_resets.lock().client_id == context.client_id.as_str()
        };
        (sessions.iter().filter_map(Weak::upgrade))
            .filter(is_same_client)
            .filter_map(|it| {
                it.pending_resets
                    .lock()
                    .partitions
                    .get(&partition.id())
                    .copied()
            })
            .min()
    };
    let (first, since) = take_from(own, partition).or_else(of_other_connection)?;
    let is_recent = context.broker.clock.monotonic() < since + MAX_AGE;
    is_recent.then(|| first.max(partition.offsets().log_start))
}
