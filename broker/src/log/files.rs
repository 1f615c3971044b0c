//! The layout of a partition's directory: file names, and the contents of `partition.json`.

use std::io;
use std::path::{Path, PathBuf};

use chronik_base::ids::{Offset, TopicId};
use chronik_base::io::disk::{self, Disk, OpenMode, remove_if_there};
use serde::{Deserialize, Serialize};

use super::error::{LogError, is_lost_content};

/// Holds the id of the topic that the directory belongs to.
pub(crate) const METADATA_FILE: &str = "partition.json";
/// Holds what a log knows of its records below the local start.
pub const LOCAL_START_FILE: &str = "local-start";
/// Suffix of files and directories that will be deleted after a delay.
pub(crate) const DELETED_SUFFIX: &str = ".deleted";
/// Suffix of a compacted segment that is still being written.
pub(crate) const CLEANED_SUFFIX: &str = ".cleaned";
/// Suffix of a complete compacted segment that is about to replace others: `{base}-{end}.swap`.
pub(crate) const SWAP_SUFFIX: &str = ".swap";

const METADATA_VERSION: u32 = 1;
const MAX_METADATA_BYTES: u64 = 4096;

#[derive(Serialize, Deserialize)]
struct PartitionMetadata {
    version: u32,
    topic_id: uuid::Uuid,
}

/// The contents of `partition.json`.
pub(crate) fn encode_metadata(topic: TopicId) -> Vec<u8> {
    let metadata = PartitionMetadata {
        version: METADATA_VERSION,
        topic_id: topic.uuid(),
    };
    serde_json::to_vec(&metadata).expect("a number and a UUID always serialize")
}

/// Replaces a missing or damaged `partition.json`, durably.
pub(crate) fn replace_metadata(
    disk: &dyn Disk,
    folder: &Path,
    topic: TopicId,
) -> Result<(), LogError> {
    let path = folder.join(METADATA_FILE);
    tracing::warn!(path = %path.display(), "a missing or damaged file is written again");
    replace_file(disk, &path, &encode_metadata(topic)).map_err(LogError::io("writing", &path))
}

/// The id of the topic that the directory belongs to. `None` if `partition.json` is missing, or if a
/// crash has left only its beginning or zeros. Any other damage is an error, because the directory
/// may hold acknowledged records.
pub(crate) fn read_topic_id(disk: &dyn Disk, folder: &Path) -> io::Result<Option<TopicId>> {
    let Some(bytes) = read_small(disk, &folder.join(METADATA_FILE), MAX_METADATA_BYTES)? else {
        return Ok(None);
    };
    if bytes.iter().all(|byte| *byte == 0) {
        return Ok(None);
    }
    let damaged = |what: String| {
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!("{METADATA_FILE} {what}"),
        )
    };
    let metadata: PartitionMetadata = match serde_json::from_slice(&bytes) {
        Err(error) if error.is_eof() => return Ok(None),
        parsed => parsed.map_err(|error| damaged(format!("is damaged: {error}")))?,
    };
    if metadata.version != METADATA_VERSION {
        return Err(damaged(format!(
            "has version {}, this program needs {METADATA_VERSION}",
            metadata.version
        )));
    }
    TopicId::from_uuid(metadata.topic_id)
        .map(Some)
        .ok_or_else(|| damaged("names no topic".to_owned()))
}

/// Whether a partition's directory has a segment that is not empty.
pub(crate) fn holds_records(disk: &dyn Disk, folder: &Path) -> io::Result<bool> {
    for entry in disk.list(folder)? {
        let is_segment =
            entry.name.strip_suffix(".log").is_some() || entry.name.ends_with(SWAP_SUFFIX);
        if is_segment
            && !disk
                .open(&folder.join(&entry.name), OpenMode::Read)?
                .is_empty()?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Reads a whole file. `None` if it is missing, longer than `max_bytes`, or unreadable.
pub(crate) fn read_small(
    disk: &dyn Disk,
    path: &Path,
    max_bytes: u64,
) -> io::Result<Option<Vec<u8>>> {
    let file = match disk.open(path, OpenMode::Read) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let length = file.len()?;
    if length > max_bytes {
        return Ok(None);
    }
    let mut bytes = vec![0; length as usize];
    // Twice, because what depends on the file is rebuilt or set aside otherwise.
    let read = file.read_exact_at(&mut bytes, 0);
    match read.or_else(|_| file.read_exact_at(&mut bytes, 0)) {
        Err(error) if is_lost_content(&error) => {
            tracing::error!(path = %path.display(), %error, "a file cannot be read, and counts as lost");
            Ok(None)
        }
        other => other.map(|()| Some(bytes)),
    }
}

/// Replaces the file atomically: after a crash it has either the old or the new content.
pub(crate) fn replace_file(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    disk::replace_file(disk, path, &path.with_extension("tmp"), &[bytes])
}

pub(crate) fn segment_path(folder: &Path, base: Offset) -> PathBuf {
    folder.join(format!("{:020}.log", base.get()))
}

pub(crate) fn index_path(folder: &Path, base: Offset) -> PathBuf {
    folder.join(format!("{:020}.index", base.get()))
}

pub(crate) fn transaction_index_path(folder: &Path, base: Offset) -> PathBuf {
    folder.join(format!("{:020}.txnindex", base.get()))
}

/// The snapshot of the producer state below this offset.
pub(crate) fn snapshot_path(folder: &Path, at: Offset) -> PathBuf {
    folder.join(format!("{:020}.snapshot", at.get()))
}

/// A compacted segment that is about to replace all segments from `base` to `end`.
pub(crate) fn swap_path(folder: &Path, base: Offset, end: Offset) -> PathBuf {
    folder.join(format!("{:020}-{:020}{SWAP_SUFFIX}", base.get(), end.get()))
}

/// The offset in a file name with this suffix.
pub(crate) fn offset_of(name: &str, suffix: &str) -> Option<Offset> {
    parse_offset(name.strip_suffix(suffix)?)
}

/// The range of offsets in a swap file's name.
pub(crate) fn swap_range(name: &str) -> Option<(Offset, Offset)> {
    let (base, end) = name.strip_suffix(SWAP_SUFFIX)?.split_once('-')?;
    Some((parse_offset(base)?, parse_offset(end)?))
}

fn parse_offset(digits: &str) -> Option<Offset> {
    let whole = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    whole
        .then(|| digits.parse::<i64>().ok())
        .flatten()
        .and_then(|offset| Offset::try_from(offset).ok())
}

/// Makes the creation, renaming and removal of files in a directory durable.
pub(crate) fn sync_folder(disk: &dyn Disk, folder: &Path) -> Result<(), LogError> {
    disk.sync_dir(folder)
        .map_err(LogError::io("syncing", folder))
}

/// Like `sync_folder` for a log that may never have been written to. Its first write creates the
/// directory; before that there is nothing to sync.
pub(crate) fn sync_folder_if_exists(disk: &dyn Disk, folder: &Path) -> Result<(), LogError> {
    match disk.sync_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        synced => synced.map_err(LogError::io("syncing", folder)),
    }
}

/// Removes an index whose write has failed with `error`, if a bad block may be the reason: a write of a
/// part of a block has to read it. Returns whether a new file is worth trying.
pub(super) fn remove_unwritable(
    disk: &dyn Disk,
    path: &Path,
    error: &io::Error,
) -> io::Result<bool> {
    if error.kind() == io::ErrorKind::NotFound || !is_lost_content(error) {
        return Ok(false);
    }
    tracing::warn!(path = %path.display(), %error, "an index that cannot be written is replaced");
    remove_if_there(disk, path)?;
    Ok(true)
}
