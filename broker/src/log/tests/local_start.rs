//! Logs of tiered topics: local retention, and what a log knows of the records below its local start.

use std::sync::atomic::AtomicBool;

use chronik_base::io::disk::{Disk, OpenMode};
use chronik_base::record::{EndTransactionMarker, TransactionResult};

use super::transactions::files_with_suffix;
use super::*;
use crate::log::files::LOCAL_START_FILE;

/// With `tiered`, so many of `idempotent_batch` fit into a segment.
const PER_SEGMENT: i64 = 7;
const TRANSACTIONAL: ProducerId = ProducerId::new(8);

pub(super) fn open(node: &Node, config: LogConfig) -> Arc<Log> {
    node.use_format(4);
    node.set_remote_policy(owner());
    node.log(config)
}

pub(super) fn commit(node: &Node, log: &Log) {
    node.wal.sync_all().expect("synced");
    log.advance_high_watermark(log.offsets().flushed_end);
}

/// A log with 30 records. Producer 7 wrote the first ten, and each ten have an epoch of their own.
fn filled(config: LogConfig) -> (Node, Arc<Log>) {
    let node = Node::start(SimDisk::new());
    let log = open(&node, config);
    for number in 0..30 {
        let records = if number < 10 {
            idempotent_batch(number)
        } else {
            batch(&[""])
        };
        append(&log, records, number / 10).expect("appended");
    }
    commit(&node, &log);
    (node, log)
}

/// The same, with the local start at 21.
fn offloaded() -> (Node, Arc<Log>) {
    let (node, log) = filled(tiered());
    upload_to(&log, 25);
    node.maintain();
    assert_eq!(starts(&log), (0, 3 * PER_SEGMENT));
    (node, log)
}

fn starts(log: &Log) -> (i64, i64) {
    let offsets = log.offsets();
    (offsets.log_start.get(), offsets.local_start.get())
}

fn with_tiering(change: impl FnOnce(&mut TieringConfig)) -> LogConfig {
    let mut config = tiered();
    change(&mut config.tiering);
    config
}

fn assert_knows_the_first_records(log: &Log) {
    assert_eq!(log.offsets().log_start, Offset::FIRST);
    let epochs = [0, 9, 10, 20].map(|at| log.epoch_at(offset(at)).map(LeaderEpoch::get));
    assert_eq!(epochs, [0, 0, 1, 2].map(Some));
    let retry = append(log, idempotent_batch(9), 2).expect("known");
    assert_eq!((retry.duplicate, retry.base_offset), (true, offset(9)));
}

/// What the disk may hold after a crash: everything that was written, or a part of it.
fn after_crashes(node: &Node) -> impl Iterator<Item = Node> {
    let disks = std::iter::once(node.disk.kill()).chain((0..3).map(|seed| node.disk.crash(seed)));
    disks.map(Node::start)
}

fn without_checkpoint(node: &Node) -> Node {
    let disk = node.disk.kill();
    disk.remove_file(Path::new("data/log-checkpoint"))
        .expect("removed");
    Node::start(disk)
}

#[test]
fn local_retention_removes_only_segments_below_the_remote_end() {
    let (node, log) = filled(tiered());
    node.maintain();
    assert_eq!(starts(&log), (0, 0));
    assert!(log.local_retention_waits());
    for (end, local_start) in [(6, 0), (7, 7), (20, 14), (30, 28)] {
        upload_to(&log, end);
        node.maintain();
        assert_eq!(starts(&log), (0, local_start), "uploaded to {end}");
    }
    assert!(!log.local_retention_waits());
    assert_eq!(files_with_suffix(&node.disk, ".log").len(), 1);
    assert_eq!(files_with_suffix(&node.disk, ".deleted").len(), 0);
    assert_knows_the_first_records(&log);
}

#[test]
fn nothing_is_removed_without_ownership_or_with_copying_disabled() {
    let (node, log) = filled(tiered());
    upload_to(&log, 30);
    node.set_remote_policy(RemotePolicy::default());
    node.maintain();
    assert_eq!(starts(&log), (0, 0));
    let log = open(&node, with_tiering(|it| it.is_copy_disabled = true));
    node.maintain();
    assert_eq!(starts(&log), (0, 0));
    assert!(!log.local_retention_waits());
}

#[test]
fn an_active_segment_past_local_retention_is_rolled_once_it_is_uploaded() {
    let config = with_tiering(|it| {
        (it.local_retention_bytes, it.local_retention_ms) = (None, Some(1000));
    });
    let (node, log) = filled(config.clone());
    upload_to(&log, 29);
    node.maintain();
    assert_eq!(starts(&log), (0, 0));
    node.clock.advance(1001);
    node.maintain();
    assert_eq!((starts(&log), log.segment_count()), ((0, 28), 1));
    upload_to(&log, 30);
    node.maintain();
    assert_eq!((starts(&log), log.size_bytes()), ((0, 30), 0));
    for node in after_crashes(&node) {
        let log = open(&node, config.clone());
        assert_eq!((starts(&log), log.offsets().log_end), ((0, 30), offset(30)));
        assert_knows_the_first_records(&log);
    }
}

#[test]
fn nothing_is_removed_while_the_store_has_lost_records_of_the_log() {
    let (node, log) = filled(tiered());
    upload_to(&log, 30);
    for (is_last_copy, local_start) in [(true, 0), (false, 28)] {
        log.set_last_copy(is_last_copy);
        node.maintain();
        assert_eq!(starts(&log), (0, local_start));
    }
}

#[test]
fn a_timestamp_in_the_future_keeps_no_segment_on_the_disk() {
    let config = with_tiering(|it| {
        (it.local_retention_bytes, it.local_retention_ms) = (None, Some(1000));
    });
    let node = Node::start(SimDisk::new());
    let log = open(&node, config);
    let future = BatchBuilder::new(Compression::None).record(START_MS + 600_000, None, None);
    append(&log, future.build(), 0).expect("appended");
    commit(&node, &log);
    upload_to(&log, 1);
    for (ms, local_start) in [(1000, 0), (1, 1)] {
        node.clock.advance(ms);
        node.maintain();
        assert_eq!(starts(&log), (0, local_start));
    }
}

#[test]
fn a_read_below_the_local_start_is_not_out_of_range() {
    let (_node, log) = offloaded();
    log.delete_records(offset(5)).expect("deleted");
    let read = |from| read(&log, offset(from), offset(30), 100);
    assert!(matches!(read(4), Err(ReadError::OutOfRange { start, .. }) if start == offset(5)));
    for from in [5, 20] {
        let error = read(from).expect_err("not local");
        assert!(
            matches!(error, ReadError::Remote { local_start, .. } if local_start == offset(21))
        );
    }
    assert_eq!(read(21).expect("local").end, Some(offset(22)));
    let found = log.offset_for_timestamp(0, offset(30)).expect("searched");
    assert_eq!(found.map(|it| it.offset), Some(offset(21)));
}

#[test]
fn a_read_whose_segment_goes_meanwhile_turns_to_the_store() {
    let (node, log) = filled(tiered());
    node.manager.checkpoint(true).expect("checkpointed");
    upload_to(&log, 7);
    let manager = Arc::clone(&node.manager);
    node.disk
        .before_next_read("00000000000000000000.log", move || {
            manager.maintain().expect("maintained");
        });
    let read = read(&log, offset(1), offset(30), 100);
    assert!(matches!(read, Err(ReadError::Remote { .. })), "{read:?}");
}

#[test]
fn the_log_start_of_a_tiered_topic_follows_the_metadata_and_not_retention() {
    let (node, log) = filled(LogConfig {
        retention_ms: Some(1),
        retention_bytes: Some(1),
        ..with_tiering(|it| it.local_retention_bytes = None)
    });
    node.clock.advance(1000);
    node.maintain();
    assert_eq!(starts(&log), (0, 0));
    let delete_to = |start| {
        log.set_remote_bounds(Some(RemoteBounds {
            log_start: offset(start),
            end: offset(3),
            last_epoch: None,
        }));
    };
    delete_to(15);
    node.maintain();
    assert_eq!((starts(&log), log.segment_count()), ((15, 15), 3));
    delete_to(31);
    assert_eq!(starts(&log), (30, 30), "not past the high watermark");
    for _ in 0..2 {
        append(&log, batch(&[""]), 2).expect("appended");
    }
    commit(&node, &log);
    assert_eq!(starts(&log), (31, 31));
}

#[test]
fn turning_tiering_off_moves_the_log_start_to_the_local_start() {
    let (node, log) = offloaded();
    drop(log);
    let node = node.restart();
    let log = node.manager.get(&id(1, 0)).expect("opened");
    node.maintain();
    assert_eq!(
        starts(&log),
        (0, 21),
        "the topic's settings are not known yet"
    );
    let log = open(&node, small_segments());
    assert_eq!(starts(&log), (21, 21));
    log.delete_records(offset(29)).expect("deleted");
    node.maintain();
    assert_eq!(files_with_suffix(&node.disk, LOCAL_START_FILE).len(), 0);
    assert_eq!(starts(&open(&node.crash(1), tiered())), (29, 29));
}

#[test]
fn a_restart_keeps_the_log_start_even_if_the_checkpoint_or_the_file_is_lost() {
    let (node, log) = offloaded();
    drop(log);
    let node = node.restart();
    let disk = node.disk.kill();
    disk.remove_file(&folder().join(LOCAL_START_FILE))
        .expect("removed");
    for node in [without_checkpoint(&node), Node::start(disk), node] {
        let log = open(&node, tiered());
        assert_eq!(starts(&log), (0, 21));
        assert_knows_the_first_records(&log);
    }
}

#[test]
fn local_retention_writes_nothing_for_a_log_that_was_deleted_meanwhile() {
    let (node, log) = filled(tiered());
    upload_to(&log, 25);
    node.manager
        .delete(&log.id(), RemovalReason::TopicDeleted)
        .expect("deleted");
    let has_old_segments = log.apply_local_retention();
    assert!(!has_old_segments.expect("there is nothing to do"));
    assert!(!node.disk.exists(folder()).expect("readable"));
}

#[test]
fn a_damaged_file_without_a_checkpoint_leaves_the_log_start_to_the_metadata() {
    let (node, log) = offloaded();
    drop(log);
    let node = node.restart();
    let path = folder().join(LOCAL_START_FILE);
    let file = node.disk.open(&path, OpenMode::Write).expect("it exists");
    file.set_len(3).expect("truncated");
    let node = without_checkpoint(&node);
    let log = open(&node, tiered());
    assert_eq!(starts(&log), (0, 21));
    log.set_remote_bounds(Some(RemoteBounds {
        log_start: offset(5),
        end: offset(25),
        last_epoch: None,
    }));
    assert_eq!(starts(&log), (5, 21));
}

#[test]
fn a_removal_by_an_older_checkpoint_keeps_the_file_of_a_newer_local_start() {
    let (node, log) = filled(tiered());
    log.delete_records(offset(15)).expect("deleted");
    node.manager.checkpoint(true).expect("checkpointed");
    upload_to(&log, 25);
    assert!(log.apply_local_retention().expect("applied"));
    log.remove_old_segments().expect("removed");
    node.maintain();
    let node = without_checkpoint(&node);
    assert_eq!(starts(&open(&node, tiered())), (15, 21));
}

#[test]
fn a_crash_at_any_point_of_local_retention_keeps_the_log_start_epochs_and_producers() {
    let mut seen = std::collections::BTreeSet::new();
    for point in 1.. {
        let (node, log) = filled(tiered());
        upload_to(&log, 7);
        node.maintain();
        upload_to(&log, 25);
        node.disk.crash_at(point);
        let is_done = node.manager.maintain().is_ok() && !node.disk.has_crashed();
        drop(log);
        for node in after_crashes(&node) {
            let log = open(&node, tiered());
            seen.insert(starts(&log));
            assert_knows_the_first_records(&log);
            let (start, end) = (log.offsets().local_start, offset(30));
            assert!(read(&log, start, end, 1).expect("readable").end.is_some());
        }
        if is_done {
            break;
        }
    }
    assert_eq!(Vec::from_iter(seen), [(0, 7), (0, 21)]);
}

#[test]
fn a_truncation_to_the_local_start_keeps_what_is_below_at_any_point_of_a_crash() {
    for point in 1.. {
        let (node, log) = offloaded();
        append(&log, idempotent_batch(10), 2).expect("appended");
        commit(&node, &log);
        node.manager.checkpoint(true).expect("checkpointed");
        node.disk.crash_at(point);
        let is_done = log.truncate_to(offset(3), TruncationReason::Recopy).is_ok();
        if is_done {
            node.disk.cancel_crash();
            assert_eq!((starts(&log), log.offsets().log_end), ((0, 21), offset(21)));
            assert_eq!(log.producers()[0].last_sequence, 9);
        }
        drop(log);
        for node in after_crashes(&node) {
            let log = open(&node, tiered());
            assert_eq!(starts(&log), (0, 21), "at point {point}");
            assert_knows_the_first_records(&log);
        }
        if is_done {
            break;
        }
    }
}

pub(super) fn transactional(producer: ProducerId, sequence: i32) -> Bytes {
    BatchBuilder::new(Compression::None)
        .transactional(producer, ProducerEpoch::FIRST, sequence)
        .record(START_MS, None, Some(b"x"))
        .build()
}

pub(super) fn end_transaction(
    log: &Log,
    producer: ProducerId,
    result: TransactionResult,
    epoch: i32,
) {
    let marker = EndTransactionMarker {
        result,
        coordinator_epoch: 0,
    };
    let batch = BatchBuilder::transaction_marker(START_MS, producer, ProducerEpoch::FIRST, marker);
    let origin = AppendOrigin::Marker(TransactionVersion::V1);
    append_from(origin, log, batch.build(), epoch).expect("appended");
}

/// What a leader sends to a follower that begins at `at`.
pub(super) fn local_start_from(leader: &Log, at: Offset) -> LocalStart {
    let producers = leader.encode_producers_at(at).expect("readable");
    LocalStart {
        log_start: leader.offsets().log_start,
        offset: at,
        epochs: leader.epochs_below(leader.offsets().log_end),
        producers: leader.decode_producers_at(at, &producers).expect("valid"),
    }
}

/// Copies the rest of the leader's log, batch by batch.
pub(super) fn catch_up(leader: &Log, node: &Node, follower: &Log) {
    let end = leader.offsets().flushed_end;
    while follower.offsets().log_end < end {
        let from = follower.offsets().log_end;
        let batch = read(leader, from, end, 1).expect("readable").data.remove(0);
        let appended = follower.append_as_follower(from, batch, Admission::unbounded());
        appended.expect("it continues");
    }
    commit(node, follower);
}

#[test]
fn rule_19_a_follower_that_begins_within_a_segment_knows_producers_and_open_transactions() {
    let (leader_node, leader) = offloaded();
    for sequence in 0..2 {
        append(&leader, transactional(TRANSACTIONAL, sequence), 2).expect("appended");
    }
    end_transaction(&leader, TRANSACTIONAL, TransactionResult::Abort, 2);
    commit(&leader_node, &leader);
    let node = Node::start(SimDisk::new());
    let log = open(&node, tiered());
    log.truncate_fully_and_start_at(
        local_start_from(&leader, offset(31)),
        TruncationReason::Recopy,
    )
    .expect("started");
    let nodes: Vec<_> = after_crashes(&node)
        .chain([without_checkpoint(&node)])
        .collect();
    for node in &nodes {
        let log = open(node, tiered());
        assert_eq!(
            (starts(&log), log.offsets().last_stable),
            ((0, 31), offset(30))
        );
        catch_up(&leader, node, &log);
        assert_eq!(log.producers(), leader.producers());
        let aborted = log.state().aborted_transactions(offset(31), offset(33));
        assert_eq!(aborted, [(TRANSACTIONAL, offset(30))]);
        assert_knows_the_first_records(&log);
    }
}

#[test]
fn rule_19_a_crash_while_a_follower_drops_its_log_leaves_the_old_one_or_the_new_one() {
    let (_leader_node, leader) = offloaded();
    let mut ends = std::collections::BTreeSet::new();
    for point in 1.. {
        let node = Node::start(SimDisk::new());
        let log = open(&node, tiered());
        for _ in 0..10 {
            append_flushed(&node, &log, batch(&["old"]));
        }
        node.disk.crash_at(point);
        let start = local_start_from(&leader, offset(25));
        let is_done = log
            .truncate_fully_and_start_at(start, TruncationReason::Recopy)
            .is_ok();
        drop(log);
        for node in after_crashes(&node) {
            let log = open(&node, tiered());
            let end = log.offsets().log_end.get();
            ends.insert(end);
            if end == 25 {
                assert_eq!(starts(&log), (0, 25));
                assert_knows_the_first_records(&log);
            } else {
                assert!(!is_done && end <= 10, "at point {point}: {end}");
                assert_eq!((starts(&log), log.producers()), ((0, 0), vec![]));
                assert_eq!(values(&log), vec!["old"; end as usize]);
            }
        }
        if is_done {
            break;
        }
    }
    assert!([0, 10, 25].iter().all(|end| ends.contains(end)), "{ends:?}");
}

#[test]
fn local_retention_reads_no_segment_for_the_producers_at_its_base() {
    let (node, log) = filled(tiered());
    // What is captured at the later bases must not outlive their records.
    log.truncate_to(offset(8), TruncationReason::Recopy)
        .expect("truncated");
    for _ in 8..30 {
        append(&log, batch(&[""]), 3).expect("appended");
    }
    commit(&node, &log);
    upload_to(&log, 25);
    let is_read = Arc::new(AtomicBool::new(false));
    let noticed = Arc::clone(&is_read);
    node.disk
        .before_next_read(".log", move || noticed.store(true, Ordering::Relaxed));
    node.maintain();
    assert_eq!(
        (starts(&log), is_read.load(Ordering::Relaxed)),
        ((0, 21), false)
    );
    let start = local_start_from(&log, offset(21));
    assert_eq!(start.producers.describe()[0].last_sequence, 7);
}

#[test]
fn segments_from_before_the_topic_was_tiered_get_their_producer_state() {
    let (node, log) = filled(LogConfig {
        tiering: TieringConfig::default(),
        ..tiered()
    });
    drop(log);
    let node = node.restart();
    let log = open(&node, tiered());
    upload_to(&log, 7);
    node.maintain();
    let start = local_start_from(&log, offset(7));
    assert_eq!(start.producers.describe()[0].last_sequence, 6);
    let below = log.encode_producers_at(offset(6));
    assert!(matches!(below, Err(ReadError::OutOfRange { .. })));
}
