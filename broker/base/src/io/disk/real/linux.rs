//! Linux's own calls. They let the threads that serve connections read the page cache, and save
//! copies and syncs.

use std::fs::{File, OpenOptions};
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::{LazyLock, Once};

use rustix::fs::{
    Advice, CWD, Mode, OFlags, ResolveFlags, fadvise, fcntl_setfl, openat2, sendfile, syncfs,
};
use rustix::io::{Errno, ReadWriteFlags, preadv2};

use super::Platform;
use crate::io::disk::aligned::AlignedBuffer;
use crate::io::disk::{BLOCK_BYTES, PageWrite};

/// The kernel cuts a longer `POSIX_FADV_WILLNEED` to the largest request of the disk, which is rarely less.
const ADVICE_BYTES: u64 = 256 << 10;

/// The first version of Linux whose `syncfs` reports failed writeback. Before, it succeeds although
/// data could not be written back (syncfs(2), "NOTES").
const FIRST_REPORTING_KERNEL: (u32, u32) = (5, 8);

static REPORTS_ERRORS: LazyLock<bool> = LazyLock::new(|| {
    let system = rustix::system::uname();
    let kernel = system.release().to_string_lossy();
    let reports = reports_errors(&kernel);
    if !reports {
        tracing::warn!(%kernel, "syncfs hides write errors before Linux 5.8, so files are synced one by one, which is slower");
    }
    reports
});

/// The file system of this machine, with Linux's own calls.
#[derive(Debug, Clone, Copy, Default)]
pub struct LinuxDisk;

impl Platform for LinuxDisk {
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
            .map(|file| Self::without_access_times(file.into()))
            .map_err(|_| io::ErrorKind::WouldBlock.into())
    }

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

    fn read_cached_at(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        loop {
            match preadv2(
                file,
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
                Ok(0) if !buffer.is_empty() => return check_end(position, file.metadata()?.len()),
                other => return Ok(other?),
            }
        }
    }

    fn send_to(
        file: &File,
        socket: BorrowedFd<'_>,
        mut position: u64,
        len: usize,
    ) -> io::Result<usize> {
        loop {
            match sendfile(socket, file, Some(&mut position), len) {
                Err(Errno::INTR) => {}
                Err(Errno::INVAL | Errno::NOSYS) => return Err(io::ErrorKind::Unsupported.into()),
                other => return Ok(other?),
            }
        }
    }

    /// Uses `sendfile` to `/dev/null`, because `readahead` and `POSIX_FADV_WILLNEED` don't wait for
    /// the disk. They also fill the page cache with single pages instead of large folios, which takes
    /// three times the CPU time.
    fn load(file: &File, position: u64, len: usize) -> io::Result<()> {
        // Doubles the kernel's readahead window.
        fadvise(file, 0, None, Advice::Sequential)?;
        let null = OpenOptions::new().write(true).open("/dev/null")?;
        let mut done = 0;
        while done < len {
            match Self::send_to(file, null.as_fd(), position + done as u64, len - done)? {
                0 => break,
                sent => done += sent,
            }
        }
        Ok(())
    }

    /// Reads only the last byte of each piece, because reading a page may trigger the kernel's readahead.
    fn load_exactly(file: &File, position: u64, len: usize) -> io::Result<()> {
        let end = position + len as u64;
        let pieces = (position..end).step_by(ADVICE_BYTES as usize);
        let mut pieces = pieces.map(|start| start..end.min(start + ADVICE_BYTES));
        for piece in pieces.clone() {
            let len = NonZeroU64::new(piece.end - piece.start);
            fadvise(file, piece.start, len, Advice::WillNeed)?;
        }
        pieces.try_for_each(|piece| file.read_at(&mut [0], piece.end - 1).map(drop))
    }

    fn evict_before(file: &File, end: u64) -> io::Result<()> {
        // Without a length the advice would apply to the whole file.
        match NonZeroU64::new(end) {
            None => Ok(()),
            len => Ok(fadvise(file, 0, len, Advice::DontNeed)?),
        }
    }

    #[expect(unsafe_code, reason = "rustix has no `sync_file_range`")]
    fn write_pages(file: &File, step: PageWrite) -> io::Result<()> {
        // A length of 0 stands for the whole file.
        let (len, flags) = match step {
            PageWrite::StartBefore(0) => return Ok(()),
            PageWrite::StartBefore(end) => {
                (end.try_into().unwrap_or(0), libc::SYNC_FILE_RANGE_WRITE)
            }
            PageWrite::Wait => (0, libc::SYNC_FILE_RANGE_WAIT_AFTER),
        };
        // SAFETY: the call takes only numbers, and `file` keeps the descriptor open.
        if unsafe { libc::sync_file_range(file.as_raw_fd(), 0, len, flags) } == 0 {
            return Ok(());
        }
        let error = io::Error::last_os_error();
        match Errno::from_io_error(&error) {
            // A sandbox doesn't offer the call. The sync writes the pages then.
            Some(Errno::NOSYS | Errno::PERM) => Ok(()),
            _ => Err(error),
        }
    }

    fn has_reliable_syncfs() -> bool {
        *REPORTS_ERRORS
    }

    fn syncfs(file: &File) -> io::Result<()> {
        Ok(syncfs(file)?)
    }
}

fn check_direct_read(file: &File) -> io::Result<()> {
    let mut memory = AlignedBuffer::default();
    let block = memory.gather(std::iter::once([0; BLOCK_BYTES as usize].as_slice()));
    file.read_at(block, 0).map(|_| ())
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

/// `release` is the output of `uname -r`. One that can't be parsed counts as old.
fn reports_errors(release: &str) -> bool {
    let mut numbers = release.split(|it: char| !it.is_ascii_digit());
    let mut next = || numbers.next()?.parse::<u32>().ok();
    let version = next().zip(next());
    version.is_some_and(|version| version >= FIRST_REPORTING_KERNEL)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::IoSlice;
    use std::os::unix::fs::MetadataExt;
    use std::time::UNIX_EPOCH;

    use super::*;
    use crate::io::disk::{Disk, OpenMode};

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
        let file = LinuxDisk
            .open(Path::new("/proc/self/cmdline"), OpenMode::Read)
            .expect("there");
        let read = file.read_cached_at(&mut [0], 0);
        assert_eq!(read.map_err(|it| it.kind()), Err(io::ErrorKind::WouldBlock));
        assert_eq!(file.read_at(&mut [0], 0).ok(), Some(1));
    }

    #[test]
    fn a_read_does_not_write_the_access_time() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let path = folder.path().join("f");
        fs::write(&path, "a").expect("written");
        let long_ago = fs::FileTimes::new().set_accessed(UNIX_EPOCH);
        let changed = File::open(&path).and_then(|file| file.set_times(long_ago));
        changed.expect("changed");
        let file = LinuxDisk.open(&path, OpenMode::Write).expect("there");
        file.read_exact_at(&mut [0], 0).expect("read");
        assert_eq!(fs::metadata(&path).expect("there").atime(), 0);
    }

    #[test]
    fn an_evicted_file_is_loaded_into_the_page_cache_up_to_its_end() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let file = LinuxDisk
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
            crate::testing::skip("the page cache is not visible here");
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
    fn a_cached_read_gives_what_the_page_cache_holds_and_waits_for_nothing_else() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        if !supports_cached_reads(folder.path()) {
            crate::testing::skip("the page cache is not visible here");
            return;
        }
        let path = folder.path().join("f");
        let file = LinuxDisk.open(&path, OpenMode::CreateNew).expect("made");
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
    fn syncfs_is_trusted_from_linux_5_8_on() {
        for (release, expected) in [
            ("4.18.0-553.el8_10.x86_64", false),
            ("5.4.0-216-generic", false),
            ("5.7.19", false),
            ("5.8.0", true),
            ("5.10-rc1", true),
            ("6.1.0-37-amd64", true),
            ("6", false),
            ("", false),
        ] {
            assert_eq!(reports_errors(release), expected, "{release}");
        }
    }
}
