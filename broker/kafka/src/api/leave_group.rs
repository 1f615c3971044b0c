//! LeaveGroup (KIP-345, KIP-800): removes members from a group. From version 3 on, a request can
//! remove several members, and identify static members by their instance id.

use chronik_base::security::acl::AclOperation;
use chronik_coordinator::group::{GroupRequest, LeaveRequest, LeaveResponse, LeavingMember};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::leave_group_response::MemberResponse;
use kafka_wire::{LeaveGroupRequest, LeaveGroupResponse};

use crate::RequestContext;
use crate::common::group_requests::{joinable_group, owned, owned_option, wire, wire_option};

/// Responds once the change is durable.
pub async fn handle(context: &RequestContext, request: LeaveGroupRequest) -> LeaveGroupResponse {
    let answer = leave(context, &request)
        .await
        .unwrap_or_else(LeaveResponse::with_error);
    response(context.version, answer)
}

async fn leave(
    context: &RequestContext,
    request: &LeaveGroupRequest,
) -> Result<LeaveResponse, ErrorCode> {
    context
        .access()
        .authorize_group(AclOperation::Read, &request.group_id)?;
    let group = joinable_group(&request.group_id)?;
    let members = if context.version < 3 {
        vec![LeavingMember {
            member_id: owned(&request.member_id),
            instance_id: None,
        }]
    } else {
        for member in &request.members {
            if let Some(reason) = &member.reason {
                tracing::debug!(%group, member = %member.member_id, %reason, "a member leaves");
            }
        }
        let members = request.members.iter().map(|member| LeavingMember {
            member_id: owned(&member.member_id),
            instance_id: owned_option(member.group_instance_id.as_ref()),
        });
        members.collect()
    };
    let leave = LeaveRequest { group, members };
    context
        .broker
        .groups
        .request_with_timeout(&request.group_id, |reply| GroupRequest::Leave(leave, reply))
        .await
}

fn response(version: i16, answer: LeaveResponse) -> LeaveGroupResponse {
    if version < 3 {
        // Before version 3 there is one member. Its error is the error of the request.
        let own = answer
            .members
            .first()
            .map_or(ErrorCode::None, |(_, outcome)| *outcome);
        let error = if answer.error == ErrorCode::None {
            own
        } else {
            answer.error
        };
        return message!(LeaveGroupResponse {
            error_code: error.code()
        });
    }
    let member = |(member, outcome): (LeavingMember, ErrorCode)| {
        message!(MemberResponse {
            member_id: wire(&member.member_id),
            group_instance_id: wire_option(member.instance_id.as_ref()),
            error_code: outcome.code(),
        })
    };
    message!(LeaveGroupResponse {
        error_code: answer.error.code(),
        members: answer.members.into_iter().map(member).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_only_member_of_old_versions_makes_the_error() {
        let member = LeavingMember {
            member_id: "m".into(),
            instance_id: None,
        };
        let answer = LeaveResponse::all(vec![member], ErrorCode::UnknownMemberId);
        let old = response(2, answer.clone());
        assert_eq!(
            (old.error_code, old.members.len()),
            (ErrorCode::UnknownMemberId.code(), 0)
        );
        let new = response(3, answer);
        assert_eq!(
            (new.error_code, new.members[0].error_code),
            (0, ErrorCode::UnknownMemberId.code())
        );
    }
}
