//! A simulated file: its contents in the page cache and on the disk, and the unsynced changes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use rand::RngExt;
use rand::rngs::SmallRng;

use super::SECTOR;

/// A file's contents.
#[derive(Clone, Default)]
pub(super) struct FileData {
    cache: Vec<u8>,
    durable: Vec<u8>,
    /// Each version of the sectors that were written since the last sync.
    unsynced: BTreeMap<usize, Vec<[u8; SECTOR]>>,
    /// The unsynced sectors before this one are clean. A power loss may still lose them.
    first_dirty: usize,
    /// Each length of the file since the last sync.
    lengths: Vec<usize>,
    /// Whether the file was removed, so that its size no longer counts.
    pub(super) unlinked: bool,
    pub(super) modified_ms: i64,
    /// The sectors that are not in the page cache.
    evicted: BTreeSet<usize>,
    /// The sectors that count as clean, although their writeback has failed.
    dropped: BTreeSet<usize>,
    unreadable: BTreeSet<usize>,
}

/// The sectors that have some of these bytes.
fn sectors_of(bytes: Range<u64>) -> Range<usize> {
    bytes.start as usize / SECTOR..(bytes.end as usize).div_ceil(SECTOR)
}

impl FileData {
    pub(super) fn len(&self) -> u64 {
        self.cache.len() as u64
    }

    pub(super) fn read(&self, buffer: &mut [u8], position: u64) -> usize {
        let from = self.cache.len().min(position as usize);
        let count = buffer.len().min(self.cache.len() - from);
        buffer[..count].copy_from_slice(&self.cache[from..from + count]);
        count
    }

    /// How many bytes from `position` on can be read without the disk.
    pub(super) fn cached_bytes(&self, position: u64) -> usize {
        let position = position as usize;
        match self.evicted.range(position / SECTOR..).next() {
            Some(sector) if sector * SECTOR < self.cache.len() => {
                (sector * SECTOR).saturating_sub(position)
            }
            _ => usize::MAX,
        }
    }

    /// Brings a range into the page cache.
    pub(super) fn load(&mut self, position: u64, len: usize) {
        let position = position as usize;
        let sectors = position / SECTOR..(position + len).div_ceil(SECTOR);
        self.evicted.retain(|sector| !sectors.contains(sector));
    }

    /// Evicts the whole sectors before `end`, unless they are dirty.
    pub(super) fn evict_before(&mut self, end: u64) {
        let sectors = 0..end.min(self.len()) as usize / SECTOR;
        let clean = sectors.filter(|it| *it < self.first_dirty || !self.unsynced.contains_key(it));
        self.evicted.extend(clean);
        let length = self.cache.len();
        let end_of = |sector: usize| length.min((sector + 1) * SECTOR);
        let is_evicted = |sector: &usize| end_of(*sector) as u64 <= end;
        for sector in self.dropped.extract_if(.., is_evicted) {
            let bytes = length.min(sector * SECTOR)..end_of(sector);
            let stored = Self::sector(&self.durable, sector);
            self.cache[bytes.clone()].copy_from_slice(&stored[..bytes.len()]);
        }
    }

    /// Makes the sectors with bytes before `end` clean. Returns the size of those that were dirty.
    pub(super) fn write_back(&mut self, end: u64) -> usize {
        let end = sectors_of(0..end.min(self.len())).end.max(self.first_dirty);
        let first = std::mem::replace(&mut self.first_dirty, end);
        self.unsynced.range(first..end).count() * SECTOR
    }

    /// A sync that writes the file's length, and none of its sectors.
    pub(super) fn drop_writes(&mut self) {
        self.dropped
            .extend(std::mem::take(&mut self.unsynced).into_keys());
        self.sync();
    }

    /// Changes bytes in the page cache, on the disk, and on their way there.
    pub(super) fn alter(&mut self, bytes: Range<u64>, change: impl Fn(u8) -> u8) {
        for at in bytes.start as usize..bytes.end.min(self.len()) as usize {
            let versions = self.unsynced.get_mut(&(at / SECTOR)).into_iter().flatten();
            let unsynced = versions.map(|version| &mut version[at % SECTOR]);
            let copies = unsynced.chain(self.durable.get_mut(at));
            for byte in copies.chain([&mut self.cache[at]]) {
                *byte = change(*byte);
            }
        }
    }

    /// Shortens the file durably, without making anything else durable.
    pub(super) fn cut(&mut self, length: u64) {
        self.alter(length..u64::MAX, |_| 0);
        let length = length as usize;
        self.cache.truncate(length);
        self.durable.truncate(length);
        self.lengths.iter_mut().for_each(|it| *it = length.min(*it));
    }

    pub(super) fn make_unreadable(&mut self, bytes: Range<u64>) {
        let end = bytes.end.min(self.len());
        self.unreadable.extend(sectors_of(bytes.start..end));
    }

    pub(super) fn is_unreadable(&self, position: u64, len: usize) -> bool {
        let end = self.len().min(position + len as u64);
        position < end && self.unreadable.range(sectors_of(position..end)).count() > 0
    }

    /// Another file with the contents that this one shows, all durable.
    pub(super) fn copied(&self) -> Self {
        Self {
            cache: self.cache.clone(),
            durable: self.cache.clone(),
            modified_ms: self.modified_ms,
            ..Self::default()
        }
    }

    pub(super) fn write(&mut self, bytes: &[u8], position: u64) {
        if bytes.is_empty() {
            return;
        }
        let from = position as usize;
        let end = from + bytes.len();
        if end > self.cache.len() {
            let before = self.cache.len();
            resize(&mut self.cache, end);
            self.lengths.push(end);
            self.note_versions(before, from);
        }
        self.cache[from..end].copy_from_slice(bytes);
        self.note_versions(from, end);
    }

    pub(super) fn set_len(&mut self, length: u64) {
        let before = self.cache.len();
        resize(&mut self.cache, length as usize);
        self.lengths.push(length as usize);
        self.note_versions(before, length as usize);
    }

    fn note_versions(&mut self, from: usize, end: usize) {
        if from >= end {
            return;
        }
        self.first_dirty = self.first_dirty.min(from / SECTOR);
        for sector in from / SECTOR..=(end - 1) / SECTOR {
            let version = Self::sector(&self.cache, sector);
            self.evicted.remove(&sector);
            self.dropped.remove(&sector);
            self.unreadable.remove(&sector);
            self.unsynced.entry(sector).or_default().push(version);
        }
    }

    fn sector(bytes: &[u8], sector: usize) -> [u8; SECTOR] {
        let mut copy = [0; SECTOR];
        let from = (sector * SECTOR).min(bytes.len());
        let end = (from + SECTOR).min(bytes.len());
        copy[..end - from].copy_from_slice(&bytes[from..end]);
        copy
    }

    pub(super) fn sync(&mut self) {
        let shortest = self
            .lengths
            .iter()
            .copied()
            .min()
            .unwrap_or(self.durable.len());
        self.durable.truncate(shortest);
        resize(&mut self.durable, self.cache.len());
        for &sector in self.unsynced.keys() {
            let from = (sector * SECTOR).min(self.cache.len());
            let end = (from + SECTOR).min(self.cache.len());
            self.durable[from..end].copy_from_slice(&self.cache[from..end]);
        }
        self.unsynced.clear();
        self.lengths.clear();
        debug_assert!(
            self.durable == self.cache || !self.dropped.is_empty(),
            "a sync makes everything durable"
        );
    }

    /// The file after a power loss: each unsynced sector has its durable version or any later one,
    /// and the file has any of its lengths since the last sync.
    pub(super) fn after_power_loss(&self, random: &mut SmallRng) -> Self {
        let survivors = super::survivors(random, self.unsynced.len());
        let mut image = self.durable.clone();
        for ((&sector, versions), survives) in self.unsynced.iter().zip(survivors) {
            if !survives {
                continue;
            }
            // Mostly the newest version, sometimes an earlier one that was written back before.
            let version = if random.random_range(0..4) == 0 {
                random.random_range(0..versions.len())
            } else {
                versions.len() - 1
            };
            let end = (sector + 1) * SECTOR;
            if image.len() < end {
                resize(&mut image, end);
            }
            image[end - SECTOR..end].copy_from_slice(&versions[version]);
        }
        let length = match (random.random_range(0..3), self.lengths.last()) {
            (_, None) | (0, _) => self.durable.len(),
            (1, Some(&last)) => last,
            _ => self.lengths[random.random_range(0..self.lengths.len())],
        };
        resize(&mut image, length);
        Self {
            cache: image.clone(),
            durable: image,
            modified_ms: self.modified_ms,
            unreadable: self.unreadable.clone(),
            ..Self::default()
        }
    }
}

/// Cuts `bytes` off, or appends zeros. Without optimisations `Vec::resize` writes each byte by itself, which
/// would take a fifth of the time of the tests that use this disk.
fn resize(bytes: &mut Vec<u8>, length: usize) {
    bytes.truncate(length);
    bytes.extend_from_slice(&vec![0; length - bytes.len()]);
}
