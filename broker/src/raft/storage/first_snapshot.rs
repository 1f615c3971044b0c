//! Prepares the directory of a node that forms or joins a group: it gets its first snapshot.

use std::path::Path;

use bytes::Bytes;
use chronik_base::io::disk::{Disk, create_dir_durably};
use raft::eraftpb::ConfState;

use super::RaftWalStorage;
use super::replay::EntryId;
use super::snapshot_file::{self, SnapshotFile};
use crate::raft::error::RaftError;

/// The snapshot that a new group starts from. It is at index 1, not 0, so that every node that
/// joins later is sent a snapshot: only the snapshot says who the first voters were, the log does
/// not.
const FIRST_SNAPSHOT: EntryId = EntryId { index: 1, term: 1 };

impl RaftWalStorage {
    /// Whether a group was formed or joined in this directory.
    pub fn is_formed(disk: &dyn Disk, dir: &Path) -> Result<bool, RaftError> {
        Ok(snapshot_file::newest_index(disk, dir)?.is_some())
    }

    /// Writes the first snapshot of a new group: its voters, and its state after the entry at
    /// [`RaftWalStorage::first_snapshot_index`]. Does nothing if the directory holds metadata
    /// already.
    pub fn form(
        disk: &dyn Disk,
        dir: &Path,
        voters: Vec<u64>,
        state: Bytes,
    ) -> Result<(), RaftError> {
        let members = ConfState {
            voters,
            ..ConfState::default()
        };
        Self::write_initial_snapshot(disk, dir, FIRST_SNAPSHOT, members, state)
    }

    /// Prepares the directory of a node that was admitted to an existing group: a state at index 0,
    /// without members, which the leader's snapshot will replace. Does nothing if the directory holds
    /// metadata already.
    pub fn join(disk: &dyn Disk, dir: &Path, state: Bytes) -> Result<(), RaftError> {
        let before_all = EntryId { index: 0, term: 0 };
        Self::write_initial_snapshot(disk, dir, before_all, ConfState::default(), state)
    }

    fn write_initial_snapshot(
        disk: &dyn Disk,
        dir: &Path,
        EntryId { index, term }: EntryId,
        members: ConfState,
        state: Bytes,
    ) -> Result<(), RaftError> {
        if Self::is_formed(disk, dir)? {
            return Ok(());
        }
        create_dir_durably(disk, dir).map_err(RaftError::io("create", dir))?;
        Self::make_private(disk, dir);
        let file = SnapshotFile {
            index,
            term,
            members,
            state,
        };
        snapshot_file::write(disk, dir, &file)
    }

    /// Keeps other users of the machine from reading the metadata, which has the keys of SCRAM.
    /// Some file systems, and directories of another owner, don't allow that. The node runs on them
    /// all the same.
    pub(super) fn make_private(disk: &dyn Disk, dir: &Path) {
        if let Err(error) = disk.make_private(dir) {
            tracing::warn!(%error, dir = %dir.display(), "cannot keep other users from reading the metadata");
        }
    }

    pub const fn first_snapshot_index() -> u64 {
        FIRST_SNAPSHOT.index
    }
}
