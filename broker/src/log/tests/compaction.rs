//! Compaction keeps the newest record of each key, and tombstones for a while. A crash at any point
//! loses nothing.

use std::collections::BTreeMap;

use chronik_base::record::batch::HEADER_BYTES;
use chronik_base::testing::short_or_long;
use proptest::prelude::*;

use super::*;

pub(super) fn keyed(key: u8, value: Option<u16>) -> Bytes {
    let value = value.map(|value| value.to_string());
    BatchBuilder::new(Compression::Lz4)
        .record(
            START_MS,
            Some(&[b'a' + key]),
            value.as_deref().map(str::as_bytes),
        )
        .build()
}

/// The newest value of each key, as a consumer that reads the whole log gets it.
pub(super) fn newest_values(log: &Log) -> BTreeMap<String, String> {
    let mut table = BTreeMap::new();
    for seen in read_all(log) {
        let key = seen.key.expect("every record has a key");
        match seen.value {
            Some(value) => table.insert(key, value),
            None => table.remove(&key),
        };
    }
    table
}

pub(super) fn fill(node: &Node, log: &Log, records: &[(u8, Option<u16>)]) {
    for (key, value) in records {
        append(log, keyed(*key, *value), 0).expect("appended");
    }
    node.wal.sync_all().expect("synced");
    log.advance_high_watermark(log.offsets().flushed_end);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(short_or_long(8, 24)))]
    #[test]
    fn readers_see_the_same_table_before_and_after(
        records in prop::collection::vec((0u8..6, prop::option::weighted(0.8, any::<u16>())), 1..120),
        rounds in 1usize..4,
        seed in any::<u64>(),
    ) {
        let node = Node::start(SimDisk::new());
        let log = node.log(LogConfig { segment_bytes: 600, min_cleanable_dirty_ratio: 0.0, ..compacted() });
        for chunk in records.chunks(records.len().div_ceil(rounds)) {
            fill(&node, &log, chunk);
            let (before, end) = (newest_values(&log), log.offsets().log_end);
            node.clock.advance(10_000);
            node.maintain();
            prop_assert_eq!(newest_values(&log), before);
            prop_assert_eq!(log.offsets().log_end, end);
        }
        let (before, end) = (newest_values(&log), log.offsets().log_end);
        drop(log);
        let node = node.crash(seed);
        let log = node.log(compacted());
        prop_assert_eq!(newest_values(&log), before);
        prop_assert_eq!(log.offsets().log_end, end);
    }
}

#[test]
fn superseded_records_go_and_the_rest_is_merged() {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig {
        segment_bytes: 600,
        min_cleanable_dirty_ratio: 0.0,
        ..compacted()
    });
    let records: Vec<_> = (0..100)
        .map(|number| ((number % 3) as u8, Some(number)))
        .collect();
    fill(&node, &log, &records);
    let segments = log.segment_count();
    for _ in 0..3 {
        node.clock.advance(10_000);
        node.maintain();
        // Clean segments are merged only when there is a dirty one.
        fill(&node, &log, &records[..20]);
    }
    assert!(
        log.segment_count() < segments / 2 + 4,
        "{} of {segments} segments are left",
        log.segment_count()
    );
    assert!(
        read_all(&log).len() < 40,
        "{} records are left",
        read_all(&log).len()
    );
}

#[test]
fn a_tombstone_stays_for_delete_retention_ms() {
    let node = Node::start(SimDisk::new());
    let config = LogConfig {
        segment_bytes: 200,
        min_cleanable_dirty_ratio: 0.0,
        delete_retention_ms: 1000,
        ..compacted()
    };
    let log = node.log(config);
    let tombstones = |log: &Log| {
        read_all(log)
            .iter()
            .filter(|seen| seen.value.is_none())
            .count()
    };
    fill(
        &node,
        &log,
        &[
            (0, Some(1)),
            (0, None),
            (1, Some(1)),
            (1, Some(2)),
            (1, Some(3)),
        ],
    );
    node.maintain();
    assert_eq!(tombstones(&log), 1);
    for round in 0..3u16 {
        node.clock.advance(20_000);
        fill(
            &node,
            &log,
            &[(1, Some(round)), (1, Some(round)), (1, Some(round))],
        );
        node.maintain();
        node.clock.advance(20_000);
        node.maintain();
    }
    assert_eq!(tombstones(&log), 0);
}

#[test]
fn a_crash_before_or_after_any_operation_of_a_swap_loses_nothing() {
    let records: Vec<_> = (0..60)
        .map(|number| ((number % 4) as u8, Some(number)))
        .collect();
    for point in 1.. {
        let node = Node::start(SimDisk::new());
        let log = node.log(LogConfig {
            segment_bytes: 900,
            min_cleanable_dirty_ratio: 0.0,
            ..compacted()
        });
        fill(&node, &log, &records);
        node.manager.checkpoint(false).expect("checkpointed");
        let (expected, end) = (newest_values(&log), log.offsets().log_end);
        node.disk.crash_at(point);
        let done = node.manager.compact_due().is_ok() && !node.disk.has_crashed();
        drop(log);
        let node = node.crash(point);
        let log = node.log(compacted());
        assert_eq!(
            (newest_values(&log), log.offsets().log_end),
            (expected, end),
            "crash at point {point}"
        );
        if done {
            break;
        }
    }
}

#[test]
fn a_producers_newest_batch_stays_until_a_newer_one_is_committed() {
    let idempotent_batch = |sequence: i32| {
        BatchBuilder::new(Compression::None)
            .idempotent(
                chronik_base::ids::ProducerId::new(7),
                chronik_base::ids::ProducerEpoch::FIRST,
                sequence,
            )
            .record(START_MS, Some(b"a"), Some(b"value"))
            .build()
    };
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig {
        segment_bytes: 200,
        min_cleanable_dirty_ratio: 0.0,
        ..compacted()
    });
    append_flushed(&node, &log, idempotent_batch(0));
    fill(
        &node,
        &log,
        &[(0, Some(1)), (0, Some(2)), (0, Some(3)), (0, Some(4))],
    );
    let committed = log.offsets().log_end;
    append(&log, idempotent_batch(1), 0).expect("appended");
    node.wal.sync_all().expect("synced");
    assert_eq!(log.offsets().high_watermark, committed);
    node.clock.advance(10_000);
    node.maintain();
    assert!(read_all(&log).len() < 6, "it was compacted");
    // A new leader does not have the second batch.
    log.truncate_to(committed, TruncationReason::Recopy)
        .expect("cut");
    assert!(
        append(&log, idempotent_batch(0), 0)
            .expect("known")
            .duplicate
    );
    assert!(
        !append(&log, idempotent_batch(1), 0)
            .expect("the next")
            .duplicate
    );
}

/// librdkafka cannot read a compressed batch without records if the codec is snappy.
#[test]
fn a_batch_that_is_kept_without_records_is_not_compressed() {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig {
        segment_ms: 1000,
        min_cleanable_dirty_ratio: 0.0,
        ..compacted()
    });
    let only_of_producer = BatchBuilder::new(Compression::Snappy)
        .idempotent(ProducerId::new(7), ProducerEpoch::FIRST, 0)
        .record(START_MS, Some(b"k"), Some(b"old"))
        .build();
    append_flushed(&node, &log, only_of_producer);
    append_flushed(&node, &log, batch(&["new"]));
    node.clock.advance(10_000);
    node.maintain();
    let read = read(&log, offset(0), offset(1), 1000).expect("readable");
    let header = BatchHeader::read_stored(&read.data[0]).expect("a whole batch");
    assert_eq!(
        (header.count, header.compression(), header.size()),
        (0, Compression::None, HEADER_BYTES)
    );
}

/// While the newest segment is empty, only the records before it tell where the log ends.
#[test]
fn a_log_keeps_its_end_when_its_last_records_are_compacted_away() {
    let unkeyed = BatchBuilder::new(Compression::None)
        .record(START_MS, None, Some(b"unkeyed"))
        .build();
    let config = || LogConfig {
        segment_ms: 1000,
        min_cleanable_dirty_ratio: 0.0,
        ..compacted()
    };
    for appended_later in [false, true] {
        let node = Node::start(SimDisk::new());
        let log = node.log(small_segments());
        for _ in 0..5 {
            append_flushed(&node, &log, unkeyed.clone());
        }
        log.set_config(Arc::new(config()));
        for _ in 0..2 {
            node.clock.advance(10_000);
            node.maintain();
        }
        assert_eq!(read_all(&log), []);
        let mut copied = offset(0);
        let read_next = |from| {
            log.read(LogReadRequest {
                from,
                upto: offset(5),
                max_bytes: 1 << 20,
                at_least_one: true,
                isolation: FetchIsolation::LogEnd,
                may_block: true,
                min_region_bytes: None,
            })
        };
        while let Some(end) = read_next(copied).expect("readable").end {
            copied = end;
        }
        assert_eq!(copied, offset(5), "a follower reaches the end");

        if appended_later {
            append_flushed(&node, &log, keyed(0, Some(1)));
        }
        let (expected, end) = (read_all(&log), log.offsets().log_end);
        drop(log);
        let node = node.crash(1);
        let log = node.log(config());
        assert_eq!((read_all(&log), log.offsets().log_end), (expected, end));

        let last = keyed(1, Some(2));
        append_flushed(&node, &log, last.clone());
        for _ in 0..2 {
            node.clock.advance(10_000);
            node.maintain();
        }
        let kept = last.len() * (1 + usize::from(appended_later));
        assert_eq!(
            log.size_bytes(),
            kept as u64,
            "the empty batch that kept the log's end is removed"
        );
    }
}

/// Compacts a log with three batches in a segment, whose second segment loses all its records.
fn log_with_emptied_segment(node: &Node) -> Arc<Log> {
    let log = node.log(LogConfig {
        segment_bytes: 300,
        min_cleanable_dirty_ratio: 0.0,
        ..compacted()
    });
    for keys in [&[0, 1, 2, 3, 3, 3, 3, 4, 5, 6][..], &[7, 8, 9]] {
        let records: Vec<_> = keys.iter().map(|key| (*key, Some(1))).collect();
        fill(node, &log, &records);
        node.clock.advance(10_000);
        node.maintain();
    }
    log
}

#[test]
fn an_emptied_segment_at_the_end_of_a_group_leaves_no_file() {
    let node = Node::start(SimDisk::new());
    let log = log_with_emptied_segment(&node);
    let files = super::transactions::files_with_suffix(&node.disk, ".log");
    assert!(!files.contains(&crate::log::files::segment_path(folder(), offset(3))));
    assert_eq!(files.len(), log.segment_count(), "{files:?}");
}

#[test]
fn an_empty_file_that_release_0_2_left_within_a_segment_costs_no_record() {
    use chronik_base::io::disk::{Disk, OpenMode};
    for (is_clean, log_start) in [(true, 0), (false, 0), (true, 2)] {
        let node = Node::start(SimDisk::new());
        let log = log_with_emptied_segment(&node);
        log.delete_records(offset(log_start)).expect("committed");
        let before = read_all(&log);
        drop(log);
        let leftover = crate::log::files::segment_path(folder(), offset(1));
        node.disk
            .open(&leftover, OpenMode::Create)
            .expect("created");
        node.disk.sync_dir(folder()).expect("synced");
        let node = if is_clean {
            node.restart()
        } else {
            node.crash(1)
        };
        assert_eq!(read_all(&node.log(compacted())), before);
    }
}
