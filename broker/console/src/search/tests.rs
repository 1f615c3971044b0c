//! Searches in logs that are kept in memory.

use std::cell::Cell;

use chronik_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use chronik_base::record::batch::set_offset_and_epoch;
use chronik_base::record::{BatchBuilder, Compression, EndTransactionMarker, TransactionResult};
use proptest::prelude::*;

use super::*;

/// Names the only schema that [`Logs`] knows. Its records are JSON with every bit inverted.
pub(super) const SCHEMA_PREFIX: [u8; 5] = [0, 0, 0, 0, 7];

/// The batches of each partition, with their offsets.
#[derive(Debug, Default)]
pub(super) struct Logs {
    partitions: BTreeMap<i32, Vec<(Range<i64>, Bytes)>>,
    /// The size at which a response is cut, even inside a batch.
    pub(super) response_bytes: usize,
    aborted: BTreeSet<(i64, i64)>,
    last_stable_offset: i64,
    fetches: Cell<usize>,
    /// How long the first decoding takes.
    lookup_time: Cell<Duration>,
}

impl Logs {
    /// Appends a batch after a gap, such as compaction leaves. A record's timestamp is its offset.
    pub(super) fn append(
        &mut self,
        partition: i32,
        gap: i64,
        codec: Compression,
        values: &[impl AsRef<[u8]>],
    ) -> i64 {
        let (base, mut batch) = (self.end(partition) + gap, BatchBuilder::new(codec));
        for (offset, value) in (base..).zip(values) {
            batch.push(offset, None, Some(value.as_ref()), std::iter::empty());
        }
        self.append_batch(partition, gap, batch)
    }

    pub(super) fn append_batch(&mut self, partition: i32, gap: i64, batch: BatchBuilder) -> i64 {
        let (base, count) = (self.end(partition) + gap, batch.count() as i64);
        let mut batch = batch.build().to_vec();
        set_offset_and_epoch(&mut batch, Offset::new(base), LeaderEpoch::new(0));
        self.partitions
            .entry(partition)
            .or_default()
            .push((base..base + count, batch.into()));
        base
    }

    fn end(&self, partition: i32) -> i64 {
        let last = self.partitions.get(&partition).and_then(|log| log.last());
        last.map_or(0, |(offsets, _)| offsets.end)
    }

    fn search(&self, direction: Direction, text: &str, limit: usize) -> Search {
        self.search_with(direction, Filter::Text(text.to_owned()), limit)
    }

    pub(super) fn search_with(&self, direction: Direction, filter: Filter, limit: usize) -> Search {
        let ranges = self
            .partitions
            .keys()
            .map(|index| (*index, 0..self.end(*index)));
        Search {
            limit,
            ..Search::new(direction, ranges.collect(), filter)
        }
    }
}

impl Source for Logs {
    async fn fetch(&self, partition: i32, offset: i64, _: usize) -> Result<Fetched, Failure> {
        self.fetches.set(self.fetches.get() + 1);
        let log = self.partitions.get(&partition);
        let log = log.ok_or_else(|| Failure::unavailable("no leader"))?;
        let batches = log.iter().filter(|(offsets, _)| offsets.end > offset);
        let first = batches.clone().next().map_or(0, |(_, batch)| batch.len());
        let bytes = batches.flat_map(|(_, batch)| batch.iter().copied());
        Ok(Fetched {
            batches: bytes.take(self.response_bytes.max(first)).collect(),
            aborted: self.aborted.clone(),
            last_stable_offset: self.last_stable_offset,
            high_watermark: self.end(partition),
        })
    }

    async fn decode(&self, records: &[[Option<Encoded<'_>>; 2]]) -> Vec<[Decoded; 2]> {
        if !self.lookup_time.get().is_zero() {
            tokio::time::sleep(self.lookup_time.take()).await;
        }
        let decode = |part: Encoded<'_>| {
            let inverted = part
                .data
                .strip_prefix(&SCHEMA_PREFIX)
                .ok_or("unknown schema".to_owned());
            let json =
                inverted.map(|it| String::from_utf8(it.iter().map(|it| !it).collect()).unwrap());
            part.schema_id().and(Some(json))
        };
        records
            .iter()
            .map(|parts| parts.map(|it| it.and_then(decode)))
            .collect()
    }
}

pub(super) fn step(search: &Search, logs: &Logs, bytes: usize) -> Step {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    let deadline = Instant::now() + Duration::from_hours(1);
    let step = search.step_within(
        logs,
        Budget {
            deadline,
            bytes,
            ..Budget::of_step()
        },
    );
    runtime.unwrap().block_on(step).unwrap()
}

/// Follows the cursors to the end.
pub(super) fn all_steps(mut search: Search, logs: &Logs, bytes: usize) -> Vec<Step> {
    let mut steps = Vec::new();
    for _ in 0..10_000 {
        let step = step(&search, logs, bytes);
        assert!(step.records.len() <= search.limit && step.skipped.is_empty());
        search.resume(&step.cursor.to_string().parse().unwrap());
        steps.push(step);
        if steps.last().unwrap().remaining == 0 {
            return steps;
        }
    }
    panic!("the search does not end");
}

/// The offset and partition of each record that a search finds.
fn all_records(search: Search, logs: &Logs, bytes: usize) -> Vec<(i64, i32)> {
    let records = all_steps(search, logs, bytes)
        .into_iter()
        .flat_map(|it| it.records);
    records.map(|it| (it.offset, it.partition)).collect()
}

proptest! {
    #[test]
    fn the_steps_return_each_match_once_and_in_order(
        batches in prop::collection::vec(
            (0..3, prop_oneof![Just(0), 0..200_i64], any::<bool>(), prop::collection::vec("[ab]{2}", 1..12)),
            1..25,
        ),
        is_forward: bool,
        limit in 1..30_usize,
        response_bytes in 0..600_usize,
        budget in prop_oneof![Just(STEP_BYTES), 1..2000_usize],
    ) {
        let mut logs = Logs { response_bytes, ..Logs::default() };
        let mut expected = Vec::new();
        for (partition, gap, is_compressed, values) in &batches {
            let codec = if *is_compressed { Compression::Snappy } else { Compression::None };
            let base = logs.append(*partition, *gap, codec, values);
            let matches = (base..).zip(values).filter(|(_, value)| *value == "ab");
            expected.extend(matches.map(|(offset, _)| (offset, *partition)));
        }
        expected.sort_unstable();
        let direction = if is_forward { Direction::Forward } else { Direction::Backward };
        let mut found = all_records(logs.search(direction, "ab", limit), &logs, budget);
        if !is_forward {
            found.reverse();
        }
        if budget != STEP_BYTES {
            // A step that is cut short returns what it has, so only each partition is in order.
            found.sort_by_key(|(_, partition)| *partition);
            expected.sort_by_key(|(_, partition)| *partition);
        }
        prop_assert_eq!(found, expected);
    }

    #[test]
    fn any_response_ends_the_step(data: Vec<u8>, is_forward: bool) {
        let mut logs = Logs::default();
        logs.partitions.insert(0, vec![(0..1000, data.into())]);
        let direction = if is_forward { Direction::Forward } else { Direction::Backward };
        prop_assert_eq!(step(&logs.search(direction, "a", 10), &logs, STEP_BYTES).remaining, 0);
    }
}

#[test]
fn a_batch_that_is_too_large_is_skipped_with_a_notice() {
    let mut logs = Logs::default();
    logs.append(0, 0, Compression::None, &["a"]);
    logs.append(0, 0, Compression::Zstd, &[vec![b'a'; 17 << 20]]);
    logs.append(0, 0, Compression::None, &["a"]);
    let step = step(&logs.search(Direction::Forward, "a", 10), &logs, STEP_BYTES);
    assert_eq!(
        step.records.iter().map(|it| it.offset).collect::<Vec<_>>(),
        [0, 2]
    );
    assert_eq!(step.skipped[0].first_offset, 1);
    let why = &step.skipped[0].why;
    assert!(why.to_string().contains("larger than the limit"));
    assert_eq!(serde_json::json!(why), why.to_string());
}

#[test]
fn a_step_ends_when_its_bytes_are_spent() {
    let mut logs = Logs::default();
    for _ in 0..100 {
        logs.append(0, 0, Compression::None, &[[b'x'; 1000]]);
    }
    let step = step(&logs.search(Direction::Forward, "a", 10), &logs, 10_000);
    assert_eq!((logs.fetches.get(), step.remaining), (10, 90));
}

#[test]
fn a_partition_that_fails_is_named_and_the_others_are_shown() {
    let mut logs = Logs::default();
    logs.append(0, 0, Compression::None, &["a"]);
    let mut search = logs.search(Direction::Backward, "a", 10);
    search.ranges.insert(1, 0..5);
    let step = step(&search, &logs, STEP_BYTES);
    assert_eq!((step.records.len(), step.skipped[0].partition), (1, 1));
}

#[test]
fn a_batch_with_very_many_records_is_searched_to_its_end() {
    let mut logs = Logs::default();
    let mut values = vec!["x"; 25_000];
    (values[0], values[24_999]) = ("a", "a");
    logs.append(0, 0, Compression::None, &values);
    for direction in [Direction::Forward, Direction::Backward] {
        assert_eq!(
            all_records(logs.search(direction, "a", 10), &logs, STEP_BYTES).len(),
            2
        );
    }
}

#[test]
fn records_have_the_outcome_of_their_transactions_also_after_an_open_one() {
    use TransactionResult::{Abort, Commit};
    use TransactionState::{Aborted, Committed, Open, Unknown};
    let mut logs = Logs::default();
    let epoch = ProducerEpoch::new(0);
    // A producer writes a record, or ends its transaction.
    let events = [
        (1, None),
        (2, None),
        (1, Some(Commit)),
        (2, Some(Abort)),
        (2, None),
        (2, Some(Commit)),
        (3, None),
        (1, None),
        (2, None),
        (4, None),
        (1, Some(Abort)),
        (2, Some(Commit)),
    ];
    for (producer, result) in events {
        let producer = ProducerId::new(producer);
        let batch = match result {
            None => BatchBuilder::new(Compression::None)
                .transactional(producer, epoch, 0)
                .record(0, None, None),
            Some(result) => {
                let marker = EndTransactionMarker {
                    result,
                    coordinator_epoch: 0,
                };
                BatchBuilder::transaction_marker(0, producer, epoch, marker)
            }
        };
        logs.append_batch(0, 0, batch);
    }
    (logs.aborted, logs.last_stable_offset, logs.response_bytes) = ([(2, 1)].into(), 6, 1 << 20);
    let states = |logs: &Logs, first, committed_only| {
        let mut search = logs.search_with(Direction::Forward, Filter::All, 20);
        (search.ranges, search.committed_only) = ([(0, first..12)].into(), committed_only);
        let records = step(&search, logs, STEP_BYTES).records;
        records
            .iter()
            .map(|it| it.transaction.unwrap())
            .collect::<Vec<_>>()
    };
    assert_eq!(
        states(&logs, 0, false),
        [
            Committed, Aborted, Committed, Open, Aborted, Committed, Open
        ]
    );
    assert_eq!(states(&logs, 0, true), [Committed; 3]);
    logs.response_bytes = 0;
    assert_eq!(states(&logs, 6, false), [Open, Unknown, Unknown, Unknown]);
}

#[tokio::test(start_paused = true)]
async fn a_slow_schema_registry_leaves_a_step_its_time() {
    let mut logs = Logs::default();
    logs.append(0, 0, Compression::None, &vec!["x"; 3000]);
    logs.lookup_time.set(crate::decoding::LOOKUP_TIME);
    let step = logs.search(Direction::Forward, "a", 10).step(&logs).await;
    assert_eq!(step.unwrap().remaining, 0);
}

#[test]
fn the_headers_that_a_step_holds_count_towards_its_bytes() {
    let (mut logs, mut batch) = (Logs::default(), BatchBuilder::new(Compression::None));
    for _ in 0..100 {
        batch.push(0, None, None, std::iter::repeat_n((&b""[..], None), 200));
    }
    logs.append_batch(0, 0, batch);
    let search = logs.search_with(Direction::Forward, Filter::All, 100);
    assert!(step(&search, &logs, 100_000).records.len() < 10);
    assert_eq!(all_records(search, &logs, 100_000).len(), 100);
}
