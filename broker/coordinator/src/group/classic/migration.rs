//! The part of a classic group in a change of its type (rule group-migration).

use std::sync::Arc;

use bytes::Bytes;
use chronik_protocol::ErrorCode;

use super::{ClassicGroup, ClassicGroupMember, JoinResponse, SyncResponse};
use crate::group::timers::GroupTimers;

impl ClassicGroup {
    pub(crate) fn generation(&self) -> i32 {
        self.generation
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = &ClassicGroupMember> {
        self.members.values()
    }

    /// Ends the timers and the waiting requests, because a group of another type takes over.
    pub(crate) fn dissolve(&mut self, timers: &mut GroupTimers) {
        timers.cancel_join(&self.id);
        timers.cancel_sync(&self.id);
        for member in self.members.keys().chain(&self.pending_joins) {
            timers.cancel_session(&self.id, member);
        }
        let error = ErrorCode::RebalanceInProgress;
        for member in self.members.values_mut() {
            member.respond_to_join(JoinResponse::with_error(error, member.id.clone()));
            member.respond_to_sync(SyncResponse::with_error(error));
        }
    }

    /// Gives a member all its protocols. The group's record has only the chosen one.
    pub(crate) fn restore_protocols(&mut self, member: &str, protocols: Vec<(Arc<str>, Bytes)>) {
        if let Some(member) = self.members.get_mut(member) {
            member.protocols = protocols;
        }
    }
}
