//! What uploads need of a log: its sizes, and compaction that waits for them.

use super::compaction::keyed;
use super::*;

/// A log with a record, its tombstone at offset 1, and another key. Each has its own segment.
fn with_tombstone() -> (Node, Arc<Log>) {
    let node = Node::start(SimDisk::new());
    node.set_remote_policy(RemotePolicy {
        max_compaction_delay_ms: 100_000,
        ..owner()
    });
    let log = node.log(LogConfig {
        segment_bytes: 100,
        min_cleanable_dirty_ratio: 0.0,
        delete_retention_ms: 1_000,
        ..compacted()
    });
    for records in [keyed(0, Some(1)), keyed(0, None), keyed(1, Some(1))] {
        append_flushed(&node, &log, records);
    }
    (node, log)
}

/// Gives compaction 30 s, and new records as a reason to run. Returns what is left of offsets 0 and 1.
fn compact_for_a_while(node: &Node, log: &Log) -> Vec<i64> {
    for _ in 0..3 {
        append_flushed(node, log, keyed(9, Some(0)));
        node.clock.advance(10_000);
        node.maintain();
    }
    let offsets = read_all(log).into_iter().map(|record| record.offset);
    offsets.filter(|offset| *offset < 2).collect()
}

#[test]
fn compaction_of_a_topic_that_is_backed_up_stays_below_the_remote_end() {
    let (node, log) = with_tombstone();
    assert_eq!(compact_for_a_while(&node, &log), [0, 1]);
    upload_to(&log, 1);
    assert_eq!(compact_for_a_while(&node, &log), [0, 1]);
    assert_eq!(log.compactions(), 0);
    upload_to(&log, 2);
    assert_eq!(compact_for_a_while(&node, &log), [1]);
    assert_ne!(log.compactions(), 0);
    upload_to(&log, 5);
    assert!(compact_for_a_while(&node, &log).is_empty());
    assert_eq!(log.purged_end(), offset(2));
}

#[test]
fn compaction_stops_waiting_for_a_store_that_stays_down_and_the_purged_end_shows_it() {
    let (node, log) = with_tombstone();
    upload_to(&log, 1);
    for _ in 0..3 {
        assert_eq!(compact_for_a_while(&node, &log), [0, 1]);
    }
    compact_for_a_while(&node, &log);
    assert!(compact_for_a_while(&node, &log).is_empty());
    assert!(log.purged_end() > offset(1));
}

#[test]
fn a_pinned_log_is_not_compacted() {
    let (node, log) = with_tombstone();
    upload_to(&log, 100);
    let pin = log.pin();
    assert_eq!(compact_for_a_while(&node, &log), [0, 1]);
    drop(pin);
    assert!(compact_for_a_while(&node, &log).is_empty());
}

#[test]
fn retention_of_a_topic_that_is_not_tiered_does_not_wait_for_uploads() {
    let node = Node::start(SimDisk::new());
    node.set_remote_policy(owner());
    let log = node.log(LogConfig {
        retention_ms: Some(1),
        ..small_segments()
    });
    append_flushed(&node, &log, batch(&["a", "b"]));
    upload_to(&log, 0);
    node.clock.advance(2);
    node.maintain();
    assert_eq!(log.offsets().log_start, offset(2));
}

#[test]
fn the_bytes_from_an_offset_on_are_at_most_an_index_interval_too_high() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    let sizes: Vec<u64> = (0..60)
        .map(|number| {
            let records = batch(&[&"x".repeat(number % 7 * 40)]);
            append_flushed(&node, &log, records.clone());
            records.len() as u64
        })
        .collect();
    for from in 0..60 {
        let exact: u64 = sizes[from..].iter().sum();
        let bytes = log.bytes_from(offset(from as i64));
        assert!(
            (exact..=exact + 100).contains(&bytes),
            "from {from}: {bytes}, not {exact}"
        );
    }
    assert_eq!(log.bytes_from(offset(60)), 0);
    let summaries = log.segment_summaries();
    assert_eq!(
        summaries.iter().map(|it| it.bytes).sum::<u64>(),
        log.size_bytes()
    );

    // Without an index in memory it is an estimate.
    drop(log);
    let log = node.restart().log(small_segments());
    let estimates: Vec<_> = (0..=60).map(|from| log.bytes_from(offset(from))).collect();
    assert!(
        estimates.is_sorted_by(|one, next| one >= next),
        "{estimates:?}"
    );
    assert!(estimates[59] > 0);
}
