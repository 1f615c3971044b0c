//! Snapshot files. A snapshot is written to a temporary file, which is synced and then renamed. So
//! a file with its final name was complete once; if it is not now, it was damaged later.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use chronik_base::io::disk::{Disk, OpenMode, remove_if_there, replace_file};
use prost::Message as _;
use raft::eraftpb::ConfState;

use super::proto;
use super::record::crc;
use crate::raft::error::RaftError;

const EXTENSION: &str = ".snapshot";
const TEMPORARY: &str = ".tmp";
const MAGIC: &[u8; 8] = b"chrmeta1";
const HEADER_BYTES: usize = MAGIC.len() + 4;

/// The metadata after all entries up to `index`.
#[derive(Debug, Clone, PartialEq)]
pub struct SnapshotFile {
    pub index: u64,
    /// The term of the entry at `index`.
    pub term: u64,
    /// Raft's configuration after the entry at `index`.
    pub members: ConfState,
    /// The metadata as `metadata::snapshot` encodes it.
    pub state: Bytes,
}

/// Why a file's bytes are not a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum InvalidSnapshot {
    #[error("it is too short")]
    TooShort,
    #[error("it is not a snapshot in a format that this version knows")]
    UnknownFormat,
    #[error("its checksum does not match")]
    Checksum,
    #[error(transparent)]
    Protobuf(#[from] prost::DecodeError),
    #[error("it has no Raft configuration")]
    NoConfiguration,
    #[error("it holds the snapshot of index {0}")]
    OtherIndex(u64),
}

/// The snapshot is durable when this returns.
pub fn write(disk: &dyn Disk, dir: &Path, snapshot: &SnapshotFile) -> Result<(), RaftError> {
    let payload = proto::SnapshotFile {
        index: snapshot.index,
        term: snapshot.term,
        members: Some((&snapshot.members).into()),
        state: snapshot.state.clone(),
    }
    .encode_to_vec();
    let checksum = crc(&[&payload]).to_le_bytes();
    let path = path(dir, snapshot.index);
    let temporary = temporary_path(dir, snapshot.index);
    replace_file(disk, &path, &temporary, &[MAGIC, &checksum, &payload])
        .map_err(RaftError::io("write", &path))
}

/// The index of the newest snapshot; `None` if there is no snapshot, or no such directory.
pub fn newest_index(disk: &dyn Disk, dir: &Path) -> Result<Option<u64>, RaftError> {
    if !disk.exists(dir).map_err(RaftError::io("look for", dir))? {
        return Ok(None);
    }
    let entries = disk.list(dir).map_err(RaftError::io("list", dir))?;
    Ok(entries
        .iter()
        .filter_map(|entry| index_in_name(&entry.name))
        .max())
}

pub fn read(disk: &dyn Disk, dir: &Path, index: u64) -> Result<SnapshotFile, RaftError> {
    let path = path(dir, index);
    let file = disk
        .open(&path, OpenMode::Read)
        .map_err(RaftError::io("open", &path))?;
    let length = file.len().map_err(RaftError::io("measure", &path))?;
    let mut bytes = vec![0; length as usize];
    file.read_exact_at(&mut bytes, 0)
        .map_err(RaftError::io("read", &path))?;
    let snapshot = decode(Bytes::from(bytes)).map_err(|why| RaftError::corrupt(&path, why))?;
    if snapshot.index != index {
        let why = InvalidSnapshot::OtherIndex(snapshot.index);
        return Err(RaftError::corrupt(&path, why));
    }
    Ok(snapshot)
}

fn decode(bytes: Bytes) -> Result<SnapshotFile, InvalidSnapshot> {
    let header = bytes.get(..HEADER_BYTES).ok_or(InvalidSnapshot::TooShort)?;
    let (magic, checksum) = header.split_at(MAGIC.len());
    if magic != MAGIC {
        return Err(InvalidSnapshot::UnknownFormat);
    }
    let payload = bytes.slice(HEADER_BYTES..);
    if checksum != crc(&[&payload]).to_le_bytes() {
        return Err(InvalidSnapshot::Checksum);
    }
    let file = proto::SnapshotFile::decode(payload)?;
    let members = file.members.ok_or(InvalidSnapshot::NoConfiguration)?;
    Ok(SnapshotFile {
        index: file.index,
        term: file.term,
        members: members.into(),
        state: file.state,
    })
}

/// Removes what a failed write of the snapshot at `index` has left.
pub fn remove_temporary(disk: &dyn Disk, dir: &Path, index: u64) -> Result<(), RaftError> {
    let path = temporary_path(dir, index);
    remove_if_there(disk, &path).map_err(RaftError::io("remove", &path))
}

/// Removes the snapshots before `index`, and temporary files that interrupted writes left. To be
/// called only while no snapshot is being written.
pub fn remove_before(disk: &dyn Disk, dir: &Path, index: u64) -> Result<(), RaftError> {
    for entry in disk.list(dir).map_err(RaftError::io("list", dir))? {
        let is_unneeded = match entry.name.strip_suffix(TEMPORARY) {
            Some(final_name) => index_in_name(final_name).is_some(),
            None => index_in_name(&entry.name).is_some_and(|found| found < index),
        };
        if is_unneeded {
            let path = dir.join(&entry.name);
            disk.remove_file(&path)
                .map_err(RaftError::io("remove", &path))?;
        }
    }
    Ok(())
}

fn index_in_name(name: &str) -> Option<u64> {
    name.strip_suffix(EXTENSION)?.parse().ok()
}

pub(super) fn path(dir: &Path, index: u64) -> PathBuf {
    dir.join(format!("{index:020}{EXTENSION}"))
}

fn temporary_path(dir: &Path, index: u64) -> PathBuf {
    dir.join(format!("{index:020}{EXTENSION}{TEMPORARY}"))
}

impl From<&ConfState> for proto::ConfState {
    fn from(members: &ConfState) -> Self {
        Self {
            voters: members.voters.clone(),
            learners: members.learners.clone(),
            voters_outgoing: members.voters_outgoing.clone(),
            learners_next: members.learners_next.clone(),
            auto_leave: members.auto_leave,
        }
    }
}

impl From<proto::ConfState> for ConfState {
    fn from(members: proto::ConfState) -> Self {
        Self {
            voters: members.voters,
            learners: members.learners,
            voters_outgoing: members.voters_outgoing,
            learners_next: members.learners_next,
            auto_leave: members.auto_leave,
            ..Self::default()
        }
    }
}
