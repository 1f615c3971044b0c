//! What is in the page cache ahead of readers.

use chronik_base::io::disk::sim::Operation;
use chronik_base::io::disk::{Disk as _, OpenMode};

use super::*;
use crate::log::read_ahead::IDLE_MS;

/// Stands for a MiB.
const STEP: usize = 16 << 10;
/// The number of batches in a step, and in a segment.
const BATCHES_PER_STEP: i64 = 4;
const BATCHES_PER_SEGMENT: i64 = 10 * BATCHES_PER_STEP;
const END: i64 = 4 * BATCHES_PER_SEGMENT;

/// A log that is not in the page cache, with so many steps for all windows.
fn cold_log(node: &Node, limit_steps: usize) -> Arc<Log> {
    let pool = &node.manager.context().read_ahead;
    pool.set_sizes(STEP as u64, (limit_steps * STEP) as u64);
    let log = node.log(LogConfig {
        segment_bytes: 10 * STEP as u32,
        index_interval_bytes: 1,
        ..LogConfig::default()
    });
    let overhead = batch(&[&"v".repeat(4000)]).len() - 4000;
    let value = "v".repeat(STEP / BATCHES_PER_STEP as usize - overhead);
    for _ in 0..END {
        append(&log, batch(&[&value]), 0).expect("appended");
    }
    node.manager.checkpoint(false).expect("checkpointed");
    for segment in log.state().segments() {
        let file = node.disk.open(segment.file().path(), OpenMode::Read);
        file.and_then(|it| it.evict_before(u64::MAX))
            .expect("evicted");
    }
    log
}

fn request(from: i64, may_block: bool) -> LogReadRequest {
    LogReadRequest {
        from: offset(from),
        upto: offset(END),
        max_bytes: STEP,
        at_least_one: true,
        isolation: FetchIsolation::HighWatermark,
        may_block,
        min_region_bytes: Some(STEP / 8),
    }
}

/// Reads a step as a Fetch does. Returns whether it had to wait for the disk.
fn fetch(log: &Log, from: i64) -> bool {
    let cached = log.read(request(from, false));
    let has_waited = matches!(cached, Err(ReadError::WouldBlock));
    let read = if has_waited {
        log.read(request(from, true))
    } else {
        cached
    };
    assert_eq!(
        read.expect("read").end,
        Some(offset(from + BATCHES_PER_STEP))
    );
    has_waited
}

/// Lets the loads in the background run, until none is left.
async fn settle() {
    while tokio::runtime::Handle::current()
        .metrics()
        .num_alive_tasks()
        > 0
    {
        tokio::task::yield_now().await;
    }
}

/// The number of batches in the page cache.
fn cached_batches(node: &Node) -> i64 {
    let is_cached = |batch: &i64| {
        let index = batch % BATCHES_PER_SEGMENT;
        let path = crate::log::files::segment_path(folder(), offset(batch - index));
        let file = node.disk.open(&path, OpenMode::Read).expect("there");
        let middle = index * STEP as i64 / BATCHES_PER_STEP + 2048;
        file.read_cached_at(&mut [0], middle as u64).is_ok()
    };
    (0..END).filter(is_cached).count() as i64
}

fn steps() -> impl Iterator<Item = i64> {
    (0..END).step_by(BATCHES_PER_STEP as usize)
}

#[tokio::test]
async fn a_sequential_consumer_waits_only_for_its_first_reads_also_across_segments() {
    let node = Node::start(SimDisk::new());
    let log = cold_log(&node, 100);
    let mut waits = Vec::new();
    for from in steps() {
        if fetch(&log, from) {
            waits.push(from);
        }
        settle().await;
        assert!(cached_batches(&node) <= from + 9 * BATCHES_PER_STEP);
    }
    assert_eq!(waits, [0, BATCHES_PER_STEP]);
    assert_eq!(node.manager.context().read_ahead.used_bytes(), 0);
}

#[tokio::test]
async fn the_next_reads_of_a_follower_are_in_the_page_cache() {
    let node = Node::start(SimDisk::new());
    let log = cold_log(&node, 100);
    for from in steps().take(9) {
        let read = log.read(LogReadRequest {
            isolation: FetchIsolation::LogEnd,
            min_region_bytes: None,
            ..request(from, true)
        });
        assert_eq!(read.expect("read").data[0].len(), STEP);
        settle().await;
    }
    assert!(cached_batches(&node) >= (9 + 6) * BATCHES_PER_STEP);
}

#[tokio::test]
async fn a_random_reader_gets_no_read_ahead() {
    let node = Node::start(SimDisk::new());
    let log = cold_log(&node, 100);
    for step in [20, 3, 31, 12, 7, 25] {
        assert!(fetch(&log, step * BATCHES_PER_STEP));
        assert!(!fetch(&log, step * BATCHES_PER_STEP), "read again");
    }
    settle().await;
    // Each read takes two more batches, in the search for headers.
    assert!(cached_batches(&node) <= 6 * (BATCHES_PER_STEP + 2));
    assert_eq!(node.manager.context().read_ahead.used_bytes(), 0);
}

#[tokio::test]
async fn a_reader_that_overtakes_the_loads_does_not_touch_the_file_without_waiting() {
    let node = Node::start(SimDisk::new());
    let log = cold_log(&node, 100);
    // The loads in the background get no turn, because this task never yields.
    for from in steps().take(4) {
        fetch(&log, from);
    }
    let operations = node.disk.record(|| {
        let read = log.read(request(4 * BATCHES_PER_STEP, false));
        assert!(matches!(read, Err(ReadError::WouldBlock)));
    });
    assert_eq!(operations, []);
    steps().skip(4).for_each(|from| _ = fetch(&log, from));
}

#[tokio::test]
async fn all_windows_share_a_limit_and_idle_readers_give_theirs_back() {
    let node = Node::start(SimDisk::new());
    let log = cold_log(&node, 5);
    let pool = &node.manager.context().read_ahead;
    for step in 0..4 {
        for reader in 0..4 {
            fetch(&log, reader * BATCHES_PER_SEGMENT + step * BATCHES_PER_STEP);
            settle().await;
        }
    }
    assert_eq!(
        pool.used_bytes(),
        4 * STEP as u64,
        "two of the smallest windows"
    );
    assert!(cached_batches(&node) <= (4 * 4 + 5) * BATCHES_PER_STEP);
    node.clock.advance(IDLE_MS as i64);
    node.maintain();
    assert_eq!(pool.used_bytes(), 0);
}

#[tokio::test]
async fn a_failed_load_or_a_truncation_fails_no_read() {
    let node = Node::start(SimDisk::new());
    let log = cold_log(&node, 100);
    steps().take(2).for_each(|from| _ = fetch(&log, from));
    node.disk.fail(Operation::Read, ".log", 1, 5);
    settle().await;
    steps()
        .take(8)
        .skip(2)
        .for_each(|from| _ = fetch(&log, from));
    assert!(
        node.manager.context().read_ahead.used_bytes() > 0,
        "it began again"
    );
    log.truncate_to(offset(9 * BATCHES_PER_STEP), TruncationReason::Recopy)
        .expect("truncated");
    settle().await;
    fetch(&log, 8 * BATCHES_PER_STEP);
}
