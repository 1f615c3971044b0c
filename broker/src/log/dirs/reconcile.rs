//! Compares the assignments with the logs that a start has found. Changes no file.

use std::collections::BTreeMap;

use chronik_base::ids::TopicPartition;
use uuid::Uuid;

use super::{DirsState, LogDirs, METADATA_DIR, Removal};
use crate::log::deletion::RemovalReason;

impl LogDirs {
    /// Gives each replica one log at most, and notes the others as leftovers. Returns the replicas
    /// whose directory is gone.
    pub(super) fn reconcile(&self) -> Vec<(TopicPartition, Uuid)> {
        let mut state = self.state.lock();
        let replicas = state.assignments.replicas.iter();
        let lost = replicas.filter(|(_, directory)| self.position(**directory).is_none());
        let lost: Vec<_> = lost.map(|(id, directory)| (*id, *directory)).collect();
        if !lost.is_empty() {
            tracing::warn!(
                replicas = lost.len(),
                "a data directory was replaced or removed: its replicas are copied from their leaders again. \
                 Partitions without another replica stay offline until it is back, or until an unclean election"
            );
        }
        let mut found: BTreeMap<TopicPartition, Vec<usize>> = BTreeMap::new();
        for (at, dir) in self.dirs.iter().enumerate() {
            for log in dir.logs().into_iter().flat_map(|logs| logs.logs()) {
                found.entry(log.id()).or_default().push(at);
            }
        }
        for (id, dirs) in found {
            self.choose_log(&mut state, id, &dirs);
        }
        let mut moves = std::mem::take(&mut state.assignments.moves);
        moves.retain(|id, it| {
            let (Some(source), Some(_)) = (self.position(it.source), self.position(it.target))
            else {
                return false;
            };
            self.has_log(source, id) || self.dirs[source].logs().is_none()
        });
        state.assignments.moves = moves;
        lost
    }

    /// `found` are the directories that have a log of the replica, in order.
    fn choose_log(&self, state: &mut DirsState, id: TopicPartition, found: &[usize]) {
        let assigned = state.assignments.replicas.get(&id);
        // Without an assignment the log is the only one, or in the directory with the metadata. That
        // of a lost replica is kept for `place`. It may be older than the one in the lost directory, so
        // the assignment stays: the replica may lead again if that directory comes back.
        let chosen = assigned
            .and_then(|directory| self.position(*directory))
            .unwrap_or(found[0]);
        if assigned.is_none() && chosen != METADATA_DIR {
            self.assign(state, id, chosen);
        }
        let last_move = state.assignments.moves.get(&id).copied();
        for &at in found.iter().filter(|at| **at != chosen) {
            let directory = self.dirs[at].id;
            let is_copy =
                last_move.is_some_and(|it| [Some(it.source), Some(it.target)].contains(&directory));
            let removal = if is_copy && found.contains(&chosen) {
                Removal::Delete(RemovalReason::OtherDirectory)
            } else {
                Removal::SetAside("the replica belongs in another data directory")
            };
            state.leftovers.insert((id, at), removal);
        }
    }
}
