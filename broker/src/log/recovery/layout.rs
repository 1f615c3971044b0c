//! Which files in a partition's directory are segments of its log. A copy that was made in two passes,
//! as with `rsync` without `--delete`, also has files that the log had dropped before the second pass.

use std::path::PathBuf;

use chronik_base::ids::Offset;
use chronik_base::io::disk::{OpenMode, remove_if_there};

use super::folder::{FolderContent, split_deleted};
use super::{AttemptError, CheckpointStatus, Recovery};
use crate::log::checkpoint::LogCheckpoint;
use crate::log::deletion::SetAsideReason;
use crate::log::error::LogError;
use crate::log::files;
use crate::log::health::EndState;
use crate::log::manager::lost_logs::store_may_lack_end;
use crate::log::segment::{SegmentFile, remove_segment_files};
use crate::log::set_aside::{self, SetAside};

/// The files, by what becomes of them. Segments are named by their base offsets.
pub(super) struct Layout {
    pub segments: Vec<Offset>,
    /// Completely below the local start, so their deletion was interrupted.
    pub deleted: Vec<Offset>,
    pub leftovers: Vec<Offset>,
    pub leftover_swaps: Vec<PathBuf>,
}

/// Whether the checkpoint proves that no segment of the log begins at this offset.
fn is_leftover(checkpoint: &LogCheckpoint, base: Offset) -> bool {
    let after = checkpoint.segments.partition_point(|it| it.base <= base);
    match after.checked_sub(1).map(|at| &checkpoint.segments[at]) {
        Some(known) if known.base == base => false,
        Some(known) if base < known.end => true,
        // Retention has passed it.
        None if base < checkpoint.local_start => false,
        // Compaction leaves gaps between segments.
        _ => {
            base < checkpoint.recovery_point
                && (checkpoint.unlisted.as_ref()).is_some_and(|it| !it.contains(&base))
        }
    }
}

/// Whether a swap file for these offsets is a leftover. A compaction takes the segments that it replaces
/// out of the checkpoint before its file gets that name.
pub(super) fn is_leftover_swap(checkpoint: &LogCheckpoint, base: Offset, end: Offset) -> bool {
    let mut known = checkpoint.segments.iter();
    known.any(|it| (base..end).contains(&it.base)) || is_leftover(checkpoint, base)
}

pub(super) fn is_leftover_bug_planted() -> bool {
    #[cfg(any(test, feature = "testing"))]
    return crate::planted_bugs::is_planted(crate::planted_bugs::PlantedBug::LeftoverEndsLog);
    #[cfg(not(any(test, feature = "testing")))]
    false
}

impl Recovery<'_> {
    pub(super) fn layout(&self, content: &FolderContent) -> Result<Layout, LogError> {
        let bases = &content.segments;
        let (mut leftovers, mut others) = (Vec::new(), Vec::new());
        for (at, &base) in bases.iter().enumerate() {
            let is_inner = at > 0 && at + 1 < bases.len();
            let is_leftover = self.found.covered.contains(&base)
                || self.checkpoint.is_some_and(|it| is_leftover(it, base))
                || (is_inner && self.is_empty_and_unknown(base)?);
            if is_leftover && !is_leftover_bug_planted() {
                leftovers.push(base);
            } else {
                others.push(base);
            }
        }
        let (deleted, segments) = split_deleted(&others, self.checkpoint.map(|it| it.local_start));
        Ok(Layout {
            segments,
            deleted,
            leftovers,
            leftover_swaps: content.leftover_swaps.clone(),
        })
    }

    /// Releases up to 0.2 could leave an empty file within the offsets of a compacted segment, where it
    /// would look like a gap.
    fn is_empty_and_unknown(&self, base: Offset) -> Result<bool, LogError> {
        if self.must_be_contiguous(base) || self.known_segment(base).is_some() {
            return Ok(false);
        }
        let path = files::segment_path(self.folder, base);
        let file = self.context.disk.open(&path, OpenMode::Read);
        file.and_then(|it| it.is_empty())
            .map_err(LogError::io("reading", &path))
    }

    /// Looks whether a suspect file that the checkpoint lacks is a compacted segment that has replaced
    /// some of the `later` ones. If so, the next attempt leaves those out. That takes two batches beyond
    /// a base, because no checksum covers the offset of one.
    pub(super) fn find_covered(
        &mut self,
        file: &SegmentFile,
        later: &[Offset],
    ) -> Result<(), AttemptError> {
        let next = later.first().filter(|it| !self.must_be_contiguous(**it));
        let Some(&next) = next.filter(|_| self.found.suspects.contains_key(&file.base())) else {
            return Ok(());
        };
        let length = u32::try_from(file.length()?).unwrap_or(u32::MAX);
        let (mut scanner, mut last_ends) = (file.scanner(0, length)?, [file.base(); 2]);
        while let Some(batch) = scanner.next_batch() {
            // The survey of the segment reports it.
            let Ok(batch) = batch else { return Ok(()) };
            last_ends = [last_ends[1], batch.header.end()];
        }
        let covered = &later[..later.partition_point(|base| *base < last_ends[1])];
        let is_replaceable =
            |base: &Offset| !self.must_be_contiguous(*base) && self.known_segment(*base).is_none();
        if last_ends[0] <= next || is_leftover_bug_planted() || !covered.iter().all(is_replaceable)
        {
            return Ok(());
        }
        self.found.covered.extend(covered);
        self.found.suspects.remove(&file.base());
        Err(AttemptError::Retry)
    }

    /// Removes the files that are no part of the log. Those that are `cut_off` follow its end.
    pub(super) fn remove_other_files(
        &mut self,
        layout: &Layout,
        cut_off: &[Offset],
    ) -> Result<(), LogError> {
        // A checkpoint that lacks its files may be of another moment than they are, and proves nothing.
        let leftover = if self.contradicts_checkpoint {
            SetAsideReason::Unexplained
        } else {
            SetAsideReason::Leftover
        };
        let leftovers = layout.leftovers.iter().map(|base| (*base, leftover));
        let cut_off_reason = self.reason_for_cut_off(cut_off)?;
        let cut_off_files = cut_off.iter().map(|base| (*base, cut_off_reason));
        for (base, reason) in leftovers.chain(cut_off_files) {
            self.set_segment_aside(base, reason)?;
        }
        let disk = &*self.context.disk;
        for path in &layout.leftover_swaps {
            self.note_set_aside(path.clone(), 0, leftover)?;
            set_aside::move_segment(self.context, path, leftover)?;
            remove_if_there(disk, path).map_err(LogError::io("removing", path))?;
        }
        let all = [&layout.deleted[..], &layout.leftovers, cut_off].concat();
        for base in &all {
            remove_segment_files(disk, self.folder, *base)?;
        }
        if all.is_empty() && layout.leftover_swaps.is_empty() {
            return Ok(());
        }
        files::sync_folder(disk, self.folder)
    }

    fn reason_for_cut_off(&self, bases: &[Offset]) -> Result<SetAsideReason, LogError> {
        let reason = self.reason_for_cut();
        for base in bases
            .iter()
            .filter(|_| reason == SetAsideReason::InterruptedWrite)
        {
            // An index is only written for records that were durable.
            let index = files::index_path(self.folder, *base);
            let has_index = self.context.disk.exists(&index);
            if has_index.map_err(LogError::io("looking for", &index))? {
                return Ok(SetAsideReason::Unexplained);
            }
        }
        Ok(reason)
    }

    /// Why there are bytes after the last batch that continues the log.
    pub(super) fn reason_for_cut(&self) -> SetAsideReason {
        let is_end_known = self.mode.checkpoint_status == CheckpointStatus::CleanShutdown
            && !self.contradicts_checkpoint;
        if self.found.end_state == EndState::MayLackEnd {
            SetAsideReason::Unexplained
        } else if is_end_known {
            SetAsideReason::Leftover
        } else if self.mode.is_tail_durable {
            SetAsideReason::Unexplained
        } else {
            SetAsideReason::InterruptedWrite
        }
    }

    fn set_segment_aside(&mut self, base: Offset, reason: SetAsideReason) -> Result<(), LogError> {
        let path = files::segment_path(self.folder, base);
        let file = self.context.disk.open(&path, OpenMode::Read);
        let is_empty = file.and_then(|it| it.is_empty());
        if is_empty.map_err(LogError::io("opening", &path))? {
            return Ok(());
        }
        if self.known_segment(base).is_some_and(|it| it.size > 0) && !is_leftover_bug_planted() {
            let what = "the checkpoint has this segment, but the files before it don't lead up to it; move away the one that overlaps it";
            return Err(LogError::Unproven(format!("{}: {what}", path.display())));
        }
        self.note_set_aside(path.clone(), 0, reason)?;
        set_aside::move_segment(self.context, &path, reason)
    }

    /// To be called before bytes leave the log, because they may be the only sign of a loss.
    pub(super) fn note_set_aside(
        &mut self,
        path: PathBuf,
        from: u64,
        reason: SetAsideReason,
    ) -> Result<(), LogError> {
        if reason == SetAsideReason::Unexplained && self.found.end_state != EndState::MayLackEnd {
            store_may_lack_end(self.context)?;
            self.found.end_state = EndState::MayLackEnd;
        }
        let mut all = self.context.set_aside_by_recovery.lock();
        all.push(SetAside { path, from, reason });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::checkpoint::{SegmentCheckpoint, TransactionIndexCheckpoint};

    /// Segments with the offsets 10 to 19 and 50 to 59.
    fn checkpoint(unlisted: Option<(i64, i64)>) -> LogCheckpoint {
        let segment = |base| SegmentCheckpoint {
            base: Offset::new(base),
            end: Offset::new(base + 10),
            size: 100,
            max_timestamp: 0,
            first_timestamp: 0,
            aborted: TransactionIndexCheckpoint::default(),
        };
        LogCheckpoint {
            recovery_point: Offset::new(60),
            segments: vec![segment(10), segment(50)],
            unlisted: unlisted.map(|(start, end)| Offset::new(start)..Offset::new(end)),
            ..LogCheckpoint::empty(Offset::new(10))
        }
    }

    #[test]
    fn a_file_is_a_leftover_only_where_the_checkpoint_has_all_segments() {
        for (unlisted, leftovers) in [
            (None, &[15, 55][..]),
            (Some((0, 0)), &[15, 20, 30, 55]),
            (Some((30, 50)), &[15, 20, 55]),
        ] {
            let mut bases = vec![0, 10, 15, 20, 30, 50, 55, 60, 70];
            bases.retain(|base| is_leftover(&checkpoint(unlisted), Offset::new(*base)));
            assert_eq!(bases, leftovers, "{unlisted:?}");
        }
    }

    #[test]
    fn a_swap_file_never_replaces_a_segment_of_the_checkpoint() {
        let is_leftover = |base, end| {
            is_leftover_swap(
                &checkpoint(Some((20, 50))),
                Offset::new(base),
                Offset::new(end),
            )
        };
        assert!(is_leftover(0, 11) && is_leftover(15, 30) && is_leftover(20, 51));
        assert!(!is_leftover(20, 50));
    }
}
