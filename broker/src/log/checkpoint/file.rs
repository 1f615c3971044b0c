//! Reads and writes the checkpoint file and its copy.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_base::ids::{Offset, TopicPartition};
use chronik_base::io::disk::{
    Disk, OpenMode, is_full_error, is_out_of_descriptors, remove_if_there,
};
use parking_lot::{Mutex, MutexGuard};

use super::sections::{FileEnd, InterruptedAppend};
use super::{Checkpoint, CurrentCheckpoint, LogCheckpoint, SegmentCheckpoint, decode, encode};
use crate::log::error::LogError;
use crate::log::files::{read_small, replace_file, sync_folder};
use crate::log::format::{DataFormat, FormatFeature};

/// No checkpoint is larger than this: 10,000 partitions take a few MiB.
const MAX_FILE_BYTES: u64 = 1 << 30;

/// Loads the file. `None` if it is missing or damaged; all logs must then be read completely.
pub fn load(disk: &dyn Disk, path: &Path) -> io::Result<Option<Checkpoint>> {
    let Some(bytes) = read_small(disk, path, MAX_FILE_BYTES)? else {
        return Ok(None);
    };
    let checkpoint = decode(&bytes);
    if checkpoint.is_none() {
        tracing::warn!(path = %path.display(), "the log checkpoint is damaged");
    }
    Ok(checkpoint)
}

/// The copy is removed whenever the file is replaced, and written afterwards. It gets each section
/// right after the file. So whenever something relies on the file, the copy is the same or missing.
pub(in crate::log) fn copy_path(path: &Path) -> PathBuf {
    path.with_extension("copy")
}

/// Compares the file with its copy. Also returns the length of the copy.
pub(in crate::log) fn find_interrupted_append(
    disk: &dyn Disk,
    path: &Path,
) -> io::Result<Option<(InterruptedAppend, u64)>> {
    let file = read_small(disk, path, MAX_FILE_BYTES)?;
    let copy = read_small(disk, &copy_path(path), MAX_FILE_BYTES)?;
    Ok(file.zip(copy).and_then(|(file, copy)| {
        InterruptedAppend::find(&file, &copy).map(|found| (found, copy.len() as u64))
    }))
}

/// Makes the file the newest intact checkpoint, and its copy the same or missing. Needs no free space.
pub(in crate::log) fn settle_interrupted_append(
    disk: &dyn Disk,
    path: &Path,
) -> Result<(), LogError> {
    let found = find_interrupted_append(disk, path).map_err(LogError::io("reading", path))?;
    match found {
        None => Ok(()),
        Some((InterruptedAppend::TornFile, length)) => {
            truncate(disk, path, length).map_err(LogError::io("truncating", path))
        }
        Some((InterruptedAppend::OutdatedCopy, _)) => {
            let synced = (disk.open(path, OpenMode::Write)).and_then(|file| file.sync_data());
            synced.map_err(LogError::io("syncing", path))?;
            remove_copy(disk, path)
        }
        Some((InterruptedAppend::OutdatedFile, _)) => {
            tracing::warn!(path = %path.display(), "the log checkpoint is older than its copy, which replaces it");
            (disk.rename(&copy_path(path), path)).map_err(LogError::io("replacing", path))?;
            sync_folder_of(disk, path)
        }
    }
}

fn truncate(disk: &dyn Disk, path: &Path, length: u64) -> io::Result<()> {
    let file = disk.open(path, OpenMode::Write)?;
    file.set_len(length)?;
    file.sync_all()
}

fn remove_copy(disk: &dyn Disk, path: &Path) -> Result<(), LogError> {
    let copy = copy_path(path);
    remove_if_there(disk, &copy).map_err(LogError::io("removing", &copy))?;
    sync_folder_of(disk, path)
}

fn sync_folder_of(disk: &dyn Disk, path: &Path) -> Result<(), LogError> {
    sync_folder(disk, path.parent().expect("it is in a data directory"))
}

/// Appends a section durably. Returns false, and leaves the file as it was, if the file is not the one
/// that was written last, or if there is no space or no file descriptor.
fn append_section(disk: &dyn Disk, path: &Path, section: &[u8], at: u64) -> Result<bool, LogError> {
    let file = match disk.open(path, OpenMode::Write) {
        Err(error) if error.kind() == io::ErrorKind::NotFound || is_out_of_descriptors(&error) => {
            return Ok(false);
        }
        opened => opened.map_err(LogError::io("opening", path))?,
    };
    let append = || {
        if file.len()? != at {
            return Ok(false);
        }
        let written = file.write_all_at(&[IoSlice::new(section)], at);
        match written.and_then(|()| file.sync_data()) {
            Err(error) if is_full_error(&error) => {
                // Not retriable, because the next write could remove the only intact file.
                let removed = file.set_len(at).and_then(|()| file.sync_all());
                removed.map(|()| false).map_err(io::Error::other)
            }
            other => other.map(|()| true),
        }
    };
    append().map_err(LogError::io("writing", path))
}

/// The checkpoint file, and the checkpoint in memory that it follows.
///
/// Thousands of logs may be truncated after a failover. So the changes that are made during one write
/// share the next one.
#[derive(Debug)]
pub struct CheckpointFile {
    path: PathBuf,
    /// `None` unless this process has written the file and its copy, with sections. Locked while they
    /// are written, and before `current`.
    pub(super) end: Mutex<Option<FileEnd>>,
    current: Mutex<CurrentCheckpoint>,
    format: Arc<DataFormat>,
}

impl CheckpointFile {
    pub(in crate::log) fn new(path: PathBuf, format: Arc<DataFormat>) -> Self {
        Self {
            path,
            end: Mutex::default(),
            current: Mutex::default(),
            format,
        }
    }

    /// Locks the checkpoint in memory. The other methods must not be called meanwhile.
    pub fn current(&self) -> MutexGuard<'_, CurrentCheckpoint> {
        self.current.lock()
    }

    /// Writes the file and its copy anew.
    pub fn store(&self, disk: &dyn Disk) -> Result<(), LogError> {
        self.replace(disk, &mut self.end.lock())
    }

    /// Makes the changes so far durable. Writes nothing if another thread has done that.
    pub fn save_changes(&self, disk: &dyn Disk) -> Result<(), LogError> {
        let changes = self.current().changes();
        let mut end = self.end.lock();
        if self.current().has_saved(changes) || self.append(disk, &mut end)? {
            return Ok(());
        }
        self.replace(disk, &mut end)
    }

    /// Writes the file and its copy anew if one of them is missing or damaged.
    pub(in crate::log) fn scrub(&self, disk: &dyn Disk) -> Result<(), LogError> {
        let mut end = self.end.lock();
        let copy = (self.format.has(FormatFeature::CheckpointCopy)).then(|| copy_path(&self.path));
        for path in std::iter::once(&self.path).chain(&copy) {
            if load(disk, path)
                .map_err(LogError::io("reading", path))?
                .is_none()
            {
                return self.replace(disk, &mut end);
            }
        }
        Ok(())
    }

    /// Appends the unsaved changes. Returns false if the file must be replaced instead.
    fn append(&self, disk: &dyn Disk, end: &mut Option<FileEnd>) -> Result<bool, LogError> {
        let Some(old_end) = end.take() else {
            return Ok(false);
        };
        let ((changed, removed), changes) = {
            let current = self.current();
            (current.unsaved(), current.changes())
        };
        let (section, new_end) = old_end.section(&changed, &removed);
        let copy = copy_path(&self.path);
        // Without the copy, a torn section could not be told from damage.
        let is_appended = !new_end.is_beyond_limit()
            && (disk.exists(&copy)).map_err(LogError::io("looking for", &copy))?
            && append_section(disk, &self.path, &section, old_end.position)?
            && append_section(disk, &copy, &section, old_end.position)?;
        if is_appended {
            *end = Some(new_end);
            self.current().set_saved(changes);
        }
        Ok(is_appended)
    }

    fn replace(&self, disk: &dyn Disk, end: &mut Option<FileEnd>) -> Result<(), LogError> {
        *end = None;
        let current = self.current();
        let (bytes, mut new_end) = if self.format.has(FormatFeature::CheckpointSections) {
            let (bytes, end) = FileEnd::new_file(current.logs());
            (bytes, Some(end))
        } else {
            (encode(current.logs()), None)
        };
        let changes = current.changes();
        drop(current);
        let path = self.path.as_path();
        let copy = self
            .format
            .has(FormatFeature::CheckpointCopy)
            .then(|| copy_path(path));
        if let Some(copy) = &copy {
            remove_if_there(disk, copy).map_err(LogError::io("removing", copy))?;
        }
        replace_file(disk, path, &bytes).map_err(LogError::io("writing", path))?;
        if let Some(copy) = &copy {
            match replace_file(disk, copy, &bytes).map_err(LogError::io("writing", copy)) {
                Err(error) if error.is_retriable() => {
                    tracing::debug!(%error, "the log checkpoint gets no copy");
                    new_end = None;
                }
                written => written?,
            }
        }
        *end = new_end;
        self.current().set_saved(changes);
        Ok(())
    }

    /// Removes a log from the file on disk too. Needed before a log with this id is created.
    pub fn remove_durably(&self, disk: &dyn Disk, id: &TopicPartition) -> Result<(), LogError> {
        let is_in_file = {
            let mut current = self.current();
            current.remove(id);
            current.is_log_unsaved(id)
        };
        if is_in_file {
            self.save_changes(disk)
        } else {
            Ok(())
        }
    }

    /// Whether the checkpoint says no more of a log than that it is empty at offset 0. If so, the file on
    /// disk says the same when this returns.
    pub fn save_if_blank(&self, disk: &dyn Disk, id: &TopicPartition) -> Result<bool, LogError> {
        let is_blank = self.current().get(id).is_none_or(|log| {
            log.recovery_point == Offset::FIRST && log.producer_snapshot.is_none()
        });
        if is_blank {
            self.save_changes(disk)?;
        }
        Ok(is_blank)
    }

    /// Stores that a log is empty, and where it begins. The name of its first segment alone does
    /// not prove that, because a power loss may have removed the segments before it.
    pub fn store_empty_log(
        &self,
        disk: &dyn Disk,
        id: TopicPartition,
        log: LogCheckpoint,
    ) -> Result<(), LogError> {
        self.current().set(id, log);
        self.save_changes(disk)
    }

    /// Adds a synced segment that has taken the place of invalidated ones. Until the file has it, its
    /// loss would look like a gap. Does nothing before cluster version 5.
    pub fn add_segment(
        &self,
        disk: &dyn Disk,
        id: &TopicPartition,
        segment: SegmentCheckpoint,
        replaced_end: Offset,
    ) -> Result<(), LogError> {
        if !self.format.has(FormatFeature::CheckpointCopy) {
            return Ok(());
        }
        self.current().insert_segment(id, segment, replaced_end);
        match self.save_changes(disk) {
            Err(error) if error.is_retriable() => {
                tracing::debug!(%error, "the next checkpoint gets the segment");
                Ok(())
            }
            saved => saved,
        }
    }

    /// Removes segments from the file, and everything from `end` on. Needed before segments are
    /// replaced or the log is truncated, so that recovery does not rely on their old content.
    pub fn invalidate(
        &self,
        disk: &dyn Disk,
        id: &TopicPartition,
        is_invalid: impl Fn(&SegmentCheckpoint) -> bool,
        end: Option<Offset>,
    ) -> Result<(), LogError> {
        if !self.current().invalidate(id, is_invalid, end) {
            return Ok(());
        }
        // Also without a change: an earlier attempt may have failed to write it, on a full disk.
        self.save_changes(disk)
    }
}
