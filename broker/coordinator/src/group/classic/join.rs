//! JoinGroup: a client becomes a member, or joins the next generation.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_protocol::ErrorCode;

use super::{ClassicGroup, ClassicGroupMember, ClassicGroupState, GroupContext};
use crate::group::timers::GroupTimer;
use crate::runtime::{Reply, respond};

/// A JoinGroup request. The Kafka layer has already made the checks that do not depend on the
/// group.
#[derive(Debug, Clone)]
pub struct JoinRequest {
    pub group: Arc<str>,
    /// Empty if the client has no member id yet.
    pub member_id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub session_timeout: Duration,
    pub rebalance_timeout: Duration,
    pub protocol_type: Arc<str>,
    /// The protocols that the client supports, in order of preference, with its metadata for each.
    pub protocols: Vec<(Arc<str>, Bytes)>,
    /// Whether the client must join again with the member id that it gets (KIP-394, from version 4
    /// on).
    pub requires_known_id: bool,
    /// Whether a returning static leader understands that it must not assign again (KIP-814, from
    /// version 9 on).
    pub supports_skip_assignment: bool,
}

/// The response to a JoinGroup request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinResponse {
    pub error: ErrorCode,
    /// −1 if there is an error.
    pub generation: i32,
    pub protocol_type: Option<Arc<str>>,
    pub protocol: Option<Arc<str>>,
    pub leader: Arc<str>,
    pub member_id: Arc<str>,
    pub skip_assignment: bool,
    /// All members if the recipient is the leader, and otherwise none.
    pub members: Vec<JoinedMember>,
}

/// A member in the response to the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinedMember {
    pub member_id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
    /// The member's metadata for the chosen protocol.
    pub metadata: Bytes,
}

impl JoinResponse {
    pub fn with_error(error: ErrorCode, member_id: Arc<str>) -> Self {
        Self {
            error,
            generation: -1,
            protocol_type: None,
            protocol: None,
            leader: "".into(),
            member_id,
            skip_assignment: false,
            members: Vec::new(),
        }
    }
}

impl ClassicGroup {
    /// Handles a JoinGroup request. The response may have to wait for other members.
    pub(crate) fn join(
        &mut self,
        cx: &mut GroupContext<'_>,
        request: JoinRequest,
        reply: Reply<JoinResponse>,
    ) {
        let reject = |reply: Reply<JoinResponse>, error, member: &Arc<str>| {
            respond(reply, JoinResponse::with_error(error, member.clone()));
        };
        if !self.accepts_joining_member(cx, &request.member_id) {
            self.remove_member(cx, &request.member_id);
            reject(reply, ErrorCode::GroupMaxSizeReached, &"".into());
            self.maybe_complete_join(cx);
            return;
        }
        if self.state == ClassicGroupState::Dead {
            return reject(
                reply,
                ErrorCode::CoordinatorNotAvailable,
                &request.member_id,
            );
        }
        if !self.supports_protocols(&request) {
            return reject(
                reply,
                ErrorCode::InconsistentGroupProtocol,
                &request.member_id,
            );
        }
        if request.member_id.is_empty() {
            self.join_new_member(cx, request, reply);
        } else if self.pending_joins.contains(&request.member_id) {
            // Pending ids are sent to dynamic members only, so a request with an instance id has
            // the wrong member id.
            if request.instance_id.is_some() {
                return reject(reply, ErrorCode::UnknownMemberId, &request.member_id);
            }
            let id = request.member_id.clone();
            self.add_member(cx, id, request, reply);
        } else if let Err(error) =
            self.validate_member(&request.member_id, request.instance_id.as_deref())
        {
            reject(reply, error, &request.member_id);
        } else {
            self.rejoin(cx, request, reply);
        }
    }

    /// Handles the request of a client without a member id.
    fn join_new_member(
        &mut self,
        cx: &mut GroupContext<'_>,
        request: JoinRequest,
        reply: Reply<JoinResponse>,
    ) {
        let prefix = request.instance_id.as_ref().unwrap_or(&request.client_id);
        let id: Arc<str> = format!("{prefix}-{}", (cx.new_id)()).into();
        if let Some(instance) = &request.instance_id {
            match self.static_members.get(instance).cloned() {
                Some(current) => self.replace_static_member(cx, &current, id, request, reply),
                None => self.add_member(cx, id, request, reply),
            }
        } else if request.requires_known_id {
            self.pending_joins.insert(id.clone());
            cx.set_timer(
                GroupTimer::Session {
                    group: self.id.clone(),
                    member: id.clone(),
                },
                request.session_timeout,
            );
            respond(
                reply,
                JoinResponse::with_error(ErrorCode::MemberIdRequired, id),
            );
        } else {
            self.add_member(cx, id, request, reply);
        }
    }

    /// Handles the request of a current member.
    fn rejoin(
        &mut self,
        cx: &mut GroupContext<'_>,
        request: JoinRequest,
        reply: Reply<JoinResponse>,
    ) {
        let unchanged = self.members[&request.member_id].protocols == request.protocols;
        match self.state {
            ClassicGroupState::PreparingRebalance => {
                self.update_member(request, reply);
                self.maybe_complete_join(cx);
            }
            // The member has joined this generation already, but may have missed the response.
            ClassicGroupState::CompletingRebalance if unchanged => {
                respond(reply, self.join_response(&request.member_id));
            }
            // A follower with the same metadata does not change the assignments. A leader that
            // joins again wants to assign again.
            ClassicGroupState::Stable if unchanged && !self.is_leader(&request.member_id) => {
                respond(reply, self.join_response(&request.member_id));
            }
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                self.update_member(request, reply);
                self.prepare_rebalance(cx);
            }
            ClassicGroupState::Empty | ClassicGroupState::Dead => {
                unreachable!("a group with a validated member is neither empty nor dead")
            }
        }
    }

    /// Whether the group would not exceed `group.max.size` if this member joined.
    fn accepts_joining_member(&self, cx: &GroupContext<'_>, member: &Arc<str>) -> bool {
        let existing = self.members.get(member);
        match self.state {
            ClassicGroupState::Empty | ClassicGroupState::Dead => true,
            ClassicGroupState::PreparingRebalance => {
                existing.is_some_and(|member| member.awaiting_join.is_some())
                    || self.members_awaiting_join() < cx.options.max_size
            }
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                existing.is_some() || self.members.len() < cx.options.max_size
            }
        }
    }

    /// Whether the client has the group's protocol type, and a protocol that all members support.
    fn supports_protocols(&self, request: &JoinRequest) -> bool {
        if self.members.is_empty() {
            return !request.protocol_type.is_empty() && !request.protocols.is_empty();
        }
        self.protocol_type.as_ref() == Some(&request.protocol_type)
            && request.protocols.iter().any(|(name, _)| {
                self.members
                    .values()
                    .all(|member| member.supports_protocol(name))
            })
    }

    fn members_awaiting_join(&self) -> usize {
        self.members
            .values()
            .filter(|member| member.awaiting_join.is_some())
            .count()
    }

    fn add_member(
        &mut self,
        cx: &mut GroupContext<'_>,
        id: Arc<str>,
        request: JoinRequest,
        reply: Reply<JoinResponse>,
    ) {
        if self.state == ClassicGroupState::PreparingRebalance
            && self.state_before_rebalance == ClassicGroupState::Empty
        {
            self.new_member_added = true;
        }
        if self.members.is_empty() {
            self.protocol_type = Some(request.protocol_type);
        }
        if let Some(instance) = &request.instance_id {
            self.static_members.insert(instance.clone(), id.clone());
        }
        self.pending_joins.remove(&id);
        self.leader.get_or_insert_with(|| id.clone());
        let member = ClassicGroupMember {
            id: id.clone(),
            instance_id: request.instance_id,
            client_id: request.client_id,
            client_host: request.client_host,
            session_timeout: request.session_timeout,
            rebalance_timeout: request.rebalance_timeout,
            protocols: request.protocols,
            assignment: Bytes::new(),
            is_new: true,
            awaiting_join: Some(reply),
            awaiting_sync: None,
        };
        self.members.insert(id.clone(), member);
        // The client cannot send heartbeats before it gets its member id with the response. If it
        // gives up and joins again, it gets another id, and this timer removes the old member.
        cx.set_timer(
            GroupTimer::Session {
                group: self.id.clone(),
                member: id,
            },
            cx.options.new_member_join_timeout,
        );
        self.rebalance_or_complete_join(cx);
    }

    /// Updates a member with its newest JoinGroup request.
    pub(super) fn update_member(&mut self, request: JoinRequest, reply: Reply<JoinResponse>) {
        let member = self
            .members
            .get_mut(&request.member_id)
            .expect("only members are updated");
        member.protocols = request.protocols;
        member.session_timeout = request.session_timeout;
        member.rebalance_timeout = request.rebalance_timeout;
        // A member can have one waiting request. An older one gets an error that makes its sender
        // try again.
        member.respond_to_join(JoinResponse::with_error(
            ErrorCode::RebalanceInProgress,
            member.id.clone(),
        ));
        member.awaiting_join = Some(reply);
    }

    /// The response for a member of the current generation.
    pub(super) fn join_response(&self, member: &Arc<str>) -> JoinResponse {
        let members = if self.is_leader(member) {
            self.members_with_metadata()
        } else {
            Vec::new()
        };
        JoinResponse {
            error: ErrorCode::None,
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_else(|| "".into()),
            member_id: member.clone(),
            skip_assignment: false,
            members,
        }
    }

    fn members_with_metadata(&self) -> Vec<JoinedMember> {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let joined = |member: &ClassicGroupMember| JoinedMember {
            member_id: member.id.clone(),
            instance_id: member.instance_id.clone(),
            metadata: member.metadata(protocol),
        };
        self.members.values().map(joined).collect()
    }
}
