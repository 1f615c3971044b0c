//! Takes over a log that was copied from another data directory.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_base::ids::TopicPartition;
use chronik_base::io::disk::{Disk, create_dir_durably};

use super::LogManager;
use crate::log::checkpoint::LogCheckpoint;
use crate::log::config::LogConfig;
use crate::log::error::LogError;
use crate::log::files::sync_folder;
use crate::log::partition_log::{Log, LogParts, PartitionMetadataFile};
use crate::log::recovery::{CheckpointStatus, RecoveryMode, recover};
use crate::log::segment::SegmentListenerCell;

/// The directory, beside `wal`, for the copies of logs that move here. Kafka calls them future logs.
const FUTURE_DIR: &str = "future";

/// A move starts again from its beginning after a restart.
pub(super) fn remove_unfinished_copies(disk: &dyn Disk, data_dir: &Path) -> Result<(), LogError> {
    let path = data_dir.join(FUTURE_DIR);
    if disk
        .exists(&path)
        .map_err(LogError::io("looking for", &path))?
    {
        disk.remove_dir_all(&path)
            .map_err(LogError::io("removing", &path))?;
    }
    Ok(())
}

impl LogManager {
    /// Where a copy is made. `attempt` differs from that of all earlier copies since the start.
    pub(in crate::log) fn future_folder(&self, id: TopicPartition, attempt: u64) -> PathBuf {
        self.root
            .with_file_name(FUTURE_DIR)
            .join(format!("{id}~{attempt}"))
    }

    /// Makes the durable files in `copy` a log of this directory, durably. `checkpoint` is the one
    /// that the original had when the files were copied. Blocks.
    pub(in crate::log) fn adopt(
        &self,
        topic: &str,
        id: TopicPartition,
        copy: &Path,
        checkpoint: Option<LogCheckpoint>,
    ) -> Result<Arc<Log>, LogError> {
        let _changing = self.changing.lock();
        let disk = &*self.context.disk;
        let folder = self.partition_folder(topic, id.partition)?;
        self.check_case(topic)?;
        let is_taken = self.logs.read().by_folder.contains_key(&folder)
            || disk
                .exists(&folder)
                .map_err(LogError::io("looking for", &folder))?;
        if is_taken {
            return Err(LogError::io("creating", &folder)(
                std::io::ErrorKind::AlreadyExists.into(),
            ));
        }
        let parent = self.root.join(topic);
        create_dir_durably(disk, &parent).map_err(LogError::io("creating", &parent))?;
        // The WAL may have created it, and not synced its name yet.
        sync_folder(disk, &self.root)?;
        self.context.checkpoints.remove_durably(disk, &id)?;
        disk.rename(copy, &folder)
            .map_err(LogError::io("moving", copy))?;
        let opened = sync_folder(disk, &parent)
            .and_then(|()| sync_folder(disk, &self.root.with_file_name(FUTURE_DIR)))
            .and_then(|()| self.open_copy(topic, id, &folder, checkpoint));
        if opened.is_err() {
            // A later log of this partition would take the files for its own.
            self.context.checkpoints.current().remove(&id);
            let undone = disk
                .rename(&folder, copy)
                .map_err(LogError::io("moving", &folder));
            undone.map_err(|error| self.context.fail_half_done(&error))?;
        }
        opened
    }

    fn open_copy(
        &self,
        topic: &str,
        id: TopicPartition,
        folder: &Path,
        checkpoint: Option<LogCheckpoint>,
    ) -> Result<Arc<Log>, LogError> {
        let context = &self.context;
        let listener = Arc::new(SegmentListenerCell::default());
        let mode = RecoveryMode {
            checkpoint_status: CheckpointStatus::Valid,
            is_synced: true,
            is_tail_durable: false,
        };
        let (state, maintenance, end_state) =
            recover(context, folder, &listener, checkpoint.as_ref(), mode)?;
        if let Some(checkpoint) = checkpoint {
            context.checkpoints.current().set(id, checkpoint);
            context.checkpoints.store(&*context.disk)?;
        }
        let parts = LogParts {
            state,
            maintenance,
            metadata_file: PartitionMetadataFile::existing(
                &context.wal,
                folder,
                id.topic,
                Arc::clone(&listener),
            ),
            segment_listener: listener,
        };
        let config = Arc::new(LogConfig::before_metadata());
        let log = Log::new(
            Arc::clone(context),
            topic,
            id,
            folder.to_owned(),
            config,
            parts,
        );
        log.set_end_state(log.end_state().max(end_state));
        self.logs.write().insert(Arc::clone(&log));
        Ok(log)
    }
}
