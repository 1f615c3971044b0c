//! A follower's log: appends of the leader's batches, gaps, truncation and restarts.

use std::io::IoSlice;

use bytes::BytesMut;
use chronik_base::io::disk::sim::Operation;
use chronik_base::io::disk::{Disk, OpenMode};
use chronik_base::record::batch::{self, HEADER_BYTES};

use super::background::ENOSPC;
use super::*;
use crate::log::{LogError, files, trim_empty_batch};

/// A batch as a leader stores it.
pub(super) fn stored(batch: &[u8], base: i64, epoch: i32) -> Bytes {
    let mut bytes = BytesMut::from(batch);
    batch::set_offset_and_epoch(&mut bytes, offset(base), LeaderEpoch::new(epoch));
    bytes.freeze()
}

pub(super) fn follow(log: &Log, previous: i64, batch: Bytes) -> Result<Offset, AppendError> {
    log.append_as_follower(offset(previous), batch, Admission::unbounded())
}

pub(super) fn flush(node: &Node) {
    node.wal.sync_all().expect("synced");
}

pub(super) fn epochs(log: &Log) -> Vec<(i32, i64)> {
    let epochs = log.epochs_below(log.offsets().log_end);
    epochs
        .entries()
        .iter()
        .map(|entry| (entry.epoch.get(), entry.start.get()))
        .collect()
}

/// A node with a leader's log of several epochs, and its batches.
fn leaders_log() -> (Node, Vec<Bytes>) {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    for (number, epoch) in [0, 0, 1, 1, 3].into_iter().enumerate() {
        append(&log, batch(&[&format!("value {number}"), "more"]), epoch).expect("appended");
    }
    flush(&node);
    let mut batches = Vec::new();
    let mut from = offset(0);
    while from < log.offsets().log_end {
        let read = read(&log, from, log.offsets().log_end, 1).expect("readable");
        from = read.end.expect("there is more");
        batches.extend(read.data);
    }
    (node, batches)
}

#[test]
fn a_follower_stores_what_its_leader_stored() {
    let (leader, batches) = leaders_log();
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    let mut end = 0;
    for batch in batches {
        end = follow(&log, end, batch).expect("it continues").get();
    }
    flush(&node);
    let leaders = leader.log(small_segments());
    assert_eq!(read_all(&log), read_all(&leaders));
    assert_eq!(epochs(&log), epochs(&leaders));
    let node = node.crash(3);
    assert_eq!(
        read_all(&node.log(small_segments())),
        read_all(&leaders),
        "what was flushed survives"
    );
}

#[test]
fn rule_4_a_gap_an_overlap_damage_and_a_falling_epoch_are_refused() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    let value = batch(&["a", "b"]);
    follow(&log, 0, stored(&value, 0, 5)).expect("it continues");
    let mut damaged = BytesMut::from(&stored(&value, 2, 5)[..]);
    let last = damaged.len() - 1;
    damaged[last] ^= 1;
    for (what, previous, bytes) in [
        ("a gap", 3, stored(&value, 3, 5)),
        ("an overlap", 0, stored(&value, 0, 5)),
        ("before its previous", 2, stored(&value, 1, 5)),
        ("a hole that no log has", 2, stored(&value, i64::MAX / 2, 5)),
        ("an older epoch", 2, stored(&value, 2, 4)),
        ("damage", 2, damaged.freeze()),
        ("half a batch", 2, stored(&value, 2, 5).slice(..40)),
        (
            "two batches",
            2,
            [stored(&value, 2, 5), stored(&value, 4, 5)].concat().into(),
        ),
        ("no offset", 2, value.clone()),
    ] {
        assert!(follow(&log, previous, bytes).is_err(), "{what}");
        assert_eq!(log.offsets().log_end, offset(2), "{what}");
    }
    follow(&log, 2, stored(&value, 2, 5)).expect("nothing was harmed");
}

#[test]
fn a_gap_that_compaction_left_is_filled_and_survives_a_crash() {
    for hole in [1, 10, i64::from(i32::MAX), 3 * i64::from(i32::MAX) + 7] {
        let node = Node::start(SimDisk::new());
        let log = node.log(small_segments());
        follow(&log, 0, stored(&batch(&["a", "b"]), 0, 1)).expect("it continues");
        let base = 2 + hole;
        follow(&log, 2, stored(&batch(&["c"]), base, 4)).expect("there was compacted");
        follow(&log, base + 1, stored(&batch(&["d"]), base + 1, 4)).expect("it continues");
        flush(&node);
        assert_eq!(
            epochs(&log),
            [(1, 0), (4, 2)],
            "nothing of the older epoch is left behind its last batch"
        );
        let seen = |log: &Log| -> Vec<_> {
            read_all(log)
                .into_iter()
                .map(|seen| (seen.offset, seen.value))
                .collect()
        };
        let value = |value: &str| Some(value.to_owned());
        let expected = [
            (0, value("a")),
            (1, value("b")),
            (base, value("c")),
            (base + 1, value("d")),
        ];
        assert_eq!(seen(&log), expected, "a hole of {hole}");
        let node = node.crash(1);
        assert_eq!(
            seen(&node.log(small_segments())),
            expected,
            "a hole of {hole}, after a crash"
        );
    }
}

#[test]
fn a_follower_knows_the_producers_of_its_batches() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    for sequence in 0..7 {
        follow(
            &log,
            i64::from(sequence),
            stored(&idempotent_batch(sequence), i64::from(sequence), 0),
        )
        .expect("it continues");
    }
    flush(&node);
    log.truncate_to(offset(6), TruncationReason::Recopy)
        .expect("cut");
    log.begin_epoch(LeaderEpoch::new(1));
    assert!(
        append(&log, idempotent_batch(5), 1)
            .expect("known")
            .duplicate,
        "a retry after the failover is no second record"
    );
    assert!(
        !append(&log, idempotent_batch(6), 1).expect("new").duplicate,
        "what was cut off was not"
    );
}

/// A batch may be in the log twice: a leader whose log began after the first has accepted a retry
/// as new. The second is the one that may not be deleted yet.
#[test]
fn a_retry_gets_the_newest_offsets_of_its_batch() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    for (at, sequence) in [0, 1, 1].into_iter().enumerate() {
        follow(
            &log,
            at as i64,
            stored(&idempotent_batch(sequence), at as i64, 0),
        )
        .expect("it continues");
    }
    log.begin_epoch(LeaderEpoch::new(1));
    let again = append(&log, idempotent_batch(1), 1).expect("known");
    assert_eq!((again.base_offset, again.duplicate), (offset(2), true));
}

#[test]
fn rule_2_a_follower_forgets_epochs_that_have_no_records() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    append_flushed(&node, &log, batch(&["a"]));
    log.begin_epoch(LeaderEpoch::new(5));
    log.truncate_to(offset(1), TruncationReason::Recopy)
        .expect("nothing to cut");
    follow(&log, 1, stored(&batch(&["b"]), 1, 3)).expect("epoch 5 never was");
    assert_eq!(epochs(&log), [(0, 0), (3, 1)]);
}

#[test]
fn rule_2_an_epoch_without_records_does_not_come_back_after_a_crash() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    append_flushed(&node, &log, batch(&["a"]));
    log.begin_epoch(LeaderEpoch::new(5));
    node.manager.checkpoint(false).expect("checkpointed");
    log.truncate_to(offset(1), TruncationReason::Recopy)
        .expect("nothing to cut");
    follow(&log, 1, stored(&batch(&["b"]), 1, 3)).expect("epoch 5 never was");
    flush(&node);
    let node = node.crash(1);
    let log = node.log(small_segments());
    assert_eq!(epochs(&log), [(0, 0), (3, 1)]);
    follow(&log, 2, stored(&batch(&["c"]), 2, 3)).expect("it continues");
}

/// Overwrites a byte of the log's first batch. Returns the old value.
fn damage(node: &Node, byte: u8) -> u8 {
    let file = node
        .disk
        .open(&files::segment_path(folder(), offset(0)), OpenMode::Write)
        .expect("there");
    let mut before = [0];
    file.read_exact_at(&mut before, 65).expect("read");
    file.write_all_at(&[IoSlice::new(&[byte])], 65)
        .expect("written");
    before[0]
}

#[test]
fn a_truncation_reads_no_more_than_the_producer_state_needs() {
    for producer in [false, true] {
        let node = Node::start(SimDisk::new());
        let log = node.log(small_segments());
        for number in 0..50 {
            append_flushed(&node, &log, batch(&[&format!("value {number}")]));
        }
        node.manager.checkpoint(false).expect("checkpointed");
        for sequence in 0..2 {
            append_flushed(
                &node,
                &log,
                if producer {
                    idempotent_batch(sequence)
                } else {
                    batch(&["more"])
                },
            );
        }
        damage(&node, 0xff);
        log.truncate_to(offset(51), TruncationReason::Recopy)
            .expect("batches long before the truncation are not read");
        assert_eq!(log.offsets().log_end, offset(51));
        assert_eq!(
            append(&log, idempotent_batch(0), 0)
                .expect("taken")
                .duplicate,
            producer
        );
        assert!(
            !append(&log, idempotent_batch(1), 0)
                .expect("taken")
                .duplicate
        );
    }
}

#[test]
fn a_truncation_that_finds_damage_leaves_the_log_as_it_was() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    for sequence in 0..50 {
        append_flushed(&node, &log, idempotent_batch(sequence));
    }
    let (expected, before) = (read_all(&log), damage(&node, 0xff));
    log.truncate_to(offset(48), TruncationReason::Recopy)
        .expect_err("the producer state cannot be read");
    damage(&node, before);
    assert_eq!(read_all(&log), expected);
    log.truncate_to(offset(48), TruncationReason::Recopy)
        .expect("cut");
    assert!(
        append(&log, idempotent_batch(47), 0)
            .expect("known")
            .duplicate
    );
    assert!(
        !append(&log, idempotent_batch(48), 0)
            .expect("cut off")
            .duplicate
    );
}

/// A producer that sends truncated records again must not be answered that they are duplicates.
/// (Found by seed 32000882 of the simulation.)
#[test]
fn a_crash_during_a_truncation_leaves_no_producer_state_of_truncated_records() {
    let mut cut_short = 0;
    for point in 1.. {
        let node = Node::start(SimDisk::new());
        let log = node.log(small_segments());
        for sequence in 0..50 {
            append_flushed(&node, &log, idempotent_batch(sequence));
        }
        node.manager.checkpoint(false).expect("checkpointed");
        node.disk.crash_at(point);
        if log
            .truncate_to(offset(47), TruncationReason::Recopy)
            .is_ok()
        {
            break;
        }
        drop(log);
        // Everything that was written, as after a kill, or an arbitrary part, as after a power
        // loss.
        for disk in
            std::iter::once(node.disk.kill()).chain((0..4).map(|seed| node.disk.crash(seed)))
        {
            let node = Node::start(disk);
            let log = node.log(small_segments());
            let end = log.offsets().log_end.get() as i32;
            cut_short += i32::from(end < 50);
            assert!(
                append(&log, idempotent_batch(end - 1), 0)
                    .expect("known")
                    .duplicate,
                "point {point}"
            );
            assert!(
                !append(&log, idempotent_batch(end), 0)
                    .expect("taken")
                    .duplicate,
                "point {point}: {end}"
            );
        }
    }
    assert!(cut_short > 0);
}

/// The log's files then hold less than its state in memory says. It must neither lead with that
/// state nor write it to the checkpoint.
#[test]
fn a_truncation_that_fails_half_way_ends_the_node() {
    type Cut = fn(&Log) -> Result<(), LogError>;
    let truncate = |log: &Log| log.truncate_to(offset(12), TruncationReason::Recopy);
    let restart = |log: &Log| {
        log.truncate_fully_and_start_at(LocalStart::at(offset(100)), TruncationReason::Recopy)
    };
    let cuts: [(Cut, i64); 2] = [(truncate, 12), (restart, 100)];
    for (cut, end) in cuts {
        // The indexes go first, and the directory is synced, before the log changes.
        for (operation, path, nth) in [
            (Operation::Remove, ".log", 1),
            (Operation::SyncDir, "topic/0", 2),
        ] {
            let node = Node::start(SimDisk::new());
            let log = node.log(small_segments());
            for number in 0..50 {
                append_flushed(&node, &log, batch(&[&format!("value {number}")]));
            }
            node.disk.fail(operation, path, nth, ENOSPC);
            let why = cut(&log).expect_err("it fails half-way");
            assert!(
                matches!(why, LogError::Wal(WalError::HalfDone(_))),
                "{operation:?}, to {end}: {why}"
            );
            drop(log);
            let node = node.crash(1);
            let log = node.log(small_segments());
            cut(&log).expect("cut");
            assert_eq!(log.offsets().log_end, offset(end), "{operation:?}");
        }
    }
}

#[test]
fn a_restart_of_an_empty_log_that_fails_may_be_tried_again() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    flush(&node);
    node.disk.fail(Operation::SyncDir, "topic/0", 1, ENOSPC);
    assert!(
        log.truncate_fully_and_start_at(LocalStart::at(offset(100)), TruncationReason::Recopy)
            .expect_err("no room")
            .is_retriable()
    );
    log.truncate_fully_and_start_at(LocalStart::at(offset(100)), TruncationReason::Recopy)
        .expect("begun");
    assert_eq!(log.offsets().log_end, offset(100));
}

#[test]
fn a_truncation_within_a_gap_is_filled_up() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    follow(&log, 0, stored(&batch(&["a"]), 0, 1)).expect("it continues");
    follow(&log, 1, stored(&batch(&["b"]), 9, 1)).expect("there was compacted");
    flush(&node);
    log.truncate_to(offset(5), TruncationReason::Recopy)
        .expect("cut");
    assert_eq!(log.offsets().log_end, offset(1));
    log.fill_to(offset(5), LeaderEpoch::new(2)).expect("filled");
    follow(&log, 5, stored(&batch(&["c"]), 5, 2)).expect("it continues");
    flush(&node);
    let node = node.crash(2);
    let seen: Vec<_> = read_all(&node.log(small_segments()))
        .into_iter()
        .map(|seen| (seen.offset, seen.epoch))
        .collect();
    assert_eq!(seen, [(0, 1), (5, 2)]);
}

#[test]
fn records_after_a_truncation_to_a_log_start_within_a_batch_survive_a_crash() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    append_flushed(&node, &log, batch(&["a", "b", "c"]));
    log.delete_records(offset(2)).expect("deleted");
    log.truncate_to(offset(2), TruncationReason::Recopy)
        .expect("truncated");
    assert_eq!(log.offsets().log_end, offset(2));
    append_flushed(&node, &log, batch(&["d"]));
    drop(log);
    let node = node.crash(1);
    assert_eq!(values(&node.log(small_segments())), ["d"]);
}

/// No record counts as durable before the metadata file.
#[test]
fn a_truncation_writes_a_metadata_file_that_was_refused() {
    let node = Node::start(SimDisk::new());
    let refuse = || {
        node.disk
            .fail(Operation::Write, "partition.json", 1, ENOSPC);
    };
    refuse();
    let log = node.log(small_segments());
    flush(&node);
    for value in ["kept", "truncated"] {
        // Each append writes the file again.
        refuse();
        append(&log, batch(&[value]), 0).expect("appended");
        flush(&node);
    }
    log.truncate_to(offset(1), TruncationReason::Recopy)
        .expect("truncated");
    assert_eq!(log.offsets().flushed_end, offset(1));
    drop(log);
    let node = node.crash(1);
    assert_eq!(values(&node.log(small_segments())), ["kept"]);
}

/// Batches of a coordinator have a producer id, but no sequence numbers.
#[test]
fn a_part_of_an_empty_batch_has_a_sequence_only_if_the_batch_has_one() {
    for (sequence, expected) in [(-1, -1), (3, 8)] {
        let whole = BatchHeader {
            base_offset: 10,
            leader_epoch: 1,
            last_offset_delta: 9,
            producer_id: 7,
            producer_epoch: 0,
            base_sequence: sequence,
            count: 0,
            ..BatchHeader::read(&batch(&["a"])).expect("a whole header")
        };
        let mut bytes = vec![0; HEADER_BYTES];
        whole.write(&mut bytes);
        let part = trim_empty_batch(&bytes, offset(15)).expect("it is empty");
        let part = BatchHeader::read_stored(&part).expect("a whole batch");
        assert_eq!(
            (part.base(), part.end(), part.base_sequence),
            (offset(15), offset(20), expected)
        );
    }
}

#[test]
fn rule_4_a_log_that_begins_again_elsewhere_stays_there_after_a_crash() {
    for (kept, start) in [(20, 100), (20, 3), (0, 100)] {
        for seed in 0..4 {
            let node = Node::start(SimDisk::new());
            let log = node.log(small_segments());
            for number in 0..kept {
                append_flushed(
                    &node,
                    &log,
                    batch(&[&format!("value {number} {}", "x".repeat(200))]),
                );
            }
            node.manager.checkpoint(false).expect("checkpointed");
            log.delete_records(offset(kept.min(5))).expect("deleted");
            log.truncate_fully_and_start_at(
                LocalStart::at(offset(start)),
                TruncationReason::Recopy,
            )
            .expect("begun again");
            let offsets = log.offsets();
            assert_eq!(
                [offsets.log_start, offsets.high_watermark, offsets.log_end],
                [offset(start); 3]
            );
            assert_eq!(read_all(&log), []);

            let node = node.crash(seed);
            let log = node.log(small_segments());
            assert_eq!(
                [log.offsets().log_start, log.offsets().log_end],
                [offset(start); 2],
                "seed {seed}"
            );
            follow(&log, start, stored(&batch(&["new"]), start, 7)).expect("it continues");
            flush(&node);
            let node = node.crash(seed);
            let log = node.log(small_segments());
            assert_eq!(
                (values(&log), epochs(&log)),
                (vec!["new".to_owned()], vec![(7, start)])
            );
        }
    }
}

#[test]
fn a_log_start_follows_the_leaders_as_far_as_is_committed() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    follow(&log, 0, stored(&batch(&["a", "b", "c"]), 0, 0)).expect("it continues");
    flush(&node);
    log.advance_high_watermark(offset(2));
    log.advance_log_start(offset(3), StartReason::Leader);
    assert_eq!(log.offsets().log_start, offset(2));
    log.advance_log_start(offset(1), StartReason::Leader);
    assert_eq!(log.offsets().log_start, offset(2), "it never goes back");
}
