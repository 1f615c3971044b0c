//! Opening all logs at the start of the node.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use chronik_base::ids::{PartitionIndex, TopicPartition};
use chronik_base::io::disk::Disk;

use super::is_topic_folder;
use super::stray::StrayFolder;
use crate::log::checkpoint::Checkpoint;
use crate::log::config::LogConfig;
use crate::log::context::LogContext;
use crate::log::error::LogError;
use crate::log::files::{self, DELETED_SUFFIX};
use crate::log::partition_log::{Log, LogParts, PartitionMetadataFile};
use crate::log::recovery::{RecoveryMode, recover};
use crate::log::segment::SegmentListenerCell;

/// A partition's directory.
pub(super) struct PartitionFolder {
    topic: String,
    partition: PartitionIndex,
    path: PathBuf,
}

/// Finds the directories of all partitions. Removes directories that were being deleted, and empty
/// topic directories.
pub(super) fn find_partition_folders(
    disk: &dyn Disk,
    root: &Path,
) -> Result<Vec<PartitionFolder>, LogError> {
    let list = |path: &Path| disk.list(path).map_err(LogError::io("listing", path));
    let mut folders = Vec::new();
    for topic in list(root)?
        .into_iter()
        .filter(|entry| entry.is_dir && is_topic_folder(&entry.name))
    {
        let topic_path = root.join(&topic.name);
        let mut is_empty = true;
        for entry in list(&topic_path)? {
            let path = topic_path.join(&entry.name);
            if entry.name.ends_with(DELETED_SUFFIX) {
                disk.remove_dir_all(&path)
                    .map_err(LogError::io("removing", &path))?;
                continue;
            }
            is_empty = false;
            let number = entry.name.parse::<i32>().ok();
            let partition = number.and_then(|number| PartitionIndex::try_from(number).ok());
            if let Some(partition) = partition.filter(|_| entry.is_dir) {
                folders.push(PartitionFolder {
                    topic: topic.name.clone(),
                    partition,
                    path,
                });
            }
        }
        if is_empty {
            disk.remove_dir_all(&topic_path)
                .map_err(LogError::io("removing", &topic_path))?;
        }
    }
    Ok(folders)
}

/// Opens the logs in all directories, on up to `threads` threads.
pub(super) fn open_logs(
    context: &Arc<LogContext>,
    folders: &[PartitionFolder],
    checkpoint: &Checkpoint,
    mode: RecoveryMode,
    threads: usize,
) -> Result<Vec<Arc<Log>>, LogError> {
    let next = AtomicUsize::new(0);
    let open_some = || {
        let mut logs = Vec::new();
        while let Some(folder) = folders.get(next.fetch_add(1, Ordering::Relaxed)) {
            logs.extend(open_log(context, folder, checkpoint, mode)?);
        }
        Ok::<_, LogError>(logs)
    };
    let threads = chronik_base::io::threads(threads).min(folders.len());
    if threads == 1 {
        return open_some();
    }
    let results: Vec<_> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(open_some)).collect();
        workers
            .into_iter()
            .map(|worker| {
                worker
                    .join()
                    .expect("a worker panics only for a broken invariant")
            })
            .collect()
    });
    let mut logs = Vec::with_capacity(folders.len());
    for result in results {
        logs.extend(result?);
    }
    Ok(logs)
}

/// Opens the log in a directory. A directory without a topic id is moved to the stray directory, or
/// removed if it has no records.
fn open_log(
    context: &Arc<LogContext>,
    folder: &PartitionFolder,
    checkpoint: &Checkpoint,
    mode: RecoveryMode,
) -> Result<Option<Arc<Log>>, LogError> {
    let disk = &*context.disk;
    let path = &folder.path;
    let topic_id = files::read_topic_id(disk, path).map_err(LogError::io("reading", path))?;
    let Some(topic_id) = topic_id else {
        if files::holds_records(disk, path).map_err(LogError::io("listing", path))? {
            let stray = StrayFolder {
                path,
                topic: &folder.topic,
                partition: folder.partition,
                topic_id: None,
            };
            stray.move_to(
                disk,
                &context.stray_dir,
                "it has records, but no partition.json",
            )?;
        } else {
            tracing::info!(folder = %path.display(), "an empty directory without partition.json is removed");
            disk.remove_dir_all(path)
                .map_err(LogError::io("removing", path))?;
        }
        return Ok(None);
    };
    let id = TopicPartition {
        topic: topic_id,
        partition: folder.partition,
    };
    let listener = Arc::new(SegmentListenerCell::default());
    let (state, maintenance) = recover(context, path, &listener, checkpoint.get(&id), mode)?;
    let metadata_file =
        PartitionMetadataFile::existing(&context.wal, path, topic_id, Arc::clone(&listener));
    let parts = LogParts {
        state,
        maintenance,
        metadata_file,
        segment_listener: listener,
    };
    Ok(Some(Log::new(
        Arc::clone(context),
        &folder.topic,
        id,
        path.clone(),
        Arc::new(LogConfig::before_metadata()),
        parts,
    )))
}
