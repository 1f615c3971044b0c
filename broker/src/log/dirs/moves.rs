//! The moves of replicas between data directories: which are wanted, and their steps.
//!
//! 1. The move is noted in the assignments.
//! 2. The log is copied to `future/` in the target, while it gets appends.
//! 3. Without appends, the rest is copied, and the copy becomes a log of the target.
//! 4. The replica is assigned to the target, durably. Only then does the copy get appends.
//! 5. The log in the source is deleted.
//!
//! After a crash the assignment says which of the two logs counts.

use std::path::Path;
use std::sync::Arc;

use chronik_base::ids::TopicPartition;

use super::assignments::Move;
use super::copy::{CopyStep, LogCopy};
use super::{DirsState, LogDir, LogDirs, METADATA_DIR, Removal};
use crate::log::deletion::RemovalReason;
use crate::log::error::LogError;
use crate::log::partition_log::Log;

/// At most this many replicas that don't exist yet can have a preferred directory.
const MAX_PREFERRED: usize = 100_000;

/// Why a move was not accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MoveError {
    #[error("the path is not in log.dirs")]
    UnknownDir,
    #[error("the directory, or that of the replica, is offline")]
    Offline,
    #[error("further data directories are used from cluster version 4 on")]
    ClusterVersionTooOld,
    /// The replica will be created in the directory, if this node gets one.
    #[error("this node has no such replica")]
    NoReplica,
}

/// The copy of a replica that is moving.
pub struct FutureReplica {
    /// The replica's current log.
    pub log: Arc<Log>,
    pub target: Arc<LogDir>,
    pub copied_bytes: u64,
    /// About how many offsets are still to be copied.
    pub lag: u64,
}

impl LogDirs {
    /// Checks that replicas can be moved to the directory with this absolute path.
    pub fn check_target(&self, path: &Path) -> Result<(), MoveError> {
        self.target_at(path).map(drop)
    }

    fn target_at(&self, path: &Path) -> Result<usize, MoveError> {
        let at = self.dirs.iter().position(|dir| dir.path() == path);
        match at.ok_or(MoveError::UnknownDir)? {
            at if self.dirs[at].status().is_offline() => Err(MoveError::Offline),
            at if at != METADATA_DIR && !self.uses_all_dirs() => {
                Err(MoveError::ClusterVersionTooOld)
            }
            at => Ok(at),
        }
    }

    /// Asks for a replica to be moved to a directory. Replaces an earlier request; the replica's own
    /// directory cancels it. Never waits for a disk.
    pub fn request_move(&self, id: TopicPartition, path: &Path) -> Result<(), MoveError> {
        let target = self.target_at(path)?;
        let mut state = self.state.lock();
        let source = self.index_of(&state, &id);
        if source.is_some_and(|at| self.dirs[at].status().is_offline()) {
            return Err(MoveError::Offline);
        }
        let Some(source) = source.filter(|at| self.has_log(*at, &id)) else {
            if state.preferred.len() >= MAX_PREFERRED {
                state.preferred.pop_first();
            }
            state.preferred.insert(id, target);
            return Err(MoveError::NoReplica);
        };
        if source == target {
            self.cancel_move(&mut state, &id);
        } else if let (Some(source), Some(target)) = (self.dirs[source].id, self.dirs[target].id) {
            state.assignments.moves.insert(id, Move { source, target });
            state.changes += 1;
            self.node().changes.send_replace(());
        }
        Ok(())
    }

    /// The replicas that are moving, or waiting to.
    pub fn future_replicas(&self) -> Vec<FutureReplica> {
        let state = self.state.lock();
        let future = |id: &TopicPartition| {
            let (source, target) = self.wanted_move(&state, id)?;
            let log = self.dirs[source].logs()?.get(id)?;
            let offsets = log.offsets();
            let progress = state.progress.filter(|(copied, ..)| copied == id);
            let (_, copied_bytes, end) = progress.unwrap_or((*id, 0, offsets.log_start));
            Some(FutureReplica {
                log,
                target: Arc::clone(&self.dirs[target]),
                copied_bytes,
                lag: offsets.log_end.since(end),
            })
        };
        state.assignments.moves.keys().filter_map(future).collect()
    }

    /// A replica whose move can begin, or must be given up because a directory has failed.
    pub fn next_move(&self) -> Option<TopicPartition> {
        let state = self.state.lock();
        let is_due = |id: &TopicPartition| {
            self.wanted_move(&state, id)
                .is_some_and(|(source, target)| {
                    let statuses = [source, target].map(|at| self.dirs[at].status());
                    statuses.iter().any(|it| it.has_failed())
                        || !(statuses.iter().any(|it| it.is_offline())
                            || state.leftovers.contains_key(&(*id, target)))
                })
        };
        state.assignments.moves.keys().copied().find(is_due)
    }

    /// Steps 1 and 2 begin. `None` if the move is no longer wanted. Blocks.
    pub fn begin_move(&self, id: &TopicPartition) -> Result<Option<LogCopy>, LogError> {
        let mut state = self.state.lock();
        let Some((source, target)) = self.wanted_move(&state, id) else {
            return Ok(None);
        };
        state.attempts += 1;
        state.progress = None;
        let attempt = state.attempts;
        drop(state);
        let (source, target) = (&self.dirs[source], &self.dirs[target]);
        let log = source
            .online_logs()?
            .get(id)
            .filter(|log| !log.state().is_closed());
        let log = log.ok_or_else(|| source.offline_error())?;
        self.save()?;
        tracing::info!(log = log.name(), from = %source.path().display(), to = %target.path().display(), "moving a replica to another data directory");
        LogCopy::begin(log, Arc::clone(source), Arc::clone(target), attempt).map(Some)
    }

    /// Copies about `max_bytes` more. Blocks.
    pub fn continue_move(&self, copy: &mut LogCopy, max_bytes: u64) -> Result<CopyStep, LogError> {
        let is_interrupted = copy.dirs().iter().any(|dir| dir.status().is_offline());
        if is_interrupted || !self.is_wanted(&self.state.lock(), copy) {
            self.state.lock().progress = None;
            return Ok(CopyStep::Cancelled);
        }
        let step = copy.step(max_bytes)?;
        let (bytes, end) = copy.progress();
        self.state.lock().progress = Some((copy.id(), bytes, end));
        Ok(step)
    }

    /// Steps 3 and 4. The log must get no appends, and no truncation. `open_or_create` then saves the
    /// assignment and returns the new log, and `remove_leftovers` deletes the old one. Blocks.
    pub fn finish_move(&self, mut copy: LogCopy) -> Result<(), LogError> {
        let id = copy.id();
        let index = |dir: &Arc<LogDir>| self.dirs.iter().position(|it| Arc::ptr_eq(it, dir));
        let [source, target] = copy
            .dirs()
            .map(|dir| index(dir).expect("a directory of this node"));
        self.state.lock().finishing = Some(id);
        let finished = copy.finish();
        let mut state = self.state.lock();
        state.finishing = None;
        let log = finished?;
        state.progress = None;
        let is_wanted = self.is_wanted(&state, &copy);
        if is_wanted {
            self.assign(&mut state, id, target);
            tracing::info!(log = log.name(), to = %self.dirs[target].path().display(), "moved a replica to another data directory");
        }
        let unused = if is_wanted { source } else { target };
        state
            .leftovers
            .insert((id, unused), Removal::Delete(RemovalReason::OtherDirectory));
        Ok(())
    }

    /// Ends a move that has failed. The replica stays where it is.
    pub fn give_up_move(&self, id: &TopicPartition, error: &LogError) {
        let mut state = self.state.lock();
        state.progress = None;
        if self.cancel_move(&mut state, id) {
            tracing::error!(partition = %id, %error, "gave up moving a replica to another data directory");
        }
    }

    fn cancel_move(&self, state: &mut DirsState, id: &TopicPartition) -> bool {
        let was_wanted = self.wanted_move(state, id).is_some();
        if was_wanted {
            state.assignments.moves.remove(id);
            state.changes += 1;
        }
        was_wanted
    }

    /// The source and the target of a move that is not complete.
    fn wanted_move(&self, state: &DirsState, id: &TopicPartition) -> Option<(usize, usize)> {
        let wanted = state.assignments.moves.get(id)?;
        let source = self
            .position(wanted.source)
            .filter(|at| Some(*at) == self.index_of(state, id))?;
        Some((source, self.position(wanted.target)?))
    }

    fn is_wanted(&self, state: &DirsState, copy: &LogCopy) -> bool {
        let wanted = self.wanted_move(state, &copy.id());
        !copy.is_source_closed()
            && wanted.is_some_and(|(source, target)| {
                [self.dirs[source].id, self.dirs[target].id] == copy.dirs().map(|dir| dir.id)
            })
    }
}
