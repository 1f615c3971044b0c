//! A disk that records which of its operations are running, and how long its syncs take. So a watchdog can notice a
//! slow or stalled disk without touching it.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::sync_times::{SyncHistory, SyncSample, SyncTimes};
use super::{DirEntry, Disk, DiskFile, OpenMode, PageWrite, ReadAt};
use crate::io::clock::Clock;

/// A sync of more bytes may take seconds on a disk that works. Commit rounds have fewer.
const LARGE_SYNC_BYTES: u64 = 64 << 20;
/// The kinds of operations whose time depends on the amount of data.
const LARGE_KINDS: [&str; 3] = [LARGE_SYNC, SYNCFS, REMOVAL];
const LARGE_SYNC: &str = "large sync";
const SYNCFS: &str = "syncfs";
const REMOVAL: &str = "removal";

/// An operation that has not ended yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunningOperation {
    /// A noun, such as "sync".
    pub kind: &'static str,
    pub path: Arc<Path>,
    pub age: Duration,
    /// How long this or a later operation has waited since the disk last made a write durable. Those
    /// on much data don't count.
    pub without_progress: Duration,
}

#[derive(Default)]
struct Operations {
    /// The kind, the path and the start of each running operation, in the order of their starts.
    running: BTreeMap<u64, (&'static str, Arc<Path>, Duration)>,
    started: u64,
    last_progress: Duration,
    syncs: SyncHistory,
    /// The number of the operation that the newest of them is from.
    newest_sync: u64,
    /// Whether a simulated delay stands for the time of the syncs, which then take none.
    is_delayed: bool,
}

/// The running operations of a [`WatchedDisk`].
pub struct DiskMonitor {
    clock: Arc<dyn Clock>,
    /// Never held during an operation.
    operations: Mutex<Operations>,
}

/// Counts an operation as running until it is dropped.
struct OperationGuard {
    monitor: Arc<DiskMonitor>,
    number: u64,
    start: Duration,
}

impl Drop for OperationGuard {
    fn drop(&mut self) {
        self.monitor.operations.lock().running.remove(&self.number);
    }
}

impl DiskMonitor {
    pub fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self {
            clock,
            operations: Mutex::default(),
        })
    }

    /// The operation that has been running longest. Never waits for the disk.
    pub fn oldest_operation(&self) -> Option<RunningOperation> {
        let now = self.clock.monotonic();
        let operations = self.operations.lock();
        let (kind, path, start) = operations.running.values().next()?;
        let mut running = operations.running.values();
        let small = running.find(|(kind, ..)| !LARGE_KINDS.contains(kind));
        let waiting_since = small.map_or(now, |(.., start)| operations.last_progress.max(*start));
        Some(RunningOperation {
            kind,
            path: path.clone(),
            age: now.saturating_sub(*start),
            without_progress: now.saturating_sub(waiting_since),
        })
    }

    /// `None` before the first sync. Never waits for the disk.
    pub fn sync_times(&self) -> Option<SyncTimes> {
        let waiting = self.oldest_operation().map(|it| it.without_progress);
        let history = self.operations.lock().syncs.clone();
        history.times(self.clock.monotonic(), waiting.unwrap_or_default())
    }

    fn begin(self: &Arc<Self>, kind: &'static str, path: Arc<Path>) -> OperationGuard {
        let now = self.clock.monotonic();
        let mut operations = self.operations.lock();
        operations.started += 1;
        let number = operations.started;
        operations.running.insert(number, (kind, path, now));
        OperationGuard {
            monitor: self.clone(),
            number,
            start: now,
        }
    }

    /// `sync` and `last_write` are numbers of operations on the same file.
    fn note_sync(&self, sample: SyncSample, sync: u64, last_write: u64) {
        let mut operations = self.operations.lock();
        operations.last_progress = sample.end;
        let is_of_same_group = last_write < operations.newest_sync;
        if !(operations.is_delayed || (is_of_same_group && operations.syncs.absorb(sample))) {
            operations.syncs.record(sample);
            operations.newest_sync = sync;
        }
    }
}

/// Passes all operations on to another disk, and reports those that may wait to a [`DiskMonitor`].
pub struct WatchedDisk {
    disk: Arc<dyn Disk>,
    monitor: Arc<DiskMonitor>,
}

impl WatchedDisk {
    pub fn new(disk: Arc<dyn Disk>, monitor: Arc<DiskMonitor>) -> Self {
        Self { disk, monitor }
    }

    fn watch<'a, T>(
        &self,
        kind: &'static str,
        path: &'a Path,
        operation: impl FnOnce(&'a Path) -> T,
    ) -> T {
        let _running = self.monitor.begin(kind, path.into());
        operation(path)
    }
}

impl Disk for WatchedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let shared_path: Arc<Path> = path.into();
        let _running =
            (mode != OpenMode::ReadCached).then(|| self.monitor.begin("open", shared_path.clone()));
        Ok(Arc::new(WatchedFile {
            file: self.disk.open(path, mode)?,
            path: shared_path,
            monitor: self.monitor.clone(),
            is_direct: mode == OpenMode::Direct,
            unsynced_bytes: AtomicU64::new(0),
            unsynced_micros: AtomicU64::new(0),
            last_write: AtomicU64::new(0),
        }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.watch("creation", path, |path| self.disk.create_dir_all(path))
    }

    fn make_private(&self, path: &Path) -> io::Result<()> {
        self.watch("chmod", path, |path| self.disk.make_private(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.watch("rename", from, |from| self.disk.rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.watch(REMOVAL, path, |path| self.disk.remove_file(path))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.watch(REMOVAL, path, |path| self.disk.remove_dir(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.watch(REMOVAL, path, |path| self.disk.remove_dir_all(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.watch("listing", path, |path| self.disk.list(path))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.watch("stat", path, |path| self.disk.exists(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.watch("sync", path, |path| self.disk.sync_dir(path))
    }

    fn sync_filesystem(&self, path: &Path) -> io::Result<()> {
        self.watch(SYNCFS, path, |path| self.disk.sync_filesystem(path))
    }

    fn syncfs_reports_errors(&self) -> bool {
        self.disk.syncfs_reports_errors()
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        self.watch("statfs", path, |path| self.disk.free_bytes(path))
    }

    fn total_bytes(&self, path: &Path) -> io::Result<u64> {
        self.watch("statfs", path, |path| self.disk.total_bytes(path))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.watch("lock", path, |path| self.disk.lock(path))
    }

    fn simulated_delay(&self) -> Option<BoxFuture<'static, ()>> {
        let delay = self.disk.simulated_delay();
        self.monitor.operations.lock().is_delayed = delay.is_some();
        let delay = delay?;
        let running = self.monitor.begin("sync", Path::new("/").into());
        Some(Box::pin(async move {
            delay.await;
            let (start, end, bytes) = (running.start, running.monitor.clock.monotonic(), 0);
            let sample = SyncSample { start, end, bytes };
            running.monitor.operations.lock().syncs.record(sample);
        }))
    }
}

struct WatchedFile {
    file: Arc<dyn DiskFile>,
    path: Arc<Path>,
    monitor: Arc<DiskMonitor>,
    is_direct: bool,
    /// A sync without any may succeed although the disk hangs.
    unsynced_bytes: AtomicU64,
    /// How long direct writes and `write_pages` have waited for the device. That counts for the next sync, which
    /// may have nothing left to wait for.
    unsynced_micros: AtomicU64,
    /// The number of the operation.
    last_write: AtomicU64,
}

impl WatchedFile {
    fn watch<T>(&self, kind: &'static str, operation: impl FnOnce(&dyn DiskFile) -> T) -> T {
        let _running = self.monitor.begin(kind, self.path.clone());
        operation(&*self.file)
    }

    fn sync(&self, sync: impl FnOnce(&dyn DiskFile) -> io::Result<()>) -> io::Result<()> {
        let bytes = self.unsynced_bytes.swap(0, Ordering::Relaxed);
        let kind = if bytes > LARGE_SYNC_BYTES {
            LARGE_SYNC
        } else {
            "sync"
        };
        let waited = Duration::from_micros(self.unsynced_micros.swap(0, Ordering::Relaxed));
        let last_write = self.last_write.load(Ordering::Relaxed);
        let running = self.monitor.begin(kind, self.path.clone());
        sync(&*self.file)?;
        if bytes > 0 {
            let (start, end) = (
                running.start.saturating_sub(waited),
                self.monitor.clock.monotonic(),
            );
            let sample = SyncSample { start, end, bytes };
            self.monitor.note_sync(sample, running.number, last_write);
        }
        Ok(())
    }

    fn add_to_next_sync(&self, running: &OperationGuard) {
        let waited = self.monitor.clock.monotonic().saturating_sub(running.start);
        self.unsynced_micros
            .fetch_add(waited.as_micros() as u64, Ordering::Relaxed);
    }
}

impl ReadAt for WatchedFile {
    fn len(&self) -> io::Result<u64> {
        self.watch("stat", |file| file.len())
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.watch("read", |file| file.read_at(buffer, position))
    }

    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_cached_at(buffer, position)
    }
}

impl DiskFile for WatchedFile {
    fn write_all_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        let running = self.monitor.begin("write", self.path.clone());
        self.file.write_all_at(parts, position)?;
        if self.is_direct {
            self.add_to_next_sync(&running);
        }
        self.last_write.store(running.number, Ordering::Relaxed);
        let bytes = parts.iter().map(|part| part.len() as u64).sum();
        self.unsynced_bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }

    fn send_to(&self, socket: BorrowedFd<'_>, position: u64, len: usize) -> io::Result<usize> {
        self.watch("sendfile", |file| file.send_to(socket, position, len))
    }

    fn load(&self, position: u64, len: usize) -> io::Result<()> {
        self.watch("read", |file| file.load(position, len))
    }

    fn load_exactly(&self, position: u64, len: usize) -> io::Result<()> {
        self.watch("read", |file| file.load_exactly(position, len))
    }

    fn evict_before(&self, end: u64) -> io::Result<()> {
        self.watch("fadvise", |file| file.evict_before(end))
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.watch("truncation", |file| file.set_len(length))
    }

    fn write_pages(&self, step: PageWrite) -> io::Result<()> {
        let is_large = self.unsynced_bytes.load(Ordering::Relaxed) > LARGE_SYNC_BYTES;
        let kind = if is_large { LARGE_SYNC } else { "write" };
        let running = self.monitor.begin(kind, self.path.clone());
        if step != PageWrite::Wait {
            // Only the last step counts, or a large file would look like one very slow sync.
            self.unsynced_micros.store(0, Ordering::Relaxed);
        }
        self.file.write_pages(step)?;
        self.add_to_next_sync(&running);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.sync(|file| file.sync_data())
    }

    fn sync_filesystem(&self) -> io::Result<()> {
        self.watch(SYNCFS, |file| file.sync_filesystem())
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync(|file| file.sync_all())
    }

    fn modified_ms(&self) -> io::Result<i64> {
        self.watch("stat", |file| file.modified_ms())
    }

    fn set_modified_ms(&self, ms: i64) -> io::Result<()> {
        self.watch("write", |file| file.set_modified_ms(ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::disk::sim::{Operation, SimDisk};

    #[derive(Default)]
    struct SecondsClock(AtomicU64);

    impl Clock for SecondsClock {
        fn wall_ms(&self) -> i64 {
            0
        }

        fn monotonic(&self) -> Duration {
            Duration::from_secs(self.0.load(Ordering::Relaxed))
        }
    }

    #[test]
    fn an_operation_ages_until_it_ends_and_only_syncs_of_writes_are_progress() {
        let (sim, clock) = (SimDisk::new(), Arc::new(SecondsClock::default()));
        let monitor = DiskMonitor::new(clock.clone());
        let disk = WatchedDisk::new(Arc::new(sim.clone()), monitor.clone());
        let open = |path| disk.open(Path::new(path), OpenMode::Create).expect("made");
        let (stuck, other) = (open("/stuck"), open("/other"));
        assert_eq!(monitor.oldest_operation(), None);
        let oldest_at = |seconds| {
            clock.0.store(seconds, Ordering::Relaxed);
            let oldest = monitor.oldest_operation().expect("one is running");
            assert_eq!((oldest.kind, &*oldest.path), ("sync", Path::new("/stuck")));
            (oldest.age.as_secs(), oldest.without_progress.as_secs())
        };
        std::thread::scope(|threads| {
            let blocked = sim.block(Operation::Sync, "stuck");
            threads.spawn(|| stuck.sync_data().expect("synced"));
            blocked.wait_until_reached();
            assert_eq!(oldest_at(3), (3, 3));
            other.sync_data().expect("synced");
            assert_eq!(oldest_at(4), (4, 4), "that sync had nothing to write");
            let written = other.write_all_at(&[IoSlice::new(b"a")], 0);
            written.and_then(|()| other.sync_all()).expect("synced");
            assert_eq!(oldest_at(6), (6, 2));
        });
        assert_eq!(monitor.oldest_operation(), None);
    }

    #[test]
    fn the_wait_for_a_direct_write_counts_and_the_rest_of_a_group_does_not_hide_it() {
        #[repr(align(4096))]
        struct Block([u8; 4096]);
        let (sim, clock) = (SimDisk::new(), Arc::new(SecondsClock::default()));
        let monitor = DiskMonitor::new(clock.clone());
        let disk = WatchedDisk::new(Arc::new(sim.clone()), monitor.clone());
        let files = ["/a", "/b", "/slow"].map(|path| {
            disk.open(Path::new(path), OpenMode::Create).expect("made");
            disk.open(Path::new(path), OpenMode::Direct)
                .expect("it exists")
        });
        let block = Block([0; 4096]);
        let write = |file: &Arc<dyn DiskFile>| {
            file.write_all_at(&[IoSlice::new(&block.0)], 0)
                .expect("written");
        };
        std::thread::scope(|threads| {
            let blocked = sim.block(Operation::Write, "slow");
            threads.spawn(|| files.iter().for_each(write));
            blocked.wait_until_reached();
            clock.0.store(1, Ordering::Relaxed);
        });
        for file in files.iter().rev() {
            file.sync_data().expect("synced");
        }
        let recent = || monitor.sync_times().expect("it has synced").recent;
        assert!(recent() > Duration::from_millis(990), "{:?}", recent());
        write(&files[0]);
        files[0].sync_data().expect("synced");
        assert_eq!(recent(), Duration::ZERO);
    }

    #[test]
    fn an_operation_on_much_data_does_not_count_as_waiting_but_hides_no_other() {
        let clock = Arc::new(SecondsClock::default());
        let monitor = DiskMonitor::new(clock.clone());
        let begin = |kind| monitor.begin(kind, Path::new("/").into());
        let oldest_at = |seconds| {
            clock.0.store(seconds, Ordering::Relaxed);
            let oldest = monitor.oldest_operation().expect("one is running");
            (oldest.age.as_secs(), oldest.without_progress.as_secs())
        };
        let _large = LARGE_KINDS.map(begin);
        assert_eq!(oldest_at(20), (20, 0));
        let _small = begin("write");
        assert_eq!(oldest_at(23), (23, 3));
    }
}
