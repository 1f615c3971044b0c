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
use crate::log::recovery::CheckpointStatus;

/// Beside the checkpoint file.
const SEAL_FILE: &str = "log-checkpoint-seal";
const FIRST_VERSION: u32 = 1;
/// Has the same fields, and tells that the checkpoint had a copy.
const VERSION_WITH_COPY: u32 = 2;
const MAX_FILE_BYTES: u64 = 4096;

fn seal_of(checkpoint: &Checkpoint, version: u32) -> Vec<u8> {
    // Not CRC-32C, which is the same for all files that end with their own.
    let checksum = crc_fast::checksum(CrcAlgorithm::Crc64Nvme, &checkpoint::encode(checkpoint));
    let mut writer = Writer::new(version);
    writer.raw(checksum.to_le_bytes());
    writer.finish()
}

/// What the seal says about a checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::log) enum SealCheck {
    /// It is the sealed one. A seal that is missing or damaged accepts any checkpoint.
    Accepted,
    /// The shutdown has sealed another one, and may have written no copy.
    Outdated,
    /// The shutdown has sealed another one, and has written a copy too.
    OutdatedBesideCopy,
}

/// Compares a checkpoint with the seal that is beside `path`.
pub(in crate::log) fn check_seal(
    disk: &dyn Disk,
    path: &Path,
    checkpoint: &Checkpoint,
) -> io::Result<SealCheck> {
    let seal = files::read_small(disk, &path.with_file_name(SEAL_FILE), MAX_FILE_BYTES)?;
    let seal = seal.unwrap_or_default();
    Ok(match Reader::new(&seal, VERSION_WITH_COPY) {
        None => SealCheck::Accepted,
        Some((_, version)) if seal == seal_of(checkpoint, version) => SealCheck::Accepted,
        Some((_, VERSION_WITH_COPY)) => SealCheck::OutdatedBesideCopy,
        Some(_) => SealCheck::Outdated,
    })
}

/// Loads the checkpoint, or else its copy. One that is outdated is removed, so that no start after a
/// crash trusts it.
///
/// If neither of the two is the sealed one, the directory mixes two moments, and segments may be missing
/// too. Without a checkpoint, they would pass for gaps of compaction. So it is used as after a crash.
pub(super) fn load_checkpoint(
    disk: &dyn Disk,
    path: &Path,
    clean_shutdown: bool,
) -> Result<(Checkpoint, CheckpointStatus), LogError> {
    let mut chosen = (Checkpoint::new(), CheckpointStatus::Missing);
    let (copy_path, mut outdated) = (checkpoint::copy_path(path), Vec::new());
    for path in [path, &copy_path] {
        let loaded = checkpoint::load(disk, path).map_err(LogError::io("reading", path))?;
        let Some(checkpoint) = loaded else { continue };
        if !clean_shutdown {
            return Ok((checkpoint, CheckpointStatus::Valid));
        }
        let check = check_seal(disk, path, &checkpoint);
        let check = check.map_err(LogError::io("reading the seal of", path))?;
        if check == SealCheck::Accepted {
            chosen = (checkpoint, CheckpointStatus::CleanShutdown);
            break;
        }
        tracing::warn!(path = %path.display(), "the log checkpoint is not that of the last shutdown");
        outdated.push(path);
        if check == SealCheck::OutdatedBesideCopy && chosen.1 == CheckpointStatus::Missing {
            chosen = (checkpoint, CheckpointStatus::Valid);
        }
    }
    if chosen.1 != CheckpointStatus::Valid {
        (outdated.into_iter()).try_for_each(|path| remove_durably(disk, path))?;
    }
    Ok(chosen)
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
            let version = if self.context.format.has(FormatFeature::SealOfCopy) {
                VERSION_WITH_COPY
            } else {
                FIRST_VERSION
            };
            let written = files::replace_file(disk, &path, &seal_of(&logs, version));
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
