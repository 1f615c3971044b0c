//! Stray directories: those of partitions that this node should not have, or that can't be
//! identified because `partition.json` is lost. They are moved aside and never deleted, because
//! they may hold the only copy of some records.

use std::path::{Path, PathBuf};

use chronik_base::ids::{PartitionIndex, TopicId};
use chronik_base::io::disk::{Disk, create_dir_durably};

use crate::log::error::LogError;

/// Name of the stray directory, which is beside `wal` in the data directory.
pub(super) const STRAY_DIR: &str = "stray";

/// A partition's directory that is to be moved aside.
#[derive(Debug, Clone, Copy)]
pub(super) struct StrayFolder<'a> {
    pub path: &'a Path,
    pub topic: &'a str,
    pub partition: PartitionIndex,
    /// `None` if `partition.json` is lost.
    pub topic_id: Option<TopicId>,
}

impl StrayFolder<'_> {
    /// Moves the directory to `{stray_dir}/{topic}/{partition}.{topic id}`, durably. Replaces nothing
    /// that exists there. Nothing may write to the directory any more. `why` is logged. Returns the
    /// new path.
    pub(super) fn move_to(
        &self,
        disk: &dyn Disk,
        stray_dir: &Path,
        why: &str,
    ) -> Result<PathBuf, LogError> {
        let new_parent = stray_dir.join(self.topic);
        create_dir_durably(disk, &new_parent).map_err(LogError::io("creating", &new_parent))?;
        let new_path = self.unused_path(disk, &new_parent)?;
        disk.rename(self.path, &new_path)
            .map_err(LogError::io("moving", self.path))?;
        let old_parent = self
            .path
            .parent()
            .expect("a partition's directory is in its topic's");
        for changed in [&new_parent, old_parent] {
            disk.sync_dir(changed)
                .map_err(LogError::io("syncing", changed))?;
        }
        tracing::warn!(folder = %self.path.display(), moved_to = %new_path.display(), why, "a stray directory was moved aside");
        Ok(new_path)
    }

    fn unused_path(&self, disk: &dyn Disk, parent: &Path) -> Result<PathBuf, LogError> {
        let topic_id = self
            .topic_id
            .map_or_else(|| "unknown".to_owned(), |id| id.uuid().to_string());
        let name = format!("{}.{topic_id}", self.partition);
        let mut path = parent.join(&name);
        for number in 1u64.. {
            if !disk
                .exists(&path)
                .map_err(LogError::io("looking for", &path))?
            {
                break;
            }
            path = parent.join(format!("{name}~{number}"));
        }
        Ok(path)
    }
}
