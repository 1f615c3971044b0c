//! The search in one partition. It decides which offset to fetch, and finds the matches in the
//! fetched batches.
//!
//! Fetch reads only forward. So a backward scan fetches a window that ends at its position, and
//! adapts the window to what a response holds.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::record::Compression;
use chronik_base::record::batch::BatchHeader;
use chronik_base::record::compression::decompress;
use chronik_base::record::records::{self, Records};
use chronik_client::records::{Header, next_batch};
use tokio::time::Instant;

use super::content::Parts;
use super::filter::{Filter, Verdict};
use super::transactions::{self, TransactionState};
use super::{
    Direction, Fetched, PartlySearched, Record, STEP_BYTES, STEP_TIME, Search, SkipReason, Skipped,
    Source,
};
use crate::backend::Encoded;
use crate::decoding::{Decoded, LOOKUP_TIME};

/// Larger batches are skipped, in bytes after decompression.
const MAX_BATCH_BYTES: usize = 16 << 20;
/// The most records of a batch that one fetch examines.
const MAX_BATCH_RECORDS: usize = 10_000;
/// Records are decoded in portions of at most this size, also across small batches, because each portion
/// is a request to another process.
const PORTION_RECORDS: usize = 1000;
const PORTION_BYTES: usize = 512 << 10;
/// The first window of a backward scan, in offsets.
const FIRST_WINDOW: i64 = 50;

/// What a step may still use.
#[derive(Debug)]
pub(super) struct Budget {
    pub deadline: Instant,
    pub bytes: usize,
    /// By how much slow decoding may still move the deadline.
    pub extension: Duration,
}

impl Budget {
    pub(super) fn of_step() -> Self {
        Self {
            deadline: Instant::now() + STEP_TIME,
            bytes: STEP_BYTES,
            extension: LOOKUP_TIME,
        }
    }

    pub(super) fn is_spent(&self) -> bool {
        self.bytes == 0 || Instant::now() >= self.deadline
    }

    /// Each step looks its schemas up again. With a slow registry that would leave it no time to search.
    fn excuse(&mut self, decoding: Duration) {
        if decoding > STEP_TIME / 10 {
            let more = decoding.min(self.extension);
            (self.deadline, self.extension) =
                (self.deadline + more, self.extension.saturating_sub(more));
        }
    }

    fn spend(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_sub(bytes);
    }
}

/// A batch after decompression.
struct Batch {
    header: BatchHeader,
    transaction: Option<TransactionState>,
    /// `None` if no record of it is wanted.
    body: Result<Option<Bytes>, String>,
}

/// What a scan meets, in its direction.
enum Item<'a> {
    Record {
        batch: &'a Batch,
        body: &'a Bytes,
        offset: i64,
        record: records::Record<'a>,
    },
    EndOfBatch(Range<i64>),
    Unreadable(Range<i64>, String),
    /// The batch has more records, which another fetch examines.
    Pause,
}

impl<'a> Item<'a> {
    fn encoded(&self) -> [Option<Encoded<'a>>; 2] {
        match self {
            Self::Record { record, .. } => {
                Encoded::of_record([record.key, record.value], record.headers())
            }
            _ => [None; 2],
        }
    }
}

#[derive(Debug)]
pub(super) struct Scan {
    pub partition: i32,
    direction: Direction,
    /// The offsets that have not been examined.
    unread: Range<i64>,
    window: i64,
    /// The matches that have not been returned, in the direction of the scan.
    pub matches: VecDeque<Record>,
    /// It stops examining when it holds this many matches.
    limit: usize,
    pub skipped: Vec<Skipped>,
    /// The offsets of the records that were only partly searched, and the reason for the first.
    doubtful: Vec<i64>,
    first_doubt: String,
    /// Whether all records that it could judge have lacked the fields of the search. `None` before the first.
    pub lacks_fields: Option<bool>,
}

impl Scan {
    pub(super) fn new(
        partition: i32,
        direction: Direction,
        unread: Range<i64>,
        limit: usize,
    ) -> Self {
        Self {
            partition,
            direction,
            unread,
            window: FIRST_WINDOW.min(limit as i64),
            matches: VecDeque::new(),
            limit,
            skipped: Vec::new(),
            doubtful: Vec::new(),
            first_doubt: String::new(),
            lacks_fields: None,
        }
    }

    /// Whether its next match is not known yet.
    pub(super) fn needs_fetch(&self) -> bool {
        self.matches.is_empty() && !self.unread.is_empty()
    }

    pub(super) fn fetch_offset(&self) -> i64 {
        match self.direction {
            Direction::Forward => self.unread.start,
            Direction::Backward => self.unread.start.max(self.unread.end - self.window),
        }
    }

    /// The offsets that a later step has to examine.
    pub(super) fn remaining(&self) -> Range<i64> {
        match (self.matches.front(), self.direction) {
            (None, _) => self.unread.clone(),
            (Some(next), Direction::Forward) => next.offset..self.unread.end,
            (Some(next), Direction::Backward) => self.unread.start..next.offset + 1,
        }
    }

    /// Without the records that a later step meets again.
    pub(super) fn partly_searched(&self) -> Option<PartlySearched> {
        let left = self.remaining();
        let passed = self.doubtful.iter().take_while(|it| !left.contains(it));
        Some(PartlySearched {
            records: passed.clone().count() as i64,
            partition: self.partition,
            offset: *passed.clone().next()?,
            why: self.first_doubt.clone(),
        })
    }

    /// Marks these offsets as examined, and all that come before them in the scan.
    fn pass(&mut self, offsets: Range<i64>) {
        let Range { start, end } = self.unread;
        self.unread = match self.direction {
            Direction::Forward => offsets.end.max(start).min(end)..end,
            Direction::Backward => start..offsets.start.min(end).max(start),
        };
    }

    pub(super) fn skip(&mut self, offsets: Range<i64>, why: String) {
        self.skipped.push(Skipped {
            partition: self.partition,
            first_offset: offsets.start,
            last_offset: offsets.end - 1,
            why: SkipReason::Unreadable(why),
        });
        self.pass(offsets);
    }

    /// Gives up the rest of the partition.
    pub(super) fn abandon(&mut self, why: String) {
        self.skip(self.unread.clone(), why);
    }

    /// Examines the response to a fetch at `fetch_offset`. Unless the window was too large, it
    /// passes at least one offset, whatever is left of the budget.
    pub(super) async fn examine(
        &mut self,
        fetched: &Fetched,
        search: &Search,
        source: &impl Source,
        budget: &mut Budget,
    ) {
        let (from, mut data) = (self.fetch_offset(), fetched.batches.clone());
        budget.spend(data.len());
        let mut batches = Vec::new();
        loop {
            match next_batch(&mut data) {
                Ok(Some(batch)) => batches.push(batch),
                Err(why) if batches.is_empty() => return self.abandon(why.to_string()),
                // A response may end inside a batch. Other damage begins a later response.
                Ok(None) | Err(_) => break,
            }
        }
        // Compaction may have left nothing from here on.
        let end = (batches.last()).map_or(i64::MAX, |(header, _)| offsets_of(header).end);
        if end <= from {
            return self.abandon("the leader sent other offsets".to_owned());
        }
        let states = transactions::states(fetched, &batches);
        let mut batches: Vec<_> = batches.into_iter().zip(states).collect();
        if self.direction == Direction::Backward {
            if end < self.unread.end {
                self.window = ((end - from) / 2).max(1);
                return;
            }
            self.window = self.window.saturating_mul(2);
            batches.reverse();
        }
        let before = self.unread.clone();
        batches.retain(|((header, _), _)| {
            offsets_of(header).end > before.start && header.base_offset < before.end
        });
        let mut batches = batches.into_iter();
        while batches.len() > 0 {
            if self.unread != before && (self.matches.len() >= self.limit || budget.is_spent()) {
                return;
            }
            let (mut group, mut records, bytes_before) = (Vec::new(), 0, budget.bytes);
            for ((header, payload), transaction) in batches.by_ref() {
                let is_hidden = transaction.is_some_and(|it| it != TransactionState::Committed);
                let is_wanted = !(header.is_control() || (is_hidden && search.committed_only));
                let body = is_wanted
                    .then(|| body_of(&header, payload, budget))
                    .transpose();
                group.push(Batch {
                    header,
                    transaction,
                    body,
                });
                records += header.count.max(0) as usize;
                if records >= PORTION_RECORDS
                    || bytes_before - budget.bytes >= PORTION_BYTES
                    || budget.bytes == 0
                {
                    break;
                }
            }
            if !self.examine_group(&group, search, source, budget).await {
                return;
            }
        }
        self.pass(from..end);
    }

    /// Returns whether it has examined all unread records of the batches.
    async fn examine_group(
        &mut self,
        group: &[Batch],
        search: &Search,
        source: &impl Source,
        budget: &mut Budget,
    ) -> bool {
        let mut items = Vec::new();
        for batch in group {
            if items.len() >= MAX_BATCH_RECORDS {
                items.push(Item::Pause);
                break;
            }
            match self.items(batch) {
                Ok(of_batch) => items.extend(of_batch),
                Err(why) => items.push(Item::Unreadable(offsets_of(&batch.header), why)),
            }
        }
        let mut items = items.as_slice();
        while !items.is_empty() {
            let (mut encoded, mut bytes) = (Vec::new(), 0);
            while bytes < PORTION_BYTES
                && let Some(item) = items
                    .get(encoded.len())
                    .filter(|_| encoded.len() < PORTION_RECORDS)
            {
                let parts = item.encoded();
                bytes += parts
                    .iter()
                    .flatten()
                    .map(|it| it.data.len())
                    .sum::<usize>();
                encoded.push(parts);
            }
            let portion;
            (portion, items) = items.split_at(encoded.len());
            let began = Instant::now();
            let decoded = match search.filter {
                Filter::All => vec![[None, None]; portion.len()],
                _ => source.decode(&encoded).await,
            };
            budget.excuse(began.elapsed());
            for (item, decoded) in portion.iter().zip(&decoded) {
                if !self.examine_item(item, decoded, search, budget)
                    || Instant::now() >= budget.deadline
                {
                    return false;
                }
            }
        }
        true
    }

    /// The unread records of a batch, and what follows them.
    fn items<'a>(&self, batch: &'a Batch) -> Result<VecDeque<Item<'a>>, String> {
        let (header, mut items) = (&batch.header, VecDeque::new());
        let mut last = Item::EndOfBatch(offsets_of(header));
        if let Some(body) = batch.body.as_ref().map_err(String::clone)? {
            for record in Records::new(body, header.count) {
                let record = record.map_err(|why| why.to_string())?;
                let offset = header
                    .base_offset
                    .saturating_add(record.offset_delta.into());
                if !self.unread.contains(&offset) {
                    continue;
                }
                let item = Item::Record {
                    batch,
                    body,
                    offset,
                    record,
                };
                match self.direction {
                    Direction::Forward => items.push_back(item),
                    Direction::Backward => items.push_front(item),
                }
                if items.len() > MAX_BATCH_RECORDS {
                    items.pop_back();
                    last = Item::Pause;
                }
            }
        }
        items.push_back(last);
        Ok(items)
    }

    /// Returns whether the scan continues.
    fn examine_item(
        &mut self,
        item: &Item<'_>,
        decoded: &[Decoded; 2],
        search: &Search,
        budget: &mut Budget,
    ) -> bool {
        let mut has_room = true;
        match item {
            Item::Record {
                batch,
                body,
                offset,
                record,
            } => {
                match search.filter.judge(&Parts::new(record, decoded)) {
                    Verdict::Match => {
                        self.lacks_fields = Some(false);
                        let owned = |bytes: &[u8]| body.slice_ref(bytes);
                        let headers = record.headers().take(search.max_headers);
                        // An empty header has 2 bytes in a batch, and many more here.
                        let header_bytes = headers.clone().count() * size_of::<Header>();
                        budget.spend(header_bytes);
                        has_room = header_bytes == 0 || budget.bytes > 0;
                        self.matches.push_back(Record {
                            partition: self.partition,
                            offset: *offset,
                            timestamp_ms: batch.header.record_timestamp(record.timestamp_delta),
                            key: record.key.map(owned),
                            value: record.value.map(owned),
                            headers: headers
                                .map(|(name, value)| (owned(name), value.map(owned)))
                                .collect(),
                            header_count: record.headers().count(),
                            batch: batch.header,
                            transaction: batch.transaction,
                        });
                    }
                    Verdict::NoMatch => self.lacks_fields = Some(false),
                    Verdict::LacksFields => self.lacks_fields = self.lacks_fields.or(Some(true)),
                    Verdict::Unsure(why) => {
                        if self.doubtful.is_empty() {
                            why.clone_into(&mut self.first_doubt);
                        }
                        self.doubtful.push(*offset);
                    }
                }
                self.pass(*offset..offset + 1);
            }
            Item::EndOfBatch(offsets) => self.pass(offsets.clone()),
            Item::Unreadable(offsets, why) => self.skip(offsets.clone(), why.clone()),
            Item::Pause => return false,
        }
        has_room && self.matches.len() < self.limit
    }
}

fn offsets_of(header: &BatchHeader) -> Range<i64> {
    header.base_offset..header.last_offset().saturating_add(1)
}

fn body_of(header: &BatchHeader, payload: Bytes, budget: &mut Budget) -> Result<Bytes, String> {
    let codec = header.compression();
    if codec == Compression::None {
        return Ok(payload);
    }
    let mut body = Vec::new();
    let outcome = decompress(codec, &payload, MAX_BATCH_BYTES, &mut body);
    budget.spend(if outcome.is_ok() {
        body.len()
    } else {
        MAX_BATCH_BYTES
    });
    outcome.map_err(|why| why.to_string())?;
    Ok(body.into())
}
