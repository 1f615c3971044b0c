//! Files and directories behind a trait, so that the WAL and the logs run on a simulated disk in
//! tests.

pub mod aligned;
pub mod real;
mod region;
pub mod sim;
pub mod sync_times;
pub mod watched;

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;

use futures::future::BoxFuture;
use rustix::io::Errno;

pub use self::region::{FileRegion, RegionFile};

/// Positions, lengths and memory addresses of direct reads and writes are multiples of this: the
/// page size, and the largest sector size of current disks.
pub const BLOCK_BYTES: u64 = 4096;

/// How a file is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenMode {
    /// For reading. The file must exist.
    Read,
    /// Like `Read`, but never waits for the disk: returns `WouldBlock` unless the kernel has the
    /// path in memory.
    ReadCached,
    /// For reading and writing. The file must exist.
    Write,
    /// For reading and writing. The file is created if it does not exist.
    Create,
    /// For reading and writing. The file must not exist.
    CreateNew,
    /// For reading and writing without the page cache (`O_DIRECT`). The file must exist. A write
    /// goes to the disk as it is, not together with the rest of a page cache unit of up to 1 MiB.
    /// Positions, lengths and memory addresses must be multiples of [`BLOCK_BYTES`]. Writes are
    /// durable only after a sync, as in the other modes. Opening drops the file from the page
    /// cache. Without direct I/O in the file system or the platform, the page cache is used.
    Direct,
}

/// A step of [`DiskFile::write_pages`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PageWrite {
    /// Starts to write the dirty pages before this position.
    StartBefore(u64),
    Wait,
}

impl PageWrite {
    pub const START_ALL: Self = Self::StartBefore(u64::MAX);
}

/// An entry of a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirEntry {
    pub name: String,
    pub is_dir: bool,
}

/// A file system. Paths may be absolute or relative.
///
/// Writes survive a power loss only after `sync_data` or `sync_all` of the file. New, changed and
/// removed names survive it only after `sync_dir` of their directory.
pub trait Disk: Send + Sync + 'static {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>>;
    /// Creates a directory and its missing parents.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Revokes all permissions of other users on a directory. A disk without users does nothing.
    fn make_private(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }
    /// Renames a file or directory. Replaces an existing file at `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes an empty directory. Returns `DirectoryNotEmpty` if there is something in it.
    fn remove_dir(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory and everything in it.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// The entries of a directory, in no particular order.
    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>>;
    /// Whether a file or directory exists at `path`.
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// Makes the entries of a directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Makes all data and names below the directory `path` durable, with `syncfs` if that reports
    /// errors.
    fn sync_filesystem(&self, path: &Path) -> io::Result<()>;
    /// Whether [`DiskFile::sync_filesystem`] exists, and fails if data was lost. If not, it must not
    /// be used.
    fn syncfs_reports_errors(&self) -> bool {
        true
    }
    /// Free space for files below `path`.
    fn free_bytes(&self, path: &Path) -> io::Result<u64>;
    /// The size of the file system of `path`.
    fn total_bytes(&self, path: &Path) -> io::Result<u64>;
    /// Locks a file against other processes until the returned guard is dropped. Returns
    /// `WouldBlock` if another process holds the lock. If the file is removed meanwhile, the new
    /// file at `path` is locked instead.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>>;
    /// For the simulation, whose only thread must not block: what a task awaits before it uses a
    /// disk that is slow or hangs. A real disk blocks in the operation instead.
    fn simulated_delay(&self) -> Option<BoxFuture<'static, ()>> {
        None
    }
}

/// A file that can be read at any position, without a shared cursor.
pub trait ReadAt: Send + Sync {
    fn len(&self) -> io::Result<u64>;
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Reads at most `buffer.len()` bytes. Returns 0 at the end of the file.
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;
    /// Like [`Self::read_at`], but never waits for the disk: returns `WouldBlock` if the first byte
    /// is not in memory, or if the file system can't tell.
    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;

    /// Reads exactly `buffer.len()` bytes. Returns `UnexpectedEof` if the file ends before.
    fn read_exact_at(&self, buffer: &mut [u8], position: u64) -> io::Result<()> {
        let mut done = 0;
        while done < buffer.len() {
            match self.read_at(&mut buffer[done..], position + done as u64)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                n => done += n,
            }
        }
        Ok(())
    }
}

/// An open file.
pub trait DiskFile: ReadAt {
    /// Writes all `parts`, one after the other.
    fn write_all_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<()>;
    /// Sends at most `len` bytes to a socket with `sendfile`. Returns 0 at the end of the file, and
    /// `Unsupported` if the file system can't do that.
    fn send_to(&self, socket: BorrowedFd<'_>, position: u64, len: usize) -> io::Result<usize>;
    /// Reads `len` bytes, or as many as there are, into the page cache without copying them. Does
    /// nothing on a platform without `sendfile`.
    fn load(&self, position: u64, len: usize) -> io::Result<()>;
    /// Like `load`, but the kernel reads no further ahead, so that the disk is idle afterwards. That
    /// takes more CPU time.
    fn load_exactly(&self, position: u64, len: usize) -> io::Result<()> {
        self.load(position, len)
    }
    /// Removes the clean pages before `end` from the page cache, if the platform can.
    fn evict_before(&self, end: u64) -> io::Result<()>;
    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, length: u64) -> io::Result<()>;
    /// Starts to write the dirty pages to the disk, or waits until they are written, if the platform
    /// can. Makes nothing durable, but leaves less to the next sync. An error means that pages are
    /// lost, and that sync won't report it again.
    fn write_pages(&self, step: PageWrite) -> io::Result<()>;
    /// Makes the contents durable (fdatasync).
    fn sync_data(&self) -> io::Result<()>;
    /// Makes the file system that contains this file durable (syncfs). Fails if any write to it
    /// could not be written back since this file was opened, even if another handle has reported
    /// the error already. See [`Disk::syncfs_reports_errors`].
    fn sync_filesystem(&self) -> io::Result<()>;
    /// Makes the contents and the metadata durable (fsync).
    fn sync_all(&self) -> io::Result<()>;
    /// When the contents were last changed, ms since the Unix epoch.
    fn modified_ms(&self) -> io::Result<i64>;
    /// Sets that time. The next change replaces it.
    fn set_modified_ms(&self, ms: i64) -> io::Result<()>;
}

/// Whether an open failed because the process or the system has no file descriptor left. Nothing
/// was changed then.
pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::MFILE | Errno::NFILE)
    )
}

/// Whether a write failed because the disk is full, or the quota is used up.
pub fn is_full_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Number of bytes that are filled with zeros between two syncs. Acknowledgements wait while the
/// disk is busy: 64 MiB in one sync delay them by tens of ms, 1 MiB by a few.
const ZERO_CHUNK: usize = 1 << 20;

/// Creates a file in the directory `dir`, lets `fill` write it, and makes it and its name durable.
pub fn create_filled(
    disk: &dyn Disk,
    path: &Path,
    dir: &Path,
    fill: impl FnOnce(&dyn DiskFile) -> io::Result<()>,
) -> io::Result<()> {
    let file = disk.open(path, OpenMode::Create)?;
    fill(file.as_ref())?;
    // Some file systems report only here that there was no space for the writes.
    file.sync_all()?;
    disk.sync_dir(dir)
}

/// Overwrites the first `bytes` of a file with zeros, durably.
pub fn write_zeros(file: &dyn DiskFile, bytes: u64) -> io::Result<()> {
    let zeros = vec![0; ZERO_CHUNK.min(bytes as usize)];
    let mut at = 0;
    while at < bytes {
        let chunk = &zeros[..zeros.len().min((bytes - at) as usize)];
        file.write_all_at(&[IoSlice::new(chunk)], at)?;
        file.sync_data()?;
        at += chunk.len() as u64;
    }
    Ok(())
}

/// Removes a file if it exists.
pub fn remove_if_there(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match disk.remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Replaces a file atomically and durably: after a crash it has either its old content or all `parts`.
/// They are written to `temporary` first, which must be in the same directory.
pub fn replace_file(
    disk: &dyn Disk,
    path: &Path,
    temporary: &Path,
    parts: &[&[u8]],
) -> io::Result<()> {
    let parts: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
    let file = disk.open(temporary, OpenMode::Create)?;
    file.set_len(0)?;
    file.write_all_at(&parts, 0)?;
    file.sync_all()?;
    disk.rename(temporary, path)?;
    disk.sync_dir(path.parent().unwrap_or(Path::new(".")))
}

/// Creates a directory and its missing parents, and makes their names durable.
pub fn create_dir_durably(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let mut changed = Vec::new();
    let mut missing = path;
    while !disk.exists(missing)? {
        let Some(above) = missing.parent() else { break };
        let above = if above.as_os_str().is_empty() {
            Path::new(".")
        } else {
            above
        };
        changed.push(above);
        missing = above;
    }
    disk.create_dir_all(path)?;
    changed
        .into_iter()
        .try_for_each(|folder| disk.sync_dir(folder))
}
