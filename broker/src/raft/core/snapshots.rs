//! Snapshots of this node's own state: when they are due, and how they are written.

use std::path::PathBuf;
use std::sync::Arc;

use chronik_base::io::disk::Disk;
use raft::Storage as _;
use raft::eraftpb::ConfState;

use super::RaftCore;
use crate::metadata::{Image, snapshot};
use crate::raft::error::RaftError;
use crate::raft::storage::snapshot_file::{self, SnapshotFile};

/// Ticks until a postponed snapshot is tried again: 10 s.
const RETRY_TICKS: u64 = 200;
/// The log needs free space while a snapshot is written: this part of the reserve file's size.
const FREE_PART_OF_RESERVE: u64 = 16;

/// A snapshot to encode and write. This is done outside of the ready loop, so that heartbeats do
/// not wait for it.
pub struct SnapshotJob {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    image: Arc<Image>,
    term: u64,
    members: ConfState,
    /// Free space that must be left for the log.
    min_free_bytes: u64,
}

/// A snapshot that is on disk.
pub struct SnapshotWritten {
    index: u64,
    members: ConfState,
    bytes: u64,
}

impl SnapshotJob {
    /// Blocks until the snapshot is durable. Returns `None` if the disk is full or no file
    /// descriptor is free. Nothing relies on the snapshot yet, so it can be taken later.
    pub fn run(self) -> Result<Option<SnapshotWritten>, RaftError> {
        let index = self.image.index();
        match self.write() {
            Err(error) if error.is_temporary() => {
                tracing::warn!(index, %error, "a snapshot of the metadata is postponed");
                snapshot_file::remove_temporary(self.disk.as_ref(), &self.dir, index)?;
                Ok(None)
            }
            written => written.map(Some),
        }
    }

    fn write(&self) -> Result<SnapshotWritten, RaftError> {
        let state = snapshot::encode(&self.image);
        let bytes = state.len() as u64;
        let free = self.disk.free_bytes(&self.dir);
        let free = free.map_err(RaftError::io("read the free space of", &self.dir))?;
        if free < bytes + self.min_free_bytes {
            let full = std::io::ErrorKind::StorageFull.into();
            return Err(RaftError::io("write a snapshot in", &self.dir)(full));
        }
        let file = SnapshotFile {
            index: self.image.index(),
            term: self.term,
            members: self.members.clone(),
            state: state.into(),
        };
        snapshot_file::write(self.disk.as_ref(), &self.dir, &file)?;
        Ok(SnapshotWritten {
            index: file.index,
            members: file.members,
            bytes,
        })
    }
}

impl<W> RaftCore<W> {
    /// The next snapshot to write, if one is due.
    pub(super) fn due_snapshot(&mut self) -> Result<Option<SnapshotJob>, RaftError> {
        let storage = self.raw.store();
        let has_grown = self.log_bytes >= self.limits.snapshot_every_bytes.max(self.snapshot_bytes);
        let is_useful =
            self.state.index() > storage.snapshot_index() || storage.snapshot_unreadable();
        if self.is_snapshot_running
            || self.ticks < self.next_snapshot
            || !is_useful
            || !(has_grown || storage.snapshot_wanted())
        {
            return Ok(None);
        }
        let job = self.snapshot_job()?;
        self.is_snapshot_running = true;
        self.log_bytes = 0;
        Ok(Some(job))
    }

    fn snapshot_job(&self) -> Result<SnapshotJob, RaftError> {
        let storage = self.raw.store();
        Ok(SnapshotJob {
            disk: Arc::clone(&self.disk),
            dir: storage.dir().to_owned(),
            image: self.state.image(),
            term: storage.term(self.state.index())?,
            members: self.raw.raft.prs().conf().to_conf_state(),
            min_free_bytes: self.limits.reserve_bytes / FREE_PART_OF_RESERVE,
        })
    }

    /// Writes a new snapshot and a new log from memory, and removes the old files. Returns false if
    /// that must wait for another snapshot, or for space. To be called right after `process`. Blocks.
    pub fn rewrite_files(&mut self) -> Result<bool, RaftError> {
        if self.is_snapshot_running {
            return Ok(false);
        }
        self.raw.store().recreate_dir()?;
        let Some(written) = self.snapshot_job()?.run()? else {
            return Ok(false);
        };
        self.snapshot_bytes = written.bytes;
        self.stats.snapshot_written();
        let storage = self.raw.mut_store();
        storage.rewrite_log(written.index, written.members)?;
        self.log_bytes = storage.bytes_since_snapshot();
        Ok(true)
    }

    /// To be called with the result of a [`SnapshotJob`]. Compacts the log, unless the snapshot was
    /// postponed.
    pub fn snapshot_ended(&mut self, written: Option<SnapshotWritten>) -> Result<(), RaftError> {
        self.is_snapshot_running = false;
        let Some(written) = written else {
            self.next_snapshot = self.ticks + RETRY_TICKS;
            self.log_bytes = self.raw.store().bytes_since_snapshot();
            return Ok(());
        };
        self.snapshot_bytes = written.bytes;
        self.stats.snapshot_written();
        self.raw.mut_store().compact(written.index, written.members)
    }
}
