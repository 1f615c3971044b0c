//! Reads that must not wait for the disk: threads that serve connections may only read what is in
//! the page cache.

use std::io;

use chronik_base::io::disk::{OpenMode, ReadAt};

/// Where a read may take its data from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadSource {
    /// Memory only. A read of other data fails with `WouldBlock`.
    PageCache,
    /// Memory or disk. A read may take milliseconds.
    Disk,
}

impl ReadSource {
    pub(crate) fn open_mode(self) -> OpenMode {
        match self {
            Self::PageCache => OpenMode::ReadCached,
            Self::Disk => OpenMode::Read,
        }
    }

    /// Reads `buffer.len()` bytes, or fewer if the file ends before. Returns their number.
    pub(crate) fn fill(
        self,
        file: &dyn ReadAt,
        buffer: &mut [u8],
        position: u64,
    ) -> io::Result<usize> {
        let mut done = 0;
        while done < buffer.len() {
            let (rest, at) = (&mut buffer[done..], position + done as u64);
            let count = match self {
                Self::PageCache => file.read_cached_at(rest, at)?,
                Self::Disk => file.read_at(rest, at)?,
            };
            if count == 0 {
                break;
            }
            done += count;
        }
        Ok(done)
    }
}
