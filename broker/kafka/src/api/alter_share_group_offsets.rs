//! AlterShareGroupOffsets (KIP-932): lets a share group without members start at other offsets.

use std::collections::BTreeMap;

use chronik_base::ids::Offset;
use chronik_base::security::acl::AclOperation;
use chronik_coordinator::group::GroupError;
use chronik_coordinator::group::share::StateRequest;
use chronik_protocol::message;
use chronik_protocol::{ErrorCode, Uuid};
use kafka_wire::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as ResponsePartition,
    AlterShareGroupOffsetsResponseTopic as ResponseTopic,
};
use kafka_wire::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};

use crate::RequestContext;
use crate::authorization::denial;
use crate::common::group_requests::{joinable_group, wire, wire_error};
use crate::common::share_requests::{check_enabled, existing_partition, topic_id_or_zero};

/// Creates the group if it does not exist and one of the partitions does. Its in-flight records and
/// their delivery counts are forgotten.
pub async fn handle(
    context: &RequestContext,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    match alter(context, &request).await {
        Ok(responses) => message!(AlterShareGroupOffsetsResponse { responses }),
        Err(error) => {
            let (error_code, error_message) = wire_error(error);
            message!(AlterShareGroupOffsetsResponse {
                error_code,
                error_message
            })
        }
    }
}

async fn alter(
    context: &RequestContext,
    request: &AlterShareGroupOffsetsRequest,
) -> Result<Vec<ResponseTopic>, GroupError> {
    check_enabled(context)?;
    let access = context.access();
    access.authorize_group(AclOperation::Read, &request.group_id)?;
    let group = joinable_group(&request.group_id)?;
    let image = context.broker.metadata.image();
    let unknown = wire("The topic or the partition does not exist.");
    let (mut offsets, mut responses) = (BTreeMap::new(), Vec::new());
    for topic in &request.topics {
        let denied = access
            .authorize_topic(AclOperation::Read, &topic.topic_name)
            .err();
        let partitions = topic.partitions.iter().map(|partition| {
            let partition_index = partition.partition_index;
            let mut response = message!(ResponsePartition { partition_index });
            if let Some(error) = denied {
                response.error_code = error.code();
                response.error_message = denial(error).message_field();
            } else if let Some(id) = existing_partition(&image, &topic.topic_name, partition_index)
            {
                offsets.insert(id, Offset::try_from(partition.start_offset).ok());
            } else {
                response.error_code = ErrorCode::UnknownTopicOrPartition.code();
                response.error_message = Some(unknown.clone());
            }
            response
        });
        responses.push(message!(ResponseTopic {
            topic_name: topic.topic_name.clone(),
            topic_id: match denied {
                Some(_) => Uuid::ZERO,
                None => topic_id_or_zero(&image, &topic.topic_name),
            },
            partitions: partitions.collect(),
        }));
    }
    let groups = &context.broker.share_groups;
    let is_empty = offsets.is_empty();
    match groups
        .change_state(&group, StateRequest::Reset(offsets))
        .await
    {
        // Without a known partition the group is not created. Each partition has its own error.
        Err(error) if is_empty && error == GroupError::not_found(&group) => Ok(responses),
        Err(error) => Err(error),
        Ok(_) => Ok(responses),
    }
}
