//! Fills the holes of a log with the batches of an intact copy.
//!
//! If the copy has the same number of bytes there, they are written into the hole. Otherwise the
//! segment is written anew, and replaces the old one as after a compaction. The caller finds the copy,
//! and makes sure that it is one of the same records.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::io::disk::OpenMode;
use chronik_base::record::batch::{BatchHeader, NO_TIMESTAMP, set_offset_and_epoch};

use super::compaction::{CompactedFile, replace_group};
use super::context::LogCounters;
use super::deletion::SetAsideReason;
use super::empty_batch::empty_batches;
use super::error::{LogError, ReadError};
use super::leader_epochs::LeaderEpochCache;
use super::lost_batches::OpenTransactions;
use super::partition_log::Log;
use super::segment::transaction_index::AbortedTransaction;
use super::segment::{Boundary, Hole, ReadSource, Segment};
use super::set_aside;
use super::state::AppendState;
use super::types::{FetchIsolation, LogReadRequest};

/// Like all names that end in `.cleaned`, the next start removes it.
const REPAIRED_SUFFIX: &str = ".repaired.cleaned";

/// What other replicas need to know of a log, to compare theirs with it and to copy from it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogSummary {
    pub epochs: LeaderEpochCache,
    pub log_start: Offset,
    /// The offsets that are durable on this disk.
    pub offsets: Range<Offset>,
    pub high_watermark: Offset,
    /// Compaction has come at least this far. Offset 0 if there was none.
    pub cleaned_end: Offset,
    pub purged_end: Offset,
    /// Changes with each compaction.
    pub compactions: u64,
    pub holes: Vec<Range<Offset>>,
}

/// A piece of a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogPiece {
    /// Whole batches. The first and the last may reach beyond what was asked for.
    pub batches: Bytes,
    /// The log has no other batches between the requested offset and this one.
    pub end: Offset,
    /// The aborted transactions that overlap these batches. Their markers may come later.
    pub aborted: Vec<AbortedTransaction>,
}

impl LogPiece {
    /// Whether the batches that begin within `offsets` have the epochs of this history. If so, they are
    /// the records that the history was taken from, even if the log was truncated since.
    pub fn has_epochs(&self, epochs: &LeaderEpochCache, offsets: Range<Offset>) -> bool {
        (self.epochs())
            .all(|(base, epoch)| !offsets.contains(&base) || epochs.epoch_at(base) == epoch)
    }

    /// The base offset and the leader epoch of each batch.
    pub fn epochs(&self) -> impl Iterator<Item = (Offset, Option<LeaderEpoch>)> {
        let headers = self.headers();
        headers.filter_map(|it| Some((Offset::try_from(it.base_offset).ok()?, it.epoch())))
    }

    /// Whether a batch with records begins below `offset`, and ends above it.
    pub fn has_batch_across(&self, offset: Offset) -> bool {
        let offset = offset.get();
        self.headers()
            .any(|it| it.count > 0 && it.base_offset < offset && offset <= it.last_offset())
    }

    /// The size and the end of the whole batches from `start` on: as many as fit into `max_bytes`, or else
    /// one. `None` if no batch begins there.
    pub fn measure(&self, start: Offset, max_bytes: usize) -> Option<(u32, Offset)> {
        let (mut bytes, mut end) = (0, start);
        for header in self
            .headers()
            .skip_while(|it| it.last_offset() < start.get())
        {
            let fits = bytes == 0 || bytes + header.size() <= max_bytes;
            if header.base_offset != end.get() || header.last_offset() >= self.end.get() || !fits {
                break;
            }
            (bytes, end) = (bytes + header.size(), header.end());
        }
        (bytes > 0).then_some((bytes as u32, end))
    }

    /// The end of the last offsets without a record. `start` is the requested offset.
    pub fn last_gap_end(&self, start: Offset) -> Option<Offset> {
        let (mut next, mut gap_end) = (start, None);
        for header in self.headers() {
            if header.has_gaps() {
                gap_end = Some(header.end().min(self.end));
            } else if header.base() > next {
                gap_end = Some(header.base());
            }
            next = header.end();
        }
        (next < self.end).then_some(self.end).or(gap_end)
    }

    pub(super) fn batches(&self) -> impl Iterator<Item = (BatchHeader, &[u8])> {
        let mut rest = &self.batches[..];
        std::iter::from_fn(move || {
            let header = BatchHeader::read(rest).ok()?;
            let batch;
            (batch, rest) = rest.split_at(header.size().min(rest.len()));
            Some((header, batch))
        })
    }

    fn headers(&self) -> impl Iterator<Item = BatchHeader> {
        self.batches().map(|(header, _)| header)
    }
}

/// A segment, as a repair sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentHoles {
    /// Up to the next segment: a less compacted copy has batches behind this one's last.
    pub offsets: Range<Offset>,
    pub holes: Vec<Hole>,
    /// Whether its file is gone, so that it must be written anew even without holes.
    pub is_unlinked: bool,
}

impl Log {
    pub fn summary(&self) -> LogSummary {
        let checkpoints = self.context().checkpoints.current();
        let cleaned = checkpoints.get(&self.id());
        let cleaned = cleaned.filter(|it| it.cleaned_end > it.local_start);
        let cleaned_end = cleaned.map_or(Offset::FIRST, |it| it.cleaned_end);
        drop(checkpoints);
        let state = self.state();
        let start = state.segments()[0].base().min(state.local_start());
        let holes = state.segments().iter().flat_map(Segment::holes);
        LogSummary {
            epochs: state.epochs().below(state.flushed_end()),
            log_start: state.log_start(),
            offsets: start..state.flushed_end(),
            high_watermark: state.high_watermark(),
            cleaned_end,
            purged_end: state.purge().end(),
            compactions: state.compactions(),
            holes: holes.map(|hole| hole.offsets).collect(),
        }
    }

    /// Like `summary`, with the exact end of the last compaction. Ends a running one. Blocks.
    pub fn exact_summary(&self) -> LogSummary {
        let cleaned_end = self.lock_maintenance_urgently().cleaned_end;
        let mut summary = self.summary();
        if cleaned_end > self.offsets().local_start {
            summary.cleaned_end = cleaned_end;
        }
        summary
    }

    /// Reads verified batches, also uncommitted ones. Blocks.
    pub fn read_piece(&self, from: Offset, max_bytes: usize) -> Result<LogPiece, ReadError> {
        let version = self.state().compactions();
        let read = self.read(LogReadRequest {
            from,
            upto: Offset::new(i64::MAX),
            max_bytes,
            at_least_one: true,
            isolation: FetchIsolation::LogEnd,
            may_block: true,
            min_region_bytes: None,
        })?;
        let end = read.end.unwrap_or(from);
        let state = self.state();
        if state.compactions() != version {
            return Err(LogError::Replaced(self.folder().to_owned()).into());
        }
        Ok(LogPiece {
            batches: read.data.into_iter().next().unwrap_or_default(),
            end,
            aborted: state.map_aborted(from, end, |it| *it),
        })
    }

    /// The segments that have offsets, from the one with the local start on.
    pub fn segment_holes(&self) -> Vec<SegmentHoles> {
        let state = self.state();
        let segments = state.segments_from(state.local_start());
        let describe = |(at, segment): (usize, &Segment)| {
            let end = segments.get(at + 1).map_or(segment.end(), Segment::base);
            let damage = segment.file().damage();
            SegmentHoles {
                offsets: segment.base()..end,
                holes: damage.holes.clone(),
                is_unlinked: damage.is_unlinked,
            }
        };
        let segments = segments.iter().enumerate().map(describe);
        segments.filter(|it| !it.offsets.is_empty()).collect()
    }

    /// Makes two holes of one. Returns false unless the position and the offset are inside it.
    pub fn split_hole(&self, base: Offset, hole: &Hole, at: (u32, Offset)) -> bool {
        let segment = self.segment_at(base);
        segment.is_ok_and(|it| it.file().damage().split_hole(hole, at))
    }

    /// Writes the batches of a hole's offsets into it. Returns false if they have another size or end, if
    /// the transaction index lacks one of their entries, or if the disk does not keep them there. Blocks.
    pub fn patch(&self, base: Offset, hole: &Hole, pieces: &[LogPiece]) -> Result<bool, LogError> {
        let mut batches: Vec<(BatchHeader, Bytes)> = Vec::new();
        for piece in pieces {
            let from = batches.last().map_or(hole.offsets.start, |it| it.0.end());
            batches.extend(self.batches_within(piece, from..piece.end.min(hole.offsets.end))?);
        }
        if batches.iter().map(|it| it.1.len()).sum::<usize>() != hole.bytes.len() {
            return Ok(false);
        }
        let mut maintenance = self.lock_maintenance_urgently();
        let segment = self.segment_at(base)?;
        let file = segment.file();
        if !file.damage().holes.contains(hole) {
            return Err(LogError::Replaced(file.path().to_owned()));
        }
        let end = batches.last().map(|it| it.0.end());
        if hole.bytes.end == segment.size() && end < Some(segment.end()) {
            // The segment would look like an older version of itself.
            return Ok(false);
        }
        let mut aborted = pieces.iter().flat_map(|it| &it.aborted);
        let is_unknown = |it: &AbortedTransaction| {
            hole.offsets.contains(&it.last) && segment.aborted().find(it.last).is_none()
        };
        if aborted.any(is_unknown) && !self.damage().needs_replay {
            return Ok(false);
        }
        let parts: Vec<IoSlice<'_>> = batches.iter().map(|it| IoSlice::new(&it.1)).collect();
        let disk = &*self.context().disk;
        // A handle of its own, so that the WAL's still reports a failed writeback.
        let written = disk.open(file.path(), OpenMode::Write).and_then(|handle| {
            handle.write_all_at(&parts, hole.bytes.start.into())?;
            handle.sync_all()
        });
        file.note_patch();
        for (header, _) in &batches {
            self.state().add_repaired(base, header);
        }
        let mut at = Boundary {
            position: hole.bytes.start.into(),
            offset: hole.offsets.start,
        };
        let verified = written
            .map_err(LogError::io("writing", file.path()))
            .and_then(|()| {
                let until = hole.bytes.end.into();
                self.verify(&segment, ReadSource::Disk, (&[], 0), &mut at, until)
            });
        if let Err(error) = verified {
            tracing::warn!(log = %self.name(), %error, "a segment cannot be repaired in place");
            return Ok(false);
        }
        let holes_left = {
            let mut damage = file.damage();
            damage.holes.retain(|it| it != hole);
            damage.holes.len()
        };
        maintenance.is_unreadable = false;
        self.note_repair(&hole.offsets, hole.bytes.len());
        if holes_left == 0 {
            // It may have been built without the holes' batches, or from their damaged headers.
            let interval = self.config().index_interval_bytes;
            let size = self.segment_at(base)?.flushed_size();
            let rebuilt = file.rebuild_index(disk, size, interval);
            rebuilt.inspect_err(|error| self.note_failure(error))?;
        }
        Ok(true)
    }

    /// Begins to write a segment anew. If it is the active one, another one follows it. Blocks.
    pub fn begin_rewrite(self: &Arc<Self>, base: Offset) -> Result<SegmentRewrite, LogError> {
        self.restore_metadata_file()?;
        let is_durable = {
            let mut state = self.state();
            if state.active().base() == base && state.append_state() == AppendState::Open {
                self.roll(&mut state);
            }
            let segment = state.segments().iter().find(|it| it.base() == base);
            segment.is_some_and(|it| it.flushed_size() == it.size())
        };
        if !is_durable {
            self.context().wal.sync_all()?;
        }
        let old = self.segment_at(base)?;
        let next = (self.state().segments().iter().map(Segment::base)).find(|it| *it > base);
        let Some(end) = next.filter(|_| old.flushed_size() == old.size()) else {
            let full = io::ErrorKind::StorageFull.into();
            return Err(LogError::io("sealing", old.file().path())(full));
        };
        let checkpoints = self.context().checkpoints.current();
        let recovery_point = checkpoints.get(&self.id()).map(|it| it.recovery_point);
        drop(checkpoints);
        Ok(SegmentRewrite {
            log: Arc::clone(self),
            truncations: old.file().truncations(),
            new: Segment::replacement(std::slice::from_ref(&old)),
            output: CompactedFile::create(self, base, REPAIRED_SUFFIX)?,
            may_have_gaps: recovery_point.is_some_and(|point| end <= point),
            next: base,
            end,
            copied_bytes: 0,
            lost: None,
            is_own_wrong: false,
            transactions: OpenTransactions::default(),
            old,
        })
    }

    fn segment_at(&self, base: Offset) -> Result<Segment, LogError> {
        let state = self.state();
        let segment = state.segments().iter().find(|it| it.base() == base);
        let segment = segment.filter(|_| !state.is_closed()).cloned();
        segment.ok_or_else(|| LogError::Replaced(self.folder().to_owned()))
    }

    /// The batches of a piece that are within `offsets`. Only one without records may be partly within.
    fn batches_within(
        &self,
        piece: &LogPiece,
        mut offsets: Range<Offset>,
    ) -> Result<Vec<(BatchHeader, Bytes)>, LogError> {
        let invalid = |what: &dyn std::fmt::Display| {
            let error = io::Error::new(io::ErrorKind::InvalidData, what.to_string());
            LogError::io("copying batches into", self.folder())(error)
        };
        let (mut rest, mut batches) = (piece.batches.clone(), Vec::new());
        while !rest.is_empty() {
            let header = BatchHeader::read_stored(&rest).map_err(|error| invalid(&error))?;
            let batch = rest.split_to(header.size());
            if offsets.start <= header.base() && header.end() <= offsets.end {
                offsets.start = header.end();
                batches.push(self.with_own_epoch_if_empty(header, batch));
            } else if header.count > 0
                && header.base() < offsets.end
                && offsets.start < header.end()
            {
                return Err(invalid(&format_args!(
                    "the batch of the offsets {} to {} lies across an end of {} to {}",
                    header.base(),
                    header.last_offset(),
                    offsets.start,
                    offsets.end.get() - 1
                )));
            }
        }
        Ok(batches)
    }

    /// An empty batch may stand for a gap, and then has the epoch of whatever batch followed it there.
    fn with_own_epoch_if_empty(&self, header: BatchHeader, batch: Bytes) -> (BatchHeader, Bytes) {
        let own = self.epoch_at(header.base());
        match own.filter(|own| header.count == 0 && Some(*own) != header.epoch()) {
            Some(epoch) => {
                let mut batch = BytesMut::from(batch);
                set_offset_and_epoch(&mut batch, header.base(), epoch);
                let header = BatchHeader::read(&batch).expect("it was read before");
                (header, batch.freeze())
            }
            None => (header, batch),
        }
    }

    fn note_repair(&self, offsets: &Range<Offset>, bytes: usize) {
        LogCounters::add(&self.context().counters.repair_bytes, bytes as u64);
        tracing::info!(
            log = %self.name(), first_offset = %offsets.start, last_offset = offsets.end.get() - 1,
            copied_bytes = bytes, "repaired a segment"
        );
    }
}

/// A segment that is being written anew. The log keeps the old one until `finish`. All methods block.
pub struct SegmentRewrite {
    log: Arc<Log>,
    old: Segment,
    truncations: u64,
    new: Segment,
    output: CompactedFile,
    /// Above the checkpoint's recovery point, a gap would look like the end of the log.
    may_have_gaps: bool,
    /// Everything below is written.
    next: Offset,
    /// Where the next segment begins.
    end: Offset,
    copied_bytes: usize,
    /// From the first to the last offset that is given up.
    lost: Option<Range<Offset>>,
    is_own_wrong: bool,
    transactions: OpenTransactions,
}

impl SegmentRewrite {
    /// The offsets that are still to be written.
    pub fn remaining(&self) -> Range<Offset> {
        self.next..self.end
    }

    /// Says that the old segment's intact batches are not the right ones either. It is set aside, and the
    /// producer state is computed again.
    pub fn distrust_own(&mut self) {
        self.is_own_wrong = true;
    }

    /// Adds a piece of another copy. It begins at the remaining offsets.
    pub fn add_copy(&mut self, piece: &LogPiece) -> Result<(), LogError> {
        self.add(piece, false)
    }

    /// Adds the next batches of the old segment.
    pub fn add_own(&mut self, max_bytes: usize) -> Result<(), ReadError> {
        // A read beyond the last batch would go on in the next segment, which may be damaged too.
        if self.next < self.old.end() {
            let piece = self.log.read_piece(self.next, max_bytes)?;
            if piece.end > self.next {
                return Ok(self.add(&piece, true)?);
            }
        }
        // Compaction has left nothing of the rest.
        self.next = self.end;
        Ok(())
    }

    fn add(&mut self, piece: &LogPiece, is_own: bool) -> Result<(), LogError> {
        let end = piece.end.min(self.end);
        if !is_own {
            self.transactions
                .note_copied_aborts(&piece.aborted, self.next);
        }
        for (header, batch) in self.log.batches_within(piece, self.new.end()..end)? {
            if !is_own {
                self.copied_bytes += batch.len();
                self.log.state().add_repaired(self.old.base(), &header);
            }
            let own = self.old.aborted().find(header.base());
            let copied = self.transactions.copied_abort(header.base());
            let aborted = own
                .into_iter()
                .chain(copied)
                .reduce(AbortedTransaction::merge);
            self.write(&header, &batch, aborted)?;
        }
        self.next = self.next.max(end);
        Ok(())
    }

    /// Gives up the records below `end`. The others keep the outcome of their transactions.
    pub fn skip_to(&mut self, end: Offset) -> Result<(), ReadError> {
        let lost = self.next..end.min(self.end);
        let substitutes = (self.transactions).substitutes(&self.log, self.old.base(), &lost)?;
        for (offset, substitute) in substitutes {
            let batch = substitute.encode(offset, self.epoch_span(offset).0);
            let header = BatchHeader::read_stored(&batch).expect("it was just written");
            self.write(&header, &batch, substitute.aborted())?;
        }
        if lost.end > self.log.offsets().local_start {
            self.lost.get_or_insert(lost.clone()).end = lost.end;
            tracing::error!(
                log = %self.log.name(), first_offset = %lost.start, last_offset = lost.end.get() - 1,
                "records are given up, because their loss was accepted"
            );
        }
        self.next = lost.end;
        Ok(())
    }

    fn write(
        &mut self,
        header: &BatchHeader,
        batch: &[u8],
        aborted: Option<AbortedTransaction>,
    ) -> Result<(), LogError> {
        if !self.may_have_gaps {
            self.fill_gap(header.base())?;
        }
        if u64::from(self.new.size()) + batch.len() as u64 > i32::MAX as u64 {
            let error = io::Error::other("the copy is too large, until it is compacted");
            return Err(LogError::io("writing", self.output.path())(error));
        }
        self.output.write(batch, drop)?;
        self.new.grow(header);
        self.transactions.add(header);
        if let Some(aborted) = aborted.filter(|_| header.is_control() && header.count > 0) {
            self.new.aborted_mut().push(aborted);
        }
        Ok(())
    }

    fn fill_gap(&mut self, end: Offset) -> Result<(), LogError> {
        while self.new.end() < end {
            let (epoch, epoch_end) = self.epoch_span(self.new.end());
            let gap = self.new.end()..end.min(epoch_end);
            for (header, batch) in empty_batches(gap, epoch, NO_TIMESTAMP) {
                self.output.write(&batch, drop)?;
                self.new.grow(&header);
            }
        }
        Ok(())
    }

    /// The epoch of an offset, and its end. Below the log start that is the first known one.
    fn epoch_span(&self, offset: Offset) -> (LeaderEpoch, Offset) {
        let state = self.log.state();
        let first = state.epochs().entries().first();
        let span = state
            .epochs()
            .span_at(first.map_or(offset, |it| it.start.max(offset)));
        span.map_or((LeaderEpoch::FIRST, self.end), |it| (it.0, it.1.end))
    }

    /// Replaces the old segment. `sources` are the logs that pieces were copied from.
    pub fn finish(mut self, sources: &[LogSummary]) -> Result<(), LogError> {
        assert!(self.remaining().is_empty(), "the whole segment is written");
        self.fill_gap(self.old.end())?;
        self.output.finish(&self.new)?;
        let (log, file) = (&*self.log, self.old.file());
        let (base, end) = (self.old.base(), self.end);
        let mut maintenance = log.lock_maintenance_urgently();
        if file.truncations() != self.truncations || !log.state().has_file(file) {
            return Err(LogError::Replaced(file.path().to_owned()));
        }
        let lost_from = self.lost.as_ref().map(|lost| {
            let holes = self.old.holes();
            let hole = holes.iter().find(|hole| hole.offsets.end > lost.start);
            hole.map_or(0, |hole| hole.bytes.start)
        });
        if let Some(from) = self.is_own_wrong.then_some(0).or(lost_from) {
            set_aside::keep_copy(
                log.context(),
                file.path(),
                from.into()..u64::MAX,
                SetAsideReason::Damaged,
            );
            set_aside::enforce_limits(log.context());
        }
        // This log can't write the markers of records that it has compacted away. Others may still have those.
        let is_compacted =
            maintenance.cleaned_end > log.offsets().local_start || log.purged_end() > Offset::FIRST;
        let lost = self.lost.as_ref().filter(|_| is_compacted);
        let lost_end = lost.map(|it| it.end.max(maintenance.cleaned_end));
        if sources.iter().any(|it| it.cleaned_end < end) && maintenance.cleaned_end > base {
            // Keys may occur twice again. Saved with the replacement.
            maintenance.cleaned_end = base;
            let mut checkpoints = log.context().checkpoints.current();
            checkpoints.lower_cleaned_end(&log.id(), base);
        }
        let purged_ends = sources.iter().map(|it| it.purged_end.min(end));
        let purged_end = purged_ends.chain(lost_end).max();
        let purged_end = purged_end.filter(|purged_end| *purged_end > base);
        let old = std::slice::from_ref(&self.old);
        replace_group(log, old, self.new.clone(), purged_end, self.output.path())?;
        maintenance.is_unreadable = false;
        if self.is_own_wrong || self.transactions.has_unknown_abort_after(log, end) {
            log.state().mark_unreplayed(base);
        }
        if self.lost.is_none() || self.copied_bytes > 0 {
            log.note_repair(&(base..end), self.copied_bytes);
        }
        Ok(())
    }
}

impl Drop for SegmentRewrite {
    fn drop(&mut self) {
        if let Err(error) = self.output.discard() {
            tracing::warn!(%error, "cannot remove the file of an unfinished repair");
        }
    }
}
