//! Tests that background I/O gives the disk no more than a step at a time, and that commits go first.

use std::time::{Duration, Instant};

use chronik_base::io::disk::sim::{Operation, RecordedOperation};
use futures::FutureExt;
use proptest::prelude::*;

use super::*;
use crate::wal::messages::Operation as Request;
use crate::wal::{IoClass, Step};

const STEP: Step = Step {
    bytes: 4096,
    files: 3,
};
/// A range may touch a sector more at each end.
const MAX_BYTES: usize = STEP.bytes as usize + 2 * 512 * STEP.files;

fn paced(journal_file_bytes: u64, journal_files: usize) -> Fixture {
    let options = WalOptions {
        journal_file_bytes,
        journal_files,
        direct_sync_bytes: 1 << 20,
        open_files: 1000,
        ..options()
    };
    let f = Fixture::open(&SimDisk::new(), options);
    f.wal.scheduler().set_fixed_step(Some(STEP));
    f
}

/// Commits one append of each size, to a file of its own.
fn fill_files(f: &mut Fixture, sizes: &[usize]) -> Vec<Arc<WalFile>> {
    let fill = |(number, size): (usize, &usize)| {
        let path = format!("/data/wal/many/{number}/0.log");
        let file = f.wal.file(path.into(), Weak::<RecordingListener>::new());
        append(&f.wal, &file, 0, &vec![7; *size], 1);
        file
    };
    let files = sizes.iter().enumerate().map(fill).collect();
    while f.stepper.commit().expect("committed") {}
    files
}

fn begin_sync_pass(f: &mut Fixture) {
    let (done, _) = std::sync::mpsc::sync_channel(1);
    f.wal.context.queue.push(Request::SyncAll(done));
    while f.stepper.commit().expect("committed") {}
}

/// What the next step of the background jobs does. `None` if there is none.
fn next_step(f: &mut Fixture) -> Option<Vec<RecordedOperation>> {
    let mut has_run = false;
    let recorded = f
        .disk
        .record(|| has_run = f.stepper.run_job().expect("done"));
    has_run.then_some(recorded)
}

fn bytes_to_disk(recorded: &[RecordedOperation]) -> usize {
    let to_disk = [Operation::WritePages, Operation::Sync];
    let all = recorded.iter().filter(|it| to_disk.contains(&it.operation));
    all.map(|it| it.bytes).sum()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn a_sync_pass_goes_in_steps_and_commits_go_between_them(
        sizes in prop::collection::vec(prop_oneof![9 => 1_usize..2000, 1 => 1_usize..20_000], 1..100),
    ) {
        let mut f = paced(2 << 20, 8);
        let files = fill_files(&mut f, &sizes);
        begin_sync_pass(&mut f);
        let (mut steps, mut written) = (0, 0);
        while let Some(recorded) = next_step(&mut f) {
            // A new journal file is one job, which takes a turn for each of its writes.
            if recorded.iter().any(|it| it.path.ends_with("00000002.journal") && it.operation == Operation::Create) {
                prop_assert!(recorded.iter().all(|it| it.bytes as u64 <= STEP.bytes));
                continue;
            }
            let syncs = recorded.iter().filter(|it| it.operation == Operation::Sync);
            prop_assert!(syncs.count() <= STEP.files);
            prop_assert!(bytes_to_disk(&recorded) <= MAX_BYTES, "{recorded:?}");
            written += bytes_to_disk(&recorded);
            f.append(steps, b"x", steps);
            while f.stepper.commit().expect("committed") {}
            steps += 1;
            prop_assert_eq!(f.recorder.received().flushed.len() as u64, steps);
        }
        prop_assert!(written >= sizes.iter().sum());
        prop_assert!(files.iter().all(|it| !it.has_unsynced_writes() && it.name_state().durable));
        prop_assert_eq!((f.wal.stats().sync_passes, f.wal.stats().urgent_sync_passes), (1, 0));
    }
}

#[test]
fn a_sync_pass_of_many_files_is_spread_out_only_while_it_has_time() {
    let paused_ms = |files, bytes, is_awaited: bool| {
        let mut f = paced(1 << 20, 1);
        let context = Arc::clone(&f.wal.context);
        let _waiter = is_awaited.then(|| context.scheduler.waiter());
        fill_files(&mut f, &vec![bytes; files]);
        begin_sync_pass(&mut f);
        while next_step(&mut f).is_some() {}
        f.stepper.run().expect("done");
        assert!(f.wal.stats().sync_passes > 0);
        context.scheduler.take_paused_time().as_millis()
    };
    assert_eq!(paused_ms(300, 10, false), 300 * 5);
    assert_eq!(
        paused_ms(150, 2000, false),
        150 * 5,
        "two steps for a group"
    );
    assert_eq!(paused_ms(300, 10, true), 0, "somebody waits");
    assert_eq!(paused_ms(100, 10, false), 0, "few files");
    assert_eq!(paused_ms(600, 10, false), 0, "few descriptors are left");
    assert_eq!(paused_ms(300, 1500, false), 0, "the journal fills");
}

#[test]
fn a_sync_pass_hurries_as_the_journal_fills_and_ends_at_once_when_it_is_full() {
    let mut f = paced(1 << 20, 1);
    fill_files(&mut f, &[100_000; 4]);
    let mut end = 0;
    let mut step_after = |f: &mut Fixture, appends| {
        for _ in 0..appends {
            f.append(end, &[7; 4000], end);
            end += 4000;
            while f.stepper.commit().expect("committed") {}
        }
        bytes_to_disk(&next_step(f).expect("the pass goes on"))
    };
    assert!(step_after(&mut f, 1) <= MAX_BYTES);
    assert_eq!(f.wal.stats().urgent_sync_passes, 0);
    let late = step_after(&mut f, 100);
    assert!((MAX_BYTES..4 * MAX_BYTES).contains(&late), "{late}");
    assert!(step_after(&mut f, 100) > 350_000);
    assert!(
        f.recorder.received().flushed.len() < 201,
        "some had to wait"
    );
    f.stepper.run().expect("done");
    assert_eq!(f.recorder.received().flushed.last(), Some(&(200 * 4000)));
}

#[test]
fn a_catch_up_bypasses_the_journal_in_steps_and_holds_up_no_commit() {
    let mut f = paced(2 << 20, 8);
    let recorder = Arc::new(RecordingListener::default());
    let listener: Weak<RecordingListener> = Arc::downgrade(&recorder);
    let behind = f.wal.file("/data/wal/behind/0/0.log".into(), listener);
    let data = vec![9; 600_000];
    append_admitted(&f.wal, &behind, (0, &data, 1), catch_up());
    f.stepper.begin().expect("begun");
    f.append(0, b"awaited", 1);
    f.stepper.begin().expect("begun");
    assert!(f.stepper.run_task(1).expect("the round"));
    assert_eq!(f.recorder.received().flushed, [1]);
    assert!(recorder.received().flushed.is_empty());

    let recorded = f
        .disk
        .record(|| assert!(f.stepper.run_task(0).expect("the catch-up")));
    assert_eq!(recorder.received().flushed, [1]);
    for operation in recorded {
        let is_write = operation.operation == Operation::Write;
        assert!(operation.bytes <= if is_write { 256 << 10 } else { MAX_BYTES });
    }
    assert!(f.wal.stats().journalled_bytes < 100_000);
    assert_eq!(contents(&f.disk.crash(0), behind.path()), Some(data));
}

#[test]
fn a_catch_up_leaves_most_of_the_queue_to_other_appends() {
    let f = paced(2 << 20, 8);
    let queue_bytes = options().queue_bytes;
    let admitted = f.wal.admit_catch_up(queue_bytes).now_or_never();
    assert!(admitted.is_some() && f.wal.admit_catch_up(1).now_or_never().is_none());
    assert!(f.wal.admit(queue_bytes / 8 * 7).now_or_never().is_some());
}

#[test]
fn only_large_reads_from_the_disk_take_turns() {
    let mut f = paced(2 << 20, 8);
    f.append(0, &vec![7; 40_960], 1);
    f.stepper.sync_all().expect("synced");
    let turns = |range| {
        let before = f.wal.stats().paced_steps;
        f.wal.load_in_steps(IoClass::Read, &f.file, range);
        f.wal.stats().paced_steps - before
    };
    assert_eq!(turns(0..40_960), 0);
    let handle = f.file.handle().expect("open");
    handle.evict_before(40_960).expect("evicted");
    assert_eq!([0..1000, 0..40_960, 0..40_960].map(turns), [0, 10, 0]);
}

#[test]
fn only_appends_that_somebody_waits_for_make_the_threads_pace() {
    for (durability, is_catch_up) in [
        (Durability::Fsync, false),
        (Durability::Fsync, true),
        (Durability::Os, false),
    ] {
        let options = WalOptions {
            durability,
            journal_file_bytes: 2 << 20,
            ..options()
        };
        let wal = GroupCommitWal::open(Arc::new(SimDisk::new()), DIR.into(), options);
        let wal = wal.expect("opened");
        let file = wal.file(FILE.into(), Weak::<RecordingListener>::new());
        let should_pace = durability == Durability::Fsync && !is_catch_up;
        // The load of the disk is judged every 50 ms.
        let limit = Duration::from_millis(if should_pace { 60_000 } else { 200 });
        let (start, mut end) = (Instant::now(), 0);
        while wal.stats().paced_steps == 0 && start.elapsed() < limit {
            let admission = if is_catch_up {
                catch_up()
            } else {
                Admission::unbounded()
            };
            append_admitted(&wal, &file, (end, b"x", end), admission);
            wal.sync_all().expect("synced");
            end += 1;
        }
        assert_eq!(wal.stats().paced_steps > 0, should_pace);
    }
}

#[test]
fn a_retirement_does_not_wait_for_the_catch_up_of_another_file() {
    let mut f = paced(2 << 20, 8);
    f.append(0, b"retired", 1);
    f.stepper.sync_all().expect("synced");
    let listener = Weak::<RecordingListener>::new();
    let behind = f.wal.file("/data/wal/behind/0/0.log".into(), listener);
    append_admitted(&f.wal, &behind, (0, &[9; 10_000], 1), catch_up());
    f.stepper.begin().expect("begun");
    let (done, retired) = std::sync::mpsc::sync_channel(1);
    (f.wal.context.queue).push(Request::Retire(f.file.clone(), done));
    f.stepper.begin().expect("begun");
    assert!(
        f.stepper
            .run_task(1)
            .expect("the round with the retirement")
    );
    f.stepper.begin().expect("begun");
    assert_eq!(retired.try_recv(), Ok(()));
    assert_eq!(f.wal.stats().directly_synced_bytes, 0);
}

#[test]
fn a_sync_pass_ends_although_its_file_grows_faster_than_the_steps() {
    let mut f = paced(2 << 20, 8);
    let mut end = 0;
    let mut grow = |f: &mut Fixture, bytes| {
        f.append(end, &vec![7; bytes], end);
        end += bytes as u64;
        while f.stepper.commit().expect("committed") {}
    };
    grow(&mut f, 5 * STEP.bytes as usize);
    begin_sync_pass(&mut f);
    for _ in 0..5 {
        assert!(next_step(&mut f).is_some());
        grow(&mut f, 2 * STEP.bytes as usize);
    }
    assert_eq!(
        (f.wal.stats().sync_passes, f.wal.stats().urgent_sync_passes),
        (1, 0)
    );
}

#[test]
fn a_sync_pass_ends_although_its_file_gets_dirty_pages_during_each_step() {
    let mut f = paced(2 << 20, 8);
    let file = fill_files(&mut f, &[5 * STEP.bytes as usize]).remove(0);
    begin_sync_pass(&mut f);
    for _ in 0..5 {
        let blocked = f.disk.block(Operation::WritePages, "/many/");
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let blocked = blocked;
                blocked.wait_until_reached();
                file.writeback.add_dirty(0..STEP.bytes);
            });
            assert!(next_step(&mut f).is_some());
        });
    }
    assert!(!file.has_unsynced_writes());
    assert_eq!(f.wal.stats().urgent_sync_passes, 0);
}

#[test]
fn files_that_are_written_during_their_sync_pass_count_once_as_open() {
    let mut f = paced(2 << 20, 8);
    let files = fill_files(&mut f, &[10; 600]);
    for token in 1..3 {
        assert!(next_step(&mut f).is_some());
        for file in &files {
            append(&f.wal, file, 10 * token, &[7; 10], token + 1);
        }
        while f.stepper.commit().expect("committed") {}
    }
    assert_eq!(
        (f.wal.stats().appends, f.wal.stats().urgent_sync_passes),
        (1800, 0)
    );
}

/// Runs a sync pass of many busy files, of which so many are written before each step. Returns the most
/// files that had dirty pages at once.
fn dirty_files_during_a_pass(written_per_step: usize) -> usize {
    const FILES: usize = 300;
    const UNIT: usize = 1024;
    let options = WalOptions {
        writeback_bytes: 16 * UNIT as u64,
        journal_file_bytes: 2 << 20,
        journal_files: 32,
        open_files: 1000,
        ..options()
    };
    let mut f = Fixture::open(&SimDisk::new(), options);
    f.wal.scheduler().set_fixed_step(Some(STEP));
    let files = fill_files(&mut f, &[UNIT; FILES]);
    let mut writes = (FILES..).map(|count| (&files[count % FILES], (count / FILES) as u64));
    let mut grow = |f: &mut Fixture, count| {
        for (file, units) in writes.by_ref().take(count) {
            append(&f.wal, file, units * UNIT as u64, &[7; UNIT], units + 1);
        }
        while f.stepper.commit().expect("committed") {}
    };
    grow(&mut f, FILES);
    f.stepper.run().expect("done");
    begin_sync_pass(&mut f);
    let mut most = 0;
    for _ in 0..10 * FILES {
        grow(&mut f, written_per_step);
        if f.wal.stats().sync_passes == 1 {
            assert_eq!(f.wal.stats().urgent_sync_passes, 0);
            return most;
        }
        assert!(f.stepper.run_job().expect("done"));
        let dirty = files.iter().filter(|it| !it.writeback.dirty().is_empty());
        most = most.max(dirty.count());
    }
    panic!("the pass has not ended");
}

#[test]
fn many_busy_files_keep_few_dirty_pages_during_a_sync_pass() {
    let most = dirty_files_during_a_pass(2);
    assert!(most <= 3 * STEP.files, "{most}");
}

#[test]
fn a_sync_pass_ends_although_the_writeback_falls_behind() {
    assert!(dirty_files_during_a_pass(STEP.files + 1) > 10 * STEP.files);
}
