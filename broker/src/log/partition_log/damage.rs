//! What a log knows of its damage: holes in its segments, and whether its end can be trusted.
//!
//! A read that fails only makes its segment *suspect*. A survey then finds the holes, on a thread that
//! may block. `repair` fills them.

use std::ops::Range;
use std::sync::atomic::Ordering;

use chronik_base::ids::{LeaderEpoch, Offset};

use super::Log;
use crate::log::context::LogCounters;
use crate::log::error::{LogError, ReadError};
use crate::log::health::{EndState, LogDamage};
use crate::log::producer_state::replay_producer_state;
use crate::log::segment::{BatchVerifier, Boundary, Hole, ReadSource, Segment, SegmentDamage};

impl Log {
    /// Whether a segment has a hole or is suspect, or the producer state lacks batches.
    pub fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Acquire)
    }

    /// The damage that is known. Suspect segments count only after [`Self::survey_suspects`].
    pub fn damage(&self) -> LogDamage {
        let state = self.state.lock();
        let start = state.local_start();
        let holes = state.segments().iter().flat_map(Segment::holes);
        let mut ranges: Vec<Range<Offset>> = Vec::new();
        for hole in holes.filter(|hole| hole.offsets.end > start) {
            match ranges.last_mut() {
                Some(last) if last.end == hole.offsets.start => last.end = hole.offsets.end,
                _ => ranges.push(hole.offsets.start.max(start)..hole.offsets.end),
            }
        }
        LogDamage {
            ranges,
            needs_replay: state.unreplayed_from().is_some(),
        }
    }

    /// From this offset on, the producer state will be computed again after the repairs.
    pub fn unreplayed_from(&self) -> Option<Offset> {
        self.state.lock().unreplayed_from()
    }

    /// Recomputes [`Self::is_damaged`], after a repair, a truncation or retention.
    pub fn update_damage(&self) {
        let state = self.state.lock();
        let mut segments = state.segments_from(state.local_start()).iter();
        let is_damaged =
            state.unreplayed_from().is_some() || segments.any(|it| !it.file().damage().is_intact());
        // Under the lock, so that a new suspicion is not overwritten.
        self.is_damaged.store(is_damaged, Ordering::Release);
        if is_damaged {
            self.request_attention();
        } else {
            self.is_unrepairable.store(false, Ordering::Release);
        }
    }

    /// Makes the node look at this log's damage, and report it.
    pub fn request_attention(&self) {
        self.context.status.node.damaged_logs.insert(self.id);
    }

    /// Whether the last repair found no intact copy of a hole, although it could ask all replicas.
    pub fn is_unrepairable(&self) -> bool {
        self.is_unrepairable.load(Ordering::Acquire)
    }

    /// Returns whether that is a change.
    pub fn set_unrepairable(&self, is_unrepairable: bool) -> bool {
        self.is_unrepairable.swap(is_unrepairable, Ordering::AcqRel) != is_unrepairable
    }

    pub fn end_state(&self) -> EndState {
        *self.end_state.lock()
    }

    pub fn set_end_state(&self, state: EndState) {
        let before = std::mem::replace(&mut *self.end_state.lock(), state);
        if before.max(state) == EndState::MayLackEnd {
            self.request_attention();
        }
    }

    /// Makes the segment suspect that an error concerns, unless a known hole explains the error.
    pub(crate) fn note_failure(&self, error: &LogError) {
        let Some(base) = error.unreadable_segment() else {
            return;
        };
        self.suspect(|segment, damage| {
            segment.base() == base
                && match error {
                    LogError::Corrupt { position, .. } => !damage.explains(*position),
                    _ => damage.holes.is_empty(),
                }
        });
    }

    /// Has the segments surveyed that have any of these offsets.
    pub fn suspect_offsets(&self, offsets: &Range<Offset>) {
        self.suspect(|segment, _| segment.base() < offsets.end && offsets.start < segment.end());
    }

    /// Takes the epoch of the partition or of the next batch. If only the last batch has a higher one, that
    /// is damage which recovery could not see: the epoch is forgotten, and the batch becomes a hole.
    /// Blocks only then, and returns whether it was so.
    pub fn check_last_epoch(&self, epoch: LeaderEpoch) -> Result<bool, ReadError> {
        let offsets = {
            let state = self.state.lock();
            let entries = state.epochs().entries();
            match entries[entries.partition_point(|it| it.epoch <= epoch)..] {
                [only] => only.start.max(state.local_start())..state.log_end(),
                _ => return Ok(false),
            }
        };
        let is_raised =
            !offsets.is_empty() && self.read_piece(offsets.start, 1)?.end == offsets.end;
        if is_raised {
            self.state.lock().forget_epochs_from(offsets.start);
            self.suspect_offsets(&offsets);
        }
        Ok(is_raised)
    }

    fn suspect(&self, selects: impl Fn(&Segment, &SegmentDamage) -> bool) {
        let state = self.state.lock();
        for segment in state.segments() {
            let mut damage = segment.file().damage();
            if selects(segment, &damage) {
                damage.is_suspect = true;
                self.is_damaged.store(true, Ordering::Release);
                self.request_attention();
            }
        }
    }

    /// Finds the holes of all suspect segments. Reads each of them completely. Blocks.
    pub fn survey_suspects(&self) -> Result<(), LogError> {
        let segments = self.state.lock().segments().to_vec();
        let suspects = segments.iter().filter(|it| it.file().damage().is_suspect);
        let surveyed = suspects
            .map(Segment::base)
            .try_for_each(|it| self.survey(it));
        self.update_damage();
        surveyed
    }

    /// Surveys the segments again in which a hole can be read now, as after a passing read error. Blocks.
    pub fn survey_holes_that_are_gone(&self) -> Result<(), LogError> {
        let segments = self.state.lock().segments().to_vec();
        for segment in segments {
            let is_gone = |hole: &Hole| {
                let mut at = Boundary {
                    position: hole.bytes.start.into(),
                    offset: hole.offsets.start,
                };
                let read = self.verify(
                    &segment,
                    ReadSource::Disk,
                    (&[], 0),
                    &mut at,
                    hole.bytes.end.into(),
                );
                read.is_ok() && at.offset == hole.offsets.end
            };
            if segment.holes().iter().any(is_gone) {
                self.survey(segment.base())?;
            }
        }
        Ok(())
    }

    /// Finds the holes of a segment. It stays suspect if it is changed meanwhile.
    pub(in crate::log) fn survey(&self, base: Offset) -> Result<(), LogError> {
        let (segment, end, is_sealed, truncations) = {
            let state = self.state.lock();
            let Some(segment) = state.segments().iter().find(|it| it.base() == base) else {
                return Ok(());
            };
            let end = Boundary {
                position: segment.flushed_size().into(),
                offset: segment.end().min(state.flushed_end()).max(base),
            };
            let is_settled = segment.flushed_size() == segment.size();
            let is_sealed = is_settled && state.active().base() != base;
            let truncations = segment.file().truncations();
            (segment.clone(), end, is_sealed, truncations)
        };
        let file = segment.file();
        let had_gap = file.allows_gap_at(segment.size());
        let (holes, is_unlinked) = if end.position == 0 {
            (Vec::new(), false)
        } else {
            let epochs = |offset| self.epoch_span_at(offset);
            let holes = file.survey(end, segment.max_timestamp(), is_sealed, &epochs)?;
            (holes, file.is_unlinked(&*self.context.disk)?)
        };
        // A truncation changes the file before it counts.
        let mut maintenance = self.lock_maintenance_urgently();
        if !had_gap && file.allows_gap_at(segment.size()) {
            // Compaction may have taken the early end for damage.
            maintenance.is_unreadable = false;
        }
        if file.truncations() != truncations || !self.state.lock().has_file(file) {
            return Ok(());
        }
        let mut damage = file.damage();
        for hole in holes.iter().filter(|hole| !damage.holes.contains(hole)) {
            LogCounters::add(&self.context.counters.holes_found, 1);
            file.log_hole(hole);
        }
        if is_unlinked && !damage.is_unlinked {
            LogCounters::add(&self.context.counters.holes_found, 1);
            tracing::error!(path = %file.path().display(), "a segment was deleted while it was open, and is written again");
        }
        *damage = SegmentDamage {
            holes,
            is_suspect: false,
            is_unlinked,
        };
        Ok(())
    }

    pub(in crate::log) fn epoch_span_at(
        &self,
        offset: Offset,
    ) -> Option<(LeaderEpoch, Range<Offset>)> {
        self.state.lock().epochs().span_at(offset)
    }

    /// Moves `at` past the intact batches of a segment that begin below the position `until`, and
    /// fails at any other. `known` has bytes of the file that were read already, and their position.
    pub(in crate::log) fn verify(
        &self,
        segment: &Segment,
        source: ReadSource,
        known: (&[u8], u64),
        at: &mut Boundary,
        until: u64,
    ) -> Result<(), LogError> {
        let file = segment.file();
        let end = Boundary {
            position: segment.flushed_size().into(),
            offset: segment.end(),
        };
        let epochs = |offset| self.epoch_span_at(offset);
        BatchVerifier::new(&**file.wal_file(), source, end, &epochs)
            .with_bytes(known.0, known.1)
            .advance(at, until)
            .map_err(|error| file.scan_error(error))?;
        segment.check_end(*at)
    }

    /// Computes the producer state and the aborted transactions again, if they lack the batches of
    /// holes. Those of remaining holes stay lost. There must be no appends meanwhile. Blocks.
    pub fn replay_repaired(&self) -> Result<(), LogError> {
        let maintenance = self.lock_maintenance_urgently();
        let Some(first) = self.state.lock().unreplayed_from() else {
            return Ok(());
        };
        self.flush()?;
        let (segments, end) = {
            let state = self.state.lock();
            (state.segments().to_vec(), state.log_end())
        };
        let mut aborted = Vec::new();
        let (from, producers) = replay_producer_state(
            &self.context,
            &self.folder,
            maintenance.snapshots.offsets_until(first.min(end)),
            maintenance.snapshots.no_producers_until().min(first),
            &segments,
            end,
            |it| aborted.push(it),
        )
        .inspect_err(|error| self.note_failure(error))?;
        self.state.lock().finish_replay(from, producers, &aborted);
        self.update_damage();
        Ok(())
    }

    /// Continues with the producer state that the intact batches give.
    pub fn skip_replay(&self) {
        self.state.lock().cancel_replay();
    }
}
