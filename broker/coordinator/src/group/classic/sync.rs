//! SyncGroup: the leader sends the assignments, and each member receives its own.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_protocol::ErrorCode;

use super::{ClassicGroup, ClassicGroupState, GroupContext, GroupWriteCompletion};
use crate::runtime::{Reply, WriteError, respond};

/// A SyncGroup request.
#[derive(Debug, Clone)]
pub struct SyncRequest {
    pub group: Arc<str>,
    pub generation: i32,
    pub member_id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
    /// The protocol type that the client expects (from version 5 on).
    pub protocol_type: Option<Arc<str>>,
    /// The protocol that the client expects (from version 5 on).
    pub protocol: Option<Arc<str>>,
    /// The assignment of each member id. Only the leader sends them.
    pub assignments: HashMap<Arc<str>, Bytes>,
}

/// The response to a SyncGroup request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncResponse {
    pub error: ErrorCode,
    pub protocol_type: Option<Arc<str>>,
    pub protocol: Option<Arc<str>>,
    pub assignment: Bytes,
}

impl SyncResponse {
    pub fn with_error(error: ErrorCode) -> Self {
        Self {
            error,
            protocol_type: None,
            protocol: None,
            assignment: Bytes::new(),
        }
    }
}

impl ClassicGroup {
    /// Handles a SyncGroup request. The response waits until the leader's assignments are durable.
    pub(crate) fn sync(
        &mut self,
        cx: &mut GroupContext<'_>,
        request: SyncRequest,
        reply: Reply<SyncResponse>,
    ) {
        if let Err(error) = self.validate_sync(&request) {
            respond(reply, SyncResponse::with_error(error));
            return;
        }
        let id = request.member_id.clone();
        match self.state {
            ClassicGroupState::Empty => {
                respond(reply, SyncResponse::with_error(ErrorCode::UnknownMemberId));
            }
            ClassicGroupState::Dead => respond(
                reply,
                SyncResponse::with_error(ErrorCode::CoordinatorNotAvailable),
            ),
            ClassicGroupState::PreparingRebalance => {
                respond(
                    reply,
                    SyncResponse::with_error(ErrorCode::RebalanceInProgress),
                );
            }
            ClassicGroupState::CompletingRebalance => {
                let member = self.members.get_mut(&id).expect("validated");
                // A member can have one waiting request. An older one gets an error that makes its
                // sender try again.
                member.respond_to_sync(SyncResponse::with_error(ErrorCode::RebalanceInProgress));
                member.awaiting_sync = Some(reply);
                self.remove_pending_sync(cx, &id);
                if self.is_leader(&id) {
                    self.write_assignments(cx, request.assignments);
                }
            }
            ClassicGroupState::Stable => {
                self.remove_pending_sync(cx, &id);
                respond(reply, self.sync_response(&id));
                self.renew_session(cx, &id);
            }
        }
    }

    fn validate_sync(&self, request: &SyncRequest) -> Result<(), ErrorCode> {
        if self.state == ClassicGroupState::Dead {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        self.validate_member(&request.member_id, request.instance_id.as_deref())?;
        if request.generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        let differs = |expected: &Option<Arc<str>>, actual: &Option<Arc<str>>| {
            expected.is_some() && expected != actual
        };
        if differs(&request.protocol_type, &self.protocol_type)
            || differs(&request.protocol, &self.protocol)
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        Ok(())
    }

    fn remove_pending_sync(&mut self, cx: &mut GroupContext<'_>, member: &Arc<str>) {
        self.pending_syncs.remove(member);
        if self.pending_syncs.is_empty() {
            cx.timers.cancel_sync(&self.id);
        }
    }

    fn sync_response(&self, member: &Arc<str>) -> SyncResponse {
        SyncResponse {
            error: ErrorCode::None,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            assignment: self.members[member].assignment.clone(),
        }
    }

    fn write_assignments(
        &mut self,
        cx: &mut GroupContext<'_>,
        assignments: HashMap<Arc<str>, Bytes>,
    ) {
        let record = self.to_record(Some(&assignments));
        let completion = GroupWriteCompletion::Assignments {
            generation: self.generation,
            assignments,
        };
        self.write_record(cx, record, completion);
    }

    /// Sends the assignments to the members once they are durable. If they could not be written,
    /// all members have to join again.
    pub(super) fn complete_assignments(
        &mut self,
        cx: &mut GroupContext<'_>,
        generation: i32,
        mut assignments: HashMap<Arc<str>, Bytes>,
        result: Result<(), WriteError>,
    ) {
        if self.state != ClassicGroupState::CompletingRebalance || self.generation != generation {
            // Another rebalance has started during the write, or the leader sent SyncGroup twice and
            // its first assignments are in effect.
            return;
        }
        if let Err(error) = result {
            self.reset_assignments(cx, error.code());
            self.prepare_rebalance(cx);
            return;
        }
        for member in self.members.values_mut() {
            member.assignment = assignments.remove(&member.id).unwrap_or_default();
        }
        self.transition_to(cx, ClassicGroupState::Stable);
        let ids: Vec<_> = self.members.keys().cloned().collect();
        for id in &ids {
            let response = self.sync_response(id);
            self.respond_to_sync(cx, id, response);
        }
    }

    /// Removes all assignments. Members that wait for theirs get `error`.
    pub(super) fn reset_assignments(&mut self, cx: &mut GroupContext<'_>, error: ErrorCode) {
        let ids: Vec<_> = self.members.keys().cloned().collect();
        for id in &ids {
            self.members
                .get_mut(id)
                .expect("its id was just read")
                .assignment = Bytes::new();
            self.respond_to_sync(cx, id, SyncResponse::with_error(error));
        }
    }

    /// Responds to a member's waiting SyncGroup request, if it has one. The member's session, which
    /// could not expire during the wait, starts again.
    fn respond_to_sync(
        &mut self,
        cx: &mut GroupContext<'_>,
        id: &Arc<str>,
        response: SyncResponse,
    ) {
        if self
            .members
            .get_mut(id)
            .expect("only members wait")
            .respond_to_sync(response)
        {
            self.renew_session(cx, id);
        }
    }

    /// Removes the members that have not sent SyncGroup in time.
    pub(super) fn on_sync_timeout(&mut self, cx: &mut GroupContext<'_>, generation: i32) {
        let has_generation = matches!(
            self.state,
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable
        );
        if !has_generation || generation != self.generation || self.pending_syncs.is_empty() {
            return;
        }
        for member in std::mem::take(&mut self.pending_syncs) {
            self.remove_member(cx, &member);
        }
        self.prepare_rebalance(cx);
    }
}
