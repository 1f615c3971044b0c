//! Keeps the bytes that leave a log although they may have the only copy of some records. Mostly they are
//! writes that a crash has interrupted.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};

use chronik_base::deletion::{self, Amount};
use chronik_base::io::disk::{
    BLOCK_BYTES, DiskFile, OpenMode, create_dir_durably, remove_if_there,
};

use super::context::LogContext;
use super::deletion::{SET_ASIDE_LIMIT, SetAsideReason, TruncationReason};
use super::error::{LogError, is_lost_content};
use super::files::replace_file;
use crate::wal::DiscardedAppend;

/// Below the data directory.
pub(super) const DAMAGED_DIR: &str = "damaged/logs";
/// The oldest copies are deleted while all have more bytes, or are more files: first those of torn
/// tails and then those of unreplicated ones, because each crash leaves some. The newest one stays.
const MAX_BYTES: u64 = 1 << 30;
const MAX_FILES: usize = 1000;
const TORN_SUFFIX: &str = ".torn";
const UNREPLICATED_SUFFIX: &str = ".unreplicated";
/// Files with this suffix are never deleted, and don't count for the limits.
const UNEXPLAINED_SUFFIX: &str = ".unexplained";
const CHUNK_BYTES: usize = 64 << 10;
/// Leaves room for the rest of a file name.
const MAX_TOPIC_BYTES: usize = 150;

/// The bytes of a segment from some position on, which recovery has removed from their log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SetAside {
    pub path: PathBuf,
    pub from: u64,
    pub reason: SetAsideReason,
}

fn suffix(reason: SetAsideReason) -> &'static str {
    match reason {
        SetAsideReason::InterruptedWrite => TORN_SUFFIX,
        SetAsideReason::Unexplained => UNEXPLAINED_SUFFIX,
        SetAsideReason::Leftover => ".leftover",
        SetAsideReason::Damaged => "",
        SetAsideReason::Truncated(TruncationReason::Unreplicated) => UNREPLICATED_SUFFIX,
        SetAsideReason::Truncated(_) => ".truncated",
    }
}

/// Copies these bytes of a segment, unless it has only zeros there. A failure is only
/// logged, because a node with a full disk must start all the same.
pub(super) fn keep_copy(
    context: &LogContext,
    segment: &Path,
    bytes: Range<u64>,
    reason: SetAsideReason,
) {
    let from = bytes.start;
    report(
        segment,
        from,
        reason,
        copy(context, segment, bytes, suffix(reason)),
    );
}

/// Like [`keep_copy`], for bytes that have not reached their segment.
pub(super) fn keep_append(context: &LogContext, append: &DiscardedAppend, reason: SetAsideReason) {
    let (disk, dir) = (&*context.disk, &context.damaged_dir);
    // The segment's own end may be set aside from the same position.
    let name = copy_name(context, &append.path, append.position) + ".journal" + suffix(reason);
    let path = dir.join(name);
    let kept = create_dir_durably(disk, dir)
        .and_then(|()| replace_file(disk, &path, &append.data))
        .map(|()| Some((path, append.data.len() as u64)));
    report(&append.path, append.position, reason, kept);
}

/// Moves a whole segment, which needs no space for its bytes. A failure is only logged, as in
/// [`keep_copy`], but an unexplained segment then gets another name where it is. The caller removes
/// what is left, and syncs the log's directory.
pub(super) fn move_segment(
    context: &LogContext,
    segment: &Path,
    reason: SetAsideReason,
) -> Result<(), LogError> {
    let disk = &*context.disk;
    let name = copy_name(context, segment, 0) + suffix(reason);
    let move_to = |dir: &Path| {
        let (path, bytes) = (dir.join(&name), disk.open(segment, OpenMode::Read)?.len()?);
        create_dir_durably(disk, dir)?;
        disk.rename(segment, &path)?;
        disk.sync_dir(dir)?;
        Ok(Some((path, bytes)))
    };
    let mut moved = move_to(&context.damaged_dir);
    if moved.is_err() && reason == SetAsideReason::Unexplained {
        let folder = segment.parent().expect("a segment is in a directory");
        moved = Ok(move_to(folder).map_err(LogError::io("setting aside", segment))?);
    }
    report(segment, 0, reason, moved);
    Ok(())
}

/// Logs and counts what was kept: its path and its size.
fn report(
    segment: &Path,
    from: u64,
    why: SetAsideReason,
    kept: io::Result<Option<(PathBuf, u64)>>,
) {
    let (path, reason) = (segment.display(), why.name());
    let (copy, bytes) = match kept {
        Ok(None) => return,
        Ok(Some(kept)) => kept,
        Err(error) => {
            tracing::error!(%path, from, reason, %error, "cannot set aside bytes that do not continue their log");
            return;
        }
    };
    // A truncation counts what it removes.
    if !matches!(why, SetAsideReason::Truncated(_)) {
        deletion::count(reason, Amount { items: 0, bytes });
    }
    let copy = copy.display();
    if why == SetAsideReason::Unexplained {
        tracing::error!(%path, from, reason, %copy, "bytes that do not continue their log were set aside; they may have acknowledged records, and are never deleted");
    } else {
        tracing::warn!(%path, from, reason, %copy, "bytes that do not continue their log were set aside");
    }
}

fn copy(
    context: &LogContext,
    segment: &Path,
    bytes: Range<u64>,
    suffix: &str,
) -> io::Result<Option<(PathBuf, u64)>> {
    let disk = &*context.disk;
    let source = disk.open(segment, OpenMode::Read)?;
    let (from, length) = (bytes.start, source.len()?.min(bytes.end));
    let path = context
        .damaged_dir
        .join(copy_name(context, segment, from) + suffix);
    let mut buffer = vec![0; CHUNK_BYTES];
    let mut target = None;
    let copied = (from..length).step_by(CHUNK_BYTES).try_for_each(|at| {
        let chunk = &mut buffer[..CHUNK_BYTES.min((length - at) as usize)];
        read_what_is_left(&*source, chunk, at)?;
        if chunk.iter().all(|byte| *byte == 0) {
            return Ok(());
        }
        let file = if let Some(file) = &target {
            file
        } else {
            create_dir_durably(disk, &context.damaged_dir)?;
            target.insert(disk.open(&path, OpenMode::Create)?)
        };
        file.write_all_at(&[IoSlice::new(chunk)], at - from)
    });
    let Some(file) = target else {
        return copied.map(|()| None);
    };
    if let Err(error) = copied.and_then(|()| file.sync_all()) {
        remove_if_there(disk, &path)?;
        return Err(error);
    }
    disk.sync_dir(&context.damaged_dir)?;
    Ok(Some((path, length - from)))
}

/// Fills `buffer`, with zeros for the blocks that the disk cannot read.
fn read_what_is_left(file: &dyn DiskFile, mut buffer: &mut [u8], mut at: u64) -> io::Result<()> {
    match file.read_exact_at(buffer, at) {
        Err(error) if is_lost_content(&error) => {}
        other => return other,
    }
    while !buffer.is_empty() {
        let in_block = buffer.len().min((BLOCK_BYTES - at % BLOCK_BYTES) as usize);
        let (block, rest) = buffer.split_at_mut(in_block);
        match file.read_exact_at(block, at) {
            Err(error) if is_lost_content(&error) => block.fill(0),
            other => other?,
        }
        (buffer, at) = (rest, at + in_block as u64);
    }
    Ok(())
}

/// `{time}.{topic}.{partition}.{segment}.{position}`, so that the names sort by age.
fn copy_name(context: &LogContext, segment: &Path, from: u64) -> String {
    let mut names = segment.iter().rev().map(|name| name.to_string_lossy());
    let [file, partition, topic] = [(); 3].map(|()| names.next().unwrap_or_default());
    let topic = &topic[..topic.floor_char_boundary(MAX_TOPIC_BYTES)];
    let time = context.clock.wall_ms();
    format!("{time:013}.{topic}.{partition}.{file}.{from}")
}

/// Deletes the oldest copies that are beyond the limits.
pub(super) fn enforce_limits(context: &LogContext) {
    if let Err(error) = delete_oldest(context) {
        tracing::warn!(path = %context.damaged_dir.display(), %error, "cannot delete the oldest copies of damaged bytes");
    }
}

fn delete_oldest(context: &LogContext) -> io::Result<()> {
    let disk = &*context.disk;
    let mut entries = match disk.list(&context.damaged_dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other?,
    };
    entries.retain(|entry| !entry.is_dir && !entry.name.ends_with(UNEXPLAINED_SUFFIX));
    entries.sort_unstable_by(|one, other| other.name.cmp(&one.name));
    if let Some((_, older)) = entries.split_first_mut() {
        older
            .sort_by_key(|it| [TORN_SUFFIX, UNREPLICATED_SUFFIX].map(|end| it.name.ends_with(end)));
    }
    let mut bytes = 0;
    for (rank, entry) in entries.iter().enumerate() {
        let path = context.damaged_dir.join(&entry.name);
        let length = disk.open(&path, OpenMode::Read)?.len()?;
        bytes += length;
        if rank > 0 && (bytes > MAX_BYTES || rank >= MAX_FILES) {
            remove_if_there(disk, &path)?;
            deletion::count(
                SET_ASIDE_LIMIT,
                Amount {
                    items: 0,
                    bytes: length,
                },
            );
            tracing::info!(path = %path.display(), reason = SET_ASIDE_LIMIT, "deleted bytes that were set aside");
        }
    }
    Ok(())
}
