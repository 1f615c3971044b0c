//! The state of a partition's idempotent and transactional producers (KIP-98): the last five
//! batches of each, to recognize retries, and the transactions that hold the last stable offset
//! back.

mod check;
mod eviction;
mod failovers;
mod first_batches;
mod local_start;
mod lost_batches;
mod replay;
mod reset;
mod snapshot_file;
mod snapshots;
mod takeover;
mod verification;

use std::borrow::Cow;
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};

pub(crate) use check::BatchCheck;
use chronik_base::ids::{Offset, ProducerEpoch, ProducerId};
use chronik_base::record::batch::{BatchHeader, sequence_after};
use chronik_base::record::{EndTransactionMarker, TransactionResult};
pub(crate) use eviction::EVICTED_BATCHES_PER_PRODUCER;
use eviction::EvictedProducers;
use failovers::FailoverBatches;
pub(crate) use first_batches::FirstBatches;
pub use local_start::MAX_SENT_PRODUCER_BYTES;
pub(super) use replay::{replay_batches, replay_producer_state};
pub(crate) use reset::ProducerReset;
use smallvec::SmallVec;
pub(super) use snapshots::load_snapshot;
pub(crate) use snapshots::{ProducerSnapshots, SnapshotCoverage};
pub(crate) use verification::VerificationGuards;

use super::segment::transaction_index::AbortedTransaction;
use super::types::ProducerState;

/// Number of batches that are kept per producer. Kafka's producers have at most so many in flight.
const BATCHES_PER_PRODUCER: usize = 5;

/// What is kept of a batch, to recognize a retry of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct BatchMetadata {
    last_sequence: i32,
    last_offset: i64,
    offset_delta: i32,
    timestamp: i64,
}

impl BatchMetadata {
    fn base_sequence(&self) -> i32 {
        sequence_after(self.last_sequence, -self.offset_delta)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct ProducerStateEntry {
    epoch: i16,
    coordinator_epoch: i32,
    last_timestamp: i64,
    transaction_start: Option<i64>,
    /// When `expire` first found the producer idle, ms of the monotonic clock. Negative if that was
    /// before the start of the node. Reset by an append.
    idle_since: Option<i64>,
    batches: SmallVec<BatchMetadata, BATCHES_PER_PRODUCER>,
    failovers: FailoverBatches,
}

impl ProducerStateEntry {
    fn new(epoch: i16) -> Self {
        Self {
            epoch,
            coordinator_epoch: -1,
            last_timestamp: -1,
            transaction_start: None,
            idle_since: None,
            batches: SmallVec::new(),
            failovers: FailoverBatches::default(),
        }
    }

    fn enter_epoch(&mut self, epoch: i16) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batches.clear();
            self.failovers = FailoverBatches::default();
        }
    }

    fn last_sequence(&self) -> i32 {
        self.batches.last().map_or(-1, |batch| batch.last_sequence)
    }

    /// The first sequence of an epoch is 0. Within an epoch each batch continues the one before.
    fn next_sequence(&self, epoch: i16) -> i32 {
        match self.batches.last() {
            Some(batch) if epoch == self.epoch => sequence_after(batch.last_sequence, 1),
            _ => 0,
        }
    }
}

fn idle_ms(now_ms: i64, since_ms: i64) -> u64 {
    u64::try_from(now_ms.saturating_sub(since_ms)).unwrap_or(0)
}

/// A producer's state before an append, to restore it if the append is refused.
#[derive(Debug)]
pub(crate) struct ProducerUndo {
    producer_id: i64,
    before: Option<ProducerStateEntry>,
}

/// The state of all producers of a partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProducerStateManager {
    entries: HashMap<i64, ProducerStateEntry>,
    evicted: EvictedProducers,
    /// First offset and producer id of each open transaction.
    open: BTreeMap<i64, i64>,
    /// First offset and marker's offset of ended transactions whose marker is not committed yet.
    ended: Vec<(i64, i64)>,
}

impl ProducerStateManager {
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.ended.is_empty() && self.evicted_batches() == 0
    }

    /// The state of a producer, also of an evicted one.
    fn get(&self, producer_id: i64) -> Option<Cow<'_, ProducerStateEntry>> {
        let known = self.entries.get(&producer_id).map(Cow::Borrowed);
        known.or_else(|| self.evicted.get(producer_id).map(Cow::Owned))
    }

    /// Updates the state with a batch that was appended. Returns `None` if the batch has no
    /// producer id.
    pub(crate) fn apply(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndTransactionMarker>,
    ) -> Option<ProducerUndo> {
        let producer_id = header.producer()?;
        let (before, producer) = match self.entries.entry(producer_id.get()) {
            Entry::Occupied(known) => (Some(known.get().clone()), known.into_mut()),
            Entry::Vacant(new) => {
                let evicted = self.evicted.get(producer_id.get());
                let first = || ProducerStateEntry::new(header.producer_epoch);
                (None, new.insert(evicted.unwrap_or_else(first)))
            }
        };
        let undo = ProducerUndo {
            producer_id: producer_id.get(),
            before,
        };
        producer.enter_epoch(header.producer_epoch);
        producer.last_timestamp = header.max_timestamp;
        producer.idle_since = None;
        if header.is_control() {
            // Compaction may have removed the record of a control batch.
            let Some(marker) = marker else {
                return Some(undo);
            };
            producer.coordinator_epoch = marker.coordinator_epoch;
            if let Some(first) = producer.transaction_start.take() {
                self.open.remove(&first);
                self.ended.push((first, header.base_offset));
            }
            return Some(undo);
        }
        if header.base_sequence >= 0 {
            let next = producer.next_sequence(header.producer_epoch);
            producer.failovers.apply(&producer.batches, next, header);
            if producer.batches.len() == BATCHES_PER_PRODUCER {
                producer.batches.remove(0);
            }
            producer.batches.push(BatchMetadata {
                last_sequence: header.last_sequence(),
                last_offset: header.last_offset(),
                offset_delta: header.last_offset_delta,
                timestamp: header.max_timestamp,
            });
        }
        if header.is_transactional() && producer.transaction_start.is_none() {
            producer.transaction_start = Some(header.base_offset);
            self.open.insert(header.base_offset, producer_id.get());
        }
        Some(undo)
    }

    /// Restores the state from before refused appends. `newest_first` has the undos of all appends
    /// from `from` on.
    pub(crate) fn undo(&mut self, newest_first: impl Iterator<Item = ProducerUndo>, from: Offset) {
        for undo in newest_first {
            match undo.before {
                Some(before) => {
                    if let Some(first) = before.transaction_start {
                        self.open.insert(first, undo.producer_id);
                    }
                    self.entries.insert(undo.producer_id, before);
                }
                None => {
                    self.entries.remove(&undo.producer_id);
                }
            }
        }
        let from = from.get();
        self.open.retain(|first, _| *first < from);
        self.ended.retain(|(_, marker)| *marker < from);
    }

    /// The first offset that `read_committed` consumers must not read: the start of a transaction
    /// that is open, or whose marker is not committed yet.
    pub(crate) fn first_unstable(&self, high_watermark: Offset) -> Option<Offset> {
        self.first_unstable_from(Offset::FIRST, high_watermark)
    }

    /// Like `first_unstable`, without the open transactions whose batches all are below `start`.
    pub(crate) fn first_unstable_from(
        &self,
        start: Offset,
        high_watermark: Offset,
    ) -> Option<Offset> {
        let is_below = |id: &i64| {
            let last = self.entries.get(id).and_then(|it| it.batches.last());
            last.is_some_and(|it| it.last_offset < start.get())
        };
        let mut open = self.open.iter();
        let open = open.find(|(first, id)| **first >= start.get() || !is_below(id));
        let open = open.map(|(first, _)| *first);
        let ended = self
            .ended
            .iter()
            .filter(|(_, marker)| *marker >= high_watermark.get())
            .map(|(first, _)| *first);
        ended.chain(open).min().map(Offset::new)
    }

    /// Removes ended transactions whose marker is below the high watermark.
    pub(crate) fn forget_ended_transactions(&mut self, high_watermark: Offset) {
        self.ended
            .retain(|(_, marker)| *marker >= high_watermark.get());
    }

    /// The transaction that a batch aborts. To be called before `apply`.
    pub(crate) fn aborted_by(
        &self,
        header: &BatchHeader,
        marker: Option<EndTransactionMarker>,
    ) -> Option<AbortedTransaction> {
        if marker?.result != TransactionResult::Abort {
            return None;
        }
        let first = self.entries.get(&header.producer_id)?.transaction_start?;
        let oldest_other = self.open.keys().find(|other| **other != first);
        Some(AbortedTransaction {
            producer_id: header.producer()?,
            first: Offset::new(first),
            last: header.base(),
            last_stable: oldest_other.map_or(header.end(), |other| Offset::new(*other)),
        })
    }

    /// The coordinator epoch of the producer's last marker, −1 if there is none.
    pub(crate) fn coordinator_epoch(&self, producer_id: ProducerId) -> i32 {
        let known = self.entries.get(&producer_id.get());
        known.map_or(-1, |known| known.coordinator_epoch)
    }

    /// Whether the producer has written to the partition, and is neither expired nor evicted.
    pub(crate) fn contains(&self, producer_id: i64) -> bool {
        self.entries.contains_key(&producer_id)
    }

    /// Like `contains`, but an evicted producer counts too.
    pub(crate) fn knows(&self, producer_id: i64) -> bool {
        self.get(producer_id).is_some()
    }

    /// The earliest time since which a producer with an open transaction is idle, as far as `expire`
    /// has noticed. In ms of the monotonic clock.
    pub(crate) fn open_and_idle_since(&self) -> Option<i64> {
        let producers = self.open.values();
        producers
            .filter_map(|id| self.entries.get(id)?.idle_since)
            .min()
    }

    /// Removes producers that have been idle for `expiration_ms` and have no open transaction. Idle
    /// time is measured between calls, with the monotonic clock, and snapshots carry it over a
    /// restart. (Kafka uses the records' timestamps instead, and therefore does not recognize
    /// retries of old records.)
    pub(crate) fn expire(&mut self, now_ms: u64, expiration_ms: u64) {
        let now_ms = now_ms as i64;
        self.entries.retain(|_, producer| {
            let since = *producer.idle_since.get_or_insert(now_ms);
            producer.transaction_start.is_some() || idle_ms(now_ms, since) < expiration_ms
        });
        self.evicted
            .retain(|it| idle_ms(now_ms, it.idle_since()) < expiration_ms);
        self.release_memory();
    }

    /// Whether this batch has the newest sequence of its producer below `committed_end`. Compaction
    /// keeps such a batch, even without records, because later batches may still be truncated. If
    /// all batches that are kept of the producer are later, any batch may be the newest, and the
    /// answer is true.
    pub(crate) fn is_newest_of_producer(
        &self,
        header: &BatchHeader,
        committed_end: Offset,
    ) -> bool {
        self.get(header.producer_id).is_some_and(|producer| {
            let newest = producer
                .batches
                .iter()
                .rfind(|batch| batch.last_offset < committed_end.get());
            newest.map_or(!producer.batches.is_empty(), |batch| {
                batch.last_offset == header.last_offset()
            })
        })
    }

    /// The state as `DescribeProducers` reports it.
    pub(crate) fn describe(&self) -> Vec<ProducerState> {
        let mut states: Vec<_> = self
            .entries
            .iter()
            .filter_map(|(id, producer)| {
                Some(ProducerState {
                    producer_id: ProducerId::try_from(*id).ok()?,
                    epoch: ProducerEpoch::try_from(producer.epoch).ok()?,
                    last_sequence: producer.last_sequence(),
                    last_timestamp_ms: producer.last_timestamp,
                    coordinator_epoch: producer.coordinator_epoch,
                    transaction_start: producer.transaction_start.map(Offset::new),
                })
            })
            .collect();
        states.sort_by_key(|state| state.producer_id);
        states
    }
}
