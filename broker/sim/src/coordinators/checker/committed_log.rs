//! The checker's copy of the committed records of a partition, with the outcome of each.

use std::collections::BTreeMap;

use chronik_base::record::TransactionResult;

use crate::batches::{Batch, Record};

pub(super) struct LogEntry {
    pub(super) record: Record,
    /// `None` while its transaction is open. A record outside of transactions counts as committed.
    pub(super) result: Option<TransactionResult>,
    /// The offset of its marker, or its own if it has none.
    pub(super) decided_at: i64,
}

impl LogEntry {
    pub(super) fn is_committed(&self) -> bool {
        self.result == Some(TransactionResult::Commit)
    }
}

struct OpenTransaction {
    first_offset: i64,
    epoch: i16,
    /// The positions of its records among the entries of the log.
    entries: Vec<usize>,
}

#[derive(Default)]
pub(super) struct CommittedLog {
    pub(super) topic: String,
    /// The topic and the index of the partition.
    pub(super) name: String,
    pub(super) entries: Vec<LogEntry>,
    /// The offset after the last copied batch.
    pub(super) end: i64,
    /// The highest high watermark of any replica. It is above `end` if that replica has crashed
    /// before it was read.
    pub(super) high_watermark: i64,
    /// Whether compaction has removed a record before it was copied. This is rare.
    has_gaps: bool,
    /// By producer id.
    open: BTreeMap<i64, OpenTransaction>,
}

impl CommittedLog {
    pub(super) fn new(topic: &str, index: i32) -> Self {
        Self {
            topic: topic.to_owned(),
            name: format!("{topic}-{index}"),
            ..Self::default()
        }
    }

    /// Whether this copy has every record that was committed so far.
    pub(super) fn is_complete(&self) -> bool {
        !self.has_gaps && self.end >= self.high_watermark
    }

    /// The first offset and the producer id of the oldest open transaction.
    pub(super) fn first_open(&self) -> Option<(i64, i64)> {
        let open = self.open.iter();
        open.map(|(id, open)| (open.first_offset, *id)).min()
    }

    pub(super) fn append(&mut self, batch: &Batch) -> Result<(), String> {
        let header = &batch.header;
        let (producer, offset) = (header.producer_id, header.base_offset);
        self.has_gaps |= header.end().get() - self.end != i64::from(header.count);
        self.end = header.end().get();
        if header.is_control() {
            let ended = self.open.remove(&producer);
            for index in ended.into_iter().flat_map(|ended| ended.entries) {
                let entry = &mut self.entries[index];
                (entry.result, entry.decided_at) = (batch.marker, offset);
            }
            return Ok(());
        }
        let first_entry = self.entries.len();
        self.entries
            .extend(batch.records.iter().map(|record| LogEntry {
                record: record.clone(),
                result: (!header.is_transactional()).then_some(TransactionResult::Commit),
                decided_at: record.offset,
            }));
        if !header.is_transactional() {
            return Ok(());
        }
        let open = self.open.entry(producer).or_insert(OpenTransaction {
            first_offset: offset,
            epoch: header.producer_epoch,
            entries: Vec::new(),
        });
        open.entries.extend(first_entry..self.entries.len());
        if open.epoch == header.producer_epoch {
            return Ok(());
        }
        Err(format!(
            "{}: the transaction of producer {producer} with epoch {} from offset {} has no marker, and epoch {} follows at offset {offset}",
            self.name, open.epoch, open.first_offset, header.producer_epoch
        ))
    }
}
