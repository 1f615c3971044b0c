//! Recovery: replays the appends in the journal to their files.
//!
//! After a power loss, files that were synced only through the journal may be too short or have
//! holes. `scan` finds the live rounds and any damage, and `replay` writes their appends again.
//! Damage never prevents a start: the loss is noted, and the damaged files leave the journal.

mod discarded;
mod file_scan;
mod replay;
mod scan;

use std::io;
use std::path::Path;

use chronik_base::io::disk::{Disk, OpenMode, create_dir_durably, remove_if_there};

pub use self::discarded::{DiscardedAppend, DiscardedRounds};
use self::file_scan::{Condition, ScannedFile};
use self::scan::JournalScan;
use super::journal::ALIGNMENT;
use super::journal::progress::{Progress, ProgressFile};
use super::journal::ring::{self, ExistingFiles, FIRST_FILE_BYTES, JournalFile, MIN_FILE_BYTES};
use super::{IoContext, WalError, WalOptions};

/// Where journal files that have lost rounds are kept, in the data directory.
const DAMAGED_DIR: &str = "damaged/journal";

/// The number of files in it.
const MAX_KEPT_FILES: usize = 2;

/// The result of a recovery.
pub(super) struct RecoveredJournal {
    pub(super) existing: ExistingFiles,
    pub(super) progress: ProgressFile,
    /// The largest file id in the journal.
    pub(super) last_id: u64,
    /// Whether the journal had rounds. Then the next generation must durably mark them as spent
    /// before any file is changed.
    pub(super) had_rounds: bool,
    pub(super) discarded: DiscardedRounds,
}

/// A damage of the journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JournalFinding {
    /// A sentence.
    pub what: String,
    /// Whether it may have cost acknowledged appends.
    pub is_loss: bool,
}

/// Checks the journal in `dir`, which no process may have open, and changes nothing. Returns each
/// damage. What a crash leaves is none. `was_clean_shutdown` is as in
/// [`WalOptions`].
pub fn check_journal(
    disk: &dyn Disk,
    dir: &Path,
    was_clean_shutdown: bool,
) -> Result<Vec<JournalFinding>, WalError> {
    let mut scan = JournalScan::read(disk, dir, was_clean_shutdown)?;
    if scan.progress.may_lack_end {
        let what = format!(
            "{} was damaged before an earlier start; acknowledged appends may be lost",
            dir.display()
        );
        scan.findings.push(JournalFinding {
            what,
            is_loss: true,
        });
    }
    Ok(scan.findings)
}

/// Replays the journal in `dir`. Afterwards every live append is in its file and synced, unless the
/// result says that appends may be lost.
pub(super) fn recover(
    disk: &dyn Disk,
    dir: &Path,
    root: &Path,
    options: &WalOptions,
) -> Result<RecoveredJournal, WalError> {
    disk.create_dir_all(dir).context("create directory", dir)?;
    let scan = JournalScan::read(disk, dir, options.was_clean_shutdown)?;
    for finding in scan.findings.iter().map(|it| &it.what) {
        if scan.has_loss {
            tracing::error!(%finding, "the commit journal is damaged");
        } else {
            tracing::warn!(%finding, "the commit journal is damaged, but no append is lost");
        }
    }
    // The last process may have been killed after creating these files and directories and before
    // syncing their names. Rounds are written only to files with durable names.
    if scan.files.first().is_none_or(|it| it.generation() == 0) {
        for folder in dir.ancestors().take(4) {
            disk.sync_dir(folder).context("sync directory", folder)?;
        }
    }
    // The first journal file is created before the first append. Without one, no file was ever
    // written.
    if !scan.is_clean && (!scan.files.is_empty() || scan.has_loss) {
        // A killed process leaves data in the page cache that the journal does not cover. It must
        // be durable before new data relies on it.
        disk.sync_filesystem(root)
            .context("sync the file system of", root)?;
    }
    replay::replay(&scan, disk, root, options.open_files)?;
    let discarded = discarded::find_discarded(&scan, disk, root)?;
    // From here on the journal's files are not needed, not even as the evidence of a loss.
    let next_generation = scan.next_generation();
    let progress = Progress {
        spent: next_generation,
        may_lack_end: scan.has_loss || scan.progress.may_lack_end,
        ..scan.progress
    };
    let progress = ProgressFile::create(disk, dir, progress)?;
    let mut files = Vec::new();
    for file in &scan.files {
        if file.condition == Condition::Lossy {
            set_aside(disk, root, &file.path, next_generation);
        }
        files.extend(reuse_or_remove(disk, dir, file)?);
    }
    let last_round = scan.files.iter().map(ScannedFile::last_round).max();
    let ids = scan.files.iter().flat_map(|file| file.mentions.keys());
    Ok(RecoveredJournal {
        existing: ExistingFiles {
            files,
            next_generation,
            next_round: last_round.unwrap_or(0) + 1,
            next_file: scan.next_file,
        },
        progress,
        last_id: ids.map(|id| id.0).max().unwrap_or(0),
        had_rounds: scan.newest_generation() > 0,
        discarded,
    })
}

/// Opens a file for new rounds. Removes it if it is damaged, or if its creation was interrupted.
fn reuse_or_remove(
    disk: &dyn Disk,
    dir: &Path,
    file: &ScannedFile,
) -> Result<Option<JournalFile>, WalError> {
    let path = &file.path;
    let capacity = file.length / ALIGNMENT * ALIGNMENT;
    if file.condition != Condition::Intact || capacity < MIN_FILE_BYTES {
        remove_if_there(disk, path).context("remove", path)?;
        disk.sync_dir(dir).context("sync directory", dir)?;
        return Ok(None);
    }
    let mut generation = file.generation();
    if !file.has_first_round() && !file.is_blank {
        ring::wipe(disk, path, file.length).context("wipe", path)?;
        generation = 0;
    }
    Ok(Some(JournalFile {
        path: path.clone(),
        handle: disk.open(path, OpenMode::Direct).context("open", path)?,
        capacity,
        generation,
    }))
}

/// Moves a journal file to [`DAMAGED_DIR`], if that is possible. `generation` orders the files there.
fn set_aside(disk: &dyn Disk, root: &Path, path: &Path, generation: u64) {
    let folder = root.parent().unwrap_or(root).join(DAMAGED_DIR);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let to = folder.join(format!("{generation:020}-{name}"));
    let moved = || {
        // The journal may need the file's space for a new one.
        if disk.free_bytes(root)? < 2 * FIRST_FILE_BYTES {
            return Err(io::Error::from(io::ErrorKind::StorageFull));
        }
        create_dir_durably(disk, &folder)?;
        let mut older: Vec<String> = disk.list(&folder)?.into_iter().map(|it| it.name).collect();
        older.sort_unstable();
        for name in older.iter().rev().skip(MAX_KEPT_FILES - 1) {
            disk.remove_file(&folder.join(name))?;
        }
        disk.rename(path, &to)?;
        disk.sync_dir(&folder)
    };
    match moved() {
        Ok(()) => tracing::warn!(path = %to.display(), "a damaged journal file is kept"),
        Err(error) => {
            tracing::error!(path = %path.display(), %error, "a damaged journal file can't be kept");
        }
    }
}
