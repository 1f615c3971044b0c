//! A file that is written through the WAL.

use std::collections::BTreeSet;
use std::hash::BuildHasher as _;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use chronik_base::io::disk::{
    DiskFile, OpenMode, PageWrite, ReadAt, is_full_error, is_out_of_descriptors,
};
use foldhash::quality::FixedState;
use parking_lot::{Mutex, RwLock, RwLockUpgradableReadGuard};

use super::deferred_writes::{DeferredWrites, Slices, parts};
use super::handle_cache::{CachedFile, EvictionPolicy, HandleCache};
use super::journal::{FileId, Position};
use super::reserve_file::{DeferringFile, ReserveFile, disk_space_for};
use super::scheduler::MIN_STEP_BYTES;
use super::shared_sync::SharedSync;
use super::writeback_state::WritebackState;
use super::{Append, FlushListener, IoContext, Refusal, WalError};

/// Appends are deferred until they reach the next multiple of this position. The kernel caches a
/// write between two such positions in one large folio. Any other write needs several, and a third
/// more CPU time.
const WRITE_UNIT_BYTES: u64 = 64 << 10;
/// The unit while half of the reserve file is used, so that twice as many files can defer. One that
/// can't has dirty pages after each append.
const SMALL_WRITE_UNIT_BYTES: u64 = WRITE_UNIT_BYTES / 2;

/// Up to this number, unsynced files are synced one by one. If more must be synced at once, one
/// `syncfs` is faster (500 files with one append each: 50 ms instead of 1,000 ms), although it also
/// writes the data of other processes.
pub(crate) const MAX_FILES_SYNCED_SINGLY: usize = 64;

/// Write access to a file. It excludes other writers, but not readers.
type WriteAccess<'a> = RwLockUpgradableReadGuard<'a, DeferredWrites>;

/// A file that is written through the WAL.
///
/// A `WalFile` stands for the file that had this path when it was registered. After another file
/// was moved to the path (as a compaction does), register the path again.
pub struct WalFile {
    path: PathBuf,
    /// The same for all files of a directory.
    pub(super) directory_hash: u32,
    pub(super) cache: Arc<HandleCache>,
    weak_self: Weak<WalFile>,
    pub(super) listener: Weak<dyn FlushListener>,
    /// Whether the handle was used since the cache last checked.
    recently_used: AtomicBool,
    /// The number of calls of `invalidate_regions`.
    pub(super) truncations: AtomicU64,
    pub(super) writeback: WritebackState,
    reserve_file: Arc<ReserveFile>,
    /// Locked after the reserve file's `space` and before `state`. Writers hold it as a
    /// [`WriteAccess`] while they wait for the disk, and exclusively only to change memory, because
    /// event loops read it.
    deferred: RwLock<DeferredWrites>,
    /// Never held while the disk is used.
    state: Mutex<FileState>,
    syncs: SharedSync,
    /// Used only by the committer, and by the task to which it has given the file.
    pub(super) commit: Mutex<CommitState>,
}

/// State that the committer, the background jobs, readers and `retire` share.
#[derive(Default)]
struct FileState {
    handle: Option<Arc<dyn DiskFile>>,
    /// Whether the file is in the cache's list.
    cached: bool,
    /// A write is in progress, so the handle must stay open.
    writing: bool,
    /// Number of writes, deferred ones included, and how many of them are synced.
    writes: u64,
    synced: u64,
    /// Whether the directory entries that lead to the file are durable.
    names_durable: bool,
    /// Number of calls of `retire`.
    retirements: u64,
    /// `writes` at the last `retire`. If there was no write since, nothing needs a sync, and the
    /// file's directory may be deleted.
    writes_at_retire: u64,
}

/// Whether the directory entries that lead to a file are durable.
#[derive(Debug, Clone, Copy)]
pub(super) struct NameState {
    /// Also true if the file was not written since it was retired, because then its names don't
    /// matter.
    pub(super) durable: bool,
    /// How often the file was retired before; for `set_names_durable`.
    pub(super) retirements: u64,
}

/// The committer's state of a file.
#[derive(Default)]
pub(super) struct CommitState {
    /// The file's id in the journal. Assigned at the first append after opening or retirement, and
    /// never reused among live journal records.
    pub(super) id: Option<FileId>,
    /// The last journal generation in which the path was registered.
    pub(super) registered_in: u64,
    /// Position of the file's last journal record.
    pub(super) last_record: Option<Position>,
    /// Position of the journal record with the file's first bytes.
    pub(super) record_of_start: Option<Position>,
    /// Position at which the next append must start. `None` before the first append and after a
    /// retirement.
    pub(super) end: Option<u64>,
    /// Whether an append was refused, and so all later ones are until `resume`.
    pub(super) refusing: bool,
    /// Whether the file waits for the next background sync. A direct sync leaves it set: an earlier
    /// append may have gone to another file of this name, which that sync does not cover.
    pub(super) dirty: bool,
    /// The number of the last sync pass that had the file.
    pub(super) last_pass: u64,
    /// The number of the last round with appends to the file.
    pub(super) last_round: u64,
    /// How many more small direct syncs the file gets while bandwidth is short.
    pub(super) direct_syncs_left: u8,
}

impl CommitState {
    /// Notes that none of the file's entries in the journal will be replayed.
    pub(super) fn forget_entries(&mut self) {
        self.id = None;
        self.registered_in = 0;
        self.last_record = None;
        self.record_of_start = None;
    }
}

/// How appends are written to their file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WriteMode {
    /// The end may be deferred.
    Deferring,
    Whole,
    /// The kernel may cache a write in one folio, which it writes back as a whole. So these writes
    /// are no larger than the scheduler's steps.
    InPieces,
}

impl WalFile {
    pub(super) fn new(
        path: PathBuf,
        cache: Arc<HandleCache>,
        reserve_file: Arc<ReserveFile>,
        listener: Weak<dyn FlushListener>,
    ) -> Arc<Self> {
        let directory = path.parent().unwrap_or(&path).as_os_str();
        let directory_hash = FixedState::default().hash_one(directory) as u32;
        Arc::new_cyclic(|weak_self| Self {
            path,
            directory_hash,
            cache,
            weak_self: weak_self.clone(),
            listener,
            recently_used: AtomicBool::new(false),
            truncations: AtomicU64::new(0),
            writeback: WritebackState::default(),
            reserve_file,
            deferred: RwLock::default(),
            state: Mutex::default(),
            syncs: SharedSync::default(),
            commit: Mutex::default(),
        })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The open file, without the deferred writes. Opens it if the cache has closed it. To read, use
    /// the `WalFile` itself. It may be changed only after a `retire`.
    pub fn handle(&self) -> io::Result<Arc<dyn DiskFile>> {
        self.open(OpenMode::Write, false)
    }

    /// Like `handle`, but returns `WouldBlock` if opening the file may wait for the disk.
    pub fn handle_without_waiting(&self) -> io::Result<Arc<dyn DiskFile>> {
        if self.state.lock().handle.is_none() {
            self.cache.disk.open(&self.path, OpenMode::ReadCached)?;
        }
        self.handle()
    }

    /// Leaves the file's pages to the kernel from now on, because they may be read. Without this
    /// call, all but the newest are evicted after their writeback.
    pub fn keep_cached(&self) {
        self.writeback.keep_cached();
    }

    /// The position of the first byte that is deferred. `None` if the file itself has all bytes.
    pub fn deferred_from(&self) -> Option<u64> {
        let deferred = self.deferred.read();
        (!deferred.is_empty()).then(|| deferred.start())
    }

    fn open(&self, mode: OpenMode, to_write: bool) -> io::Result<Arc<dyn DiskFile>> {
        // Written only when it changes, so that readers don't contend for the cache line.
        if !self.recently_used.load(Ordering::Relaxed) {
            self.recently_used.store(true, Ordering::Relaxed);
        }
        let mut state = self.state.lock();
        let handle = loop {
            if let Some(handle) = &state.handle {
                break handle.clone();
            }
            let retirements = state.retirements;
            drop(state);
            let opened = self.cache.with_descriptor(|| self.open_on_disk(mode))?;
            state = self.state.lock();
            // After a retirement, the path may lead to another file.
            if state.retirements == retirements {
                state.handle.get_or_insert(opened);
            }
        };
        state.writing |= to_write;
        let new = !std::mem::replace(&mut state.cached, true);
        drop(state);
        if new {
            self.cache.add(self.weak_self.clone());
        }
        Ok(handle)
    }

    fn open_on_disk(&self, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let disk = &self.cache.disk;
        match (disk.open(&self.path, mode), self.path.parent()) {
            (Err(error), Some(folder))
                if error.kind() == io::ErrorKind::NotFound && mode == OpenMode::Create =>
            {
                disk.create_dir_all(folder)?;
                disk.open(&self.path, mode)
            }
            (opened, _) => opened,
        }
    }

    pub(super) fn handle_if_open(&self) -> Option<Arc<dyn DiskFile>> {
        self.state.lock().handle.clone()
    }

    /// Writes the appends, which cover this range and begin at the end of the file. May defer what does
    /// not fill a write unit.
    ///
    /// If there is no space or no file descriptor, the appends are refused. Then the file is
    /// truncated to its old length and synced, because refused appends must not come back after a
    /// crash.
    pub(super) fn write(
        &self,
        appends: &[Append],
        Range { start, end }: Range<u64>,
        mode: WriteMode,
    ) -> Result<Option<Refusal>, WalError> {
        let _ordinary_write = self.reserve_file.begin_write();
        let mut deferred = self.deferred.upgradable_read();
        if mode != WriteMode::Deferring {
            let mut from = start;
            loop {
                let piece_end = (from + 1).next_multiple_of(MIN_STEP_BYTES);
                let to = if mode == WriteMode::Whole {
                    end
                } else {
                    end.min(piece_end)
                };
                let refusal = self.write_now(&mut deferred, appends, from..to, start)?;
                if refusal.is_some() || to == end {
                    return Ok(refusal);
                }
                from = to;
            }
        }
        let unit = if self.reserve_file.is_half_used() {
            SMALL_WRITE_UNIT_BYTES
        } else {
            WRITE_UNIT_BYTES
        };
        let last_unit = end - end % unit;
        if last_unit <= start {
            if self.defer(&mut deferred, appends, start..end) {
                return Ok(None);
            }
            return self.write_now(&mut deferred, appends, start..end, start);
        }
        let rest_bytes = (end - last_unit) as usize;
        if rest_bytes == 0 || !self.reserve_file.has_room(disk_space_for(rest_bytes)) {
            return self.write_now(&mut deferred, appends, start..end, start);
        }
        let refusal = self.write_now(&mut deferred, appends, start..last_unit, start)?;
        if refusal.is_some() || self.defer(&mut deferred, appends, last_unit..end) {
            return Ok(refusal);
        }
        self.write_now(&mut deferred, appends, last_unit..end, start)
    }

    /// Writes the deferred writes, and a range of the appends. A refusal removes everything from
    /// `refused_from` on.
    fn write_now(
        &self,
        deferred: &mut WriteAccess<'_>,
        appends: &[Append],
        range: Range<u64>,
        refused_from: u64,
    ) -> Result<Option<Refusal>, WalError> {
        let path = self.path.as_path();
        let handle = match self.open(OpenMode::Create, true) {
            Err(error) if is_full_error(&error) => {
                return Ok(Some(Refusal::DiskFull(path.to_owned())));
            }
            Err(error) if is_out_of_descriptors(&error) => {
                return Ok(Some(Refusal::NoDescriptor(path.to_owned())));
            }
            opened => opened.context("open", path)?,
        };
        let from = if deferred.is_empty() {
            range.start
        } else {
            deferred.start()
        };
        let end = range.end;
        let new = parts(appends, range).map(|(_, part)| part);
        let all: Slices<'_> = deferred.slices().chain(new).map(IoSlice::new).collect();
        let written = handle.write_all_at(&all, from);
        drop(all);
        {
            let mut state = self.state.lock();
            state.writes += 1;
            state.writing = false;
        }
        match written {
            Err(error) if is_full_error(&error) => {
                handle
                    .set_len(from.min(refused_from))
                    .context("truncate", path)?;
                self.syncs.run(|| handle.sync_all()).context("sync", path)?;
                Ok(Some(Refusal::DiskFull(path.to_owned())))
            }
            other => {
                other.context("write", path)?;
                self.writeback.add_dirty(from..end);
                self.clear_deferred(deferred);
                Ok(None)
            }
        }
    }

    /// Defers a small append, if the reserve file has space for it and the file is open, so that
    /// writing it later needs neither a descriptor nor a new directory entry. Counts as a write,
    /// which keeps the file open until it is synced.
    fn defer(&self, deferred: &mut WriteAccess<'_>, appends: &[Append], range: Range<u64>) -> bool {
        let bytes = deferred.len() + (range.end - range.start) as usize;
        let space = disk_space_for(bytes) - disk_space_for(deferred.len());
        let mut state = self.state.lock();
        if state.handle.is_none() || !self.reserve_file.reserve(space) {
            return false;
        }
        if deferred.is_empty() && bytes > 0 {
            self.reserve_file.add_file(&self.weak_self);
        }
        state.writes += 1;
        drop(state);
        deferred.with_upgraded(|deferred| deferred.extend(appends, range));
        true
    }

    /// Writes the deferred writes to the file. Returns the number of writes so far, for
    /// `set_synced`.
    pub(super) fn write_deferred(&self) -> io::Result<u64> {
        match self.try_write_deferred() {
            Err(error) if is_full_error(&error) => {
                self.reserve_file.delete_and_write_deferred()?;
                self.try_write_deferred()
            }
            written => written,
        }
    }

    /// Like `write_deferred`, but fails if the disk is full instead of using the reserve file's
    /// space.
    fn try_write_deferred(&self) -> io::Result<u64> {
        let mut deferred = self.deferred.upgradable_read();
        if !deferred.is_empty() {
            let handle = self.handle_if_open();
            let handle = handle.expect("a file with deferred writes stays open until it is synced");
            let all: Slices<'_> = deferred.slices().map(IoSlice::new).collect();
            handle.write_all_at(&all, deferred.start())?;
            drop(all);
            self.writeback.add_dirty(deferred.start()..deferred.end());
            self.clear_deferred(&mut deferred);
        }
        Ok(self.state.lock().writes)
    }

    fn clear_deferred(&self, deferred: &mut WriteAccess<'_>) {
        if deferred.is_empty() {
            return;
        }
        self.reserve_file
            .release(disk_space_for(deferred.len()), &self.weak_self);
        deferred.with_upgraded(DeferredWrites::clear);
    }

    /// Makes all writes so far durable, deferred ones included, but not the file's name.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.sync_writes(self.write_deferred()?)
    }

    /// Makes the writes durable that `write_deferred` has counted.
    pub(super) fn sync_writes(&self, writes: u64) -> io::Result<()> {
        let handle = {
            let state = self.state.lock();
            if state.synced >= writes {
                return Ok(());
            }
            state.handle.clone()
        };
        let handle = match handle {
            Some(handle) => handle,
            None => match self.handle() {
                // The file was retired meanwhile, which has synced it, and then deleted.
                Err(error) if error.kind() == io::ErrorKind::NotFound && self.is_synced(writes) => {
                    return Ok(());
                }
                opened => opened?,
            },
        };
        self.writeback.clear_dirty();
        self.syncs.run(|| handle.sync_data())?;
        self.set_synced(writes);
        Ok(())
    }

    /// Does nothing if the file is closed, because it is synced then.
    pub(super) fn write_pages(&self, step: PageWrite) -> Result<(), WalError> {
        let Some(handle) = self.handle_if_open() else {
            return Ok(());
        };
        let written = self.syncs.run(|| handle.write_pages(step));
        written.context("write back", &self.path)
    }

    pub(super) fn has_unsynced_writes(&self) -> bool {
        let state = self.state.lock();
        state.synced < state.writes
    }

    fn is_synced(&self, writes: u64) -> bool {
        self.state.lock().synced >= writes
    }

    /// Marks the first `writes` writes as durable.
    pub(super) fn set_synced(&self, writes: u64) {
        let mut state = self.state.lock();
        state.synced = state.synced.max(writes);
    }

    pub(super) fn name_state(&self) -> NameState {
        let state = self.state.lock();
        NameState {
            durable: state.names_durable || state.writes == state.writes_at_retire,
            retirements: state.retirements,
        }
    }

    /// Marks the names as durable, unless the file was retired since `name_state` returned this
    /// number of retirements.
    pub(super) fn set_names_durable(&self, retirements: u64) {
        let mut state = self.state.lock();
        state.names_durable |= state.retirements == retirements;
    }

    /// Resets the state after a retirement, because the caller may now change or delete the file.
    pub(super) fn reset_after_retire(&self) {
        assert!(
            self.deferred.upgradable_read().is_empty(),
            "a file has no deferred writes when it is retired"
        );
        let mut state = self.state.lock();
        assert_eq!(
            state.synced, state.writes,
            "a file is synced before it is retired"
        );
        state.handle = None;
        state.names_durable = false;
        state.retirements += 1;
        state.writes_at_retire = state.writes;
    }

    /// Makes the contents and the names of a written file durable. `root` and the directories above
    /// it are durable already.
    pub(super) fn sync_with_names(&self, root: &Path) -> io::Result<()> {
        self.sync()?;
        let names = self.name_state();
        if !names.durable {
            for folder in folders_to_sync(&self.path, root) {
                self.cache.sync_dir(folder)?;
            }
            self.set_names_durable(names.retirements);
        }
        Ok(())
    }
}

impl DeferringFile for WalFile {
    fn write_deferred_within_free_space(&self) -> io::Result<()> {
        self.try_write_deferred().map(drop)
    }
}

impl CachedFile for WalFile {
    fn evict(&self, policy: EvictionPolicy) -> bool {
        // If the lock is taken, the file is in use.
        let Some(mut state) = self.state.try_lock() else {
            return false;
        };
        let unsynced = policy.keep_unsynced && state.synced < state.writes;
        let recently_used =
            self.recently_used.swap(false, Ordering::Relaxed) && policy.keep_recently_used;
        if state.handle.is_some() && (state.writing || unsynced || recently_used) {
            return false;
        }
        let handle = state.handle.take();
        state.cached = false;
        // Closing may wait for the disk.
        drop(state);
        drop(handle);
        true
    }
}

/// Reads the file together with its deferred writes.
impl ReadAt for WalFile {
    fn len(&self) -> io::Result<u64> {
        // Waits for a write in progress, which may still be taken back.
        let deferred = self.deferred.upgradable_read();
        if deferred.is_empty() {
            self.handle()?.len()
        } else {
            Ok(deferred.end())
        }
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.read_with(buffer, position, |buffer| {
            self.handle()?.read_at(buffer, position)
        })
    }

    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.read_with(buffer, position, |buffer| {
            self.handle_without_waiting()?
                .read_cached_at(buffer, position)
        })
    }
}

impl WalFile {
    fn read_with(
        &self,
        buffer: &mut [u8],
        position: u64,
        read: impl FnOnce(&mut [u8]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let in_file = {
            let deferred = self.deferred.read();
            if deferred.is_empty() {
                buffer.len()
            } else if position >= deferred.start() {
                return Ok(deferred.read(buffer, position));
            } else {
                usize::try_from(deferred.start() - position)
                    .map_or(buffer.len(), |bytes| bytes.min(buffer.len()))
            }
        };
        read(&mut buffer[..in_file])
    }
}

/// The directories whose entries lead from `root` to a file. Only the file's own directory if it is
/// outside of `root`.
pub(super) fn folders_to_sync<'a>(
    path: &'a Path,
    root: &'a Path,
) -> impl Iterator<Item = &'a Path> {
    let below = path.starts_with(root);
    let count = if below {
        path.components().count() - root.components().count()
    } else {
        1
    };
    path.ancestors().skip(1).take(count.max(1))
}

/// The directories to sync for several files, without duplicates.
pub(super) fn all_folders<'a>(
    paths: impl Iterator<Item = &'a Path>,
    root: &'a Path,
) -> BTreeSet<&'a Path> {
    paths.flat_map(|path| folders_to_sync(path, root)).collect()
}
