//! Recovery: what it trusts, what it truncates, and when it fails instead.

use std::io::IoSlice;

use chronik_base::io::disk::sim::{Damage, Operation};
use chronik_base::io::disk::{Disk, OpenMode, remove_if_there};
use chronik_base::record::batch;

use super::*;
use crate::log::files::{self, METADATA_FILE};
use crate::log::{EndState, LogError, LogOffsets, ReadError};

fn segment(base: i64) -> PathBuf {
    files::segment_path(folder(), offset(base))
}

fn write(disk: &SimDisk, path: &Path, bytes: &[u8], at: u64) {
    let file = disk.open(path, OpenMode::Create).expect("opened");
    file.write_all_at(&[IoSlice::new(bytes)], at)
        .expect("written");
    file.sync_all().expect("synced");
}

fn length(disk: &SimDisk, path: &Path) -> u64 {
    disk.open(path, OpenMode::Read)
        .and_then(|file| file.len())
        .expect("there")
}

/// Names of the directories that were moved aside.
fn strays(disk: &SimDisk) -> Vec<String> {
    let names = disk
        .list(Path::new("data/stray/topic"))
        .expect("there")
        .into_iter()
        .map(|entry| entry.name);
    let mut names: Vec<_> = names.collect();
    names.sort();
    names
}

fn shorten(disk: &SimDisk, path: &Path, by: u64) {
    let file = disk.open(path, OpenMode::Write).expect("there");
    file.set_len(file.len().expect("known") - by).expect("cut");
    file.sync_all().expect("synced");
}

/// The disk of a node that was shut down cleanly with these values.
fn stopped_with(values: &[&str]) -> SimDisk {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    for value in values {
        append_flushed(&node, &log, batch(&[value]));
    }
    node.manager.close().expect("closed");
    node.wal.shutdown().expect("shut down");
    node.disk.kill()
}

/// The disk of a node that was killed with these values flushed, and with a checkpoint of the first
/// `checkpointed`.
fn died_with(values: &[&str], checkpointed: usize) -> SimDisk {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    for (at, value) in values.iter().enumerate() {
        if at == checkpointed {
            node.manager.checkpoint(false).expect("checkpointed");
        }
        append_flushed(&node, &log, batch(&[value]));
    }
    node.disk.kill()
}

/// The offsets that a log cannot read.
fn holes(log: &Log) -> Vec<(i64, i64)> {
    let ranges = log.damage().ranges.into_iter();
    ranges.map(|it| (it.start.get(), it.end.get())).collect()
}

fn read_value(log: &Log, from: i64) -> Result<String, ReadError> {
    let read = read(log, offset(from), log.offsets().flushed_end, 1)?;
    let header = BatchHeader::read_stored(&read.data[0]).expect("a batch");
    Ok(records_of(&header, &read.data[0])
        .remove(0)
        .value
        .expect("no tombstone"))
}

#[test]
fn a_read_error_at_the_start_cuts_nothing() {
    let disk = died_with(&["a", "b", "c"], 1);
    disk.fail(Operation::Read, ".log", 1, EIO);
    let log = Node::start(disk).log(small_segments());
    assert_eq!(values(&log), ["a", "b", "c"]);
    assert!(!log.is_damaged());
}

#[test]
fn a_folder_whose_identity_is_damaged_is_recognized_by_the_checkpoint() {
    let identity = folder().join(METADATA_FILE);
    for damage in [
        &b"{\"version\":9,\"topic_id\":\"01010101-0101-0101-0101-010101010101\"}"[..],
        b"{\"version\":1,\"topic_id\":\"01010101-0101-0101-0101-010101010103\"}",
        b"garbage!",
        b"",
    ] {
        let disk = stopped_with(&["a"]);
        disk.remove_file(&identity).expect("removed");
        write(&disk, &identity, damage, 0);
        let node = Node::try_start(disk, true).expect("starts");
        assert_eq!(values(&node.manager.get(&id(1, 0)).expect("found")), ["a"]);
    }
}

#[test]
fn a_folder_that_nothing_identifies_is_moved_aside() {
    let identity = folder().join(METADATA_FILE);
    for torn in [&b""[..], &[0; 60], b"{\"version\":1,\"to", b"garbage!"] {
        let disk = died_with(&["a"], 0);
        let disk = Node::start(disk).disk.kill();
        disk.remove_file(&identity).expect("removed");
        write(&disk, &identity, torn, 0);
        let node = Node::start(disk);
        assert!(node.manager.logs().is_empty(), "the topic is unknown");
        assert!(!node.disk.exists(folder()).expect("looked"));
        assert_eq!(strays(&node.disk), ["0.unknown"]);
    }
}

#[test]
fn a_tail_of_an_older_epoch_than_the_checkpoint_knows_is_cut() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    append(&log, batch(&["kept"]), 4).expect("appended");
    node.wal.sync_all().expect("synced");
    node.manager.checkpoint(false).expect("checkpointed");
    let disk = Node::start(node.disk.kill()).disk.kill();
    let mut revived = bytes::BytesMut::from(&batch(&["revived"])[..]);
    batch::set_offset_and_epoch(&mut revived, offset(1), LeaderEpoch::new(3));
    let end = length(&disk, &segment(0));
    write(&disk, &segment(0), &revived, end);
    assert_eq!(values(&Node::start(disk).log(small_segments())), ["kept"]);
}

#[test]
fn batches_after_the_end_at_a_clean_shutdown_are_recovered() {
    let node = Node::start(SimDisk::new());
    append_flushed(&node, &node.log(small_segments()), batch(&["a"]));
    let node = node.restart();
    node.manager.close().expect("closed");
    node.wal.shutdown().expect("shut down");
    let whole = length(&node.disk, &segment(0));

    let longer = node.disk.kill();
    let mut more = bytes::BytesMut::from(&batch(&["b"])[..]);
    batch::set_offset_and_epoch(&mut more, offset(1), LeaderEpoch::FIRST);
    write(&longer, &segment(0), &more, whole);
    let started = Node::try_start(longer, true).expect("starts");
    assert_eq!(values(&started.log(small_segments())), ["a", "b"]);
}

#[test]
fn damage_in_a_compacted_segment_never_removes_those_behind_it() {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig {
        segment_bytes: 600,
        min_cleanable_dirty_ratio: 0.0,
        ..compacted()
    });
    let only = BatchBuilder::new(Compression::None)
        .record(START_MS, Some(b"only"), Some(b"kept"))
        .build();
    append_flushed(&node, &log, only);
    for number in 0..40 {
        append_flushed(&node, &log, batch(&[&format!("value {number}")]));
    }
    node.manager.checkpoint(false).expect("checkpointed");
    node.manager.compact_due().expect("compacted");
    let disk = node.disk.kill();
    let segments = |disk: &SimDisk| {
        let mut files = disk.files(folder());
        files.retain(|(path, length)| *length > 0 && path.extension() == Some("log".as_ref()));
        files
    };
    let before = segments(&disk);
    assert!(before.len() > 1);
    let first = length(&disk, &segment(0));
    assert!(first > 0);
    write(&disk, &segment(0), b"\xff\xff\xff", first - 3);
    let log = Node::start(disk.clone()).log(compacted());
    assert_eq!(holes(&log).len(), 1);
    assert_eq!(read_value(&log, 40).expect("intact"), "value 39");
    assert_eq!(segments(&disk), before);
}

/// A batch of an idempotent producer, large enough that a few fill a segment.
fn idempotent_batch(sequence: i32) -> Bytes {
    BatchBuilder::new(Compression::None)
        .idempotent(
            chronik_base::ids::ProducerId::new(7),
            chronik_base::ids::ProducerEpoch::FIRST,
            sequence,
        )
        .record(START_MS, None, Some(&[b'x'; 300]))
        .build()
}

#[test]
fn a_producer_snapshot_older_than_the_log_start_is_not_used() {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig {
        retention_ms: Some(1000),
        ..small_segments()
    });
    for sequence in 0..20 {
        append_flushed(&node, &log, idempotent_batch(sequence));
    }
    node.manager.checkpoint(false).expect("checkpointed");
    let old = files::snapshot_path(folder(), offset(20));
    let bytes = files::read_small(&node.disk, &old, 1 << 20)
        .expect("read")
        .expect("there");
    for sequence in 20..30 {
        append_flushed(&node, &log, idempotent_batch(sequence));
    }
    node.clock.advance(5000);
    node.maintain();
    assert_eq!(log.offsets().log_start, offset(30));
    // A power loss restores a snapshot that was removed, and loses the current one.
    let disk = node.disk.kill();
    disk.remove_file(&files::snapshot_path(folder(), offset(30)))
        .expect("there");
    write(&disk, &old, &bytes, 0);
    let log = Node::start(disk).log(small_segments());
    assert_eq!(log.offsets().log_start, offset(30));
    assert_eq!(
        append(&log, idempotent_batch(30), 0),
        Err(AppendError::UnconfirmedSequence(30))
    );
    assert!(
        !append(&log, idempotent_batch(30), 0)
            .expect("the producer has no state")
            .duplicate
    );
}

#[test]
fn a_lost_producer_snapshot_is_made_again_from_an_older_one() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    for sequence in 0..30 {
        append_flushed(&node, &log, idempotent_batch(sequence));
        if sequence % 10 == 9 {
            node.manager.checkpoint(false).expect("checkpointed");
        }
    }
    let disk = node.disk.kill();
    let newest = files::snapshot_path(folder(), offset(30));
    disk.remove_file(&newest).expect("there");
    // Batches before the older snapshot are not needed. If they are read, the damage shows it.
    write(&disk, &segment(0), b"\xff", 100);
    let log = Node::start(disk).log(small_segments());
    for sequence in 26..30 {
        assert!(
            append(&log, idempotent_batch(sequence), 0)
                .expect("known")
                .duplicate,
            "sequence {sequence}"
        );
    }
    assert!(
        !append(&log, idempotent_batch(30), 0)
            .expect("new")
            .duplicate
    );
}

#[test]
fn a_start_after_a_crash_syncs_the_file_system_once_and_no_single_files() {
    let disk = died_with(&["a", "b"], 1);
    // The first sync is that of the WAL's replay.
    disk.fail(Operation::Sync, ".log", 2, EIO);
    let node = Node::start(disk);
    assert_eq!(values(&node.log(small_segments())), ["a", "b"]);
    assert_eq!(
        values(&node.crash(1).log(small_segments())),
        ["a", "b"],
        "a power loss takes nothing back that was served"
    );
}

fn snapshots(disk: &SimDisk) -> Vec<Offset> {
    let names = disk
        .list(folder())
        .expect("listed")
        .into_iter()
        .map(|entry| entry.name);
    names
        .filter_map(|name| files::offset_of(&name, ".snapshot"))
        .collect()
}

#[test]
fn after_a_crash_producer_snapshots_are_written_in_the_background() {
    let producer = chronik_base::ids::ProducerId::new(7);
    let builder = || {
        BatchBuilder::new(Compression::None).idempotent(
            producer,
            chronik_base::ids::ProducerEpoch::FIRST,
            0,
        )
    };
    let idempotent_batch = || builder().record(START_MS, None, Some(b"x")).build();
    let node = Node::start(SimDisk::new());
    node.manager.close().expect("closed");
    append_flushed(&node, &node.log(small_segments()), idempotent_batch());
    let node = Node::start(node.disk.kill());
    assert_eq!(snapshots(&node.disk), []);
    node.maintain();
    assert_eq!(snapshots(&node.disk), [offset(1)]);
    assert!(
        append(&node.crash(1).log(small_segments()), idempotent_batch(), 0)
            .expect("known")
            .duplicate
    );
}

#[test]
fn a_folder_with_records_and_no_identity_is_moved_aside_over_nothing_that_is_there() {
    let disk = stopped_with(&["a", "b"]);
    let bytes = length(&disk, &segment(0));
    disk.remove_file(Path::new("data/log-checkpoint"))
        .expect("removed");
    disk.remove_file(&folder().join(METADATA_FILE))
        .expect("removed");
    let node = Node::try_start(disk, true).expect("starts");
    assert!(node.manager.logs().is_empty());
    append_flushed(&node, &node.log(small_segments()), batch(&["new"]));
    // Otherwise the journal would restore the file.
    node.wal.shutdown().expect("shut down");
    let disk = node.disk.kill();
    disk.remove_file(&folder().join(METADATA_FILE))
        .expect("removed");
    let disk = Node::start(disk).disk.crash(2);
    assert_eq!(strays(&disk), ["0.unknown", "0.unknown~1"]);
    let moved =
        Path::new("data/stray/topic/0.unknown").join(segment(0).file_name().expect("named"));
    assert_eq!(length(&disk, &moved), bytes);
}

#[test]
fn an_empty_folder_without_an_identity_is_removed() {
    let disk = SimDisk::new();
    disk.create_dir_all(folder()).expect("made");
    write(&disk, &segment(0), b"", 0);
    let node = Node::start(disk);
    assert!(!node.disk.exists(folder()).expect("looked"));
    assert!(!node.disk.exists(Path::new("data/stray")).expect("looked"));
}

#[test]
fn a_log_that_nobody_knows_is_moved_aside_with_its_topic_id() {
    let node = Node::try_start(stopped_with(&["a"]), true).expect("starts");
    node.manager
        .set_aside(&id(1, 0), "for the test")
        .expect("moved");
    assert!(node.manager.logs().is_empty());
    let disk = node.disk.crash(1);
    assert_eq!(strays(&disk), [format!("0.{}", id(1, 0).topic.uuid())]);
    assert!(!disk.exists(folder()).expect("looked"));
    assert!(Node::start(disk).manager.logs().is_empty());
}

#[test]
fn a_newest_segment_that_lost_its_end_keeps_its_offsets() {
    for clean in [true, false] {
        for lost in [2, 10, 60] {
            let disk = stopped_with(&["a", "b", "c"]);
            shorten(&disk, &segment(0), lost);
            let mut node = Node::try_start(disk, clean).expect("starts");
            let log = node.log(small_segments());
            assert_eq!(
                (holes(&log), log.offsets().log_end),
                (vec![(2, 3)], offset(3))
            );
            append_flushed(&node, &log, batch(&["d"]));
            for seed in 0..2 {
                node = node.crash(seed);
                let log = node.log(small_segments());
                assert!(read_value(&log, 2).is_err());
                log.survey_suspects().expect("surveyed");
                assert_eq!(holes(&log), [(2, 3)]);
                let values = [0, 1, 3].map(|at| read_value(&log, at).expect("intact"));
                assert_eq!(values, ["a", "b", "d"]);
                node.manager.checkpoint(false).expect("checkpointed");
            }
        }
    }
}

#[test]
fn a_truncation_into_a_hole_keeps_the_offsets_before() {
    let disk = stopped_with(&["a", "b", "c", "d"]);
    shorten(&disk, &segment(0), 150);
    let mut node = Node::try_start(disk, true).expect("starts");
    for (to, expected) in [(3, vec![(1, 3)]), (2, vec![(1, 2)]), (1, vec![])] {
        node.log(small_segments())
            .truncate_to(offset(to), TruncationReason::Recopy)
            .expect("truncated");
        for _ in 0..2 {
            let log = node.log(small_segments());
            assert_eq!(
                (holes(&log), log.offsets().log_end),
                (expected.clone(), offset(to))
            );
            node = node.crash(1);
        }
    }
}

#[test]
fn a_segment_that_was_deleted_under_a_running_node_can_be_truncated() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    // More segments than files stay open.
    for _ in 0..80 {
        append_flushed(&node, &log, batch(&[&"x".repeat(900)]));
    }
    let node = node.restart();
    let log = node.log(small_segments());
    node.disk.remove_file(&segment(0)).expect("there");
    log.suspect_offsets(&(offset(0)..offset(1)));
    log.survey_suspects().expect("surveyed");
    assert_eq!(holes(&log), [(0, 2)]);
    log.truncate_to(offset(1), TruncationReason::Recopy)
        .expect("truncated");
    assert_eq!(
        (holes(&log), log.offsets().log_end),
        (vec![(0, 1)], offset(1))
    );
}

#[test]
fn a_wrong_base_offset_behind_a_damaged_batch_invents_no_offsets() {
    // The journal has nothing of them, and neither has the checkpoint.
    let disk = stopped_with(&["a"]);
    let mut position = length(&disk, &segment(0));
    for (base, last_byte) in [(1, 1), (514, 0)] {
        let mut bytes = batch(&["b"]).to_vec();
        batch::set_offset_and_epoch(&mut bytes, offset(base), LeaderEpoch::FIRST);
        *bytes.last_mut().expect("not empty") ^= last_byte;
        write(&disk, &segment(0), &bytes, position);
        position += bytes.len() as u64;
    }
    let log = Node::start(disk).log(small_segments());
    assert_eq!(
        (holes(&log), log.offsets().log_end),
        (vec![(1, 2)], offset(2))
    );
}

#[test]
fn a_torn_tail_is_set_aside() {
    let disk = stopped_with(&["a"]);
    write(&disk, &segment(0), b"no batch", length(&disk, &segment(0)));
    let node = Node::start(disk);
    assert_eq!(values(&node.log(small_segments())), ["a"]);
    let kept = node.disk.files(Path::new("data/damaged"));
    assert!(
        matches!(&kept[..], [(path, 8)] if path.to_string_lossy().contains(".topic.0.0")),
        "{kept:?}"
    );
}

#[test]
fn a_damaged_batch_whose_last_zero_begins_a_sector_is_no_torn_tail() {
    let mut values = (0..513).map(|length| "x".repeat(length));
    let value = values.find(|it| batch(&[it]).len() == 513).expect("fits");
    let disk = stopped_with(&[&value, "b"]);
    for name in ["data/log-checkpoint", "data/log-checkpoint.copy"] {
        remove_if_there(&disk, Path::new(name)).expect("removed");
    }
    write(&disk, &segment(0), b"y", 100);
    let log = Node::start(disk).log(small_segments());
    assert_eq!(holes(&log), [(0, 1)]);
    assert_eq!(read_value(&log, 1).expect("intact"), "b");
}

#[test]
fn a_log_whose_producer_state_lacks_a_hole_still_gets_checkpoints() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    for sequence in 0..2 {
        append_flushed(&node, &log, idempotent_batch(sequence));
    }
    let disk = node.restart().disk.kill();
    let snapshot = files::snapshot_path(folder(), offset(2));
    disk.remove_file(&snapshot).expect("there");
    write(&disk, &segment(0), b"y", 100);
    let node = Node::start(disk);
    node.manager.raise_format(5);
    let log = node.log(small_segments());
    assert!(log.damage().needs_replay);
    append_flushed(&node, &log, batch(&["durable"]));

    let disk = node.restart().disk.kill();
    shorten(&disk, &segment(0), 1);
    let log = Node::start(disk).log(small_segments());
    assert_eq!(holes(&log), [(0, 1), (2, 3)]);
    assert!(log.damage().needs_replay);
}

#[test]
fn records_after_a_log_start_beyond_the_lost_end_survive_a_crash() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    for value in ["a", "b", "c"] {
        append_flushed(&node, &log, batch(&[value]));
    }
    log.delete_records(offset(3)).expect("deleted");
    drop(log);
    node.manager.close().expect("closed");
    node.wal.shutdown().expect("shut down");
    let disk = node.disk.kill();
    shorten(&disk, &segment(0), 1);
    let node = Node::try_start(disk, true).expect("starts");
    let log = node.log(small_segments());
    assert_eq!(log.offsets().log_end, offset(3));
    append_flushed(&node, &log, batch(&["d"]));
    drop(log);
    let node = Node::start(node.disk.kill());
    assert_eq!(values(&node.log(small_segments())), ["d"]);
}

#[test]
fn an_older_segment_that_lost_its_end_keeps_its_place_and_a_read_of_what_is_lost_fails() {
    let long = "x".repeat(300);
    let disk = stopped_with(&[long.as_str(); 20]);
    shorten(&disk, &segment(0), 10);
    let bases: Vec<i64> = disk
        .list(folder())
        .expect("listed")
        .iter()
        .filter_map(|entry| files::offset_of(&entry.name, ".log"))
        .map(Offset::get)
        .collect();
    let second = bases
        .iter()
        .copied()
        .filter(|base| *base > 0)
        .min()
        .expect("more than one");
    let mut disk = disk;
    for start in 0..2 {
        let node = Node::try_start(disk, true).expect("starts");
        let log = node.log(small_segments());
        let read_at = |from: i64| read(&log, offset(from), log.offsets().high_watermark, 1 << 20);
        assert_eq!(log.offsets().log_end, offset(20), "start {start}");
        for from in 0..second - 1 {
            assert!(!read_at(from).expect("whole").data.is_empty());
        }
        let lost = read_at(second - 1).expect_err("it is lost");
        assert!(
            lost.to_string().contains("00000000000000000000.log"),
            "{lost}"
        );
        assert!(!read_at(second).expect("whole").data.is_empty());
        node.manager.close().expect("closed");
        node.wal.shutdown().expect("shut down");
        disk = node.disk.kill();
    }
}

#[test]
fn a_segment_that_loses_its_end_under_a_running_node_fails_reads_of_it() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    append_flushed(&node, &log, batch(&["a"]));
    append_flushed(&node, &log, batch(&["b"]));
    shorten(&node.disk, &segment(0), 10);
    let read_at = |from: i64| read(&log, offset(from), log.offsets().high_watermark, 1 << 20);
    assert!(!read_at(0).expect("whole").data.is_empty());
    assert!(matches!(
        read_at(1),
        Err(ReadError::Log(LogError::Corrupt { .. }))
    ));
}

#[test]
fn a_producer_can_send_a_lost_batch_again_once_it_is_truncated() {
    let producer = chronik_base::ids::ProducerId::new(7);
    let idempotent_batch = |sequence: i32| {
        BatchBuilder::new(Compression::None)
            .idempotent(producer, chronik_base::ids::ProducerEpoch::FIRST, sequence)
            .record(START_MS, None, Some(b"value"))
            .build()
    };
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    for sequence in 0..3 {
        append_flushed(&node, &log, idempotent_batch(sequence));
    }
    node.manager.close().expect("closed");
    node.wal.shutdown().expect("shut down");
    let disk = node.disk.kill();
    shorten(&disk, &segment(0), 1);
    let log = Node::try_start(disk, true)
        .expect("starts")
        .log(small_segments());
    log.truncate_to(offset(2), TruncationReason::Recopy)
        .expect("truncated");
    assert!(
        append(&log, idempotent_batch(1), 0)
            .expect("known")
            .duplicate
    );
    assert!(
        !append(&log, idempotent_batch(2), 0)
            .expect("sent again")
            .duplicate
    );
}

#[test]
fn a_full_disk_is_read_though_a_lost_index_cannot_be_written() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    for number in 0..60 {
        append(&log, batch(&[&format!("value {number}")]), 0).expect("appended");
    }
    node.wal.sync_all().expect("synced");
    let expected = read_all(&log);
    drop(log);
    let node = node.restart();
    let log = node.log(small_segments());
    let bases: Vec<_> = log
        .state()
        .segments()
        .iter()
        .map(crate::log::segment::Segment::base)
        .collect();
    assert!(bases.len() > 2, "{bases:?}");
    for base in &bases[..bases.len() - 1] {
        let path = files::index_path(log.folder(), *base);
        remove_if_there(&node.disk, &path).expect("removed");
    }
    node.disk.set_capacity(Some(node.disk.used()));
    assert_eq!(read_all(&log), expected);
    node.disk.set_capacity(None);
    assert_eq!(read_all(&log), expected);
}

/// A crash may leave one between the removals of a segment's files.
#[test]
fn an_index_without_a_segment_is_removed_at_the_start() {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    append_flushed(&node, &log, batch(&["a"]));
    let orphans = [
        files::index_path(log.folder(), offset(77)),
        log.folder()
            .join("00000000000000000000-00000000000000000009.index"),
    ];
    for path in &orphans {
        write(&node.disk, path, b"old", 0);
    }
    drop(log);
    let node = node.restart();
    let log = node.log(small_segments());
    let entries = node.disk.list(log.folder()).expect("listed");
    let names: Vec<&str> = entries.iter().map(|entry| entry.name.as_str()).collect();
    for path in &orphans {
        let name = path
            .file_name()
            .and_then(|name| name.to_str())
            .expect("text");
        assert!(!names.contains(&name), "{names:?}");
    }
    assert_eq!(values(&log).len(), 1);
}

#[test]
fn records_after_a_truncation_at_a_segment_start_survive_a_crash() {
    let config = || LogConfig {
        segment_ms: 1000,
        ..small_segments()
    };
    let node = Node::start(SimDisk::new());
    let log = node.log(config());
    append_flushed(&node, &log, batch(&["a"]));
    node.clock.advance(2000);
    node.maintain();
    assert_eq!(
        log.segment_count(),
        2,
        "a new one was begun, and the checkpoint knows of it"
    );
    append_flushed(&node, &log, batch(&["cut"]));
    log.truncate_to(offset(1), TruncationReason::Recopy)
        .expect("cut");
    let mut expected = vec!["a".to_owned()];
    for number in 0..40 {
        append_flushed(&node, &log, batch(&[&number.to_string()]));
        expected.push(number.to_string());
    }
    assert!(log.segment_count() > 1);
    let node = node.crash(1);
    assert_eq!(values(&node.log(config())), expected);
}

/// A power loss may lose the first segment's name and keep those of later ones. None of their
/// records was ever acknowledged then.
#[test]
fn segments_whose_beginning_was_never_durable_are_removed() {
    for known in [true, false] {
        let node = Node::start(SimDisk::new());
        // One segment for each batch.
        let log = node.log(LogConfig {
            segment_bytes: 100,
            ..small_segments()
        });
        if known {
            node.manager.checkpoint(false).expect("checkpointed");
        }
        for value in ["a", "b", "c"] {
            append_flushed(&node, &log, batch(&[value]));
        }
        let disk = node.disk.kill();
        disk.remove_file(&segment(0)).expect("it is there");
        let journal = Path::new("data/wal/__commit");
        for entry in disk.list(journal).expect("listed") {
            disk.remove_file(&journal.join(entry.name))
                .expect("removed");
        }
        let node = Node::start(disk);
        let log = node.log(small_segments());
        let LogOffsets {
            log_start,
            high_watermark,
            log_end,
            ..
        } = log.offsets();
        assert_eq!(
            (log_start, high_watermark, log_end),
            (offset(0), offset(0), offset(0)),
            "known: {known}"
        );
        append_flushed(&node, &log, batch(&["again"]));
        assert_eq!(values(&log), ["again"]);
    }
}

/// The disk after a crash, with a batch of each epoch. Neither the checkpoint nor the journal has them.
fn died_with_epochs(epochs: &[i32], value: &str, segment_bytes: u32) -> SimDisk {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig {
        segment_bytes,
        ..small_segments()
    });
    for epoch in epochs {
        append(&log, batch(&[value]), *epoch).expect("appended");
    }
    node.wal.sync_all().expect("synced");
    node.wal.shutdown().expect("shut down");
    node.disk.kill()
}

#[test]
fn a_batch_whose_epoch_is_out_of_order_becomes_a_hole() {
    let size = batch(&["a"]).len() as u64;
    for (epochs, at, wrong, hole) in [
        ([4, 4, 4, 4], 1, 68, (1, 2)),
        ([4, 4, 4, 4], 0, 68, (0, 1)),
        ([4, 4, 4, 4], 2, 0, (2, 3)),
        // Either of the two may be wrong.
        ([4, 4, 4, 4], 2, 68, (2, 4)),
        ([4, 5, 5, 5], 2, 4, (1, 3)),
    ] {
        for per_segment in [1, 4] {
            let disk = died_with_epochs(&epochs, "a", (size * per_segment) as u32);
            let path = segment((at - at % per_segment) as i64);
            let position = at % per_segment * size + 12;
            write(&disk, &path, &i32::to_be_bytes(wrong), position);
            let log = Node::start(disk).log(small_segments());
            let case = format!("{epochs:?} with {wrong} at {at}, {per_segment} in a segment");
            let found = (holes(&log), log.offsets().log_end);
            assert_eq!(found, (vec![hole], offset(4)), "{case}");
            for intact in (0..hole.0).chain(hole.1..4) {
                assert_eq!(read_value(&log, intact).expect(&case), "a");
            }
            append(&log, batch(&["b"]), 6).expect(&case);
        }
    }
}

#[test]
fn an_unreadable_end_costs_only_its_batches_and_is_remembered() {
    let value = "x".repeat(10_000);
    let disk = died_with_epochs(&[0; 5], &value, 1 << 20);
    let end = length(&disk, &segment(0));
    disk.damage(&segment(0), &Damage::Unreadable(end - 1..end))
        .expect("damaged");
    let mut node = Node::start(disk);
    for seed in 0..2 {
        let log = node.log(LogConfig::default());
        let found = (log.offsets().log_end, log.end_state());
        assert_eq!(found, (offset(4), EndState::MayLackEnd));
        assert_eq!(read_value(&log, 3).expect("intact"), value);
        let kept = node.disk.files(Path::new("data/damaged"));
        assert!(matches!(kept[..], [(_, 4096..)]), "{kept:?}");
        node = node.crash(seed);
    }
}

#[test]
fn an_older_copy_of_the_checkpoint_is_not_used_after_a_clean_shutdown() {
    let expiring = LogConfig {
        retention_bytes: Some(3000),
        ..small_segments()
    };
    let compacting = LogConfig {
        min_cleanable_dirty_ratio: 0.0,
        ..compacted()
    };
    for config in [expiring, compacting] {
        for (known, format) in [(0, 4), (10, 4), (40, 4), (0, 6), (10, 6), (40, 6)] {
            let node = Node::start(SimDisk::new());
            node.use_format(format);
            let fill = |count| {
                for _ in 0..count {
                    let log = node.log(config.clone());
                    append_flushed(&node, &log, batch(&[&"x".repeat(300)]));
                }
            };
            fill(known);
            node.manager.checkpoint(false).expect("checkpointed");
            let older = Damage::Restore(node.disk.copy());
            fill(40 - known);
            node.maintain();
            let expected = read_all(&node.log(config.clone()));
            assert!(expected.len() < 40);
            node.manager.close().expect("closed");
            node.wal.shutdown().expect("shut down");
            let disk = node.disk.kill();
            disk.damage(Path::new("data/log-checkpoint"), &older)
                .expect("restored");
            if format > 4 {
                (disk.damage(Path::new("data/log-checkpoint.copy"), &older)).expect("restored");
            }
            let node = Node::try_start(disk, true).expect("starts");
            let log = node.log(config.clone());
            assert_eq!(holes(&log), [], "{known} known, format {format}");
            assert_eq!(read_all(&log), expected, "{known} known, format {format}");
            assert_eq!(log.end_state(), EndState::Unverified);

            node.use_format(format);
            let log = node.restart().log(config.clone());
            assert_eq!(read_all(&log), expected, "{known} known, format {format}");
        }
    }
}

#[test]
fn the_sealed_copy_replaces_an_older_checkpoint_that_has_appended_sections() {
    let node = Node::start(SimDisk::new());
    node.use_format(6);
    // With several logs, a section is small enough to be appended.
    for index in 1..10 {
        let log = (node.manager).open_or_create("topic", id(1, index), Arc::default());
        append_flushed(&node, &log.expect("made"), batch(&["a"]));
    }
    let log = node.log(LogConfig::default());
    for _ in 0..2 {
        append_flushed(&node, &log, batch(&["a"]));
        node.manager.checkpoint(false).expect("checkpointed");
    }
    let older = Damage::Restore(node.disk.copy());
    // Only the checkpoint has a log start within a segment.
    log.advance_high_watermark(offset(2));
    log.delete_records(offset(1)).expect("deleted");
    node.manager.close().expect("closed");
    node.wal.shutdown().expect("shut down");
    let disk = node.disk.kill();
    disk.damage(Path::new("data/log-checkpoint"), &older)
        .expect("restored");
    let node = Node::try_start(disk, true).expect("starts");
    let log = node.log(LogConfig::default());
    assert_eq!(log.offsets().log_start, offset(1));
}

#[test]
fn whole_segments_are_set_aside_without_free_space() {
    let value = "x".repeat(100_000);
    let disk = died_with_epochs(&[0; 3], &value, 150_000);
    let size = length(&disk, &segment(0));
    disk.remove_file(&segment(1)).expect("removed");
    disk.fail(Operation::Write, "damaged/logs", 1, background::ENOSPC);
    let node = Node::start(disk);
    assert_eq!(node.log(LogConfig::default()).offsets().log_end, offset(1));
    let kept = node.disk.crash(1).files(Path::new("data/damaged"));
    assert!(
        matches!(kept[..], [(_, bytes)] if bytes == size),
        "{kept:?}"
    );
}

#[test]
fn torn_tails_do_not_displace_other_bytes_that_were_set_aside() {
    let disk = stopped_with(&["a"]);
    write(&disk, &segment(0), b"no batch", length(&disk, &segment(0)));
    let disk = Node::start(disk).disk.kill();
    let kept = |disk: &SimDisk| disk.files(Path::new("data/damaged"));
    let (torn, _) = kept(&disk).remove(0);
    let name = torn.file_name().expect("named").to_string_lossy();
    for number in 0..1000 {
        let other = name.replace("topic", &format!("topic{number}"));
        write(&disk, &torn.with_file_name(other), b"torn", 0);
    }
    let older = torn.with_file_name("0000000000001.topic.0.00000000000000000007.log.0");
    write(&disk, &older, b"records", 0);
    let kept = kept(&Node::start(disk).disk);
    assert_eq!(kept.len(), 1000);
    assert!(kept.iter().any(|it| it.0 == older));
}

#[test]
fn a_segment_after_a_refused_append_is_no_damage_after_a_clean_shutdown() {
    for is_left in [false, true] {
        let node = Node::start(SimDisk::new());
        let log = node.log(LogConfig {
            segment_bytes: 50_000,
            ..small_segments()
        });
        let large = || batch(&[&"x".repeat(20_000)]);
        append_flushed(&node, &log, large());
        let first = "00000000000000000000.log";
        let blocked = node.disk.block(Operation::Write, first);
        node.disk
            .fail(Operation::Write, first, 1, background::ENOSPC);
        append(&log, large(), 0).expect("taken");
        append(&log, large(), 0).expect("taken");
        blocked.wait_until_reached();
        drop(blocked);
        node.wal.sync_all().expect("synced");
        assert_eq!(log.state().orphans().len(), 1);
        node.manager.close().expect("closed");
        node.wal.shutdown().expect("shut down");
        let disk = node.disk.kill();
        assert!(!disk.exists(&segment(2)).expect("looked"));
        if is_left {
            // As releases up to 0.2 leave it.
            let mut orphan = bytes::BytesMut::from(&large()[..]);
            batch::set_offset_and_epoch(&mut orphan, offset(2), LeaderEpoch::FIRST);
            write(&disk, &segment(2), &orphan, 0);
        }
        let node = Node::try_start(disk, true).expect("starts");
        let log = node.log(small_segments());
        assert_eq!((holes(&log), log.offsets().log_end), (vec![], offset(1)));
    }
}
