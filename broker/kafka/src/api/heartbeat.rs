//! Heartbeat: keeps the session of a group member alive, and tells it about rebalances.

use chronik_base::security::acl::AclOperation;
use chronik_coordinator::group::{self, GroupRequest};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::{HeartbeatRequest, HeartbeatResponse};

use crate::RequestContext;
use crate::common::group_requests::{joinable_group, owned, owned_option};

pub async fn handle(context: &RequestContext, request: HeartbeatRequest) -> HeartbeatResponse {
    let error = match heartbeat(context, &request).await {
        // As in Kafka, heartbeats succeed while the groups are being loaded.
        Err(ErrorCode::CoordinatorLoadInProgress) => ErrorCode::None,
        Ok(error) | Err(error) => error,
    };
    message!(HeartbeatResponse {
        error_code: error.code()
    })
}

async fn heartbeat(
    context: &RequestContext,
    request: &HeartbeatRequest,
) -> Result<ErrorCode, ErrorCode> {
    context
        .access()
        .authorize_group(AclOperation::Read, &request.group_id)?;
    let heartbeat = group::HeartbeatRequest {
        group: joinable_group(&request.group_id)?,
        generation: request.generation_id,
        member_id: owned(&request.member_id),
        instance_id: owned_option(request.group_instance_id.as_ref()),
    };
    context
        .broker
        .groups
        .request_with_timeout(&request.group_id, |reply| {
            GroupRequest::Heartbeat(heartbeat, reply)
        })
        .await
}
