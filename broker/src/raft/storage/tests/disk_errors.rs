//! Disk errors after which a node continues: a full disk, a failed sync, and a snapshot that can't be read.

use std::path::PathBuf;

use raft::StorageError;

use super::*;
use crate::raft::storage::reserve_file::FILE_NAME;

const EIO: i32 = 5;
const RESERVE_BYTES: u64 = 4000;

fn path() -> PathBuf {
    dir().join(FILE_NAME)
}

fn open_reserve_file(disk: &SimDisk) -> ReserveFile {
    ReserveFile::open(Arc::new(disk.clone()), dir(), RESERVE_BYTES).expect("no faults")
}

/// A formed directory with a reserve file, on a disk without free space.
fn full_disk() -> (SimDisk, Model, RaftWalStorage) {
    let disk = SimDisk::new();
    let model = form(&disk);
    open_reserve_file(&disk).create();
    let limits = RaftLimits {
        reserve_bytes: RESERVE_BYTES,
        ..LIMITS
    };
    let (storage, _) =
        RaftWalStorage::open(Arc::new(disk.clone()), dir(), limits).expect("no faults");
    disk.set_capacity(Some(disk.used()));
    (disk, model, storage)
}

#[test]
fn on_a_full_disk_the_log_and_the_leaders_snapshot_get_the_space_of_the_reserve_file() {
    let append = Step::Append {
        replaced: 0,
        count: 3,
        new_term: false,
        size: 80,
    };
    let install = Step::Install { beyond: 3, more: 1 };
    for first in [&append, &install] {
        let (disk, mut model, mut storage) = full_disk();
        // Several segments.
        for step in [first, &append, &append] {
            let after = next(&model, step);
            storage = carry_out(&disk, storage, &model, &after, step).expect("there is room");
            model = after;
        }
        assert!(!disk.exists(&path()).expect("no faults"));
        drop(storage);
        let storage = open(&disk.kill()).expect("whole");
        assert!(holds(&storage, &model), "{first:?}");
    }
}

#[test]
fn a_record_whose_sync_has_failed_is_not_taken_from_the_page_cache() {
    let append = Step::Append {
        replaced: 0,
        count: 1,
        new_term: false,
        size: 10,
    };
    let disk = SimDisk::new();
    let formed = form(&disk);
    let first = next(&formed, &append);
    let storage = open(&disk).expect("whole");
    let storage = carry_out(&disk, storage, &formed, &first, &append).expect("no faults");
    disk.fail_writeback("__meta/0", 1);
    let second = next(&first, &append);
    assert!(carry_out(&disk, storage, &first, &second, &append).is_err());

    let disk = disk.kill();
    let storage = open(&disk).expect("a torn record is removed");
    assert!(holds(&storage, &first));
    drop(carry_out(&disk, storage, &first, &second, &append).expect("no faults"));
    assert!(holds(&open(&disk.crash(1)).expect("whole"), &second));
}

#[test]
fn the_reserve_file_is_created_if_as_much_space_stays_free() {
    let disk = SimDisk::new();
    form(&disk);
    let reserve_file = open_reserve_file(&disk);
    disk.set_capacity(Some(disk.used() + 2 * RESERVE_BYTES - 1));
    reserve_file.create();
    assert!(reserve_file.is_missing() && !disk.exists(&path()).expect("no faults"));
    disk.set_capacity(Some(disk.used() + 2 * RESERVE_BYTES));
    reserve_file.create();
    assert!(!reserve_file.is_missing());
    assert!(!open_reserve_file(&disk).is_missing(), "it is found again");
}

#[test]
fn an_unfinished_reserve_file_takes_up_no_space() {
    let disk = SimDisk::new();
    form(&disk);
    let used = disk.used();
    let reserve_file = open_reserve_file(&disk);
    disk.fail(Operation::Sync, FILE_NAME, 1, EIO);
    reserve_file.create();
    assert!(reserve_file.is_missing());
    assert_eq!(disk.used(), used);
    for point in 1.. {
        let disk = disk.kill();
        let reserve_file = open_reserve_file(&disk);
        disk.crash_at(point);
        reserve_file.create();
        let has_crashed = disk.has_crashed();
        for seed in 0..8 {
            let disk = disk.crash(seed);
            let is_missing = open_reserve_file(&disk).is_missing();
            let expected = if is_missing { 0 } else { RESERVE_BYTES };
            assert_eq!(disk.used(), used + expected, "point {point}, seed {seed}");
        }
        if !has_crashed {
            break;
        }
    }
}

#[test]
fn a_snapshot_that_cannot_be_read_is_not_sent_and_another_one_is_wanted() {
    let disk = SimDisk::new();
    form(&disk);
    let storage = open(&disk).expect("formed");
    disk.fail(Operation::Read, ".snapshot", 1, EIO);
    let unavailable = raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable);
    assert_eq!(storage.snapshot(0, 2), Err(unavailable));
    assert!(storage.snapshot_wanted());
}
