//! Reads and searches the records of a topic in bounded steps. Each step returns a [`Cursor`], with
//! which the page asks for the next one. So a search ends when its page is closed, and the node
//! keeps nothing between steps.
//!
//! `source` fetches batches, and `scan` examines those of one partition with a `filter`. `syntax` parses
//! the `condition`s of a search for fields.

mod condition;
mod content;
mod filter;
#[cfg(test)]
mod filter_tests;
#[cfg(test)]
mod number_tests;
mod period;
mod scan;
mod source;
mod syntax;
#[cfg(test)]
mod tests;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};
use std::ops::Range;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::record::batch::BatchHeader;
pub(crate) use filter::Filter;
use futures::future::join_all;
use scan::{Budget, Scan};
use serde::{Serialize, Serializer};
pub(crate) use source::TopicSource;
use tokio::time::{Instant, timeout_at};
pub(crate) use transactions::TransactionState;

use crate::backend::Encoded;
use crate::decoding::Decoded;
use crate::failure::Failure;

/// With the time to render it, a step ends within two seconds.
const STEP_TIME: Duration = Duration::from_millis(1500);
/// The bytes that a step may fetch and decompress.
const STEP_BYTES: usize = 64 << 20;
const CONCURRENT_FETCHES: usize = 8;
const MAX_HEADERS: usize = 200;
/// The size of a fetch, in bytes. It is smaller if there are many partitions, so that a step reaches
/// all of them.
const FETCH_BYTES: Range<usize> = 16 << 10..1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    Forward,
    Backward,
}

#[derive(Debug, Clone)]
pub(crate) struct Record {
    pub partition: i32,
    pub offset: i64,
    pub timestamp_ms: i64,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    /// The first of `header_count`.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
    pub header_count: usize,
    pub batch: BatchHeader,
    /// `None` if it is in no transaction.
    pub transaction: Option<TransactionState>,
}

impl Record {
    pub(crate) fn encoded(&self) -> [Option<Encoded<'_>>; 2] {
        let headers = self
            .headers
            .iter()
            .map(|(name, value)| (&name[..], value.as_deref()));
        Encoded::of_record([self.key.as_deref(), self.value.as_deref()], headers)
    }
}

/// Records that may match, because not all of them could be searched.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct PartlySearched {
    pub records: i64,
    /// One of them, and the reason for that one.
    pub partition: i32,
    pub offset: i64,
    pub why: String,
}

/// Offsets that could not be searched.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Skipped {
    pub partition: i32,
    pub first_offset: i64,
    pub last_offset: i64,
    pub why: SkipReason,
}

/// Why offsets were skipped. In JSON it is a sentence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SkipReason {
    /// The live view can't keep up.
    TooFast,
    Unreadable(String),
}

impl Display for SkipReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TooFast => "more records arrived than one update of the live view has",
            Self::Unreadable(why) => why,
        })
    }
}

impl Serialize for SkipReason {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// An offset in each partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Cursor(pub BTreeMap<i32, i64>);

impl Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (partition, offset) in &self.0 {
            write!(f, "{partition}-{offset}_")?;
        }
        f.write_str("1")
    }
}

impl FromStr for Cursor {
    type Err = ();

    /// The last part is the version of the format. It also keeps an empty cursor from being empty
    /// text.
    fn from_str(text: &str) -> Result<Self, ()> {
        let entry = |entry: &str| {
            let (partition, offset) = entry.split_once('-')?;
            Some((partition.parse().ok()?, offset.parse().ok()?))
        };
        let entries = text.strip_suffix('1').ok_or(())?.split_terminator('_');
        entries
            .map(entry)
            .collect::<Option<_>>()
            .map(Self)
            .ok_or(())
    }
}

/// Batches of a partition, and what its leader says about their transactions.
#[derive(Debug, Default)]
pub(crate) struct Fetched {
    pub batches: Bytes,
    /// The producer ids and first offsets of the aborted transactions below the last stable offset.
    pub aborted: BTreeSet<(i64, i64)>,
    pub last_stable_offset: i64,
    pub high_watermark: i64,
}

/// Where the batches of a topic come from.
pub(crate) trait Source {
    /// The batches from the one with this offset on. The first is whole, whatever its size.
    async fn fetch(
        &self,
        partition: i32,
        offset: i64,
        max_bytes: usize,
    ) -> Result<Fetched, Failure>;

    /// Decodes the key and the value of each record.
    async fn decode(&self, records: &[[Option<Encoded<'_>>; 2]]) -> Vec<[Decoded; 2]>;
}

#[derive(Debug)]
pub(crate) struct Search {
    pub direction: Direction,
    /// The offsets to examine, by partition.
    pub ranges: BTreeMap<i32, Range<i64>>,
    pub filter: Filter,
    /// Whether records are left out unless their transaction is known to be committed.
    pub committed_only: bool,
    /// The most records that a step returns.
    pub limit: usize,
    /// The most headers that it returns of a record. It searches all.
    pub max_headers: usize,
}

#[derive(Debug)]
pub(crate) struct Step {
    /// Each partition's in the order of their offsets, and merged by their timestamps.
    pub records: Vec<Record>,
    pub skipped: Vec<Skipped>,
    pub partly_searched: Option<PartlySearched>,
    /// Whether it has examined records, and none had the fields of the search. A name may be misspelt then.
    pub lacks_fields: bool,
    /// Where the partitions continue that have offsets left.
    pub cursor: Cursor,
    /// The number of those offsets.
    pub remaining: i64,
}

impl Search {
    /// Its steps return one record.
    pub(crate) fn new(
        direction: Direction,
        ranges: BTreeMap<i32, Range<i64>>,
        filter: Filter,
    ) -> Self {
        Self {
            direction,
            ranges,
            filter,
            committed_only: false,
            limit: 1,
            max_headers: MAX_HEADERS,
        }
    }

    /// Leaves out what the steps before this cursor have examined.
    pub(crate) fn resume(&mut self, cursor: &Cursor) {
        self.ranges.retain(|partition, range| {
            let Some(position) = cursor.0.get(partition) else {
                return false;
            };
            match self.direction {
                Direction::Forward => range.start = range.start.max(*position),
                Direction::Backward => range.end = range.end.min(*position),
            }
            !range.is_empty()
        });
    }

    /// The number of offsets to examine.
    pub(crate) fn size(&self) -> i64 {
        let sizes = self.ranges.values().map(|it| (it.end - it.start).max(0));
        sizes.fold(0, i64::saturating_add)
    }

    pub(crate) async fn step(&self, source: &impl Source) -> Result<Step, Failure> {
        self.step_within(source, Budget::of_step()).await
    }

    async fn step_within(&self, source: &impl Source, mut budget: Budget) -> Result<Step, Failure> {
        let scan = |(partition, range): (&i32, &Range<i64>)| {
            Scan::new(*partition, self.direction, range.clone(), self.limit)
        };
        let mut scans: Vec<Scan> = self.ranges.iter().map(scan).collect();
        let mut records = Vec::new();
        while records.len() < self.limit {
            // A partition without a known next match may have the record that comes first.
            if scans.iter().any(Scan::needs_fetch) && !budget.is_spent() {
                self.fetch_round(source, &mut scans, &mut budget).await?;
            } else if let Some(record) = self.take_next(&mut scans) {
                records.push(record);
            } else {
                break;
            }
        }
        let mut step = Step {
            records,
            skipped: Vec::new(),
            partly_searched: None,
            lacks_fields: scans
                .iter()
                .filter_map(|it| it.lacks_fields)
                .min()
                .unwrap_or(false),
            cursor: Cursor::default(),
            remaining: 0,
        };
        for mut scan in scans {
            let left = scan.remaining();
            // A later step meets again what lies beyond the cursor.
            scan.skipped
                .retain(|it| !left.contains(&it.first_offset) || !left.contains(&it.last_offset));
            step.skipped.append(&mut scan.skipped);
            if let Some(partly) = scan.partly_searched() {
                let none_yet = PartlySearched {
                    records: 0,
                    ..partly.clone()
                };
                step.partly_searched.get_or_insert(none_yet).records += partly.records;
            }
            if !left.is_empty() {
                let position = match self.direction {
                    Direction::Forward => left.start,
                    Direction::Backward => left.end,
                };
                step.cursor.0.insert(scan.partition, position);
                step.remaining = step.remaining.saturating_add(left.end - left.start);
            }
        }
        Ok(step)
    }

    /// Fetches once for each partition that needs it.
    async fn fetch_round(
        &self,
        source: &impl Source,
        scans: &mut [Scan],
        budget: &mut Budget,
    ) -> Result<(), Failure> {
        let max_bytes =
            (STEP_BYTES / 4 / scans.len().max(1)).clamp(FETCH_BYTES.start, FETCH_BYTES.end);
        let mut waiting: Vec<&mut Scan> = scans.iter_mut().filter(|it| it.needs_fetch()).collect();
        for group in waiting.chunks_mut(CONCURRENT_FETCHES) {
            if budget.is_spent() {
                break;
            }
            let mut pending: Vec<&mut Scan> = group.iter_mut().map(|it| &mut **it).collect();
            // A window that was too large is tried again at once. Otherwise a step could spend its
            // bytes on such attempts, and the next one would begin the same way.
            while !pending.is_empty() && Instant::now() < budget.deadline {
                pending = self.fetch_each(source, pending, max_bytes, budget).await?;
            }
        }
        Ok(())
    }

    /// Returns the scans that have not moved.
    async fn fetch_each<'a>(
        &self,
        source: &impl Source,
        scans: Vec<&'a mut Scan>,
        max_bytes: usize,
        budget: &mut Budget,
    ) -> Result<Vec<&'a mut Scan>, Failure> {
        let mut fetches = Vec::new();
        for scan in &scans {
            let fetch = source.fetch(scan.partition, scan.fetch_offset(), max_bytes);
            fetches.push(timeout_at(budget.deadline, fetch));
        }
        let responses = join_all(fetches).await;
        let mut unmoved = Vec::new();
        for (scan, response) in scans.into_iter().zip(responses) {
            let before = scan.remaining();
            match response {
                Ok(Ok(fetched)) => scan.examine(&fetched, self, source, budget).await,
                Ok(Err(why)) if why.is_forbidden() => return Err(why),
                Ok(Err(why)) => scan.abandon(why.message),
                // The next step asks again.
                Err(_elapsed) => {}
            }
            if scan.needs_fetch() && scan.remaining() == before {
                unmoved.push(scan);
            }
            // Other pages share this thread.
            tokio::task::yield_now().await;
        }
        Ok(unmoved)
    }

    fn take_next(&self, scans: &mut [Scan]) -> Option<Record> {
        let with_match = scans.iter_mut().filter(|scan| !scan.matches.is_empty());
        let time = |scan: &&mut Scan| scan.matches.front().map(|it| it.timestamp_ms);
        let first = match self.direction {
            Direction::Forward => with_match.min_by_key(time),
            Direction::Backward => with_match.max_by_key(time),
        };
        first?.matches.pop_front()
    }
}

/// Examines a response in both directions, for the fuzz target. Every record counts as its own JSON.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn examine(response: Bytes, filter: Filter) {
    struct Verbatim;
    impl Source for Verbatim {
        async fn fetch(&self, _: i32, _: i64, _: usize) -> Result<Fetched, Failure> {
            Ok(Fetched::default())
        }

        async fn decode(&self, records: &[[Option<Encoded<'_>>; 2]]) -> Vec<[Decoded; 2]> {
            let json = |it: Encoded<'_>| {
                it.schema_id()
                    .map(|_| Ok(String::from_utf8_lossy(it.data).into_owned()))
            };
            records
                .iter()
                .map(|parts| parts.map(|it| it.and_then(json)))
                .collect()
        }
    }
    let fetched = Fetched {
        batches: response,
        ..Fetched::default()
    };
    let search = Search::new(Direction::Forward, BTreeMap::new(), filter);
    for direction in [Direction::Forward, Direction::Backward] {
        let (mut scan, mut budget) = (Scan::new(0, direction, 0..40, 10), Budget::of_step());
        let done = futures::FutureExt::now_or_never(scan.examine(
            &fetched,
            &search,
            &Verbatim,
            &mut budget,
        ));
        assert!(done.is_some() && scan.remaining().start >= 0 && scan.remaining().end <= 40);
    }
}
