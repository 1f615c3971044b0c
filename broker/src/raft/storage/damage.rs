//! Finds damage to the files, and replaces them: from memory while the node runs, and otherwise by an
//! empty log that the leader fills.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use chronik_base::io::disk::{Disk, OpenMode, create_dir_durably, remove_if_there};
use raft::eraftpb::{ConfState, Entry};

use super::marks::{CatchUp, EndMark};
use super::replay::{EntryId, ReplayedLog};
use super::segments::{self, LogPosition, SegmentContents, evict};
use super::snapshot_file::SnapshotFile;
use super::{RaftWalStorage, reserve_file, snapshot_file};
use crate::raft::error::RaftError;

/// This file exists in the directory of a log that lacks entries which the node had acknowledged.
const OLD_COPY_FILE: &str = "old-copy";
/// This file exists in the directory of a log that a quorum recovery has given up.
const EXCLUDED_FILE: &str = "excluded";
/// Below the data directory. It has the logs that were set aside, each in a numbered directory.
const SET_ASIDE_DIR: &str = "damaged/__meta";
const MAX_SET_ASIDE: usize = 2;

/// What the files of a stopped node hold.
#[derive(Debug)]
pub struct StoredLog {
    pub(in crate::raft) snapshot: SnapshotFile,
    /// All after the snapshot, committed or not.
    pub(in crate::raft) entries: Vec<Entry>,
    /// The node's current term.
    pub(in crate::raft) term: u64,
}

impl StoredLog {
    /// Its term and its index.
    pub(in crate::raft) fn last_entry(&self) -> (u64, u64) {
        let of_snapshot = (self.snapshot.term, self.snapshot.index);
        (self.entries.last()).map_or(of_snapshot, |it| (it.term, it.index))
    }
}

/// The files of a running node at one moment.
#[derive(Debug, Clone)]
pub struct FileList {
    dir: PathBuf,
    snapshot: u64,
    /// The end of each segment, oldest first.
    segments: Vec<LogPosition>,
}

impl FileList {
    /// Reads the files from the disk itself, where the platform allows that. The node may append
    /// meanwhile.
    pub fn check(&self, disk: &dyn Disk) -> Result<(), RaftError> {
        evict(disk, &snapshot_file::path(&self.dir, self.snapshot))?;
        snapshot_file::read(disk, &self.dir, self.snapshot)?;
        for end in &self.segments {
            evict(disk, &segments::path(&self.dir, end.segment))?;
            let may_grow = Some(end) == self.segments.last();
            segments::check_segment(disk, &self.dir, *end, may_grow)?;
        }
        Ok(())
    }

    /// Whether the node still needed all these files when it made the `later` list.
    pub fn is_part_of(&self, later: &Self) -> bool {
        let oldest = |list: &Self| list.segments.first().map(|end| end.segment);
        self.snapshot == later.snapshot
            && (self.segments.is_empty() || oldest(self) == oldest(later))
    }
}

impl RaftWalStorage {
    /// Checks the files of a stopped node that was part of a cluster. To be called before `open`.
    /// Reads only.
    pub fn check(
        disk: &dyn Disk,
        dir: &Path,
        data_dir: &Path,
        was_clean_shutdown: bool,
    ) -> Result<(), RaftError> {
        Self::read_checked(disk, dir, data_dir, was_clean_shutdown).map(drop)
    }

    /// Like [`Self::check`], and returns what it has read.
    pub fn read_checked(
        disk: &dyn Disk,
        dir: &Path,
        data_dir: &Path,
        was_clean_shutdown: bool,
    ) -> Result<StoredLog, RaftError> {
        let excluded = dir.join(EXCLUDED_FILE);
        if disk
            .exists(&excluded)
            .map_err(RaftError::io("look in", dir))?
        {
            return Err(RaftError::Excluded(excluded));
        }
        let newest = snapshot_file::newest_index(disk, dir)?
            .ok_or_else(|| RaftError::Empty(dir.to_owned()))?;
        let is_old_copy = disk.exists(&dir.join(OLD_COPY_FILE));
        if is_old_copy.map_err(RaftError::io("look in", dir))? {
            let what = "it is an old copy, without metadata that this node had acknowledged";
            return Err(RaftError::corrupt(dir, what));
        }
        let file = snapshot_file::read(disk, dir, newest)?;
        // A node that catches up may have got nothing yet.
        let is_catching_up = CatchUp::read(disk, dir)?.is_some();
        if !is_catching_up && was_clean_shutdown {
            Self::check_clean_shutdown(disk, dir)?;
        }
        let log = segments::read_log(disk, dir)?;
        let may_be_lost = !is_catching_up && log.iter().all(|it| it.ends.is_empty());
        match EndMark::read(disk, data_dir) {
            Ok(Some(end)) => check_end(&log, end, dir, data_dir)?,
            // With its first snapshot alone, a founder would form a second group.
            Ok(None) if may_be_lost => {
                let mark = EndMark::path(data_dir);
                let what = format!(
                    "its log has no records, and {} is missing (if this node has never served, empty its data directory)",
                    mark.display()
                );
                return Err(RaftError::corrupt(dir, what));
            }
            Ok(None) => {}
            // If the log looks whole, `track_end` replaces the mark.
            Err(error) if error.is_damage() => {
                if may_be_lost || log.iter().any(SegmentContents::is_torn) {
                    let what = format!("the end of its log is missing or incomplete, and {error}");
                    return Err(RaftError::corrupt(dir, what));
                }
            }
            Err(error) => return Err(error),
        }
        let snapshot = EntryId {
            index: file.index,
            term: file.term,
        };
        let records = log.into_iter().flat_map(|it| it.records).collect();
        let log =
            ReplayedLog::new(snapshot, records).map_err(|why| RaftError::corrupt(dir, why))?;
        Ok(StoredLog {
            snapshot: file,
            entries: log.entries.into(),
            term: log.hard_state.term,
        })
    }

    /// Checks the file that [`Self::track_end`] keeps. A node starts without it. Reads only.
    pub fn check_end_mark(disk: &dyn Disk, data_dir: &Path) -> Result<(), RaftError> {
        EndMark::read(disk, data_dir).map(drop)
    }

    /// Notes in the data directory that the log is empty. To be called before `form` or `join`, so that
    /// [`Self::check`] can tell a new log from a lost one.
    pub fn mark_as_new(disk: &dyn Disk, data_dir: &Path) -> Result<(), RaftError> {
        create_dir_durably(disk, data_dir).map_err(RaftError::io("create", data_dir))?;
        EndMark::create(disk, data_dir, LogPosition::default()).map(drop)
    }

    /// Notes the end of the log in the data directory, now and after each record.
    pub fn track_end(&mut self, data_dir: &Path) -> Result<(), RaftError> {
        match EndMark::create(self.disk.as_ref(), data_dir, self.segments.end()) {
            Err(error) if error.is_storage_full() => {
                tracing::warn!(%error, "the end of the metadata log is not noted until the next start");
                // An empty file would look like damage.
                if Self::check_end_mark(self.disk.as_ref(), data_dir).is_err() {
                    EndMark::remove(self.disk.as_ref(), data_dir)?;
                }
            }
            created => self.end_mark = Some(created?),
        }
        Ok(())
    }

    /// Makes [`Self::check`] fail from now on.
    pub fn mark_as_old_copy(&self) -> Result<(), RaftError> {
        self.create_mark(&self.dir.join(OLD_COPY_FILE))
    }

    /// Makes [`Self::check`] fail from now on, so that the node forms no group with other lost voters while the
    /// recovered cluster is out of reach. Returns the error with which the node must end.
    pub fn mark_as_excluded(&self) -> RaftError {
        let path = self.dir.join(EXCLUDED_FILE);
        if let Err(error) = self.create_mark(&path) {
            tracing::error!(%error, "cannot record that this node is excluded from its cluster");
        }
        RaftError::Excluded(path)
    }

    fn create_mark(&self, path: &Path) -> Result<(), RaftError> {
        self.reserve_file.make_room_for(|| {
            self.disk
                .open(path, OpenMode::Create)
                .and_then(|file| file.sync_all())
                .and_then(|()| self.disk.sync_dir(&self.dir))
                .map_err(RaftError::io("create", path))
        })
    }

    /// Sets a damaged directory aside, and prepares an empty one like [`Self::join`]. Until its last
    /// step, [`Self::check`] finds damage or no metadata, so a crash makes the node begin again.
    pub fn start_over(
        disk: &dyn Disk,
        dir: &Path,
        data_dir: &Path,
        catch_up: CatchUp,
        state: Bytes,
    ) -> Result<(), RaftError> {
        set_aside(disk, dir, &data_dir.join(SET_ASIDE_DIR))?;
        EndMark::remove(disk, data_dir)?;
        create_dir_durably(disk, dir).map_err(RaftError::io("create", dir))?;
        catch_up.write(disk, dir)?;
        Self::join(disk, dir, state)
    }

    pub fn file_list(&self) -> FileList {
        FileList {
            dir: self.dir.clone(),
            snapshot: self.snapshot.index,
            segments: self.segments.ends(),
        }
    }

    /// The first step of a rewrite: the directory itself may be gone.
    pub fn recreate_dir(&self) -> Result<(), RaftError> {
        let (disk, dir) = (self.disk.as_ref(), &self.dir);
        create_dir_durably(disk, dir).map_err(RaftError::io("create", dir))?;
        Self::make_private(disk, dir);
        self.catch_up.map_or(Ok(()), |it| it.write(disk, dir))
    }

    /// Replaces all segments by a new one with the entries after the snapshot at `index`, which must
    /// be on disk.
    pub fn rewrite_log(&mut self, index: u64, members: ConfState) -> Result<(), RaftError> {
        let later = self.entries.iter().filter(|entry| entry.index > index);
        let record = self.record(later);
        self.segments.replace_all(record)?;
        self.note_end(true)?;
        self.compact(index, members)
    }
}

/// Checks that a record of the log ends at `end`, unless that segment was compacted away.
fn check_end(
    log: &[SegmentContents],
    end: LogPosition,
    dir: &Path,
    data_dir: &Path,
) -> Result<(), RaftError> {
    let is_reached = match log.iter().find(|it| it.number >= end.segment) {
        _ if end == LogPosition::default() => true,
        Some(segment) if segment.number == end.segment => segment.ends.contains(&end.byte),
        Some(_) => log.iter().any(|it| !it.ends.is_empty()),
        None => false,
    };
    if is_reached {
        return Ok(());
    }
    let what = format!(
        "it lacks the record that ended at byte {} according to {} (delete that file if the metadata was restored on \
         purpose)",
        end.byte,
        EndMark::path(data_dir).display()
    );
    Err(RaftError::corrupt(&segments::path(dir, end.segment), what))
}

/// Moves `dir` into `target`, and deletes the oldest directories there.
fn set_aside(disk: &dyn Disk, dir: &Path, target: &Path) -> Result<(), RaftError> {
    // First, because the disk may be full.
    let reserve = dir.join(reserve_file::FILE_NAME);
    remove_if_there(disk, &reserve).map_err(RaftError::io("remove", &reserve))?;
    create_dir_durably(disk, target).map_err(RaftError::io("create", target))?;
    let entries = disk.list(target).map_err(RaftError::io("list", target))?;
    let mut numbers: Vec<u64> = entries
        .iter()
        .filter_map(|it| it.name.parse().ok())
        .collect();
    numbers.sort_unstable();
    if has_records(disk, dir)? {
        let number = numbers.last().map_or(1, |last| last + 1);
        let moved = target.join(number.to_string());
        disk.rename(dir, &moved)
            .map_err(RaftError::io("set aside", dir))?;
        disk.sync_dir(target)
            .map_err(RaftError::io("sync", target))?;
        numbers.push(number);
        tracing::warn!(to = %moved.display(), "set the damaged metadata aside");
    } else if disk.exists(dir).map_err(RaftError::io("look for", dir))? {
        // Without its snapshot, what is left after a crash can't pass for intact.
        snapshot_file::remove_before(disk, dir, u64::MAX)?;
        disk.sync_dir(dir).map_err(RaftError::io("sync", dir))?;
        disk.remove_dir_all(dir)
            .map_err(RaftError::io("remove", dir))?;
    }
    if let Some(parent) = dir.parent() {
        disk.sync_dir(parent)
            .map_err(RaftError::io("sync", parent))?;
    }
    for number in numbers.iter().rev().skip(MAX_SET_ASIDE) {
        let old = target.join(number.to_string());
        disk.remove_dir_all(&old)
            .map_err(RaftError::io("remove", &old))?;
    }
    Ok(())
}

/// Whether the directory may have more than an interrupted `start_over` leaves. That must not displace
/// a log that was set aside.
fn has_records(disk: &dyn Disk, dir: &Path) -> Result<bool, RaftError> {
    if !disk.exists(dir).map_err(RaftError::io("look for", dir))? {
        return Ok(false);
    }
    let found = segments::numbers(disk, dir).and_then(|numbers| {
        Ok(!numbers.is_empty() || snapshot_file::newest_index(disk, dir)? > Some(0))
    });
    match found {
        Err(error) if error.is_damage() => Ok(true),
        found => found,
    }
}
