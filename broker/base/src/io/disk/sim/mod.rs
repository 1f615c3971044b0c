//! A simulated disk in memory, for tests and simulations. It is deterministic, and loses unsynced
//! data in a power loss as a real disk does.
//!
//! Only synced data is durable. A crash keeps a random subset of the unsynced sectors, file lengths
//! and names, chosen by a seed, so writes are lost, reordered and torn. Each changing operation has
//! a fault point before and after it, at which the machine can crash. Errors can be injected, and
//! the space can be limited. `delays` makes the disk slow, or lets it hang. `damage` changes
//! what was synced.

mod damage;
mod delays;
mod file;
mod names;
mod open_file;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use rustix::io::Errno;
use tokio::sync::watch;

pub use self::damage::{Damage, DiskCopy};
use self::delays::Block;
pub use self::delays::{BlockedOperation, Speed};
use self::file::FileData;
use self::names::{DirectoryTree, Inode, NodeKind};
use self::open_file::SimFile;
use super::{DirEntry, Disk, DiskFile, OpenMode};
use crate::io::clock::Clock;

/// Size of a sector, which the disk writes completely or not at all.
pub const SECTOR: usize = 512;

/// The kind of an operation, to choose which one fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Read,
    /// Listing a directory.
    List,
    /// Creating a file or directory.
    Create,
    Write,
    /// Truncating or extending a file.
    SetLen,
    /// Starting to write dirty pages to the disk.
    WritePages,
    /// Syncing a file or the file system.
    Sync,
    /// Syncing a directory.
    SyncDir,
    Rename,
    /// Removing a file or directory.
    Remove,
}

/// An operation that the disk has noted. See [`SimDisk::record`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordedOperation {
    pub operation: Operation,
    pub path: PathBuf,
    /// Of a read or a write, or the dirty bytes that go to the disk; otherwise 0.
    pub bytes: usize,
}

struct Fault {
    operation: Operation,
    path: String,
    countdown: u64,
    error: i32,
    /// Whether the sync of a file that fails marks its pages as clean.
    drops_writes: bool,
}

/// What happens before the next operation on a file whose path contains `path`.
struct Hook {
    path: String,
    event: Box<dyn FnOnce() + Send>,
}

impl Hook {
    fn new(path: &str, event: impl FnOnce() + Send + 'static) -> Self {
        Self {
            path: path.to_owned(),
            event: Box::new(event),
        }
    }
}

struct State {
    files: BTreeMap<Inode, FileData>,
    names: DirectoryTree,
    locks: BTreeSet<PathBuf>,
    faults: Vec<Fault>,
    before_open: Option<Hook>,
    before_read: Option<Hook>,
    block: Option<Block>,
    recording: Option<Vec<RecordedOperation>>,
    /// Whether `syncfs` hides errors, as before Linux 5.8.
    has_old_kernel: bool,
    capacity: Option<u64>,
    used: u64,
    operations: u64,
    crash_at: Option<u64>,
    crashed: bool,
    /// Whether the page cache is empty.
    cold: bool,
    /// For the times of files, which are all 0 without it.
    clock: Option<Arc<dyn Clock>>,
}

/// A simulated disk. Clones share its state.
#[derive(Clone)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
    speed: watch::Sender<Speed>,
}

impl Default for SimDisk {
    fn default() -> Self {
        Self::new()
    }
}

fn crash_error() -> io::Error {
    io::Error::other("the simulated machine has crashed")
}

impl SimDisk {
    /// An empty disk of unlimited size.
    pub fn new() -> Self {
        Self::from_parts(BTreeMap::new(), DirectoryTree::new(), None)
    }

    fn from_parts(
        files: BTreeMap<Inode, FileData>,
        names: DirectoryTree,
        capacity: Option<u64>,
    ) -> Self {
        let used = files
            .values()
            .filter(|file| !file.unlinked)
            .map(FileData::len)
            .sum();
        let state = State {
            files,
            names,
            locks: BTreeSet::new(),
            faults: Vec::new(),
            before_open: None,
            before_read: None,
            block: None,
            recording: None,
            has_old_kernel: false,
            capacity,
            used,
            operations: 0,
            crash_at: None,
            crashed: false,
            cold: false,
            clock: None,
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            speed: watch::Sender::default(),
        }
    }

    /// The same device with other contents.
    fn restarted(
        &self,
        state: &State,
        files: BTreeMap<Inode, FileData>,
        names: DirectoryTree,
    ) -> Self {
        let disk = Self {
            speed: self.speed.clone(),
            ..Self::from_parts(files, names, state.capacity)
        };
        disk.state.lock().has_old_kernel = state.has_old_kernel;
        disk.with_clock(state.clock.clone())
    }

    /// Number of fault points so far. Each changing operation has two, one before and one after it.
    pub fn fault_points(&self) -> u64 {
        self.state.lock().operations
    }

    /// Makes the machine crash at the `n`-th fault point from now (1 is the next one). All later
    /// operations fail.
    pub fn crash_at(&self, n: u64) {
        assert!(n > 0, "the next fault point is number 1");
        let mut state = self.state.lock();
        state.crash_at = Some(state.operations + n);
    }

    /// Cancels a planned crash.
    pub fn cancel_crash(&self) {
        self.state.lock().crash_at = None;
    }

    pub fn has_crashed(&self) -> bool {
        self.state.lock().crashed
    }

    /// The disk after a power loss, with a random subset of the unsynced changes, chosen by `seed`.
    #[must_use]
    pub fn crash(&self, seed: u64) -> Self {
        let mut state = self.state.lock();
        state.crashed = true;
        let mut random = SmallRng::seed_from_u64(seed);
        let names = state.names.after_power_loss(&mut random);
        let files = names
            .file_inodes()
            .into_iter()
            .map(|inode| (inode, state.files[&inode].after_power_loss(&mut random)))
            .collect();
        self.restarted(&state, files, names)
    }

    /// The disk after the process was killed while the machine kept running. All writes are there,
    /// and still unsynced. Locks are released, and planned faults are removed.
    #[must_use]
    pub fn kill(&self) -> Self {
        let mut state = self.state.lock();
        state.crashed = true;
        // A power loss may still undo an unsynced removal, so removed files are kept too.
        self.restarted(&state, state.files.clone(), state.names.clone())
    }

    /// Sets the clock from which files get their times.
    #[must_use]
    pub fn with_clock(self, clock: Option<Arc<dyn Clock>>) -> Self {
        self.state.lock().clock = clock;
        self
    }

    /// Limits the size of the disk; `None` removes the limit. A write beyond it writes what fits
    /// and returns `StorageFull`.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state.lock().capacity = bytes;
    }

    /// Empties the page cache for all reads from now on, so that `read_cached_at` returns
    /// `WouldBlock`.
    pub fn set_cold(&self, cold: bool) {
        self.state.lock().cold = cold;
    }

    /// Makes [`DiskFile::sync_filesystem`] hide errors, as `syncfs` does before Linux 5.8.
    pub fn use_old_kernel(&self) {
        self.state.lock().has_old_kernel = true;
    }

    /// Total size of all files.
    pub fn used(&self) -> u64 {
        self.state.lock().used
    }

    /// Makes the `n`-th such operation (1 is the next one) on a path that contains `path` fail with
    /// this errno.
    pub fn fail(&self, operation: Operation, path: &str, n: u64, errno: i32) {
        assert!(n > 0, "the next operation is number 1");
        self.state.lock().faults.push(Fault {
            operation,
            path: path.to_owned(),
            countdown: n,
            error: errno,
            drops_writes: false,
        });
    }

    /// Makes the `n`-th sync of a file whose path contains `path` fail as on Linux: the pages that
    /// it could not write count as clean. They can be read until they are evicted, and no later sync
    /// writes them.
    pub fn fail_writeback(&self, path: &str, n: u64) {
        assert!(n > 0, "the next operation is number 1");
        self.state.lock().faults.push(Fault {
            operation: Operation::Sync,
            path: path.to_owned(),
            countdown: n,
            error: Errno::IO.raw_os_error(),
            drops_writes: true,
        });
    }

    /// Removes the failures that were planned and have not happened.
    pub fn cancel_failures(&self) {
        self.state.lock().faults.clear();
    }

    /// Runs `event` before the next read of an open file whose path contains `path`, as if that
    /// read took long.
    pub fn before_next_read(&self, path: &str, event: impl FnOnce() + Send + 'static) {
        self.state.lock().before_read = Some(Hook::new(path, event));
    }

    /// Likewise, before such a file is opened.
    pub fn before_next_open(&self, path: &str, event: impl FnOnce() + Send + 'static) {
        self.state.lock().before_open = Some(Hook::new(path, event));
    }

    /// Runs a hook if it is meant for this path. The disk is not locked meanwhile.
    fn run_hook(&self, hook: fn(&mut State) -> &mut Option<Hook>, path: &Path) {
        let is_meant = |hook: &mut Hook| path.to_string_lossy().contains(&hook.path);
        let taken = hook(&mut self.state.lock()).take_if(is_meant);
        if let Some(Hook { event, .. }) = taken {
            event();
        }
    }

    /// Runs `work`, and returns the reads and changes of all threads meanwhile.
    pub fn record(&self, work: impl FnOnce()) -> Vec<RecordedOperation> {
        self.state.lock().recording = Some(Vec::new());
        work();
        self.state.lock().recording.take().unwrap_or_default()
    }

    fn change<T>(
        &self,
        operation: Operation,
        path: &Path,
        body: impl FnOnce(&mut State) -> io::Result<T>,
    ) -> io::Result<T> {
        self.wait_if_blocked(operation, path);
        let mut state = self.state.lock();
        state.pass_fault_point()?;
        state.take_injected_fault(operation, path)?;
        state.note(operation, path);
        let done = body(&mut state);
        state.pass_fault_point()?;
        done
    }

    fn read_state<T>(&self, body: impl FnOnce(&State) -> io::Result<T>) -> io::Result<T> {
        let state = self.state.lock();
        if state.crashed {
            Err(crash_error())
        } else {
            body(&state)
        }
    }
}

impl State {
    fn note(&mut self, operation: Operation, path: &Path) {
        if let Some(recording) = &mut self.recording {
            recording.push(RecordedOperation {
                operation,
                path: path.to_owned(),
                bytes: 0,
            });
        }
    }

    /// Sets the size of the operation that was noted last.
    fn note_bytes(&mut self, bytes: usize) {
        if let Some(last) = self.recording.as_mut().and_then(|all| all.last_mut()) {
            last.bytes = bytes;
        }
    }

    fn pass_fault_point(&mut self) -> io::Result<()> {
        self.operations += 1;
        self.crashed |= self.crash_at == Some(self.operations);
        if self.crashed {
            Err(crash_error())
        } else {
            Ok(())
        }
    }

    fn take_injected_fault(&mut self, operation: Operation, path: &Path) -> io::Result<()> {
        let text = path.to_string_lossy();
        let mut hit = None;
        for (index, fault) in self.faults.iter_mut().enumerate() {
            if fault.operation == operation && text.contains(&fault.path) {
                fault.countdown = fault.countdown.saturating_sub(1);
                if fault.countdown == 0 {
                    hit = Some(index);
                }
            }
        }
        let Some(fault) = hit.map(|index| self.faults.remove(index)) else {
            return Ok(());
        };
        if fault.drops_writes
            && let Some((inode, _)) = self.names.find(path)?
            && let Some(file) = self.files.get_mut(&inode)
        {
            file.drop_writes();
        }
        Err(io::Error::from_raw_os_error(fault.error))
    }

    fn free(&self) -> u64 {
        self.capacity
            .map_or(u64::MAX / 2, |capacity| capacity.saturating_sub(self.used))
    }

    fn make_file(&mut self, path: &Path) -> io::Result<Inode> {
        let inode = self.names.make(path, NodeKind::File)?;
        self.files.insert(inode, FileData::default());
        Ok(inode)
    }

    fn unlink(&mut self, node: Option<Inode>) {
        if let Some(file) = node.and_then(|inode| self.files.get_mut(&inode)) {
            self.used -= file.len();
            file.unlinked = true;
        }
    }
}

impl Disk for SimDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        self.run_hook(|state| &mut state.before_open, path);
        let found = self.read_state(|state| state.names.find(path))?;
        let is_cold = self.state.lock().cold;
        let inode = match (found, mode) {
            (_, OpenMode::ReadCached) if is_cold => return Err(io::ErrorKind::WouldBlock.into()),
            (None, OpenMode::ReadCached) => return Err(io::ErrorKind::WouldBlock.into()),
            (Some(_), OpenMode::CreateNew) => return Err(io::ErrorKind::AlreadyExists.into()),
            (Some((_, NodeKind::Dir)), _) => return Err(io::ErrorKind::IsADirectory.into()),
            (Some((inode, NodeKind::File)), _) => inode,
            (None, OpenMode::Read | OpenMode::Write | OpenMode::Direct) => {
                return Err(io::ErrorKind::NotFound.into());
            }
            (None, OpenMode::Create | OpenMode::CreateNew) => {
                self.change(Operation::Create, path, |state| state.make_file(path))?
            }
        };
        let direct = mode == OpenMode::Direct;
        Ok(Arc::new(SimFile {
            disk: self.clone(),
            inode,
            path: path.to_owned(),
            direct,
        }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut missing = Vec::new();
        for folder in path.ancestors() {
            match self.read_state(|state| state.names.find(folder))? {
                Some((_, NodeKind::Dir)) => break,
                Some((_, NodeKind::File)) => return Err(io::ErrorKind::NotADirectory.into()),
                None => missing.push(folder),
            }
        }
        for folder in missing.into_iter().rev() {
            self.change(Operation::Create, folder, |state| {
                // Another thread may have created it meanwhile.
                if state.names.find(folder)?.is_none() {
                    state.names.make(folder, NodeKind::Dir)?;
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change(Operation::Rename, to, |state| {
            let replaced = state.names.rename(from, to)?;
            state.unlink(replaced);
            Ok(())
        })
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.change(Operation::Remove, path, |state| {
            let removed = state.names.remove(path, NodeKind::File)?;
            state.unlink(Some(removed));
            Ok(())
        })
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.change(Operation::Remove, path, |state| {
            if !state.names.list(path)?.is_empty() {
                return Err(io::ErrorKind::DirectoryNotEmpty.into());
            }
            state.names.remove(path, NodeKind::Dir).map(|_| ())
        })
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        for entry in self.list(path)? {
            let child = path.join(entry.name);
            if entry.is_dir {
                self.remove_dir_all(&child)?;
            } else {
                self.remove_file(&child)?;
            }
        }
        self.remove_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        // Like a read, it changes nothing, so it has no fault points.
        let mut state = self.state.lock();
        if state.crashed {
            return Err(crash_error());
        }
        state.take_injected_fault(Operation::List, path)?;
        state.names.list(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.read_state(|state| Ok(state.names.find(path)?.is_some()))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.change(Operation::SyncDir, path, |state| state.names.sync_dir(path))
    }

    fn sync_filesystem(&self, path: &Path) -> io::Result<()> {
        self.change(Operation::Sync, path, |state| {
            state.names.sync_all();
            state.files.values_mut().for_each(FileData::sync);
            Ok(())
        })
    }

    fn syncfs_reports_errors(&self) -> bool {
        !self.state.lock().has_old_kernel
    }

    fn simulated_delay(&self) -> Option<BoxFuture<'static, ()>> {
        self.delay()
    }

    fn free_bytes(&self, _path: &Path) -> io::Result<u64> {
        self.read_state(|state| Ok(state.free()))
    }

    fn total_bytes(&self, _path: &Path) -> io::Result<u64> {
        self.read_state(|state| Ok(state.free() + state.used))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        drop(self.open(path, OpenMode::Create)?);
        if !self.state.lock().locks.insert(path.to_owned()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(Box::new(LockGuard {
            disk: self.clone(),
            path: path.to_owned(),
        }))
    }
}

struct LockGuard {
    disk: SimDisk,
    path: PathBuf,
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        self.disk.state.lock().locks.remove(&self.path);
    }
}

/// Chooses which of `count` unsynced changes survive a power loss.
fn survivors(random: &mut SmallRng, count: usize) -> Vec<bool> {
    let prefix = random.random_range(0..=count);
    match random.random_range(0..4) {
        0 => vec![true; count],
        1 => vec![false; count],
        2 => (0..count).map(|index| index < prefix).collect(),
        _ => (0..count).map(|_| random.random()).collect(),
    }
}

#[cfg(test)]
mod tests;
