//! The search in one partition. It decides which offset to fetch, and finds the matches in the
//! fetched batches. It does no I/O.
//!
//! Fetch reads only forward. So a backward scan fetches a window that ends at its position, and
//! adapts the window to what a response holds.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use chronik_base::record::Compression;
use chronik_base::record::batch::BatchHeader;
use chronik_base::record::compression::decompress;
use chronik_base::record::records::{self, Records};
use chronik_client::records::next_batch;
use tokio::time::Instant;

use super::filter::Filter;
use super::{Direction, Record, STEP_BYTES, STEP_TIME, Skipped};

/// Larger batches are skipped, in bytes after decompression.
const MAX_BATCH_BYTES: usize = 16 << 20;
/// The most records of a batch that one fetch examines.
const MAX_BATCH_RECORDS: usize = 10_000;
const MAX_HEADERS: usize = 200;
/// The first window of a backward scan, in offsets.
const FIRST_WINDOW: i64 = 50;

/// What a step may still use.
#[derive(Debug)]
pub(super) struct Budget {
    pub deadline: Instant,
    pub bytes: usize,
}

impl Budget {
    pub(super) fn of_step() -> Self {
        Self {
            deadline: Instant::now() + STEP_TIME,
            bytes: STEP_BYTES,
        }
    }

    pub(super) fn is_spent(&self) -> bool {
        self.bytes == 0 || Instant::now() >= self.deadline
    }

    fn spend(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_sub(bytes);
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
            why,
        });
        self.pass(offsets);
    }

    /// Gives up the rest of the partition.
    pub(super) fn abandon(&mut self, why: String) {
        self.skip(self.unread.clone(), why);
    }

    /// Examines the response to a fetch at `fetch_offset`. Unless the window was too large, it
    /// passes at least one offset, whatever is left of the budget.
    pub(super) fn examine(&mut self, mut data: Bytes, filter: &Filter, budget: &mut Budget) {
        let from = self.fetch_offset();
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
        if self.direction == Direction::Backward {
            if end < self.unread.end {
                self.window = ((end - from) / 2).max(1);
                return;
            }
            self.window = self.window.saturating_mul(2);
            batches.reverse();
        }
        let before = self.unread.clone();
        for (header, payload) in batches {
            let offsets = offsets_of(&header);
            if offsets.end <= self.unread.start || offsets.start >= self.unread.end {
                continue;
            }
            if self.unread != before && self.is_done(budget) {
                return;
            }
            match self.examine_batch(&header, &payload, filter, budget) {
                Ok(true) => self.pass(offsets),
                Ok(false) => return,
                Err(why) => self.skip(offsets, why),
            }
        }
        self.pass(from..end);
    }

    fn is_done(&self, budget: &Budget) -> bool {
        self.matches.len() >= self.limit || budget.is_spent()
    }

    /// Returns whether it has examined all unread records of the batch.
    fn examine_batch(
        &mut self,
        header: &BatchHeader,
        payload: &Bytes,
        filter: &Filter,
        budget: &mut Budget,
    ) -> Result<bool, String> {
        if header.is_control() {
            return Ok(true);
        }
        let body = match header.compression() {
            Compression::None => payload.clone(),
            codec => {
                let mut body = Vec::new();
                let outcome = decompress(codec, payload, MAX_BATCH_BYTES, &mut body);
                budget.spend(if outcome.is_ok() {
                    body.len()
                } else {
                    MAX_BATCH_BYTES
                });
                outcome.map_err(|why| why.to_string())?;
                Bytes::from(body)
            }
        };
        let (mut candidates, mut is_whole) = (VecDeque::new(), true);
        for record in Records::new(&body, header.count) {
            let record = record.map_err(|why| why.to_string())?;
            let offset = header
                .base_offset
                .saturating_add(record.offset_delta.into());
            if !self.unread.contains(&offset) {
                continue;
            }
            match self.direction {
                Direction::Forward => candidates.push_back((offset, record)),
                Direction::Backward => candidates.push_front((offset, record)),
            }
            if candidates.len() > MAX_BATCH_RECORDS {
                candidates.pop_back();
                is_whole = false;
            }
        }
        for (offset, record) in candidates {
            if is_match(filter, &record) {
                let found = self.found(header, &body, offset, &record);
                self.matches.push_back(found);
            }
            self.pass(offset..offset + 1);
            if self.matches.len() >= self.limit || Instant::now() >= budget.deadline {
                return Ok(false);
            }
        }
        Ok(is_whole)
    }

    fn found(
        &self,
        header: &BatchHeader,
        body: &Bytes,
        offset: i64,
        record: &records::Record<'_>,
    ) -> Record {
        let owned = |bytes: &[u8]| body.slice_ref(bytes);
        let headers = record.headers().take(MAX_HEADERS);
        Record {
            partition: self.partition,
            offset,
            timestamp_ms: header.record_timestamp(record.timestamp_delta),
            key: record.key.map(owned),
            value: record.value.map(owned),
            headers: headers
                .map(|(name, value)| (owned(name), value.map(owned)))
                .collect(),
            header_count: record.headers().count(),
            batch: *header,
        }
    }
}

fn offsets_of(header: &BatchHeader) -> Range<i64> {
    header.base_offset..header.last_offset().saturating_add(1)
}

fn is_match(filter: &Filter, record: &records::Record<'_>) -> bool {
    let headers = record.headers().take(MAX_HEADERS);
    let headers = headers.flat_map(|(name, value)| [Some(name), value]);
    let mut parts = [record.key, record.value].into_iter().flatten();
    matches!(filter, Filter::All)
        || parts.any(|part| filter.matches(part))
        || filter.matches_headers(headers.flatten())
}
