//! Tests of a kernel whose `syncfs` reports no failed writeback.

use chronik_base::io::disk::sim::Operation;

use super::*;
use crate::wal::WalError;
use crate::wal::file::MAX_FILES_SYNCED_SINGLY;

const EIO: i32 = 5;

fn many_open_files() -> WalOptions {
    WalOptions {
        open_files: 8 * MAX_FILES_SYNCED_SINGLY,
        ..options()
    }
}

/// A WAL with more unsynced files than it would sync one by one.
fn with_many_dirty_files() -> Fixture {
    let disk = SimDisk::new();
    disk.use_old_kernel();
    let mut f = Fixture::open(&disk, many_open_files());
    for number in 0..=MAX_FILES_SYNCED_SINGLY {
        let path = format!("/data/wal/topic/{number}/0.log");
        let file = f.wal.file(path.into(), Arc::downgrade(&f.recorder) as _);
        append(&f.wal, &file, 0, b"a", 1);
    }
    while f.stepper.commit().expect("committed") {}
    f
}

#[test]
fn a_sync_pass_notices_a_failed_writeback() {
    let mut f = with_many_dirty_files();
    f.disk.fail(Operation::Sync, "", 1, EIO);
    let synced = f.stepper.sync_all();
    assert!(matches!(synced, Err(WalError::Io { .. })), "{synced:?}");
}

#[test]
fn a_replay_notices_a_failed_writeback() {
    let f = with_many_dirty_files();
    let disk = f.disk.crash(1);
    // The first sync comes before the replay.
    disk.fail(Operation::Sync, "", 2, EIO);
    let opened = GroupCommitWal::open_stepped(Arc::new(disk), DIR.into(), many_open_files());
    let error = opened.err().expect("the journal must not be freed");
    assert!(
        error.to_string().contains("sync the file system"),
        "{error}"
    );
}
