//! Which logs are compacted when, by how many threads, and how fast.

use std::time::Instant;

use chronik_base::io::disk::sim::Operation;

use super::compaction::fill;
use super::*;
use crate::metadata::topic_names::OFFSETS_TOPIC;

const MIB: u64 = 1 << 20;

fn cleanable(segment_bytes: u32) -> Arc<LogConfig> {
    Arc::new(LogConfig {
        segment_bytes,
        min_cleanable_dirty_ratio: 0.0,
        ..compacted()
    })
}

/// A log whose first segment gets smaller in its first pass.
fn dirty_log(node: &Node, topic: &str, number: u8) -> Arc<Log> {
    let log = node
        .manager
        .open_or_create(topic, id(number, 0), cleanable(600))
        .expect("made");
    add_dirty_records(node, &log);
    log
}

fn add_dirty_records(node: &Node, log: &Log) {
    fill(node, log, &[(0, Some(1)); 30]);
    node.manager.checkpoint(false).expect("checkpointed");
}

/// A log with a sealed segment of 4 MiB, of which only the last record but one is superseded.
fn large_log(node: &Node) -> Arc<Log> {
    let log = node.log(LogConfig::clone(&cleanable(4 << 20)));
    for key in (0..30).chain([29, 30, 31]) {
        let value = vec![key; 128 << 10];
        let batch =
            BatchBuilder::new(Compression::None).record(START_MS, Some(&[key]), Some(&value));
        append_flushed(node, &log, batch.build());
    }
    node.manager.checkpoint(false).expect("checkpointed");
    assert_eq!(log.segment_count(), 2);
    log
}

pub(super) fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_mins(1);
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        std::thread::yield_now();
    }
}

/// Ends the compactions when a test ends, also by a panic.
struct StopOnDrop<'a>(&'a Node);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.manager.stop_background();
    }
}

/// Runs a test that can start threads of the cleaner. At one byte a second, each stays in its first
/// pause.
fn with_slow_cleaner(node: &Node, cleaner_threads: usize, test: impl FnOnce(&dyn Fn())) {
    node.manager.set_options(LogManagerOptions {
        cleaner_threads,
        cleaner_io_bytes_per_second: Some(1),
        ..manager_options()
    });
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(node);
        test(&|| drop(scope.spawn(|| node.manager.compact_due().expect("compacted"))));
    });
}

/// Starts a thread, and waits until it has compacted a part of this log.
fn expect_compaction(start_thread: &dyn Fn(), log: &Log) {
    let version = log.state().segments_version();
    start_thread();
    wait_until(log.name(), || log.state().segments_version() > version);
}

#[test]
fn the_dirtiest_log_is_compacted_first_and_no_more_logs_than_there_are_threads() {
    let node = Node::start(SimDisk::new());
    let partly_clean = dirty_log(&node, "a", 1);
    node.manager.compact_due().expect("compacted");
    add_dirty_records(&node, &partly_clean);
    let dirty = dirty_log(&node, "b", 2);
    let size = partly_clean.size_bytes();
    with_slow_cleaner(&node, 1, |start_thread| {
        expect_compaction(start_thread, &dirty);
        node.manager.compact_due().expect("no thread is free");
        assert_eq!(partly_clean.size_bytes(), size);
    });
}

#[test]
fn each_thread_compacts_another_log() {
    let node = Node::start(SimDisk::new());
    let logs = [dirty_log(&node, "a", 1), dirty_log(&node, "b", 2)];
    with_slow_cleaner(&node, 2, |start_thread| {
        for log in &logs {
            expect_compaction(start_thread, log);
        }
    });
}

#[test]
fn an_internal_topic_does_not_wait_for_a_running_compaction() {
    let node = Node::start(SimDisk::new());
    let large = dirty_log(&node, "a", 1);
    dirty_log(&node, "b", 2);
    with_slow_cleaner(&node, 1, |start_thread| {
        expect_compaction(start_thread, &large);
        let offsets = dirty_log(&node, OFFSETS_TOPIC, 3);
        expect_compaction(start_thread, &offsets);
    });
}

#[test]
fn the_throttle_pauses_after_each_mebibyte_until_it_is_lifted() {
    let node = Node::start(SimDisk::new());
    let log = large_log(&node);
    let (size, counters) = (log.size_bytes(), node.manager.counters());
    let read_bytes = || counters.compaction_bytes_read.load(Ordering::Relaxed);
    with_slow_cleaner(&node, 1, |start_thread| {
        start_thread();
        wait_until("the first MiB", || read_bytes() >= MIB);
        node.manager.stop_background();
    });
    assert!(read_bytes() < 2 * MIB, "{} bytes were read", read_bytes());
    assert_eq!(log.size_bytes(), size);

    let node = Node::start(SimDisk::new());
    let log = large_log(&node);
    with_slow_cleaner(&node, 1, |start_thread| {
        start_thread();
        wait_until("the compaction", || log.is_in_maintenance());
        node.manager.set_options(manager_options());
        wait_until("its end", || log.size_bytes() < size);
    });
}

#[test]
fn each_mebibyte_is_written_back_and_an_unchanged_segment_is_not_written() {
    let node = Node::start(SimDisk::new());
    let log = large_log(&node);
    let keys = |log: &Log| -> Vec<_> { read_all(log).into_iter().map(|it| it.key).collect() };
    let mut expected = keys(&log);
    node.disk.fail(Operation::WritePages, ".cleaned", 4, EIO);
    let error = compact(&log, None).expect_err("3.75 MiB are written back in four steps");
    assert!(error.to_string().contains("writing"), "{error}");
    compact(&log, None).expect("compacted");
    expected.remove(29);
    assert_eq!(keys(&log), expected);

    log.lock_maintenance().cleaned_end = offset(0);
    node.disk.fail(Operation::Write, ".cleaned", 1, EIO);
    compact(&log, None).expect("nothing is written");
    assert_eq!(log.lock_maintenance().cleaned_end, offset(31));
}
