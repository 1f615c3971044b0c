//! A segment's file of batches, together with its index.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use chronik_base::ids::Offset;
use chronik_base::io::disk::{Disk, DiskFile, OpenMode, ReadAt};
use chronik_base::record::batch::{BatchHeader, HEADER_BYTES};
use parking_lot::{Mutex, MutexGuard};

use super::damage::{Hole, SegmentDamage};
use super::index::{IndexEntry, IndexTarget, SegmentIndex};
use super::read_source::ReadSource;
use super::scan::{BatchScanner, ScanError};
use super::survey::{Survey, survey};
use super::verify::{Boundary, EpochLookup};
use crate::log::error::{LogError, is_lost_content};
use crate::log::files;
use crate::wal::{FlushListener, GroupCommitWal, Refusal, WalFile};

/// A log, as its files see it: it receives what the WAL reports about them.
pub(crate) trait SegmentListener: Send + Sync {
    /// All appends to a segment up to the one with this token are durable.
    fn segment_flushed(&self, base: Offset, token: u64);
    /// The append with this token, and all later ones to the segment, were refused.
    fn segment_refused(&self, base: Offset, token: u64, why: &Refusal);
    /// `partition.json` is durable. No record counts as durable before it.
    fn metadata_file_flushed(&self);
}

/// Connects files to their log. Recovery opens the files first, so the log is set later.
#[derive(Default)]
pub(crate) struct SegmentListenerCell(OnceLock<Weak<dyn SegmentListener>>);

impl SegmentListenerCell {
    pub(crate) fn set(&self, listener: Weak<dyn SegmentListener>) {
        self.0.get_or_init(|| listener);
    }

    pub(crate) fn get(&self) -> Option<Arc<dyn SegmentListener>> {
        self.0.get().and_then(Weak::upgrade)
    }
}

/// A segment's file and its index. How far the file is filled is in [`super::Segment`].
pub(crate) struct SegmentFile {
    base: Offset,
    wal_file: Arc<WalFile>,
    listener: Arc<SegmentListenerCell>,
    truncations: AtomicU64,
    /// Loaded when it is first needed.
    index: Mutex<Option<SegmentIndex>>,
    /// Where the last reads ended, the newest first. Consumers continue there, and need neither the
    /// index nor the batches between its entry and theirs.
    next_reads: Mutex<[Option<(Offset, u32)>; 4]>,
    damage: Mutex<SegmentDamage>,
    /// With this size, the last batch may end below the segment's end.
    size_with_gap: AtomicU32,
}

impl FlushListener for SegmentFile {
    fn flushed(&self, token: u64) {
        if let Some(log) = self.listener.get() {
            log.segment_flushed(self.base, token);
        }
    }

    fn refused(&self, token: u64, why: &Refusal) {
        if let Some(log) = self.listener.get() {
            log.segment_refused(self.base, token, why);
        }
    }
}

impl SegmentFile {
    /// A new segment, with an empty index. The first append creates the file.
    pub(crate) fn create(
        wal: &GroupCommitWal,
        folder: &Path,
        base: Offset,
        listener: Arc<SegmentListenerCell>,
    ) -> Arc<Self> {
        let index = SegmentIndex::empty(files::index_path(folder, base));
        let path = files::segment_path(folder, base);
        Self::register(wal, path, base, listener, Some(index))
    }

    /// An existing segment. Nothing is read yet.
    pub(crate) fn open(
        wal: &GroupCommitWal,
        folder: &Path,
        base: Offset,
        listener: Arc<SegmentListenerCell>,
    ) -> Arc<Self> {
        Self::open_at(wal, files::segment_path(folder, base), base, listener)
    }

    /// An existing segment with another file name. Its index has the same name with another
    /// extension.
    pub(crate) fn open_at(
        wal: &GroupCommitWal,
        path: PathBuf,
        base: Offset,
        listener: Arc<SegmentListenerCell>,
    ) -> Arc<Self> {
        Self::register(wal, path, base, listener, None)
    }

    fn register(
        wal: &GroupCommitWal,
        path: PathBuf,
        base: Offset,
        listener: Arc<SegmentListenerCell>,
        index: Option<SegmentIndex>,
    ) -> Arc<Self> {
        Arc::new_cyclic(|this: &Weak<Self>| Self {
            base,
            wal_file: wal.file(path, this.clone()),
            listener,
            truncations: AtomicU64::new(0),
            index: Mutex::new(index),
            next_reads: Mutex::default(),
            damage: Mutex::default(),
            size_with_gap: AtomicU32::new(0),
        })
    }

    pub(crate) fn base(&self) -> Offset {
        self.base
    }

    pub(crate) fn wal_file(&self) -> &Arc<WalFile> {
        &self.wal_file
    }

    pub(crate) fn path(&self) -> &Path {
        self.wal_file.path()
    }

    /// Notes that a repair has written over flushed bytes.
    pub(crate) fn note_patch(&self) {
        self.truncations.fetch_add(1, Ordering::Relaxed);
    }

    /// How often the file was truncated or patched. While this stays the same, its flushed bytes do too.
    pub(crate) fn truncations(&self) -> u64 {
        self.truncations.load(Ordering::Relaxed)
    }

    fn index_path(&self) -> PathBuf {
        self.path().with_extension("index")
    }

    /// Adds an appended batch to the index. The index of the active segment is always loaded.
    pub(super) fn index_batch(
        &self,
        header: &BatchHeader,
        position: u32,
        max_timestamp_before: i64,
        interval: u32,
    ) {
        if let Some(index) = self.index.lock().as_mut() {
            index.add(
                self.index_entry(header, position, max_timestamp_before),
                interval,
            );
        }
    }

    fn index_entry(
        &self,
        header: &BatchHeader,
        position: u32,
        max_timestamp_before: i64,
    ) -> IndexEntry {
        IndexEntry {
            relative_offset: (header.base_offset - self.base.get()) as u32,
            position,
            max_timestamp_before,
        }
    }

    /// Loads the index, or builds it by reading the first `size` bytes of the segment.
    pub(crate) fn load_index(
        &self,
        disk: &dyn Disk,
        size: u32,
        interval: u32,
    ) -> Result<(), LogError> {
        if self.index.lock().is_some() {
            return Ok(());
        }
        let opened = if size <= interval {
            Ok(SegmentIndex::empty(self.index_path()))
        } else {
            SegmentIndex::open(disk, self.index_path(), size)
        };
        let index = match opened {
            Ok(index) => index,
            Err(error) if is_lost_content(&error) => self.build_index(disk, size, interval)?,
            Err(error) => return Err(LogError::io("reading", &self.index_path())(error)),
        };
        self.index.lock().get_or_insert(index);
        Ok(())
    }

    /// Replaces the index by one that is built from the segment.
    pub(crate) fn rebuild_index(
        &self,
        disk: &dyn Disk,
        size: u32,
        interval: u32,
    ) -> Result<(), LogError> {
        let index = self.build_index(disk, size, interval)?;
        *self.index.lock() = Some(index);
        Ok(())
    }

    /// Builds the index from the segment's intact batches, and writes it if the disk has room.
    fn build_index(
        &self,
        disk: &dyn Disk,
        size: u32,
        interval: u32,
    ) -> Result<SegmentIndex, LogError> {
        let mut index = SegmentIndex::empty(self.index_path());
        let mut max_timestamp_before = i64::MIN;
        let parts = self.damage().split(0..size);
        for (part, _) in parts {
            let mut scanner = self.scanner(part.start, part.end)?;
            while let Some(batch) = scanner.next_batch() {
                let batch = batch.map_err(|error| self.scan_error(error))?;
                let position = batch.position as u32;
                index.add(
                    self.index_entry(&batch.header, position, max_timestamp_before),
                    interval,
                );
                max_timestamp_before = max_timestamp_before.max(batch.header.max_timestamp);
            }
        }
        let stored = index.store(disk, u32::MAX, true);
        if (stored.as_ref()).is_err_and(|it| it.kind() == io::ErrorKind::NotFound) {
            // The directory is gone. The survey finds that, and the repair reads the open file.
            return Ok(index);
        }
        match stored.map_err(LogError::io("writing", &self.index_path())) {
            // The index stays in memory until there is room.
            Err(error) if error.is_retriable() => Ok(index),
            stored => stored.map(|()| index),
        }
    }

    /// Returns where a search for `target` in the first `size` bytes begins. With
    /// [`ReadSource::PageCache`] the search fails with `WouldBlock` if that is not in memory.
    ///
    /// The entry is checked against the segment. An index that does not match it is discarded and
    /// built again.
    pub(crate) fn find(
        &self,
        disk: &dyn Disk,
        source: ReadSource,
        target: IndexTarget,
        size: u32,
        interval: u32,
    ) -> Result<IndexEntry, LogError> {
        let index_error = |error| LogError::io("reading", &self.index_path())(error);
        if source == ReadSource::PageCache {
            let found = self.index.lock().as_ref().map(|index| index.find(target));
            let found =
                found.map(|found| found.or_else(|stored| stored.find(disk, source, target)));
            // The read from the disk that follows repairs or reports any other error.
            return match found {
                Some(Ok(entry)) if self.is_batch_start(source, entry, size)? => Ok(entry),
                _ => Err(index_error(io::ErrorKind::WouldBlock.into())),
            };
        }
        self.load_index(disk, size, interval)?;
        let found = match self.index.lock().as_ref().map(|index| index.find(target)) {
            Some(Ok(entry)) => Ok(entry),
            Some(Err(stored)) => stored.find(disk, source, target),
            None => Ok(IndexEntry::START),
        };
        match found {
            Ok(entry) if self.is_batch_start(source, entry, size)? => return Ok(entry),
            Err(error) if !is_lost_content(&error) => return Err(index_error(error)),
            _ => {}
        }
        tracing::warn!(path = %self.index_path().display(), "a damaged segment index is rebuilt");
        self.rebuild_index(disk, size, interval)?;
        Ok(IndexEntry::START)
    }

    /// Notes that the batches before `position` end at this offset.
    pub(crate) fn set_next_read(&self, offset: Offset, position: u32) {
        let (mut next_reads, next) = (self.next_reads.lock(), Some((offset, position)));
        if !next_reads.contains(&next) {
            next_reads.rotate_right(1);
            next_reads[0] = next;
        }
    }

    /// The position of the batch that begins at `offset`, if a recent read ended there. It is
    /// checked like an index entry, because the segment may have been truncated since.
    pub(crate) fn next_read(&self, source: ReadSource, offset: Offset, size: u32) -> Option<u32> {
        let mut next_reads = (*self.next_reads.lock()).into_iter().flatten();
        let (_, position) = next_reads.find(|next| next.0 == offset && next.1 < size)?;
        let entry = IndexEntry {
            relative_offset: offset.since(self.base) as u32,
            position,
            ..IndexEntry::START
        };
        // After an error the index is searched, and the read reports it.
        matches!(self.is_batch_start(source, entry, size), Ok(true)).then_some(position)
    }

    fn is_batch_start(
        &self,
        source: ReadSource,
        entry: IndexEntry,
        size: u32,
    ) -> Result<bool, LogError> {
        if entry == IndexEntry::START
            || entry.position >= size
            || self.damage().explains(entry.position.into())
        {
            return Ok(true);
        }
        // An entry from before a truncation may point into the last batch.
        if ((size - entry.position) as usize) < HEADER_BYTES {
            return Ok(false);
        }
        let mut bytes = [0; HEADER_BYTES];
        let error = LogError::io("reading", self.path());
        match source.fill(&*self.wal_file, &mut bytes, u64::from(entry.position)) {
            Ok(HEADER_BYTES) => {}
            Ok(_) => return Err(error(io::ErrorKind::UnexpectedEof.into())),
            Err(cause) => return Err(error(cause)),
        }
        let expected = self.base.get() + i64::from(entry.relative_offset);
        Ok(BatchHeader::read(&bytes).is_ok_and(|header| header.base_offset == expected))
    }

    /// Writes the index of the first `durable` bytes to disk, in full pages. With `all` also the
    /// rest, which frees its memory. Returns whether anything was written.
    ///
    /// Appends and reads don't wait for the disk meanwhile. Must not run while the segment's files
    /// are truncated or replaced.
    pub(crate) fn store_index(
        &self,
        disk: &dyn Disk,
        durable: u32,
        all: bool,
    ) -> Result<bool, LogError> {
        let unstored = self
            .index
            .lock()
            .as_ref()
            .and_then(|index| index.unstored_entries(durable, all));
        let Some(unstored) = unstored else {
            return Ok(false);
        };
        unstored
            .write(disk)
            .map_err(LogError::io("writing", &self.index_path()))?;
        if let Some(index) = self.index.lock().as_mut() {
            index.mark_stored(&unstored);
        }
        Ok(true)
    }

    /// Number of index entries that are only in memory.
    pub(crate) fn unstored_index_entries(&self) -> usize {
        let index = self.index.lock();
        index.as_ref().map_or(0, SegmentIndex::unstored_len)
    }

    /// Removes index entries of appends that were refused. Changes no file.
    pub(super) fn forget_index_from(&self, size: u32) {
        if let Some(index) = self.index.lock().as_mut() {
            index.forget_from(size);
        }
    }

    /// Notes a truncation to `size`, and removes the index entries from there on, in the file too.
    pub(crate) fn truncate_index(&self, disk: &dyn Disk, size: u32) -> Result<(), LogError> {
        self.truncations.fetch_add(1, Ordering::Relaxed);
        *self.next_reads.lock() = Default::default();
        let mut loaded = self.index.lock();
        let Some(index) = loaded.as_mut() else {
            return Ok(());
        };
        match index.truncate(disk, size) {
            // The index is damaged. It is built again when it is needed.
            Err(error) if is_lost_content(&error) => {
                *loaded = None;
                Ok(())
            }
            other => other.map_err(LogError::io("reading", &self.index_path())),
        }
    }

    /// An open handle, for changes other than appends.
    pub(crate) fn handle(&self) -> Result<Arc<dyn DiskFile>, LogError> {
        self.wal_file
            .handle()
            .map_err(LogError::io("opening", self.path()))
    }

    /// The file's length in bytes.
    pub(crate) fn length(&self) -> Result<u64, LogError> {
        self.wal_file
            .len()
            .map_err(LogError::io("reading", self.path()))
    }

    /// When the file was last changed, ms since the Unix epoch.
    pub(crate) fn modified_ms(&self) -> Result<i64, LogError> {
        self.handle()?
            .modified_ms()
            .map_err(LogError::io("reading the time of", self.path()))
    }

    /// Iterates over the batches between two positions. Fails if the file is shorter.
    pub(crate) fn scanner(&self, from: u32, to: u32) -> Result<BatchScanner, LogError> {
        let length = self.length()?;
        if from < to && length < u64::from(to) {
            return Err(self.corrupt(
                length,
                format!("the file ends here, but {to} bytes were written"),
            ));
        }
        BatchScanner::new(self.wal_file.clone(), u64::from(from), u64::from(to))
            .map(|scanner| scanner.in_order_from(self.base))
            .map_err(LogError::io("reading", self.path()))
    }

    /// No I/O may happen while this is locked.
    pub(crate) fn damage(&self) -> MutexGuard<'_, SegmentDamage> {
        self.damage.lock()
    }

    /// Reads all that is between two boundaries.
    pub(crate) fn survey_part(
        &self,
        from: Boundary,
        end: Boundary,
        epochs: EpochLookup<'_>,
    ) -> Result<Survey, LogError> {
        survey(&*self.wal_file, from, end, epochs).map_err(LogError::io("reading", self.path()))
    }

    /// The holes up to `end`. If the segment `is_sealed`, the file has to end there. `max_timestamp` is the
    /// segment's.
    pub(crate) fn survey(
        &self,
        end: Boundary,
        max_timestamp: i64,
        is_sealed: bool,
        epochs: EpochLookup<'_>,
    ) -> Result<Vec<Hole>, LogError> {
        // Another version of the segment, as from before a compaction. Its batches look intact.
        let whole = vec![Hole {
            bytes: 0..end.position as u32,
            offsets: self.base..end.offset,
        }];
        if is_sealed && self.length().is_ok_and(|length| length > end.position) {
            return Ok(whole);
        }
        let start = Boundary {
            position: 0,
            offset: self.base,
        };
        let found = self.survey_part(start, end, epochs)?;
        if is_sealed && found.is_other_version(max_timestamp) {
            return Ok(whole);
        }
        if found.ends_early {
            self.allow_gap_at(end.position as u32);
        }
        Ok(found.holes)
    }

    /// Says that the segment may end within a gap of compaction, for as long as it has this size.
    pub(crate) fn allow_gap_at(&self, size: u32) {
        self.size_with_gap.store(size, Ordering::Relaxed);
    }

    pub(crate) fn allows_gap_at(&self, size: u32) -> bool {
        size == 0 || self.size_with_gap.load(Ordering::Relaxed) == size
    }

    /// Adds a hole after the known ones.
    pub(crate) fn add_hole(&self, hole: Hole) {
        self.log_hole(&hole);
        self.damage().holes.push(hole);
    }

    pub(crate) fn log_hole(&self, hole: &Hole) {
        tracing::error!(
            path = %self.path().display(), first_offset = %hole.offsets.start,
            last_offset = hole.offsets.end.get() - 1, bytes = ?hole.bytes, "a part of a segment is damaged"
        );
    }

    /// Whether the path leads to no file, or to a shorter one than the open file.
    pub(crate) fn is_unlinked(&self, disk: &dyn Disk) -> Result<bool, LogError> {
        let length = |file: io::Result<Arc<dyn DiskFile>>| match file.and_then(|it| it.len()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            other => other
                .map(Some)
                .map_err(LogError::io("opening", self.path())),
        };
        // In this order, because the file may grow meanwhile.
        let open = length(self.wal_file.handle())?;
        let named = length(disk.open(self.path(), OpenMode::Read))?;
        Ok(named.is_none() || named < open)
    }

    /// Adds the file's path to an error of a scan.
    pub(crate) fn scan_error(&self, error: ScanError) -> LogError {
        match error {
            ScanError::Io { source, .. } => LogError::io("reading", self.path())(source),
            ScanError::Batch { position, source } => self.corrupt(position, source),
        }
    }

    pub(crate) fn corrupt(&self, position: u64, what: impl ToString) -> LogError {
        LogError::Corrupt {
            path: self.path().to_owned(),
            position,
            what: what.to_string(),
        }
    }
}
