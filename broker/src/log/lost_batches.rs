//! What takes the place of batches that are given up.
//!
//! A replica knows the outcome of its transactions from its indexes and its producer state. A new one
//! computes both from the batches. So those lost batches that decide about intact ones are written again:
//! - An abort marker, or the producer's next commit would make the aborted records visible.
//! - A commit marker, or the transaction would stay open, and the producer's next abort would hide it.
//! - A producer's last sequence number, or its next batch would be out of order.
//!
//! A transaction that loses its first batches needs nothing: it begins later. If the log has lost the
//! outcome together with the marker, nothing is guessed, and the transaction stays open.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::BytesMut;
use chronik_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use chronik_base::record::batch::{BatchHeader, HEADER_BYTES, NO_TIMESTAMP, set_offset_and_epoch};
use chronik_base::record::{BatchBuilder, EndTransactionMarker, TransactionResult};

use super::empty_batch::empty_batch;
use super::error::{LogError, ReadError};
use super::partition_log::Log;
use super::producer_state::{ProducerStateManager, replay_producer_state};
use super::segment::transaction_index::AbortedTransaction;
#[cfg(any(test, feature = "testing"))]
use crate::planted_bugs::{PlantedBug, is_planted};

const SCAN_BYTES: usize = 1 << 20;

/// A batch that stands for a lost one.
#[derive(Debug, Clone, Copy)]
pub(super) enum Substitute {
    Abort(AbortedTransaction, ProducerEpoch),
    Commit(ProducerId, ProducerEpoch),
    /// A batch without records, like the one that compaction keeps.
    Sequence(ProducerId, ProducerEpoch, i32),
}

impl Substitute {
    pub(super) fn encode(self, offset: Offset, leader_epoch: LeaderEpoch) -> BytesMut {
        let (producer, epoch, result) = match self {
            Self::Abort(it, epoch) => (it.producer_id, epoch, TransactionResult::Abort),
            Self::Commit(producer, epoch) => (producer, epoch, TransactionResult::Commit),
            Self::Sequence(producer, epoch, sequence) => {
                let (mut header, batch) = empty_batch(offset, 1, leader_epoch, NO_TIMESTAMP);
                (header.producer_id, header.producer_epoch) = (producer.get(), epoch.get());
                header.base_sequence = sequence;
                let mut batch = BytesMut::from(batch);
                header.write(&mut batch);
                return batch;
            }
        };
        let marker = EndTransactionMarker {
            result,
            coordinator_epoch: 0,
        };
        let batch = BatchBuilder::transaction_marker(NO_TIMESTAMP, producer, epoch, marker);
        let mut batch = BytesMut::from(batch.build());
        set_offset_and_epoch(&mut batch, offset, leader_epoch);
        batch
    }

    pub(super) fn aborted(self) -> Option<AbortedTransaction> {
        match self {
            Self::Abort(aborted, _) => Some(aborted),
            Self::Commit(..) | Self::Sequence(..) => None,
        }
    }
}

/// The last batch of an open transaction so far.
#[derive(Debug, Clone, Copy)]
struct LastBatch {
    epoch: ProducerEpoch,
    offset: Offset,
}

/// The transactions that are open after the batches of a segment that is being written.
#[derive(Debug, Default)]
pub(super) struct OpenTransactions {
    /// `None` after a marker.
    producers: BTreeMap<ProducerId, Option<LastBatch>>,
    /// Those of earlier segments are only looked up when something is given up.
    has_earlier: bool,
    /// The aborted transactions of the copies, by their markers. A log that got a marker when compaction
    /// had removed its records knows nothing of that transaction.
    copied_aborts: BTreeMap<Offset, AbortedTransaction>,
}

impl OpenTransactions {
    /// Notes the aborted transactions of a piece that begins at `from`, and forgets those that end before.
    pub(super) fn note_copied_aborts(&mut self, aborted: &[AbortedTransaction], from: Offset) {
        self.copied_aborts = self.copied_aborts.split_off(&from);
        for it in aborted {
            let known = self.copied_aborts.entry(it.last).or_insert(*it);
            *known = known.merge(*it);
        }
    }

    /// The transaction that the marker at this offset has aborted in a copy.
    pub(super) fn copied_abort(&self, marker: Offset) -> Option<AbortedTransaction> {
        self.copied_aborts.get(&marker).copied()
    }

    /// Whether a copy has records of an aborted transaction whose marker is at `end` or later, and that the
    /// log's index does not cover.
    pub(super) fn has_unknown_abort_after(&self, log: &Log, end: Offset) -> bool {
        let state = log.state();
        let mut later = self.copied_aborts.range(end..).map(|it| it.1);
        later.any(|copied| {
            let segment = state.segments_from(copied.last).first();
            let own = segment.and_then(|it| it.aborted().find(copied.last));
            copied.first < end
                && copied.last < state.log_end()
                && own.is_none_or(|own| own.first > copied.first)
        })
    }

    pub(super) fn add(&mut self, header: &BatchHeader) {
        let epoch = ProducerEpoch::try_from(header.producer_epoch).ok();
        let Some((producer, epoch)) = header.producer().zip(epoch) else {
            return;
        };
        if header.is_control() && header.count > 0 {
            self.producers.insert(producer, None);
        } else if header.is_transactional() && !header.is_control() {
            let offset = header.base();
            (self.producers).insert(producer, Some(LastBatch { epoch, offset }));
        }
    }

    /// The batches for the `lost` offsets, which are the next ones of the segment at `base`. Blocks.
    pub(super) fn substitutes(
        &mut self,
        log: &Log,
        base: Offset,
        lost: &Range<Offset>,
    ) -> Result<BTreeMap<Offset, Substitute>, ReadError> {
        self.add_earlier(log, base)?;
        let mut known = Outcomes::of(log, lost);
        for (_, copied) in self.copied_aborts.range(lost.start..) {
            known.add_abort(*copied);
        }
        let mut batches = BTreeMap::new();
        // Of the others no record is left.
        let aborted = known.aborted.values().filter(|it| it.first < lost.start);
        for it in aborted.filter(|it| lost.contains(&it.last)) {
            let last = self.producers.get(&it.producer_id).copied().flatten();
            let epoch = (last.map(|it| it.epoch)).or(known.producers.epoch(it.producer_id));
            let epoch = epoch.unwrap_or(ProducerEpoch::FIRST);
            batches.insert(it.last, Substitute::Abort(*it, epoch));
        }
        let offsets = || (lost.start.get()..lost.end.get()).map(Offset::new);
        let (mut upwards, mut downwards) = (offsets(), offsets().rev());
        for (producer, epoch, sequence) in known.producers.last_sequences_within(lost) {
            let free = downwards.find(|it| !batches.contains_key(it));
            batches.extend(free.map(|it| (it, Substitute::Sequence(producer, epoch, sequence))));
        }
        // There is room for all that was here. If it runs out, a marker was in a later hole.
        for commit in self.lost_commits(log, lost, &known)? {
            let free = upwards.find(|it| !batches.contains_key(it));
            batches.extend(free.map(|offset| (offset, commit)));
        }
        Ok(batches)
    }

    fn add_earlier(&mut self, log: &Log, base: Offset) -> Result<(), LogError> {
        if self.has_earlier {
            return Ok(());
        }
        let (snapshots, no_producers_until) = {
            let maintenance = log.lock_maintenance_urgently();
            let snapshots = &maintenance.snapshots;
            let until = Some(snapshots.no_producers_until()).filter(|it| *it <= base);
            (snapshots.offsets_until(base).to_vec(), until)
        };
        let segments = log.state().segments().to_vec();
        let (_, producers) = replay_producer_state(
            log.context(),
            log.folder(),
            &snapshots,
            no_producers_until.unwrap_or(Offset::FIRST),
            &segments,
            base,
            drop,
        )
        .inspect_err(|error| log.note_failure(error))?;
        for (producer, epoch, offset) in producers.last_batches_of_open() {
            (self.producers.entry(producer)).or_insert(Some(LastBatch { epoch, offset }));
        }
        self.has_earlier = true;
        Ok(())
    }

    /// The markers of the open transactions that have committed, unless a later commit of their producer
    /// does as well. Those that are needed soonest come first.
    fn lost_commits(
        &self,
        log: &Log,
        lost: &Range<Offset>,
        known: &Outcomes,
    ) -> Result<Vec<Substitute>, ReadError> {
        #[cfg(any(test, feature = "testing"))]
        if is_planted(PlantedBug::CommitMarkerGivenUp) {
            return Ok(Vec::new());
        }
        let mut committed = BTreeMap::new();
        for (&producer, last) in &self.producers {
            let Some(last) = last else { continue };
            let next = known.next_uncommitted(producer);
            if next.is_none_or(|first| first > last.offset) {
                committed.insert(producer, (last.epoch, next));
            } else if known.producers.transaction_start(producer) == next {
                tracing::warn!(log = %log.name(), %producer, "a transaction is open across lost offsets; if its marker was among them, `chronik transaction find-hanging` shows it");
            }
        }
        let producers: Vec<_> = committed.keys().copied().collect();
        let next_batches = next_batches(log, lost.end, &producers)?;
        let needed = committed.into_iter().filter_map(|(id, (epoch, next))| {
            let Some(batch) = next_batches.get(&id) else {
                return Some((Offset::new(i64::MAX), Substitute::Commit(id, epoch)));
            };
            let is_needed = batch.is_abort || next.is_some_and(|first| first <= batch.offset);
            is_needed.then_some((batch.offset, Substitute::Commit(id, epoch)))
        });
        let mut needed: Vec<_> = needed.collect();
        needed.sort_by_key(|(before, _)| *before);
        Ok(needed.into_iter().map(|(_, commit)| commit).collect())
    }
}

/// What a log knows of its transactions, at one moment. One that is neither open nor aborted has
/// committed.
struct Outcomes {
    producers: ProducerStateManager,
    /// The first one of each producer that ends at the lost offsets or later.
    aborted: BTreeMap<ProducerId, AbortedTransaction>,
}

impl Outcomes {
    fn of(log: &Log, lost: &Range<Offset>) -> Self {
        let (state, mut aborted) = (log.state(), BTreeMap::new());
        for segment in state.segments_from(lost.start) {
            segment.aborted().read(|all| {
                for it in all.iter().filter(|it| it.last >= lost.start) {
                    aborted.entry(it.producer_id).or_insert(*it);
                }
            });
        }
        Self {
            producers: state.producers().clone(),
            aborted,
        }
    }

    fn add_abort(&mut self, new: AbortedTransaction) {
        let first = self.aborted.entry(new.producer_id).or_insert(new);
        if new.last == first.last {
            *first = first.merge(new);
        } else if new.last < first.last {
            *first = new;
        }
    }

    /// The first offset of the producer's first transaction that is aborted or open, and does not end
    /// before the lost offsets.
    fn next_uncommitted(&self, producer: ProducerId) -> Option<Offset> {
        let aborted = self.aborted.get(&producer).map(|it| it.first);
        aborted.or(self.producers.transaction_start(producer))
    }
}

struct NextBatch {
    offset: Offset,
    is_abort: bool,
}

/// The first intact transactional batch or marker of each of these producers, from an offset on. They are
/// in order. Blocks.
fn next_batches(
    log: &Log,
    mut from: Offset,
    producers: &[ProducerId],
) -> Result<BTreeMap<ProducerId, NextBatch>, ReadError> {
    let (holes, end) = (log.damage().ranges, log.offsets().flushed_end);
    let mut found = BTreeMap::new();
    from = from.max(log.offsets().local_start);
    while found.len() < producers.len() && from < end {
        if let Some(hole) = holes.iter().find(|it| it.contains(&from)) {
            from = hole.end;
            continue;
        }
        let piece = log.read_piece(from, SCAN_BYTES)?;
        for (header, batch) in piece.batches().filter(|it| it.0.is_transactional()) {
            let marker = EndTransactionMarker::from_batch(&header, &batch[HEADER_BYTES..]);
            let is_wanted = |it: &ProducerId| producers.binary_search(it).is_ok();
            // Compaction may have removed the record of a control batch.
            if let Some(producer) = header.producer().filter(is_wanted)
                && marker.is_some() == header.is_control()
            {
                found.entry(producer).or_insert(NextBatch {
                    offset: header.base(),
                    is_abort: marker.is_some_and(|it| it.result == TransactionResult::Abort),
                });
            }
        }
        if piece.end <= from {
            break;
        }
        from = piece.end;
    }
    Ok(found)
}
