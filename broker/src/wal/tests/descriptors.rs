//! Tests of the WAL while no file descriptor is free, and of how it frees them.

use chronik_base::io::disk::sim::Operation;

use super::*;

const ENFILE: i32 = 23;
const EMFILE: i32 = 24;

#[test]
fn where_no_descriptor_is_left_idle_files_are_closed_and_the_open_is_tried_again() {
    let disk = SimDisk::new();
    let mut f = Fixture::open(&disk, options());
    let idle = f.wal.file(
        PathBuf::from("/data/wal/topic/1/1.log"),
        Weak::<RecordingListener>::new(),
    );
    append(&f.wal, &idle, 0, b"data", 1);
    f.stepper.sync_all().expect("synced");
    assert!(idle.handle_if_open().is_some());
    disk.fail(Operation::Create, "0.log", 1, EMFILE);
    f.append(0, b"data", 1);
    f.stepper.run().expect("committed");
    assert_eq!(
        f.recorder.received(),
        Notifications {
            flushed: vec![1],
            refused: vec![]
        }
    );
    assert!(idle.handle_if_open().is_none());
}

#[test]
fn where_no_descriptor_can_be_freed_the_append_is_refused_and_the_wal_goes_on() {
    let disk = SimDisk::new();
    let mut f = Fixture::open(&disk, options());
    disk.fail(Operation::Create, "0.log", 1, EMFILE);
    disk.fail(Operation::Create, "0.log", 2, ENFILE);
    f.append(0, b"data", 1);
    f.stepper
        .run()
        .expect("a file that was not opened has lost nothing");
    assert_eq!(
        f.recorder.received(),
        Notifications {
            flushed: vec![],
            refused: vec![1]
        }
    );
    f.wal.resume(&f.file);
    f.append(0, b"data", 2);
    f.stepper.shutdown().expect("closed");
    assert_eq!(
        f.recorder.received(),
        Notifications {
            flushed: vec![2],
            refused: vec![1]
        }
    );
    assert_eq!(
        contents(&disk.crash(1), f.file.path()).as_deref(),
        Some(b"data".as_slice())
    );
}

#[test]
fn where_no_descriptor_can_be_freed_the_journal_and_the_reserve_file_are_created_later() {
    // A journal file that cannot be opened, one whose name cannot be synced, and the reserve file.
    let failures = [
        (Operation::Create, "00000002.journal", (1, true)),
        (Operation::SyncDir, "__commit", (1, true)),
        (Operation::Create, "ballast", (2, false)),
    ];
    for (operation, path, expected) in failures {
        let disk = SimDisk::new();
        let options = WalOptions {
            direct_sync_bytes: 1 << 30,
            journal_files: 2,
            deferred_bytes: 64 << 10,
            ..options()
        };
        let mut f = Fixture::open(&disk, options);
        // The second attempt follows after all idle files were closed.
        disk.fail(operation, path, 1, EMFILE);
        disk.fail(operation, path, 2, ENFILE);
        let mut created_after = |tokens: std::ops::Range<u64>| {
            for token in tokens {
                f.append(token * 1500, &[1; 1500], token);
                f.stepper.run().expect("nothing needs the file yet");
            }
            let files = disk.list(Path::new(DIR)).expect("listed");
            let has_reserve_file = files.iter().any(|file| file.name == "ballast");
            let journal = files.iter().filter(|file| file.name.ends_with(".journal"));
            (journal.count(), has_reserve_file)
        };
        assert_eq!(created_after(0..8), expected, "{operation:?} {path}");
        assert_eq!(created_after(8..100), (2, true), "{operation:?} {path}");
    }
}

#[test]
fn a_file_is_closed_once_it_is_idle_and_synced_and_opened_again_on_demand() {
    for (durability, deferred_bytes) in [
        (Durability::Fsync, 0),
        (Durability::Fsync, 64 << 10),
        (Durability::Os, 0),
    ] {
        let disk = SimDisk::new();
        let options = WalOptions {
            deferred_bytes,
            durability,
            ..options()
        };
        let mut f = Fixture::open(&disk, options);
        for token in 0..2 {
            f.append(token * 4, b"data", token);
            f.stepper.run().expect("committed");
        }
        let is_open_after_a_pass = |f: &Fixture| {
            f.wal.close_idle_files();
            f.file.handle_if_open().is_some()
        };
        assert!(f.file.has_unsynced_writes());
        assert!((0..3).all(|_| is_open_after_a_pass(&f)), "{durability:?}");
        f.stepper.sync_all().expect("synced");
        for _ in 0..3 {
            f.file.handle().expect("open");
            assert!(is_open_after_a_pass(&f), "it is in use");
        }
        assert!(!is_open_after_a_pass(&f), "{durability:?}");
        f.append(8, b"more", 2);
        f.stepper.sync_all().expect("synced");
        assert_eq!(
            contents(&disk, f.file.path()).as_deref(),
            Some(b"datadatamore".as_slice())
        );
        assert!(is_open_after_a_pass(&f) && !is_open_after_a_pass(&f));
    }
}
