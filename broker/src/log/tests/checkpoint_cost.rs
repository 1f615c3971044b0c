//! What checkpoints write, and what the next start reads.

use chronik_base::io::disk::sim::{Operation, RecordedOperation};

use super::compaction::{fill, newest_values};
use super::transactions::files_with_suffix;
use super::*;
use crate::log::checkpoint_policy::{MAX_SNAPSHOT_AGE_MS, MIN_SNAPSHOTS_BY_AGE};
use crate::log::{checkpoint, files};
use crate::wal::Step;

fn start() -> Node {
    let options = WalOptions {
        open_files: 1000,
        ..wal_options()
    };
    let node = Node::start_with(SimDisk::new(), false, options).expect("starts");
    node.use_format(4);
    node
}

fn produce(log: &Log, producer: i64, sequence: i32, bytes: usize) {
    let id = ProducerId::new(producer);
    let batch = BatchBuilder::new(Compression::None).idempotent(id, ProducerEpoch::FIRST, sequence);
    let batch = batch.record(START_MS, None, Some(&vec![b'x'; bytes]));
    append(log, batch.build(), 0).expect("appended");
}

fn maintain_after(node: &Node, ms: u64) {
    node.clock.advance(ms as i64);
    node.maintain();
}

/// The number and the bytes of such operations on files with this suffix.
fn total(all: &[RecordedOperation], operation: Operation, suffix: &str) -> (usize, usize) {
    all.iter()
        .filter(|it| it.operation == operation && it.path.to_string_lossy().ends_with(suffix))
        .fold((0, 0), |(count, bytes), it| (count + 1, bytes + it.bytes))
}

fn stored_checkpoint(node: &Node) -> (u8, checkpoint::LogCheckpoint) {
    let bytes = files::read_small(&node.disk, Path::new("data/log-checkpoint"), 1 << 20);
    let bytes = bytes.expect("readable").expect("there");
    let logs = checkpoint::decode(&bytes).expect("whole");
    (bytes[0], logs[&id(1, 0)].clone())
}

#[test]
fn idle_producers_are_not_written_again_for_a_few_records() {
    let node = start();
    let log = node.log(LogConfig::default());
    (0..1000).for_each(|producer| produce(&log, producer, 0, 1));
    node.maintain();
    let busy = node.disk.record(|| {
        for sequence in 1..=20 {
            produce(&log, 0, sequence, 1);
            maintain_after(&node, 5000);
        }
    });
    assert_eq!(total(&busy, Operation::Write, ".snapshot"), (0, 0));
    assert_eq!(total(&busy, Operation::Rename, "log-checkpoint").0, 20);

    let old = node
        .disk
        .record(|| maintain_after(&node, MAX_SNAPSHOT_AGE_MS));
    assert_eq!(total(&old, Operation::Write, ".snapshot").0, 1);
    let idle = node
        .disk
        .record(|| maintain_after(&node, MAX_SNAPSHOT_AGE_MS));
    assert_eq!(idle, []);
}

#[test]
fn many_slow_partitions_get_few_checkpoints_and_their_snapshots_in_turn() {
    const LOGS: i32 = 300;
    let node = start();
    node.maintain();
    let config = Arc::new(LogConfig::default());
    let open = |index| {
        node.manager
            .open_or_create("topic", id(1, index), config.clone())
    };
    let logs: Vec<_> = (0..LOGS).map(|index| open(index).expect("made")).collect();
    let mut sequences = 0..;
    let mut minute = || {
        node.disk.record(|| {
            for sequence in sequences.by_ref().take(12) {
                for log in &logs {
                    produce(log, 1, sequence, 1);
                }
                maintain_after(&node, 5000);
            }
        })
    };
    let first = minute();
    let checkpoints = total(&first, Operation::Rename, "log-checkpoint").0;
    assert!((1..=4).contains(&checkpoints), "{checkpoints}");
    let created = total(&first, Operation::Create, ".snapshot").0;
    let expected = MIN_SNAPSHOTS_BY_AGE as usize..=LOGS as usize / 4;
    assert!(expected.contains(&created), "{created}");
    assert_eq!(total(&first, Operation::Remove, ".snapshot").0, 0);
    (0..5).for_each(|_| maintain_after(&node, 60_000));
    assert_eq!(total(&minute(), Operation::Create, ".snapshot").0, 0);

    node.wal.sync_all().expect("synced");
    let recovered = node.crash(1).manager.logs();
    assert_eq!(recovered.len(), logs.len());
    assert!(
        recovered
            .iter()
            .all(|it| it.producers()[0].last_sequence == 23)
    );
}

#[test]
fn deleted_records_do_not_wait_for_a_postponed_checkpoint() {
    let node = start();
    let config = Arc::new(LogConfig::default());
    let open = |index| {
        node.manager
            .open_or_create("topic", id(1, index), config.clone())
    };
    let logs: Vec<_> = (0..200).map(|index| open(index).expect("made")).collect();
    node.maintain();
    for log in &logs {
        produce(log, 1, 0, 1);
    }
    node.wal.sync_all().expect("synced");
    logs[0].advance_high_watermark(offset(1));
    logs[0].delete_records(offset(1)).expect("deleted");
    maintain_after(&node, 5000);
    assert_eq!(stored_checkpoint(&node).1.log_start, offset(1));
}

#[test]
fn a_start_after_a_power_loss_reads_only_what_follows_the_snapshot() {
    for seed in 0..12 {
        let node = start();
        let log = node.log(LogConfig::default());
        for sequence in 0..110 {
            produce(&log, 1, sequence, 4200);
            if [50, 100, 105].contains(&sequence) {
                maintain_after(
                    &node,
                    if sequence < 105 {
                        MAX_SNAPSHOT_AGE_MS
                    } else {
                        5000
                    },
                );
            }
        }
        node.wal.sync_all().expect("synced");
        let (_, stored) = stored_checkpoint(&node);
        assert_eq!(
            (stored.replay_from, stored.recovery_point),
            (offset(101), offset(106))
        );
        let disk = node.disk.crash(seed);
        let start = disk.record(|| {
            let log = Node::start(disk.clone()).log(LogConfig::default());
            assert_eq!(log.producers()[0].last_sequence, 109);
        });
        let (_, bytes) = total(&start, Operation::Read, ".log");
        assert!(
            bytes < log.size_bytes() as usize / 3,
            "seed {seed}: {bytes}"
        );
    }
}

#[test]
fn a_new_segment_and_the_shutdown_get_a_snapshot() {
    let node = start();
    let log = node.log(small_segments());
    let mut replay_from = Vec::new();
    for sequence in 0..5 {
        produce(&log, 1, sequence, 500);
        maintain_after(&node, 5000);
        replay_from.push(stored_checkpoint(&node).1.replay_from.get());
    }
    assert_eq!((replay_from, log.segment_count()), (vec![1, 1, 1, 4, 4], 2));
    node.manager.close().expect("closed");
    node.wal.shutdown().expect("shut down");
    let disk = node.disk.crash(1);
    let start = disk.record(|| drop(Node::try_start(disk.clone(), true).expect("starts")));
    assert_eq!(total(&start, Operation::Read, ".log"), (0, 0));
}

#[test]
fn before_format_4_each_checkpoint_has_the_snapshots_that_release_0_2_expects() {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig::default());
    for sequence in 0..3 {
        produce(&log, 1, sequence, 1);
        maintain_after(&node, 5000);
        let (version, stored) = stored_checkpoint(&node);
        let end = log.offsets().log_end;
        assert_eq!((version, stored.producer_snapshot), (1, Some(end)));
        let snapshots = files_with_suffix(&node.disk, ".snapshot");
        assert!(snapshots.contains(&files::snapshot_path(folder(), end)));
    }
}

/// What the compaction of ten logs does beside so many idle ones, with paced background I/O.
fn compaction_beside(idle_logs: i32) -> Vec<RecordedOperation> {
    let node = start();
    node.use_format(6);
    let config = Arc::new(LogConfig {
        segment_bytes: 3000,
        min_cleanable_dirty_ratio: 0.0,
        ..compacted()
    });
    let open = |index| (node.manager).open_or_create("topic", id(1, index), config.clone());
    let logs: Vec<_> = (0..10 + idle_logs)
        .map(|it| open(it).expect("made"))
        .collect();
    node.maintain();
    let records: Vec<_> = (0..90).map(|it| (it % 30, Some(it.into()))).collect();
    logs[..10].iter().for_each(|log| fill(&node, log, &records));
    let (bytes, files) = (512, 2);
    node.wal
        .scheduler()
        .set_fixed_step(Some(Step { bytes, files }));
    let before = newest_values(&logs[0]);
    let recorded = node.disk.record(|| maintain_after(&node, 60_000));
    assert!(read_all(&logs[9]).len() < records.len());
    assert_eq!(newest_values(&node.crash(1).log(compacted())), before);
    recorded
}

#[test]
fn a_compaction_writes_in_steps_and_the_same_however_many_logs_are_idle() {
    let [few, many] = [100, 500].map(compaction_beside);
    let [written, with_many] =
        [&few, &many].map(|it| total(it, Operation::Write, "log-checkpoint"));
    assert!(
        written.0 >= 20 && written == with_many,
        "{written:?}, {with_many:?}"
    );
    assert_eq!(total(&many, Operation::Write, ".tmp"), (0, 0));
    let (steps, bytes) = total(&few, Operation::WritePages, ".cleaned");
    assert!(steps > 20 && bytes <= steps * 512, "{steps}, {bytes}");
    assert_eq!(total(&few, Operation::Sync, ".cleaned").1, 0);
}

#[test]
fn a_checkpoint_pauses_between_its_logs_unless_somebody_waits_for_it() {
    let paused_ms = |checkpoint: fn(&Node)| {
        let node = start();
        node.use_format(6);
        let config = Arc::new(LogConfig::default());
        for index in 0..10 {
            let log = (node.manager).open_or_create("topic", id(1, index), config.clone());
            produce(&log.expect("made"), 0, 0, 1);
        }
        node.wal.sync_all().expect("synced");
        let (bytes, files) = (512, 2);
        let scheduler = node.wal.scheduler();
        scheduler.set_fixed_step(Some(Step { bytes, files }));
        checkpoint(&node);
        scheduler.take_paused_time().as_millis()
    };
    assert_eq!(paused_ms(|node| maintain_after(node, 60_000)), 9 * 5);
    assert_eq!(
        paused_ms(|node| node.manager.checkpoint(false).expect("written")),
        0
    );
}
