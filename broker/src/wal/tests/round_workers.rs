//! Large rounds, which several threads write and report.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;

use chronik_base::io::disk::sim::Operation;
use chronik_base::io::rng::Rng;

use super::*;
use crate::wal::{WalError, WalRunMode};

const FILES: usize = 400;
const ENOSPC: i32 = 28;
const EIO: i32 = 5;

fn path(file: usize) -> PathBuf {
    format!("/data/wal/topic/{}/{}.log", file / 2, file % 2).into()
}

fn data(file: usize, token: u64) -> Vec<u8> {
    vec![(file as u64 + token) as u8; 500 + file]
}

/// The listener of a file.
#[derive(Default)]
struct Progress {
    flushed: AtomicU64,
    refused: AtomicBool,
    /// Locked during a report. The two files of a directory share it.
    reporting: Arc<Mutex<()>>,
    threads: Arc<Mutex<BTreeSet<String>>>,
}

impl FlushListener for Progress {
    fn flushed(&self, token: u64) {
        let _alone = self.reporting.try_lock().expect("one report at a time");
        assert!(self.flushed.swap(token, Ordering::SeqCst) < token);
        let thread = std::thread::current();
        self.threads.lock().extend(thread.name().map(str::to_owned));
    }

    fn refused(&self, _token: u64, _why: &Refusal) {
        self.refused.store(true, Ordering::SeqCst);
    }
}

/// Keeps the committer in a report, so that the next round gets all that is queued meanwhile.
struct Gate {
    entered: mpsc::Sender<()>,
    open: Mutex<mpsc::Receiver<()>>,
}

impl FlushListener for Gate {
    fn flushed(&self, _token: u64) {
        self.entered.send(()).expect("the test waits");
        self.open.lock().recv().expect("the test opens it");
    }

    fn refused(&self, token: u64, why: &Refusal) {
        panic!("{token} was refused: {why}");
    }
}

fn shared_options() -> WalOptions {
    WalOptions {
        journal_file_bytes: 2 << 20,
        deferred_bytes: 1 << 20,
        open_files: 4 * FILES,
        round_threads: 4,
        ..options()
    }
}

struct ManyFiles {
    wal: Arc<GroupCommitWal>,
    files: Vec<(Arc<WalFile>, Arc<Progress>)>,
    threads: Arc<Mutex<BTreeSet<String>>>,
    failures: Arc<AtomicU64>,
}

impl ManyFiles {
    fn open(disk: &SimDisk) -> Self {
        let failures = Arc::new(AtomicU64::new(0));
        let count = failures.clone();
        let on_fatal = Box::new(move |_: &WalError| {
            count.fetch_add(1, Ordering::SeqCst);
        });
        let (disk, options) = (Arc::new(disk.clone()), shared_options());
        let wal =
            GroupCommitWal::open_with(disk, DIR.into(), options, WalRunMode::Threads, on_fatal);
        let (wal, threads) = (wal.expect("opened"), Arc::<Mutex<BTreeSet<_>>>::default());
        let directories: Vec<Arc<Mutex<()>>> = (0..FILES / 2).map(|_| Arc::default()).collect();
        let files = (0..FILES).map(|file| {
            let progress = Arc::new(Progress {
                reporting: directories[file / 2].clone(),
                threads: threads.clone(),
                ..Progress::default()
            });
            let listener: Weak<Progress> = Arc::downgrade(&progress);
            (wal.file(path(file), listener), progress)
        });
        let files = files.collect();
        Self {
            wal,
            files,
            threads,
            failures,
        }
    }

    /// Queues the append with this token to each file.
    fn append(&self, token: u64) {
        for (index, (file, _)) in self.files.iter().enumerate() {
            let data = data(index, token);
            append(
                &self.wal,
                file,
                (token - 1) * data.len() as u64,
                &data,
                token,
            );
        }
    }

    /// The same, for one round. `before` runs before that begins.
    fn append_in_one_round(&self, token: u64, before: impl FnOnce()) {
        let ((entered, has_entered), (opener, open)) = (mpsc::channel(), mpsc::channel());
        let gate = Arc::new(Gate {
            entered,
            open: open.into(),
        });
        let listener: Weak<Gate> = Arc::downgrade(&gate);
        let file = self
            .wal
            .file(format!("/data/wal/gate/0/{token}").into(), listener);
        append(&self.wal, &file, 0, b"x", 1);
        has_entered.recv().expect("it is flushed");
        self.append(token);
        before();
        opener.send(()).expect("the gate waits");
    }

    fn flushed(&self) -> Vec<u64> {
        let files = self.files.iter();
        files
            .map(|(_, it)| it.flushed.load(Ordering::SeqCst))
            .collect()
    }
}

#[test]
fn what_several_threads_have_reported_survives_a_power_loss() {
    for seed in 0..10 {
        let (disk, random) = (SimDisk::new(), Rng::seeded(seed));
        let many = ManyFiles::open(&disk);
        many.append_in_one_round(1, || {});
        many.wal.sync_all().expect("synced");
        assert_eq!(many.flushed(), [1; FILES]);
        let threads = many.threads.lock().clone();
        assert!(
            threads.len() >= 4 && threads.contains("wal-share-2"),
            "{threads:?}"
        );

        many.append_in_one_round(2, || disk.crash_at(1 + random.below(3000)));
        (3..=8).for_each(|token| many.append(token));
        // It fails if the power was lost before.
        drop(many.wal.sync_all());
        let flushed = many.flushed();
        let disk = disk.crash(seed);
        drop(many);
        let _recovered = Fixture::open(&disk, shared_options());
        for (file, flushed) in flushed.into_iter().enumerate() {
            let expected: Vec<u8> = (1..=flushed).flat_map(|token| data(file, token)).collect();
            let found = contents(&disk, &path(file)).expect("it was synced");
            assert!(found.starts_with(&expected), "seed {seed}, file {file}");
        }
    }
}

#[test]
fn a_full_disk_refuses_one_file_of_a_share_and_another_error_ends_the_round() {
    // These are in different shares.
    for failing in (0..16).step_by(2) {
        for errno in [ENOSPC, EIO] {
            let disk = SimDisk::new();
            let many = ManyFiles::open(&disk);
            let name = path(failing).to_string_lossy().into_owned();
            many.append_in_one_round(1, || disk.fail(Operation::Write, &name, 1, errno));
            let synced = many.wal.sync_all();
            let is_fatal = errno == EIO;
            assert_eq!(synced.is_err(), is_fatal);
            assert_eq!(many.failures.load(Ordering::SeqCst), u64::from(is_fatal));
            let expected = (0..FILES).map(|file| u64::from(!is_fatal && file != failing));
            assert_eq!(many.flushed(), expected.collect::<Vec<_>>());
            assert_eq!(
                many.files[failing].1.refused.load(Ordering::SeqCst),
                !is_fatal
            );
        }
    }
}
