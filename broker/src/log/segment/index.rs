//! A segment's sparse index. It maps an offset or a timestamp to the position in the segment where
//! a search for it begins.
//!
//! The index file is a sequence of pages with checksums. The newest entries are only in memory. If
//! a page is damaged, the whole index is discarded, and the caller builds it again from the
//! segment.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_base::io::disk::{Disk, DiskFile, OpenMode};

use super::read_source::ReadSource;
use crate::log::files;

const PAGE_BYTES: usize = 512;
const PAGE_HEADER_BYTES: usize = 8;
const ENTRY_BYTES: usize = 16;
/// Number of entries in a full page.
const PAGE_ENTRIES: usize = (PAGE_BYTES - PAGE_HEADER_BYTES) / ENTRY_BYTES;

/// The position of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IndexEntry {
    /// The batch's base offset minus the segment's.
    pub relative_offset: u32,
    pub position: u32,
    /// The largest timestamp of all batches before this one, ms; `i64::MIN` if it is the first.
    pub max_timestamp_before: i64,
}

impl IndexEntry {
    /// The beginning of any segment.
    pub const START: Self = Self {
        relative_offset: 0,
        position: 0,
        max_timestamp_before: i64::MIN,
    };

    fn encode(self) -> [u8; ENTRY_BYTES] {
        let mut bytes = [0; ENTRY_BYTES];
        bytes[0..4].copy_from_slice(&self.relative_offset.to_le_bytes());
        bytes[4..8].copy_from_slice(&self.position.to_le_bytes());
        bytes[8..16].copy_from_slice(&self.max_timestamp_before.to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8; ENTRY_BYTES]) -> Self {
        let (offset, rest) = bytes.split_first_chunk().expect("16 bytes hold 4");
        let (position, timestamp) = rest.split_first_chunk().expect("12 bytes hold 4");
        Self {
            relative_offset: u32::from_le_bytes(*offset),
            position: u32::from_le_bytes(*position),
            max_timestamp_before: i64::from_le_bytes(
                *timestamp.first_chunk().expect("8 bytes hold 8"),
            ),
        }
    }
}

/// The target of a search.
#[derive(Debug, Clone, Copy)]
pub enum IndexTarget {
    /// The batch that contains this offset, relative to the segment's base.
    Offset(u32),
    /// The first batch with a timestamp that is not smaller, ms.
    Timestamp(i64),
    /// The last batch that begins at or before this position.
    Position(u32),
    /// The last batch that begins at or before both this relative offset and this position.
    OffsetAndPosition(u32, u32),
}

impl IndexTarget {
    /// Whether a search may begin at this entry, because all batches before it are too early. True
    /// for the first entries of an index and false for the rest, so that a binary search works.
    fn may_begin_at(self, entry: &IndexEntry) -> bool {
        match self {
            Self::Offset(offset) => entry.relative_offset <= offset,
            Self::Timestamp(timestamp) => entry.max_timestamp_before < timestamp,
            Self::Position(position) => entry.position <= position,
            Self::OffsetAndPosition(offset, position) => {
                entry.relative_offset <= offset && entry.position <= position
            }
        }
    }
}

/// The index of one segment.
#[derive(Debug)]
pub struct SegmentIndex {
    path: PathBuf,
    /// Number of pages in the file that are valid.
    pages: u32,
    /// Entries that are not in the file yet.
    unstored: Vec<IndexEntry>,
    last_position: u32,
}

/// The part of an index that is in its file, at one moment.
#[derive(Debug, Clone)]
pub struct StoredIndex {
    path: PathBuf,
    pages: u32,
}

impl SegmentIndex {
    /// The index of a new segment. An existing file is ignored, and overwritten later.
    pub fn empty(path: PathBuf) -> Self {
        Self {
            path,
            pages: 0,
            unstored: Vec::new(),
            last_position: 0,
        }
    }

    /// Opens the index file, without entries at or after `size`. Only a few pages are read. Returns
    /// `InvalidData` if one of them is damaged, or if there is no file.
    pub fn open(disk: &dyn Disk, path: PathBuf, size: u32) -> io::Result<Self> {
        let mut index = Self::empty(path);
        let file = match disk.open(&index.path, OpenMode::Read) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(io::ErrorKind::InvalidData.into());
            }
            Err(error) => return Err(error),
        };
        let pages = u32::try_from(file.len()? / PAGE_BYTES as u64).unwrap_or(u32::MAX);
        let last = size.saturating_sub(1);
        let Some(page) = find_page(&*file, ReadSource::Disk, pages, IndexTarget::Position(last))?
        else {
            return Ok(index);
        };
        let entries = read_page(&*file, ReadSource::Disk, page)?;
        let kept = entries.partition_point(|entry| entry.position <= last);
        index.last_position = entries[kept - 1].position;
        if kept == entries.len() {
            index.pages = page + 1;
        } else {
            index.pages = page;
            index.unstored = entries[..kept].to_vec();
        }
        Ok(index)
    }

    /// Adds a batch, if it begins at least `interval` bytes after the last added one.
    pub fn add(&mut self, entry: IndexEntry, interval: u32) {
        if entry.position.saturating_sub(self.last_position) >= interval.max(1) {
            self.last_position = entry.position;
            self.unstored.push(entry);
        }
    }

    /// Returns where a search begins. If the entry is not in memory, returns the stored part of the
    /// index instead, which reads it from disk.
    pub fn find(&self, target: IndexTarget) -> Result<IndexEntry, StoredIndex> {
        let at = self
            .unstored
            .partition_point(|entry| target.may_begin_at(entry));
        match at.checked_sub(1) {
            Some(at) => Ok(self.unstored[at]),
            None if self.pages == 0 => Ok(IndexEntry::START),
            None => Err(StoredIndex {
                path: self.path.clone(),
                pages: self.pages,
            }),
        }
    }

    /// Removes entries at or after `size`, because the segment was truncated. Their pages are
    /// overwritten by the next `store`.
    pub fn truncate(&mut self, disk: &dyn Disk, size: u32) -> io::Result<()> {
        self.unstored.retain(|entry| entry.position < size);
        if let Some(last) = self.unstored.last() {
            self.last_position = last.position;
            return Ok(());
        }
        if self.pages > 0 {
            let kept = Self::open(disk, self.path.clone(), size)?;
            debug_assert!(kept.pages <= self.pages, "a truncated index does not grow");
            *self = kept;
        } else {
            self.last_position = 0;
        }
        Ok(())
    }

    /// Removes entries at or after `size`, because appends were refused. All of them are in memory,
    /// because only entries of durable appends are stored.
    pub fn forget_from(&mut self, size: u32) {
        self.unstored.retain(|entry| entry.position < size);
        self.last_position = self.last_position.min(size);
    }

    /// Writes entries below `durable` bytes to the file and frees their memory. Writes only full
    /// pages, unless `all` is set. The file is not synced. If a crash damages it, it is built
    /// again.
    pub fn store(&mut self, disk: &dyn Disk, durable: u32, all: bool) -> io::Result<()> {
        if let Some(unstored) = self.unstored_entries(durable, all) {
            unstored.write(disk)?;
            self.mark_stored(&unstored);
        }
        Ok(())
    }

    /// The entries that `store` would write, so that the index need not be locked while the disk is
    /// busy. `None` if there are none.
    pub fn unstored_entries(&self, durable: u32, all: bool) -> Option<UnstoredEntries> {
        let below = self
            .unstored
            .partition_point(|entry| entry.position < durable);
        let count = if all {
            below
        } else {
            below / PAGE_ENTRIES * PAGE_ENTRIES
        };
        let entries = self.unstored[..count].to_vec();
        (count > 0).then(|| UnstoredEntries {
            path: self.path.clone(),
            first_page: self.pages,
            entries,
        })
    }

    /// Frees the memory of entries that were written. Does nothing if the index was truncated or
    /// built again since. The surplus pages in the file are then overwritten, or recognized as
    /// damage.
    pub fn mark_stored(&mut self, written: &UnstoredEntries) {
        if self.pages == written.first_page && self.unstored.starts_with(&written.entries) {
            self.pages += written.pages();
            self.unstored.drain(..written.entries.len());
            self.unstored.shrink_to_fit();
        }
    }

    /// Number of entries in memory.
    pub fn unstored_len(&self) -> usize {
        self.unstored.len()
    }
}

/// Entries that are to be appended to the index file.
#[derive(Debug)]
pub struct UnstoredEntries {
    path: PathBuf,
    first_page: u32,
    entries: Vec<IndexEntry>,
}

impl UnstoredEntries {
    fn pages(&self) -> u32 {
        self.entries.len().div_ceil(PAGE_ENTRIES) as u32
    }

    /// Writes the entries, and removes all pages after them.
    pub fn write(&self, disk: &dyn Disk) -> io::Result<()> {
        match self.write_in_place(disk) {
            // A read that misses the earlier pages builds the index again.
            Err(error) if files::remove_unwritable(disk, &self.path, &error)? => {
                self.write_in_place(disk)
            }
            written => written,
        }
    }

    fn write_in_place(&self, disk: &dyn Disk) -> io::Result<()> {
        let file = disk.open(&self.path, OpenMode::Create)?;
        let mut bytes = Vec::with_capacity(self.pages() as usize * PAGE_BYTES);
        for (page, entries) in (self.first_page..).zip(self.entries.chunks(PAGE_ENTRIES)) {
            encode_page(page, entries, &mut bytes);
        }
        file.write_all_at(
            &[IoSlice::new(&bytes)],
            u64::from(self.first_page) * PAGE_BYTES as u64,
        )?;
        file.set_len(u64::from(self.first_page + self.pages()) * PAGE_BYTES as u64)
    }
}

impl StoredIndex {
    /// Returns where a search begins; `InvalidData` if the file is damaged.
    pub(crate) fn find(
        &self,
        disk: &dyn Disk,
        source: ReadSource,
        target: IndexTarget,
    ) -> io::Result<IndexEntry> {
        let file = disk.open(&self.path, source.open_mode())?;
        let Some(page) = find_page(&*file, source, self.pages, target)? else {
            return Ok(IndexEntry::START);
        };
        let entries = read_page(&*file, source, page)?;
        let at = entries.partition_point(|entry| target.may_begin_at(entry));
        Ok(entries[at - 1])
    }
}

/// The last page that begins before the target.
fn find_page(
    file: &dyn DiskFile,
    source: ReadSource,
    pages: u32,
    target: IndexTarget,
) -> io::Result<Option<u32>> {
    let (mut low, mut high) = (0, pages);
    while low < high {
        let middle = low + (high - low) / 2;
        if target.may_begin_at(&read_page(file, source, middle)?[0]) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(low.checked_sub(1))
}

fn encode_page(page: u32, entries: &[IndexEntry], into: &mut Vec<u8>) {
    let start = into.len();
    into.resize(start + PAGE_BYTES, 0);
    let bytes = &mut into[start..];
    bytes[4..8].copy_from_slice(&(entries.len() as u32).to_le_bytes());
    for (slot, entry) in bytes[PAGE_HEADER_BYTES..]
        .as_chunks_mut::<ENTRY_BYTES>()
        .0
        .iter_mut()
        .zip(entries)
    {
        slot.copy_from_slice(&entry.encode());
    }
    let checksum = page_checksum(page, bytes);
    bytes[0..4].copy_from_slice(&checksum.to_le_bytes());
}

/// The page number is part of the checksum, so that a misplaced page is recognized.
fn page_checksum(page: u32, bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(&bytes[4..]) ^ page.wrapping_mul(0x9e37_79b1)
}

/// Reads a page's entries. There is at least one, and they are in order.
fn read_page(file: &dyn DiskFile, source: ReadSource, page: u32) -> io::Result<Vec<IndexEntry>> {
    let mut bytes = [0; PAGE_BYTES];
    if source.fill(file, &mut bytes, u64::from(page) * PAGE_BYTES as u64)? < PAGE_BYTES {
        return Err(io::ErrorKind::InvalidData.into());
    }
    decode_page(page, &bytes).ok_or_else(|| io::ErrorKind::InvalidData.into())
}

fn decode_page(page: u32, bytes: &[u8; PAGE_BYTES]) -> Option<Vec<IndexEntry>> {
    let stored = u32::from_le_bytes(*bytes.first_chunk()?);
    let count = u32::from_le_bytes(*bytes[4..].first_chunk()?) as usize;
    if stored != page_checksum(page, bytes) || !(1..=PAGE_ENTRIES).contains(&count) {
        return None;
    }
    let encoded = bytes[PAGE_HEADER_BYTES..].as_chunks::<ENTRY_BYTES>().0;
    let entries: Vec<_> = encoded[..count].iter().map(IndexEntry::decode).collect();
    entries
        .is_sorted_by_key(|entry| (entry.position, entry.relative_offset))
        .then_some(entries)
}

/// Reads all entries of an index file, for `chronik dump` and fuzzing.
pub fn read_all(disk: &Arc<dyn Disk>, path: &Path) -> io::Result<Vec<IndexEntry>> {
    let file = disk.open(path, OpenMode::Read)?;
    let pages = u32::try_from(file.len()? / PAGE_BYTES as u64).unwrap_or(u32::MAX);
    let mut entries = Vec::new();
    for page in 0..pages {
        entries.extend(read_page(&*file, ReadSource::Disk, page)?);
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use chronik_base::io::disk::sim::SimDisk;
    use proptest::prelude::*;

    use super::*;

    fn entries(gaps: &[(u32, u32, i64)]) -> Vec<IndexEntry> {
        let mut last = IndexEntry {
            max_timestamp_before: 0,
            ..IndexEntry::START
        };
        gaps.iter()
            .map(|&(offset, position, timestamp)| {
                last = IndexEntry {
                    relative_offset: last.relative_offset + offset,
                    position: last.position + position,
                    max_timestamp_before: last.max_timestamp_before + timestamp,
                };
                last
            })
            .collect()
    }

    fn find(index: &SegmentIndex, disk: &dyn Disk, target: IndexTarget) -> IndexEntry {
        index.find(target).unwrap_or_else(|stored| {
            stored
                .find(disk, ReadSource::Disk, target)
                .expect("readable")
        })
    }

    fn linear(entries: &[IndexEntry], target: IndexTarget) -> IndexEntry {
        entries
            .iter()
            .copied()
            .take_while(|entry| target.may_begin_at(entry))
            .last()
            .unwrap_or(IndexEntry::START)
    }

    proptest! {
        #[test]
        fn look_ups_equal_a_linear_scan(
            gaps in prop::collection::vec((1u32..50, 1u32..5000, 0i64..9), 0..200),
            stores in prop::collection::vec(any::<bool>(), 0..5),
            offset in 0u32..8000,
            timestamp in -2i64..900,
        ) {
            let disk = SimDisk::new();
            let expected = entries(&gaps);
            let mut index = SegmentIndex::empty("i".into());
            let step = expected.len() / (stores.len() + 1) + 1;
            let mut stores = stores.into_iter();
            for chunk in expected.chunks(step) {
                for entry in chunk {
                    index.add(*entry, 1);
                }
                if let Some(all) = stores.next() {
                    index.store(&disk, u32::MAX, all).expect("stored");
                }
            }
            for target in [IndexTarget::Offset(offset), IndexTarget::Timestamp(timestamp), IndexTarget::Position(offset * 20)] {
                prop_assert_eq!(find(&index, &disk, target), linear(&expected, target));
            }
        }

        #[test]
        fn a_truncated_index_has_no_entry_past_its_end(
            gaps in prop::collection::vec((1u32..50, 1u32..5000, 0i64..9), 1..200),
            all in any::<bool>(),
            cut in 0u32..400_000,
        ) {
            let disk = SimDisk::new();
            let mut expected = entries(&gaps);
            let mut index = SegmentIndex::empty("i".into());
            for entry in &expected {
                index.add(*entry, 1);
            }
            index.store(&disk, u32::MAX, all).expect("stored");
            index.truncate(&disk, cut).expect("truncated");
            expected.retain(|entry| entry.position < cut);
            let last = expected.last().copied().unwrap_or(IndexEntry::START);
            prop_assert_eq!(find(&index, &disk, IndexTarget::Offset(u32::MAX)), last);
            index.store(&disk, u32::MAX, true).expect("stored");
            let again = SegmentIndex::open(&disk, "i".into(), cut);
            if all || gaps.len() >= PAGE_ENTRIES || !expected.is_empty() {
                prop_assert_eq!(find(&again.expect("opened"), &disk, IndexTarget::Offset(u32::MAX)), last);
            } else {
                let missing = again.expect_err("there was never anything to write");
                prop_assert_eq!(missing.kind(), io::ErrorKind::InvalidData, "a missing index is built again");
            }
        }

        #[test]
        fn any_bytes_are_refused_or_read_without_panic(bytes in prop::collection::vec(any::<u8>(), 0..2000), size in any::<u32>()) {
            let disk = SimDisk::new();
            let file = disk.open(Path::new("i"), OpenMode::Create).expect("made");
            file.write_all_at(&[IoSlice::new(&bytes)], 0).expect("written");
            let _ = SegmentIndex::open(&disk, "i".into(), size);
        }
    }

    #[test]
    fn an_index_that_is_truncated_while_it_is_written_keeps_the_rest_in_memory() {
        let disk = SimDisk::new();
        let mut index = SegmentIndex::empty("i".into());
        let added = entries(&[(1, 5000, 1); 40]);
        for entry in &added {
            index.add(*entry, 1);
        }
        let unstored = index
            .unstored_entries(u32::MAX, true)
            .expect("there are some");
        index
            .truncate(&disk, added[20].position)
            .expect("truncated");
        unstored.write(&disk).expect("written");
        index.mark_stored(&unstored);
        assert_eq!(index.unstored_len(), 20);
        assert_eq!(
            index
                .find(IndexTarget::Offset(u32::MAX))
                .expect("in memory"),
            added[19]
        );
        index.store(&disk, u32::MAX, true).expect("stored");
        assert_eq!(
            find(&index, &disk, IndexTarget::Offset(u32::MAX)),
            added[19]
        );
        assert_eq!(
            read_all(&(Arc::new(disk) as Arc<dyn Disk>), Path::new("i")).expect("whole"),
            added[..20]
        );
    }

    #[test]
    fn a_damaged_page_is_found() {
        let disk = SimDisk::new();
        let mut index = SegmentIndex::empty("i".into());
        for entry in entries(&[(1, 5000, 1); 40]) {
            index.add(entry, 1);
        }
        index.store(&disk, u32::MAX, true).expect("stored");
        let file = disk.open(Path::new("i"), OpenMode::Write).expect("opened");
        file.write_all_at(&[IoSlice::new(&[7])], 30)
            .expect("written");
        let error = index
            .find(IndexTarget::Offset(3))
            .expect_err("on disk")
            .find(&disk, ReadSource::Disk, IndexTarget::Offset(3));
        assert_eq!(
            error.expect_err("damaged").kind(),
            io::ErrorKind::InvalidData
        );
    }
}
