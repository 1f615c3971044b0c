//! Closes a replica whose log lives on: its data directory is offline, or it moves to another one.

use std::time::Duration;

use parking_lot::MutexGuard;

use super::Partition;
use super::state::Role;
use crate::stream::follower_session::FollowerSession;
use crate::stream::replication::RejectReason;

/// How often a thread that waits for the session checks whether the data directory is offline.
const OFFLINE_CHECK_INTERVAL: Duration = Duration::from_millis(20);

impl Partition {
    /// Locks the session. `None` if a truncation holds it and the data directory is offline, because
    /// that truncation may never end.
    pub(super) fn lock_session(&self) -> Option<MutexGuard<'_, FollowerSession>> {
        loop {
            let session = self.session.try_lock_for(OFFLINE_CHECK_INTERVAL);
            if session.is_some() || self.log.is_offline() {
                return session;
            }
        }
    }

    /// Ends this replica's role for good. Its leader opens a new session, with the replica that
    /// takes over the log.
    pub(in crate::stream) fn suspend(&self) {
        if let Role::Follower(follower) = self.close_role()
            && let Some(session) = follower.streaming
        {
            session.reject(self.id, RejectReason::NotYetKnown);
        }
    }

    pub(in crate::stream) fn is_closed(&self) -> bool {
        self.state.lock().is_closed()
    }

    /// Whether no frame of a leader is being applied to the log.
    pub(in crate::stream) fn is_idle(&self) -> bool {
        !self.session.is_locked()
    }
}
