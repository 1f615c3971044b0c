//! The index of the transactions whose abort markers are in a segment (rule aborted-index).
//! `read_committed` consumers and compaction skip their records.
//!
//! The entries are in memory. Each checkpoint appends the new ones to the file `{base}.txnindex`,
//! and notes their number and checksum. So the file is never synced: if it is missing, torn or
//! outdated, the next start sees that and rebuilds the index from the batches.

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

use chronik_base::ids::{Offset, ProducerId};
use chronik_base::io::disk::{Disk, OpenMode};
use parking_lot::Mutex;

use crate::log::checkpoint::TransactionIndexCheckpoint;
use crate::log::error::LogError;
use crate::log::files;

/// Size of an entry in the file.
pub const ENTRY_BYTES: usize = 32;

/// An entry is smaller than its marker, so no index is larger than a segment.
const MAX_FILE_BYTES: u64 = u32::MAX as u64;

/// An entry of the index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: ProducerId,
    /// Offset of the first record. It may be in an earlier segment.
    pub first: Offset,
    /// Offset of the abort marker.
    pub last: Offset,
    /// No transaction that ends later has records below this offset.
    pub last_stable: Offset,
}

impl AbortedTransaction {
    pub fn encode(&self) -> [[u8; 8]; 4] {
        let (first, last) = (self.first.get(), self.last.get());
        [self.producer_id.get(), first, last, self.last_stable.get()].map(i64::to_le_bytes)
    }

    /// Combines what two logs know of one transaction. The one that is less compacted has earlier records.
    pub(crate) fn merge(self, other: Self) -> Self {
        Self {
            first: self.first.min(other.first),
            last_stable: self.last_stable.min(other.last_stable),
            ..self
        }
    }

    /// `None` if a field is negative.
    pub fn decode(entry: &[u8; ENTRY_BYTES]) -> Option<Self> {
        let field = |at: usize| i64::from_le_bytes(entry.as_chunks().0[at]);
        Some(Self {
            producer_id: field(0).try_into().ok()?,
            first: field(1).try_into().ok()?,
            last: field(2).try_into().ok()?,
            last_stable: field(3).try_into().ok()?,
        })
    }
}

#[derive(Default)]
struct Entries {
    /// In the order of their markers.
    list: Vec<AbortedTransaction>,
    /// So many of them are in the file.
    stored: usize,
}

/// A segment's aborted transactions. Clones share the entries, and each has its own number of them.
#[derive(Clone, Default)]
pub(crate) struct TransactionIndex {
    entries: Arc<Mutex<Entries>>,
    checkpoint: TransactionIndexCheckpoint,
}

impl TransactionIndex {
    /// Reads the index. `None` if the file does not have what the checkpoint says.
    pub(crate) fn load(
        disk: &dyn Disk,
        path: &Path,
        expected: TransactionIndexCheckpoint,
    ) -> Result<Option<Self>, LogError> {
        let bytes = files::read_small(disk, path, MAX_FILE_BYTES)
            .map_err(LogError::io("reading", path))?
            .unwrap_or_default();
        let entries = bytes.as_chunks().0.iter().take(expected.entries as usize);
        let index: Self = entries.map_while(AbortedTransaction::decode).collect();
        index.entries.lock().stored = index.len();
        Ok((index.checkpoint == expected).then_some(index))
    }

    pub(crate) fn checkpoint(&self) -> TransactionIndexCheckpoint {
        self.checkpoint
    }

    fn len(&self) -> usize {
        self.checkpoint.entries as usize
    }

    pub(crate) fn push(&mut self, aborted: AbortedTransaction) {
        let mut entries = self.entries.lock();
        // `truncate` leaves these for the other clones.
        entries.list.truncate(self.len());
        entries.stored = entries.stored.min(self.len());
        entries.list.push(aborted);
        self.checkpoint = with_entry(self.checkpoint, &aborted);
    }

    /// Removes the entries whose markers are at `end` or later. Changes no clone and no file.
    pub(crate) fn truncate(&mut self, end: Offset) {
        self.checkpoint = self.read(|entries| {
            let kept = entries.iter().take_while(|aborted| aborted.last < end);
            kept.fold(TransactionIndexCheckpoint::default(), with_entry)
        });
    }

    /// Calls `reader` with the entries, in the order of their markers.
    pub(crate) fn read<T>(&self, reader: impl FnOnce(&[AbortedTransaction]) -> T) -> T {
        if self.len() == 0 {
            return reader(&[]);
        }
        let entries = self.entries.lock();
        reader(&entries.list[..self.len().min(entries.list.len())])
    }

    /// The transaction that the marker at this offset aborted.
    pub(crate) fn find(&self, marker: Offset) -> Option<AbortedTransaction> {
        self.read(|entries| {
            let at = entries.binary_search_by_key(&marker, |aborted| aborted.last);
            at.ok().map(|at| entries[at])
        })
    }

    /// Visits the transactions that overlap `from..upto`. Returns whether it is certain that later
    /// segments have no more of them.
    pub(crate) fn for_overlapping(
        &self,
        from: Offset,
        upto: Offset,
        mut visit: impl FnMut(&AbortedTransaction),
    ) -> bool {
        self.read(|entries| {
            for aborted in &entries[entries.partition_point(|aborted| aborted.last < from)..] {
                if aborted.first < upto {
                    visit(aborted);
                }
                if aborted.last_stable >= upto {
                    return true;
                }
            }
            false
        })
    }

    /// Has the next checkpoint write the whole file again.
    pub(crate) fn forget_file(&self) {
        self.entries.lock().stored = 0;
    }

    /// Whether the file has all entries.
    pub(crate) fn is_stored(&self) -> bool {
        self.len() == 0 || self.entries.lock().stored >= self.len()
    }

    /// Appends the new entries below `durable_end` to the file. Appends to the log and reads don't
    /// wait for the disk meanwhile. Must not run while the log is truncated or compacted.
    pub(crate) fn store(
        &self,
        disk: &dyn Disk,
        path: &Path,
        durable_end: Offset,
    ) -> Result<(), LogError> {
        let stored = self.append_new(disk, path, durable_end).or_else(|error| {
            if !files::remove_unwritable(disk, path, &error)? {
                return Err(error);
            }
            self.forget_file();
            self.append_new(disk, path, durable_end)
        });
        stored.map_err(LogError::io("writing", path))
    }

    fn append_new(&self, disk: &dyn Disk, path: &Path, durable_end: Offset) -> io::Result<()> {
        let stored = self.entries.lock().stored;
        let new: Vec<_> = self.read(|entries| {
            let new = entries.iter().skip(stored);
            let durable = new.take_while(|aborted| aborted.last < durable_end);
            durable.map(AbortedTransaction::encode).collect()
        });
        if new.is_empty() {
            return Ok(());
        }
        let position = (stored * ENTRY_BYTES) as u64;
        let file = disk.open(path, OpenMode::Create)?;
        file.set_len(position)?;
        file.write_all_at(&[IoSlice::new(new.as_flattened().as_flattened())], position)?;
        self.entries.lock().stored = stored + new.len();
        Ok(())
    }
}

impl FromIterator<AbortedTransaction> for TransactionIndex {
    fn from_iter<I: IntoIterator<Item = AbortedTransaction>>(entries: I) -> Self {
        let mut index = Self::default();
        for aborted in entries {
            index.push(aborted);
        }
        index
    }
}

/// Each checksum covers the one before it and one more entry.
fn with_entry(
    before: TransactionIndexCheckpoint,
    aborted: &AbortedTransaction,
) -> TransactionIndexCheckpoint {
    let mut bytes = [0; 4 + ENTRY_BYTES];
    bytes[..4].copy_from_slice(&before.checksum.to_le_bytes());
    bytes[4..].copy_from_slice(aborted.encode().as_flattened());
    TransactionIndexCheckpoint {
        entries: before.entries + 1,
        checksum: crc_fast::crc32_iscsi(&bytes),
    }
}
