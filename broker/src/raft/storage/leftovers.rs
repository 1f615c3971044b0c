//! Segments that the log has dropped, and that a copy of the directory in two passes has kept. The break
//! between them and the log is no damage if the snapshot has replaced them.

use std::path::Path;

use chronik_base::io::disk::{Disk, OpenMode, remove_if_there};

use super::segments::{numbers, path, read_segment};
use super::snapshot_file;
use crate::raft::error::RaftError;

/// The numbers of the segments without the leftovers, in order.
pub(super) fn numbers_of_log(disk: &dyn Disk, dir: &Path) -> Result<Vec<u64>, RaftError> {
    let mut numbers = numbers(disk, dir)?;
    let count = count_leftovers(disk, dir, &numbers)?;
    Ok(numbers.split_off(count))
}

pub(super) fn remove_leftovers(disk: &dyn Disk, dir: &Path) -> Result<(), RaftError> {
    let first = numbers_of_log(disk, dir)?.first().copied();
    let all = numbers(disk, dir)?.into_iter();
    for number in all.take_while(|it| Some(*it) < first) {
        let path = path(dir, number);
        tracing::warn!(path = %path.display(), "removing a leftover of the metadata log, which the snapshot has replaced");
        remove_if_there(disk, &path).map_err(RaftError::io("remove", &path))?;
        disk.sync_dir(dir).map_err(RaftError::io("sync", dir))?;
    }
    Ok(())
}

/// How many of the segments are before the last break, if the log does not need them.
fn count_leftovers(disk: &dyn Disk, dir: &Path, numbers: &[u64]) -> Result<usize, RaftError> {
    if numbers.len() < 2 {
        return Ok(0);
    }
    let Some(snapshot) = snapshot_file::newest_index(disk, dir)? else {
        return Ok(0);
    };
    let read = |at: usize| read_segment(disk, dir, numbers[at], at + 1 == numbers.len());
    let mut continues_snapshot = false;
    for at in (1..numbers.len()).rev() {
        let records = read(at)?.records;
        let mut entries = records.iter().flat_map(|it| &it.entries);
        // Such an entry replaces all that earlier segments have after the snapshot.
        continues_snapshot |= entries.any(|it| it.index <= snapshot + 1);
        if numbers[at - 1] + 1 != numbers[at] {
            if continues_snapshot {
                return Ok(at);
            }
            // The log may have no entry since the snapshot. Then it has dropped all that had earlier ones.
            let mut last_index = None;
            for before in 0..at {
                let records = read(before)?.records;
                let entries = records.iter().flat_map(|it| &it.entries);
                last_index = last_index.max(entries.map(|it| it.index).max());
            }
            let is_replaced = last_index.is_some_and(|it| it <= snapshot);
            return Ok(if is_replaced { at } else { 0 });
        }
        let previous = path(dir, numbers[at - 1]);
        let length = disk.open(&previous, OpenMode::Read).and_then(|it| it.len());
        let length = length.map_err(RaftError::io("read", &previous))?;
        let expected = records.first().map_or(0, |it| it.previous_segment_bytes);
        if ![0, length].contains(&expected) {
            return Ok(if continues_snapshot { at } else { 0 });
        }
    }
    Ok(0)
}
