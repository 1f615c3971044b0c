//! Compaction with an offset map that is too small for the dirty keys.

use std::collections::HashSet;

use proptest::prelude::*;

use super::compaction::{fill, keyed, newest_values};
use super::*;

/// The memory of a map with room for one key.
const ONE_KEY: u64 = 48;

type Batch = (Compression, Vec<(u8, Option<u8>)>);

fn batches() -> impl Strategy<Value = Vec<Batch>> {
    let record = (0..12_u8, prop::option::weighted(0.7, any::<u8>()));
    let codec = prop::sample::select(vec![Compression::None, Compression::Snappy]);
    prop::collection::vec((codec, prop::collection::vec(record, 1..8)), 1..20)
}

fn config(segment_bytes: u32) -> LogConfig {
    LogConfig {
        segment_bytes,
        segment_ms: 1000,
        min_cleanable_dirty_ratio: 0.0,
        delete_retention_ms: 0,
        ..compacted()
    }
}

/// Makes all records of the log compactable.
fn seal(node: &Node, log: &Log) {
    node.wal.sync_all().expect("synced");
    log.advance_high_watermark(log.offsets().flushed_end);
    node.clock.advance(10_000);
    node.manager.maintain().expect("maintained");
}

fn append_sealed(node: &Node, log: &Log, batches: &[Batch]) {
    for (codec, records) in batches {
        let mut builder = BatchBuilder::new(*codec);
        for (key, value) in records {
            let value = value.map(|value| value.to_string());
            let value = value.as_deref().map(str::as_bytes);
            builder.push(START_MS, Some(&[b'a' + key]), value, std::iter::empty());
        }
        append(log, builder.build(), 0).expect("appended");
    }
    seal(node, log);
}

/// Makes passes until nothing is dirty, and checks the log after each. Returns their number.
fn compact_in_passes(log: &Log, now_ms: i64, map_bytes: u64) -> usize {
    let (table, end) = (newest_values(log), log.offsets().log_end);
    let mut passes = 0;
    loop {
        let (before, dirty_start) = (read_all(log), log.lock_maintenance().cleaned_end);
        let is_unfinished = compact_log(log, Some(now_ms), now_ms, map_bytes).expect("compacted");
        passes += 1;
        let cleaned_end = log.lock_maintenance().cleaned_end;
        assert!(cleaned_end > dirty_start, "each pass makes progress");
        assert_eq!(is_unfinished, cleaned_end < end);
        assert_eq!(newest_values(log), table);
        let is_clean = |record: &ReadRecord| record.offset < cleaned_end.get();
        let (clean, dirty): (Vec<_>, Vec<_>) = read_all(log).into_iter().partition(is_clean);
        let keys: HashSet<_> = clean.iter().map(|record| &record.key).collect();
        assert_eq!(keys.len(), clean.len(), "no key occurs twice in {clean:?}");
        let uncovered: Vec<_> = before.into_iter().filter(|it| !is_clean(it)).collect();
        assert_eq!(dirty, uncovered, "what the map has not covered stays");
        if !is_unfinished {
            return passes;
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn passes_with_a_small_map_have_the_same_result_as_one_with_a_large_map(
        rounds in prop::collection::vec(batches(), 1..4),
        segment_bytes in 300..3000_u32,
        map_bytes in ONE_KEY..300,
    ) {
        let nodes = [Node::start(SimDisk::new()), Node::start(SimDisk::new())];
        let logs = nodes.each_ref().map(|node| node.log(LogConfig {
            delete_retention_ms: 1,
            ..config(segment_bytes)
        }));
        for (now_ms, batches) in (START_MS..).zip(&rounds) {
            for (node, log) in nodes.iter().zip(&logs) {
                append_sealed(node, log, batches);
            }
            prop_assert_eq!(compact_in_passes(&logs[0], now_ms, 1 << 20), 1);
            compact_in_passes(&logs[1], now_ms, map_bytes);
            prop_assert_eq!(read_all(&logs[1]), read_all(&logs[0]));
        }
    }
}

#[test]
fn a_pass_ends_where_the_map_is_full_also_within_the_first_batch() {
    let node = Node::start(SimDisk::new());
    let log = node.log(config(2000));
    let records = (0..10).map(|key| (key, Some(1))).collect();
    append_sealed(&node, &log, &[(Compression::None, records)]);
    assert_eq!(compact_in_passes(&log, START_MS, ONE_KEY), 10);
}

#[test]
fn passes_follow_each_other_without_a_pause_and_their_progress_survives_a_crash() {
    let node = Node::start(SimDisk::new());
    let log = node.log(config(2000));
    let records: Vec<_> = (0..10).map(|number| (number % 5, Some(1))).collect();
    fill(&node, &log, &records);
    seal(&node, &log);
    node.manager.set_options(LogManagerOptions {
        cleaner_backoff_ms: 15_000,
        cleaner_dedupe_bytes: ONE_KEY,
        ..manager_options()
    });
    node.manager.compact_due().expect("compacted");
    assert_eq!(read_all(&log).len(), 5);
    drop(log);
    let log = node.crash(1).log(config(2000));
    assert_eq!(log.lock_maintenance().cleaned_end, offset(9));
}

/// A follower can get a tombstone whose horizon has passed, while it still has the deleted record.
#[test]
fn an_expired_tombstone_stays_until_the_map_has_covered_it() {
    let (leader, follower) = (Node::start(SimDisk::new()), Node::start(SimDisk::new()));
    let (original, copy) = (leader.log(config(2000)), follower.log(config(2000)));
    let replicate = |from: Offset| {
        let read = read(&original, from, original.offsets().log_end, 1 << 20).expect("read");
        copy.append_as_follower(from, read.data[0].clone(), Admission::unbounded())
            .expect("appended");
    };
    append_flushed(&leader, &original, keyed(0, Some(1)));
    replicate(offset(0));
    let within_a_batch = vec![(1, Some(1)), (2, Some(1)), (0, None)];
    append_sealed(&leader, &original, &[(Compression::None, within_a_batch)]);
    compact_in_passes(&original, START_MS, 1 << 20);
    replicate(offset(1));
    seal(&follower, &copy);
    assert_eq!(compact_in_passes(&copy, START_MS, ONE_KEY), 4);
    assert_eq!(values(&copy), ["1", "1"]);
}
