//! The files in a partition's directory at the start of the node.

use std::io;
use std::path::{Path, PathBuf};

use chronik_base::ids::Offset;
use chronik_base::io::disk::{Disk, remove_if_there};

use super::layout::is_leftover_swap;
use crate::log::checkpoint::LogCheckpoint;
use crate::log::error::LogError;
use crate::log::files::{self, CLEANED_SUFFIX, DELETED_SUFFIX};
use crate::log::segment::finish_swap;

/// The segments and producer snapshots in a directory, by offset.
#[derive(Default)]
pub(super) struct FolderContent {
    pub segments: Vec<Offset>,
    pub snapshots: Vec<Offset>,
    pub has_local_start_file: bool,
    /// Swap files that must not replace anything.
    pub leftover_swaps: Vec<PathBuf>,
}

/// Finishes what a crash has interrupted, and returns the remaining files. Incomplete compacted
/// segments are removed, complete ones replace the old segments, and delayed deletions are done.
pub(super) fn clean_up_folder(
    disk: &dyn Disk,
    folder: &Path,
    checkpoint: Option<&LogCheckpoint>,
) -> Result<FolderContent, LogError> {
    let entries = match disk.list(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Ok(FolderContent::default());
        }
        other => other.map_err(LogError::io("listing", folder))?,
    };
    let mut content = FolderContent::default();
    let mut swaps = Vec::new();
    for entry in &entries {
        let name = entry.name.as_str();
        if name.ends_with(CLEANED_SUFFIX) || name.ends_with(DELETED_SUFFIX) {
            let path = folder.join(name);
            remove_if_there(disk, &path).map_err(LogError::io("removing", &path))?;
        } else if let Some(range) = files::swap_range(name) {
            swaps.push(range);
        } else if let Some(base) = files::offset_of(name, ".log") {
            content.segments.push(base);
        } else if let Some(at) = files::offset_of(name, ".snapshot") {
            content.snapshots.push(at);
        } else if name == files::LOCAL_START_FILE {
            content.has_local_start_file = true;
        }
    }
    for (base, end) in swaps {
        if checkpoint.is_some_and(|it| is_leftover_swap(it, base, end)) {
            content
                .leftover_swaps
                .push(files::swap_path(folder, base, end));
            continue;
        }
        finish_swap(disk, folder, base, end, &content.segments)?;
        content
            .segments
            .retain(|segment| *segment < base || *segment >= end);
        content.segments.push(base);
    }
    content.segments.sort_unstable();
    // A crash, or a read during a swap, may leave an index without a segment.
    for entry in &entries {
        let mut suffixes = [".index", ".txnindex"].into_iter();
        let Some(suffix) = suffixes.find(|suffix| entry.name.ends_with(suffix)) else {
            continue;
        };
        let base = files::offset_of(&entry.name, suffix);
        if base.is_none_or(|base| content.segments.binary_search(&base).is_err()) {
            let path = folder.join(&entry.name);
            remove_if_there(disk, &path).map_err(LogError::io("removing", &path))?;
        }
    }
    content.snapshots.sort_unstable();
    Ok(content)
}

/// Splits the segments into those that are completely below the local start, and the others.
pub(super) fn split_deleted(
    segments: &[Offset],
    local_start: Option<Offset>,
) -> (Vec<Offset>, Vec<Offset>) {
    let Some(local_start) = local_start else {
        return (Vec::new(), segments.to_vec());
    };
    let deleted = segments
        .windows(2)
        .take_while(|pair| pair[1] <= local_start)
        .count();
    (segments[..deleted].to_vec(), segments[deleted..].to_vec())
}
