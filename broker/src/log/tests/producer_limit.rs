//! The producers of all logs stay within `chronik.max.producer.states`.

use std::collections::BTreeMap;

use chronik_base::ids::{ProducerEpoch, ProducerId};
use proptest::prelude::*;

use super::*;

const IDLE_MS: u64 = 10_000;

fn limited(max_producer_states: u64) -> LogManagerOptions {
    LogManagerOptions {
        max_producer_states,
        producer_eviction_idle_ms: IDLE_MS,
        ..manager_options()
    }
}

fn log_of(node: &Node, partition: i32) -> Arc<Log> {
    let config = Arc::new(LogConfig::default());
    let log = node
        .manager
        .open_or_create("topic", id(1, partition), config);
    log.expect("made")
}

fn batch_of(producer: i64, sequence: i32, is_transactional: bool) -> Bytes {
    let (id, builder) = (
        ProducerId::new(producer),
        BatchBuilder::new(Compression::None),
    );
    let builder = if is_transactional {
        builder.transactional(id, ProducerEpoch::FIRST, sequence)
    } else {
        builder.idempotent(id, ProducerEpoch::FIRST, sequence)
    };
    builder.record(START_MS, None, Some(b"x")).build()
}

/// Producer 0 opens a transaction.
fn write(node: &Node, log: &Log, producers: std::ops::Range<i64>) {
    for producer in producers {
        append(log, batch_of(producer, 0, producer == 0), 0).expect("appended");
    }
    node.wal.sync_all().expect("synced");
    log.advance_high_watermark(log.offsets().flushed_end);
}

fn ids(log: &Log) -> Vec<i64> {
    let producers = log.producers();
    producers.iter().map(|it| it.producer_id.get()).collect()
}

fn used(node: &Node) -> u64 {
    node.manager.context().producer_limit().used()
}

#[test]
fn the_longest_idle_producers_go_first_and_only_as_many_as_needed() {
    let node = Node::start(SimDisk::new());
    node.manager.set_options(limited(100));
    let log = log_of(&node, 0);
    for producers in [0..30, 30..60, 60..90] {
        node.clock.advance(3_600_000);
        write(&node, &log, producers);
        node.maintain();
    }
    for _ in 0..30 {
        node.maintain();
    }
    let expected: Vec<i64> = [0].into_iter().chain(30..90).collect();
    assert_eq!((ids(&log), used(&node)), (expected, 61));
}

#[test]
fn a_follower_far_above_its_limit_cuts_only_its_largest_logs_and_keeps_open_transactions() {
    let node = Node::start(SimDisk::new());
    node.manager.set_options(limited(40));
    let logs: Vec<_> = (0..20).map(|partition| log_of(&node, partition)).collect();
    let (healthy, flooded) = (&logs[0], &logs[19]);
    write(&node, healthy, 0..20);
    write(&node, flooded, 0..59);
    node.maintain();
    assert_eq!(used(&node), 79);
    write(&node, flooded, 59..200);
    node.maintain();
    let newest: Vec<i64> = [0].into_iter().chain(151..200).collect();
    assert_eq!((ids(healthy).len(), ids(flooded)), (20, newest));
}

#[test]
fn logs_with_far_more_producers_than_the_limit_open_within_it_and_whole() {
    // Logs that open at the same time count each other's producers, so all may be cut to their share of half the limit.
    let cases = [(1, 200), (8, 100)].map(|it| [(true, it), (false, it)]);
    for (has_snapshots, (recovery_threads, fewest)) in cases.into_iter().flatten() {
        let node = Node::start(SimDisk::new());
        for partition in 0..10 {
            write(&node, &log_of(&node, partition), 0..300);
        }
        if has_snapshots {
            node.manager.close().expect("closed");
        }
        let disk = node.disk.kill();
        let options = LogManagerOptions {
            recovery_threads,
            ..limited(200)
        };
        let options = (wal_options(), options);
        let node = Node::start_with_all(disk, false, options, START_MS).expect("starts");
        assert!((fewest..=700).contains(&used(&node)), "{}", used(&node));
        for partition in 0..10 {
            let log = log_of(&node, partition);
            let ids = ids(&log);
            assert_eq!((ids[0], ids.last()), (0, Some(&299)));
            assert_eq!(log.offsets().log_end, offset(300));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// Fewer producers than twice the limit, which leaders see to.
    #[test]
    fn the_count_is_exact_and_no_active_producer_is_evicted(
        steps in prop::collection::vec((0..2_i32, 0..12_i64, 0..4_000_i64), 1..80),
    ) {
        let node = Node::start(SimDisk::new());
        node.manager.set_options(limited(13));
        let logs = [log_of(&node, 0), log_of(&node, 1)];
        // The next sequence of each pair, and the time of its last batch.
        let mut written: BTreeMap<(i32, i64), (i32, i64)> = BTreeMap::new();
        let mut now_ms = 0;
        for (partition, producer, pause_ms) in steps {
            let (sequence, at_ms) = written.entry((partition, producer)).or_default();
            let batch = batch_of(producer, *sequence, producer == 0);
            append_flushed(&node, &logs[partition as usize], batch);
            (*sequence, *at_ms) = (*sequence + 1, now_ms);
            node.clock.advance(pause_ms);
            now_ms += pause_ms;
            node.maintain();
            for (&(partition, producer), (_, at_ms)) in &written {
                let must_stay = producer == 0 || now_ms - at_ms < IDLE_MS as i64;
                let is_known = logs[partition as usize].has_producer(ProducerId::new(producer));
                prop_assert!(is_known || !must_stay);
            }
            prop_assert_eq!(used(&node), (ids(&logs[0]).len() + ids(&logs[1]).len()) as u64);
        }
    }
}
