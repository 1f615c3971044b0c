//! The file system of this machine.

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice, IoSliceMut};
use std::num::NonZeroU64;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::{Arc, Once};
use std::time::{Duration, UNIX_EPOCH};

use rustix::fs::{
    Advice, CWD, FlockOperation, Mode, OFlags, ResolveFlags, fadvise, fcntl_setfl, flock, openat2,
    sendfile, statvfs, syncfs,
};
use rustix::io::{Errno, ReadWriteFlags, preadv2};
use smallvec::SmallVec;

use super::aligned::AlignedBuffer;
use super::syncfs::{REPORTS_ERRORS, sync_tree};
use super::{BLOCK_BYTES, DirEntry, Disk, DiskFile, OpenMode, ReadAt};
use crate::io::clock::unix_ms;

/// Maximum number of parts in one `pwritev` (`IOV_MAX` on Linux).
const MAX_PARTS: usize = 1024;

/// The file system of this machine.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let mut options = OpenOptions::new();
        options.read(true);
        match mode {
            OpenMode::Read => {}
            OpenMode::ReadCached => return Ok(Arc::new(RealFile(open_cached(path)?))),
            OpenMode::Write => {
                options.write(true);
            }
            OpenMode::Create => {
                options.write(true).create(true);
            }
            OpenMode::CreateNew => {
                options.write(true).create_new(true);
            }
            OpenMode::Direct => return Ok(Arc::new(RealFile(open_direct(path)?))),
        }
        let file = options.open(path)?;
        Ok(Arc::new(RealFile(without_access_times(file))))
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
            Ok(syncfs(File::open(or_current_dir(path))?)?)
        } else {
            sync_tree(or_current_dir(path))
        }
    }

    fn syncfs_reports_errors(&self) -> bool {
        *REPORTS_ERRORS
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        let stat = statvfs(or_current_dir(path))?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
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

/// Even a read from the page cache updates the access time of a file that was written, and for that
/// it may wait for the file system's journal.
fn without_access_times(file: File) -> File {
    if let Err(error) = fcntl_setfl(&file, OFlags::NOATIME) {
        tracing::trace!(%error, "reads update the access time of a file of another owner");
    }
    file
}

/// Every failure counts as `WouldBlock`, because kernels before 5.12 and some container runtimes
/// refuse the call. An ordinary open then reports the real error, if there is one.
fn open_cached(path: &Path) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::CLOEXEC;
    openat2(CWD, path, flags, Mode::empty(), ResolveFlags::CACHED)
        .map(|file| without_access_times(file.into()))
        .map_err(|_| io::ErrorKind::WouldBlock.into())
}

/// Opens a file for direct I/O, or for cached I/O if the file system has no direct I/O.
fn open_direct(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.read(true).write(true);
    let cached = options.open(path)?;
    // Otherwise each direct write would have to find and drop its part of the page cache.
    fadvise(&cached, 0, None, Advice::DontNeed)?;
    let direct = options
        .custom_flags(OFlags::DIRECT.bits().cast_signed())
        .open(path);
    match direct.and_then(|file| check_direct_read(&file).map(|()| file)) {
        // Some file systems report this when the file is opened. Others, with larger sectors or
        // through FUSE, report it at the first read.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
            tracing::info!(path = %path.display(), "the file system has no direct I/O, so writes go through the page cache");
            Ok(cached)
        }
        opened => opened,
    }
}

fn check_direct_read(file: &File) -> io::Result<()> {
    let mut memory = AlignedBuffer::default();
    let block = memory.gather(std::iter::once([0; BLOCK_BYTES as usize].as_slice()));
    file.read_at(block, 0).map(|_| ())
}

struct RealFile(File);

impl ReadAt for RealFile {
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
        loop {
            match preadv2(
                &self.0,
                &mut [IoSliceMut::new(buffer)],
                position,
                ReadWriteFlags::NOWAIT,
            ) {
                Err(Errno::INTR) => {}
                // Old kernels and some file systems don't support the flag.
                Err(error @ (Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL)) => {
                    static LOGGED: Once = Once::new();
                    LOGGED.call_once(|| {
                        tracing::warn!(%error, "the file system does not support RWF_NOWAIT, so all reads go to other threads, which is slower");
                    });
                    return Err(io::ErrorKind::WouldBlock.into());
                }
                Ok(0) if !buffer.is_empty() => return check_end(position, self.len()?),
                other => return Ok(other?),
            }
        }
    }
}

/// The result of a cached read that returned no bytes, from a file of this length. Before the end of
/// the file it means that the data is not in memory: Linux 5.9 and 5.10 report that in this way too
/// (preadv2(2), "BUGS").
fn check_end(position: u64, length: u64) -> io::Result<usize> {
    if position < length {
        Err(io::ErrorKind::WouldBlock.into())
    } else {
        Ok(0)
    }
}

impl DiskFile for RealFile {
    fn write_all_at(&self, parts: &[IoSlice<'_>], mut position: u64) -> io::Result<()> {
        if let [only] = parts {
            return self.0.write_all_at(only, position);
        }
        let mut copy: SmallVec<[IoSlice<'_>; 64]> = SmallVec::from_slice(parts);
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

    fn send_to(&self, socket: BorrowedFd<'_>, mut position: u64, len: usize) -> io::Result<usize> {
        loop {
            match sendfile(socket, &self.0, Some(&mut position), len) {
                Err(Errno::INTR) => {}
                Err(Errno::INVAL | Errno::NOSYS) => return Err(io::ErrorKind::Unsupported.into()),
                other => return Ok(other?),
            }
        }
    }

    /// Uses `sendfile` to `/dev/null`, because `readahead` and `POSIX_FADV_WILLNEED` don't wait for
    /// the disk.
    fn load(&self, position: u64, len: usize) -> io::Result<()> {
        let null = OpenOptions::new().write(true).open("/dev/null")?;
        let mut done = 0;
        while done < len {
            match self.send_to(null.as_fd(), position + done as u64, len - done)? {
                0 => break,
                sent => done += sent,
            }
        }
        Ok(())
    }

    fn evict_before(&self, end: u64) -> io::Result<()> {
        // Without a length the advice would apply to the whole file.
        match NonZeroU64::new(end) {
            None => Ok(()),
            len => Ok(fadvise(&self.0, 0, len, Advice::DontNeed)?),
        }
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn sync_filesystem(&self) -> io::Result<()> {
        Ok(syncfs(&self.0)?)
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

#[cfg(test)]
mod tests {
    use super::*;

    fn supports_cached_reads(folder: &Path) -> bool {
        let path = folder.join("probe");
        fs::write(&path, "a").expect("written");
        let file = File::open(path).expect("there");
        let flags = ReadWriteFlags::NOWAIT;
        preadv2(file, &mut [IoSliceMut::new(&mut [0])], 0, flags).is_ok()
    }

    #[test]
    fn a_cached_read_would_block_where_the_file_system_cannot_tell() {
        // Like ZFS and FUSE, procfs refuses the flag.
        let file = RealDisk
            .open(Path::new("/proc/self/cmdline"), OpenMode::Read)
            .expect("there");
        let read = file.read_cached_at(&mut [0], 0);
        assert_eq!(read.map_err(|it| it.kind()), Err(io::ErrorKind::WouldBlock));
        assert_eq!(file.read_at(&mut [0], 0).ok(), Some(1));
    }

    #[test]
    fn a_read_does_not_write_the_access_time() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = folder.path().join("f");
        fs::write(&path, "a").expect("written");
        let long_ago = fs::FileTimes::new().set_accessed(UNIX_EPOCH);
        let changed = File::open(&path).and_then(|file| file.set_times(long_ago));
        changed.expect("changed");
        let file = RealDisk.open(&path, OpenMode::Write).expect("there");
        file.read_exact_at(&mut [0], 0).expect("read");
        assert_eq!(fs::metadata(&path).expect("there").atime(), 0);
    }

    #[test]
    fn vectored_writes_of_any_number_of_parts_arrive_whole() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let file = RealDisk
            .open(&folder.path().join("f"), OpenMode::CreateNew)
            .expect("made");
        let parts: Vec<Vec<u8>> = (0..3000_u32)
            .map(|n| vec![n as u8; (n % 7) as usize])
            .collect();
        let slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
        file.write_all_at(&slices, 5).expect("written");
        let expected: Vec<u8> = std::iter::repeat_n(0, 5).chain(parts.concat()).collect();
        let mut read = vec![0; expected.len()];
        file.read_exact_at(&mut read, 0).expect("read");
        assert_eq!(read, expected);
        assert_eq!(file.len().expect("length"), expected.len() as u64);
        let end = file
            .read_exact_at(&mut [0; 8], expected.len() as u64 - 4)
            .expect_err("beyond the end");
        assert_eq!(end.kind(), io::ErrorKind::UnexpectedEof);
    }

    #[test]
    fn an_evicted_file_is_loaded_into_the_page_cache_up_to_its_end() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let file = RealDisk
            .open(&folder.path().join("f"), OpenMode::CreateNew)
            .expect("made");
        let bytes: Vec<u8> = (0..3_u32 << 20).map(|n| (n % 251) as u8).collect();
        file.write_all_at(&[IoSlice::new(&bytes)], 0)
            .expect("written");
        file.sync_data().expect("synced");
        file.evict_before(u64::from(u32::MAX)).expect("evicted");
        // A file system in memory evicts nothing, and others may not tell what is cached.
        let probe = file.read_cached_at(&mut [0], 0);
        if probe.is_ok() || !supports_cached_reads(folder.path()) {
            eprintln!("skipped: the page cache is not visible here");
            return;
        }
        assert_eq!(
            probe.expect_err("evicted").kind(),
            io::ErrorKind::WouldBlock
        );
        file.load(1000, 2 * bytes.len()).expect("loaded");
        let mut read = vec![0; bytes.len() - 1000];
        assert_eq!(file.read_cached_at(&mut read, 1000).ok(), Some(read.len()));
        assert!(read == bytes[1000..]);
    }

    #[test]
    fn a_file_keeps_the_time_that_is_set_until_it_is_changed() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let file = RealDisk
            .open(&folder.path().join("f"), OpenMode::CreateNew)
            .expect("made");
        let written_ms = file.modified_ms().expect("read");
        file.set_modified_ms(1_234_567).expect("set");
        assert_eq!(file.modified_ms().expect("read"), 1_234_567);
        file.write_all_at(&[IoSlice::new(b"a")], 0)
            .expect("written");
        assert!(file.modified_ms().expect("read") >= written_ms);
    }

    #[test]
    fn a_direct_file_takes_whole_blocks_and_reads_them_back_through_the_cache_too() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = folder.path().join("f");
        let missing = RealDisk
            .open(&path, OpenMode::Direct)
            .err()
            .expect("it must exist");
        assert_eq!(missing.kind(), io::ErrorKind::NotFound);
        let cached = RealDisk.open(&path, OpenMode::CreateNew).expect("made");
        cached
            .write_all_at(&[IoSlice::new(&[1; 12288])], 0)
            .and_then(|()| cached.sync_all())
            .expect("written");
        let direct = RealDisk.open(&path, OpenMode::Direct).expect("opened");
        let mut memory = AlignedBuffer::default();
        let block = memory.gather(std::iter::once([2; 4000].as_slice()));
        direct
            .write_all_at(&[IoSlice::new(block)], 4096)
            .and_then(|()| direct.sync_data())
            .expect("written");
        let mut read = vec![9; 12288];
        cached.read_exact_at(&mut read, 0).expect("read");
        assert_eq!(
            read,
            [vec![1; 4096], vec![2; 4000], vec![0; 96], vec![1; 4096]].concat()
        );
    }

    #[test]
    fn a_cached_read_gives_what_the_page_cache_holds_and_waits_for_nothing_else() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        if !supports_cached_reads(folder.path()) {
            eprintln!("skipped: the page cache is not visible here");
            return;
        }
        let path = folder.path().join("f");
        let file = RealDisk.open(&path, OpenMode::CreateNew).expect("made");
        file.write_all_at(&[IoSlice::new(&vec![7; 1 << 20])], 0)
            .and_then(|()| file.sync_all())
            .expect("written");
        let mut bytes = vec![0; 1 << 20];
        assert_eq!(
            file.read_cached_at(&mut bytes, 0)
                .expect("it was just written"),
            1 << 20
        );
        assert_eq!(bytes, vec![7; 1 << 20]);
        assert_eq!(
            file.read_cached_at(&mut bytes, 1 << 20)
                .expect("the end is known"),
            0
        );
        fadvise(File::open(&path).expect("there"), 0, None, Advice::DontNeed).expect("dropped");
        match file.read_cached_at(&mut bytes, 0) {
            Err(error) => assert_eq!(error.kind(), io::ErrorKind::WouldBlock),
            // The kernel may keep pages in spite of the advice.
            Ok(read) => assert_eq!(bytes[..read], vec![7; read]),
        }
    }

    #[test]
    fn a_cached_read_of_nothing_before_the_end_would_block() {
        for (position, length, is_end) in [(0, 0, true), (7, 7, true), (9, 7, true), (6, 7, false)]
        {
            let read = check_end(position, length).map_err(|error| error.kind());
            let expected = if is_end {
                Ok(0)
            } else {
                Err(io::ErrorKind::WouldBlock)
            };
            assert_eq!(read, expected, "{position} of {length}");
        }
    }

    #[test]
    fn a_lock_is_held_until_its_guard_goes() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = folder.path().join("lock");
        let guard = RealDisk.lock(&path).expect("the first gets it");
        let refused = RealDisk.lock(&path).err().expect("the second does not");
        assert_eq!(refused.kind(), io::ErrorKind::WouldBlock);
        drop(guard);
        drop(RealDisk.lock(&path).expect("free again"));
    }

    #[test]
    fn a_file_that_was_removed_is_known_from_the_one_that_has_its_name() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = folder.path().join("lock");
        let removed = File::create(&path).expect("made");
        assert!(has_path(&removed, &path).expect("looked"));
        fs::remove_file(&path).expect("removed");
        assert!(!has_path(&removed, &path).expect("looked"));
        let named = File::create(&path).expect("made");
        assert!(
            !has_path(&removed, &path).expect("looked") && has_path(&named, &path).expect("looked")
        );
    }

    #[test]
    fn folders_are_listed_synced_and_removed() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let nested = folder.path().join("a/b");
        RealDisk.create_dir_all(&nested).expect("made");
        RealDisk
            .open(&nested.join("x"), OpenMode::Create)
            .expect("made");
        RealDisk
            .rename(&nested.join("x"), &nested.join("y"))
            .expect("renamed");
        assert_eq!(
            RealDisk.list(&nested).expect("listed"),
            [DirEntry {
                name: "y".into(),
                is_dir: false
            }]
        );
        RealDisk.sync_dir(&nested).expect("synced");
        RealDisk.sync_filesystem(&nested).expect("synced");
        assert!(RealDisk.free_bytes(&nested).expect("known") > 0);
        let filled = RealDisk.remove_dir(&nested).expect_err("it has a file");
        assert_eq!(filled.kind(), io::ErrorKind::DirectoryNotEmpty);
        let file = RealDisk.list(&nested.join("y")).expect_err("it is a file");
        assert_eq!(file.kind(), io::ErrorKind::NotADirectory);
        RealDisk
            .remove_dir_all(&folder.path().join("a"))
            .expect("removed");
        assert!(!RealDisk.exists(&nested).expect("known"));
        let missing = RealDisk
            .open(&nested.join("y"), OpenMode::Read)
            .err()
            .expect("gone");
        assert_eq!(missing.kind(), io::ErrorKind::NotFound);
    }
}
