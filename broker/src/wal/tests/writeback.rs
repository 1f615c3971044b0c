//! Tests of the writeback of busy files, and of their eviction from the page cache.

use std::io;

use chronik_base::io::disk::sim::Operation;

use super::*;

const STEP: usize = 1024;
const EIO: i32 = 5;

/// A WAL whose journal is so large that no sync pass begins.
fn fixture(durability: Durability) -> Fixture {
    let options = WalOptions {
        writeback_bytes: STEP as u64,
        journal_file_bytes: 1 << 20,
        durability,
        ..options()
    };
    Fixture::open(&SimDisk::new(), options)
}

/// Appends `bytes` bytes and commits them. Runs no background job.
fn grow(f: &mut Fixture, bytes: usize) {
    let file = f.disk.open(f.file.path(), OpenMode::Read);
    let end = file.and_then(|file| file.len()).unwrap_or(0);
    f.append(end, &vec![7; bytes], end);
    while f.stepper.commit().expect("committed") {}
}

fn run_jobs(f: &mut Fixture) -> usize {
    std::iter::from_fn(|| f.stepper.run_job().expect("done").then_some(())).count()
}

/// The number of bytes at the start of the file that are not in the page cache.
fn evicted_bytes(f: &Fixture) -> usize {
    let handle = f.file.handle().expect("open");
    let is_evicted = |position: &u64| match handle.read_cached_at(&mut [0], *position) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => true,
        read => read.map(|_| false).expect("read"),
    };
    (0..handle.len().expect("a length"))
        .take_while(is_evicted)
        .count()
}

#[test]
fn a_file_is_written_back_once_for_each_step_and_acknowledged_before() {
    let mut f = fixture(Durability::Fsync);
    grow(&mut f, STEP - 1);
    assert_eq!(run_jobs(&mut f), 0);
    grow(&mut f, 1);
    assert_eq!(f.recorder.received().flushed.len(), 2);
    assert_eq!(run_jobs(&mut f), 1);
    grow(&mut f, STEP - 1);
    assert_eq!(run_jobs(&mut f), 0);
    assert_eq!(f.wal.stats().sync_passes, 0);

    let recorded = f.disk.record(|| f.file.sync().expect("synced"));
    assert_eq!(recorded[0].bytes, STEP, "the sync finds only the last step");
}

#[test]
fn jobs_for_one_file_do_not_pile_up_behind_a_slow_disk() {
    let mut f = fixture(Durability::Fsync);
    for _ in 0..10 {
        grow(&mut f, STEP);
    }
    assert_eq!(run_jobs(&mut f), 1);
    grow(&mut f, STEP);
    assert_eq!(run_jobs(&mut f), 1);
}

#[test]
fn a_failed_writeback_is_fatal_and_no_later_sync_hides_it() {
    let mut f = fixture(Durability::Fsync);
    grow(&mut f, STEP);
    f.disk.fail(Operation::WritePages, FILE, 1, EIO);
    let error = f.stepper.run_job().expect_err("the sync fails").to_string();
    assert!(error.starts_with(&format!("write back {FILE}")), "{error}");

    // The commit thread may run another round before the process ends. This append is so large
    // that its file is synced instead of the journal. The disk reports no error for that.
    f.append(STEP as u64, &vec![7; 32 << 10], 1);
    f.stepper
        .commit()
        .expect_err("the file may have lost pages");
    assert_eq!(f.recorder.received().flushed, [0]);
}

#[test]
fn many_busy_files_are_written_back_in_smaller_parts_and_after_a_sync_pass() {
    const FILES: usize = 128;
    let options = WalOptions {
        writeback_bytes: STEP as u64,
        journal_file_bytes: 4 << 20,
        open_files: 1000,
        ..options()
    };
    let mut f = Fixture::open(&SimDisk::new(), options);
    let files: Vec<_> = (0..FILES)
        .map(|n| PathBuf::from(format!("/data/wal/busy/{n}/0.log")))
        .map(|path| f.wal.file(path, Weak::<RecordingListener>::new()))
        .collect();
    let mut tokens = 0..;
    let mut grow_all = |f: &mut Fixture| {
        let token = tokens.next().expect("endless");
        for file in &files {
            append(&f.wal, file, token * STEP as u64 / 8, &[7; STEP / 8], token);
        }
        while f.stepper.commit().expect("committed") {}
    };
    grow_all(&mut f);
    run_jobs(&mut f);
    grow_all(&mut f);
    assert_eq!(run_jobs(&mut f), FILES);
    grow_all(&mut f);
    f.stepper.sync_all().expect("synced");
    assert_eq!(run_jobs(&mut f), FILES, "the pass has not waited for them");
}

#[test]
fn a_file_may_be_deleted_while_its_writeback_waits() {
    let mut f = fixture(Durability::Fsync);
    grow(&mut f, STEP);
    f.stepper.retire(&f.file).expect("retired");
    f.disk.remove_file(f.file.path()).expect("removed");
    assert_eq!(run_jobs(&mut f), 1);
    assert_eq!(contents(&f.disk, f.file.path()), None);
}

#[test]
fn only_the_end_of_a_file_stays_cached_unless_the_whole_file_is_kept() {
    let mut f = fixture(Durability::Fsync);
    grow(&mut f, 11 * STEP + 1);
    f.stepper.run().expect("done");
    assert_eq!(evicted_bytes(&f), 3 * STEP);

    f.file.keep_cached();
    grow(&mut f, 5 * STEP);
    f.stepper.run().expect("done");
    assert_eq!(evicted_bytes(&f), 3 * STEP);
}

#[test]
fn without_fsync_the_kernel_decides_about_writeback_and_eviction() {
    let mut f = fixture(Durability::Os);
    grow(&mut f, 11 * STEP);
    assert_eq!((run_jobs(&mut f), evicted_bytes(&f)), (0, 0));
}
