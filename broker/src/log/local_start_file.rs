//! The file `local-start` of a log whose oldest records are only in the object store.
//!
//! The checkpoint has the same facts. But recovery also works without a checkpoint, and would then
//! take the first segment for the beginning of the log. As a leader, the replica would pass that log
//! start on, and so delete everything below it (KAFKA-15351).

use std::path::Path;

use chronik_base::ids::Offset;
use chronik_base::io::disk::{Disk, remove_if_there};

use super::codec::{Reader, Writer};
use super::error::LogError;
use super::files::{self, LOCAL_START_FILE};
use super::leader_epochs::LeaderEpochCache;

const VERSION: u32 = 1;
/// Room for five million leader epochs.
const MAX_FILE_BYTES: u64 = 64 << 20;

/// The file's content. It is written before the segments below `local_start` are removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalStartFile {
    /// The log start at that time.
    pub log_start: Offset,
    pub local_start: Offset,
    /// The leader epochs that begin below `local_start`.
    pub epochs: LeaderEpochCache,
}

impl LocalStartFile {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::new(VERSION);
        writer.i64(self.log_start.get());
        writer.i64(self.local_start.get());
        self.epochs.encode(&mut writer);
        writer.finish()
    }

    /// `None` if the file is damaged.
    pub fn decode(file: &[u8]) -> Option<Self> {
        let (mut reader, _) = Reader::new(file, VERSION)?;
        let content = Self {
            log_start: Offset::try_from(reader.i64()?).ok()?,
            local_start: Offset::try_from(reader.i64()?).ok()?,
            epochs: LeaderEpochCache::decode(&mut reader)?,
        };
        (reader.is_done() && content.log_start <= content.local_start).then_some(content)
    }

    /// Replaces the file, durably. Also syncs the directory.
    pub(super) fn store(&self, disk: &dyn Disk, folder: &Path) -> Result<(), LogError> {
        let path = folder.join(LOCAL_START_FILE);
        files::replace_file(disk, &path, &self.encode()).map_err(LogError::io("writing", &path))
    }

    /// `None` if the file is missing or damaged.
    pub(super) fn load(disk: &dyn Disk, folder: &Path) -> Result<Option<Self>, LogError> {
        let path = folder.join(LOCAL_START_FILE);
        let bytes = files::read_small(disk, &path, MAX_FILE_BYTES)
            .map_err(LogError::io("reading", &path))?;
        let content = bytes.as_deref().and_then(Self::decode);
        if bytes.is_some() && content.is_none() {
            tracing::warn!(path = %path.display(), "a damaged file is ignored");
        }
        Ok(content)
    }

    pub(super) fn remove(disk: &dyn Disk, folder: &Path) -> Result<(), LogError> {
        let path = folder.join(LOCAL_START_FILE);
        remove_if_there(disk, &path).map_err(LogError::io("removing", &path))
    }
}
