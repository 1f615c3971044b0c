//! Members of a consumer group that use the classic protocol. For them, each step towards the target
//! is a rebalance of their own: Heartbeat asks for it, JoinGroup lists the member's partitions, and
//! SyncGroup returns the new ones. The member epoch is their generation, and there is no leader.

use std::sync::Arc;

use chronik_protocol::ErrorCode;

use super::consumer_protocol::{PROTOCOL_TYPE, preferred, read_subscription, write_assignment};
use super::membership::{MemberUpdate, given_or_new_id};
use super::migration::{allows_downgrade, allows_upgrade};
use super::{ConsumerGroup, Member, assignment_of, partitions_of};
use crate::group::classic::{
    HeartbeatRequest, JoinRequest, JoinResponse, LeaveResponse, LeavingMember, SyncRequest,
    SyncResponse, millis,
};
use crate::group::modern::{GroupError, Membership, ModernContext, ModernTimer};
use crate::group::records::MemberState;
use crate::group::records::consumer::{ClassicMemberMetadata, ConsumerMemberMetadata};

impl ConsumerGroup {
    pub(crate) fn classic_join(
        &mut self,
        cx: &mut ModernContext<'_>,
        request: &JoinRequest,
    ) -> Result<JoinResponse, GroupError> {
        let id = given_or_new_id(cx, &request.member_id);
        let instance = request.instance_id.as_deref();
        self.check_room(cx, &id, instance)?;
        let (protocol, subscription) = preferred(&request.protocols);
        let is_supported = (allows_upgrade(cx.broker) || allows_downgrade(cx.broker))
            && *request.protocol_type == *PROTOCOL_TYPE
            && subscription.len() <= cx.max_write_bytes
            && request
                .protocols
                .iter()
                .any(|(name, _)| self.classic_members_support(name));
        if !is_supported {
            return Err(ErrorCode::InconsistentGroupProtocol.into());
        }
        let replaced = match (request.member_id.is_empty(), instance) {
            (true, None) if request.requires_known_id => {
                return Ok(JoinResponse::with_error(ErrorCode::MemberIdRequired, id));
            }
            (true, Some(_)) => self.static_member(instance).cloned(),
            (false, Some(_)) => self.requester(&id, instance).map(|_| None)?,
            (_, None) => None,
        };
        let subscription = read_subscription(subscription, cx.image)
            .map_err(|_| ErrorCode::InconsistentGroupProtocol)?;
        let metadata = ConsumerMemberMetadata {
            instance_id: request.instance_id.clone(),
            rack_id: subscription.rack_id,
            client_id: request.client_id.clone(),
            client_host: request.client_host.clone(),
            topics: subscription.topics,
            rebalance_timeout_ms: request.rebalance_timeout.as_millis() as i32,
            classic: Some(ClassicMemberMetadata {
                session_timeout_ms: request.session_timeout.as_millis() as i32,
                protocols: request.protocols.clone(),
            }),
            ..ConsumerMemberMetadata::default()
        };
        self.update_member(
            cx,
            MemberUpdate {
                id: &id,
                replaced,
                metadata,
                owned: Some(&subscription.owned),
                topic_filter: None,
            },
        )?;
        // SyncGroup must follow within this time.
        cx.set_timer(
            ModernTimer::Rebalance(id.clone()),
            request.rebalance_timeout,
        );
        Ok(JoinResponse {
            generation: self.members[&id].current.epoch,
            protocol_type: Some(PROTOCOL_TYPE.into()),
            protocol: Some(protocol),
            ..JoinResponse::with_error(ErrorCode::None, id)
        })
    }

    pub(crate) fn classic_sync(
        &self,
        cx: &mut ModernContext<'_>,
        request: &SyncRequest,
    ) -> Result<SyncResponse, GroupError> {
        let id = &request.member_id;
        let classic =
            self.classic_requester(id, request.instance_id.as_deref(), request.generation)?;
        let (protocol, subscription) = preferred(&classic.protocols);
        if request
            .protocol_type
            .as_deref()
            .is_some_and(|name| name != PROTOCOL_TYPE)
            || request
                .protocol
                .as_ref()
                .is_some_and(|name| *name != protocol)
        {
            return Err(ErrorCode::InconsistentGroupProtocol.into());
        }
        let current = &self.members[id].current;
        // A member that has to revoke partitions learns from its assignment which ones.
        if current.epoch < self.target_metadata.epoch && current.state != MemberState::Unrevoked {
            return Err(self.ask_to_rejoin(cx, id).into());
        }
        cx.cancel_timer(ModernTimer::Rebalance(id.clone()));
        self.renew_session(cx, id);
        Ok(SyncResponse {
            error: ErrorCode::None,
            protocol_type: request.protocol_type.clone(),
            protocol: request.protocol.clone(),
            assignment: write_assignment(
                &assignment_of(current.assigned.keys()),
                &subscription,
                cx.image,
            ),
        })
    }

    pub(crate) fn classic_heartbeat(
        &mut self,
        cx: &mut ModernContext<'_>,
        request: &HeartbeatRequest,
    ) -> Result<ErrorCode, GroupError> {
        let id = &request.member_id;
        self.classic_requester(id, request.instance_id.as_deref(), request.generation)?;
        self.renew_session(cx, id);
        // There may be no member of the other protocol whose heartbeat would do this.
        self.update_target(cx);
        let current = &self.members[id].current;
        let has_next_step = match current.state {
            MemberState::Stable => false,
            MemberState::Unrevoked => true,
            // An eager consumer stops for each rebalance, so it gets all partitions in one.
            MemberState::Unreleased => !partitions_of(self.target_of(id))
                .any(|partition| self.has_other_owner(current, &partition)),
        };
        if has_next_step || current.epoch < self.target_metadata.epoch {
            return Ok(self.ask_to_rejoin(cx, id));
        }
        Ok(ErrorCode::None)
    }

    /// Handles LeaveGroup. Administrators also remove members of the consumer protocol with it.
    pub(crate) fn classic_leave(
        &mut self,
        cx: &mut ModernContext<'_>,
        members: Vec<LeavingMember>,
    ) -> LeaveResponse {
        let size = self.members.len();
        let leave = |member: LeavingMember| {
            let instance = member.instance_id.as_deref();
            let by_instance = self.static_member(instance.filter(|_| member.member_id.is_empty()));
            let id = by_instance.unwrap_or(&member.member_id).clone();
            if let Err(error) = self.requester(&id, instance) {
                return (member, error.code);
            }
            self.remove_member(cx, &id);
            (member, ErrorCode::None)
        };
        let members = members.into_iter().map(leave).collect();
        if self.members.len() < size {
            self.raise_epoch(cx);
        }
        LeaveResponse {
            error: ErrorCode::None,
            members,
        }
    }

    /// The classic members need a common protocol, so that the group can become classic again.
    pub(super) fn classic_members_support(&self, protocol: &Arc<str>) -> bool {
        self.members
            .values()
            .filter_map(|member| member.metadata.classic.as_ref())
            .all(|classic| classic.protocols.iter().any(|(name, _)| name == protocol))
    }

    fn classic_requester(
        &self,
        id: &str,
        instance: Option<&str>,
        generation: i32,
    ) -> Result<&ClassicMemberMetadata, GroupError> {
        let Member {
            metadata, current, ..
        } = self.requester(id, instance)?;
        let classic = metadata
            .classic
            .as_ref()
            .ok_or(ErrorCode::UnknownMemberId)?;
        if generation != current.epoch {
            return Err(ErrorCode::IllegalGeneration.into());
        }
        Ok(classic)
    }

    /// Starts the time that a member has to join again, and returns the error that tells it to.
    fn ask_to_rejoin(&self, cx: &mut ModernContext<'_>, id: &Arc<str>) -> ErrorCode {
        let timeout = millis(self.members[id].metadata.rebalance_timeout_ms);
        cx.set_timer_if_absent(ModernTimer::Rebalance(id.clone()), timeout);
        ErrorCode::RebalanceInProgress
    }
}
