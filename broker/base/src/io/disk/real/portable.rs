//! Only calls that every Unix has. Data is as durable as with Linux's calls, but every read is copied
//! and needs a thread that may block, and files are synced one by one.

use std::fs::File;
use std::io;
use std::os::fd::BorrowedFd;
use std::path::Path;

use super::Platform;
use crate::io::disk::PageWrite;

/// The file system of this machine, without Linux's own calls.
#[derive(Debug, Clone, Copy, Default)]
pub struct PortableDisk;

impl Platform for PortableDisk {
    fn without_access_times(file: File) -> File {
        file
    }

    /// No portable call tells whether a path is in memory.
    fn open_cached(_: &Path) -> io::Result<File> {
        Err(io::ErrorKind::WouldBlock.into())
    }

    fn open_direct(path: &Path) -> io::Result<File> {
        File::options().read(true).write(true).open(path)
    }

    /// No portable call tells whether data is in memory.
    fn read_cached_at(_: &File, _: &mut [u8], _: u64) -> io::Result<usize> {
        Err(io::ErrorKind::WouldBlock.into())
    }

    fn send_to(_: &File, _: BorrowedFd<'_>, _: u64, _: usize) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Loading only prepares for `read_cached_at` and `send_to`, so it would gain nothing.
    fn load(_: &File, _: u64, _: usize) -> io::Result<()> {
        Ok(())
    }

    /// The kernel evicts the pages when it needs the memory.
    fn evict_before(_: &File, _: u64) -> io::Result<()> {
        Ok(())
    }

    /// The sync writes them.
    fn write_pages(_: &File, _: PageWrite) -> io::Result<()> {
        Ok(())
    }

    fn has_reliable_syncfs() -> bool {
        false
    }

    /// `sync` is no replacement: it may return before the data is written, and reports no errors.
    fn syncfs(_: &File) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::fd::AsFd;
    use std::os::unix::net::UnixStream;

    use super::*;
    use crate::io::disk::{Disk, OpenMode};

    #[test]
    fn what_needs_a_call_of_linux_fails_so_that_the_caller_takes_its_other_path() {
        use io::ErrorKind::{Unsupported, WouldBlock};
        let folder = tempfile::tempdir().expect("a temporary directory");
        let path = folder.path().join("f");
        fs::write(&path, "a").expect("written");
        let cached = PortableDisk.open(&path, OpenMode::ReadCached);
        assert_eq!(cached.err().map(|it| it.kind()), Some(WouldBlock));
        let file = PortableDisk.open(&path, OpenMode::Read).expect("there");
        let read = file.read_cached_at(&mut [0], 0);
        assert_eq!(read.map_err(|it| it.kind()), Err(WouldBlock));
        let (socket, _peer) = UnixStream::pair().expect("connected");
        let sent = file.send_to(socket.as_fd(), 0, 1);
        assert_eq!(sent.map_err(|it| it.kind()), Err(Unsupported));
        assert!(!PortableDisk.syncfs_reports_errors());
        let synced = file.sync_filesystem();
        assert_eq!(synced.map_err(|it| it.kind()), Err(Unsupported));
    }
}
