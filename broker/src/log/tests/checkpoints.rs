//! What a checkpoint must contain, and what happens without it.

use chronik_base::io::disk::Disk;
use chronik_base::io::disk::sim::{Damage, Operation};
use proptest::prelude::*;

use super::background::ENOSPC;
use super::*;
use crate::log::checkpoint::LogCheckpoint;

fn fill(node: &Node, log: &Log) {
    for number in 0..200 {
        append_flushed(node, log, batch(&[&format!("value {number}")]));
    }
}

/// A node with a log whose oldest segments were removed, and the values that are left.
fn node_with_removed_segments() -> (Node, Vec<String>) {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig {
        retention_bytes: Some(4000),
        ..small_segments()
    });
    fill(&node, &log);
    for _ in 0..2 {
        node.clock.advance(10_000);
        node.maintain();
    }
    let first = log.state().segments()[0].base();
    assert!(first > offset(0) && first == log.offsets().log_start);
    (node, values(&log))
}

/// The values of the log after the next start.
fn values_after_start(disk: SimDisk) -> Vec<String> {
    values(&Node::start(disk).log(small_segments()))
}

#[test]
fn a_crash_during_the_start_after_the_checkpoint_was_lost_loses_nothing() {
    let (node, expected) = node_with_removed_segments();
    node.manager.close().expect("closed");
    node.wal.shutdown().expect("shut down");
    let stopped = node.disk.kill();
    // The removal of the old segments is durable too. Without the checkpoint they would come back.
    stopped
        .remove_file(Path::new("data/log-checkpoint"))
        .and_then(|()| stopped.sync_filesystem(Path::new("data")))
        .expect("it was there");
    for point in 1.. {
        let disk = stopped.kill();
        disk.crash_at(point);
        let is_started = Node::try_start(disk.clone(), true).is_ok() && !disk.has_crashed();
        for seed in 0..4 {
            assert_eq!(
                values_after_start(disk.crash(seed)),
                expected,
                "crash at point {point}, seed {seed}"
            );
        }
        if is_started {
            break;
        }
    }
}

#[test]
fn a_log_that_could_not_be_set_aside_is_whole_after_the_next_start() {
    let (node, expected) = node_with_removed_segments();
    node.disk.fail(Operation::Create, "stray", 1, ENOSPC);
    node.manager
        .set_aside(&id(1, 0), "for the test")
        .expect_err("the disk is full");
    node.clock.advance(10_000);
    node.maintain();
    assert_eq!(values_after_start(node.disk.kill()), expected);
}

#[test]
fn index_entries_leave_the_memory_however_many_segments_begin_between_two_checkpoints() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    fill(&node, &log);
    let count_unstored = || {
        let state = log.state();
        let (_active, sealed) = state.segments().split_last().expect("there is one");
        let unstored = sealed
            .iter()
            .filter(|segment| segment.file().unstored_index_entries() > 0);
        unstored.count()
    };
    assert!(count_unstored() > 4);
    node.manager.checkpoint(false).expect("checkpointed");
    assert_eq!(count_unstored(), 0);
}

#[test]
fn a_shutdown_writes_the_index_of_an_unchanged_log_if_the_disk_has_room() {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig {
        index_interval_bytes: 1000,
        ..LogConfig::default()
    });
    fill(&node, &log);
    node.manager.checkpoint(false).expect("checkpointed");
    let index = crate::log::files::index_path(folder(), Offset::FIRST);
    let has_index = || node.disk.exists(&index).expect("no faults");
    assert!(!has_index(), "its entries fill less than a page");
    node.disk.fail(Operation::Create, ".index", 1, ENOSPC);
    node.manager.close().expect("the index can be left out");
    assert!(!has_index());
    node.manager.close().expect("closed");
    assert!(has_index());
}

#[test]
fn a_log_matches_a_checkpoint_if_it_has_each_segment_of_it() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    fill(&node, &log);
    node.manager.checkpoint(false).expect("checkpointed");
    let stored = node
        .manager
        .context()
        .checkpoints
        .current()
        .get(&id(1, 0))
        .cloned();
    let stored = stored.expect("it was checkpointed");
    let count = stored.segments.len();
    assert!(count > 4);
    let has_each_segment = |checkpoint: &LogCheckpoint| {
        let state = log.state();
        checkpoint.segments.iter().all(|known| {
            state.segments().iter().any(|segment| {
                segment.base() == known.base
                    && segment.size() >= known.size
                    && segment.end() >= known.end
            })
        })
    };
    proptest!(|(
        kept in prop::collection::vec(any::<bool>(), count),
        changed in 0..count,
        (base, end, size) in (0u64..2, 0u64..2, 0u32..3),
    )| {
        let mut checkpoint = stored.clone();
        let segment = &mut checkpoint.segments[changed];
        segment.base = segment.base.plus(base);
        segment.end = segment.end.plus(end);
        segment.size = segment.size + size - 1;
        let mut kept = kept.into_iter();
        checkpoint.segments.retain(|_| kept.next() == Some(true));
        prop_assert_eq!(log.matches_checkpoint(&checkpoint), has_each_segment(&checkpoint));
    });
}

#[test]
fn a_segment_that_has_changed_before_a_replay_is_missed_after_a_crash() {
    for is_truncated in [false, true] {
        let node = Node::start(SimDisk::new());
        node.manager.raise_format(5);
        let log = node.log(compacted());
        fill(&node, &log);
        node.manager.checkpoint(false).expect("checkpointed");
        log.state().mark_unreplayed(Offset::FIRST);
        let changed = if is_truncated {
            log.truncate_to(offset(190), TruncationReason::Recopy)
                .expect("truncated");
            let last = log.state().active().base();
            fill(&node, &log);
            last
        } else {
            compact(&log, None).expect("compacted");
            let state = log.state();
            let first = state.segments().iter().find(|it| it.size() > 0);
            first.expect("the newest value is kept").base()
        };
        let disk = node.disk.kill();
        let path = crate::log::files::segment_path(folder(), changed);
        disk.damage(&path, &Damage::Delete).expect("it is there");
        let node = Node::start(disk);
        let holes = node.log(compacted()).damage().ranges;
        assert!(
            holes.iter().any(|it| it.contains(&changed)),
            "{is_truncated}: {holes:?}"
        );
    }
}
