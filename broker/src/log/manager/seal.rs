//! The seal tells the checkpoint of a clean shutdown from an older copy. With such a copy, recovery
//! would take the work of retention and compaction for damage. The logs' files can't tell, because a
//! damaged log may keep its old start on purpose.
//!
//! It also repeats that logs are not verified, which would otherwise be forgotten if one file went missing.

use std::io;
use std::path::Path;

use chronik_base::ids::Offset;
use chronik_base::io::disk::{Disk, OpenMode, remove_if_there};
use crc_fast::CrcAlgorithm;

use super::LogManager;
use super::loading::find_partition_folders;
use crate::log::checkpoint::{self, Checkpoint};
use crate::log::codec::{Reader, Writer};
use crate::log::error::LogError;
use crate::log::files;
use crate::log::format::FormatFeature;
use crate::log::health::EndState;
use crate::log::recovery::CheckpointStatus;

/// Beside the checkpoint file.
const SEAL_FILE: &str = "log-checkpoint-seal";
const FIRST_VERSION: u32 = 1;
const VERSION_WITH_SEGMENTS: u32 = 2;
const UNVERIFIED_MARK: [u8; 1] = [1];
const MAX_FILE_BYTES: u64 = 4096;

/// What a clean shutdown has left.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Seal {
    /// The checksum of the checkpoint.
    checkpoint: u64,
    /// That of the segments' names and lengths, from format 6 on.
    segments: Option<u64>,
    /// Whether a log had yet to be compared with other replicas. Recorded with `segments`.
    has_unverified_ends: bool,
}

pub(super) struct LoadedCheckpoint {
    pub(super) checkpoint: Checkpoint,
    pub(super) status: CheckpointStatus,
    /// Whether the logs were verified at the shutdown. `None` without a seal.
    pub(super) were_ends_verified: Option<bool>,
}

/// Not CRC-32C, which is the same for all files that end with their own.
fn checksum(bytes: &[u8]) -> u64 {
    crc_fast::checksum(CrcAlgorithm::Crc64Nvme, bytes)
}

/// The checksum of segments in any order, each with its base and its length. Empty ones may have no file.
fn checksum_of_segments(segments: impl IntoIterator<Item = (Offset, u64)>) -> u64 {
    let with_records = segments.into_iter().filter(|(_, length)| *length > 0);
    let each = with_records.map(|(base, length)| {
        checksum([base.get().to_le_bytes(), length.to_le_bytes()].as_flattened())
    });
    each.fold(0, u64::wrapping_add)
}

impl Seal {
    fn encode(self) -> Vec<u8> {
        let mut writer = Writer::new(
            self.segments
                .map_or(FIRST_VERSION, |_| VERSION_WITH_SEGMENTS),
        );
        for field in [self.checkpoint].into_iter().chain(self.segments) {
            writer.raw(field.to_le_bytes());
        }
        if self.segments.is_some() && self.has_unverified_ends {
            writer.raw(UNVERIFIED_MARK);
        }
        writer.finish()
    }

    /// Reads the seal beside the checkpoint at `path`. `None` if it is missing or damaged.
    fn read(disk: &dyn Disk, path: &Path) -> io::Result<Option<Self>> {
        let bytes = files::read_small(disk, &path.with_file_name(SEAL_FILE), MAX_FILE_BYTES)?;
        Ok(bytes.and_then(|bytes| {
            let (mut reader, _) = Reader::new(&bytes, VERSION_WITH_SEGMENTS)?;
            Some(Self {
                checkpoint: u64::from_le_bytes(reader.raw()?),
                segments: reader.raw().map(u64::from_le_bytes),
                has_unverified_ends: reader.raw() == Some(UNVERIFIED_MARK),
            })
        }))
    }

    fn is_of(self, checkpoint: &Checkpoint) -> bool {
        self.checkpoint == checksum(&checkpoint::encode(checkpoint))
    }

    /// Whether the segments below `root` are known to differ from those of the shutdown.
    fn has_other_segments(self, disk: &dyn Disk, root: &Path) -> Result<bool, LogError> {
        let Some(sealed) = self.segments else {
            return Ok(false);
        };
        let mut segments = Vec::new();
        for folder in find_partition_folders(disk, root)? {
            let entries = disk.list(&folder.path);
            for entry in entries.map_err(LogError::io("listing", &folder.path))? {
                if let Some(base) = files::offset_of(&entry.name, ".log") {
                    let path = folder.path.join(entry.name);
                    let length = disk.open(&path, OpenMode::Read).and_then(|it| it.len());
                    segments.push((base, length.map_err(LogError::io("opening", &path))?));
                }
            }
        }
        Ok(checksum_of_segments(segments) != sealed)
    }
}

/// Whether the last clean shutdown has sealed another checkpoint than the one at `path`. A seal that is
/// missing or damaged says nothing.
pub(in crate::log) fn is_outdated(
    disk: &dyn Disk,
    path: &Path,
    checkpoint: &Checkpoint,
) -> io::Result<bool> {
    Ok(Seal::read(disk, path)?.is_some_and(|seal| !seal.is_of(checkpoint)))
}

/// Loads the checkpoint, or else its copy. One that is outdated is removed, so that no start after a
/// crash trusts it.
///
/// If there is no other, and the segments below `root` are not those of the shutdown either, it is used as
/// after a crash. Without a checkpoint, missing segments would pass for gaps of compaction.
pub(super) fn load_checkpoint(
    disk: &dyn Disk,
    path: &Path,
    root: &Path,
    clean_shutdown: bool,
) -> Result<LoadedCheckpoint, LogError> {
    let mut seal = None;
    if clean_shutdown {
        seal = Seal::read(disk, path).map_err(LogError::io("reading the seal of", path))?;
    }
    let loaded_as = |checkpoint, status| LoadedCheckpoint {
        checkpoint,
        status,
        were_ends_verified: seal.map(|it| !it.has_unverified_ends),
    };
    // A seal says that no append was interrupted, and which of two different files is the right one.
    if seal.is_none() {
        checkpoint::settle_interrupted_append(disk, path)?;
    }
    let (copy_path, mut outdated) = (checkpoint::copy_path(path), Vec::new());
    for path in [path, &copy_path] {
        let loaded = checkpoint::load(disk, path).map_err(LogError::io("reading", path))?;
        let Some(checkpoint) = loaded else { continue };
        if seal.is_none_or(|it| it.is_of(&checkpoint)) {
            remove_outdated(disk, &outdated)?;
            let status = if clean_shutdown {
                CheckpointStatus::CleanShutdown
            } else {
                CheckpointStatus::Valid
            };
            return Ok(loaded_as(checkpoint, status));
        }
        tracing::warn!(path = %path.display(), "the log checkpoint is not that of the last shutdown");
        outdated.push((path, checkpoint));
    }
    if let Some(seal) = seal.filter(|_| !outdated.is_empty())
        && seal.has_other_segments(disk, root)?
    {
        return Ok(loaded_as(
            outdated.swap_remove(0).1,
            CheckpointStatus::Valid,
        ));
    }
    remove_outdated(disk, &outdated)?;
    Ok(loaded_as(Checkpoint::new(), CheckpointStatus::Missing))
}

fn remove_outdated(disk: &dyn Disk, outdated: &[(&Path, Checkpoint)]) -> Result<(), LogError> {
    (outdated.iter()).try_for_each(|(path, _)| remove_durably(disk, path))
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
            let segments = current.logs().values().flat_map(|log| &log.segments);
            let segments = segments.map(|it| (it.base, u64::from(it.size)));
            let has_segments = self.context.format.has(FormatFeature::SealedSegments);
            let segments = has_segments.then(|| checksum_of_segments(segments));
            let checkpoint = checksum(&checkpoint::encode(current.logs()));
            drop(current);
            let seal = Seal {
                checkpoint,
                segments,
                has_unverified_ends: *self.stored_end_state.lock() != EndState::Verified,
            };
            let written = files::replace_file(disk, &path, &seal.encode());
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
