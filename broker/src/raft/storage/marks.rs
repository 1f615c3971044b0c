//! Two small files that say how much the log must have. Each is two numbers and a checksum. Earlier
//! releases ignore both.
//!
//! [`EndMark`] says where the log ended after a sync. It tells a torn write from damage to the last
//! record, and shows a log that is shorter or older than it was. [`CatchUp`] says what a node that
//! has lost its log must get back before it votes.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_base::io::disk::{Disk, DiskFile, OpenMode, remove_if_there};

use super::record::crc;
use super::segments::{LogPosition, read_whole};
use crate::raft::error::RaftError;

/// In the data directory, so that it outlives the directory of the log.
pub(super) const END_FILE: &str = "metadata-end";
/// In the directory of the log.
const CATCH_UP_FILE: &str = "catch-up";
const FILE_BYTES: usize = 20;

/// The file with the end of the log. It is overwritten after each sync of the log, and synced only
/// for a vote, a change of members or a new segment. So it is exact after the end of a process, may be
/// behind after a power loss, and is never ahead.
pub(super) struct EndMark {
    path: PathBuf,
    file: Arc<dyn DiskFile>,
}

impl EndMark {
    pub(super) fn path(data_dir: &Path) -> PathBuf {
        data_dir.join(END_FILE)
    }

    pub(super) fn read(disk: &dyn Disk, data_dir: &Path) -> Result<Option<LogPosition>, RaftError> {
        let numbers = read(disk, &Self::path(data_dir))?;
        Ok(numbers.map(|[segment, byte]| LogPosition { segment, byte }))
    }

    /// The log must be durable up to `end`.
    pub(super) fn create(
        disk: &dyn Disk,
        data_dir: &Path,
        end: LogPosition,
    ) -> Result<Self, RaftError> {
        if let Err(error) = Self::read(disk, data_dir) {
            if !error.is_damage() {
                return Err(error);
            }
            tracing::warn!(%error, "replacing the file that has the end of the metadata log");
            Self::remove(disk, data_dir)?;
        }
        let path = Self::path(data_dir);
        let file = write_durably(disk, data_dir, &path, [end.segment, end.byte])?;
        Ok(Self { path, file })
    }

    /// The log must be durable up to `end`.
    pub(super) fn set(&self, end: LogPosition, must_sync: bool) -> Result<(), RaftError> {
        let mut written = write(self.file.as_ref(), &self.path, [end.segment, end.byte]);
        if must_sync {
            written = written.and_then(|()| {
                self.file
                    .sync_data()
                    .map_err(RaftError::io("sync", &self.path))
            });
        }
        match written {
            Err(error) if error.is_storage_full() => {
                tracing::debug!(%error, "the end of the metadata log is noted with its next record");
                Ok(())
            }
            written => written,
        }
    }

    pub(super) fn remove(disk: &dyn Disk, data_dir: &Path) -> Result<(), RaftError> {
        let path = Self::path(data_dir);
        remove_if_there(disk, &path).map_err(RaftError::io("remove", &path))?;
        disk.sync_dir(data_dir)
            .map_err(RaftError::io("sync", data_dir))
    }
}

/// An entry that the leader of `term` has committed after this node lost its log, and so without it.
///
/// Each majority has a node that got this entry. So no vote that this node has forgotten can still
/// elect anyone, and all entries that it had helped to commit are below `index`. It is an ordinary
/// voter again once its log reaches `index`, if it ignores the leaders before `term`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CatchUp {
    pub term: u64,
    pub index: u64,
}

impl CatchUp {
    pub(super) fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<Self>, RaftError> {
        let numbers = read(disk, &dir.join(CATCH_UP_FILE))?;
        Ok(numbers.map(|[term, index]| Self { term, index }))
    }

    pub(super) fn write(self, disk: &dyn Disk, dir: &Path) -> Result<(), RaftError> {
        write_durably(disk, dir, &dir.join(CATCH_UP_FILE), [self.term, self.index]).map(drop)
    }

    /// Needs no sync, because the file means nothing once the log has reached its index.
    pub(super) fn remove(disk: &dyn Disk, dir: &Path) -> Result<(), RaftError> {
        let path = dir.join(CATCH_UP_FILE);
        remove_if_there(disk, &path).map_err(RaftError::io("remove", &path))
    }
}

fn encode([first, second]: [u64; 2]) -> Vec<u8> {
    let numbers = [first.to_le_bytes(), second.to_le_bytes()].concat();
    [&numbers[..], &crc(&[&numbers]).to_le_bytes()].concat()
}

fn read(disk: &dyn Disk, path: &Path) -> Result<Option<[u64; 2]>, RaftError> {
    let file = match disk.open(path, OpenMode::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(RaftError::io("open", path))?,
    };
    let bytes = read_whole(file.as_ref(), path)?;
    let numbers = match bytes.as_chunks() {
        ([first, second], _) => Some([first, second].map(|it| u64::from_le_bytes(*it))),
        _ => None,
    };
    let intact = numbers.filter(|numbers| encode(*numbers) == bytes);
    intact
        .map(Some)
        .ok_or_else(|| RaftError::corrupt(path, "its checksum does not match"))
}

/// The bytes are in one sector, so a crash leaves the old or the new ones.
fn write(file: &dyn DiskFile, path: &Path, numbers: [u64; 2]) -> Result<(), RaftError> {
    file.write_all_at(&[IoSlice::new(&encode(numbers))], 0)
        .map_err(RaftError::io("write", path))
}

fn write_durably(
    disk: &dyn Disk,
    dir: &Path,
    path: &Path,
    numbers: [u64; 2],
) -> Result<Arc<dyn DiskFile>, RaftError> {
    let file = disk
        .open(path, OpenMode::Create)
        .map_err(RaftError::io("create", path))?;
    write(file.as_ref(), path, numbers)?;
    file.set_len(FILE_BYTES as u64)
        .map_err(RaftError::io("cut", path))?;
    file.sync_all().map_err(RaftError::io("sync", path))?;
    disk.sync_dir(dir).map_err(RaftError::io("sync", dir))?;
    Ok(file)
}
