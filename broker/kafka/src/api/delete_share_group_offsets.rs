//! DeleteShareGroupOffsets (KIP-932): lets a share group without members forget topics.

use std::collections::HashSet;

use chronik_base::security::acl::AclOperation;
use chronik_coordinator::group::GroupError;
use chronik_coordinator::group::share::StateRequest;
use chronik_protocol::message;
use chronik_protocol::{ErrorCode, Uuid};
use kafka_wire::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as ResponseTopic;
use kafka_wire::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};

use crate::RequestContext;
use crate::authorization::denial;
use crate::common::group_requests::{joinable_group, wire, wire_error};
use crate::common::share_requests::check_enabled;

pub async fn handle(
    context: &RequestContext,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    match delete(context, &request).await {
        Ok(responses) => message!(DeleteShareGroupOffsetsResponse { responses }),
        Err(error) => {
            let (error_code, error_message) = wire_error(error);
            message!(DeleteShareGroupOffsetsResponse {
                error_code,
                error_message
            })
        }
    }
}

async fn delete(
    context: &RequestContext,
    request: &DeleteShareGroupOffsetsRequest,
) -> Result<Vec<ResponseTopic>, GroupError> {
    check_enabled(context)?;
    let access = context.access();
    access.authorize_group(AclOperation::Delete, &request.group_id)?;
    let group = joinable_group(&request.group_id)?;
    let image = context.broker.metadata.image();
    let id_of = |name: &str| image.topic(name).map(|topic| topic.id);
    let mut seen = HashSet::new();
    let named = (request.topics.iter()).filter(|topic| seen.insert(topic.topic_name.clone()));
    let (allowed, denied): (Vec<_>, Vec<_>) = named.partition(|topic| {
        access
            .authorize_topic(AclOperation::Read, &topic.topic_name)
            .is_ok()
    });
    let topics = allowed
        .iter()
        .filter_map(|it| id_of(&it.topic_name))
        .collect();
    let groups = &context.broker.share_groups;
    let deleted = groups
        .change_state(&group, StateRequest::DeleteTopics(topics))
        .await?;
    let unknown = wire("The group has no offsets of this topic.");
    let responses = allowed.iter().map(|topic| {
        let topic_name = topic.topic_name.clone();
        match id_of(&topic_name).filter(|id| deleted.contains(id)) {
            Some(id) => message!(ResponseTopic {
                topic_name,
                topic_id: Uuid::from_bytes(id.to_bytes())
            }),
            None => message!(ResponseTopic {
                topic_name,
                error_code: ErrorCode::UnknownTopicOrPartition.code(),
                error_message: Some(unknown.clone()),
            }),
        }
    });
    let error = denial(ErrorCode::TopicAuthorizationFailed);
    let denied = denied.iter().map(|topic| {
        message!(ResponseTopic {
            topic_name: topic.topic_name.clone(),
            error_code: error.code.code(),
            error_message: error.message_field(),
        })
    });
    Ok(denied.chain(responses).collect())
}
