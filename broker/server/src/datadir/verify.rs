//! Checks the directory of a stopped node without changing it.

use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;
use std::sync::Arc;

use chronik_base::io::disk::Disk;
use chronik_base::io::disk::real::RealDisk;
use chronik_core::log::offline_check::{CheckReport, FindingKind, check_logs};

use super::files::is_empty;
use super::identity::{IDENTITY_FILE, read_identity};
use super::{CLEAN_SHUTDOWN_FILE, DataDirError, LOCK_FILE, META, WAL_DIR, io_error};

/// Checks all files of a data directory. No node can start with it meanwhile. Returns `None` if no node
/// has used the directory. `progress` gets the checked bytes and an estimate of all. Blocks.
pub fn verify(
    path: &Path,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Option<CheckReport>, DataDirError> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let _lock = lock_for_reading(path)?;
    let identity = match read_identity(&*disk, path) {
        Ok(Some(identity)) => Ok(identity),
        Ok(None) if is_empty(&*disk, &path.join(WAL_DIR))? => return Ok(None),
        Ok(None) => Err("the file is missing".to_owned()),
        Err(DataDirError::Damaged { what, .. }) => Err(what),
        Err(error) => return Err(error),
    };
    let is_clean = disk.exists(&path.join(CLEAN_SHUTDOWN_FILE));
    let is_clean = is_clean.map_err(io_error("look in", path))?;
    let mut report = check_logs(&disk, path, is_clean, progress);
    let meta_dir = path.join(WAL_DIR).join(META);
    let has_metadata = !is_empty(&*disk, &meta_dir)?;
    match identity {
        Ok(it) if it.formed && it.metadata_directory.is_none() && !has_metadata => {
            report.add(FindingKind::Damaged, &meta_dir, "the metadata is missing");
        }
        Ok(_) => {}
        Err(what) => report.add(FindingKind::Damaged, &path.join(IDENTITY_FILE), what),
    }
    // The journal and the metadata log are not checked.
    Ok(Some(report))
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
