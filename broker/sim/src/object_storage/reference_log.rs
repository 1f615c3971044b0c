//! The checker's copy of the committed records of a partition, with the outcome of each. Everything
//! that a client reads, from a disk or from the store, is compared with it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use chronik_base::record::TransactionResult;

use crate::batches::{Batch, Record};
use crate::views::{View, apply};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Open,
    /// Also that of a record outside of transactions.
    Committed,
    Aborted,
    /// Its marker may be in a gap.
    Unknown,
}

#[derive(Clone)]
struct Entry {
    record: Record,
    timestamp_ms: i64,
    producer_id: i64,
    outcome: Outcome,
}

#[derive(Clone, Default)]
pub(super) struct ReferenceLog {
    entries: BTreeMap<i64, Entry>,
    /// The size of each batch, by its last offset.
    batch_bytes: BTreeMap<i64, u64>,
    /// The offset after the last copied batch.
    end: i64,
    /// What retention or compaction has removed before it was copied. This is rare.
    gaps: Vec<Range<i64>>,
    /// The offsets of the entries that are `Open`.
    open: Vec<i64>,
    /// The newest offset of each value.
    offsets: BTreeMap<Bytes, i64>,
}

impl ReferenceLog {
    pub(super) fn end(&self) -> i64 {
        self.end
    }

    /// Appends a batch. Returns the earlier offset of one of its values, if there is any.
    pub(super) fn append(&mut self, batch: &Batch) -> Option<i64> {
        let header = &batch.header;
        let (start, end) = (self.end, header.end().get());
        if header.base_offset > start || header.count <= header.last_offset_delta {
            self.skip_to(end);
        }
        self.end = end;
        self.batch_bytes.insert(end - 1, header.size() as u64);
        if let Some(result) = batch.marker {
            self.end_transaction(header.producer_id, result);
        }
        let mut earlier = None;
        for record in batch.records.iter().filter(|it| it.offset >= start) {
            let outcome = if header.is_transactional() {
                self.open.push(record.offset);
                Outcome::Open
            } else {
                Outcome::Committed
            };
            if !record.value.is_empty() {
                earlier = earlier.max(self.offsets.insert(record.value.clone(), record.offset));
            }
            let entry = Entry {
                record: record.clone(),
                timestamp_ms: header.max_timestamp,
                producer_id: header.producer_id,
                outcome,
            };
            self.entries.insert(record.offset, entry);
        }
        earlier
    }

    fn end_transaction(&mut self, producer_id: i64, result: TransactionResult) {
        self.open.retain(|offset| {
            let entry = self.entries.get_mut(offset).expect("an open entry exists");
            if entry.producer_id == producer_id {
                entry.outcome = match result {
                    TransactionResult::Commit => Outcome::Committed,
                    TransactionResult::Abort => Outcome::Aborted,
                };
            }
            entry.outcome == Outcome::Open
        });
    }

    /// Continues at a later offset, because no replica has the records before it.
    pub(super) fn skip_to(&mut self, offset: i64) {
        if offset <= self.end {
            return;
        }
        self.gaps.push(self.end..offset);
        self.end = offset;
        for offset in self.open.drain(..) {
            let entry = self.entries.get_mut(&offset);
            entry.expect("an open entry exists").outcome = Outcome::Unknown;
        }
    }

    /// Forgets everything from `end` on. The records before it keep their outcomes, also those whose
    /// markers go (rule 8).
    pub(super) fn truncate(&mut self, end: i64) {
        self.skip_to(end);
        self.end = end;
        self.entries.split_off(&end);
        self.batch_bytes.split_off(&end);
        self.open.retain(|offset| *offset < end);
        self.offsets.retain(|_, offset| *offset < end);
        for gap in &mut self.gaps {
            gap.end = gap.end.min(end);
        }
    }

    /// Whether the copy has all records of this range.
    pub(super) fn has(&self, range: Range<i64>) -> bool {
        let overlaps = |gap: &Range<i64>| gap.start.max(range.start) < gap.end.min(range.end);
        range.end <= self.end && !self.gaps.iter().any(overlaps)
    }

    pub(super) fn bytes_from(&self, offset: i64) -> u64 {
        self.batch_bytes.range(offset..).map(|(_, it)| it).sum()
    }

    /// The offset and the timestamp of each record in a range.
    pub(super) fn timestamps(&self, range: Range<i64>) -> impl Iterator<Item = (i64, i64)> {
        let entries = self.entries.range(range.start..range.end.max(range.start));
        entries.map(|(offset, entry)| (*offset, entry.timestamp_ms))
    }

    pub(super) fn value_at(&self, offset: i64) -> Option<&Bytes> {
        Some(&self.entries.get(&offset)?.record.value)
    }

    /// The committed records before `end`.
    pub(super) fn committed(&self, end: i64) -> impl Iterator<Item = &Record> {
        let entries = self.entries.range(..end).map(|(_, entry)| entry);
        let committed = entries.filter(|entry| entry.outcome == Outcome::Committed);
        committed.map(|entry| &entry.record)
    }

    /// The newest committed value of each key.
    pub(super) fn view(&self) -> View {
        let mut view = View::new();
        for Record { offset, key, value } in self.committed(self.end) {
            apply(&mut view, *offset, key.clone(), value.clone());
        }
        view
    }

    /// The outcome of an open transaction according to a response. A follower can be ahead of this
    /// copy, which gets the records of unclean topics only from a leader that is up.
    fn outcome_beyond_end(&self, producer_id: i64, batches: &[Batch]) -> Outcome {
        let marker = batches
            .iter()
            .filter(|it| it.header.base_offset >= self.end && it.header.producer_id == producer_id)
            .find_map(|it| it.marker);
        match marker {
            Some(TransactionResult::Commit) => Outcome::Committed,
            Some(TransactionResult::Abort) => Outcome::Aborted,
            None => Outcome::Open,
        }
    }

    /// Checks the response to a fetch with `read_committed`. It has `batches`, which cover `range`,
    /// and of which a consumer hands on `delivered`. Compaction may have run below `compacted_end`.
    pub(super) fn check_read(
        &self,
        range: Range<i64>,
        batches: &[Batch],
        delivered: &[&Record],
        compacted_end: i64,
    ) -> Result<(), String> {
        let range = range.start..range.end.min(self.end).max(range.start);
        let records = batches.iter().flat_map(|batch| &batch.records);
        let records = records.filter(|record| range.contains(&record.offset));
        let read: BTreeMap<_, _> = records.map(|record| (record.offset, record)).collect();
        let delivered: BTreeSet<_> = delivered.iter().map(|record| record.offset).collect();
        for (&offset, record) in &read {
            let Some(entry) = self.entries.get(&offset) else {
                if self.has(offset..offset + 1) {
                    return Err(format!("offset {offset} has a record, but had none before"));
                }
                continue;
            };
            let (expected, actual) = (&entry.record.value, &record.value);
            if (&entry.record.key, expected) != (&record.key, actual) {
                return Err(format!(
                    "offset {offset} has {actual:?}, but had {expected:?} before"
                ));
            }
            let outcome = match entry.outcome {
                Outcome::Open => self.outcome_beyond_end(entry.producer_id, batches),
                outcome => outcome,
            };
            let problem = match (outcome, delivered.contains(&offset)) {
                (Outcome::Open, _) => "is returned, although its transaction is open",
                (Outcome::Aborted, true) => "is delivered, although it is aborted",
                (Outcome::Committed, false) => "is listed as aborted, although it is committed",
                _ => continue,
            };
            return Err(format!("the record at offset {offset} {problem}"));
        }
        let mut entries = self.entries.range(range);
        match entries.find(|(at, it)| !read.contains_key(at) && !self.may_go(it, compacted_end)) {
            Some((offset, _)) if compacted_end > 0 => Err(format!(
                "the record at offset {offset} is missing. Compaction may only run below {compacted_end}"
            )),
            Some((offset, _)) => Err(format!("the record at offset {offset} is missing")),
            None => Ok(()),
        }
    }

    /// Whether a compaction of the records before `end` may remove this one.
    fn may_go(&self, entry: &Entry, end: i64) -> bool {
        let Record { offset, key, value } = &entry.record;
        let is_replaced = || {
            let mut later = self.entries.range(offset + 1..end).map(|(_, it)| it);
            later.any(|it| it.record.key == key && it.outcome != Outcome::Aborted)
        };
        *offset < end
            && (entry.outcome != Outcome::Committed
                || value.is_empty()
                || is_replaced()
                || !self.has(*offset..end.min(self.end)))
    }
}
