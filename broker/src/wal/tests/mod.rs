//! Tests of the WAL on simulated and real disks.

mod blocked;
mod crash;
mod damage;
mod deferred;
mod descriptors;
// Only Linux has direct I/O, and counts what a thread writes.
#[cfg(target_os = "linux")]
mod direct;
mod disk_load;
mod faults;
mod inline_commit;
mod old_kernel;
mod overlap;
mod round_workers;
mod scheduling;
mod threads;
mod writeback;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use chronik_base::io::disk::sim::SimDisk;
use chronik_base::io::disk::{Disk, OpenMode};
use parking_lot::Mutex;

use super::{
    Admission, Append, Durability, FlushListener, GroupCommitWal, Refusal, Stepper, WalFile,
    WalOptions,
};

const DIR: &str = "/data/wal/__commit";

fn options() -> WalOptions {
    WalOptions {
        journal_file_bytes: 64 << 10,
        journal_files: 3,
        queue_bytes: 1 << 20,
        direct_sync_bytes: 16 << 10,
        writeback_bytes: 0,
        deferred_bytes: 0,
        reserve_bytes: 0,
        open_files: 16,
        durability: Durability::Fsync,
        inline_commit_time: std::time::Duration::ZERO,
        round_threads: 1,
        was_clean_shutdown: false,
    }
}

/// A listener that records its notifications.
#[derive(Default)]
struct RecordingListener {
    received: Mutex<Notifications>,
}

#[derive(Debug, Default, Clone, PartialEq, Eq)]
struct Notifications {
    flushed: Vec<u64>,
    refused: Vec<u64>,
}

impl FlushListener for RecordingListener {
    fn flushed(&self, token: u64) {
        self.received.lock().flushed.push(token);
    }

    fn refused(&self, token: u64, _why: &Refusal) {
        self.received.lock().refused.push(token);
    }
}

impl RecordingListener {
    fn received(&self) -> Notifications {
        self.received.lock().clone()
    }
}

fn append(wal: &GroupCommitWal, file: &Arc<WalFile>, position: u64, data: &[u8], token: u64) {
    append_admitted(wal, file, (position, data, token), Admission::unbounded());
}

/// The admission of an append that nobody waits for. It takes no room in the queue.
fn catch_up() -> Admission {
    Admission {
        is_catch_up: true,
        ..Admission::unbounded()
    }
}

fn append_admitted(
    wal: &GroupCommitWal,
    file: &Arc<WalFile>,
    (position, data, token): (u64, &[u8], u64),
    admission: Admission,
) {
    let data = Bytes::copy_from_slice(data);
    wal.append(
        file,
        Append {
            owns_data: token.is_multiple_of(2),
            position,
            data,
            token,
            admission,
        },
    );
}

struct Fixture {
    disk: SimDisk,
    wal: Arc<GroupCommitWal>,
    stepper: Stepper,
    recorder: Arc<RecordingListener>,
    file: Arc<WalFile>,
}

const FILE: &str = "/data/wal/topic/0/0.log";

impl Fixture {
    fn open(disk: &SimDisk, options: WalOptions) -> Self {
        let (wal, stepper) =
            GroupCommitWal::open_stepped(Arc::new(disk.clone()), PathBuf::from(DIR), options)
                .expect("opened");
        let recorder = Arc::new(RecordingListener::default());
        let listener: Weak<dyn FlushListener> =
            Arc::downgrade(&(recorder.clone() as Arc<dyn FlushListener>));
        let file = wal.file(PathBuf::from(FILE), listener);
        Self {
            disk: disk.clone(),
            wal,
            stepper,
            recorder,
            file,
        }
    }

    fn append(&self, position: u64, data: &[u8], token: u64) {
        append(&self.wal, &self.file, position, data, token);
    }
}

fn contents(disk: &dyn Disk, path: &Path) -> Option<Vec<u8>> {
    let file = disk.open(path, OpenMode::Read).ok()?;
    let mut bytes = vec![0; file.len().expect("a length") as usize];
    file.read_exact_at(&mut bytes, 0).expect("read");
    Some(bytes)
}
