//! Writes the live appends of the journal to their files again, in order, and syncs the files.
//!
//! Appends to a retired file are not replayed: the file was synced, and may have been truncated,
//! replaced or deleted since, so old bytes could overwrite newer ones. If rounds are lost, so may a
//! retirement be. A file without an entry after them is therefore only completed.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_base::io::disk::{BLOCK_BYTES, Disk, DiskFile, OpenMode};
use rustix::io::Errno;

use super::file_scan::{Contents, ScannedFile, unless_damaged};
use super::scan::JournalScan;
use crate::wal::file::{MAX_FILES_SYNCED_SINGLY, all_folders};
use crate::wal::journal::{self, Entry, FileId};
use crate::wal::{IoContext, WalError};

/// How the appends of a file id are replayed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Treatment {
    Overwrite,
    /// The journal has all of the file if it has its first append. A power loss may have undone the
    /// removal of an older file of the same name, so the file is cut where it has other bytes.
    ReplaceOlderFile,
    /// It may have been retired. It gets only bytes that it lacks, while the others agree.
    Complete,
    Skip,
}

struct Target {
    path: PathBuf,
    treatment: Treatment,
    has_appends: bool,
}

/// The files that may get appends.
fn targets(scan: &JournalScan, root: &Path) -> HashMap<FileId, Target> {
    let mut newest_ids = HashMap::new();
    let mut targets = HashMap::new();
    for (id, mentions) in scan.mentions.iter().rev() {
        let Some(path) = &mentions.path else { continue };
        let is_newest = *newest_ids.entry(path).or_insert(id) == id;
        let treatment = match scan.lost_until {
            _ if mentions.is_retired => continue,
            None if !mentions.was_synced_directly => Treatment::ReplaceOlderFile,
            // A path gets another id only after a retirement.
            Some(lost) if mentions.last < lost && !is_newest => continue,
            Some(lost) if mentions.last < lost => Treatment::Complete,
            _ => Treatment::Overwrite,
        };
        let target = Target {
            path: root.join(path),
            treatment,
            has_appends: false,
        };
        targets.insert(*id, target);
    }
    targets
}

/// Afterwards every live append that is safe to replay is in its file and synced.
pub(super) fn replay(
    scan: &JournalScan,
    disk: &dyn Disk,
    root: &Path,
    open_files: usize,
) -> Result<(), WalError> {
    let is_live = |file: &&ScannedFile| file.generation() >= scan.spent.generation.max(1);
    let live: Vec<&ScannedFile> = scan.files.iter().filter(is_live).collect();
    let Some(first) = live.first() else {
        return Ok(());
    };
    let syncfs_handle = disk
        .open(&first.path, OpenMode::Read)
        .context("open", &first.path)?;
    let mut files = ReplayTargets {
        disk,
        root,
        syncfs_handle,
        limit: open_files.max(1),
        open: BTreeMap::new(),
        paths: BTreeSet::new(),
    };
    let mut targets = targets(scan, root);
    let mut appends = 0_u64;
    for journal_file in live {
        let path = &journal_file.path;
        let bytes = Contents::read(disk, path).context("read", path)?.bytes;
        let runs = journal_file.runs.iter();
        for run in runs.filter(|run| run.start < scan.torn_from) {
            let mut rounds = journal::read_from(&bytes, run.start.byte);
            for _ in run.first_round..=run.last_round {
                // The next start finds out what is missing.
                let changed = || io::Error::other("a round has become unreadable");
                let round = rounds.next().ok_or_else(changed).context("read", path)?;
                for entry in round.entries().filter(|_| round.position >= scan.spent) {
                    if let Entry::Appended {
                        file,
                        position,
                        data,
                    } = entry
                        && let Some(target) = targets.get_mut(&file)
                        && files.prepare(target, position, data)?
                    {
                        files.write(&target.path, position, data)?;
                        appends += 1;
                    }
                }
            }
        }
    }
    files.sync_all()?;
    if appends > 0 {
        tracing::info!(
            appends,
            files = files.paths.len(),
            "replayed the commit journal"
        );
    }
    Ok(())
}

/// Whether a file has the bytes of an append, as far as it has any. A power loss leaves zeros in
/// the place of those that it takes.
fn agrees(file: &dyn DiskFile, length: u64, position: u64, data: &[u8]) -> io::Result<bool> {
    let mut found = vec![0; length.saturating_sub(position).min(data.len() as u64) as usize];
    let read = unless_damaged(file.read_exact_at(&mut found, position))?;
    let is_kept_or_lost = |(found, byte): (&u8, &u8)| found == byte || *found == 0;
    let agrees = data.starts_with(&found) || found.iter().zip(data).all(is_kept_or_lost);
    Ok(read.is_some() && agrees)
}

/// Overwrites the block with this byte if the device works, but can't read it. Its new bytes are not
/// zeros, so that they count as damage, and not as a torn write.
fn replace_if_unreadable(file: &dyn DiskFile, path: &Path, byte: u64) -> io::Result<()> {
    let (start, length) = (byte - byte % BLOCK_BYTES, file.len()?);
    let mut block = [0; BLOCK_BYTES as usize];
    let used = length.saturating_sub(start).min(BLOCK_BYTES) as usize;
    file.sync_all()?;
    if unless_damaged(file.read_exact_at(&mut block[..used], start))?.is_some() {
        return Ok(());
    }
    tracing::error!(path = %path.display(), position = start, "a block cannot be read, and is overwritten");
    block.fill(0xff);
    file.write_all_at(&[IoSlice::new(&block)], start)?;
    file.set_len(length)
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

    /// Prepares a file for an append. Returns whether the append may be written.
    fn prepare(
        &mut self,
        target: &mut Target,
        position: u64,
        data: &[u8],
    ) -> Result<bool, WalError> {
        let path = &target.path;
        if !std::mem::replace(&mut target.has_appends, true) {
            target.treatment = match target.treatment {
                Treatment::ReplaceOlderFile if position > 0 => Treatment::Overwrite,
                Treatment::Complete if !self.disk.exists(path).context("look for", path)? => {
                    Treatment::Skip
                }
                other => other,
            };
        }
        if matches!(target.treatment, Treatment::Overwrite | Treatment::Skip) {
            return Ok(target.treatment == Treatment::Overwrite);
        }
        let file = self.open(path)?;
        let length = file.len().context("read the length of", path)?;
        let agrees = agrees(file, length, position, data).context("read", path)?;
        match target.treatment {
            Treatment::Complete if !agrees || position > length => {
                target.treatment = Treatment::Skip;
            }
            Treatment::ReplaceOlderFile if !agrees => {
                // Synced before the bytes that tell the files apart are overwritten.
                let cut = file.set_len(position).and_then(|()| file.sync_data());
                cut.context("truncate", path)?;
                target.treatment = Treatment::Overwrite;
            }
            _ => {}
        }
        Ok(target.treatment != Treatment::Skip)
    }

    fn write(&mut self, path: &Path, position: u64, data: &[u8]) -> Result<(), WalError> {
        let file = self.open(path)?;
        let write = || file.write_all_at(&[IoSlice::new(data)], position);
        match write() {
            Err(error) if Errno::from_io_error(&error) == Some(Errno::IO) => {}
            written => return written.context("replay to", path),
        }
        // The kernel reads a block before it changes a part of it.
        for byte in [position, position + data.len().saturating_sub(1) as u64] {
            replace_if_unreadable(file, path, byte).context("replace a block of", path)?;
        }
        write().context("replay to", path)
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
