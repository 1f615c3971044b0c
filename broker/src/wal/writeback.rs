//! Writes the dirty pages of files to the disk in steps, syncs them, and frees the page cache that no
//! reader needs. Decision 21 has the reasons.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use chronik_base::io::disk::PageWrite;
use chronik_base::io::rate_limited_log::RateLimitedLog;

use super::context::WalContext;
use super::file::{MAX_FILES_SYNCED_SINGLY, NameState, WalFile, all_folders};
use super::scheduler::{IoClass, Step, Turn};
use super::{IoContext, WalError};

/// So many times `writeback_bytes` at the end of a file stay in the page cache. After a failover,
/// consumers continue there.
const CACHED_STEPS: u64 = 8;

static NOT_EVICTED: RateLimitedLog = RateLimitedLog::new("failed evictions from the page cache");

/// Does one step of the writeback of busy files, which makes nothing durable. Deferred writes stay
/// deferred. Removes the files that have no more dirty pages.
pub(super) fn write_back(
    context: &WalContext,
    files: &mut VecDeque<Arc<WalFile>>,
) -> Result<(), WalError> {
    let turn = context.scheduler.turn(IoClass::Writeback);
    let (mut group, mut before, mut bytes) = (Vec::new(), Vec::new(), 0);
    while let Some(file) = files.front() {
        let dirty = file.writeback.dirty();
        bytes += dirty.end - dirty.start;
        let fits = |step: Step| group.len() < step.files && bytes <= step.bytes;
        if !group.is_empty() && !turn.step().is_some_and(fits) {
            break;
        }
        group.extend(files.pop_front());
        before.push(dirty);
    }
    let is_done = write_dirty_pages(&group, &turn, 0)?;
    drop(turn);
    let step_bytes = context.options.writeback_bytes;
    for (file, dirty) in group.into_iter().zip(before) {
        if is_done {
            file.writeback.mark_done();
        }
        let end = file.writeback.dirty().start;
        if dirty.is_empty() || dirty.start / step_bytes < end / step_bytes {
            evict_old_pages(context, &file, end);
        }
        if !is_done {
            files.push_back(file);
        }
    }
    Ok(())
}

/// Files that are made durable with their names, step by step.
///
/// A few files are synced together, when the disk has all their pages. So the file system commits its
/// own journal once for all of them.
#[derive(Default)]
pub(super) struct UnsyncedFiles {
    pub(super) files: Vec<Arc<WalFile>>,
    /// If the last step has begun a group: the index of its first file, and the dirty bytes it has left.
    group: Option<(usize, u64)>,
}

impl UnsyncedFiles {
    pub(super) fn new(files: Vec<Arc<WalFile>>) -> Self {
        Self { files, group: None }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    pub(super) fn has_begun_group(&self) -> bool {
        self.group.is_some()
    }

    /// Does what the turn allows, and removes the files that are durable then.
    pub(super) fn step(&mut self, context: &WalContext, turn: &Turn<'_>) -> Result<(), WalError> {
        let count = turn.step().map_or(MAX_FILES_SYNCED_SINGLY, |it| it.files);
        let new_group = (self.files.len().saturating_sub(count), u64::MAX);
        let (first, left_bytes) = self.group.take().unwrap_or(new_group);
        let group = &self.files[first..];
        let mut before = Vec::with_capacity(group.len());
        for file in group {
            let names = file.name_state();
            let writes = file.write_deferred().context("write", file.path())?;
            before.push((file, writes, names));
        }
        // What was appended since the last step began comes on top, so that a busy group ends too.
        let dirty = dirty_bytes(group);
        if !write_dirty_pages(group, turn, dirty.saturating_sub(left_bytes))? {
            let left_bytes = dirty.min(left_bytes).saturating_sub(turn.max_bytes());
            self.group = Some((first, left_bytes));
            return Ok(());
        }
        let mut unsynced_names = Vec::new();
        for (file, writes, names) in before {
            file.sync_writes(writes).context("sync", file.path())?;
            if !names.durable {
                unsynced_names.push((file, names));
            }
        }
        sync_names(context, unsynced_names)?;
        self.files.truncate(first);
        Ok(())
    }
}

fn dirty_bytes(files: &[Arc<WalFile>]) -> u64 {
    let ranges = files.iter().map(|file| file.writeback.dirty());
    ranges.map(|range| range.end - range.start).sum()
}

/// Writes as many dirty pages as the turn allows, and `extra_bytes`, and waits for them. Returns
/// whether none are left.
fn write_dirty_pages(
    files: &[Arc<WalFile>],
    turn: &Turn<'_>,
    extra_bytes: u64,
) -> Result<bool, WalError> {
    let max_bytes = turn.max_bytes().saturating_add(extra_bytes);
    let (mut left, mut started, mut is_done) = (max_bytes, Vec::new(), true);
    for file in files {
        let (range, has_more) = file.writeback.take_dirty(left);
        is_done &= !has_more;
        if !range.is_empty() {
            left -= range.end - range.start;
            file.write_pages(PageWrite::StartBefore(range.end))?;
            started.push(file);
        }
    }
    for file in started {
        file.write_pages(PageWrite::Wait)?;
    }
    turn.note_transfer(max_bytes - left);
    Ok(is_done)
}

/// The names of a file are the directory entries that lead to it.
fn sync_names(
    context: &WalContext,
    files: Vec<(&Arc<WalFile>, NameState)>,
) -> Result<(), WalError> {
    let paths = files.iter().map(|(file, _)| file.path());
    for folder in all_folders(paths, &context.root) {
        match context.cache.sync_dir(folder) {
            // A directory may be deleted after its files were retired (see
            // `GroupCommitWal::retire`). Retiring has synced their names already.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let mut in_folder = files
                    .iter()
                    .filter(|(file, _)| file.path().starts_with(folder));
                if in_folder.any(|(file, names)| file.name_state().retirements == names.retirements)
                {
                    return Err(error).context("sync directory", folder);
                }
            }
            other => other.context("sync directory", folder)?,
        }
    }
    for (file, names) in files {
        file.set_names_durable(names.retirements);
    }
    Ok(())
}

/// Evicts all but the end of a file of this length from the page cache, unless it may be read.
pub(super) fn evict_old_pages(context: &WalContext, file: &WalFile, length: u64) {
    let step_bytes = context.options.writeback_bytes;
    let old_steps = (length / step_bytes).saturating_sub(CACHED_STEPS);
    if !file.writeback.keeps_cache()
        && let Some(handle) = file.handle_if_open()
        && let Err(error) = handle.evict_before(old_steps * step_bytes)
        && let Some(line) = NOT_EVICTED.line()
    {
        let (path, left_out) = (file.path().display(), line.left_out());
        tracing::warn!(%path, %error, left_out, "old records of a follower stay in the page cache");
    }
}
