//! Recovery of what a log knows of its records below the local start.

use chronik_base::ids::Offset;

use super::folder::FolderContent;
use super::{CheckpointStatus, Recovery};
use crate::log::error::LogError;
use crate::log::files;
use crate::log::leader_epochs::LeaderEpochCache;
use crate::log::local_start_file::LocalStartFile;
use crate::log::producer_state::load_snapshot;

impl Recovery<'_> {
    /// Loads the file `local-start`, before any segment is read. Without a checkpoint, it and the
    /// snapshot at the first segment give the epochs and the producers that the batches continue.
    pub(super) fn load_local_start_file(
        &mut self,
        content: &FolderContent,
    ) -> Result<Option<LocalStartFile>, LogError> {
        if !content.has_local_start_file {
            return Ok(None);
        }
        let disk = &*self.context.disk;
        if self.checkpoint.is_none() && self.mode.checkpoint_status != CheckpointStatus::Missing {
            // The log was being dropped, and counts as new.
            LocalStartFile::remove(disk, self.folder)?;
            files::sync_folder(disk, self.folder)?;
            return Ok(None);
        }
        let mut file = LocalStartFile::load(disk, self.folder)?;
        if file.is_none() && self.checkpoint.is_none() {
            // The metadata raises a log start that is too low. One that is too high deletes records.
            file = content.segments.first().map(|first| LocalStartFile {
                log_start: Offset::FIRST,
                local_start: *first,
                epochs: LeaderEpochCache::default(),
            });
        }
        if let (None, Some(file), Some(first)) = (self.checkpoint, &file, content.segments.first())
            && *first <= file.local_start
        {
            self.epochs = file.epochs.below(*first);
            self.producers = load_snapshot(self.context, self.folder, *first)?.unwrap_or_default();
        }
        Ok(file)
    }

    /// The log start of a log whose segments begin at `local_start`.
    pub(super) fn log_start(&self, file: Option<&LocalStartFile>, local_start: Offset) -> Offset {
        let saved = self.checkpoint.map(|it| it.log_start);
        let is_lower = self
            .checkpoint
            .is_some_and(|it| it.log_start < it.local_start);
        let known = match file.filter(|file| file.local_start >= local_start) {
            Some(file) => saved.max(Some(file.log_start)),
            None => saved.filter(|_| is_lower),
        };
        known.map_or(local_start, |start| start.min(local_start))
    }
}
