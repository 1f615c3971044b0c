//! Checks the directory of a stopped node without changing it.

use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;
use std::sync::Arc;

use chronik_base::io::disk::Disk;
use chronik_base::io::disk::real::RealDisk;
use chronik_core::log::Assignments;
use chronik_core::log::offline_check::{CheckReport, Finding, FindingKind, check_logs};
use chronik_core::raft::storage::RaftWalStorage;
use chronik_core::wal::check_journal;

use super::clean_shutdown::{CLEAN_SHUTDOWN_FILE, read_clean_shutdown};
use super::files::is_empty;
use super::identity::{IDENTITY_FILE, read_both, read_identity};
use super::{DataDirError, JOURNAL_DIR, LOCK_FILE, META, WAL_DIR, io_error};

/// Checks all files of a data directory. No node can start with it meanwhile. Returns `None` if no node
/// has used the directory. `progress` gets the checked bytes and an estimate of all. Blocks.
pub fn verify(
    path: &Path,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Option<CheckReport>, DataDirError> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let _lock = lock_for_reading(path)?;
    match read_identity(&*disk, path) {
        Ok(None) if is_empty(&*disk, &path.join(WAL_DIR))? => return Ok(None),
        Ok(_) | Err(DataDirError::Damaged { .. }) => {}
        Err(error) => return Err(error),
    }
    let is_clean = matches!(read_clean_shutdown(&*disk, path), Ok(Some(_)));
    let mut report = check_logs(&disk, path, is_clean, progress);
    report.findings.extend(verify_node_files(&*disk, path));
    Ok(Some(report))
}

/// Checks what belongs to no partition: the small files, the metadata log and the journal. Blocks.
pub fn verify_node_files(disk: &dyn Disk, path: &Path) -> Vec<Finding> {
    use FindingKind::{Damaged, Rebuildable, Unchecked};
    let mut report = CheckReport::default();
    let mut add = |file: &Path, outcome: Result<Option<String>, DataDirError>| match outcome {
        Ok(None) => {}
        Ok(Some(what)) => report.add(Rebuildable, file, what),
        Err(error) => {
            let is_io = matches!(
                error,
                DataDirError::Io { .. } | DataDirError::Assignments(_)
            );
            let kind = if is_io && !error.is_damage() {
                Unchecked
            } else {
                Damaged
            };
            report.add(kind, file, error.to_string());
        }
    };
    let meta_dir = path.join(WAL_DIR).join(META);
    let stored = read_identity(disk, path)
        .and_then(|stored| stored.ok_or_else(|| DataDirError::NoIdentity(path.to_owned())));
    let has_metadata = match &stored {
        Ok(stored) => stored.formed && stored.metadata_directory.is_none(),
        // If this fails, the directory can't be read, and the findings say so.
        Err(_) => disk.exists(&meta_dir).unwrap_or(false),
    };
    let copies = read_both(disk, path).map(|found| found.finding());
    add(&path.join(IDENTITY_FILE), stored.and(copies));
    let epoch = read_clean_shutdown(disk, path);
    let is_clean = matches!(epoch, Ok(Some(_)));
    let unreadable = epoch.err().map(|error| error.to_string());
    add(&path.join(CLEAN_SHUTDOWN_FILE), Ok(unreadable));
    let assignments = Assignments::finding(disk, path).map_err(DataDirError::from);
    add(&path.join(Assignments::FILE), assignments);
    if has_metadata {
        if let Err(error) = RaftWalStorage::check(disk, &meta_dir, path, is_clean) {
            let kind = if error.is_damage() {
                Damaged
            } else {
                Unchecked
            };
            report.add(kind, &meta_dir, error.to_string());
        }
        if let Err(error) = RaftWalStorage::check_end_mark(disk, path) {
            report.add(
                Rebuildable,
                &path.join(RaftWalStorage::END_FILE),
                error.to_string(),
            );
        }
    }
    let journal = path.join(WAL_DIR).join(JOURNAL_DIR);
    match check_journal(disk, &journal, is_clean) {
        Ok(findings) => {
            for finding in findings {
                let kind = if finding.is_loss {
                    Damaged
                } else {
                    Rebuildable
                };
                report.add(kind, &journal, finding.what);
            }
        }
        Err(error) => report.add(Unchecked, &journal, error.to_string()),
    }
    report.findings
}

/// Unlike [`Disk::lock`], this creates no file, and works on a read-only file system.
fn lock_for_reading(dir: &Path) -> Result<Option<File>, DataDirError> {
    let path = dir.join(LOCK_FILE);
    let file = match File::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        other => other.map_err(io_error("open", &path))?,
    };
    match file.try_lock_shared() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Err(DataDirError::InUse(dir.to_owned())),
        Err(TryLockError::Error(error)) => Err(io_error("lock", &path)(error)),
    }
}
