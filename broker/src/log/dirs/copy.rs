//! Copies the files of a log to another data directory while the log is in use.
//!
//! The finished copy is what a kill of the node would have left of the log, together with its
//! checkpoint. So the ordinary recovery opens it, and reads only what follows that checkpoint.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_base::ids::{Offset, TopicPartition};
use chronik_base::io::disk::{Disk, OpenMode, ReadAt as _, create_dir_durably, remove_if_there};

use super::dir::LogDir;
use crate::log::deletion::{RemovalReason, StartReason};
use crate::log::error::LogError;
use crate::log::files;
use crate::log::manager::LogManager;
use crate::log::partition_log::Log;
use crate::log::segment::{Segment, SegmentFile};
use crate::wal::IoClass;

/// The size of the buffer where the caller sets none.
const BUFFER_BYTES: u64 = 4 << 20;
/// The files beside the segments. They have checksums, and recovery would have to rebuild them.
const SIDE_FILE_SUFFIXES: [&str; 4] = [".index", ".txnindex", ".snapshot", files::LOCAL_START_FILE];

/// The outcome of a step of a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopyStep {
    /// So many bytes were copied.
    Copied(u64),
    /// No more than one step is left.
    CaughtUp,
    /// The move is no longer wanted, or has to wait for a directory.
    Cancelled,
}

/// The part of a segment that was copied.
struct CopiedSegment {
    file: Arc<SegmentFile>,
    truncations: u64,
    bytes: u32,
}

/// Bytes of a segment that were read and are not written yet.
struct Chunk {
    segment: Segment,
    truncations: u64,
    position: u32,
    bytes: Vec<u8>,
}

/// Changes when a side file does: its length, its time, and the version of the log's segments.
type Fingerprint = (u64, i64, u64);

/// A copy in progress. Its files are deleted when it is dropped unfinished.
pub struct LogCopy {
    log: Arc<Log>,
    source: Arc<LogDir>,
    target: Arc<LogDir>,
    target_logs: Arc<LogManager>,
    folder: PathBuf,
    segments: BTreeMap<Offset, CopiedSegment>,
    side_files: BTreeMap<String, Fingerprint>,
    /// The side files to copy before the end. `None` until the segments have caught up.
    waiting_side_files: Option<Vec<String>>,
    /// About the offset up to which the log is copied.
    end: Offset,
}

impl LogCopy {
    pub(super) fn begin(
        log: Arc<Log>,
        source: Arc<LogDir>,
        target: Arc<LogDir>,
        attempt: u64,
    ) -> Result<Self, LogError> {
        let target_logs = Arc::clone(target.online_logs()?);
        let copy = Self {
            folder: target_logs.future_folder(log.id(), attempt),
            end: log.offsets().local_start,
            log,
            source,
            target,
            target_logs,
            segments: BTreeMap::new(),
            side_files: BTreeMap::new(),
            waiting_side_files: None,
        };
        copy.check_space(copy.log.size_bytes())?;
        // Durably, so that no power loss can reorder its creation and its renaming.
        create_dir_durably(copy.disk(), &copy.folder)
            .map_err(LogError::io("creating", &copy.folder))?;
        let metadata = files::encode_metadata(copy.id().topic);
        copy.write(&copy.folder.join(files::METADATA_FILE), &metadata, 0, None)?;
        Ok(copy)
    }

    pub fn id(&self) -> TopicPartition {
        self.log.id()
    }

    /// The error for a copy whose replica is not open.
    pub fn source_offline(&self) -> LogError {
        self.source.offline_error()
    }

    /// The source and the target.
    /// Resolves once the source or the target is offline. A step of the copy may never end then.
    pub fn interruption(&self) -> impl Future<Output = ()> + use<> {
        let (source, target) = (Arc::clone(&self.source), Arc::clone(&self.target));
        async move {
            tokio::select! {
                biased;
                () = source.status().offline() => {}
                () = target.status().offline() => {}
            }
        }
    }

    pub(super) fn dirs(&self) -> [&Arc<LogDir>; 2] {
        [&self.source, &self.target]
    }

    pub(super) fn is_source_closed(&self) -> bool {
        self.log.state().is_closed()
    }

    /// The bytes of segments that are copied, and about the offset at which they end.
    pub(super) fn progress(&self) -> (u64, Offset) {
        (
            self.segments.values().map(|it| u64::from(it.bytes)).sum(),
            self.end,
        )
    }

    /// Copies up to `max_bytes` of a segment, or one side file.
    pub(super) fn step(&mut self, max_bytes: u64) -> Result<CopyStep, LogError> {
        let log = Arc::clone(&self.log);
        // This ends a compaction, whose result would have to be copied again. The lock is not held
        // while the target is written, whose disk may hang.
        let maintenance = log.lock_maintenance_urgently();
        if self.is_source_closed() {
            return Ok(CopyStep::Cancelled);
        }
        let segments = log.state().segments().to_vec();
        let missing: u64 = segments
            .iter()
            .map(|it| u64::from(it.flushed_size() - self.copied_bytes(it)))
            .sum();
        let chunk = if missing > max_bytes {
            self.read_chunk(&segments, max_bytes)?
        } else {
            None
        };
        drop(maintenance);
        self.remove_outdated(&segments)?;
        if let Some(chunk) = chunk {
            return self.write_chunk(&chunk).map(CopyStep::Copied);
        }
        if self.waiting_side_files.is_none() {
            // The newer the checkpoint, the less is read while the replica is closed.
            self.source.online_logs()?.checkpoint(false)?;
            self.waiting_side_files = Some(self.list_side_files()?);
            return Ok(CopyStep::Copied(0));
        }
        match self.waiting_side_files.as_mut().and_then(Vec::pop) {
            Some(name) => self.copy_side_file(&name).map(CopyStep::Copied),
            None => Ok(CopyStep::CaughtUp),
        }
    }

    /// Copies the rest, and opens the copy as a log of the target. The log must get no appends.
    pub(super) fn finish(&mut self) -> Result<Arc<Log>, LogError> {
        let log = Arc::clone(&self.log);
        let _maintenance = log.lock_maintenance_urgently();
        if self.is_source_closed() {
            return Err(self.source_offline());
        }
        if log.is_damaged() {
            // The copy would have the bad bytes, and would not know of them.
            let why = "the log is damaged; move it again once it is repaired";
            return Err(LogError::io("copying", log.folder())(io::Error::other(why)));
        }
        log.flush()?;
        let (segments, offsets) = {
            let state = log.state();
            (state.segments().to_vec(), state.offsets())
        };
        self.remove_outdated(&segments)?;
        while let Some(chunk) = self.read_chunk(&segments, BUFFER_BYTES)? {
            self.write_chunk(&chunk)?;
        }
        // The name of an empty segment may be all that says where the log ends.
        for segment in segments.iter().filter(|it| it.size() == 0) {
            self.write(
                &files::segment_path(&self.folder, segment.base()),
                &[],
                0,
                None,
            )?;
        }
        self.update_side_files()?;
        files::sync_folder(self.disk(), &self.folder)?;
        self.target_logs.wal().check_in_place()?;
        let checkpoint = log.context().checkpoints.current().get(&log.id()).cloned();
        let copy = self
            .target_logs
            .adopt(log.topic(), log.id(), &self.folder, checkpoint)?;
        copy.set_end_state(copy.end_state().max(log.end_state()));
        let end = copy.offsets().log_end;
        if end != offsets.log_end {
            self.target_logs
                .delete(&log.id(), RemovalReason::OtherDirectory)
                .map_err(|error| self.target_logs.context().fail_half_done(&error))?;
            return Err(LogError::Corrupt {
                path: log.folder().to_owned(),
                position: 0,
                what: format!(
                    "the log ends at offset {}, but its copy at {end}",
                    offsets.log_end
                ),
            });
        }
        copy.advance_high_watermark(offsets.high_watermark);
        copy.advance_log_start(offsets.log_start, StartReason::Leader);
        Ok(copy)
    }

    fn disk(&self) -> &dyn Disk {
        &*self.target_logs.context().disk
    }

    /// How much of the segment's copy is valid. Compaction replaces a file; truncation and
    /// repair change it.
    fn copied_bytes(&self, segment: &Segment) -> u32 {
        let file = segment.file();
        let copied = self.segments.get(&segment.base());
        let valid =
            copied.filter(|it| Arc::ptr_eq(&it.file, file) && it.truncations == file.truncations());
        valid.map_or(0, |it| it.bytes)
    }

    /// Removes the copies of segments that have changed, or have left the log.
    fn remove_outdated(&mut self, segments: &[Segment]) -> Result<(), LogError> {
        let is_outdated = |base: &Offset| {
            let found = segments.binary_search_by_key(base, Segment::base);
            !found.is_ok_and(|at| self.copied_bytes(&segments[at]) > 0)
        };
        let outdated: Vec<Offset> = self.segments.keys().copied().filter(is_outdated).collect();
        for base in outdated {
            self.remove(&files::segment_path(&self.folder, base))?;
            self.segments.remove(&base);
        }
        Ok(())
    }

    /// Reads the first bytes that are missing. The caller holds the log's maintenance lock.
    fn read_chunk(&self, segments: &[Segment], max_bytes: u64) -> Result<Option<Chunk>, LogError> {
        let Some(segment) = segments
            .iter()
            .find(|it| self.copied_bytes(it) < it.flushed_size())
        else {
            return Ok(None);
        };
        let (file, position) = (segment.file(), self.copied_bytes(segment));
        let mut bytes =
            vec![0; max_bytes.min(u64::from(segment.flushed_size() - position)) as usize];
        let range = position.into()..u64::from(position) + bytes.len() as u64;
        (self.log.context().wal).load_in_steps(IoClass::Maintenance, file.wal_file(), range);
        let read = file.wal_file().read_exact_at(&mut bytes, position.into());
        read.map_err(LogError::io("reading", file.path()))?;
        Ok(Some(Chunk {
            segment: segment.clone(),
            truncations: file.truncations(),
            position,
            bytes,
        }))
    }

    fn write_chunk(&mut self, chunk: &Chunk) -> Result<u64, LogError> {
        let Chunk {
            segment,
            truncations,
            position,
            bytes,
        } = chunk;
        let path = files::segment_path(&self.folder, segment.base());
        // The age of records without timestamps is that of their file.
        self.write(
            &path,
            bytes,
            u64::from(*position),
            Some(segment.appended_ms()),
        )?;
        let copied = CopiedSegment {
            file: Arc::clone(segment.file()),
            truncations: *truncations,
            bytes: position + bytes.len() as u32,
        };
        let offsets = segment.end().since(segment.base()) * u64::from(copied.bytes);
        self.end = segment.base().plus(offsets / u64::from(segment.size()));
        self.segments.insert(segment.base(), copied);
        Ok(bytes.len() as u64)
    }

    fn list_side_files(&self) -> Result<Vec<String>, LogError> {
        let folder = self.log.folder();
        let entries = match self.log.context().disk.list(folder) {
            // The first write creates it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            entries => entries.map_err(LogError::io("listing", folder))?,
        };
        let names = entries.into_iter().map(|entry| entry.name);
        Ok(names
            .filter(|name| SIDE_FILE_SUFFIXES.iter().any(|it| name.ends_with(it)))
            .collect())
    }

    /// Makes the side files of the copy those of the log. The caller holds its maintenance lock.
    fn update_side_files(&mut self) -> Result<(), LogError> {
        let mut names = self.list_side_files()?;
        names.sort_unstable();
        for name in self
            .side_files
            .keys()
            .filter(|it| names.binary_search(it).is_err())
        {
            self.remove(&self.folder.join(name))?;
        }
        names
            .iter()
            .try_for_each(|name| self.copy_side_file(name).map(drop))
    }

    /// Copies a side file, unless its copy is current or it is gone. Returns the bytes copied.
    fn copy_side_file(&mut self, name: &str) -> Result<u64, LogError> {
        let (from, to) = (self.log.folder().join(name), self.folder.join(name));
        let reading = |error| LogError::io("reading", &from)(error);
        let version = self.log.state().segments_version();
        let file = match self.log.context().disk.open(&from, OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
            file => file.map_err(reading)?,
        };
        let (length, modified_ms) = (
            file.len().map_err(reading)?,
            file.modified_ms().map_err(reading)?,
        );
        let fingerprint = (length, modified_ms, version);
        if self.side_files.insert(name.to_owned(), fingerprint) == Some(fingerprint) {
            return Ok(0);
        }
        self.remove(&to)?;
        let mut buffer = vec![0; length.min(BUFFER_BYTES) as usize];
        let mut position = 0;
        while position < length {
            let count = file.read_at(&mut buffer, position).map_err(reading)?;
            if count == 0 {
                break;
            }
            // The producers in a snapshot have been idle since its time.
            self.write(&to, &buffer[..count], position, Some(modified_ms))?;
            position += count as u64;
        }
        Ok(position)
    }

    /// Writes and syncs. It leaves the target the space that its own logs need.
    fn write(
        &self,
        path: &Path,
        bytes: &[u8],
        position: u64,
        modified_ms: Option<i64>,
    ) -> Result<(), LogError> {
        self.check_space(bytes.len() as u64)?;
        let write = || {
            let file = self.disk().open(path, OpenMode::Create)?;
            let scheduler = self.target_logs.wal().scheduler();
            scheduler.write(IoClass::Maintenance, &*file, bytes, position)?;
            if let Some(ms) = modified_ms {
                file.set_modified_ms(ms)?;
            }
            file.sync_all()?;
            // The copy would push the records that consumers read out of the page cache.
            file.evict_before(position)
        };
        write().map_err(LogError::io("writing", path))
    }

    fn check_space(&self, bytes: u64) -> Result<(), LogError> {
        let wal = self.target.online_logs()?.wal();
        if wal.is_full() || !wal.has_space_to_spare(bytes)? {
            return Err(LogError::io("writing", &self.folder)(
                io::ErrorKind::StorageFull.into(),
            ));
        }
        Ok(())
    }

    fn remove(&self, path: &Path) -> Result<(), LogError> {
        remove_if_there(self.disk(), path).map_err(LogError::io("removing", path))
    }
}

impl Drop for LogCopy {
    fn drop(&mut self) {
        self.target_logs
            .context()
            .delete_later(std::mem::take(&mut self.folder), 0, 0);
    }
}
