//! Tests of the checkpoint's encoding, and of its file under crashes and damage.

use std::path::Path;
use std::sync::Arc;

use chronik_base::ids::LeaderEpoch;
use chronik_base::io::disk::Disk;
use chronik_base::io::disk::sim::{Operation, SimDisk};
use proptest::prelude::*;

use super::*;
use crate::log::files::{read_small, replace_file};
use crate::log::format::DataFormat;

fn example() -> Checkpoint {
    let id = TopicPartition {
        topic: TopicId::from_bytes([7; 16]).expect("not zero"),
        partition: PartitionIndex::new(3),
    };
    let mut epochs = LeaderEpochCache::default();
    epochs.assign(LeaderEpoch::new(1), Offset::new(4));
    let segment = SegmentCheckpoint {
        base: Offset::new(4),
        end: Offset::new(9),
        size: 700,
        max_timestamp: 55,
        first_timestamp: 44,
        aborted: TransactionIndexCheckpoint::default(),
    };
    let log = LogCheckpoint {
        log_start: Offset::new(4),
        local_start: Offset::new(4),
        high_watermark: Offset::new(8),
        recovery_point: Offset::new(9),
        cleaned_end: Offset::new(4),
        purged_end: None,
        producer_snapshot: Some(Offset::new(9)),
        replay_from: Offset::new(9),
        epochs,
        segments: vec![segment],
        unlisted: None,
    };
    Checkpoint::from([(id, log)])
}

#[test]
fn what_is_encoded_is_decoded() {
    assert_eq!(decode(&encode(&example())), Some(example()));
    let mut purged = example();
    for log in purged.values_mut() {
        log.purged_end = Some(Offset::new(6));
    }
    assert_eq!(decode(&encode(&purged)), Some(purged));
    let mut listed = example();
    for log in listed.values_mut() {
        log.unlisted = Some(Offset::new(1)..Offset::new(4));
    }
    assert_eq!(decode(&encode(&listed)), Some(listed));
    let mut tiered = example();
    for log in tiered.values_mut() {
        log.log_start = Offset::new(1);
    }
    assert_eq!(decode(&encode(&tiered)), Some(tiered));
    let mut lagging = example();
    for log in lagging.values_mut() {
        log.replay_from = Offset::new(5);
    }
    assert_eq!(decode(&encode(&lagging)), Some(lagging));
}

#[test]
fn a_crash_while_writing_leaves_the_old_or_the_new_one() {
    let path = Path::new("d/log-checkpoint");
    for point in 1.. {
        let disk = SimDisk::new();
        disk.create_dir_all(Path::new("d")).expect("made");
        disk.sync_dir(Path::new("")).expect("synced");
        replace_file(&disk, path, &encode(&Checkpoint::new())).expect("stored");
        disk.crash_at(point);
        let stored = replace_file(&disk, path, &encode(&example()));
        for seed in 0..8 {
            let found = load(&disk.crash(seed), path)
                .expect("readable")
                .expect("whole");
            assert!(found.is_empty() || found == example());
            assert!(
                stored.is_err() || found == example(),
                "what was stored is there"
            );
        }
        if stored.is_ok() {
            break;
        }
    }
}

#[test]
fn changes_that_are_made_during_a_write_share_the_next_one() {
    const LOGS: i32 = 8;
    let (disk, path) = (SimDisk::new(), Path::new("log-checkpoint"));
    let file = CheckpointFile::new(path.to_owned(), Arc::default());
    file.store(&disk).expect("stored");
    let before = disk.fault_points();
    file.store(&disk).expect("stored");
    let points_per_write = disk.fault_points() - before;

    let before = disk.fault_points();
    std::thread::scope(|scope| {
        let _writing = file.end.lock();
        for index in 0..LOGS {
            let id = TopicPartition {
                topic: TopicId::from_bytes([7; 16]).expect("not zero"),
                partition: PartitionIndex::new(index),
            };
            let (file, disk) = (&file, &disk);
            scope.spawn(move || {
                file.store_empty_log(disk, id, LogCheckpoint::empty(Offset::new(5)))
                    .expect("stored");
                let found = load(disk, path).expect("readable").expect("whole");
                assert!(found.contains_key(&id));
            });
        }
        while file.current().ids().count() < LOGS as usize {
            std::thread::yield_now();
        }
    });
    assert_eq!(disk.fault_points() - before, points_per_write);
}

const PATH: &str = "d/log-checkpoint";
const COPY_PATH: &str = "d/log-checkpoint.copy";
const ENOSPC: i32 = 28;

fn id(partition: i32) -> TopicPartition {
    crate::log::tests::id(1, partition)
}

/// A file in format 6 with so many logs.
fn file_with_sections(disk: &SimDisk, logs: i32) -> CheckpointFile {
    disk.create_dir_all(Path::new("d")).expect("made");
    disk.sync_dir(Path::new("")).expect("synced");
    let format = DataFormat::default();
    format.raise(6);
    let file = CheckpointFile::new(PATH.into(), Arc::new(format));
    for partition in 0..logs {
        (file.current()).set(id(partition), LogCheckpoint::empty(Offset::FIRST));
    }
    file.store(disk).expect("stored");
    file
}

/// Changes or removes one log, and returns whether that was saved.
fn change(file: &CheckpointFile, disk: &SimDisk, number: i32) -> bool {
    if number % 3 == 2 {
        return file.remove_durably(disk, &id(number)).is_ok();
    }
    let log = LogCheckpoint::empty(Offset::new(i64::from(number) + 1));
    file.store_empty_log(disk, id(number), log).is_ok()
}

/// What a start finds.
fn reopen(disk: &SimDisk) -> Option<Checkpoint> {
    settle_interrupted_append(disk, Path::new(PATH)).expect("settled");
    let mut paths = [PATH, COPY_PATH].into_iter();
    paths.find_map(|path| load(disk, Path::new(path)).expect("readable"))
}

fn bytes_of(disk: &SimDisk, path: &str) -> Option<Vec<u8>> {
    read_small(disk, Path::new(path), 1 << 20).expect("readable")
}

#[test]
fn a_change_costs_the_same_however_many_other_logs_there_are() {
    let written_bytes = |logs| {
        let disk = SimDisk::new();
        let file = file_with_sections(&disk, logs);
        let recorded = disk.record(|| assert!((0..100).all(|it| change(&file, &disk, it))));
        assert_eq!(reopen(&disk).as_ref(), Some(file.current().logs()));
        let writes = recorded
            .iter()
            .filter(|it| it.operation == Operation::Write);
        writes.map(|it| it.bytes).sum::<usize>()
    };
    assert_eq!(written_bytes(500), written_bytes(5000));
}

#[test]
fn the_file_is_written_anew_before_it_has_doubled() {
    let disk = SimDisk::new();
    let file = file_with_sections(&disk, 20);
    let length = || bytes_of(&disk, PATH).expect("it exists").len();
    let first = length();
    for _ in 0..100 {
        assert!(change(&file, &disk, 0) && length() <= 2 * first);
    }
}

#[test]
fn a_crash_keeps_every_saved_change_and_leaves_the_copy_the_same_or_missing() {
    for (point, has_space) in (1..150).flat_map(|point| [(point, true), (point, false)]) {
        let disk = SimDisk::new();
        let file = file_with_sections(&disk, 8);
        if !has_space {
            let path = if point % 2 == 0 { PATH } else { COPY_PATH };
            disk.fail(Operation::Sync, path, 1 + point % 3, ENOSPC);
        }
        disk.crash_at(point);
        let mut saved = file.current().logs().clone();
        for number in 0..8 {
            if !change(&file, &disk, number) {
                break;
            }
            saved = file.current().logs().clone();
        }
        let crashed = (0..6).map(|seed| disk.crash(seed));
        for disk in std::iter::once(disk.kill()).chain(crashed) {
            let found = reopen(&disk).expect("a crash is no damage");
            assert!(found == saved || &found == file.current().logs(), "{point}");
            assert!(load(&disk, Path::new(PATH)).expect("readable").is_some());
            let found_again = find_interrupted_append(&disk, Path::new(PATH));
            assert_eq!(found_again.expect("readable"), None, "{point}");
        }
    }
}

#[test]
fn no_damage_to_one_of_the_two_files_loses_a_change() {
    let disk = SimDisk::new();
    let file = file_with_sections(&disk, 8);
    assert!((0..3).all(|number| change(&file, &disk, number)));
    let intact = bytes_of(&disk, PATH).expect("it exists");
    for (path, at) in [PATH, COPY_PATH]
        .into_iter()
        .flat_map(|path| (0..intact.len()).map(move |at| (path, at)))
    {
        let mut flipped = intact.clone();
        flipped[at] ^= 1 << (at % 8);
        assert_eq!(decode(&flipped), None);
        for damaged in [&flipped[..], &intact[..at]] {
            let disk = disk.crash(0);
            replace_file(&disk, Path::new(path), damaged).expect("written");
            assert_eq!(
                reopen(&disk).as_ref(),
                Some(file.current().logs()),
                "{path}, {at}"
            );
        }
    }
}

#[test]
fn a_file_that_was_removed_or_cut_meanwhile_is_written_anew() {
    for (path, is_removed) in [
        (PATH, true),
        (PATH, false),
        (COPY_PATH, true),
        (COPY_PATH, false),
    ] {
        let disk = SimDisk::new();
        let file = file_with_sections(&disk, 8);
        if is_removed {
            disk.remove_file(Path::new(path)).expect("removed");
        } else {
            replace_file(&disk, Path::new(path), b"cut").expect("written");
        }
        assert!(change(&file, &disk, 0));
        let found = load(&disk, Path::new(path)).expect("readable");
        assert_eq!(found.as_ref(), Some(file.current().logs()));
        assert_eq!(bytes_of(&disk, PATH), bytes_of(&disk, COPY_PATH));
    }
}

proptest! {
    #[test]
    fn any_bytes_are_refused_without_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        prop_assert_eq!(decode(&bytes), None);
    }

    #[test]
    fn a_flipped_bit_is_found(at in 0usize..2000) {
        let mut bytes = encode(&example());
        let at = at % (bytes.len() * 8);
        bytes[at / 8] ^= 1 << (at % 8);
        prop_assert_eq!(decode(&bytes), None);
    }
}
