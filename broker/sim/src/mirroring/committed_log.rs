//! The checker's copy of what one cluster has committed in a partition. Unlike the reference log of
//! the runs with object storage, it has the headers and the markers, which a mirror must preserve.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_base::record::TransactionResult;
use chronik_base::record::batch::BatchHeader;

use crate::batches::Batch;

/// A record, or a control record.
#[derive(Clone)]
pub(super) struct Entry {
    /// Of its batch.
    pub(super) header: BatchHeader,
    pub(super) marker: Option<TransactionResult>,
    pub(super) key: Bytes,
    pub(super) value: Bytes,
}

impl Entry {
    /// The entries of a batch, with their offsets.
    pub(super) fn of(batch: &Batch) -> impl Iterator<Item = (i64, Self)> {
        let header = batch.header;
        let entry = move |key: &Bytes, value: &Bytes| Self {
            header,
            marker: batch.marker,
            key: key.clone(),
            value: value.clone(),
        };
        let is_control = header.is_control() && header.count > 0;
        let control = is_control.then(|| (header.base_offset, entry(&Bytes::new(), &Bytes::new())));
        let records = batch.records.iter();
        let records = records.map(move |it| (it.offset, entry(&it.key, &it.value)));
        control.into_iter().chain(records)
    }

    /// Whether both have the same bytes, but for what compaction changes in their batches. Equal
    /// headers have equal checksums.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        let is_rewritten = |it: &BatchHeader| it.has_gaps() || it.delete_horizon_ms().is_some();
        let origin = |it: &BatchHeader| {
            let producer = (it.producer_id, it.producer_epoch, it.base_sequence);
            (it.base_offset, it.leader_epoch, producer)
        };
        let has_same_header = if is_rewritten(&self.header) || is_rewritten(&other.header) {
            origin(&self.header) == origin(&other.header)
        } else {
            self.header == other.header
        };
        has_same_header
            && (self.marker, &self.key, &self.value) == (other.marker, &other.key, &other.value)
    }
}

impl std::fmt::Display for Entry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let header = &self.header;
        if header.is_control() {
            write!(f, "the marker {:?}", self.marker)?;
        } else {
            write!(f, "{:?}={:?}", self.key, self.value)?;
        }
        let (producer, epoch) = (header.producer_id, header.leader_epoch);
        write!(f, " of producer {producer} in epoch {epoch}")
    }
}

/// It lacks what was deleted or compacted before a replica of this cluster was seen to have it.
#[derive(Clone, Default)]
pub(super) struct CommittedLog {
    pub(super) entries: BTreeMap<i64, Entry>,
    /// The highest high watermark since the last truncation.
    pub(super) end: i64,
}

impl CommittedLog {
    /// The first offset at which both logs have an entry, and not the same.
    pub(super) fn first_difference(&self, other: &Self) -> Option<i64> {
        let mut entries = self.entries.iter();
        let differs = |at, entry| other.entries.get(at).is_some_and(|it| !it.is_same(entry));
        let (offset, _) = entries.find(|(at, entry)| differs(*at, *entry))?;
        Some(*offset)
    }

    /// Forgets the entries from `end` on, and returns them.
    pub(super) fn truncate(&mut self, end: i64) -> BTreeMap<i64, Entry> {
        self.end = self.end.min(end);
        self.entries.split_off(&end)
    }

    /// The records without the markers, each with its outcome. That is `None` in an open transaction.
    pub(super) fn records(&self) -> Vec<(i64, &Entry, Option<TransactionResult>)> {
        let mut next_markers = BTreeMap::new();
        let mut records = Vec::new();
        for (&offset, entry) in self.entries.iter().rev() {
            let header = &entry.header;
            if let Some(marker) = entry.marker {
                next_markers.insert(header.producer_id, marker);
            } else if header.is_control() {
                // It clears the state of producers.
            } else if header.is_transactional() {
                let outcome = next_markers.get(&header.producer_id).copied();
                records.push((offset, entry, outcome));
            } else {
                records.push((offset, entry, Some(TransactionResult::Commit)));
            }
        }
        records.reverse();
        records
    }
}
