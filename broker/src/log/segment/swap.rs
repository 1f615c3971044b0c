//! The last step of a compaction on disk: the compacted segment replaces the old ones.

use std::path::Path;

use chronik_base::ids::Offset;
use chronik_base::io::disk::{Disk, remove_if_there};

use crate::log::error::LogError;
use crate::log::files;

/// Replaces the segments whose base offset is at least `base` and below `end` with the compacted one,
/// durably. The compacted segment is complete under its swap name. May be repeated after a crash.
pub(crate) fn finish_swap(
    disk: &dyn Disk,
    folder: &Path,
    base: Offset,
    end: Offset,
    segment_bases: &[Offset],
) -> Result<(), LogError> {
    for replaced in segment_bases
        .iter()
        .filter(|segment| (base..end).contains(*segment))
    {
        remove_segment_files(disk, folder, *replaced)?;
    }
    files::sync_folder(disk, folder)?;
    let (swap, path) = (
        files::swap_path(folder, base, end),
        files::segment_path(folder, base),
    );
    disk.rename(&swap, &path)
        .map_err(LogError::io("renaming", &swap))?;
    files::sync_folder(disk, folder)
}

/// Removes a segment and its indexes, which may be gone already.
pub(crate) fn remove_segment_files(
    disk: &dyn Disk,
    folder: &Path,
    base: Offset,
) -> Result<(), LogError> {
    remove_index_files(disk, folder, base)?;
    let path = files::segment_path(folder, base);
    remove_if_there(disk, &path).map_err(LogError::io("removing", &path))
}

/// Removes a segment's indexes, which may be gone already.
pub(crate) fn remove_index_files(
    disk: &dyn Disk,
    folder: &Path,
    base: Offset,
) -> Result<(), LogError> {
    for path in [
        files::index_path(folder, base),
        files::transaction_index_path(folder, base),
    ] {
        remove_if_there(disk, &path).map_err(LogError::io("removing", &path))?;
    }
    Ok(())
}
