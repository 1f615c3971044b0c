//! ShareGroupHeartbeat (KIP-932): a member joins a share group, stays in it or leaves it.

use chronik_base::security::acl::AclOperation;
use chronik_coordinator::group::share::ShareHeartbeatRequest;
use chronik_coordinator::group::{GroupError, JOIN_EPOCH, LEAVE_EPOCH};
use chronik_protocol::message;
use chronik_protocol::{ErrorCode, StrBytes, Uuid};
use kafka_wire::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_wire::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use crate::RequestContext;
use crate::common::group_requests::{
    client_host, client_id, owned, owned_option, wire, wire_error,
};
use crate::common::share_requests::{MAX_MEMBER_ID_CHARS, check_enabled};

pub async fn handle(
    context: &RequestContext,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    heartbeat(context, request).await.unwrap_or_else(|error| {
        let (error_code, error_message) = wire_error(error);
        message!(ShareGroupHeartbeatResponse {
            error_code,
            error_message
        })
    })
}

async fn heartbeat(
    context: &RequestContext,
    request: ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse, GroupError> {
    check_enabled(context)?;
    let access = context.access();
    access.authorize_group(AclOperation::Read, &request.group_id)?;
    let names = request.subscribed_topic_names.iter().flatten();
    access.authorize_topics(AclOperation::Describe, names.map(StrBytes::as_str))?;
    validate(&request).map_err(|message| GroupError::new(ErrorCode::InvalidRequest, message))?;
    let (group, member_id) = (owned(&request.group_id), owned(&request.member_id));
    let topics = request.subscribed_topic_names.as_ref();
    let heartbeat = ShareHeartbeatRequest {
        member_id: member_id.clone(),
        epoch: request.member_epoch,
        rack_id: owned_option(request.rack_id.as_ref()),
        topics: topics.map(|names| names.iter().map(owned).collect()),
        client_id: client_id(&context.client_id),
        client_host: client_host(context.session.peer.ip()),
    };
    drop(request);
    let response = context
        .broker
        .share_groups
        .heartbeat(group, heartbeat, context.client())
        .await?;
    let assignment = response.assignment.map(|assignment| {
        let topics = assignment.into_iter().map(|(topic, partitions)| {
            message!(TopicPartitions {
                topic_id: Uuid::from_bytes(topic.to_bytes()),
                partitions: partitions.into_iter().collect(),
            })
        });
        message!(Assignment {
            topic_partitions: topics.collect()
        })
    });
    Ok(message!(ShareGroupHeartbeatResponse {
        member_id: Some(wire(&member_id)),
        member_epoch: response.epoch,
        heartbeat_interval_ms: response.heartbeat_interval_ms,
        assignment,
    }))
}

fn validate(request: &ShareGroupHeartbeatRequest) -> Result<(), &'static str> {
    let mut ids = [&request.group_id, &request.member_id]
        .into_iter()
        .chain(&request.rack_id);
    let topics = request.subscribed_topic_names.as_ref();
    if ids.any(|id| id.trim().is_empty()) {
        Err("The group id, the member id and the rack id must not be empty.")
    } else if request.member_id.chars().count() > MAX_MEMBER_ID_CHARS {
        Err("The member id must not be longer than a UUID.")
    } else if request.member_epoch < LEAVE_EPOCH {
        Err("The member epoch must be at least -1.")
    } else if request.member_epoch == JOIN_EPOCH && topics.is_none_or(Vec::is_empty) {
        Err("A member that joins must subscribe to a topic.")
    } else {
        Ok(())
    }
}
