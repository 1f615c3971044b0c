//! Logs that may have lost records while the node was down: those whose directory is gone, and those
//! whose end is not verified.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::ids::TopicPartition;
use chronik_base::io::disk::{create_dir_durably, remove_if_there};

use super::LogManager;
use super::loading::{PartitionFolder, open_log};
use crate::log::context::LogContext;
use crate::log::error::LogError;
use crate::log::files;
use crate::log::health::EndState;
use crate::log::recovery::{CheckpointStatus, RecoveryMode};

/// Beside the checkpoint file, while a start could not tell otherwise that ends are not verified.
const UNVERIFIED_FILE: &str = "unverified-logs";
const UNVERIFIED: &[u8] = b"not compared with other replicas since a crash\n";
const UNKNOWN: &[u8] = b"acknowledged records may be missing\n";

/// What an earlier run has left of [`LogManager::set_may_lack_end`].
pub(super) fn stored_end_state(
    context: &LogContext,
    root: &std::path::Path,
) -> Result<EndState, LogError> {
    let path = root.with_file_name(UNVERIFIED_FILE);
    let exists = context.disk.exists(&path);
    if !exists.map_err(LogError::io("looking for", &path))? {
        return Ok(EndState::Verified);
    }
    let text = files::read_small(&*context.disk, &path, 4096);
    let is_unverified =
        text.map_err(LogError::io("reading", &path))?.as_deref() == Some(UNVERIFIED);
    Ok(if is_unverified {
        EndState::Unverified
    } else {
        EndState::MayLackEnd
    })
}

/// Records, durably, that a log which is being recovered may lack acknowledged records at its end.
pub(in crate::log) fn store_may_lack_end(context: &LogContext) -> Result<(), LogError> {
    // Logs are recovered on several threads.
    let _writing = context.end_state.lock();
    let path = context.stray_dir.with_file_name(UNVERIFIED_FILE);
    files::replace_file(&*context.disk, &path, UNKNOWN).map_err(LogError::io("writing", &path))
}

impl LogManager {
    /// Records, durably, that any log may lack acknowledged records at its end. That includes the logs
    /// that are created before [`Self::finish_start`]. Blocks.
    pub fn set_may_lack_end(&self) -> Result<(), LogError> {
        *self.context.end_state.lock() = EndState::MayLackEnd;
        for log in self.logs() {
            log.set_end_state(EndState::MayLackEnd);
        }
        self.store_end_state(true)
    }

    /// Keeps the file up to date. Without a clean shutdown, the next start needs it only for
    /// [`EndState::MayLackEnd`].
    pub(super) fn store_end_state(&self, is_closing: bool) -> Result<(), LogError> {
        let mut stored = self.stored_end_state.lock();
        if *stored == EndState::Verified && !is_closing {
            return Ok(());
        }
        let states = self.logs().into_iter().map(|log| log.end_state());
        let state = states.fold(*self.context.end_state.lock(), EndState::max);
        if state == *stored {
            return Ok(());
        }
        let (disk, path) = (
            &*self.context.disk,
            self.root.with_file_name(UNVERIFIED_FILE),
        );
        match state {
            EndState::Verified => remove_if_there(disk, &path),
            EndState::Unverified => files::replace_file(disk, &path, UNVERIFIED),
            EndState::MayLackEnd => files::replace_file(disk, &path, UNKNOWN),
        }
        .map_err(LogError::io("writing", &path))?;
        *stored = state;
        Ok(())
    }

    /// The logs that have records by the checkpoint, and no directory.
    pub fn missing_logs(&self) -> Vec<TopicPartition> {
        let logs = self.logs.read();
        let mut ids: Vec<_> = self.context.checkpoints.current().ids().collect();
        ids.retain(|id| !logs.by_id.contains_key(id));
        ids.sort_unstable();
        ids
    }

    /// Opens a missing log. It has the offsets of its checkpoint, and holes for all records. Blocks.
    pub fn restore_missing(&self, topic: &str, id: TopicPartition) -> Result<(), LogError> {
        let _changing = self.changing.lock();
        // An earlier call may have ended after its caller had stopped waiting.
        if self.get(&id).is_some() {
            return Ok(());
        }
        let path = self.partition_folder(topic, id.partition)?;
        if let Some(other) = { self.logs.read().by_folder.get(&path).copied() } {
            let why = "its partition.json names another topic";
            self.close_and_remove(&other, super::Removal::Stray(why))?;
        }
        let Some(checkpoint) = self.context.checkpoints.current().get(&id).cloned() else {
            return Ok(());
        };
        tracing::error!(folder = %path.display(), "the directory of a log is missing");
        let disk = &*self.context.disk;
        // The replay of the journal creates the directory again, with only the newest records.
        let replayed = self.context.unidentified.lock().get(&path).cloned();
        if let Some(replayed) = replayed {
            let parent = path.parent().expect("it is in its topic's directory");
            create_dir_durably(disk, parent)
                .and_then(|()| disk.rename(&replayed, &path))
                .and_then(|()| disk.sync_dir(parent))
                .map_err(LogError::io("moving back", &replayed))?;
            self.context.unidentified.lock().remove(&path);
        }
        create_dir_durably(disk, &path).map_err(LogError::io("creating", &path))?;
        files::replace_metadata(disk, &path, id.topic)?;
        let folder = PartitionFolder {
            topic: topic.to_owned(),
            partition: id.partition,
            path,
        };
        let mode = RecoveryMode {
            checkpoint_status: CheckpointStatus::Valid,
            is_synced: true,
            is_tail_durable: false,
        };
        let log = open_log(&self.context, &folder, id.topic, Some(&checkpoint), mode)?;
        log.suspect_offsets(&(checkpoint.local_start..checkpoint.recovery_point));
        // Only after a clean shutdown does the checkpoint have the log's end.
        let end_state = if self.was_shut_down_cleanly {
            EndState::Unverified
        } else {
            EndState::MayLackEnd
        };
        log.set_end_state(log.end_state().max(end_state));
        self.logs.write().insert(Arc::clone(&log));
        Ok(())
    }

    /// To be called when the node has opened its replicas. Forgets the logs that are still missing,
    /// except the `needed` ones. Logs that are created from now on are new.
    pub fn finish_start(&self, needed: &BTreeSet<TopicPartition>) {
        let _changing = self.changing.lock();
        for id in self.missing_logs().iter().filter(|id| !needed.contains(id)) {
            self.context.checkpoints.current().remove(id);
        }
        *self.context.end_state.lock() = EndState::Verified;
    }
}
