//! A part of a file that is sent to a socket without a copy in this process.

use std::fmt;
use std::io;
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::DiskFile;

/// The open file of a region.
pub trait RegionFile: Send + Sync {
    /// Fails if the file may no longer have the bytes that it had when the region was made.
    fn unchanged(&self) -> io::Result<&dyn DiskFile>;
}

#[cfg(any(test, feature = "testing"))]
impl RegionFile for Arc<dyn DiskFile> {
    fn unchanged(&self) -> io::Result<&dyn DiskFile> {
        Ok(&**self)
    }
}

/// A range of bytes in a file. It keeps the file open, so the file may be deleted meanwhile.
#[derive(Clone)]
pub struct FileRegion {
    file: Arc<dyn RegionFile>,
    position: u64,
    len: usize,
}

impl FileRegion {
    pub fn new(file: Arc<dyn RegionFile>, position: u64, len: usize) -> Self {
        Self {
            file,
            position,
            len,
        }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Removes the first `bytes` bytes.
    pub fn advance(&mut self, bytes: usize) {
        assert!(bytes <= self.len, "a region has the bytes that it skips");
        self.position += bytes as u64;
        self.len -= bytes;
    }

    /// Reads the beginning of the region, `max_bytes` at most.
    pub fn read(&self, max_bytes: usize) -> io::Result<Bytes> {
        let mut buffer = BytesMut::zeroed(self.len.min(max_bytes));
        self.file
            .unchanged()?
            .read_exact_at(&mut buffer, self.position)?;
        self.file.unchanged()?;
        Ok(buffer.freeze())
    }

    /// Sends as much as the socket accepts, and returns the number of bytes. Returns
    /// `UnexpectedEof` if the file was truncated, and `Unsupported` if its file system needs a
    /// copy.
    pub fn send_to(&self, socket: BorrowedFd<'_>) -> io::Result<usize> {
        match self
            .file
            .unchanged()?
            .send_to(socket, self.position, self.len)?
        {
            0 if !self.is_empty() => Err(io::ErrorKind::UnexpectedEof.into()),
            sent => Ok(sent),
        }
    }
}

impl PartialEq for FileRegion {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.file, &other.file)
            && (self.position, self.len) == (other.position, other.len)
    }
}

impl Eq for FileRegion {}

impl fmt::Debug for FileRegion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes of a file at {}", self.len, self.position)
    }
}
