//! Tests of rounds and direct syncs that run at the same time.

use std::sync::mpsc;
use std::time::Duration;

use chronik_base::io::disk::sim::Operation;

use super::*;
use crate::wal::{WalRunMode, Worker, driver, messages};

const BULK: usize = 20 << 10;

fn register(f: &Fixture, name: &str) -> (Arc<WalFile>, Arc<RecordingListener>) {
    let recorder = Arc::new(RecordingListener::default());
    let listener: Weak<RecordingListener> = Arc::downgrade(&recorder);
    let path = PathBuf::from(format!("/data/wal/{name}/0/0.log"));
    (f.wal.file(path, listener), recorder)
}

fn begin_round(f: &mut Fixture, position: u64, data: &[u8], token: u64) {
    f.append(position, data, token);
    assert!(f.stepper.begin().expect("begun"));
}

#[test]
fn a_round_that_is_durable_first_is_reported_after_those_before_it() {
    let mut f = Fixture::open(&SimDisk::new(), options());
    for token in 0..4 {
        begin_round(&mut f, token, b"a", token);
    }
    f.append(4, b"a", 4);
    assert!(!f.stepper.begin().expect("waits"), "four are the limit");
    assert_eq!(f.wal.stats().overlapping_rounds, 3);
    f.stepper.run_task(3).expect("written");
    f.stepper.run_task(2).expect("written");
    f.stepper.run_task(1).expect("written");
    assert_eq!(f.recorder.received().flushed, [0; 0]);
    f.stepper.run_task(0).expect("written");
    assert_eq!(f.recorder.received().flushed, [0, 1, 2, 3]);
}

#[test]
fn a_round_after_a_lost_one_is_never_replayed() {
    for seed in 0..20 {
        let mut f = Fixture::open(&SimDisk::new(), options());
        f.append(0, b"a", 0);
        f.stepper.run().expect("committed");
        begin_round(&mut f, 1, b"b", 1);
        begin_round(&mut f, 2, b"c", 2);
        f.stepper.run_task(1).expect("written");

        let mut f = Fixture::open(&f.disk.crash(seed), options());
        f.stepper.retire(&f.file).expect("retired");
        let handle = f.file.handle().expect("open");
        handle.set_len(1).expect("truncated");
        handle.sync_data().expect("synced");
        f.append(1, b"x", 1);
        f.stepper.run().expect("committed");

        let f = Fixture::open(&f.disk.crash(seed), options());
        assert_eq!(contents(&f.disk, f.file.path()).expect("there"), b"ax");
    }
}

#[test]
fn the_replay_of_a_files_first_bytes_keeps_what_was_synced_directly() {
    for seed in 0..20 {
        let mut f = Fixture::open(&SimDisk::new(), options());
        f.append(0, b"a", 0);
        f.stepper.run().expect("committed");
        for token in 1..=3 {
            f.append(1 + (token - 1) * BULK as u64, &vec![7; BULK], token);
            f.stepper.run().expect("committed");
        }
        assert_eq!(f.recorder.received().flushed, [0, 1, 2, 3]);
        let journalled = f.wal.stats().journalled_bytes;
        assert_eq!(journalled, 2 * 4096, "only the first needs the journal");

        let f = Fixture::open(&f.disk.crash(seed), options());
        let kept = contents(&f.disk, f.file.path()).expect("there");
        assert_eq!(kept.len(), 1 + 3 * BULK);
    }
}

#[test]
fn a_small_append_waits_for_the_direct_sync_of_its_own_file_only() {
    let mut f = Fixture::open(&SimDisk::new(), options());
    let (other, of_other) = register(&f, "other");
    f.append(0, &vec![7; BULK], 0);
    f.stepper.begin().expect("begun");
    f.append(BULK as u64, b"a", 1);
    append(&f.wal, &other, 0, b"b", 0);
    f.stepper.begin().expect("begun");
    f.stepper.run_task(1).expect("written");
    assert_eq!(of_other.received().flushed, [0]);
    assert_eq!(f.recorder.received().flushed, [0; 0]);
    f.stepper.run().expect("committed");
    assert_eq!(f.recorder.received().flushed, [0, 1]);
}

#[test]
fn a_retirement_waits_for_earlier_appends_to_other_files() {
    let mut f = Fixture::open(&SimDisk::new(), options());
    let (other, _) = register(&f, "other");
    f.append(0, &vec![7; BULK], 0);
    f.stepper.retire(&other).expect("retired");
    assert_eq!(f.recorder.received().flushed, [0]);
}

#[test]
fn while_bandwidth_is_short_a_group_waits_for_the_producers_of_the_last_one() {
    let mut f = Fixture::open(&SimDisk::new(), options());
    f.stepper.pacing().is_bandwidth_short = true;
    f.append(0, &vec![7; BULK], 0);
    f.stepper.run().expect("committed");

    // A small append to a busy file is not journalled either.
    f.append(BULK as u64, b"a", 1);
    f.stepper.begin().expect("begun");
    assert!(!f.stepper.run_task(0).expect("there is none"));
    f.append(BULK as u64 + 1, &vec![7; BULK], 2);
    f.stepper.run().expect("committed");
    assert_eq!(f.recorder.received().flushed, [0, 2]);
    assert_eq!(f.wal.stats().journalled_bytes, 0);

    for token in 3..7 {
        f.append(2 * BULK as u64 + token - 2, b"a", token);
        f.stepper.run().expect("committed");
    }
    assert_eq!(f.wal.stats().journalled_bytes, 4096, "the fourth one is");
}

#[test]
fn a_retirement_is_never_reported_after_its_sync_has_failed() {
    let (context, mut committer) =
        driver::open(Arc::new(SimDisk::new()), Path::new(DIR), options(), 0).expect("opened");
    let wal = GroupCommitWal::new(context.clone(), Worker::Stepped);
    let file = wal.file(FILE.into(), Weak::<RecordingListener>::new());
    append(&wal, &file, 0, b"only in the journal", 0);
    let mut taken = Vec::new();
    context.queue.take_all(&mut taken);
    committer.enqueue(&mut taken);
    committer.step().expect("begun");
    let mut round = committer.tasks.pop_front().expect("a round");
    round.run(&context).expect("committed");
    committer.finish(round);
    let (done, answer) = mpsc::sync_channel(1);
    committer.enqueue(&mut vec![messages::Operation::Retire(file, done)]);
    committer.step().expect("begun");
    assert_eq!(committer.tasks.len(), 1);
    // What the thread of a failed task does, while a step is running.
    context.queue.close();
    committer.tasks.clear();
    committer.step().expect("it has not failed itself");
    assert_eq!(answer.try_recv(), Err(mpsc::TryRecvError::Disconnected));
}

struct SendingListener(mpsc::Sender<u64>);

impl FlushListener for SendingListener {
    fn flushed(&self, token: u64) {
        self.0.send(token).expect("the test receives");
    }

    fn refused(&self, token: u64, why: &Refusal) {
        panic!("{token} was refused: {why}");
    }
}

#[test]
fn a_sync_that_hangs_holds_up_neither_other_large_files_nor_small_appends() {
    let disk = SimDisk::new();
    let wal = GroupCommitWal::open_with(
        Arc::new(disk.clone()),
        PathBuf::from(DIR),
        options(),
        WalRunMode::Threads,
        Box::new(|error| panic!("{error}")),
    )
    .expect("opened");
    let (sender, flushed) = mpsc::channel();
    let listener = Arc::new(SendingListener(sender));
    let append_to = |name: &str, bytes: usize, token: u64| {
        let path = PathBuf::from(format!("/data/wal/{name}/0/0.log"));
        let listener: Weak<SendingListener> = Arc::downgrade(&listener);
        append(&wal, &wal.file(path, listener), 0, &vec![7; bytes], token);
    };
    let next = || flushed.recv_timeout(Duration::from_mins(1));

    let blocked = disk.block(Operation::Sync, "/data/wal/hung/0/0.log");
    append_to("hung", BULK, 1);
    blocked.wait_until_reached();
    append_to("large", BULK, 2);
    assert_eq!(next(), Ok(2));
    append_to("small", 1, 3);
    assert_eq!(next(), Ok(3));
    drop(blocked);
    assert_eq!(next(), Ok(1));
    wal.shutdown().expect("closed");
}
