//! Heartbeats, expired sessions and LeaveGroup.

use std::sync::Arc;

use chronik_protocol::ErrorCode;

use super::{ClassicGroup, ClassicGroupMember, ClassicGroupState, GroupContext};

/// A Heartbeat request.
#[derive(Debug, Clone)]
pub struct HeartbeatRequest {
    pub group: Arc<str>,
    pub generation: i32,
    pub member_id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
}

/// A LeaveGroup request.
#[derive(Debug, Clone)]
pub struct LeaveRequest {
    pub group: Arc<str>,
    pub members: Vec<LeavingMember>,
}

/// A member to remove. An administrator can name a static member by its instance id alone. Then
/// `member_id` is empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeavingMember {
    pub member_id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
}

/// The response to a LeaveGroup request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaveResponse {
    pub error: ErrorCode,
    pub members: Vec<(LeavingMember, ErrorCode)>,
}

impl LeaveResponse {
    /// A response with the same error code for each member.
    pub fn all(members: Vec<LeavingMember>, error: ErrorCode) -> Self {
        Self {
            error: ErrorCode::None,
            members: members.into_iter().map(|member| (member, error)).collect(),
        }
    }

    /// A response with an error code for the whole request.
    pub fn with_error(error: ErrorCode) -> Self {
        Self {
            error,
            members: Vec::new(),
        }
    }
}

impl ClassicGroup {
    pub(crate) fn heartbeat(
        &mut self,
        cx: &mut GroupContext<'_>,
        request: &HeartbeatRequest,
    ) -> ErrorCode {
        if self.state == ClassicGroupState::Dead {
            return ErrorCode::CoordinatorNotAvailable;
        }
        if let Err(error) = self.validate_member(&request.member_id, request.instance_id.as_deref())
        {
            return error;
        }
        if request.generation != self.generation {
            return ErrorCode::IllegalGeneration;
        }
        match self.state {
            ClassicGroupState::Empty | ClassicGroupState::Dead => ErrorCode::UnknownMemberId,
            ClassicGroupState::PreparingRebalance => {
                self.renew_session(cx, &request.member_id);
                ErrorCode::RebalanceInProgress
            }
            // Members send heartbeats as soon as they have joined, before they get an assignment.
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                self.renew_session(cx, &request.member_id);
                ErrorCode::None
            }
        }
    }

    /// Removes members. This starts one rebalance at most, even if several members leave.
    pub(crate) fn leave(
        &mut self,
        cx: &mut GroupContext<'_>,
        members: Vec<LeavingMember>,
    ) -> LeaveResponse {
        if self.state == ClassicGroupState::Dead {
            return LeaveResponse::with_error(ErrorCode::CoordinatorNotAvailable);
        }
        let mut is_any_removed = false;
        let mut outcomes = Vec::with_capacity(members.len());
        for member in members {
            let error = match self.find_leaving_member(&member) {
                Ok(id) => {
                    self.remove_member(cx, &id);
                    is_any_removed = true;
                    ErrorCode::None
                }
                Err(error) => error,
            };
            outcomes.push((member, error));
        }
        if is_any_removed {
            self.rebalance_after_removal(cx);
        }
        LeaveResponse {
            error: ErrorCode::None,
            members: outcomes,
        }
    }

    fn find_leaving_member(&self, member: &LeavingMember) -> Result<Arc<str>, ErrorCode> {
        if member.member_id.is_empty() {
            let instance = member.instance_id.as_ref();
            return instance
                .and_then(|instance| self.static_members.get(instance))
                .cloned()
                .ok_or(ErrorCode::UnknownMemberId);
        }
        if !self.pending_joins.contains(&member.member_id) {
            self.validate_member(&member.member_id, member.instance_id.as_deref())?;
        }
        Ok(member.member_id.clone())
    }

    /// Removes a member that sent no heartbeat during its session timeout, or a pending member id
    /// that no client has joined with.
    pub(super) fn on_session_timeout(&mut self, cx: &mut GroupContext<'_>, member: &Arc<str>) {
        if self.pending_joins.remove(member) {
            // A rebalance waits for pending members too.
            self.maybe_complete_join(cx);
        } else if self
            .members
            .get(member)
            .is_some_and(ClassicGroupMember::can_expire)
        {
            self.remove_member(cx, member);
            self.rebalance_after_removal(cx);
        }
    }

    fn rebalance_after_removal(&mut self, cx: &mut GroupContext<'_>) {
        // From an empty group, only pending member ids were removed.
        if self.state != ClassicGroupState::Empty {
            self.rebalance_or_complete_join(cx);
        }
    }
}
