//! The seal tells the checkpoint of a clean shutdown from an older copy. With such a copy, recovery
//! would take the work of retention and compaction for damage. The logs' files can't tell, because a
//! damaged log may keep its old start on purpose.

use std::io;
use std::path::Path;

use chronik_base::io::disk::{Disk, remove_if_there};
use crc_fast::CrcAlgorithm;

use super::LogManager;
use crate::log::checkpoint::{self, Checkpoint};
use crate::log::codec::{Reader, Writer};
use crate::log::error::LogError;
use crate::log::files;
use crate::log::format::FormatFeature;

/// Beside the checkpoint file.
const SEAL_FILE: &str = "log-checkpoint-seal";
const VERSION: u32 = 1;
const MAX_FILE_BYTES: u64 = 4096;

fn seal_of(checkpoint: &Checkpoint) -> Vec<u8> {
    // Not CRC-32C, which is the same for all files that end with their own.
    let checksum = crc_fast::checksum(CrcAlgorithm::Crc64Nvme, &checkpoint::encode(checkpoint));
    let mut writer = Writer::new(VERSION);
    writer.raw(checksum.to_le_bytes());
    writer.finish()
}

/// Whether the last clean shutdown has sealed another checkpoint than the one at `path`. A seal that is
/// missing or damaged says nothing.
pub(in crate::log) fn is_outdated(
    disk: &dyn Disk,
    path: &Path,
    checkpoint: &Checkpoint,
) -> io::Result<bool> {
    let seal = files::read_small(disk, &path.with_file_name(SEAL_FILE), MAX_FILE_BYTES)?;
    let seal = seal.filter(|seal| Reader::new(seal, VERSION).is_some());
    Ok(seal.is_some_and(|seal| seal != seal_of(checkpoint)))
}

/// Loads the checkpoint, or else its copy. One that is outdated is removed, so that no start after a
/// crash trusts it.
pub(super) fn load_checkpoint(
    disk: &dyn Disk,
    path: &Path,
    clean_shutdown: bool,
) -> Result<Option<Checkpoint>, LogError> {
    for path in [path, &checkpoint::copy_path(path)] {
        let loaded = checkpoint::load(disk, path).map_err(LogError::io("reading", path))?;
        let Some(checkpoint) = loaded else { continue };
        let is_outdated = clean_shutdown
            && is_outdated(disk, path, &checkpoint)
                .map_err(LogError::io("reading the seal of", path))?;
        if !is_outdated {
            return Ok(Some(checkpoint));
        }
        tracing::warn!(path = %path.display(), "the log checkpoint is not that of the last shutdown");
        remove_durably(disk, path)?;
    }
    Ok(None)
}

fn remove_durably(disk: &dyn Disk, path: &Path) -> Result<(), LogError> {
    remove_if_there(disk, path).map_err(LogError::io("removing", path))?;
    files::sync_folder(disk, path.parent().expect("it is in a data directory"))
}

impl LogManager {
    /// Seals the checkpoint, which must be saved. Leaves no seal if the disk is full, or while releases
    /// up to 0.2 may open the directory, because they would leave it behind.
    pub(super) fn seal_checkpoint(&self) -> Result<(), LogError> {
        let (disk, path) = (&*self.context.disk, self.root.with_file_name(SEAL_FILE));
        if self.context.format.has(FormatFeature::PurgedEnds) {
            let current = self.context.checkpoints.current();
            let logs = (current.ids()).filter_map(|id| Some((id, current.get(&id)?.clone())));
            let logs: Checkpoint = logs.collect();
            drop(current);
            let written = files::replace_file(disk, &path, &seal_of(&logs));
            match written.map_err(LogError::io("writing", &path)) {
                Err(error) if error.is_retriable() => {
                    tracing::warn!(%error, "the log checkpoint gets no seal");
                }
                other => return other,
            }
        }
        let exists = disk.exists(&path);
        if exists.map_err(LogError::io("looking for", &path))? {
            remove_durably(disk, &path)?;
        }
        Ok(())
    }
}
