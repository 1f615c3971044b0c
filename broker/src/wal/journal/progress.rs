//! The file `progress`: what the journal's files can't say about themselves. Without it, a journal
//! that has lost its newest file would look like a complete older one.
//!
//! The file is one block, which is overwritten in place. Only its first sector changes, so a power
//! loss leaves the old or the new contents:
//!
//! ```text
//!  0  crc32c of the next 32 bytes         u32   (all numbers little endian)
//!  4  the fields of `Progress`, in order  4 x u64
//! ```
//!
//! Releases that don't know the file leave it out of date. That does no harm, because generations
//! only increase.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use chronik_base::io::disk::{Disk, DiskFile, OpenMode, is_full_error};
use parking_lot::Mutex;

use super::{ALIGNMENT, checksum, take_u64};
use crate::wal::{IoContext, WalError};

pub(crate) const FILE_NAME: &str = "progress";

const USED_BYTES: usize = 36;

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Progress {
    /// Generations before this one need no replay.
    pub(crate) spent: u64,
    /// The first round of this generation is durable. Noted before that round is reported.
    pub(crate) begun: u64,
    /// The length of that generation's file.
    pub(crate) file_bytes: u64,
    pub(crate) may_lack_end: bool,
}

impl Progress {
    /// Decodes the file. `None` if it is damaged.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (crc, mut fields) = bytes.get(..USED_BYTES)?.split_at(4);
        if crc != checksum(fields).to_le_bytes() {
            return None;
        }
        Some(Self {
            spent: take_u64(&mut fields)?,
            begun: take_u64(&mut fields)?,
            file_bytes: take_u64(&mut fields)?,
            may_lack_end: take_u64(&mut fields)? != 0,
        })
    }

    /// A whole block, which can also be written over one that is unreadable.
    fn encode(self) -> Vec<u8> {
        let lost = u64::from(self.may_lack_end);
        let fields = [self.spent, self.begun, self.file_bytes, lost].map(u64::to_le_bytes);
        let fields = fields.as_flattened();
        let mut block = [&checksum(fields).to_le_bytes(), fields].concat();
        block.resize(ALIGNMENT as usize, 0);
        block
    }
}

/// The open file. A full disk is no error, because the node must start to free it.
pub(crate) struct ProgressFile {
    path: PathBuf,
    /// `None` if there was no space to create the file.
    handle: Option<Arc<dyn DiskFile>>,
    /// Locked while the file is written.
    progress: Mutex<Progress>,
    /// A copy of that field, for readers that must not wait for the disk.
    may_lack_end: AtomicBool,
}

impl ProgressFile {
    /// Stores `progress` in the journal's directory, durably.
    pub(crate) fn create(
        disk: &dyn Disk,
        dir: &Path,
        progress: Progress,
    ) -> Result<Self, WalError> {
        let path = dir.join(FILE_NAME);
        let created = disk.open(&path, OpenMode::Create).and_then(|handle| {
            disk.sync_dir(dir)?;
            Ok(Some(handle))
        });
        let file = Self {
            handle: unless_full(created, &path).context("create", &path)?,
            path,
            progress: Mutex::new(progress),
            may_lack_end: AtomicBool::new(progress.may_lack_end),
        };
        file.store(progress)?;
        Ok(file)
    }

    pub(crate) fn may_lack_end(&self) -> bool {
        self.may_lack_end.load(Ordering::Relaxed)
    }

    /// Makes a change durable. Writes nothing if nothing changes.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Progress)) -> Result<(), WalError> {
        let mut progress = self.progress.lock();
        let mut changed = *progress;
        change(&mut changed);
        if changed != *progress {
            self.store(changed)?;
            *progress = changed;
            self.may_lack_end
                .store(changed.may_lack_end, Ordering::Relaxed);
        }
        Ok(())
    }

    fn store(&self, progress: Progress) -> Result<(), WalError> {
        let Some(handle) = &self.handle else {
            return Ok(());
        };
        let written = handle.write_all_at(&[IoSlice::new(&progress.encode())], 0);
        unless_full(written.and_then(|()| handle.sync_data()), &self.path)
            .context("write and sync", &self.path)
    }
}

fn unless_full<T: Default>(result: io::Result<T>, path: &Path) -> io::Result<T> {
    match result {
        Err(error) if is_full_error(&error) => {
            tracing::warn!(path = %path.display(), %error, "the disk is full, so the loss of a journal file may go unnoticed");
            Ok(T::default())
        }
        other => other,
    }
}
