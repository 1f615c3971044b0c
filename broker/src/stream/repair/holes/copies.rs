//! Reads batches from another copy of a log, and checks that they fit into this one.

use std::ops::Range;
use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, NodeId, Offset, PartitionEpoch};
use tokio::time::Instant;

use super::{Repair, RepairError};
use crate::log::{LogPiece, SegmentHoles};
use crate::metadata::PartitionRegistration;
use crate::stream::repair::sources::{Place, Source, runs_of_holes, source_of};

/// After this time a source is read again, because its records may have been replaced.
const MISMATCH_LIFETIME: Duration = Duration::from_mins(1);

/// Offsets at which a source has other records than this log had. The next attempts count them as missing
/// there.
#[derive(Debug, Clone)]
pub(super) struct Mismatch {
    /// `None` is the object store.
    node: Option<(NodeId, BrokerEpoch)>,
    offsets: Range<Offset>,
    partition_epoch: PartitionEpoch,
    found_at: Instant,
}

impl Mismatch {
    /// With another leader or ISR, this log may be the one that has to give way. The acceptance of a loss
    /// changes the partition epoch too, so each source is read again before records are given up.
    pub(super) fn holds(&self, partition_epoch: PartitionEpoch) -> bool {
        self.partition_epoch == partition_epoch
    }

    pub(super) fn has_expired(&self) -> bool {
        self.found_at.elapsed() >= MISMATCH_LIFETIME
    }

    pub(super) fn is_of_store(&self) -> bool {
        self.node.is_none()
    }

    pub(super) fn remove_from(&self, sources: &mut [Source]) {
        for source in sources.iter_mut().filter(|it| it.node() == self.node) {
            source.exclude(&self.offsets);
        }
    }
}

impl Repair<'_> {
    /// Reads the beginning of these offsets from a source.
    pub(super) async fn copy(
        &self,
        source: &Source,
        offsets: Range<Offset>,
    ) -> Result<LogPiece, RepairError> {
        let mut piece = self.read(source, offsets.clone()).await?;
        if piece.end <= offsets.start {
            let why = format!("it has no records from offset {} on", offsets.start);
            return Err(read_error(source, &why));
        }
        let has_epochs =
            source.has_own_epochs || piece.has_epochs(&source.log.epochs, offsets.clone());
        if source.node().is_some() {
            // A batch across the end may be of the right history (`prefer_other_history`).
            if !has_epochs {
                return Err(read_error(source, "its log has changed meanwhile"));
            }
        } else if piece.has_batch_across(offsets.end) {
            return Err(self.mismatch(source, offsets, "a batch across their end"));
        } else if !has_epochs && !self.has_lost_epochs(source, &piece, &offsets).await? {
            return Err(self.mismatch(source, offsets, "other leader epochs"));
        }
        piece.end = piece.end.min(offsets.end);
        Ok(piece)
    }

    /// Whether the epochs that the store has and this log lacks may have been lost with its holes.
    /// Recovery counts a hole beyond the checkpoint to the epoch before it, and asks for a replay from there.
    /// The store has only committed records, so they are right if they continue those before the hole.
    async fn has_lost_epochs(
        &self,
        store: &Source,
        piece: &LogPiece,
        offsets: &Range<Offset>,
    ) -> Result<bool, RepairError> {
        let own = &self.own.epochs;
        // After the replay nothing shows the guess, so any hole counts that would otherwise be given up.
        let accepted_from = self.accepted.first().map(|_| Offset::FIRST);
        let guessed_from = accepted_from.or(self.partition.log().unreplayed_from());
        let Some(guessed_from) = guessed_from.filter(|_| !store.is_superseded) else {
            return Ok(false);
        };
        let mut others: Vec<_> = piece.epochs().collect();
        others.retain(|(base, epoch)| offsets.contains(base) && *epoch != own.epoch_at(*base));
        for holes in runs_of_holes(&self.own) {
            let count = others.len();
            let guessed = holes.start.max(guessed_from)..holes.end;
            let is_last = holes.end >= self.own.offsets.end;
            others.retain(|(base, epoch)| {
                let is_in_order =
                    own.epoch_at(*base) < *epoch && (is_last || *epoch <= own.epoch_at(holes.end));
                !(guessed.contains(base) && is_in_order)
            });
            if others.len() < count && !self.shares_batch_before(store, holes.start).await? {
                return Ok(false);
            }
        }
        Ok(others.is_empty())
    }

    /// Whether the record before an offset has the same epoch in both copies, or one of them begins there.
    async fn shares_batch_before(&self, source: &Source, end: Offset) -> Result<bool, RepairError> {
        if end <= self.own.offsets.start.max(source.start()) {
            return Ok(true);
        }
        let last = Offset::new(end.get() - 1);
        let piece = self.read(source, last..end).await?;
        let batch = piece.epochs().take_while(|(base, _)| *base < end).last();
        Ok(batch.is_some_and(|(_, epoch)| epoch == self.own.epochs.epoch_at(last)))
    }

    /// Turns the failure to write a segment into a mismatch, if the source of one of its holes has a batch
    /// across an end of that hole.
    pub(super) async fn explain(
        &self,
        segment: &SegmentHoles,
        repaired: Result<bool, RepairError>,
    ) -> Result<bool, RepairError> {
        if !matches!(repaired, Err(RepairError::Local(_))) {
            return repaired;
        }
        for hole in segment.holes.iter().filter(|it| !it.offsets.is_empty()) {
            let Range { start, end } = hole.offsets;
            for (inside, boundary) in [(start, start), (Offset::new(end.get() - 1), end)] {
                if let Some((source, _)) = source_of(&self.sources, inside)
                    && (self.copy(source, inside..end).await?).has_batch_across(boundary)
                {
                    return Err(self.mismatch(source, start..end, "a batch across an end"));
                }
            }
        }
        repaired
    }

    /// Whether this follower should drop its log from a hole on, and copy that part again. That is so if old
    /// copies of its files have the segment boundaries of a history that was never committed, so that the leader's
    /// batches fit into no segment. No last copy is lost: this replica is not eligible, and all the leader's
    /// records that would replace its own are read first.
    pub(super) async fn leader_has_other_batches(
        &self,
        registration: &PartitionRegistration,
        mismatches: &[Mismatch],
        from: Offset,
    ) -> Result<bool, RepairError> {
        let is_leader = |it: &&Source| {
            it.node()
                .is_some_and(|it| Some(it.0) == registration.leader)
        };
        let Some(leader) = self.sources.iter().find(is_leader) else {
            return Ok(false);
        };
        let node = self.repairs.manager.node;
        let differs = |it: &Mismatch| it.node == leader.node() && it.offsets.contains(&from);
        let is_spare = registration.is_too_damaged_to_join(node) && !registration.is_eligible(node);
        if !(mismatches.iter().any(differs)
            && is_spare
            && registration.mirror.is_none()
            && leader.log.holes.is_empty()
            && leader.log.offsets.start <= from
            && self.partition.is_streaming())
        {
            return Ok(false);
        }
        let (mut next, end) = (from, leader.log.offsets.end);
        while next < end {
            let piece = self.read(leader, next..end).await?;
            if piece.end <= next {
                return Ok(false);
            }
            next = piece.end;
        }
        Ok(true)
    }

    async fn read(&self, source: &Source, offsets: Range<Offset>) -> Result<LogPiece, RepairError> {
        let (peers, id) = (&self.repairs.peers, self.partition.id());
        let read = match source.place {
            Place::Node(node, _) => peers.read_piece(node, id, offsets.start),
            Place::Store(manifest) => peers.read_uploaded(id, manifest, offsets),
        };
        read.await.map_err(|why| read_error(source, &why))
    }

    fn mismatch(&self, source: &Source, offsets: Range<Offset>, how: &str) -> RepairError {
        let (place, first, last) = (source.place, offsets.start, offsets.end.get() - 1);
        let text = format!("{place} has other records at the offsets {first} to {last}: {how}");
        let mismatch = Mismatch {
            node: source.node(),
            offsets,
            partition_epoch: self.partition_epoch,
            found_at: Instant::now(),
        };
        RepairError::Mismatch(text, mismatch)
    }
}

fn read_error(source: &Source, why: &str) -> RepairError {
    let text = format!("reading from {}: {why}", source.place);
    match source.place {
        Place::Node(..) => RepairError::Source(text),
        Place::Store(_) => RepairError::Store(text),
    }
}
