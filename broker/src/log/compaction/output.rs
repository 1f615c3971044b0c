//! The file that a compacted or repaired segment is written to.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_base::ids::Offset;
use chronik_base::io::disk::{DiskFile, OpenMode, remove_if_there};

use crate::log::context::LogContext;
use crate::log::error::LogError;
use crate::log::files;
use crate::log::partition_log::Log;
use crate::log::segment::Segment;
use crate::wal::IoClass;

/// Size of the buffer. It is written back at once, because dirty pages count against a memory limit
/// but can't be evicted.
const WRITE_BYTES: usize = 1 << 20;

/// A compacted segment that is being written.
pub(in crate::log) struct CompactedFile {
    context: Arc<LogContext>,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    buffer: Vec<u8>,
    written_bytes: u64,
}

impl CompactedFile {
    /// The file's name is that of the segment at `base`, with a suffix.
    pub(in crate::log) fn create(log: &Log, base: Offset, suffix: &str) -> Result<Self, LogError> {
        let context = Arc::clone(log.context());
        let mut path = files::segment_path(log.folder(), base).into_os_string();
        path.push(suffix);
        let path = PathBuf::from(path);
        let file = context
            .disk
            .open(&path, OpenMode::Create)
            .map_err(LogError::io("creating", &path))?;
        file.set_len(0).map_err(LogError::io("truncating", &path))?;
        Ok(Self {
            context,
            path,
            file,
            buffer: Vec::new(),
            written_bytes: 0,
        })
    }

    pub(in crate::log) fn write(
        &mut self,
        mut bytes: &[u8],
        mut on_written: impl FnMut(usize),
    ) -> Result<(), LogError> {
        while !bytes.is_empty() {
            let (part, rest) = bytes.split_at(bytes.len().min(WRITE_BYTES - self.buffer.len()));
            self.buffer.extend_from_slice(part);
            if self.buffer.len() == WRITE_BYTES {
                self.flush()?;
            }
            on_written(part.len());
            bytes = rest;
        }
        Ok(())
    }

    /// Writes the buffer. Fails like on a full disk if too little space would be left for appends.
    fn flush(&mut self) -> Result<(), LogError> {
        let bytes = self.buffer.len() as u64;
        let written = if self.context.wal.has_space_to_spare(bytes)? {
            let scheduler = self.context.wal.scheduler();
            scheduler.write(
                IoClass::Maintenance,
                &*self.file,
                &self.buffer,
                self.written_bytes,
            )
        } else {
            Err(io::ErrorKind::StorageFull.into())
        };
        written.map_err(LogError::io("writing", &self.path))?;
        self.written_bytes += bytes;
        self.buffer.clear();
        Ok(())
    }

    pub(in crate::log) fn path(&self) -> &Path {
        &self.path
    }

    /// Makes the file durable. `segment` is what the file contains.
    pub(in crate::log) fn finish(&mut self, segment: &Segment) -> Result<(), LogError> {
        self.flush()?;
        if !segment.has_timestamps()
            && let Err(error) = self.file.set_modified_ms(segment.appended_ms())
        {
            // Some network file systems refuse this, and compaction is possible without it.
            let path = self.path.display();
            tracing::warn!(%path, %error, "a compacted segment got a new modification time, so its records expire later");
        }
        self.file
            .sync_all()
            .map_err(LogError::io("syncing", &self.path))
    }

    /// Removes the file, unless it has got its final name.
    pub(in crate::log) fn discard(&self) -> Result<(), LogError> {
        remove_if_there(&*self.context.disk, &self.path)
            .map_err(LogError::io("removing", &self.path))
    }
}
