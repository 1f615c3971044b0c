//! Recovery of a log whose files lack batches that were durable. Such a part becomes a hole: the log
//! keeps its offsets and everything after it, and is repaired later.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use chronik_base::ids::Offset;
use chronik_base::io::disk::{DiskFile, OpenMode};
use chronik_base::record::batch::{ATTRIBUTES_AT, BatchHeader, HEADER_BYTES};
use crc_fast::{CrcAlgorithm, Digest};

use super::folder::FolderContent;
use super::layout::is_leftover_bug_planted;
use super::{CheckpointStatus, Recovery};
use crate::log::checkpoint::SegmentCheckpoint;
use crate::log::error::{LogError, is_lost_content};
use crate::log::files;
use crate::log::health::EndState;
use crate::log::segment::{Boundary, Hole, Segment, SegmentFile, first_hole};

/// A disk writes this much completely or not at all.
const SECTOR_BYTES: u64 = 512;

/// What the attempts to recover a log have found so far.
#[derive(Default)]
pub(super) struct Findings {
    /// The end of the batches that were cut off.
    pub discarded_end: Option<Offset>,
    pub suspects: Suspects,
    /// The bases of the batches whose epochs are out of order.
    pub wrong_epochs: BTreeSet<Offset>,
    /// The bases of the files whose first offsets a segment before them has.
    pub covered: BTreeSet<Offset>,
    pub end_state: EndState,
}

/// The segments that an earlier attempt could not read, by base offset.
pub(super) type Suspects = BTreeMap<Offset, Failure>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Failure {
    BadBatch,
    /// No crash causes this.
    ReadError,
}

/// Adds the segment that an error concerns. Returns whether another attempt can get further.
pub(super) fn add_suspect(suspects: &mut Suspects, error: &LogError) -> bool {
    let Some(base) = error.unreadable_segment() else {
        return false;
    };
    let failure = match error {
        LogError::Io { .. } => Failure::ReadError,
        _ => Failure::BadBatch,
    };
    let is_new = suspects.get(&base) < Some(&failure);
    if is_new {
        suspects.insert(base, failure);
    }
    is_new
}

impl Recovery<'_> {
    /// Creates empty files for the segments that must exist and don't.
    pub(super) fn create_missing_segments(
        &self,
        content: &mut FolderContent,
    ) -> Result<(), LogError> {
        let Some(checkpoint) = self.checkpoint else {
            return Ok(());
        };
        let needed = checkpoint.segments.iter();
        let needed = needed.filter(|it| it.size > 0 && it.end > checkpoint.local_start);
        let mut missing: Vec<Offset> = needed.map(|it| it.base).collect();
        missing.retain(|base| content.segments.binary_search(base).is_err());
        if missing.is_empty()
            && self.mode.checkpoint_status == CheckpointStatus::CleanShutdown
            && (content.segments.first()).is_some_and(|base| self.has_lost_beginning(*base))
        {
            missing.push(checkpoint.local_start.max(checkpoint.recovery_point));
        }
        for base in &missing {
            create_file(self, &files::segment_path(self.folder, *base))?;
        }
        content.segments.extend(missing);
        content.segments.sort_unstable();
        Ok(())
    }

    /// Finds the holes in the part of a segment that the checkpoint has, if there is a sign of any.
    pub(super) fn survey_known_part(
        &mut self,
        file: &SegmentFile,
        known: &SegmentCheckpoint,
    ) -> Result<(), LogError> {
        let is_sealed = self.newest_in_checkpoint() != Some(known);
        let (length, size) = (file.length()?, u64::from(known.size));
        let has_its_length = length == size || (length > size && !is_sealed);
        self.contradicts_checkpoint |= known.size > 0 && !has_its_length;
        if known.size > 0 && (!has_its_length || self.found.suspects.contains_key(&known.base)) {
            let epochs = |offset| self.epochs.span_at(offset);
            let end = Boundary {
                position: size,
                offset: known.end,
            };
            for hole in file.survey(end, known.max_timestamp, is_sealed, &epochs)? {
                file.add_hole(hole);
            }
        }
        Ok(())
    }

    /// Finds the holes after the known part of a suspect segment. A bad batch that a crash may have
    /// left is none: the log ends before it. So it does before unreadable bytes whose offsets are not
    /// known. Returns the position of those.
    pub(super) fn survey_tail(
        &self,
        segment: &Segment,
        length: u32,
        next: Option<Offset>,
    ) -> Result<Option<u32>, LogError> {
        let Some(failure) = self.found.suspects.get(&segment.base()) else {
            return Ok(None);
        };
        let from = Boundary {
            position: segment.size().into(),
            offset: segment.end(),
        };
        let end = Boundary {
            position: length.into(),
            offset: next.unwrap_or(Offset::new(i64::MAX)),
        };
        let epochs = |offset| {
            let (epoch, span) = self.checkpoint?.epochs.span_at(offset)?;
            let span = span.start..span.end.min(self.recovery_point);
            span.contains(&offset).then_some((epoch, span))
        };
        for mut hole in segment.file().survey_part(from, end, &epochs)?.holes {
            if hole.bytes.end == length && next.is_none() {
                // Only the checkpoint can tell how far the lost batches reached.
                hole.offsets.end = self.recovery_point;
            }
            if self.must_be_contiguous(hole.offsets.start)
                && let Some(end) = end_by_header(segment.file(), &hole)?
            {
                // No checksum covers the base offset of the batch behind it.
                hole.offsets.end = hole.offsets.end.min(end);
            }
            let was_durable = hole.offsets.start < self.recovery_point
                || self.mode.is_tail_durable
                || *failure == Failure::ReadError;
            if hole.offsets.is_empty()
                || (!was_durable && may_be_torn(segment.file(), &hole, length)?)
            {
                return Ok((*failure == Failure::ReadError).then_some(hole.bytes.start));
            }
            segment.file().add_hole(hole);
        }
        Ok(None)
    }

    /// Makes a hole of the rest of a segment, up to the offset `end`.
    pub(super) fn end_with_hole(&mut self, segment: &mut Segment, length: u32, end: Offset) {
        let hole = Hole {
            bytes: segment.size()..length.max(segment.size() + 1),
            offsets: segment.end()..end,
        };
        segment.file().add_hole(hole.clone());
        self.skip_hole(segment, &hole);
        segment.set_all_flushed();
    }

    /// Everything below the recovery point was durable, so a log that ends there is damaged.
    pub(super) fn reach_recovery_point(&mut self) -> Result<(), LogError> {
        let Some(checkpoint) = self.checkpoint.filter(|_| !is_leftover_bug_planted()) else {
            return Ok(());
        };
        let end = self.recovery_point;
        let is_short = |last: &mut Segment| last.end().max(checkpoint.local_start) < end;
        let Some(mut last) = self.segments.pop_if(is_short) else {
            return Ok(());
        };
        // An empty segment has no file, and compaction may have removed the records before it.
        let ends_with_gap =
            self.known_segment(last.base()).is_some() && self.known_segment(end).is_some();
        if !ends_with_gap {
            let length = u32::try_from(last.file().length()?).unwrap_or(u32::MAX);
            self.end_with_hole(&mut last, length, end);
        }
        self.segments.push(last);
        if ends_with_gap {
            self.add_empty_segment(end);
        }
        Ok(())
    }

    /// Continues a segment after a hole whose batches recovery had to read.
    pub(super) fn skip_hole(&mut self, segment: &mut Segment, hole: &Hole) {
        segment.skip(hole);
        if hole.offsets.start < self.recovery_point {
            self.lost_transaction_indexes.insert(segment.base());
        }
        self.note_unreplayed(Some(hole.offsets.start));
    }

    /// Notes the holes that a replay of these offsets has skipped.
    pub(super) fn note_replay(&mut self, offsets: std::ops::Range<Offset>) {
        self.note_unreplayed(first_hole(&self.segments, offsets));
    }

    fn note_unreplayed(&mut self, from: Option<Offset>) {
        self.unreplayed_from = self.unreplayed_from.into_iter().chain(from).min();
    }
}

/// The header at a position, if it can be read and looks like one.
pub(super) fn header_at(file: &dyn DiskFile, position: u64) -> io::Result<Option<BatchHeader>> {
    let mut bytes = [0; HEADER_BYTES];
    match file.read_exact_at(&mut bytes, position) {
        Err(error) if is_lost_content(&error) => Ok(None),
        read => read.map(|()| BatchHeader::read(&bytes).ok()),
    }
}

/// The end of a hole that is one batch, if the length and the counts in its header agree.
fn end_by_header(file: &SegmentFile, hole: &Hole) -> Result<Option<Offset>, LogError> {
    let header = header_at(&*file.handle()?, hole.bytes.start.into());
    let header = header.map_err(LogError::io("reading", file.path()))?;
    let header = header.filter(|it| {
        it.size() == hole.bytes.len() && it.count > 0 && it.count - 1 == it.last_offset_delta
    });
    Ok(header.map(|it| hole.offsets.start.plus(it.count.unsigned_abs().into())))
}

/// Whether an interrupted write explains a hole. That leaves the file short, or sectors with zeros.
fn may_be_torn(file: &SegmentFile, hole: &Hole, length: u32) -> Result<bool, LogError> {
    let handle = file.handle()?;
    let (start, end) = (u64::from(hole.bytes.start), u64::from(hole.bytes.end));
    let read = |bytes: &mut [u8], at| {
        (handle.read_exact_at(bytes, at)).map_err(LogError::io("reading", file.path()))
    };
    let mut buffer = [0; SECTOR_BYTES as usize];
    if hole.bytes.end == length
        && is_cut_short(&*handle, hole).map_err(LogError::io("reading", file.path()))?
    {
        return Ok(true);
    }
    // These bytes of the base offset are zeros anyway.
    let zeros = u64::from(hole.offsets.start.get().leading_zeros() / 8);
    let sector_end = (start + 1).next_multiple_of(SECTOR_BYTES);
    let mut at = if sector_end - start <= zeros {
        sector_end
    } else {
        start
    };
    // A sector in which an intact batch begins was written.
    let end = if hole.bytes.end == length {
        end
    } else {
        end - end % SECTOR_BYTES
    };
    while at < end {
        let part = &mut buffer[..((at + 1).next_multiple_of(SECTOR_BYTES).min(end) - at) as usize];
        read(part, at)?;
        if part.iter().all(|byte| *byte == 0) {
            return Ok(true);
        }
        at += part.len() as u64;
    }
    Ok(false)
}

/// Whether a hole at the end of a file is the beginning of a batch, and not one with a damaged length.
fn is_cut_short(file: &dyn DiskFile, hole: &Hole) -> io::Result<bool> {
    if hole.bytes.len() < HEADER_BYTES {
        return Ok(true);
    }
    let header = header_at(file, hole.bytes.start.into())?;
    let Some(header) = header.filter(|it| it.size() > hole.bytes.len()) else {
        return Ok(false);
    };
    let mut checksum = Digest::new(CrcAlgorithm::Crc32Iscsi);
    let mut buffer = vec![0; 64 << 10];
    for at in (hole.bytes.start + ATTRIBUTES_AT as u32..hole.bytes.end).step_by(buffer.len()) {
        let bytes = buffer.len().min((hole.bytes.end - at) as usize);
        file.read_exact_at(&mut buffer[..bytes], at.into())?;
        checksum.update(&buffer[..bytes]);
    }
    Ok(checksum.finalize() as u32 != header.crc)
}

fn create_file(recovery: &Recovery<'_>, path: &Path) -> Result<(), LogError> {
    let disk = &*recovery.context.disk;
    disk.create_dir_all(recovery.folder)
        .and_then(|()| disk.open(path, OpenMode::Create))
        .map(drop)
        .map_err(LogError::io("creating", path))
}
