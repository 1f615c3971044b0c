//! Background work while clients use the logs, the node stops, files are damaged or the disk is
//! full.

use std::io::IoSlice;

use chronik_base::io::disk::sim::Operation;
use chronik_base::io::disk::{Disk, OpenMode};

use super::*;
use crate::log::{LogError, files};

pub(super) const ENOSPC: i32 = 28;

fn cleanable() -> LogConfig {
    LogConfig {
        segment_bytes: 600,
        min_cleanable_dirty_ratio: 0.0,
        ..compacted()
    }
}

fn fill(node: &Node, log: &Log) {
    for number in 0..60 {
        append_flushed(node, log, batch(&[&format!("value {number}")]));
    }
}

fn names(node: &Node) -> Vec<String> {
    node.disk
        .list(folder())
        .expect("listed")
        .into_iter()
        .map(|entry| entry.name)
        .collect()
}

#[test]
fn background_work_is_postponed_while_the_disk_is_full() {
    let node = Node::start(SimDisk::new());
    let log = node.log(cleanable());
    fill(&node, &log);
    let before = values(&log);
    node.disk.set_capacity(Some(node.disk.used()));
    for _ in 0..3 {
        node.clock.advance(10_000);
        node.maintain();
    }
    assert_eq!(
        values(&log),
        before,
        "nothing was compacted: the checkpoint could not be written before"
    );
    node.disk.set_capacity(None);
    node.clock.advance(10_000);
    node.maintain();
    assert!(values(&log).len() < before.len());
    let expected = values(&log);
    for seed in 0..10 {
        assert_eq!(
            values(&Node::start(node.disk.crash(seed)).log(cleanable())),
            expected,
            "seed {seed}"
        );
    }
}

/// The next start replaces everything in a swap file's range. A node that continued after the
/// failure would lose what it appends there.
#[test]
fn a_replacement_of_segments_that_fails_half_way_ends_the_node_and_loses_nothing() {
    // Syncing the directory before and after the old segments are removed, the final rename, and the
    // sync after it.
    let failures = [
        (Operation::SyncDir, 1),
        (Operation::SyncDir, 2),
        (Operation::Rename, 1),
        (Operation::SyncDir, 3),
    ];
    for (operation, nth) in failures {
        let node = Node::start(SimDisk::new());
        let log = node.log(cleanable());
        fill(&node, &log);
        node.manager.checkpoint(false).expect("checkpointed");
        let path = if operation == Operation::Rename {
            ".log"
        } else {
            "topic/0"
        };
        node.disk.fail(operation, path, nth, ENOSPC);
        let why = node.manager.compact_due().expect_err("it is not postponed");
        assert!(
            matches!(why, LogError::Wal(WalError::HalfDone(_))),
            "{operation:?} {nth}: {why}"
        );
        drop(log);
        for seed in 0..4 {
            let node = Node::start(node.disk.crash(seed));
            let log = node.log(cleanable());
            assert_eq!(
                log.offsets().log_end,
                offset(60),
                "{operation:?} {nth}, seed {seed}"
            );
            assert_eq!(
                values(&log).last().map(String::as_str),
                Some("value 59"),
                "{operation:?} {nth}, seed {seed}"
            );
        }
    }
}

#[test]
fn a_checkpoint_that_failed_on_a_full_disk_is_written_before_files_change() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    for number in 0..50 {
        append_flushed(&node, &log, batch(&[&format!("old {number}")]));
    }
    node.manager.checkpoint(false).expect("checkpointed");
    node.disk.set_capacity(Some(node.disk.used()));
    log.truncate_to(offset(12), TruncationReason::Recopy)
        .expect_err("the checkpoint cannot be written");
    node.disk.set_capacity(None);
    log.truncate_to(offset(12), TruncationReason::Recopy)
        .expect("cut");
    for seed in 0..20 {
        let node = Node::start(node.disk.crash(seed));
        assert_eq!(
            read_all(&node.manager.get(&id(1, 0)).expect("there")).len(),
            12,
            "seed {seed}"
        );
    }
}

#[test]
fn a_log_that_cannot_be_read_is_left_alone_and_the_others_are_compacted() {
    for has_bad_sector in [false, true] {
        let node = Node::start(SimDisk::new());
        let damaged = node.log(cleanable());
        fill(&node, &damaged);
        let whole = node
            .manager
            .open_or_create("topic", id(1, 1), Arc::new(cleanable()))
            .expect("made");
        fill(&node, &whole);
        node.wal.sync_all().expect("synced");
        let path = files::segment_path(folder(), offset(0));
        if has_bad_sector {
            node.disk
                .fail(Operation::Read, &path.to_string_lossy(), 1, EIO);
        } else {
            let file = node.disk.open(&path, OpenMode::Write).expect("there");
            file.write_all_at(&[IoSlice::new(b"\xff\xff")], 65)
                .expect("written");
        }
        let before = (damaged.size_bytes(), whole.size_bytes());
        for _ in 0..2 {
            node.clock.advance(10_000);
            node.maintain();
        }
        assert_eq!(damaged.size_bytes(), before.0);
        assert!(whole.size_bytes() < before.1);
        assert!(
            !names(&node)
                .iter()
                .any(|name| name.ends_with(files::CLEANED_SUFFIX)),
            "{:?}",
            names(&node)
        );
    }
}

#[test]
fn a_stop_ends_a_compaction_and_leaves_nothing_half_done() {
    let node = Node::start(SimDisk::new());
    let log = node.log(cleanable());
    fill(&node, &log);
    node.manager.checkpoint(false).expect("checkpointed");
    let before = values(&log);
    node.manager.stop_background();
    compact(&log, None).expect("ended");
    assert_eq!(values(&log), before);
    assert!(
        !names(&node)
            .iter()
            .any(|name| name.ends_with(files::CLEANED_SUFFIX)),
        "{:?}",
        names(&node)
    );
    drop(log);
    assert_eq!(values(&node.restart().log(cleanable())), before);
}

/// Does something during a compaction that is limited to one byte a second, and so would take an
/// hour.
fn during_a_slow_compaction(work: impl FnOnce(&Node, &Log)) {
    let node = Node::start(SimDisk::new());
    let log = node.log(cleanable());
    fill(&node, &log);
    node.manager.checkpoint(false).expect("checkpointed");
    let before = log.size_bytes();
    std::thread::scope(|scope| {
        scope.spawn(|| compact(&log, Some(1)).expect("ended"));
        while log.size_bytes() == before {
            std::thread::yield_now();
        }
        work(&node, &log);
    });
}

#[test]
fn a_deletion_does_not_wait_for_a_slow_compaction() {
    during_a_slow_compaction(|node, _| {
        node.manager
            .delete(&id(1, 0), RemovalReason::TopicDeleted)
            .expect("deleted");
    });
}

#[test]
fn a_truncation_does_not_wait_for_a_slow_compaction() {
    during_a_slow_compaction(|_, log| {
        log.truncate_to(offset(59), TruncationReason::Recopy)
            .expect("cut");
    });
    during_a_slow_compaction(|_, log| {
        log.truncate_fully_and_start_at(LocalStart::at(offset(100)), TruncationReason::Recopy)
            .expect("begun again");
    });
    during_a_slow_compaction(|node, log| {
        log.truncate_to(offset(60), TruncationReason::Recopy)
            .expect("nothing to cut");
        assert!(log.is_in_maintenance(), "the compaction continues");
        node.manager.stop_background();
    });
}

#[test]
fn a_checkpoint_taken_before_a_deletion_says_nothing_of_the_log() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    append_flushed(&node, &log, idempotent_batch(0));
    let capture = log.capture_checkpoint(None).expect("new");
    node.manager
        .delete(&id(1, 0), RemovalReason::TopicDeleted)
        .expect("deleted");
    assert!(
        log.store_capture(capture, false)
            .expect("the directory is not looked for")
            .is_none()
    );
    assert!(
        node.manager
            .context()
            .checkpoints
            .current()
            .get(&id(1, 0))
            .is_none()
    );
}

#[test]
fn a_checkpoint_taken_before_a_compaction_is_not_believed_after_it() {
    let node = Node::start(SimDisk::new());
    // One segment for each batch.
    let log = node.log(LogConfig {
        segment_bytes: 100,
        ..cleanable()
    });
    let tombstone = BatchBuilder::new(Compression::None)
        .record(START_MS, Some(b"gone"), None)
        .build();
    append_flushed(&node, &log, tombstone);
    append_flushed(&node, &log, batch(&["active"]));
    node.manager.checkpoint(false).expect("checkpointed");
    append_flushed(&node, &log, batch(&["one more"]));
    let capture = log.capture_checkpoint(None).expect("changed");
    let before = log.state().segments()[0].size();
    compact(&log, None).expect("compacted");
    assert!(
        log.state().segments()[0].size() > before,
        "the tombstone has a delete horizon now"
    );
    assert!(
        log.store_capture(capture, false)
            .expect("no faults")
            .is_none(),
        "the file is longer than the capture says"
    );
}

#[test]
fn a_refused_metadata_file_is_written_when_the_records_are_sent_again() {
    let node = Node::start(SimDisk::new());
    let refuse = || {
        node.disk
            .fail(Operation::Write, "partition.json", 1, ENOSPC);
    };
    refuse();
    let log = node.log(small_segments());
    node.wal.sync_all().expect("synced");
    // The append writes the file again. As that is refused too, only the producer's retry can do
    // it.
    refuse();
    append(&log, idempotent_batch(0), 0).expect("taken");
    node.wal.sync_all().expect("synced");
    assert_eq!(
        log.offsets().flushed_end,
        offset(0),
        "no record is durable before the metadata file"
    );
    assert!(
        append(&log, idempotent_batch(0), 0)
            .expect("known")
            .duplicate
    );
    node.wal.sync_all().expect("synced");
    assert_eq!(log.offsets().flushed_end, offset(1));
}

#[test]
fn retention_passes_over_a_segment_that_compaction_has_emptied() {
    let node = Node::start(SimDisk::new());
    let log = node.log(cleanable());
    fill(&node, &log);
    node.manager.checkpoint(false).expect("checkpointed");
    node.manager.compact_due().expect("compacted");
    assert_eq!(
        log.state().segments()[0].size(),
        0,
        "every record of the first segment was superseded"
    );
    log.set_config(Arc::new(LogConfig {
        cleanup_policy: CleanupPolicy {
            delete: true,
            compact: true,
        },
        retention_ms: Some(1000),
        ..cleanable()
    }));
    node.clock.advance(50_000);
    node.manager.maintain().expect("maintained");
    assert_eq!(log.offsets().log_start, offset(60));
}

#[test]
fn a_batch_that_was_taken_is_read_whatever_max_message_bytes_says_later() {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig {
        max_message_bytes: 20 << 20,
        ..LogConfig::default()
    });
    let large = BatchBuilder::new(Compression::Zstd)
        .record(START_MS, Some(b"k"), Some(&vec![0; 70 << 20]))
        .build();
    append_flushed(&node, &log, large);
    log.set_config(Arc::new(LogConfig {
        max_message_bytes: 1000,
        ..LogConfig::default()
    }));
    let found = log
        .offset_for_timestamp(START_MS, offset(1))
        .expect("readable")
        .expect("there");
    assert_eq!(found.offset, offset(0));
}

#[test]
fn a_crash_before_or_after_any_operation_of_a_roll_loses_nothing() {
    for point in 1.. {
        let node = Node::start(SimDisk::new());
        let log = node.log(small_segments());
        let filler = "x".repeat(1800);
        append_flushed(&node, &log, batch(&[&filler]));
        node.disk.crash_at(point);
        let appended = append(&log, batch(&[&filler]), 0);
        let rolled = appended.is_ok() && log.segment_count() == 2 && node.wal.sync_all().is_ok();
        let flushed = log.offsets().flushed_end;
        drop(log);
        let node = node.crash(point);
        let log = node.log(small_segments());
        let seen = read_all(&log).len() as i64;
        assert!(
            (flushed.get()..=2).contains(&seen),
            "crash at point {point}: {seen} records, {flushed} were flushed"
        );
        assert_eq!(
            append(&log, batch(&["next"]), 0)
                .expect("appended")
                .base_offset,
            offset(seen)
        );
        if rolled {
            assert!(point > 6, "the crash points were passed");
            break;
        }
    }
}

#[test]
fn a_crash_before_or_after_any_operation_of_a_deletion_leaves_the_log_whole_or_gone() {
    for point in 1.. {
        let node = Node::start(SimDisk::new());
        let log = node.log(small_segments());
        for number in 0..30 {
            append_flushed(&node, &log, batch(&[&format!("value {number}")]));
        }
        node.manager.checkpoint(false).expect("checkpointed");
        let expected = values(&log);
        drop(log);
        node.disk.crash_at(point);
        let deleted = node
            .manager
            .delete(&id(1, 0), RemovalReason::TopicDeleted)
            .is_ok();
        node.clock.advance(10);
        let removed = deleted && node.manager.maintain().is_ok();
        for seed in 0..4 {
            let node = Node::start(node.disk.crash(seed));
            match node.manager.get(&id(1, 0)) {
                Some(log) => {
                    assert!(!deleted, "crash at point {point}: a deleted log came back");
                    assert_eq!(values(&log), expected, "crash at point {point}");
                }
                None => assert_eq!(node.log(small_segments()).offsets().log_end, offset(0)),
            }
        }
        if removed {
            break;
        }
    }
}

#[test]
fn a_segment_is_closed_when_it_was_not_used_for_two_minutes() {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig::default());
    fill(&node, &log);
    node.wal.sync_all().expect("synced");
    let is_opened_again_after = |idle_seconds| {
        for _ in 0..idle_seconds {
            node.clock.advance(1000);
            node.maintain();
        }
        let is_opened = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_opened);
        node.disk
            .before_next_open(".log", move || flag.store(true, Ordering::Relaxed));
        assert_eq!(values(&log).len(), 60);
        is_opened.load(Ordering::Relaxed)
    };
    for _ in 0..4 {
        assert!(!is_opened_again_after(59));
    }
    assert!(is_opened_again_after(120));
}
