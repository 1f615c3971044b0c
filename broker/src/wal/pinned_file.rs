//! Keeps a file open while a region of it waits to be sent.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_base::io::disk::{DiskFile, RegionFile};

use super::file::WalFile;

/// An open file, as long as it is not truncated. After a truncation, other appends may have the same
/// positions.
pub struct PinnedFile {
    file: Arc<WalFile>,
    handle: Arc<dyn DiskFile>,
    truncations: u64,
}

impl WalFile {
    /// Returns `None` if too many files are pinned.
    pub fn pin(self: &Arc<Self>) -> io::Result<Option<PinnedFile>> {
        let truncations = self.truncations.load(Ordering::SeqCst);
        let handle = self.handle()?;
        Ok(self.cache.try_pin().then(|| PinnedFile {
            file: self.clone(),
            handle,
            truncations,
        }))
    }

    /// Must be called before and after flushed appends are cut off.
    pub fn invalidate_regions(&self) {
        self.truncations.fetch_add(1, Ordering::SeqCst);
    }
}

impl RegionFile for PinnedFile {
    fn unchanged(&self) -> io::Result<&dyn DiskFile> {
        if self.file.truncations.load(Ordering::SeqCst) == self.truncations {
            return Ok(&*self.handle);
        }
        let path = self.file.path().display();
        Err(io::Error::other(format!(
            "{path} was truncated while a response was sent from it"
        )))
    }
}

impl Drop for PinnedFile {
    fn drop(&mut self) {
        self.file.cache.unpin();
    }
}
