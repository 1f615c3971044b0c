//! A full disk gets room by itself: by retention, and by compaction, which leaves room for others.

use chronik_base::io::disk::Disk;
use chronik_base::io::disk::sim::Operation;

use super::background::ENOSPC;
use super::*;

const RESERVE_BYTES: u64 = 50_000;

fn node_with_reserve() -> Node {
    let options = WalOptions {
        reserve_bytes: RESERVE_BYTES,
        ..wal_options()
    };
    Node::start_with(SimDisk::new(), false, options).expect("starts")
}

/// Settings under which a log is compacted whenever a segment is sealed.
fn eager() -> LogConfig {
    LogConfig {
        segment_bytes: 20_000,
        min_cleanable_dirty_ratio: 0.0,
        ..compacted()
    }
}

/// Appends until the disk is full and appends are refused.
fn fill_disk(node: &Node, log: &Log) {
    node.disk.set_capacity(Some(node.disk.used() + 300_000));
    let value = "x".repeat(5_000);
    while append(log, batch(&[&value]), 0).is_ok() {
        node.wal.sync_all().expect("a full disk is not the end");
    }
    assert!(node.wal.is_full());
    log.advance_high_watermark(log.offsets().flushed_end);
}

#[test]
fn a_full_disk_gets_room_when_the_active_segment_of_a_log_expires() {
    let node = node_with_reserve();
    let log = node.log(LogConfig {
        segment_bytes: 1 << 20,
        retention_ms: Some(1000),
        ..small_segments()
    });
    fill_disk(&node, &log);
    assert_eq!(log.segment_count(), 1);
    node.clock.advance(10_000);
    // The first round renames the segment's file, and the second one deletes it.
    for _ in 0..2 {
        node.manager.maintain().expect("maintained");
    }
    append_flushed(&node, &log, batch(&["new"]));
    assert_eq!(values(&log), ["new"]);
}

#[test]
fn a_full_disk_gets_room_by_compaction() {
    let node = node_with_reserve();
    let log = node.log(eager());
    fill_disk(&node, &log);
    node.clock.advance(10_000);
    node.maintain();
    append_flushed(&node, &log, batch(&["new"]));
    assert_eq!(values(&log).last().map(String::as_str), Some("new"));
}

#[test]
fn compaction_is_postponed_while_it_could_take_the_room_of_appends() {
    let node = node_with_reserve();
    let log = node.log(eager());
    let value = "x".repeat(5_000);
    for _ in 0..10 {
        append_flushed(&node, &log, batch(&[&value]));
    }
    node.manager.checkpoint(false).expect("checkpointed");
    let before = log.size_bytes();
    let free = RESERVE_BYTES * 3 / 2;
    node.disk.set_capacity(Some(node.disk.used() + free));
    node.manager.compact_due().expect("postponed");
    assert_eq!(log.size_bytes(), before);
    node.disk.set_capacity(None);
    node.manager.compact_due().expect("compacted");
    assert!(log.size_bytes() < before);
}

#[test]
fn a_compaction_that_does_not_fit_holds_up_no_other() {
    let node = Node::start(SimDisk::new());
    let logs: Vec<_> = (0..2)
        .map(|partition| {
            let id = id(1, partition);
            let log = node.manager.open_or_create("topic", id, Arc::new(eager()));
            let log = log.expect("made");
            for _ in 0..10 {
                append_flushed(&node, &log, batch(&[&"x".repeat(5_000)]));
            }
            log
        })
        .collect();
    node.manager.checkpoint(false).expect("checkpointed");
    let before = logs[0].size_bytes();
    assert_eq!(logs[1].size_bytes(), before);
    node.disk.fail(Operation::Sync, ".cleaned", 1, ENOSPC);
    node.manager.compact_due().expect("one is postponed");
    assert_eq!(logs[0].size_bytes(), before);
    assert!(logs[1].size_bytes() < before);
}

#[test]
fn old_segments_are_deleted_even_if_a_full_disk_does_not_allow_to_rename_them() {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig {
        retention_ms: Some(1000),
        ..small_segments()
    });
    for _ in 0..10 {
        append_flushed(&node, &log, batch(&[&"x".repeat(1_000)]));
    }
    let before = log.segment_count();
    assert!(before > 3);
    node.clock.advance(10_000);
    node.disk.fail(Operation::Rename, ".deleted", 1, ENOSPC);
    // The first round removes the segments from the log. It deletes the file that can't be renamed at
    // once, and the second round deletes the others.
    for _ in 0..2 {
        node.manager.maintain().expect("maintained");
    }
    assert_eq!(log.segment_count(), 1);
    let files = node.disk.list(folder()).expect("listed");
    let segments = files.iter().filter(|file| file.name.contains(".log"));
    assert_eq!(segments.count(), 1);
}
