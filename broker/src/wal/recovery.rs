//! Recovery: replays the appends in the journal to their files.
//!
//! After a power loss, files that were synced only through the journal may be too short or have
//! holes. The replay writes every live append again, in order, and then syncs the files. Appends to
//! a retired file are not replayed: the file was synced, and may have been truncated, replaced or
//! deleted since, so old bytes could overwrite newer ones.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_base::io::disk::{Disk, DiskFile, OpenMode};

use super::file::{MAX_FILES_SYNCED_SINGLY, all_folders};
use super::journal::ring::{self, ExistingFiles, JournalFile, MIN_FILE_BYTES, file_number};
use super::journal::{self, ALIGNMENT, Entry, FileId, Position, Round};
use super::{IoContext, WalError};

/// The result of a recovery.
pub(super) struct RecoveredJournal {
    pub(super) existing: ExistingFiles,
    /// The largest file id in the journal.
    pub(super) last_id: u64,
    /// Whether the journal had rounds. Then the next generation must durably mark them as spent
    /// before any file is changed.
    pub(super) had_rounds: bool,
}

/// The rounds of one journal file.
struct GenerationFile {
    path: PathBuf,
    first_round: u64,
    last_round: u64,
}

/// The result of the first pass over the journal, before anything is replayed.
#[derive(Default)]
struct JournalScan {
    generations: BTreeMap<u64, GenerationFile>,
    retired: HashSet<FileId>,
    /// The end of each file according to the journal.
    ends: HashMap<FileId, u64>,
    last_id: u64,
    spent: Option<Position>,
    clean: bool,
}

/// Replays the journal in `dir`. Afterwards every live append is in its file and synced.
pub(super) fn recover(
    disk: &dyn Disk,
    dir: &Path,
    root: &Path,
    open_files: usize,
) -> Result<RecoveredJournal, WalError> {
    disk.create_dir_all(dir).context("create directory", dir)?;
    let (files, next_file) = journal_files(disk, dir)?;
    let mut scan = JournalScan::default();
    let mut existing = Vec::new();
    let mut unreadable = Vec::new();
    // The first journal file is created before the first append. Without one, no file was ever
    // written.
    let used = !files.is_empty();
    for (path, handle) in files {
        let bytes = read_whole(handle.as_ref()).context("read", &path)?;
        let generation = scan.add_file(&path, &bytes)?;
        let capacity = bytes.len() as u64 / ALIGNMENT * ALIGNMENT;
        if generation == 0 && capacity < MIN_FILE_BYTES {
            // The creation of the file was interrupted.
            disk.remove_file(&path).context("remove", &path)?;
        } else {
            if generation == 0 && bytes.iter().any(|byte| *byte != 0) {
                unreadable.push((path.clone(), bytes.len() as u64));
            }
            existing.push((path, capacity, generation));
        }
    }
    scan.check_unbroken()?;
    // The last process may have been killed after creating these files and directories and before
    // syncing their names. Rounds are written only to files with durable names.
    if existing.iter().any(|(_, _, generation)| *generation == 0) || scan.generations.is_empty() {
        for folder in dir.ancestors().take(4) {
            disk.sync_dir(folder).context("sync directory", folder)?;
        }
    }
    if !scan.clean && used {
        // A killed process leaves data in the page cache that the journal does not cover. It must
        // be durable before new data relies on it.
        disk.sync_filesystem(root)
            .context("sync the file system of", root)?;
    }
    if !scan.clean {
        scan.replay(disk, root, open_files)?;
    }
    for (path, bytes) in unreadable {
        ring::wipe(disk, &path, bytes).context("wipe", &path)?;
    }
    let files = existing.into_iter().map(|(path, capacity, generation)| {
        let handle = disk.open(&path, OpenMode::Direct).context("open", &path)?;
        Ok(JournalFile {
            path,
            handle,
            capacity,
            generation,
        })
    });
    let files = files.collect::<Result<Vec<_>, WalError>>()?;
    let next_round = scan
        .generations
        .values()
        .map(|generation| generation.last_round)
        .max()
        .unwrap_or(0)
        + 1;
    let next_generation = scan.generations.keys().max().unwrap_or(&0) + 1;
    Ok(RecoveredJournal {
        existing: ExistingFiles {
            files,
            next_generation,
            next_round,
            next_file,
        },
        last_id: scan.last_id,
        had_rounds: !scan.generations.is_empty(),
    })
}

type OpenFiles = Vec<(PathBuf, Arc<dyn DiskFile>)>;

/// The journal files, and the number for the next one.
fn journal_files(disk: &dyn Disk, dir: &Path) -> Result<(OpenFiles, u64), WalError> {
    let mut files = Vec::new();
    let mut next = 1;
    for entry in disk.list(dir).context("list", dir)? {
        if let Some(number) = file_number(&entry.name) {
            let path = dir.join(&entry.name);
            let handle = disk.open(&path, OpenMode::Read).context("open", &path)?;
            files.push((path, handle));
            next = next.max(number + 1);
        }
    }
    files.sort_by(|(one, _), (other, _)| one.cmp(other));
    Ok((files, next))
}

fn read_whole(file: &dyn DiskFile) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; file.len()? as usize];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

impl JournalScan {
    /// Adds a journal file. Returns its generation, or 0 if it has no rounds.
    fn add_file(&mut self, path: &Path, bytes: &[u8]) -> Result<u64, WalError> {
        let mut rounds = journal::read(bytes);
        let Some(first) = rounds.next() else {
            return Ok(0);
        };
        let generation = first.position.generation;
        let mut last = first;
        self.add_round(&first);
        for round in rounds {
            self.add_round(&round);
            last = round;
        }
        if self
            .generations
            .last_key_value()
            .is_none_or(|(newest, _)| *newest < generation)
        {
            self.clean = last.clean;
        }
        let read = GenerationFile {
            path: path.to_owned(),
            first_round: first.number,
            last_round: last.number,
        };
        if let Some(twin) = self.generations.insert(generation, read) {
            let what = format!(
                "it has generation {generation}, and so has {}",
                twin.path.display()
            );
            return Err(WalError::Corrupt {
                path: path.to_owned(),
                what,
            });
        }
        Ok(generation)
    }

    fn add_round(&mut self, round: &Round<'_>) {
        self.spent = self.spent.max(Some(round.spent));
        for entry in round.entries() {
            let (id, end) = match entry {
                Entry::Registered { file, .. } => (file, 0),
                Entry::Appended {
                    file,
                    position,
                    data,
                } => (file, position + data.len() as u64),
                Entry::Synced {
                    file,
                    position,
                    length,
                } => (file, position.saturating_add(length)),
                Entry::Retired { file } => {
                    self.retired.insert(file);
                    (file, 0)
                }
            };
            let known = self.ends.entry(id).or_default();
            *known = end.max(*known);
            self.last_id = self.last_id.max(id.0);
        }
    }

    fn spent(&self) -> Position {
        self.spent.unwrap_or(Position::START)
    }

    /// Checks that no round is missing between the oldest live generation and the newest. None can
    /// be missing after a crash, because all rounds of a file were synced before the next file got one.
    fn check_unbroken(&self) -> Result<(), WalError> {
        let mut last: Option<&GenerationFile> = None;
        for generation in self
            .generations
            .range(self.spent().generation..)
            .map(|(_, generation)| generation)
        {
            if let Some(before) = last
                && before.last_round + 1 != generation.first_round
            {
                let what = format!(
                    "it ends at round {} and {} begins at round {}; acknowledged appends between them are lost. \
                     To start without the appends in the journal, move its directory away",
                    before.last_round,
                    generation.path.display(),
                    generation.first_round
                );
                return Err(WalError::Corrupt {
                    path: before.path.clone(),
                    what,
                });
            }
            last = Some(generation);
        }
        Ok(())
    }

    fn replay(&self, disk: &dyn Disk, root: &Path, open_files: usize) -> Result<(), WalError> {
        let generations = || {
            self.generations
                .range(self.spent().generation..)
                .map(|(_, generation)| generation)
        };
        let Some(first) = generations().next() else {
            return Ok(());
        };
        let syncfs_handle = disk
            .open(&first.path, OpenMode::Read)
            .context("open", &first.path)?;
        let limit = open_files.max(1);
        let mut targets = ReplayTargets {
            disk,
            root,
            syncfs_handle,
            limit,
            open: BTreeMap::new(),
            paths: BTreeSet::new(),
        };
        let mut appends = 0_u64;
        for generation in generations() {
            let path = &generation.path;
            let bytes = disk
                .open(path, OpenMode::Read)
                .and_then(|file| read_whole(file.as_ref()));
            let bytes = bytes.context("read", path)?;
            let mut paths: HashMap<FileId, PathBuf> = HashMap::new();
            for round in journal::read(&bytes) {
                let live = round.position >= self.spent();
                for entry in round.entries() {
                    match entry {
                        Entry::Registered { file, path } => {
                            paths.insert(file, root.join(path));
                        }
                        Entry::Appended {
                            file,
                            position,
                            data,
                        } if live && !self.retired.contains(&file) => {
                            let path = paths
                                .get(&file)
                                .ok_or_else(|| unregistered(&generation.path, file))?;
                            if position == 0 {
                                targets.truncate(path, self.ends[&file])?;
                            }
                            targets.write(path, position, data)?;
                            appends += 1;
                        }
                        Entry::Appended { .. } | Entry::Synced { .. } | Entry::Retired { .. } => {}
                    }
                }
            }
        }
        targets.sync_all()?;
        if appends > 0 {
            tracing::info!(
                appends,
                files = targets.paths.len(),
                "replayed the commit journal"
            );
        }
        Ok(())
    }
}

fn unregistered(path: &Path, file: FileId) -> WalError {
    WalError::Corrupt {
        path: path.to_owned(),
        what: format!("it registers no path for file {}", file.0),
    }
}

/// The files to which the replay writes.
struct ReplayTargets<'a> {
    disk: &'a dyn Disk,
    root: &'a Path,
    /// Handle for `syncfs`. Opened before the first write, so that its sync reports every writeback
    /// error.
    syncfs_handle: Arc<dyn DiskFile>,
    /// Maximum number of open files.
    limit: usize,
    open: BTreeMap<PathBuf, Arc<dyn DiskFile>>,
    paths: BTreeSet<PathBuf>,
}

impl ReplayTargets<'_> {
    fn open(&mut self, path: &Path) -> Result<&dyn DiskFile, WalError> {
        if !self.open.contains_key(path) {
            if self.open.len() >= self.limit {
                self.open.clear();
            }
            if let Some(folder) = path.parent() {
                self.disk
                    .create_dir_all(folder)
                    .context("create directory", folder)?;
            }
            let file = self
                .disk
                .open(path, OpenMode::Create)
                .context("open", path)?;
            self.open.insert(path.to_owned(), file);
            self.paths.insert(path.to_owned());
        }
        Ok(self.open[path].as_ref())
    }

    /// Truncates a file to `end` before its first bytes are replayed. A power loss may have undone
    /// the removal of an older file of the same name, or may have kept bytes that were never
    /// acknowledged. The journal covers neither.
    fn truncate(&mut self, path: &Path, end: u64) -> Result<(), WalError> {
        let file = self.open(path)?;
        if file.len().context("read the length of", path)? > end {
            file.set_len(end).context("truncate", path)?;
        }
        Ok(())
    }

    fn write(&mut self, path: &Path, position: u64, data: &[u8]) -> Result<(), WalError> {
        self.open(path)?
            .write_all_at(&[IoSlice::new(data)], position)
            .context("replay to", path)
    }

    fn sync_all(&self) -> Result<(), WalError> {
        if self.paths.len() > self.open.len().min(MAX_FILES_SYNCED_SINGLY) {
            let synced = if self.disk.syncfs_reports_errors() {
                self.syncfs_handle.sync_filesystem()
            } else {
                self.disk.sync_filesystem(self.root)
            };
            return synced.context("sync the file system of", self.root);
        }
        for (path, file) in &self.open {
            file.sync_data().context("sync", path)?;
        }
        for folder in all_folders(self.paths.iter().map(PathBuf::as_path), self.root) {
            self.disk
                .sync_dir(folder)
                .context("sync directory", folder)?;
        }
        Ok(())
    }
}
