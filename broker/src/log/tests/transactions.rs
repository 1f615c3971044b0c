//! The rules for transactions, one by one.

use chronik_base::io::disk::Disk;
use chronik_base::io::disk::sim::{Damage, Operation};
use chronik_base::record::TransactionResult::{Abort, Commit};
use chronik_base::record::TransactionVersion::{V1, V2};
use chronik_base::record::{EndTransactionMarker, TransactionResult};

use super::*;
use crate::log::files;

const PRODUCER: ProducerId = ProducerId::new(7);
const NOT_IN_TRANSACTION: Outcome = Err(AppendError::NotInTransaction(PRODUCER));

type Outcome = Result<(), AppendError>;

/// A log, and one producer that writes to it.
struct Fixture {
    node: Node,
    log: Arc<Log>,
    version: TransactionVersion,
}

impl Fixture {
    fn new(version: TransactionVersion) -> Self {
        Self::on(Node::start(SimDisk::new()), version)
    }

    fn on(node: Node, version: TransactionVersion) -> Self {
        let log = node.log(LogConfig {
            segment_ms: 1000,
            min_cleanable_dirty_ratio: 0.0,
            delete_retention_ms: 1000,
            ..compacted()
        });
        Self { node, log, version }
    }

    fn restart(self) -> Self {
        Self::on(self.node.restart(), self.version)
    }

    /// Restarts with a bit flipped in this byte of the first segment, and in format 5.
    fn flip_while_stopped(self, byte: u64, loses_checkpoint: bool) -> Self {
        self.node.manager.close().expect("closed");
        self.node.wal.shutdown().expect("shut down");
        let disk = self.node.disk.kill();
        if loses_checkpoint {
            disk.remove_file(Path::new("data/log-checkpoint"))
                .expect("there");
        }
        let segment = files::segment_path(folder(), offset(0));
        disk.damage(&segment, &Damage::FlipBit(8 * byte))
            .expect("there");
        let node = Node::try_start(disk, true).expect("starts");
        node.manager.raise_format(5);
        Self::on(node, self.version)
    }

    fn verify(&self, epoch: i16, sequence: i32) -> Verification {
        let guard = self
            .log
            .start_verification(PRODUCER, ProducerEpoch::new(epoch), sequence);
        guard.expect("not fenced").into()
    }

    fn send(&self, epoch: i16, sequence: i32, verification: Verification) -> Outcome {
        let origin = AppendOrigin::TransactionalClient {
            verification,
            version: self.version,
        };
        append_from(origin, &self.log, transactional(epoch, sequence), 0).map(drop)
    }

    fn write(&self, epoch: i16, sequence: i32) {
        assert_eq!(
            self.send(epoch, sequence, self.verify(epoch, sequence)),
            Ok(())
        );
    }

    fn mark(&self, epoch: i16, coordinator_epoch: i32, result: TransactionResult) -> Outcome {
        let marker = EndTransactionMarker {
            result,
            coordinator_epoch,
        };
        let batch =
            BatchBuilder::transaction_marker(START_MS, PRODUCER, ProducerEpoch::new(epoch), marker);
        append_from(
            AppendOrigin::Marker(self.version),
            &self.log,
            batch.build(),
            0,
        )
        .map(drop)
    }

    fn end(&self, epoch: i16, result: TransactionResult) {
        assert_eq!(self.mark(epoch, 3, result), Ok(()));
    }

    /// Compacts until everything is removed that may be.
    fn compact_fully(&self) {
        for _ in 0..3 {
            append_flushed(&self.node, &self.log, batch(&["later"]));
            self.node.clock.advance(10_000);
            self.node.maintain();
        }
    }

    fn files(&self, suffix: &str) -> Vec<PathBuf> {
        files_with_suffix(&self.node.disk, suffix)
    }

    /// The versions of the checkpoint and of the newest producer snapshot.
    fn format_versions(&self) -> [u8; 2] {
        let snapshot = self
            .files(".snapshot")
            .into_iter()
            .max()
            .expect("there is one");
        ["data/log-checkpoint".into(), snapshot].map(|path| {
            let bytes = files::read_small(&self.node.disk, &path, 1 << 20);
            bytes.expect("readable").expect("exists")[0]
        })
    }
}

pub(super) fn files_with_suffix(disk: &SimDisk, suffix: &str) -> Vec<PathBuf> {
    let entries = disk.list(folder()).expect("listed").into_iter();
    entries
        .filter(|it| it.name.ends_with(suffix))
        .map(|it| folder().join(it.name))
        .collect()
}

fn transactional(epoch: i16, sequence: i32) -> Bytes {
    BatchBuilder::new(Compression::None)
        .transactional(PRODUCER, ProducerEpoch::new(epoch), sequence)
        .record(START_MS, Some(b"k"), Some(b"x"))
        .build()
}

fn fenced(current: i16, got: i16) -> Outcome {
    Err(AppendError::InvalidProducerEpoch { current, got })
}

fn out_of_order(expected: i32, got: i32) -> Outcome {
    Err(AppendError::OutOfOrderSequence { expected, got })
}

#[test]
fn txn_rule_3_only_the_first_batch_of_a_transaction_needs_a_guard() {
    let it = Fixture::new(V1);
    assert_eq!(it.send(0, 0, Verification::NotAsked), NOT_IN_TRANSACTION);
    it.write(0, 0);
    assert_eq!(it.verify(0, 1), Verification::NotAsked);
    it.write(0, 1);
    assert_eq!(it.send(1, 0, Verification::NotAsked), NOT_IN_TRANSACTION);
    it.end(0, Commit);
    assert_eq!(it.send(0, 2, Verification::NotAsked), NOT_IN_TRANSACTION);
    assert_eq!(it.send(0, 1, Verification::NotAsked), Ok(()), "a retry");
    assert_eq!(it.send(0, 2, Verification::Disabled), Ok(()));
}

#[test]
fn txn_rule_3_a_batch_that_a_marker_has_overtaken_is_refused() {
    let it = Fixture::new(V1);
    let late = it.verify(0, 0);
    it.end(0, Abort);
    let next = it.verify(0, 0);
    assert!(matches!(next, Verification::Guard(guard) if guard.coordinator_epoch() == 3));
    assert_eq!(it.send(0, 0, late), NOT_IN_TRANSACTION);
    let offsets = |verification| {
        let origin = AppendOrigin::TransactionalCoordinator(verification);
        append_from(origin, &it.log, transactional(0, -1), 0).map(drop)
    };
    assert_eq!(offsets(late), NOT_IN_TRANSACTION);
    assert_eq!(offsets(next), Ok(()));
    // After a timeout, clients recover only from the error about the epoch.
    it.end(1, Abort);
    assert_eq!(it.send(0, 0, next), fenced(1, 0));
    let again = it.log.start_verification(PRODUCER, ProducerEpoch::FIRST, 0);
    assert_eq!(again.map(drop), fenced(1, 0));
}

#[test]
fn txn_rule_3_a_marker_of_version_2_leaves_the_guard_of_the_next_transaction() {
    let it = Fixture::new(V2);
    it.write(0, 0);
    let next = it.verify(1, 0);
    it.end(1, Commit);
    assert_eq!(it.send(1, 0, next), Ok(()));
}

#[test]
fn guards_expire_by_leader_epoch_by_age_and_by_number() {
    let causes: [fn(&Fixture); 3] = [
        |it| it.log.begin_epoch(LeaderEpoch::FIRST),
        |it| {
            it.node.clock.advance(600_000);
            it.node.maintain();
        },
        |it| {
            for id in (100..5000).map(ProducerId::new) {
                it.log
                    .start_verification(id, ProducerEpoch::FIRST, 0)
                    .expect("set");
            }
        },
    ];
    for cause in causes {
        let it = Fixture::new(V1);
        let guard = it.verify(0, 0);
        cause(&it);
        assert_eq!(it.send(0, 0, guard), Err(AppendError::VerificationExpired));
        it.write(0, 0);
    }
}

#[test]
fn txn_rule_4_a_marker_may_be_repeated_but_ends_no_later_transaction() {
    let deposed = Err(AppendError::CoordinatorFenced { current: 3, got: 2 });
    for (version, is_open, epoch, coordinator_epoch, expected) in [
        (V1, true, 4, 3, fenced(5, 4)),
        (V1, true, 5, 3, Ok(())),
        (V1, true, 6, 4, Ok(())),
        (V1, true, 5, 2, deposed.clone()),
        (V1, false, 4, 3, fenced(5, 4)),
        (V1, false, 5, 3, Ok(())),
        (V2, true, 4, 3, fenced(5, 4)),
        (V2, true, 5, 3, fenced(5, 5)),
        (V2, true, 6, 3, Ok(())),
        (V2, true, 6, 2, deposed),
        (V2, false, 4, 3, fenced(5, 4)),
        (V2, false, 5, 3, Ok(())),
        (V2, false, 6, 3, Ok(())),
    ] {
        let it = Fixture::new(version);
        it.end(5, Commit);
        if is_open {
            it.write(5, 0);
        }
        let outcome = it.mark(epoch, coordinator_epoch, Commit);
        assert_eq!(outcome, expected, "{version:?} {is_open} {epoch}");
    }
}

#[test]
fn no_topic_setting_refuses_a_marker() {
    let it = Fixture::new(V1);
    it.write(0, 0);
    it.log.set_config(Arc::new(LogConfig {
        max_message_bytes: 1,
        timestamp_before_max_ms: 0,
        ..compacted()
    }));
    it.node.clock.advance(1);
    it.end(0, Commit);
}

#[test]
fn txn_rule_10_a_restart_keeps_the_last_stable_offset_before_an_uncommitted_marker() {
    let it = Fixture::new(V1);
    it.write(0, 0);
    append_flushed(&it.node, &it.log, batch(&["beside"]));
    it.end(0, Abort);
    let it = it.restart();
    assert_eq!(it.format_versions(), [2, 2]);
    assert_eq!(it.log.offsets().last_stable, offset(0));
    it.log.advance_high_watermark(offset(3));
    assert_eq!(it.log.offsets().last_stable, offset(3));
}

#[test]
fn without_transactions_the_files_keep_their_first_format() {
    let it = Fixture::new(V1);
    it.log.set_config(Arc::new(small_segments()));
    append_flushed(&it.node, &it.log, idempotent_batch(0));
    let it = it.restart();
    assert_eq!(it.format_versions(), [1, 1]);
    assert!(it.files(".txnindex").is_empty());
}

#[test]
fn txn_rule_11_the_index_is_rebuilt_and_goes_with_the_aborted_records() {
    for is_compacted in [false, true] {
        let it = Fixture::new(V1);
        it.write(0, 0);
        it.end(1, Abort);
        append_flushed(&it.node, &it.log, batch(&["later"]));
        let it = it.restart();
        it.node
            .disk
            .remove_file(&it.files(".txnindex")[0])
            .expect("removed");
        let it = it.restart().restart();
        assert_eq!(it.files(".txnindex").len(), 1);
        let aborted = || it.log.state().aborted_transactions(offset(0), offset(3));
        assert_eq!(aborted(), [(PRODUCER, offset(0))]);
        if !is_compacted {
            it.log.set_config(Arc::new(LogConfig {
                retention_ms: Some(1),
                ..small_segments()
            }));
        }
        it.compact_fully();
        assert_eq!((aborted(), it.files(".txnindex")), (vec![], vec![]));
    }
}

#[test]
fn a_first_checkpoint_does_not_hide_that_the_producer_state_lacks_a_hole() {
    let it = Fixture::new(V1);
    it.write(0, 0);
    it.write(0, 1);
    it.end(1, Abort);
    append_flushed(&it.node, &it.log, batch(&["later"]));
    let it = it.flip_while_stopped(62, true);
    assert!(it.log.damage().needs_replay);
    let it = it.restart();
    assert!(it.log.damage().needs_replay);

    // As if the node had stopped between the repair and the replay.
    let it = it.flip_while_stopped(62, false);
    assert!(!it.log.is_damaged());
    let aborted = it.log.state().aborted_transactions(offset(0), offset(4));
    assert_eq!(aborted, [(PRODUCER, offset(0))]);
}

#[test]
fn a_transaction_whose_commit_marker_was_in_a_hole_does_not_stay_aborted() {
    let it = Fixture::new(V1);
    it.write(0, 0);
    it.end(0, Commit);
    it.end(1, Abort);
    append_flushed(&it.node, &it.log, batch(&["later"]));
    let in_marker = transactional(0, 0).len() as u64 + 62;
    let it = it.flip_while_stopped(in_marker, true);
    let aborted = |it: &Fixture| it.log.state().aborted_transactions(offset(0), offset(4));
    assert_eq!(aborted(&it), [(PRODUCER, offset(0))]);
    assert_eq!(aborted(&it.flip_while_stopped(in_marker, false)), []);
}

#[test]
fn an_index_file_that_cannot_be_written_is_replaced() {
    for suffix in [".index", ".txnindex"] {
        let mut it = Fixture::new(V1);
        for epoch in 0..2 {
            for sequence in 0..4 {
                it.write(epoch, sequence);
            }
            it.end(epoch + 1, Abort);
            append_flushed(&it.node, &it.log, batch(&["later"]));
            if epoch == 1 {
                it.node.disk.fail(Operation::Write, suffix, 1, EIO);
            }
            it = it.restart();
        }
        for from in 0..12 {
            assert!(read(&it.log, offset(from), offset(12), 1).is_ok());
        }
        let aborted = it.log.state().aborted_transactions(offset(0), offset(12));
        assert_eq!(aborted, [(PRODUCER, offset(0)), (PRODUCER, offset(6))]);
    }
}

#[test]
fn a_refused_abort_marker_leaves_no_entry() {
    let it = Fixture::new(V1);
    it.write(0, 0);
    it.node.wal.sync_all().expect("synced");
    it.node.disk.set_capacity(Some(it.node.disk.used() + 20));
    let _ = it.mark(0, 3, Abort);
    let _ = it.node.wal.sync_all();
    assert_eq!(it.log.offsets().log_end, offset(1));
    assert_eq!(
        it.log.state().aborted_transactions(offset(0), offset(2)),
        []
    );
}

#[test]
fn txn_rule_12_the_last_marker_stays_until_its_producer_expires() {
    let it = Fixture::new(V2);
    for (epoch, result) in [(0, Commit), (1, Abort), (2, Commit)] {
        it.write(epoch, 0);
        it.end(epoch + 1, result);
    }
    let left = || -> Vec<i64> {
        let offsets = read_all(&it.log).into_iter().map(|record| record.offset);
        offsets.filter(|offset| *offset < 6).collect()
    };
    it.compact_fully();
    assert_eq!(left(), [5]);
    it.node.clock.advance(86_400_000);
    it.compact_fully();
    assert!(left().is_empty());
}

/// All batches that the producer state remembers are then above the last stable offset.
#[test]
fn the_batches_of_a_busy_producer_do_not_pile_up_in_a_compacted_log() {
    let it = Fixture::new(V1);
    for sequence in 0..10 {
        it.write(0, sequence);
    }
    it.end(0, Abort);
    it.node.clock.advance(10_000);
    it.node.maintain();
    for sequence in 10..20 {
        it.write(0, sequence);
    }
    it.compact_fully();
    let first = read(&it.log, offset(0), offset(11), 1).expect("readable");
    assert_eq!(first.end, Some(offset(10)));
}

#[test]
fn txn_rule_14_an_unknown_producer_begins_with_its_first_batch() {
    let it = Fixture::new(V2);
    assert_eq!(it.send(0, 5, it.verify(0, 5)), out_of_order(0, 5));
    it.write(0, 0);
    // In version 1 the producer may have expired here, and continues its sequence.
    let it = Fixture::new(V1);
    it.verify(0, 5);
    assert_eq!(it.send(0, 6, it.verify(0, 6)), out_of_order(5, 6));
    let unconfirmed = Err(AppendError::UnconfirmedSequence(5));
    assert_eq!(it.send(0, 5, it.verify(0, 5)), unconfirmed);
    it.write(0, 5);
}

#[test]
fn an_open_transaction_does_not_expire_but_becomes_late() {
    let it = Fixture::new(V1);
    let is_late = || it.log.has_late_transaction(Duration::from_mins(20));
    it.write(0, 0);
    it.node.maintain();
    assert!(!is_late());
    it.node.clock.advance(2 * 86_400_000);
    it.node.maintain();
    assert!(is_late());
    it.end(0, Abort);
    assert!(!is_late());
}
