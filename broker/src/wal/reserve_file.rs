//! Preallocated disk space for deferred writes: appends that are journalled but not yet in their
//! own file. The reserve file is deleted when the disk fills up, to make room for them.
//!
//! An acknowledged append must fit on the disk when it is written to its file later, even if other
//! processes have filled the disk meanwhile. So deferred writes never need more space than the
//! reserve file has, and without a reserve file nothing is deferred.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use chronik_base::io::disk::{BLOCK_BYTES, Disk, OpenMode, remove_if_there};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};

use super::journal::ring::{ZeroWriter, create_zeroed};

/// Name of the file in the journal's directory.
const FILE_NAME: &str = "ballast";

/// A file that may have deferred writes.
pub(super) trait DeferringFile: Send + Sync {
    /// Writes the deferred writes to the file. Fails if the disk is full.
    fn write_deferred_within_free_space(&self) -> io::Result<()>;
}

/// The reserve file, and the deferred writes that rely on it.
pub(super) struct ReserveFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    bytes: u64,
    /// Whether the file exists with its full size.
    is_ready: AtomicBool,
    /// Disk space that all deferred writes need at most.
    reserved: AtomicU64,
    /// Files with deferred writes, by their address in memory.
    files: Mutex<BTreeMap<usize, Weak<dyn DeferringFile>>>,
    /// Locked shared by ordinary writes to files, and exclusively while the deferred writes take
    /// the space of the deleted reserve file, so that no ordinary write takes it first. Locked
    /// before the `DeferredWrites` of any file.
    space: RwLock<()>,
}

/// Disk space that `bytes` in one file need at most. The file system allocates whole blocks, and
/// bytes that start within a block can touch one more.
pub(super) fn disk_space_for(bytes: usize) -> u64 {
    if bytes == 0 {
        0
    } else {
        (bytes as u64).next_multiple_of(BLOCK_BYTES) + BLOCK_BYTES
    }
}

impl ReserveFile {
    /// Finds the reserve file of the last run in the journal's directory `dir`. A file of another
    /// size is removed: its creation was interrupted, or the setting has changed.
    pub(super) fn open(disk: Arc<dyn Disk>, dir: &Path, bytes: u64) -> io::Result<Self> {
        let path = dir.join(FILE_NAME);
        let length = match disk.open(&path, OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            opened => Some(opened?.len()?),
        };
        let is_ready = length == Some(bytes);
        if length.is_some() && !is_ready {
            disk.remove_file(&path)?;
        }
        Ok(Self {
            disk,
            path,
            bytes,
            is_ready: AtomicBool::new(is_ready),
            reserved: AtomicU64::new(0),
            files: Mutex::default(),
            space: RwLock::default(),
        })
    }

    /// Removes the reserve file of the last run, because the disk is too full for the replay of that
    /// run's deferred writes.
    pub(super) fn remove_for_replay(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        let path = dir.join(FILE_NAME);
        tracing::warn!(
            path = %path.display(),
            "the disk is full: deleting the reserve file to make room for the journal's replay"
        );
        remove_if_there(disk, &path)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the file must be created.
    pub(super) fn is_missing(&self) -> bool {
        self.bytes > 0 && !self.is_ready.load(Ordering::Acquire)
    }

    /// Creates the file, unless the disk would have less than `min_free_bytes` free afterwards.
    pub(super) fn create(&self, write: ZeroWriter<'_>, min_free_bytes: u64) -> io::Result<()> {
        let created = create_zeroed(&*self.disk, write, &self.path, self.bytes, min_free_bytes)?;
        self.is_ready.store(created, Ordering::Release);
        Ok(())
    }

    /// Whether `reserve` would succeed now.
    pub(super) fn has_room(&self, space: u64) -> bool {
        self.is_ready.load(Ordering::Acquire) && self.reserved() + space <= self.bytes
    }

    /// Disk space that the deferred writes will take at most.
    pub(super) fn reserved(&self) -> u64 {
        self.reserved.load(Ordering::Relaxed)
    }

    /// Whether deferred writes have reserved more than half of the file.
    pub(super) fn is_half_used(&self) -> bool {
        self.reserved() > self.bytes / 2
    }

    /// Reserves `space` more bytes for deferred writes. Returns false if there is too little left.
    pub(super) fn reserve(&self, space: u64) -> bool {
        let add = |reserved: u64| reserved.checked_add(space).filter(|all| *all <= self.bytes);
        let order = Ordering::Relaxed;
        self.is_ready.load(Ordering::Acquire)
            && (space == 0 || self.reserved.try_update(order, order, add).is_ok())
    }

    /// Notes that a file has reserved space, until `release`.
    pub(super) fn add_file<F: DeferringFile + 'static>(&self, file: &Weak<F>) {
        let weak: Weak<F> = file.clone();
        self.files.lock().insert(file.as_ptr().addr(), weak);
    }

    /// Releases all `space` that was reserved for `file`, after its deferred writes were written.
    pub(super) fn release<F>(&self, space: u64, file: &Weak<F>) {
        self.reserved.fetch_sub(space, Ordering::Relaxed);
        self.files.lock().remove(&file.as_ptr().addr());
    }

    /// Must be held while appends are written or deferred (`reserve`), so that neither happens while
    /// the reserve file is being deleted.
    pub(super) fn begin_write(&self) -> RwLockReadGuard<'_, ()> {
        self.space.read()
    }

    /// Deletes the reserve file because the disk is full, and writes all deferred writes into the
    /// space that this frees. Nothing is deferred until the file was created again.
    pub(super) fn delete_and_write_deferred(&self) -> io::Result<()> {
        let _exclusive = self.space.write();
        if self.is_ready.swap(false, Ordering::AcqRel) {
            tracing::warn!(
                path = %self.path.display(),
                "the disk is full: deleting the reserve file to make room for acknowledged appends"
            );
            remove_if_there(&*self.disk, &self.path)?;
        }
        let files: Vec<_> = self
            .files
            .lock()
            .values()
            .filter_map(Weak::upgrade)
            .collect();
        files
            .into_iter()
            .try_for_each(|file| file.write_deferred_within_free_space())
    }
}
