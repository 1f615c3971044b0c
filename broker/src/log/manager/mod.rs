//! All logs of a data directory: opening, creating and deleting them, and their background work.

mod adoption;
mod background;
mod checkpoints;
mod cleaner;
pub(super) mod loading;
pub(super) mod lost_logs;
mod producer_limit;
mod scrubber;
pub(super) mod seal;
mod stray;

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use background::Schedule;
use chronik_base::ids::{Offset, PartitionIndex, TopicId, TopicPartition};
use chronik_base::io::clock::Clock;
use chronik_base::io::disk::Disk;
use cleaner::Cleaner;
use loading::{find_partition_folders, open_logs};
use parking_lot::{Mutex, RwLock};
pub use scrubber::Scrubber;
use stray::{STRAY_DIR, StrayFolder};

use super::broker_topic_stats::TopicTotals;
use super::checkpoint::{CheckpointFile, CurrentCheckpoint};
use super::config::{LogConfig, LogManagerOptions};
use super::context::{LogContext, LogCounters};
use super::deletion::{self, RemovalReason};
use super::dir_status::DirStatus;
use super::error::LogError;
use super::files::DELETED_SUFFIX;
use super::format::{DataFormat, FormatFeature};
use super::health::EndState;
use super::partition_log::{Log, LogParts, PartitionMetadataFile};
use super::read_ahead::ReadAheadPool;
use super::recovery::{CheckpointStatus, RecoveryMode, recover};
use super::segment::SegmentListenerCell;
use super::set_aside::{self, DAMAGED_DIR};
use super::shutdown::ShutdownSignal;
use crate::wal::GroupCommitWal;

/// Name of the checkpoint file. It is beside the directory of the logs, so no topic can have this
/// name there.
pub(super) const CHECKPOINT_FILE: &str = "log-checkpoint";
/// Directories in `data/wal` that don't belong to topics.
const RESERVED_FOLDERS: [&str; 2] = ["__meta", "__commit"];
/// The same limit as in Kafka.
const MAX_TOPIC_NAME_BYTES: usize = 249;

/// All logs of a data directory, in the directories `data/wal/{topic}/{partition}/`.
pub struct LogManager {
    context: Arc<LogContext>,
    options: Mutex<LogManagerOptions>,
    /// `data/wal`.
    root: PathBuf,
    /// Whether `a` and `A` are the same directory, as by default on macOS.
    ignores_case: bool,
    logs: RwLock<LogTable>,
    /// Held while logs are created or deleted.
    changing: Mutex<()>,
    /// When the last checkpoint was made, ms of the monotonic clock. Held while one is made, so that
    /// an older capture never replaces a newer one.
    checkpointed_ms: Mutex<Option<u64>>,
    /// When the logs were opened, ms of the wall clock and of the monotonic one.
    opened_at: (i64, u64),
    schedule: Mutex<Schedule>,
    cleaner: Mutex<Cleaner>,
    /// What the next start would find. Held while that is changed.
    stored_end_state: Mutex<EndState>,
    was_shut_down_cleanly: bool,
}

/// The logs, with an index by directory.
#[derive(Default)]
struct LogTable {
    by_id: HashMap<TopicPartition, Arc<Log>>,
    by_folder: BTreeMap<PathBuf, TopicPartition>,
}

impl LogTable {
    fn insert(&mut self, log: Arc<Log>) {
        self.by_folder.insert(log.folder().to_owned(), log.id());
        self.by_id.insert(log.id(), log);
    }

    fn remove(&mut self, id: &TopicPartition) {
        if let Some(log) = self.by_id.remove(id) {
            self.by_folder.remove(log.folder());
        }
    }

    /// Whether a log has its directory in that of this topic.
    fn has_logs_in(&self, topic_folder: &Path) -> bool {
        let after = (Bound::Excluded(topic_folder), Bound::Unbounded);
        let next = self.by_folder.range::<Path, _>(after).next();
        next.is_some_and(|(folder, _)| folder.starts_with(topic_folder))
    }
}

impl LogManager {
    /// Opens and recovers all logs below `data_dir/wal`. The WAL must have been opened before.
    ///
    /// After a clean shutdown only the checkpoint and the lengths of the segments are read.
    pub fn open(
        disk: Arc<dyn Disk>,
        data_dir: PathBuf,
        wal: Arc<GroupCommitWal>,
        clock: Arc<dyn Clock>,
        options: LogManagerOptions,
        clean_shutdown: bool,
        status: Arc<DirStatus>,
    ) -> Result<Arc<Self>, LogError> {
        let opened_at = (clock.wall_ms(), clock.monotonic().as_millis() as u64);
        let root = data_dir.join("wal");
        disk.create_dir_all(&root)
            .map_err(LogError::io("creating", &root))?;
        let in_capitals = data_dir.join("WAL");
        let ignores_case = disk
            .exists(&in_capitals)
            .map_err(LogError::io("looking for", &in_capitals))?;
        let path = data_dir.join(CHECKPOINT_FILE);
        let seal::LoadedCheckpoint {
            checkpoint: loaded,
            status: checkpoint_status,
            were_ends_verified,
        } = seal::load_checkpoint(&*disk, &path, &root, clean_shutdown)?;
        let copy_path = super::checkpoint::copy_path(&path);
        let has_copy = disk
            .exists(&copy_path)
            .map_err(LogError::io("looking for", &copy_path))?;
        let format = Arc::new(DataFormat::default());
        if has_copy {
            format.raise(FormatFeature::CheckpointCopy.since());
        }
        adoption::remove_unfinished_copies(&*disk, &data_dir)?;
        let folders = find_partition_folders(&*disk, &root)?;
        let context = Arc::new(LogContext {
            disk,
            discarded_rounds: Mutex::new(wal.take_discarded_rounds()),
            wal,
            clock,
            counters: Arc::clone(&status.node.counters),
            topic_stats: Arc::clone(&status.node.topic_stats),
            status,
            checkpoints: CheckpointFile::new(path, Arc::clone(&format)),
            stray_dir: data_dir.join(STRAY_DIR),
            unidentified: Mutex::default(),
            damaged_dir: data_dir.join(DAMAGED_DIR),
            set_aside_by_recovery: Mutex::default(),
            end_state: Mutex::default(),
            delayed_deletions: Mutex::default(),
            shutdown: ShutdownSignal::default(),
            compaction_bytes_per_second: AtomicU64::default(),
            running_compactions: AtomicU64::default(),
            format,
            read_ahead: Arc::new(ReadAheadPool::new(options.read_ahead_bytes)),
        });
        context.set_compaction_rate(options.cleaner_io_bytes_per_second);
        (context.producer_limit()).set_max(options.max_producer_states);
        let is_synced = checkpoint_status != CheckpointStatus::CleanShutdown;
        if is_synced && !folders.is_empty() {
            // A killed process leaves data in the page cache. One sync for all files makes
            // everything durable that recovery will find.
            context
                .disk
                .sync_filesystem(&root)
                .map_err(LogError::io("syncing the file system of", &root))?;
        }
        // An append that the journal has lost may be followed by others that it has restored.
        let has_journal_loss = context.wal.may_lack_end();
        let mode = RecoveryMode {
            checkpoint_status,
            is_synced,
            is_tail_durable: clean_shutdown
                || has_journal_loss
                || checkpoint_status == CheckpointStatus::Missing,
        };
        let stored_end_state = lost_logs::stored_end_state(&context, &root)?;
        // The formats with a copy of the checkpoint have a seal too, so then it is lost.
        let has_clean_ends = checkpoint_status == CheckpointStatus::CleanShutdown
            && were_ends_verified.unwrap_or(!has_copy);
        *context.end_state.lock() = if has_clean_ends {
            stored_end_state
        } else {
            stored_end_state.max(EndState::Unverified)
        };
        let mut logs = LogTable::default();
        for log in open_logs(&context, &folders, &loaded, mode, &options)? {
            logs.insert(log);
        }
        // Logs that are created later had no part in it.
        context.discarded_rounds.lock().unexplained_bytes = 0;
        // Recovery may have written the file.
        let stored_end_state = lost_logs::stored_end_state(&context, &root)?;
        set_aside::enforce_limits(&context);
        *context.checkpoints.current() = CurrentCheckpoint::loaded(loaded);
        let manager = Arc::new(Self {
            context,
            options: Mutex::new(options),
            root,
            ignores_case,
            logs: RwLock::new(logs),
            changing: Mutex::default(),
            checkpointed_ms: Mutex::default(),
            opened_at,
            schedule: Mutex::default(),
            cleaner: Mutex::default(),
            stored_end_state: Mutex::new(stored_end_state),
            was_shut_down_cleanly: checkpoint_status == CheckpointStatus::CleanShutdown,
        });
        if has_journal_loss {
            manager.set_may_lack_end()?;
            manager.context.wal.forget_lost_appends()?;
        }
        manager.checkpoint_after_recovery(checkpoint_status)?;
        Ok(manager)
    }

    /// Replaces the checkpoint after recovery, if the next start must not use the old one. If the
    /// old one is only out of date, the first `maintain` replaces it, because writing ten thousand
    /// producer snapshots takes longer than the rest of a start.
    ///
    /// A log that is not in the checkpoint file counts as new at the next start. So if the file is
    /// missing, the first one that is written must have all logs.
    fn checkpoint_after_recovery(&self, status: CheckpointStatus) -> Result<(), LogError> {
        let is_missing = status == CheckpointStatus::Missing;
        if is_missing && self.logs.read().by_id.is_empty() {
            return self.context.checkpoints.store(&*self.context.disk);
        }
        let is_wrong = {
            let logs = self.logs.read();
            let mut checkpoints = self.context.checkpoints.current();
            // One that had records stays until the metadata tells whether it was deleted.
            let ids: Vec<TopicPartition> = checkpoints.ids().collect();
            for id in ids.iter().filter(|id| !logs.by_id.contains_key(id)) {
                if checkpoints
                    .get(id)
                    .is_some_and(|it| it.recovery_point == Offset::FIRST)
                {
                    checkpoints.remove(id);
                }
            }
            logs.by_id.values().any(|log| {
                checkpoints
                    .get(&log.id())
                    .is_some_and(|checkpoint| !log.matches_checkpoint(checkpoint))
            })
        };
        if is_missing || is_wrong {
            self.checkpoint(false)
        } else {
            Ok(())
        }
    }

    pub fn get(&self, id: &TopicPartition) -> Option<Arc<Log>> {
        self.logs.read().by_id.get(id).cloned()
    }

    /// Returns the log of a partition. Creates it if it does not exist. If the directory belongs to
    /// another topic id, it is moved to the stray directory first.
    pub fn open_or_create(
        &self,
        topic: &str,
        id: TopicPartition,
        config: Arc<LogConfig>,
    ) -> Result<Arc<Log>, LogError> {
        let _changing = self.changing.lock();
        if let Some(log) = self.get(&id) {
            if !log.state().is_closed() {
                log.set_config(config);
                return Ok(log);
            }
            self.close_and_remove(
                &id,
                Removal::Stray("the partition was removed from this node, but its directory could not be moved then"),
            )?;
        }
        let folder = self.partition_folder(topic, id.partition)?;
        self.check_case(topic)?;
        let other = self.logs.read().by_folder.get(&folder).copied();
        if let Some(other) = other {
            self.close_and_remove(
                &other,
                Removal::Stray("another topic with the same name needs the directory"),
            )?;
        }
        self.context
            .checkpoints
            .remove_durably(&*self.context.disk, &id)?;
        let listener = Arc::new(SegmentListenerCell::default());
        let (state, maintenance, end_state) = recover(
            &self.context,
            &folder,
            &listener,
            None,
            RecoveryMode::NEW_LOG,
        )?;
        let metadata_file = PartitionMetadataFile::create(
            &self.context.wal,
            &folder,
            id.topic,
            Arc::clone(&listener),
        );
        let parts = LogParts {
            state,
            maintenance,
            metadata_file,
            segment_listener: listener,
        };
        let log = Log::new(Arc::clone(&self.context), topic, id, folder, config, parts);
        log.set_end_state(log.end_state().max(end_state));
        self.logs.write().insert(Arc::clone(&log));
        Ok(log)
    }

    /// Fails if the topic's directory would be one whose name differs only in case. That of a
    /// deleted topic counts too: it keeps its spelling, from which the next start takes the name.
    fn check_case(&self, topic: &str) -> Result<(), LogError> {
        if !self.ignores_case || self.logs.read().has_logs_in(&self.root.join(topic)) {
            return Ok(());
        }
        let folders = self.context.disk.list(&self.root);
        let folders = folders.map_err(LogError::io("listing", &self.root))?;
        // The directory of a new log is created only with its first write.
        let open = self.topics().into_iter().map(|(_, name)| name);
        let mut names = open.chain(folders.into_iter().map(|entry| entry.name));
        match names.find(|other| other != topic && other.eq_ignore_ascii_case(topic)) {
            None => Ok(()),
            Some(other) => Err(LogError::FolderTaken {
                topic: topic.to_owned(),
                other,
            }),
        }
    }

    /// Closes and deletes a partition's log, durably. Blocks.
    pub fn delete(&self, id: &TopicPartition, reason: RemovalReason) -> Result<(), LogError> {
        let _changing = self.changing.lock();
        self.close_and_remove(id, Removal::Delete(reason))
    }

    /// Closes the log of a partition that this node should not have, and moves its directory to the
    /// stray directory. `why` is for the operator. Blocks.
    pub fn set_aside(&self, id: &TopicPartition, why: &str) -> Result<(), LogError> {
        let _changing = self.changing.lock();
        self.close_and_remove(id, Removal::Stray(why))
    }

    /// Closes a log and removes its directory. If that fails, for example because the disk is full,
    /// the closed log stays, so that no other log uses the directory. The caller may try again.
    fn close_and_remove(&self, id: &TopicPartition, removal: Removal<'_>) -> Result<(), LogError> {
        let Some(log) = self.get(id) else {
            return Ok(());
        };
        log.state().close();
        self.remove_folder(&log, removal)?;
        let reason = match removal {
            Removal::Delete(reason) => reason.name(),
            Removal::Stray(_) => deletion::STRAY,
        };
        let offsets = log.offsets();
        deletion::record(
            log.name(),
            reason,
            offsets.local_start..offsets.log_end,
            log.size_bytes(),
        );
        self.logs.write().remove(id);
        self.context.topic_stats.remove_log(log.topic());
        Ok(())
    }

    fn remove_folder(&self, log: &Log, removal: Removal<'_>) -> Result<(), LogError> {
        let id = log.id();
        let _maintenance = log.lock_maintenance_urgently();
        for file in log.wal_files() {
            self.context.wal.retire(&file)?;
        }
        let disk = &*self.context.disk;
        let folder = log.folder();
        if disk
            .exists(folder)
            .map_err(LogError::io("looking for", folder))?
        {
            match removal {
                Removal::Delete(_) => self.delete_folder(log)?,
                Removal::Stray(why) => {
                    let stray = StrayFolder {
                        path: folder,
                        topic: log.topic(),
                        partition: id.partition,
                        topic_id: Some(id.topic),
                    };
                    stray.move_to(disk, &self.context.stray_dir, why)?;
                }
            }
        }
        // Last, because a directory that could not be moved needs its entry at the next start.
        // Without it the log counts as new, and recovery removes records of it.
        self.context.checkpoints.current().remove(&id);
        Ok(())
    }

    /// Renames the directory of a closed log, durably, and deletes it after a delay.
    fn delete_folder(&self, log: &Log) -> Result<(), LogError> {
        let disk = &*self.context.disk;
        let folder = log.folder();
        let parent = folder
            .parent()
            .expect("a partition's directory is in its topic's");
        let renamed = deleted_folder_name(disk, parent, log.id().partition)?;
        disk.rename(folder, &renamed)
            .map_err(LogError::io("renaming", folder))?;
        disk.sync_dir(parent)
            .map_err(LogError::io("syncing", parent))?;
        let delay_ms = log.config().file_delete_delay_ms;
        self.context
            .delete_later(renamed, delay_ms, log.size_bytes());
        Ok(())
    }

    /// The size of the deleted logs whose files stay until `file.delete.delay.ms` has passed.
    pub fn deleted_log_bytes(&self) -> u64 {
        let deletions = self.context.delayed_deletions.lock();
        deletions.iter().map(|deletion| deletion.log_bytes).sum()
    }

    /// All logs, ordered by topic id and partition, so that background work has the same order each
    /// time.
    pub fn logs(&self) -> Vec<Arc<Log>> {
        let mut logs: Vec<_> = self.logs.read().by_id.values().cloned().collect();
        logs.sort_unstable_by_key(|log| log.id());
        logs
    }

    /// The ids and names of all topics that have logs here.
    pub fn topics(&self) -> Vec<(TopicId, String)> {
        let topics: HashMap<TopicId, String> = self
            .logs
            .read()
            .by_id
            .values()
            .map(|log| (log.id().topic, log.topic().to_string()))
            .collect();
        topics.into_iter().collect()
    }

    pub fn counters(&self) -> Arc<LogCounters> {
        Arc::clone(&self.context.counters)
    }

    /// The traffic of clients by topic, ordered by name, since the start of this node.
    pub fn traffic(&self) -> Vec<(Arc<str>, TopicTotals)> {
        self.context.topic_stats.traffic()
    }

    pub fn wal(&self) -> &Arc<GroupCommitWal> {
        &self.context.wal
    }

    pub(super) fn context(&self) -> &LogContext {
        &self.context
    }

    fn partition_folder(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<PathBuf, LogError> {
        if is_topic_folder(topic) {
            return Ok(self.root.join(topic).join(partition.to_string()));
        }
        let path = self.root.join("?");
        Err(LogError::io(
            "creating a topic with an invalid name in",
            &path,
        )(std::io::ErrorKind::InvalidInput.into()))
    }
}

/// What happens to the directory of a log that is removed.
#[derive(Clone, Copy)]
enum Removal<'a> {
    Delete(RemovalReason),
    /// The directory is moved to the stray directory, for this reason.
    Stray(&'a str),
}

/// Whether a directory in `data/wal` can be a topic's. Such a name cannot refer to another directory.
pub(super) fn is_topic_folder(name: &str) -> bool {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    !name.is_empty()
        && name.len() <= MAX_TOPIC_NAME_BYTES
        && name.bytes().all(is_legal)
        && name != "."
        && name != ".."
        && !RESERVED_FOLDERS.contains(&name)
}

/// An unused name for a partition's directory that waits for its deletion.
fn deleted_folder_name(
    disk: &dyn Disk,
    parent: &Path,
    partition: PartitionIndex,
) -> Result<PathBuf, LogError> {
    for number in 0u64.. {
        let path = parent.join(format!("{partition}~{number}{DELETED_SUFFIX}"));
        if !disk
            .exists(&path)
            .map_err(LogError::io("looking for", &path))?
        {
            return Ok(path);
        }
    }
    unreachable!("some number is unused")
}
