//! `RaftWalStorage`: what raft-rs must find again after a crash, in `data/wal/__meta/`.
//!
//! The hard state and the new entries of one ready loop are one record of the log. It is synced
//! before any message that depends on it is sent. Entries since the last snapshot are also kept in
//! memory; snapshots bound how many they are.
//!
//! Reading order: `limits`, [`record`] (one checksummed record), [`reserve_file`] (space for a full
//! disk), [`segments`] (the files that records are appended to), [`snapshot_file`],
//! `first_snapshot`, `replay` (snapshot and records after a restart), `marks` (how much the log must
//! have), this file (raft-rs's view of all of it), `damage`.

use std::cell::Cell;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::io::disk::Disk;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use marks::EndMark;
use raft::eraftpb::{ConfState, Entry, HardState, Snapshot, SnapshotMetadata};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};
use replay::{EntryId, ReplayedLog, encode_entry};
use reserve_file::ReserveFile;
use segments::LogSegments;
use snapshot_file::SnapshotFile;

use super::error::RaftError;

mod damage;
mod first_snapshot;
mod leftovers;
mod limits;
mod marks;
mod proto;
pub mod record;
mod replay;
pub mod reserve_file;
pub mod segments;
pub mod snapshot_file;
#[cfg(test)]
mod tests;

pub use damage::{FileList, StoredLog};
pub use limits::RaftLimits;
pub use marks::CatchUp;

static UNREADABLE_SNAPSHOTS: RateLimitedLog = RateLimitedLog::new("unreadable metadata snapshots");

/// The durable state of one Raft node.
pub struct RaftWalStorage {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    limits: RaftLimits,
    reserve_file: Arc<ReserveFile>,
    segments: LogSegments,
    end_mark: Option<EndMark>,
    /// Present until a node that has lost its log has got that entry.
    catch_up: Option<CatchUp>,
    hard_state: HardState,
    /// The last entry that the newest snapshot covers.
    snapshot: EntryId,
    /// Raft's configuration in the newest snapshot.
    members: ConfState,
    /// The entry before the first one in `entries`.
    compacted: EntryId,
    entries: VecDeque<Entry>,
    /// Index of the newest change of the members that was applied since the start.
    members_changed: u64,
    /// Whether a peer waits for another snapshot, because the newest one would mislead it, or can't
    /// be read.
    snapshot_wanted: Cell<bool>,
    /// Whether the newest snapshot can't be read.
    snapshot_unreadable: Cell<bool>,
}

impl RaftWalStorage {
    /// In the data directory.
    pub const END_FILE: &str = marks::END_FILE;

    /// Returns an error if the log does not end with a whole record. After a clean shutdown this
    /// means that data was lost. Reads only.
    fn check_clean_shutdown(disk: &dyn Disk, dir: &Path) -> Result<(), RaftError> {
        LogSegments::check_clean_shutdown(disk, dir)
    }

    /// Opens the directory, and returns the newest snapshot's state with it.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        limits: RaftLimits,
    ) -> Result<(Self, Bytes), RaftError> {
        let newest = snapshot_file::newest_index(disk.as_ref(), dir)?
            .ok_or_else(|| RaftError::Empty(dir.to_owned()))?;
        Self::make_private(disk.as_ref(), dir);
        let file = snapshot_file::read(disk.as_ref(), dir, newest)?;
        snapshot_file::remove_before(disk.as_ref(), dir, newest)?;
        let reserve_file = ReserveFile::open(Arc::clone(&disk), dir, limits.reserve_bytes)?;
        let reserve_file = Arc::new(reserve_file);
        let (segments, records) = LogSegments::open(
            Arc::clone(&disk),
            dir,
            limits.segment_bytes,
            Arc::clone(&reserve_file),
        )?;
        let snapshot = EntryId {
            index: file.index,
            term: file.term,
        };
        let mut replayed =
            ReplayedLog::new(snapshot, records).map_err(|why| RaftError::corrupt(dir, why))?;
        let catch_up = CatchUp::read(disk.as_ref(), dir)?;
        if let Some(CatchUp { term, .. }) = catch_up
            && replayed.hard_state.term < term
        {
            (replayed.hard_state.term, replayed.hard_state.vote) = (term, 0);
        }
        let mut storage = Self {
            disk,
            dir: dir.to_owned(),
            limits,
            reserve_file,
            segments,
            end_mark: None,
            catch_up,
            hard_state: replayed.hard_state,
            snapshot,
            members: file.members,
            compacted: snapshot,
            entries: replayed.entries,
            members_changed: 0,
            snapshot_wanted: Cell::new(false),
            snapshot_unreadable: Cell::new(false),
        };
        storage.end_catch_up_if_reached()?;
        Ok((storage, file.state))
    }

    /// Makes the hard state and new entries durable, together. New entries replace all existing
    /// ones from the first new index on.
    pub fn persist(
        &mut self,
        hard_state: Option<&HardState>,
        entries: Vec<Entry>,
    ) -> Result<(), RaftError> {
        // A node that forgets these may make a second leader, so their loss must never pass for a torn write.
        let is_decisive = hard_state
            .is_some_and(|it| (it.term, it.vote) != (self.hard_state.term, self.hard_state.vote))
            || entries
                .iter()
                .any(|it| it.get_entry_type() != raft::eraftpb::EntryType::EntryNormal);
        if let Some(hard_state) = hard_state {
            self.hard_state = hard_state.clone();
        }
        let record = self.record(entries.iter());
        let segment = self.segments.end().segment;
        self.segments.append(record)?;
        // Nothing else shows that the newest segment is missing.
        self.note_end(is_decisive || self.segments.end().segment != segment)?;
        if let Some(first) = entries.first() {
            let keep = first
                .index
                .checked_sub(self.compacted.index + 1)
                .expect("Raft never replaces compacted entries");
            assert!(
                keep <= self.entries.len() as u64,
                "Raft leaves no gap before entry {}",
                first.index
            );
            self.entries.truncate(keep as usize);
            self.entries.extend(entries);
        }
        self.end_catch_up_if_reached()
    }

    /// A record with the current hard state.
    fn record<'a>(&self, entries: impl Iterator<Item = &'a Entry>) -> proto::LogRecord {
        proto::LogRecord {
            hard_state: Some(proto::HardState {
                term: self.hard_state.term,
                vote: self.hard_state.vote,
                commit: self.hard_state.commit,
            }),
            entries: entries.map(encode_entry).collect(),
            previous_segment_bytes: 0,
        }
    }

    fn note_end(&self, must_sync: bool) -> Result<(), RaftError> {
        let mark = self.end_mark.as_ref();
        mark.map_or(Ok(()), |mark| mark.set(self.segments.end(), must_sync))
    }

    /// Whether the log lacks entries that this node may have acknowledged before it lost an earlier
    /// log. Then the node must neither vote nor stand for election.
    pub fn is_catching_up(&self) -> bool {
        self.catch_up.is_some()
    }

    fn end_catch_up_if_reached(&mut self) -> Result<(), RaftError> {
        let last = self.last().index;
        if self.catch_up.take_if(|it| it.index <= last).is_none() {
            return Ok(());
        }
        tracing::info!(index = last, "got the lost metadata back");
        CatchUp::remove(self.disk.as_ref(), &self.dir)
    }

    /// Remembers up to which index entries are committed. This becomes durable with the next record
    /// only, which is enough: after a crash the next leader finds the commit index again.
    pub fn set_commit(&mut self, commit: u64) {
        self.hard_state.commit = self.hard_state.commit.max(commit);
    }

    /// Replaces everything by a leader's snapshot and the entries that follow it. The entries are in
    /// one record with the hard state, because the commit index may be that of a new entry.
    pub fn install_snapshot(
        &mut self,
        hard_state: Option<&HardState>,
        snapshot: &Snapshot,
        entries: Vec<Entry>,
    ) -> Result<(), RaftError> {
        let metadata = snapshot.get_metadata();
        let file = SnapshotFile {
            index: metadata.index,
            term: metadata.term,
            members: metadata.get_conf_state().clone(),
            state: snapshot.data.clone(),
        };
        self.reserve_file
            .make_room_for(|| snapshot_file::write(self.disk.as_ref(), &self.dir, &file))?;
        self.snapshot_unreadable.set(false);
        self.snapshot = EntryId {
            index: file.index,
            term: file.term,
        };
        self.members = file.members;
        self.compacted = self.snapshot;
        self.entries.clear();
        self.set_commit(file.index);
        self.persist(hard_state, entries)?;
        self.segments.remove_through(file.index)
    }

    /// Drops the entries that a new snapshot of this node covers, except the newest `kept_bytes` of
    /// them, for followers that are slightly behind. The snapshot must be on disk.
    pub fn compact(&mut self, index: u64, members: ConfState) -> Result<(), RaftError> {
        if index < self.snapshot.index {
            return Ok(());
        }
        self.snapshot = EntryId {
            index,
            term: self.term(index)?,
        };
        self.members = members;
        self.snapshot_wanted.set(false);
        self.snapshot_unreadable.set(false);
        let covered = self.entries.iter().take_while(|entry| entry.index <= index);
        let mut covered_bytes: u64 = covered.map(entry_bytes).sum();
        while covered_bytes > self.limits.kept_bytes {
            let entry = self
                .entries
                .pop_front()
                .expect("there are entries, because they have bytes");
            covered_bytes -= entry_bytes(&entry);
            self.compacted = EntryId::from(&entry);
        }
        self.segments.remove_through(self.compacted.index)?;
        snapshot_file::remove_before(self.disk.as_ref(), &self.dir, index)
    }

    /// To be called when the entry at `index`, which changes the members, was applied.
    pub fn note_members_changed(&mut self, index: u64) {
        self.members_changed = index;
    }

    pub fn hard_state(&self) -> &HardState {
        &self.hard_state
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn reserve_file(&self) -> &Arc<ReserveFile> {
        &self.reserve_file
    }

    /// Whether a snapshot should be taken at once, because a peer needs one.
    pub fn snapshot_wanted(&self) -> bool {
        self.snapshot_wanted.get()
    }

    /// Whether the newest snapshot can't be read. Then it should be replaced even if nothing has
    /// changed since.
    pub fn snapshot_unreadable(&self) -> bool {
        self.snapshot_unreadable.get()
    }

    /// The last index that the newest snapshot covers.
    pub fn snapshot_index(&self) -> u64 {
        self.snapshot.index
    }

    /// Approximate size of the entries after the newest snapshot.
    pub fn bytes_since_snapshot(&self) -> u64 {
        self.entries
            .iter()
            .filter(|entry| entry.index > self.snapshot.index)
            .map(entry_bytes)
            .sum()
    }

    fn last(&self) -> EntryId {
        self.entries.back().map_or(self.compacted, EntryId::from)
    }
}

impl Storage for RaftWalStorage {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(
            self.hard_state.clone(),
            self.members.clone(),
        ))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.compacted.index {
            return Err(StorageError::Compacted.into());
        }
        assert!(
            high <= self.last().index + 1,
            "entries {low}..{high} of a log that ends at {:?}",
            self.last()
        );
        let mut budget = max_size.into().unwrap_or(u64::MAX);
        let mut entries = Vec::new();
        for index in low..high {
            let entry = &self.entries[(index - self.compacted.index - 1) as usize];
            let size = entry_bytes(entry);
            if !entries.is_empty() && size > budget {
                break;
            }
            budget = budget.saturating_sub(size);
            entries.push(entry.clone());
        }
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index == self.compacted.index {
            return Ok(self.compacted.term);
        }
        if index < self.compacted.index {
            return Err(StorageError::Compacted.into());
        }
        let entry = self
            .entries
            .get((index - self.compacted.index - 1) as usize);
        entry
            .map(|entry| entry.term)
            .ok_or(StorageError::Unavailable.into())
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.compacted.index + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last().index)
    }

    /// A snapshot for the node with the Raft id `to`.
    ///
    /// Two kinds of snapshot must not be sent; a new one is taken instead, as for one that can't be
    /// read:
    /// - One that does not list the receiver as a member. raft-rs drops it silently, every time.
    /// - One from before the last change of the members. It may tell a wiped voter that it still
    ///   votes; the group's first snapshot would even tell it that it is the only voter, and it
    ///   would elect itself.
    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        let lists_receiver =
            self.members.voters.contains(&to) || self.members.learners.contains(&to);
        let is_current = self.snapshot.index >= request_index.max(self.members_changed);
        if !lists_receiver || !is_current {
            self.snapshot_wanted.set(true);
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        }
        let read = snapshot_file::read(self.disk.as_ref(), &self.dir, self.snapshot.index);
        let file = read.map_err(|error| {
            if let Some(line) = UNREADABLE_SNAPSHOTS.line() {
                let left_out = line.left_out();
                tracing::error!(%error, left_out, "a peer needs the newest metadata snapshot, which can't be read: taking another one");
            }
            self.snapshot_wanted.set(true);
            self.snapshot_unreadable.set(true);
            // raft-rs panics on every other error.
            StorageError::SnapshotTemporarilyUnavailable
        })?;
        let metadata = SnapshotMetadata {
            index: file.index,
            term: file.term,
            conf_state: Some(file.members).into(),
            ..SnapshotMetadata::default()
        };
        Ok(Snapshot {
            data: file.state,
            metadata: Some(metadata).into(),
            ..Snapshot::default()
        })
    }
}

/// Approximate size of an entry: its data and context, and its other fields.
pub(super) fn entry_bytes(entry: &Entry) -> u64 {
    (entry.data.len() + entry.context.len() + 32) as u64
}
