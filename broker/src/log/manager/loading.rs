//! Opening all logs at the start of the node.

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use chronik_base::ids::{PartitionIndex, TopicId, TopicPartition};
use chronik_base::io::disk::{Disk, OpenMode};
use chronik_base::record::batch::{BatchHeader, HEADER_BYTES};

use super::is_topic_folder;
use super::producer_limit::evict_after_recovery;
use super::stray::StrayFolder;
use crate::log::checkpoint::{Checkpoint, LogCheckpoint, SegmentCheckpoint};
use crate::log::config::LogConfig;
use crate::log::config::LogManagerOptions;
use crate::log::context::LogContext;
use crate::log::error::LogError;
use crate::log::files::{self, DELETED_SUFFIX};
use crate::log::partition_log::{Log, LogParts, PartitionMetadataFile};
use crate::log::recovery::{RecoveryMode, recover};
use crate::log::segment::SegmentListenerCell;

/// A partition's directory.
pub(super) struct PartitionFolder {
    pub topic: String,
    pub partition: PartitionIndex,
    pub path: PathBuf,
}

impl PartitionFolder {
    fn id(&self, topic: TopicId) -> TopicPartition {
        TopicPartition {
            topic,
            partition: self.partition,
        }
    }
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

/// Opens the logs in all directories, on several threads.
pub(super) fn open_logs(
    context: &Arc<LogContext>,
    folders: &[PartitionFolder],
    checkpoint: &Checkpoint,
    mode: RecoveryMode,
    options: &LogManagerOptions,
) -> Result<Vec<Arc<Log>>, LogError> {
    let threads = options.recovery_threads;
    let mut topics = on_threads(folders, threads, |folder| {
        match files::read_topic_id(&*context.disk, &folder.path) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(None),
            other => other.map_err(LogError::io("reading", &folder.path)),
        }
    })?;
    identify_by_checkpoint(&*context.disk, folders, &mut topics, checkpoint)?;
    let folders: Vec<_> = folders.iter().zip(topics).collect();
    let logs = on_threads(&folders, threads, |&(folder, topic)| {
        let Some(topic) = topic else {
            return remove_unknown_folder(context, folder).map(|()| None);
        };
        let checkpoint = checkpoint.get(&folder.id(topic));
        let log = open_log(context, folder, topic, checkpoint, mode)?;
        evict_after_recovery(context, &log, folders.len(), options);
        Ok(Some(log))
    })?;
    Ok(logs.into_iter().flatten().collect())
}

/// Does the work for each item, on up to `threads` threads. The results are in the items' order.
fn on_threads<I: Sync, T: Send>(
    items: &[I],
    threads: usize,
    work: impl Fn(&I) -> Result<T, LogError> + Sync,
) -> Result<Vec<T>, LogError> {
    let threads = chronik_base::io::threads(threads).min(items.len());
    if threads <= 1 {
        return items.iter().map(work).collect();
    }
    let next = AtomicUsize::new(0);
    let do_some = || {
        let mut done = Vec::new();
        loop {
            let at = next.fetch_add(1, Ordering::Relaxed);
            let Some(item) = items.get(at) else {
                return Ok::<_, LogError>(done);
            };
            done.push((at, work(item)?));
        }
    };
    let results: Vec<_> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(do_some)).collect();
        workers
            .into_iter()
            .map(|worker| {
                worker
                    .join()
                    .expect("a worker panics only for a broken invariant")
            })
            .collect()
    });
    let mut ordered: Vec<Option<T>> = items.iter().map(|_| None).collect();
    for result in results {
        for (at, value) in result? {
            ordered[at] = Some(value);
        }
    }
    Ok(ordered.into_iter().flatten().collect())
}

/// Finds the topic of each directory whose `partition.json` is lost or damaged, and writes that again.
/// The checkpoint must have exactly one log without a directory that fits.
fn identify_by_checkpoint(
    disk: &dyn Disk,
    folders: &[PartitionFolder],
    topics: &mut [Option<TopicId>],
    checkpoint: &Checkpoint,
) -> Result<(), LogError> {
    let found = folders.iter().zip(&*topics);
    let found: HashSet<_> = found
        .filter_map(|(it, topic)| Some(it.id((*topic)?)))
        .collect();
    let mut missing: Vec<_> = checkpoint
        .iter()
        .filter(|it| !found.contains(it.0))
        .collect();
    for (folder, topic) in folders.iter().zip(topics) {
        if topic.is_some_and(|topic| checkpoint.contains_key(&folder.id(topic))) {
            continue;
        }
        let fits = |(id, log): &(&TopicPartition, &LogCheckpoint)| {
            id.partition == folder.partition
                && match *topic {
                    // Any other id is that of a new topic.
                    Some(topic) => differ_in_one_byte(topic, id.topic),
                    None => has_segments(disk, &folder.path, log),
                }
        };
        let fitting: Vec<usize> = (0..missing.len())
            .filter(|at| fits(&missing[*at]))
            .collect();
        if let [at] = fitting[..] {
            let (id, _) = missing.swap_remove(at);
            files::replace_metadata(disk, &folder.path, id.topic)?;
            *topic = Some(id.topic);
        }
    }
    Ok(())
}

pub(in crate::log) fn differ_in_one_byte(one: TopicId, other: TopicId) -> bool {
    let pairs = one.to_bytes().into_iter().zip(other.to_bytes());
    pairs.filter(|(one, other)| one != other).count() == 1
}

/// Whether a directory has the segments of a checkpoint, by their names, lengths and first timestamps.
pub(in crate::log) fn has_segments(disk: &dyn Disk, folder: &Path, log: &LogCheckpoint) -> bool {
    let is_there = |segment: &SegmentCheckpoint| {
        let file = disk.open(&files::segment_path(folder, segment.base), OpenMode::Read)?;
        let mut header = [0; HEADER_BYTES];
        file.read_exact_at(&mut header, 0)?;
        let timestamp = BatchHeader::read(&header).map(|it| it.max_timestamp);
        let is_long_enough = file.len()? >= u64::from(segment.size);
        Ok::<_, io::Error>(
            is_long_enough && timestamp.is_ok_and(|it| it == segment.first_timestamp),
        )
    };
    let segments = log.segments.iter();
    let mut needed = segments
        .filter(|it| it.size > 0 && it.end > log.local_start)
        .peekable();
    needed.peek().is_some() && needed.all(|it| is_there(it).unwrap_or(false))
}

/// Moves a directory without a topic id to the stray directory, or removes it if it has no records.
fn remove_unknown_folder(context: &LogContext, folder: &PartitionFolder) -> Result<(), LogError> {
    let (disk, path) = (&*context.disk, &folder.path);
    if !files::holds_records(disk, path).map_err(LogError::io("listing", path))? {
        tracing::info!(folder = %path.display(), "an empty directory without partition.json is removed");
        return disk
            .remove_dir_all(path)
            .map_err(LogError::io("removing", path));
    }
    let stray = StrayFolder {
        path,
        topic: &folder.topic,
        partition: folder.partition,
        topic_id: None,
    };
    let why = "it has records, but no valid partition.json";
    let moved_to = stray.move_to(disk, &context.stray_dir, why)?;
    context.unidentified.lock().insert(path.clone(), moved_to);
    Ok(())
}

/// Opens the log in a directory.
pub(super) fn open_log(
    context: &Arc<LogContext>,
    folder: &PartitionFolder,
    topic_id: TopicId,
    checkpoint: Option<&LogCheckpoint>,
    mode: RecoveryMode,
) -> Result<Arc<Log>, LogError> {
    let (id, path) = (folder.id(topic_id), &folder.path);
    let listener = Arc::new(SegmentListenerCell::default());
    let (state, maintenance, end_state) = recover(context, path, &listener, checkpoint, mode)?;
    let metadata_file =
        PartitionMetadataFile::existing(&context.wal, path, topic_id, Arc::clone(&listener));
    let parts = LogParts {
        state,
        maintenance,
        metadata_file,
        segment_listener: listener,
    };
    let log = Log::new(
        Arc::clone(context),
        &folder.topic,
        id,
        path.clone(),
        Arc::new(LogConfig::before_metadata()),
        parts,
    );
    log.set_end_state(log.end_state().max(end_state));
    Ok(log)
}
