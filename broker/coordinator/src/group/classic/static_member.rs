//! Static members (KIP-345). A static member that returns after a restart replaces its previous
//! member, if possible without a rebalance.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_protocol::ErrorCode;

use super::{
    ClassicGroup, ClassicGroupState, GroupContext, GroupWriteCompletion, JoinRequest, JoinResponse,
    SyncResponse,
};
use crate::runtime::{Reply, WriteError};

/// The replacement of a static member whose record is being written.
#[derive(Debug)]
pub struct StaticMemberReplacement {
    instance: Arc<str>,
    old_id: Arc<str>,
    new_id: Arc<str>,
    /// The leader before the replacement.
    old_leader: Option<Arc<str>>,
    generation: i32,
    supports_skip_assignment: bool,
    old_protocols: Vec<(Arc<str>, Bytes)>,
    old_session_timeout: Duration,
    old_rebalance_timeout: Duration,
}

impl ClassicGroup {
    /// Replaces the member `old_id` by `new_id`.
    pub(super) fn replace_static_member(
        &mut self,
        cx: &mut GroupContext<'_>,
        old_id: &Arc<str>,
        new_id: Arc<str>,
        mut request: JoinRequest,
        reply: Reply<JoinResponse>,
    ) {
        let instance = request
            .instance_id
            .clone()
            .expect("only static members are replaced");
        let old_leader = self.leader.clone();
        self.change_member_id(cx, &instance, old_id, &new_id);
        let member = &self.members[&new_id];
        let replacement = StaticMemberReplacement {
            instance,
            old_id: old_id.clone(),
            new_id: new_id.clone(),
            old_leader,
            generation: self.generation,
            supports_skip_assignment: request.supports_skip_assignment,
            old_protocols: member.protocols.clone(),
            old_session_timeout: member.session_timeout,
            old_rebalance_timeout: member.rebalance_timeout,
        };
        request.member_id = new_id.clone();
        self.update_member(request, reply);
        self.renew_session(cx, &new_id);
        match self.state {
            ClassicGroupState::Stable
                if self.protocol.as_ref() == Some(&self.select_protocol()) =>
            {
                let record = self.to_record(None);
                let completion = GroupWriteCompletion::StaticMember(replacement);
                self.write_record(cx, record, completion);
            }
            // In a stable group, the protocol changes. In one that completes a rebalance, the
            // leader may be assigning partitions to the old id. So all members must join again.
            ClassicGroupState::Stable | ClassicGroupState::CompletingRebalance => {
                self.prepare_rebalance(cx);
            }
            ClassicGroupState::PreparingRebalance => self.maybe_complete_join(cx),
            ClassicGroupState::Empty | ClassicGroupState::Dead => {
                unreachable!("a group with a member is neither empty nor dead")
            }
        }
    }

    /// Responds to the returned member once its record is durable. If the record could not be
    /// written, the group gets its old member back.
    pub(super) fn complete_static_member_replacement(
        &mut self,
        cx: &mut GroupContext<'_>,
        replacement: StaticMemberReplacement,
        result: Result<(), WriteError>,
    ) {
        let is_current =
            self.static_members.get(&replacement.instance) == Some(&replacement.new_id);
        if !is_current
            || self.state != ClassicGroupState::Stable
            || self.generation != replacement.generation
        {
            // A rebalance or another replacement has started during the write. It responds to the
            // member's request.
            return;
        }
        let new_id = &replacement.new_id;
        if let Err(error) = result {
            let member = self
                .members
                .get_mut(new_id)
                .expect("each static member is a member");
            member.respond_to_join(JoinResponse::with_error(error.code(), "".into()));
            member.protocols = replacement.old_protocols;
            member.session_timeout = replacement.old_session_timeout;
            member.rebalance_timeout = replacement.old_rebalance_timeout;
            self.change_member_id(cx, &replacement.instance, new_id, &replacement.old_id);
            self.renew_session(cx, &replacement.old_id);
            return;
        }
        let is_leader = self.is_leader(new_id);
        let mut response = self.join_response(new_id);
        if replacement.supports_skip_assignment {
            response.skip_assignment = is_leader;
        } else {
            // An older client would assign again if it found out that it is the leader, so it gets
            // the old leader's id.
            response.members = Vec::new();
            response.leader = replacement.old_leader.unwrap_or_else(|| "".into());
        }
        self.members
            .get_mut(new_id)
            .expect("each static member is a member")
            .respond_to_join(response);
        self.renew_session(cx, new_id);
    }

    /// Changes the id of a member. Requests that wait with the old id get FENCED_INSTANCE_ID.
    fn change_member_id(
        &mut self,
        cx: &mut GroupContext<'_>,
        instance: &Arc<str>,
        old_id: &Arc<str>,
        new_id: &Arc<str>,
    ) {
        let mut member = self
            .members
            .remove(old_id)
            .expect("each static member is a member");
        cx.timers.cancel_session(&self.id, old_id);
        let error = ErrorCode::FencedInstanceId;
        member.respond_to_join(JoinResponse::with_error(error, old_id.clone()));
        member.respond_to_sync(SyncResponse::with_error(error));
        member.id = new_id.clone();
        member.is_new = false;
        self.members.insert(new_id.clone(), member);
        if self.is_leader(old_id) {
            self.leader = Some(new_id.clone());
        }
        if self.pending_syncs.remove(old_id) {
            self.pending_syncs.insert(new_id.clone());
        }
        self.static_members.insert(instance.clone(), new_id.clone());
    }
}
