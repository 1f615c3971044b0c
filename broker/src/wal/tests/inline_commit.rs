//! Tests of rounds that an event loop commits itself.

use std::time::Duration;

use chronik_base::io::disk::sim::Operation;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::sync::watch;

use super::*;
use crate::wal::{EventLoops, WalError, WalRunMode};

/// Ends a test that would hang.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Publishes the last flushed token, and the thread that has committed it.
#[derive(Default)]
struct FlushWatch {
    flushed: watch::Sender<(u64, String)>,
}

impl FlushListener for FlushWatch {
    fn flushed(&self, token: u64) {
        self.flushed.send_replace((token, thread_name()));
    }

    fn refused(&self, token: u64, why: &Refusal) {
        panic!("{token} was refused: {why}");
    }
}

fn thread_name() -> String {
    std::thread::current().name().unwrap_or("").to_owned()
}

fn open(disk: &SimDisk, inline_commit_time: Duration) -> Arc<GroupCommitWal> {
    let options = WalOptions {
        inline_commit_time,
        deferred_bytes: 64 << 10,
        ..options()
    };
    let (disk, on_fatal) = (Arc::new(disk.clone()), Box::new(|_: &WalError| {}));
    GroupCommitWal::open_with(disk, DIR.into(), options, WalRunMode::Threads, on_fatal)
        .expect("opened")
}

/// Appends to one file.
struct Writer {
    wal: Arc<GroupCommitWal>,
    file: Arc<WalFile>,
    watch: Arc<FlushWatch>,
    written: Vec<u8>,
    token: u64,
}

impl Writer {
    fn new(wal: &Arc<GroupCommitWal>, partition: usize) -> Self {
        let watch = Arc::new(FlushWatch::default());
        let path = format!("/data/wal/topic/{partition}/0.log");
        Self {
            wal: wal.clone(),
            file: wal.file(path.into(), Arc::downgrade(&watch) as _),
            watch,
            written: Vec::new(),
            token: 0,
        }
    }

    fn append(&mut self, bytes: usize) {
        self.token += 1;
        let (position, data) = (self.written.len() as u64, vec![self.token as u8; bytes]);
        append(&self.wal, &self.file, position, &data, self.token);
        self.written.extend(data);
    }

    /// Waits for the last append. Returns the thread that has committed it.
    async fn flushed(&self) -> String {
        let mut flushed = self.watch.flushed.subscribe();
        let last = flushed.wait_for(|(token, _)| *token == self.token).await;
        last.expect("the writer has the sender").1.clone()
    }

    /// Appends until the event loop commits. At first the commit thread may still be busy.
    async fn append_inline(&mut self) {
        self.append(10);
        while !self.flushed().await.starts_with("loop") {
            self.append(10);
        }
    }
}

async fn run_on<T: Send + 'static>(
    loops: &EventLoops,
    task: impl Future<Output = T> + Send + 'static,
) -> T {
    let (runtime, _assignment) = loops.least_loaded();
    let ended = tokio::time::timeout(TIMEOUT, runtime.spawn(task)).await;
    ended.expect("the task ends").expect("it does not panic")
}

#[tokio::test]
async fn an_event_loop_commits_the_appends_of_a_task_in_one_round() {
    let wal = open(&SimDisk::new(), Duration::MAX);
    let loops = EventLoops::start("loop", 1).expect("started");
    let mut writers: Vec<_> = (0..3).map(|n| Writer::new(&wal, n)).collect();
    run_on(&loops, async move {
        loop {
            writers[0].append_inline().await;
            let before = wal.stats();
            for writer in &mut writers {
                writer.append(10);
            }
            if writers[2].flushed().await == "loop-0" && wal.stats().rounds == before.rounds + 1 {
                break;
            }
        }
    })
    .await;
}

#[tokio::test]
async fn rounds_of_a_slow_disk_and_large_appends_are_left_to_the_threads_of_the_wal() {
    for (inline_commit_time, bytes) in [(Duration::from_nanos(1), 10), (Duration::MAX, 300 << 10)] {
        let wal = open(&SimDisk::new(), inline_commit_time);
        let loops = EventLoops::start("loop", 1).expect("started");
        let mut writer = Writer::new(&wal, 0);
        writer.append(10);
        // The second round begins after the first one was timed.
        for _ in 0..2 {
            wal.sync_all().expect("synced");
        }
        run_on(&loops, async move {
            for _ in 0..10 {
                writer.append(bytes);
                assert!(writer.flushed().await.starts_with("wal-"));
            }
        })
        .await;
    }
}

#[tokio::test]
async fn the_tasks_of_an_event_loop_continue_while_its_round_stalls() {
    let disk = SimDisk::new();
    let wal = open(&disk, Duration::MAX);
    let loops = EventLoops::start("loop", 1).expect("started");
    let mut writer = Writer::new(&wal, 0);
    for _ in 0..3 {
        let disk = disk.clone();
        writer = run_on(&loops, async move {
            // Until a round of the event loop has stalled, and not one of the commit thread.
            let end_stall = loop {
                writer.append_inline().await;
                let blocked = disk.block(Operation::Sync, ".journal");
                writer.append(10);
                let blocked = chronik_base::io::blocking(move || {
                    blocked.wait_until_reached();
                    blocked
                });
                let blocked = blocked.await;
                if thread_name() == "wal-commit" {
                    break blocked;
                }
            };
            // Sockets work too.
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let connect = tokio::net::TcpStream::connect(listener.local_addr().unwrap());
            tokio::try_join!(connect, listener.accept()).unwrap();
            writer.append(10);
            drop(end_stall);
            writer.flushed().await;
            writer
        })
        .await;
    }
    assert!(wal.stats().stalled_inline_rounds >= 3);
    wal.shutdown().expect("closed");
}

#[tokio::test]
async fn an_event_loop_also_commits_a_few_bytes_that_were_queued_during_its_round() {
    let disk = SimDisk::new();
    let wal = open(&disk, Duration::MAX);
    let loops = EventLoops::start("loop", 1).expect("started");
    let (mut own, mut other) = (Writer::new(&wal, 0), Writer::new(&wal, 1));
    let start = std::time::Instant::now();
    // The commit thread takes over if it is awake anyway, or if the round counts as stalled.
    loop {
        let blocked = disk.block(Operation::Sync, ".journal");
        own = run_on(&loops, async move {
            own.append(10);
            own
        })
        .await;
        blocked.wait_until_reached();
        other.append(10);
        drop(blocked);
        if other.flushed().await == "loop-0" {
            break;
        }
        assert!(start.elapsed() < TIMEOUT, "the commit thread does all");
    }
}

#[tokio::test]
async fn a_failed_round_of_an_event_loop_acknowledges_nothing_and_ends_the_wal() {
    const EIO: i32 = 5;
    // The commit thread may wake up in time to take the round. Then the event loop has not failed.
    for _ in 0..100 {
        let disk = SimDisk::new();
        let wal = open(&disk, Duration::MAX);
        let loops = EventLoops::start("loop", 1).expect("started");
        let mut writer = Writer::new(&wal, 0);
        let (writer, rounds_before) = run_on(&loops, async move {
            writer.append_inline().await;
            disk.fail(Operation::Sync, ".journal", 1, EIO);
            writer.append(10);
            let rounds = writer.wal.stats().inline_rounds;
            (writer, rounds)
        })
        .await;
        loops.stop().await;
        assert!(matches!(wal.shutdown(), Err(WalError::Ended)));
        assert_eq!(writer.watch.flushed.borrow().0, writer.token - 1);
        if wal.stats().inline_rounds > rounds_before {
            return;
        }
    }
    panic!("the event loop never ran the round that fails");
}

/// Event loops, the commit thread and callers of `retire` compete for the rounds. A lost wake-up
/// would leave a writer waiting.
#[tokio::test]
async fn every_append_is_flushed_and_survives_a_power_loss() {
    let mut inline_rounds = 0;
    for seed in 0..8 {
        let disk = SimDisk::new();
        let wal = open(&disk, Duration::MAX);
        let loops = EventLoops::start("loop", 3).expect("started");
        let write = |partition: usize| {
            let mut writer = Writer::new(&wal, partition);
            let mut rng = StdRng::seed_from_u64(seed * 10 + partition as u64);
            run_on(&loops, async move {
                for _ in 0..150 {
                    for _ in 0..rng.random_range(1..3) {
                        let most = if rng.random_bool(0.05) { 20_000 } else { 300 };
                        writer.append(rng.random_range(1..most));
                    }
                    writer.flushed().await;
                    if rng.random_bool(0.02) {
                        let (wal, file) = (writer.wal.clone(), writer.file.clone());
                        let retired = chronik_base::io::blocking(move || wal.retire(&file));
                        retired.await.expect("retired");
                    }
                }
                writer
            })
        };
        let writers = futures::future::join_all((0..=seed as usize % 4).map(write)).await;
        let after = disk.crash(seed);
        inline_rounds += wal.stats().inline_rounds;
        Fixture::open(&after, options());
        for writer in writers {
            let found = contents(&after, writer.file.path());
            assert!(found == Some(writer.written), "seed {seed}");
        }
    }
    assert!(inline_rounds > 0);
}
