//! Preallocated disk space for the metadata log. When the disk is full, the reserve file is deleted
//! to make room for the log.
//!
//! So a node with a full disk can still vote, start, and apply changes of the metadata. It needs
//! this to get free space: the deletion of a topic is a change of the metadata too.
//!
//! Nothing relies on the file. A directory without it is valid, and earlier releases ignore it.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_base::io::disk::{Disk, OpenMode, create_filled, remove_if_there, write_zeros};
use parking_lot::Mutex;

use crate::raft::error::RaftError;

/// Name of the file in the directory of the metadata.
pub const FILE_NAME: &str = "ballast";

/// The reserve file of one directory.
pub struct ReserveFile {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    bytes: u64,
    /// Whether the file exists with its full size. Locked while the file is created or deleted.
    is_ready: Mutex<bool>,
}

impl ReserveFile {
    /// Finds the reserve file of the last run. A file of another size is removed, because its
    /// creation was interrupted.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path, bytes: u64) -> Result<Self, RaftError> {
        let path = dir.join(FILE_NAME);
        let length = match disk.open(&path, OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            opened => Some(opened.and_then(|file| file.len())),
        };
        let length = length
            .transpose()
            .map_err(RaftError::io("measure", &path))?;
        let is_ready = bytes > 0 && length == Some(bytes);
        if length.is_some() && !is_ready {
            disk.remove_file(&path)
                .map_err(RaftError::io("remove", &path))?;
        }
        Ok(Self {
            disk,
            dir: dir.to_owned(),
            bytes,
            is_ready: Mutex::new(is_ready),
        })
    }

    /// Whether the file should be created. `false` while that is being done.
    pub fn is_missing(&self) -> bool {
        self.bytes > 0 && self.is_ready.try_lock().is_some_and(|is_ready| !*is_ready)
    }

    /// Creates the file if it is missing and there is room. Blocks until it is durable. An error is
    /// only logged, because the file can be created later.
    pub fn create(&self) {
        let mut is_ready = self.is_ready.lock();
        if *is_ready {
            return;
        }
        let created = self.has_room().and_then(|has_room| {
            if has_room {
                let path = self.dir.join(FILE_NAME);
                create_filled(self.disk.as_ref(), &path, &self.dir, |file| {
                    write_zeros(file, self.bytes)
                })?;
            }
            Ok(has_room)
        });
        *is_ready = created.unwrap_or_else(|error| {
            let folder = self.dir.display();
            tracing::warn!(%folder, %error, "failed to create the reserve file of the metadata");
            self.remove_unfinished();
            false
        });
    }

    /// Whether the file fits, and as much space again stays free. Otherwise the disk would soon be
    /// full again, and the file would be deleted again.
    fn has_room(&self) -> io::Result<bool> {
        Ok(self.disk.free_bytes(&self.dir)? >= 2 * self.bytes)
    }

    /// An unfinished file would only take up space.
    fn remove_unfinished(&self) {
        let path = self.dir.join(FILE_NAME);
        if let Err(error) = remove_if_there(self.disk.as_ref(), &path) {
            tracing::warn!(path = %path.display(), %error, "failed to remove an unfinished file");
        }
    }

    /// Carries out a write. If the disk is full, deletes the reserve file and retries the write.
    pub fn make_room_for<T>(
        &self,
        mut write: impl FnMut() -> Result<T, RaftError>,
    ) -> Result<T, RaftError> {
        match write() {
            Err(error) if error.is_storage_full() => {
                self.delete()?;
                write()
            }
            written => written,
        }
    }

    /// Waits for a creation that is in progress, because it may have taken the last free space.
    fn delete(&self) -> Result<(), RaftError> {
        let mut is_ready = self.is_ready.lock();
        let path = self.dir.join(FILE_NAME);
        if std::mem::take(&mut *is_ready) {
            tracing::warn!(
                path = %path.display(),
                "the disk is full: deleting the reserve file to make room for the metadata log"
            );
        }
        remove_if_there(self.disk.as_ref(), &path).map_err(RaftError::io("remove", &path))
    }
}
