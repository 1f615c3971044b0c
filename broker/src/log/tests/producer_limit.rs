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

/// The offset of the stored batch, if this one counts as its retry.
fn original(log: &Log, producer: i64, sequence: i32) -> Result<Option<i64>, AppendError> {
    let appended = append(log, batch_of(producer, sequence, false), 0)?;
    Ok(appended.duplicate.then_some(appended.base_offset.get()))
}

fn evicted_batches(node: &Node) -> u64 {
    node.manager.context().evicted_batches().used()
}

/// Lets all producers be idle, and evicts them.
fn evict_all(node: &Node) {
    for _ in 0..2 {
        node.maintain();
        node.clock.advance(13 * 3_600_000);
    }
}

#[test]
fn an_evicted_producer_keeps_its_last_batches_until_it_expires() {
    let mut node = Node::start(SimDisk::new());
    node.use_format(7);
    node.manager.set_options(limited(4));
    let log = log_of(&node, 0);
    write(&node, &log, 1..5);
    for sequence in 1..3 {
        append_flushed(&node, &log, batch_of(1, sequence, false));
    }
    node.maintain();
    node.clock.advance(3_600_000);
    (0..6).for_each(|_| node.maintain());
    assert_eq!(
        (ids(&log), used(&node), evicted_batches(&node)),
        (vec![], 0, 6)
    );
    append_flushed(&node, &log, batch_of(2, 1, false));
    drop(log);
    for start in 0..3 {
        let log = log_of(&node, 0);
        let retries = [(1, 0), (1, 1), (1, 2), (2, 0), (2, 1), (3, 0)];
        let originals = retries.map(|(producer, sequence)| original(&log, producer, sequence));
        assert_eq!(originals, [0, 4, 5, 1, 6, 2].map(|it| Ok(Some(it))));
        let gap = AppendError::OutOfOrderSequence {
            expected: 3,
            got: 4,
        };
        assert_eq!(original(&log, 1, 4), Err(gap));
        assert_eq!(ids(&log), [2], "start {start}");
        drop(log);
        node = if start == 0 {
            node.restart()
        } else {
            node.crash(start)
        };
        node.use_format(7);
    }
    let log = log_of(&node, 0);
    for _ in 0..2 {
        node.clock.advance(25 * 3_600_000);
        node.maintain();
    }
    assert_eq!((ids(&log), evicted_batches(&node)), (vec![], 0));
}

#[test]
fn snapshots_have_no_evicted_producers_before_format_7() {
    let node = Node::start(SimDisk::new());
    node.use_format(6);
    node.manager.set_options(limited(4));
    let log = log_of(&node, 0);
    write(&node, &log, 0..5);
    evict_all(&node);
    append_flushed(&node, &log, batch_of(1, 1, false));
    assert_eq!(evicted_batches(&node), 4);
    node.manager.close().expect("closed");
    let paths = super::transactions::files_with_suffix(&node.disk, ".snapshot");
    assert!(!paths.is_empty());
    for path in paths {
        let bytes = crate::log::files::read_small(&node.disk, &path, 1000).expect("readable");
        assert_eq!(bytes.expect("a snapshot")[0], 3);
    }
}

#[test]
fn a_follower_recognizes_the_retries_of_the_recent_producers_that_it_has_evicted() {
    let node = Node::start(SimDisk::new());
    node.manager.set_options(limited(40));
    let log = log_of(&node, 0);
    write(&node, &log, 1..200);
    node.maintain();
    assert_eq!(ids(&log).len(), 70);
    for producer in 1..200 {
        assert_eq!(original(&log, producer, 0), Ok(Some(producer - 1)));
    }
}

#[test]
fn a_flood_of_producers_costs_only_the_oldest_evicted_ones_of_its_own_log() {
    let node = Node::start(SimDisk::new());
    node.manager.set_options(limited(10));
    let (healthy, flooded) = (log_of(&node, 0), log_of(&node, 1));
    write(&node, &healthy, 1..11);
    write(&node, &flooded, 1..501);
    evict_all(&node);
    assert_eq!((used(&node), evicted_batches(&node)), (0, 80));
    assert_eq!(original(&healthy, 1, 0), Ok(Some(0)));
    assert_eq!(original(&flooded, 431, 0), Ok(Some(430)));
    assert_eq!(original(&flooded, 430, 0), Ok(None));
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
