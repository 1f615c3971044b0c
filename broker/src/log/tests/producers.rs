//! Idempotent and transactional producers.

use chronik_base::ids::{ProducerEpoch, ProducerId};
use chronik_base::record::{EndTransactionMarker, TransactionResult};

use super::*;

const PRODUCER: ProducerId = ProducerId::new(7);
const EPOCH: ProducerEpoch = ProducerEpoch::new(0);

fn idempotent_batch(sequence: i32, epoch: i16, values: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None).idempotent(
        PRODUCER,
        ProducerEpoch::new(epoch),
        sequence,
    );
    for value in values {
        builder.push(START_MS, None, Some(value.as_bytes()), std::iter::empty());
    }
    builder.build()
}

fn in_transaction(sequence: i32) -> Bytes {
    BatchBuilder::new(Compression::None)
        .transactional(PRODUCER, EPOCH, sequence)
        .record(START_MS, None, Some(b"x"))
        .build()
}

fn end_transaction(
    log: &Log,
    result: TransactionResult,
    coordinator_epoch: i32,
) -> Result<LogAppendInfo, AppendError> {
    let marker = EndTransactionMarker {
        result,
        coordinator_epoch,
    };
    let batch = BatchBuilder::transaction_marker(START_MS, PRODUCER, EPOCH, marker).build();
    append_from(AppendOrigin::Coordinator, log, batch, 0)
}

fn read_committed(log: &Log, from: i64, upto: i64) -> ReadBatches {
    log.read(LogReadRequest {
        from: offset(from),
        upto: offset(upto),
        max_bytes: 10_000,
        at_least_one: true,
        isolation: FetchIsolation::TxnCommitted,
        may_block: true,
        min_region_bytes: None,
    })
    .expect("readable")
}

#[test]
fn a_retry_gets_the_original_offsets_also_after_restart_and_crash() {
    let mut node = Node::start(SimDisk::new());
    for round in 0..3i32 {
        let log = node.log(small_segments());
        for at in 0..5 {
            let sequence = (round * 5 + at) * 2;
            let appended =
                append(&log, idempotent_batch(sequence, 0, &["a", "b"]), 0).expect("appended");
            assert_eq!(
                (appended.base_offset, appended.duplicate),
                (offset(i64::from(sequence)), false)
            );
        }
        node.wal.sync_all().expect("synced");
        for at in 0..5 {
            let sequence = (round * 5 + at) * 2;
            let again = append(&log, idempotent_batch(sequence, 0, &["a", "b"]), 0).expect("known");
            assert_eq!(
                (again.base_offset, again.duplicate),
                (offset(i64::from(sequence)), true)
            );
            assert_eq!(again.end_offset, offset(i64::from(sequence) + 2));
        }
        drop(log);
        node = if round == 1 {
            node.restart()
        } else {
            node.crash(round as u64)
        };
        let log = node.log(small_segments());
        assert!(
            append(&log, idempotent_batch(round * 10 + 8, 0, &["a", "b"]), 0)
                .expect("known")
                .duplicate,
            "round {round}"
        );
    }
}

/// Java sends new batches to the new leader while its requests to a hung one are open. It repeats
/// those only afterwards, and retries OUT_OF_ORDER_SEQUENCE_NUMBER until its records expire.
#[test]
fn a_retry_of_a_request_to_an_earlier_leader_is_known_after_many_new_batches() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    let send = |sequence, leader_epoch| {
        let appended = append(&log, idempotent_batch(sequence, 0, &["a"]), leader_epoch);
        appended.map(|it| (it.base_offset, it.duplicate))
    };
    for sequence in 0..40 {
        let appended = send(sequence, sequence / 10);
        assert_eq!(appended, Ok((offset(sequence.into()), false)));
    }
    for got in 0..40 {
        let expected = match got % 10 {
            5.. => Ok((offset(got.into()), true)),
            _ => Err(AppendError::OutOfOrderSequence { expected: 40, got }),
        };
        assert_eq!(send(got, 3), expected);
    }
}

/// A producer's idle time is measured by the node's clock, not by the records' timestamps.
#[test]
fn a_retry_of_old_records_is_known_until_their_producer_has_been_silent_for_long() {
    const DAY_MS: i64 = 86_400_000;
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    node.clock.advance(2 * DAY_MS);
    append_flushed(&node, &log, idempotent_batch(0, 0, &["two days old"]));
    for _ in 0..2 {
        node.maintain();
        assert!(
            append(&log, idempotent_batch(0, 0, &["two days old"]), 0)
                .expect("known")
                .duplicate
        );
        node.clock.advance(DAY_MS / 4);
    }
    drop(log);
    let now_ms = node.clock.wall_ms();
    let node = Node::start_at(node.disk.kill(), false, wal_options(), now_ms).expect("starts");
    let log = node.log(small_segments());
    node.maintain();
    assert_eq!(log.producers().len(), 1, "it was silent for half a day");
    node.clock.advance(DAY_MS / 2);
    node.maintain();
    assert_eq!(log.producers(), []);
}

/// Appends the first batch of an unknown producer, which needs a retry.
fn begin_at(log: &Log, sequence: i32, epoch: i16, values: &[&str]) {
    let send = || append(log, idempotent_batch(sequence, epoch, values), 0);
    assert_eq!(send(), Err(AppendError::UnconfirmedSequence(sequence)));
    send().expect("appended");
}

#[test]
fn the_first_batch_of_an_unknown_producer_is_the_one_that_returns_without_an_earlier_one() {
    const MAX: i32 = i32::MAX;
    // The sequences as they arrive, each with its leader epoch. Only the last one is accepted.
    let cases: [(&str, &[(i32, i32)]); 6] = [
        ("the first is late", &[(1, 0), (2, 0), (0, 0)]),
        ("forgotten", &[(7, 0), (8, 0), (9, 0), (7, 0)]),
        (
            "forgotten, and the first is late",
            &[(8, 0), (7, 0), (8, 0), (7, 0)],
        ),
        (
            "the first has expired in the client",
            &[(7, 0), (8, 0), (8, 0)],
        ),
        (
            "another leader may have refused the first",
            &[(1, 0), (1, 1), (0, 1)],
        ),
        ("sequences wrap", &[(1, 0), (MAX, 0), (1, 0), (MAX, 0)]),
    ];
    for (name, arrivals) in cases {
        let node = Node::start(SimDisk::new());
        let log = node.log(small_segments());
        for (index, &(sequence, epoch)) in arrivals.iter().enumerate() {
            if index == 0 || arrivals[index - 1].1 != epoch {
                log.begin_epoch(LeaderEpoch::new(epoch));
            }
            let error = append(&log, idempotent_batch(sequence, 0, &["a"]), epoch).err();
            let is_last = index == arrivals.len() - 1;
            let expected = (!is_last).then_some(AppendError::UnconfirmedSequence(sequence));
            assert_eq!(error, expected, "{name}, batch {index}");
        }
    }
}

#[test]
fn no_batch_takes_the_place_of_a_first_one_that_the_disk_has_refused() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    append_flushed(&node, &log, batch(&["other"]));
    let send = |sequence| append(&log, idempotent_batch(sequence, 0, &["a"]), 0);
    for _ in 0..2 {
        node.disk.set_capacity(Some(node.disk.used() + 20));
        let _ = send(0);
        let _ = node.wal.sync_all();
        assert_eq!(log.producers(), []);
        node.disk.set_capacity(None);
        assert_eq!(send(1), Err(AppendError::UnconfirmedSequence(1)));
    }
}

#[test]
fn no_batch_takes_the_place_of_a_first_one_that_was_truncated() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    append_flushed(&node, &log, batch(&["other"]));
    append_flushed(&node, &log, idempotent_batch(0, 0, &["a"]));
    (log.truncate_to(offset(1), TruncationReason::Recopy)).expect("truncated");
    let send = |sequence| append(&log, idempotent_batch(sequence, 0, &["a"]), 1);
    assert_eq!(send(1), Err(AppendError::UnconfirmedSequence(1)));
    assert_eq!(send(0).map(|it| it.base_offset), Ok(offset(1)));
}

#[test]
fn sequences_have_no_gap_and_epochs_never_fall() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    begin_at(&log, 5, 1, &["a"]);
    let gap = append(&log, idempotent_batch(7, 1, &["a"]), 0);
    assert_eq!(
        gap,
        Err(AppendError::OutOfOrderSequence {
            expected: 6,
            got: 7
        })
    );
    let fenced = append(&log, idempotent_batch(6, 0, &["a"]), 0);
    assert_eq!(
        fenced,
        Err(AppendError::InvalidProducerEpoch { current: 1, got: 0 })
    );
    let not_zero = append(&log, idempotent_batch(6, 2, &["a"]), 0);
    assert_eq!(
        not_zero,
        Err(AppendError::OutOfOrderSequence {
            expected: 0,
            got: 6
        })
    );
    append(&log, idempotent_batch(0, 2, &["a"]), 0).expect("a new epoch begins at 0");
}

#[test]
fn sequences_wrap() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    begin_at(&log, i32::MAX - 1, 0, &["a", "b"]);
    append(&log, idempotent_batch(0, 0, &["c"]), 0).expect("wrapped");
    assert!(
        append(&log, idempotent_batch(i32::MAX - 1, 0, &["a", "b"]), 0)
            .expect("known")
            .duplicate
    );
}

#[test]
fn an_open_transaction_holds_the_last_stable_offset() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    append_flushed(&node, &log, batch(&["before"]));
    append_flushed(&node, &log, in_transaction(0));
    append_flushed(&node, &log, batch(&["beside"]));
    assert_eq!(
        (log.offsets().last_stable, log.offsets().high_watermark),
        (offset(1), offset(3))
    );
    let plain = append(&log, idempotent_batch(1, 0, &["not in the transaction"]), 0);
    assert_eq!(plain, Err(AppendError::InvalidTransactionState(PRODUCER)));
    end_transaction(&log, TransactionResult::Abort, 3).expect("ended");
    assert_eq!(
        log.offsets().last_stable,
        offset(1),
        "its marker is not committed"
    );
    node.wal.sync_all().expect("synced");
    log.advance_high_watermark(offset(4));
    assert_eq!(log.offsets().last_stable, offset(4));
    let read = read_committed(&log, 0, 4);
    assert_eq!(read.aborted, [(PRODUCER, offset(1))]);
    assert!(matches!(
        end_transaction(&log, TransactionResult::Commit, 2),
        Err(AppendError::CoordinatorFenced { current: 3, got: 2 })
    ));
    let node = node.restart();
    let read = read_committed(&node.log(small_segments()), 0, 4);
    assert_eq!(read.aborted, [(PRODUCER, offset(1))]);
}

/// A consumer skips what a producer sent from the start of an aborted transaction to its marker.
/// Without the marker it would skip all later transactions of the producer too.
#[test]
fn the_marker_of_a_reported_aborted_transaction_is_never_compacted_away() {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig {
        segment_ms: 1000,
        min_cleanable_dirty_ratio: 0.0,
        delete_retention_ms: 1000,
        ..compacted()
    });
    let results = [TransactionResult::Abort, TransactionResult::Commit];
    for (sequence, result) in (0..).zip(results) {
        let in_transaction = BatchBuilder::new(Compression::None)
            .transactional(PRODUCER, EPOCH, sequence)
            .record(START_MS, Some(&[sequence as u8]), Some(b"x"))
            .build();
        append_flushed(&node, &log, in_transaction);
        end_transaction(&log, result, 0).expect("ended");
    }
    for _ in 0..3 {
        append_flushed(&node, &log, batch(&["later"]));
        node.clock.advance(10_000);
        node.maintain();
    }
    let left: Vec<i64> = read_all(&log).iter().map(|seen| seen.offset).collect();
    assert!(!left.contains(&0), "the aborted record is removed");
    let read = read_committed(&log, 0, log.offsets().last_stable.get());
    assert!(read.aborted.is_empty() || left.contains(&1), "{left:?}");
}

#[test]
fn a_refused_append_leaves_no_trace_in_the_producers_state() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    append(&log, idempotent_batch(0, 0, &["kept"]), 0).expect("appended");
    node.wal.sync_all().expect("synced");
    node.disk.set_capacity(Some(node.disk.used() + 20));
    let _ = append(&log, idempotent_batch(1, 0, &["refused"]), 0);
    let _ = node.wal.sync_all();
    assert_eq!(
        (log.offsets().log_end, log.producers()[0].last_sequence),
        (offset(1), 0)
    );
    node.disk.set_capacity(None);
    let again = append(&log, idempotent_batch(1, 0, &["retried"]), 0).expect("appended");
    assert_eq!((again.base_offset, again.duplicate), (offset(1), false));
    node.wal.sync_all().expect("synced");
    assert_eq!(values(&log), ["kept", "retried"]);
}

#[test]
fn changed_options_apply_to_the_next_maintenance() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    append_flushed(&node, &log, idempotent_batch(0, 0, &["a"]));
    node.clock.advance(1_000);
    node.maintain();
    assert_eq!(log.producers().len(), 1);
    node.manager.set_options(LogManagerOptions {
        producer_id_expiration_ms: 1_000,
        ..manager_options()
    });
    node.clock.advance(1_000);
    node.maintain();
    assert_eq!(log.producers(), []);
}

#[test]
fn a_producer_whose_batches_were_removed_is_known_after_a_power_loss() {
    for seed in 0..20 {
        let node = Node::start(SimDisk::new());
        let log = node.log(small_segments());
        append_flushed(&node, &log, idempotent_batch(0, 0, &["first"]));
        for _ in 0..60 {
            append_flushed(&node, &log, batch(&["filler"]));
        }
        log.delete_records(offset(55)).expect("deleted");
        node.maintain();
        node.maintain();
        assert_eq!(log.producers().len(), 1);
        drop(log);
        let log = node.crash(seed).log(small_segments());
        assert_eq!(log.producers().len(), 1, "seed {seed}");
    }
}

/// Producer 7 writes once. Then the node starts again every 20 minutes. If the log
/// `is_busy`, another producer writes each time. Returns after how many starts producer 7
/// has expired, with a limit of 90 minutes.
fn starts_until_expiry(writes_format_4: bool, is_busy: bool, crashes: bool) -> Option<i32> {
    let mut node = Node::start(SimDisk::new());
    append_flushed(
        &node,
        &node.log(small_segments()),
        idempotent_batch(0, 0, &["a"]),
    );
    for start in 0..10 {
        if writes_format_4 {
            node.use_format(4);
        }
        node.manager.set_options(LogManagerOptions {
            producer_id_expiration_ms: 90 * 60_000,
            ..manager_options()
        });
        let log = node.log(small_segments());
        if is_busy {
            let other =
                BatchBuilder::new(Compression::None).idempotent(ProducerId::new(8), EPOCH, start);
            append_flushed(
                &node,
                &log,
                other.record(START_MS, None, Some(b"x")).build(),
            );
        }
        node.maintain();
        let known: Vec<_> = log.producers().iter().map(|it| it.producer_id).collect();
        assert_eq!(known.contains(&ProducerId::new(8)), is_busy);
        if !known.contains(&PRODUCER) {
            return Some(start);
        }
        for path in super::transactions::files_with_suffix(&node.disk, ".snapshot") {
            let bytes = crate::log::files::read_small(&node.disk, &path, 1000).expect("readable");
            let version = bytes.expect("a snapshot")[0];
            assert_eq!(version, if writes_format_4 { 3 } else { 1 });
        }
        drop(log);
        if !crashes {
            node.manager.close().expect("closed");
            node.wal.shutdown().expect("shut down");
        }
        let now_ms = START_MS + i64::from(start + 1) * 20 * 60_000;
        node = Node::start_at(node.disk.kill(), !crashes, wal_options(), now_ms).expect("starts");
    }
    None
}

#[test]
fn the_idle_time_of_a_producer_survives_restarts_and_crashes() {
    for crashes in [false, true] {
        assert_eq!(starts_until_expiry(true, true, crashes), Some(5));
        assert_eq!(starts_until_expiry(true, false, crashes), Some(5));
        // The format of release 0.2 tells only when the snapshot was written.
        assert_eq!(starts_until_expiry(false, false, crashes), Some(5));
        assert_eq!(starts_until_expiry(false, true, crashes), None);
    }
}
