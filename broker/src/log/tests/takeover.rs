//! The first records of a log after a promotion or a failover.

use chronik_base::record::{EndTransactionMarker, TransactionResult};

use super::follower::{flush, follow, stored};
use super::mirror::{batches_of, commit, copy};
use super::*;

const TAKEOVER_EPOCH: i32 = 10_050;
/// This cluster has given out the producer ids below this one too.
const AMBIGUOUS: Option<ProducerId> = Some(ProducerId::new(10));

fn of_producer(id: i64, sequence: i32, is_transactional: bool) -> Bytes {
    let (builder, id) = (BatchBuilder::new(Compression::None), ProducerId::new(id));
    let builder = if is_transactional {
        builder.transactional(id, ProducerEpoch::FIRST, sequence)
    } else {
        builder.idempotent(id, ProducerEpoch::FIRST, sequence)
    };
    let key = format!("{id}-{sequence}");
    let builder = builder.record(START_MS, Some(key.as_bytes()), Some(b"x"));
    builder.build()
}

/// Producers 1 and 20 are idempotent. Producers 2 and 21 have open transactions.
fn mirrored_log(node: &Node) -> Arc<Log> {
    let log = node.log(compacted());
    let producers = [(1, false), (20, false), (21, true), (2, true)];
    for (base, (id, is_transactional)) in (0..).zip(producers) {
        let batch = of_producer(id, 0, is_transactional);
        copy(&log, &[stored(&batch, base, 3)]);
    }
    commit(node, &log);
    log
}

/// Begins to lead, so many epochs after the takeover.
fn elect(log: &Log, later: i32, clears: Option<ProducerId>) -> LeaderEpoch {
    let epoch = LeaderEpoch::new(TAKEOVER_EPOCH + later);
    log.begin_epoch(epoch);
    log.require_takeover(LeaderEpoch::new(TAKEOVER_EPOCH), clears);
    epoch
}

fn take_over(log: &Log, later: i32, clears: Option<ProducerId>) {
    let epoch = elect(log, later, clears);
    log.finish_takeover(epoch).expect("there is room");
}

/// Each producer, and whether it has an open transaction.
fn producers(log: &Log) -> Vec<(i64, bool)> {
    let all = log.producers().into_iter();
    all.map(|it| (it.producer_id.get(), it.transaction_start.is_some()))
        .collect()
}

#[test]
fn mirror_rule_22_the_first_write_comes_after_the_aborts() {
    let node = Node::start(SimDisk::new());
    let log = mirrored_log(&node);
    elect(&log, 0, None);
    let appended = append(&log, batch(&["new"]), TAKEOVER_EPOCH).expect("accepted");
    assert_eq!(appended.base_offset, offset(6));
    commit(&node, &log);
    assert_eq!(log.offsets().last_stable, offset(7));
    let aborted = log.state().aborted_transactions(offset(0), offset(7));
    let expected = [(21, 2), (2, 3)].map(|(id, first)| (ProducerId::new(id), offset(first)));
    assert_eq!(aborted, expected);
}

#[test]
fn mirror_rule_22_a_later_leader_leaves_the_local_producers_alone() {
    for log_start in [0, 7, 9] {
        let node = Node::start(SimDisk::new());
        let log = mirrored_log(&node);
        take_over(&log, 0, AMBIGUOUS);
        for batch in [
            of_producer(1, 0, false),
            of_producer(2, 0, true),
            of_producer(2, 1, true),
        ] {
            let appended = append(&log, batch, TAKEOVER_EPOCH).expect("accepted");
            assert!(!appended.duplicate, "the source's producer is forgotten");
        }
        commit(&node, &log);
        log.delete_records(offset(log_start)).expect("committed");
        let before = producers(&log);
        take_over(&log, 1, AMBIGUOUS);
        let node = node.restart();
        let log = node.log(compacted());
        take_over(&log, 2, AMBIGUOUS);
        assert_eq!(log.offsets().log_end, offset(10), "{log_start}");
        assert_eq!(producers(&log), before, "{log_start}");
    }
}

#[test]
fn mirror_rule_22_a_leader_with_any_part_of_a_takeover_writes_the_rest() {
    let first = Node::start(SimDisk::new());
    let complete = mirrored_log(&first);
    take_over(&complete, 0, AMBIGUOUS);
    flush(&first);
    let written = batches_of(&complete).split_off(4);
    let markers: Vec<_> = written.iter().map(|it| it.0.producer_id).collect();
    assert_eq!(markers, [2, -1, 21]);
    for count in 0..=written.len() {
        let node = Node::start(SimDisk::new());
        let log = mirrored_log(&node);
        for (header, bytes) in &written[..count] {
            follow(&log, header.base_offset, bytes.clone()).expect("it continues");
        }
        flush(&node);
        let node = node.crash(count as u64);
        let log = node.log(compacted());
        take_over(&log, 1, AMBIGUOUS);
        assert_eq!(producers(&log), [(20, false), (21, false)], "{count}");
        assert_eq!(log.offsets().log_end, offset(7), "{count}");
    }
}

#[test]
fn mirror_rule_22_a_transaction_is_aborted_even_if_its_records_are_deleted() {
    let node = Node::start(SimDisk::new());
    let log = mirrored_log(&node);
    log.delete_records(offset(4)).expect("committed");
    take_over(&log, 0, None);
    assert!(producers(&log).iter().all(|(_, is_open)| !is_open));
}

#[test]
fn mirror_rule_19_without_an_ambiguous_id_nothing_is_cleared() {
    let node = Node::start(SimDisk::new());
    let log = node.log(compacted());
    let marker = EndTransactionMarker {
        result: TransactionResult::Commit,
        coordinator_epoch: 900,
    };
    // A marker without data.
    let id = ProducerId::new(10);
    let marker = BatchBuilder::transaction_marker(START_MS, id, ProducerEpoch::new(4), marker);
    copy(&log, &[stored(&marker.build(), 0, 3)]);
    take_over(&log, 0, AMBIGUOUS);
    assert_eq!(log.offsets().log_end, offset(1));
    assert_eq!(producers(&log), [(10, false)]);
}

/// `tests/mirror/test_reset_record.py` has real consumers read across the same bytes.
#[test]
fn mirror_rule_19_the_reset_has_the_bytes_that_clients_are_tested_with() {
    let node = Node::start(SimDisk::new());
    let log = mirrored_log(&node);
    take_over(&log, 0, AMBIGUOUS);
    flush(&node);
    let (_, batch) = &batches_of(&log)[5];
    // Without the base offset, the length and the leader epoch.
    let expected = include_str!("reset_batch.hex").split_whitespace();
    let expected = expected.map(|byte| u8::from_str_radix(byte, 16).expect("hexadecimal"));
    assert_eq!(batch[16..], expected.collect::<Vec<_>>());
}

#[test]
fn mirror_rule_19_a_truncated_reset_is_undone() {
    let node = Node::start(SimDisk::new());
    let log = node.log(compacted());
    copy(&log, &[stored(&of_producer(1, 0, false), 0, 3)]);
    commit(&node, &log);
    take_over(&log, 0, AMBIGUOUS);
    assert_eq!(producers(&log), []);
    log.truncate_to(offset(1), TruncationReason::Recopy)
        .expect("truncated");
    assert_eq!(producers(&log), [(1, false)]);
}

#[test]
fn mirror_rule_19_a_replica_learns_the_reset_from_a_compacted_log() {
    let node = Node::start(SimDisk::new());
    let log = mirrored_log(&node);
    take_over(&log, 0, AMBIGUOUS);
    for _ in 0..3 {
        for _ in 0..80 {
            append(&log, batch(&["superseded"]), TAKEOVER_EPOCH).expect("accepted");
        }
        commit(&node, &log);
        node.maintain();
        node.clock.advance(2 * 86_400_000);
    }
    let batches = batches_of(&log);
    assert!(batches.len() < 100, "the log is compacted");
    let other = Node::start(SimDisk::new());
    let replica = other.log(compacted());
    for (_, bytes) in batches {
        follow(&replica, replica.offsets().log_end.get(), bytes).expect("it continues");
    }
    flush(&other);
    assert_eq!(batches_of(&replica)[0].0.producer_id, 1);
    assert!(producers(&replica).iter().all(|(id, _)| *id >= 10));
    let other = other.restart();
    let producers = producers(&other.log(compacted()));
    assert!(producers.iter().all(|(id, _)| *id >= 10));
}
