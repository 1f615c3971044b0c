//! The data directories of a node (`log.dirs`), each with its own [`super::LogManager`] and WAL.
//! Decision 27 has the reasons.
//!
//! - `dir`: one directory
//! - `assignments`: the file that says which directory has a replica
//! - `checked_json`: its checksum and its copy
//! - `reconcile`: compares that file with the logs that a start finds
//! - `placement`: the directory for a new replica
//! - `copy` and `moves`: moving a replica to another directory
//!
//! A replica is *offline* while its directory has failed or stalled, and *lost* if its directory is
//! no longer among the node's. Neither gets a log in another directory by itself.

mod assignments;
mod checked_json;
mod copy;
mod dir;
mod moves;
mod placement;
mod reconcile;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::ids::TopicPartition;
use chronik_base::limit::Limit;
use parking_lot::Mutex;
use tokio::sync::watch;
use uuid::Uuid;

pub use self::assignments::Assignments;
pub use self::checked_json::{CheckedJson, JsonContents};
pub use self::copy::{CopyStep, LogCopy};
pub use self::dir::{DiskSpace, LogDir};
pub use self::moves::{FutureReplica, MoveError};
use self::placement::Placement;
use super::broker_topic_stats::TopicTotals;
use super::config::{LogConfig, LogManagerOptions, RemotePolicy};
use super::deletion::RemovalReason;
use super::dir_status::{LogCounters, NodeLogState};
use super::error::LogError;
use super::health::DamagedLogs;
use super::partition_log::Log;

/// The index of the directory with the metadata.
const METADATA_DIR: usize = 0;

/// All data directories of a node.
pub struct LogDirs {
    dirs: Vec<Arc<LogDir>>,
    /// Never held during I/O.
    state: Mutex<DirsState>,
    /// Held while the assignments are written, and locked before `state`.
    saving: Mutex<()>,
    /// What the start found lost, each with its directory.
    lost_at_start: Vec<(TopicPartition, Uuid)>,
}

#[derive(Default)]
struct DirsState {
    assignments: Assignments,
    /// Counts the changes of `assignments`.
    changes: u64,
    saved_changes: u64,
    /// The replicas whose directory is not the one in the file, each with the number of that change.
    /// They must not be opened.
    unsaved: BTreeMap<TopicPartition, u64>,
    /// Whether replicas may be put into other directories than the one with the metadata.
    uses_all_dirs: bool,
    placement: Placement,
    /// Where replicas that don't exist yet are to be created.
    preferred: BTreeMap<TopicPartition, usize>,
    /// Logs in directories to which they are not assigned.
    leftovers: BTreeMap<(TopicPartition, usize), Removal>,
    /// Replicas whose directory is gone, and could not be restored yet. They must not begin as empty.
    unrestored: BTreeSet<TopicPartition>,
    /// The move that is being copied, with its bytes and its end so far.
    progress: Option<(TopicPartition, u64, chronik_base::ids::Offset)>,
    attempts: u64,
    /// The replica whose move holds its log while it waits for the target.
    finishing: Option<TopicPartition>,
}

/// What becomes of a log that the node no longer uses.
#[derive(Debug, Clone, Copy)]
enum Removal {
    Delete(RemovalReason),
    /// It is moved to the stray directory, for this reason.
    SetAside(&'static str),
}

impl LogDirs {
    /// The first of `dirs` has the metadata, and `assignments` were loaded from it.
    pub fn new(mut dirs: Vec<LogDir>, assignments: Assignments) -> Arc<Self> {
        assert!(
            dirs[METADATA_DIR].logs().is_some(),
            "a node does not start without its metadata"
        );
        dirs[METADATA_DIR].has_metadata = true;
        let mut this = Self {
            dirs: dirs.into_iter().map(Arc::new).collect(),
            state: Mutex::new(DirsState {
                uses_all_dirs: !assignments.directories.is_empty(),
                assignments,
                ..DirsState::default()
            }),
            saving: Mutex::default(),
            lost_at_start: Vec::new(),
        };
        this.lost_at_start = this.reconcile();
        Arc::new(this)
    }

    /// The directories. The first has the metadata.
    pub fn dirs(&self) -> &[Arc<LogDir>] {
        &self.dirs
    }

    /// Changes when a directory goes offline or comes back, and when a move may begin.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.node().changes.subscribe()
    }

    /// Allows replicas in all directories. Releases that know only one must refuse the directory
    /// with the metadata by now, and the cluster must have version 4. Blocks.
    pub fn use_all_dirs(&self) -> Result<(), LogError> {
        let mut state = self.state.lock();
        if self.dirs.len() == 1 && !state.uses_all_dirs {
            return Ok(());
        }
        state.uses_all_dirs = true;
        state.changes += 1;
        drop(state);
        // From now on a directory that is missing at a start counts as failed, not as new.
        ignore_retriable(self.save())
    }

    /// Whether replicas may be, or have been, in other directories than the one with the metadata.
    pub fn uses_all_dirs(&self) -> bool {
        self.state.lock().uses_all_dirs
    }

    pub fn has_offline_dir(&self) -> bool {
        self.dirs.iter().any(|dir| dir.status().is_offline())
    }

    /// Whether no directory accepts appends.
    pub fn is_full(&self) -> bool {
        let usable = if self.uses_all_dirs() {
            &self.dirs[..]
        } else {
            &self.dirs[..1]
        };
        usable
            .iter()
            .all(|dir| dir.is_full() || dir.status().is_offline())
    }

    /// The ids of the directories that are online.
    pub fn online_ids(&self) -> Vec<Uuid> {
        let online = self.dirs.iter().filter(|dir| !dir.status().is_offline());
        online.filter_map(|dir| dir.id).collect()
    }

    /// The replicas that the start found lost, each with the directory that had it. The cluster must
    /// know them before [`Self::place`] gives them empty logs.
    pub fn lost_replicas(&self) -> &[(TopicPartition, Uuid)] {
        &self.lost_at_start
    }

    /// The replicas whose directory is offline.
    pub fn offline_replicas(&self) -> Vec<TopicPartition> {
        let offline = self.dirs.iter().filter(|dir| dir.status().is_offline());
        let offline: Vec<Uuid> = offline.filter_map(|dir| dir.id).collect();
        let state = self.state.lock();
        let replicas = state.assignments.replicas.iter();
        replicas
            .filter(|(_, dir)| offline.contains(dir))
            .map(|(id, _)| *id)
            .collect()
    }

    /// Whether the replica's directory is offline.
    pub fn is_offline(&self, id: &TopicPartition) -> bool {
        self.dir_of(id).is_some_and(|dir| dir.status().is_offline())
    }

    /// Whether the replica's directory was replaced or removed.
    pub fn is_lost(&self, id: &TopicPartition) -> bool {
        self.dir_of(id).is_none()
    }

    /// The directory of a replica. `None` if it is lost.
    pub fn dir_of(&self, id: &TopicPartition) -> Option<&Arc<LogDir>> {
        Some(&self.dirs[self.index_of(&self.state.lock(), id)?])
    }

    pub fn get(&self, id: &TopicPartition) -> Option<Arc<Log>> {
        self.dir_of(id)?.logs()?.get(id)
    }

    /// All replicas, the offline and the lost ones too.
    pub fn replicas(&self) -> BTreeSet<TopicPartition> {
        let logs = self.dirs[METADATA_DIR]
            .logs()
            .into_iter()
            .flat_map(|it| it.logs());
        let mut replicas: BTreeSet<_> = logs.map(|log| log.id()).collect();
        replicas.extend(self.state.lock().assignments.replicas.keys());
        replicas
    }

    /// [`LogManager::set_may_lack_end`] in each directory. Blocks.
    pub fn set_may_lack_end(&self) -> Result<(), LogError> {
        let mut managers = self.dirs.iter().filter_map(|dir| dir.logs());
        managers.try_for_each(|logs| logs.set_may_lack_end())
    }

    /// Opens the replicas whose directory is gone although they had records, as logs with holes.
    /// `topic_of` returns no name for one that the node does not need. If the disk is full or the
    /// directory is offline, `open_or_create` tries again. Blocks.
    pub fn restore_missing(
        &self,
        topic_of: impl Fn(&TopicPartition) -> Option<Arc<str>>,
    ) -> Result<(), LogError> {
        for (at, dir) in self.dirs.iter().enumerate() {
            for id in dir.logs().into_iter().flat_map(|logs| logs.missing_logs()) {
                let belongs_here = self.index_of(&self.state.lock(), &id) == Some(at);
                if let Some(topic) = topic_of(&id).filter(|_| belongs_here) {
                    self.state.lock().unrestored.insert(id);
                    ignore_retriable(self.restore(topic, id, at))?;
                }
            }
        }
        Ok(())
    }

    fn restore(&self, topic: Arc<str>, id: TopicPartition, at: usize) -> Result<(), LogError> {
        self.dirs[at].run(move |logs| logs.restore_missing(&topic, id))?;
        self.state.lock().unrestored.remove(&id);
        Ok(())
    }

    /// See [`super::LogManager::finish_start`].
    pub fn finish_start(&self) {
        let unrestored = self.state.lock().unrestored.clone();
        for logs in self.dirs.iter().filter_map(|dir| dir.online_logs().ok()) {
            logs.finish_start(&unrestored);
        }
    }

    pub fn damaged_logs(&self) -> &DamagedLogs {
        &self.node().damaged_logs
    }

    pub fn digests(&self) -> &super::DigestQueue {
        &self.node().digests
    }

    /// Chooses directories for those of these replicas that are new or lost.
    pub fn place(&self, ids: &[TopicPartition]) {
        let mut state = self.state.lock();
        if !state.uses_all_dirs || ids.is_empty() {
            return;
        }
        let free_bytes = |dir: &Arc<LogDir>| {
            let space = dir.space().filter(|_| !dir.is_full());
            space.map_or(0, |space| space.free_bytes)
        };
        let free_bytes: Vec<u64> = self.dirs.iter().map(free_bytes).collect();
        for id in ids {
            let exists = match self.index_of(&state, id) {
                Some(METADATA_DIR) => {
                    self.has_log(METADATA_DIR, id)
                        && !state.leftovers.contains_key(&(*id, METADATA_DIR))
                }
                other => other.is_some(),
            };
            if !exists && !state.unrestored.contains(id) {
                let preferred = state.preferred.remove(id).filter(|at| free_bytes[*at] > 0);
                let chosen = self.kept_log(&state, id).or(preferred);
                let chosen = chosen.or_else(|| state.placement.next(&free_bytes));
                self.assign(&mut state, *id, chosen.unwrap_or(METADATA_DIR));
            }
        }
    }

    /// Returns the log of a replica. Creates it in the replica's directory if it does not exist.
    /// Fails with [`LogError::DirOffline`] if the replica is offline or lost. Blocks.
    pub fn open_or_create(
        &self,
        topic: &Arc<str>,
        id: TopicPartition,
        config: Arc<LogConfig>,
    ) -> Result<Arc<Log>, LogError> {
        let state = self.state.lock();
        let Some(at) = self.index_of(&state, &id) else {
            let directory = state.assignments.replicas[&id];
            return Err(LogError::DirOffline(state.assignments.path_of(directory)));
        };
        let is_unsaved = state.unsaved.contains_key(&id);
        let is_unrestored = state.unrestored.contains(&id);
        let leftover = state.leftovers.get(&(id, at)).copied();
        drop(state);
        let logs = self.dirs[at].online_logs()?;
        if let Some(removal) = leftover {
            self.remove_leftover(id, at, removal)?;
        }
        if is_unsaved {
            self.save()?;
        }
        if is_unrestored {
            self.restore(Arc::clone(topic), id, at)?;
        }
        if let Some(log) = logs.get(&id).filter(|log| !log.state().is_closed()) {
            log.set_config(config);
            return Ok(log);
        }
        let topic = Arc::clone(topic);
        self.dirs[at].run(move |logs| logs.open_or_create(&topic, id, config))
    }

    /// Closes and deletes a replica's log. One in an offline directory is deleted when that is back.
    /// Blocks.
    pub fn delete(&self, id: &TopicPartition, reason: RemovalReason) -> Result<(), LogError> {
        self.remove(*id, Removal::Delete(reason))
    }

    /// Like `delete`, but moves the log to the stray directory. `why` is for the operator.
    pub fn set_aside(&self, id: &TopicPartition, why: &'static str) -> Result<(), LogError> {
        self.remove(*id, Removal::SetAside(why))
    }

    fn remove(&self, id: TopicPartition, removal: Removal) -> Result<(), LogError> {
        let mut state = self.state.lock();
        let at = self
            .index_of(&state, &id)
            .or_else(|| self.kept_log(&state, &id));
        let had_move = state.assignments.moves.remove(&id).is_some();
        if state.assignments.replicas.remove(&id).is_some() || had_move {
            state.changes += 1;
        }
        state.unsaved.remove(&id);
        state.unrestored.remove(&id);
        // Its removal would wait for a target that may hang.
        if let Some(at) = at.filter(|_| state.finishing == Some(id)) {
            state.leftovers.insert((id, at), removal);
            return Ok(());
        }
        drop(state);
        match at {
            None => Ok(()),
            Some(METADATA_DIR) => self.remove_log(id, METADATA_DIR, removal),
            Some(at) => {
                self.state.lock().leftovers.insert((id, at), removal);
                ignore_retriable(self.remove_leftover(id, at, removal))
            }
        }
    }

    /// Removes the logs that moves have left behind, or whose directory was offline when they were to
    /// be removed. Must not run at the same time as `place` and `open_or_create`. Blocks.
    pub fn remove_leftovers(&self) -> Result<(), LogError> {
        let state = self.state.lock();
        // Until its move is saved, the next start needs the old log.
        let due = state
            .leftovers
            .iter()
            .filter(|((id, _), _)| !state.unsaved.contains_key(id) && state.finishing != Some(*id));
        let due: Vec<_> = due.map(|(key, removal)| (*key, *removal)).collect();
        drop(state);
        for ((id, at), removal) in due {
            ignore_retriable(self.remove_leftover(id, at, removal))?;
        }
        Ok(())
    }

    fn remove_leftover(
        &self,
        id: TopicPartition,
        at: usize,
        removal: Removal,
    ) -> Result<(), LogError> {
        if !self.dirs[at].status().has_failed() {
            self.remove_log(id, at, removal)?;
        }
        let mut state = self.state.lock();
        state.leftovers.remove(&(id, at));
        let source = state.assignments.moves.get(&id).map(|it| it.source);
        if source.is_some() && source == self.dirs[at].id && !self.has_log(at, &id) {
            state.assignments.moves.remove(&id);
            state.changes += 1;
        }
        if state.assignments.moves.contains_key(&id) {
            self.node().changes.send_replace(());
        }
        Ok(())
    }

    fn remove_log(&self, id: TopicPartition, at: usize, removal: Removal) -> Result<(), LogError> {
        self.dirs[at].run(move |logs| match removal {
            Removal::Delete(reason) => logs.delete(&id, reason),
            Removal::SetAside(why) => logs.set_aside(&id, why),
        })
    }

    /// Divides the read-ahead, and the memory and the rate of compaction, between the directories.
    pub fn set_options(&self, options: &LogManagerOptions) {
        let count = self.dirs.len() as u64;
        for logs in self.dirs.iter().filter_map(|dir| dir.logs()) {
            logs.set_options(LogManagerOptions {
                cleaner_dedupe_bytes: options.cleaner_dedupe_bytes / count,
                cleaner_io_bytes_per_second: options
                    .cleaner_io_bytes_per_second
                    .map(|it| it.div_ceil(count)),
                read_ahead_bytes: options.read_ahead_bytes / count,
                ..options.clone()
            });
        }
    }

    pub fn set_remote_policy(&self, policy: RemotePolicy) {
        *self.node().remote_policy.lock() = policy;
    }

    /// See [`super::LogManager::set_has_topic_settings`].
    pub fn set_has_topic_settings(&self) {
        for logs in self.dirs.iter().filter_map(|dir| dir.logs()) {
            logs.set_has_topic_settings();
        }
    }

    /// See [`super::LogManager::raise_format`]. Blocks if it has to write the copies of the checkpoints.
    pub fn raise_format(&self, number: u32) -> Result<(), LogError> {
        for dir in &self.dirs {
            if !dir.logs().is_some_and(|logs| logs.raise_format(number)) {
                continue;
            }
            match dir.run(super::LogManager::store_checkpoint) {
                Err(error) if error.is_retriable() => {
                    tracing::debug!(%error, "the next log checkpoint gets the copy");
                }
                stored => stored?,
            }
        }
        Ok(())
    }

    /// Makes running compactions end soon, because the node stops.
    pub fn stop_background(&self) {
        for logs in self.dirs.iter().filter_map(|dir| dir.logs()) {
            logs.stop_background();
        }
    }

    pub fn counters(&self) -> Arc<LogCounters> {
        Arc::clone(&self.node().counters)
    }

    /// `chronik.max.producer.states`, and its use by all logs.
    pub fn producer_limit(&self) -> &Arc<Limit> {
        &self.node().producer_limit
    }

    /// The traffic of clients by topic, ordered by name, since the start of this node.
    pub fn traffic(&self) -> Vec<(Arc<str>, TopicTotals)> {
        self.node().topic_stats.traffic()
    }

    /// Writes the assignments if they have changed. Blocks.
    pub fn save(&self) -> Result<(), LogError> {
        let _saving = self.saving.lock();
        let mut state = self.state.lock();
        let changes = state.changes;
        if changes == state.saved_changes {
            return Ok(());
        }
        let known = |dir: &Arc<LogDir>| Some((dir.id?, dir.path().to_string_lossy().into_owned()));
        state
            .assignments
            .set_directories(self.dirs.iter().filter_map(known).collect());
        let bytes = state.assignments.encode();
        drop(state);
        let dir = &self.dirs[METADATA_DIR];
        assignments::store(&*dir.online_logs()?.context().disk, dir.path(), &bytes)?;
        let mut state = self.state.lock();
        state.saved_changes = changes;
        state.unsaved.retain(|_, change| *change > changes);
        Ok(())
    }

    fn node(&self) -> &NodeLogState {
        &self.dirs[METADATA_DIR].status().node
    }

    fn has_log(&self, at: usize, id: &TopicPartition) -> bool {
        self.dirs[at]
            .logs()
            .is_some_and(|logs| logs.get(id).is_some())
    }

    /// The directory in which the start found another log of a lost replica. That is better than an
    /// empty one, although it does not count as in sync.
    fn kept_log(&self, state: &DirsState, id: &TopicPartition) -> Option<usize> {
        if self.index_of(state, id).is_some() {
            return None;
        }
        (0..self.dirs.len())
            .find(|&at| self.has_log(at, id) && !state.leftovers.contains_key(&(*id, at)))
    }

    fn position(&self, directory: Uuid) -> Option<usize> {
        self.dirs.iter().position(|dir| dir.id == Some(directory))
    }

    /// The index of a replica's directory. `None` if it is lost.
    fn index_of(&self, state: &DirsState, id: &TopicPartition) -> Option<usize> {
        let assigned = state.assignments.replicas.get(id);
        assigned.map_or(Some(METADATA_DIR), |directory| self.position(*directory))
    }

    fn assign(&self, state: &mut DirsState, id: TopicPartition, at: usize) {
        let directory = self.dirs[at].id.filter(|_| at != METADATA_DIR);
        let before = match directory {
            Some(directory) => state.assignments.replicas.insert(id, directory),
            None => state.assignments.replicas.remove(&id),
        };
        state.changes += u64::from(before != directory);
        // Also without a change: the file may still have the directory of an earlier replica.
        if state.changes != state.saved_changes {
            state.unsaved.insert(id, state.changes);
        }
    }
}

/// For work that is tried again later if the disk is full or the directory is offline.
fn ignore_retriable(outcome: Result<(), LogError>) -> Result<(), LogError> {
    match outcome {
        Err(error) if error.is_retriable() => {
            tracing::debug!(%error, "work on a data directory is postponed");
            Ok(())
        }
        outcome => outcome,
    }
}
