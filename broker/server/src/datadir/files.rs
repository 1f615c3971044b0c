//! Reads and atomically replaces small files in the data directory.

use std::path::Path;

use chronik_base::io::disk::{Disk, OpenMode, replace_file};

use super::{DataDirError, io_error};

/// Whether a directory is empty or does not exist.
pub(super) fn is_empty(disk: &dyn Disk, dir: &Path) -> Result<bool, DataDirError> {
    if !disk.exists(dir).map_err(io_error("look for", dir))? {
        return Ok(true);
    }
    Ok(disk.list(dir).map_err(io_error("list", dir))?.is_empty())
}

/// The contents of a file; `None` if it does not exist.
pub(super) fn read(disk: &dyn Disk, path: &Path) -> Result<Option<Vec<u8>>, DataDirError> {
    if !disk.exists(path).map_err(io_error("look for", path))? {
        return Ok(None);
    }
    let file = disk
        .open(path, OpenMode::Read)
        .map_err(io_error("open", path))?;
    let mut bytes = vec![0; file.len().map_err(io_error("read the length of", path))? as usize];
    file.read_exact_at(&mut bytes, 0)
        .map_err(io_error("read", path))?;
    Ok(Some(bytes))
}

/// Replaces a file atomically and durably.
pub(super) fn replace(
    disk: &dyn Disk,
    dir: &Path,
    name: &str,
    contents: &[u8],
) -> Result<(), DataDirError> {
    let (path, temporary) = (dir.join(name), dir.join(format!("{name}.tmp")));
    replace_file(disk, &path, &temporary, &[contents]).map_err(io_error("write", &path))
}
