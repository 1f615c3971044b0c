//! The file system of this machine. What differs between operating systems is behind [`Platform`].
//!
//! On macOS `fsync` leaves data in the drive's cache. So every sync here is `File::sync_all` or
//! `File::sync_data`, which use `F_FULLFSYNC` there, for directories too.

#[cfg(target_os = "linux")]
mod linux;
mod portable;
#[cfg(test)]
mod tests;

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::marker::PhantomData;
use std::os::fd::BorrowedFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use rustix::fs::{FlockOperation, flock, statvfs};
use smallvec::SmallVec;

#[cfg(target_os = "linux")]
pub use self::linux::LinuxDisk as RealDisk;
pub use self::portable::PortableDisk;
#[cfg(not(target_os = "linux"))]
pub use self::portable::PortableDisk as RealDisk;
use super::{DirEntry, Disk, DiskFile, OpenMode, PageWrite, ReadAt};
use crate::io::clock::unix_ms;

/// Maximum number of parts in one `pwritev` (`IOV_MAX` on Linux and macOS).
const MAX_PARTS: usize = 1024;
/// For developers: `true` makes a node on Linux use its disk as it does on other systems.
const PORTABLE_VARIABLE: &str = "CHRONIK_PORTABLE_IO";

/// The disk of a node: [`RealDisk`], or [`PortableDisk`] if `CHRONIK_PORTABLE_IO` is `true`.
pub fn from_environment() -> io::Result<Arc<dyn Disk>> {
    match std::env::var_os(PORTABLE_VARIABLE) {
        Some(value) if value == "true" => {
            tracing::info!("using portable I/O, because {PORTABLE_VARIABLE} is set");
            Ok(Arc::new(PortableDisk))
        }
        Some(value) if value != "false" => Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            format!("{PORTABLE_VARIABLE} must be true or false"),
        )),
        _ => Ok(Arc::new(RealDisk)),
    }
}

/// The calls that differ between operating systems. Those without a comment have the contract of
/// the method with the same name in [`ReadAt`] or [`DiskFile`].
trait Platform: Send + Sync + 'static {
    /// Keeps reads from updating the access time, if that is possible.
    fn without_access_times(file: File) -> File;
    /// See [`OpenMode::ReadCached`].
    fn open_cached(path: &Path) -> io::Result<File>;
    /// See [`OpenMode::Direct`].
    fn open_direct(path: &Path) -> io::Result<File>;
    fn read_cached_at(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize>;
    fn send_to(file: &File, socket: BorrowedFd<'_>, position: u64, len: usize)
    -> io::Result<usize>;
    fn load(file: &File, position: u64, len: usize) -> io::Result<()>;
    /// See [`DiskFile::load_exactly`].
    fn load_exactly(file: &File, position: u64, len: usize) -> io::Result<()> {
        Self::load(file, position, len)
    }
    fn evict_before(file: &File, end: u64) -> io::Result<()>;
    fn write_pages(file: &File, step: PageWrite) -> io::Result<()>;
    /// See [`Disk::syncfs_reports_errors`].
    fn has_reliable_syncfs() -> bool;
    /// See [`DiskFile::sync_filesystem`].
    fn syncfs(file: &File) -> io::Result<()>;
}

impl<P: Platform> Disk for P {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let mut options = OpenOptions::new();
        options.read(true);
        match mode {
            OpenMode::Read => {}
            OpenMode::ReadCached => return Ok(RealFile::<P>::shared(P::open_cached(path)?)),
            OpenMode::Write => {
                options.write(true);
            }
            OpenMode::Create => {
                options.write(true).create(true);
            }
            OpenMode::CreateNew => {
                options.write(true).create_new(true);
            }
            OpenMode::Direct => return Ok(RealFile::<P>::shared(P::open_direct(path)?)),
        }
        let file = options.open(path)?;
        Ok(RealFile::<P>::shared(P::without_access_times(file)))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)
    }

    fn make_private(&self, path: &Path) -> io::Result<()> {
        use std::os::unix::fs::PermissionsExt as _;
        fs::set_permissions(path, fs::Permissions::from_mode(0o700))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            // Chronik creates only names in UTF-8.
            if let Ok(name) = entry.file_name().into_string() {
                entries.push(DirEntry {
                    name,
                    is_dir: entry.file_type()?.is_dir(),
                });
            }
        }
        Ok(entries)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        File::open(or_current_dir(path))?.sync_all()
    }

    fn sync_filesystem(&self, path: &Path) -> io::Result<()> {
        if self.syncfs_reports_errors() {
            P::syncfs(&File::open(or_current_dir(path))?)
        } else {
            sync_tree(or_current_dir(path))
        }
    }

    fn syncfs_reports_errors(&self) -> bool {
        P::has_reliable_syncfs()
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        let stat = statvfs(or_current_dir(path))?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn total_bytes(&self, path: &Path) -> io::Result<u64> {
        let stat = statvfs(or_current_dir(path))?;
        Ok(stat.f_blocks.saturating_mul(stat.f_frsize))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        loop {
            let file = OpenOptions::new()
                .read(true)
                .write(true)
                .create(true)
                .truncate(false)
                .open(path)?;
            flock(&file, FlockOperation::NonBlockingLockExclusive)?;
            if has_path(&file, path)? {
                // The lock is released when the file is closed.
                return Ok(Box::new(file));
            }
        }
    }
}

/// Whether `path` still leads to an open file.
fn has_path(file: &File, path: &Path) -> io::Result<bool> {
    let open = file.metadata()?;
    match fs::metadata(path) {
        Ok(named) => Ok((named.dev(), named.ino()) == (open.dev(), open.ino())),
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(why) => Err(why),
    }
}

/// The parent of a relative path with one component is the empty path, which stands for the current
/// directory.
fn or_current_dir(path: &Path) -> &Path {
    if path.as_os_str().is_empty() {
        Path::new(".")
    } else {
        path
    }
}

/// Syncs a directory, and all files and directories below it. Skips what is removed meanwhile.
fn sync_tree(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let synced = entry.file_type().and_then(|kind| {
            if kind.is_dir() {
                sync_tree(&entry.path())
            } else if kind.is_file() {
                File::open(entry.path())?.sync_all()
            } else {
                Ok(())
            }
        });
        match synced {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            other => other?,
        }
    }
    File::open(folder)?.sync_all()
}

struct RealFile<P>(File, PhantomData<P>);

impl<P: Platform> RealFile<P> {
    fn shared(file: File) -> Arc<dyn DiskFile> {
        Arc::new(Self(file, PhantomData))
    }
}

impl<P: Platform> ReadAt for RealFile<P> {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        loop {
            match self.0.read_at(buffer, position) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                other => return other,
            }
        }
    }

    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        P::read_cached_at(&self.0, buffer, position)
    }
}

impl<P: Platform> DiskFile for RealFile<P> {
    fn write_all_at(&self, parts: &[IoSlice<'_>], mut position: u64) -> io::Result<()> {
        if let [only] = parts {
            return self.0.write_all_at(only, position);
        }
        let mut copy: SmallVec<IoSlice<'_>, 64> = SmallVec::from(parts);
        let mut left: &mut [IoSlice<'_>] = &mut copy;
        // Skips empty parts, so that no empty write is issued.
        IoSlice::advance_slices(&mut left, 0);
        while !left.is_empty() {
            let count = left.len().min(MAX_PARTS);
            match rustix::io::pwritev(&self.0, &left[..count], position) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    position += written as u64;
                    IoSlice::advance_slices(&mut left, written);
                }
                Err(rustix::io::Errno::INTR) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
        Ok(())
    }

    fn send_to(&self, socket: BorrowedFd<'_>, position: u64, len: usize) -> io::Result<usize> {
        P::send_to(&self.0, socket, position, len)
    }

    fn load(&self, position: u64, len: usize) -> io::Result<()> {
        P::load(&self.0, position, len)
    }

    fn load_exactly(&self, position: u64, len: usize) -> io::Result<()> {
        P::load_exactly(&self.0, position, len)
    }

    fn evict_before(&self, end: u64) -> io::Result<()> {
        P::evict_before(&self.0, end)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    fn write_pages(&self, step: PageWrite) -> io::Result<()> {
        P::write_pages(&self.0, step)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn sync_filesystem(&self) -> io::Result<()> {
        P::syncfs(&self.0)
    }

    fn sync_all(&self) -> io::Result<()> {
        self.0.sync_all()
    }

    fn modified_ms(&self) -> io::Result<i64> {
        Ok(unix_ms(self.0.metadata()?.modified()?))
    }

    fn set_modified_ms(&self, ms: i64) -> io::Result<()> {
        let since_epoch = Duration::from_millis(u64::try_from(ms).unwrap_or(0));
        self.0.set_modified(UNIX_EPOCH + since_epoch)
    }
}
