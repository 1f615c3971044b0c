//! OffsetDelete (KIP-496): deletes committed offsets of a group, unless the group still consumes
//! the topic.

use chronik_base::security::acl::AclOperation;
use chronik_coordinator::group::{GroupRequest, OffsetKey};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_wire::{OffsetDeleteRequest, OffsetDeleteResponse};

use crate::RequestContext;
use crate::common::group_requests::{has_partition, joinable_group, owned};

/// Responds once the deletion is durable.
pub async fn handle(
    context: &RequestContext,
    request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    let access = context.access();
    if let Err(error) = access.authorize_group(AclOperation::Delete, &request.group_id) {
        return message!(OffsetDeleteResponse {
            error_code: error.code()
        });
    }
    let image = context.broker.metadata.image();
    let mut keys = Vec::new();
    // For each partition, the error that keeps it from the group.
    let mut errors = Vec::new();
    for topic in &request.topics {
        let name = owned(&topic.name);
        let denied = access.authorize_topic(AclOperation::Read, &name).err();
        let known = image.topic(&topic.name);
        for partition in &topic.partitions {
            let found = known.is_some_and(|topic| has_partition(topic, partition.partition_index));
            let error = denied.or((!found).then_some(ErrorCode::UnknownTopicOrPartition));
            errors.push(error);
            if error.is_none() {
                keys.push(OffsetKey {
                    topic: name.clone(),
                    partition: partition.partition_index,
                });
            }
        }
    }
    match delete(context, &request, keys).await {
        Ok(outcomes) => response(&request, &errors, outcomes),
        Err(error) => message!(OffsetDeleteResponse {
            error_code: error.code()
        }),
    }
}

async fn delete(
    context: &RequestContext,
    request: &OffsetDeleteRequest,
    keys: Vec<OffsetKey>,
) -> Result<Vec<ErrorCode>, ErrorCode> {
    if keys.is_empty() {
        // As in Kafka, the group is not checked.
        return Ok(Vec::new());
    }
    let group = joinable_group(&request.group_id)?;
    let ask = |reply| GroupRequest::DeleteOffsets(group, keys, reply);
    context
        .broker
        .groups
        .request_with_timeout(&request.group_id, ask)
        .await?
}

fn response(
    request: &OffsetDeleteRequest,
    errors: &[Option<ErrorCode>],
    outcomes: Vec<ErrorCode>,
) -> OffsetDeleteResponse {
    let (mut errors, mut outcomes) = (errors.iter(), outcomes.into_iter());
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            let error = *errors.next().expect("every partition was looked up");
            let outcome = error.or_else(|| outcomes.next());
            let outcome = outcome.expect("every partition without an error was asked for");
            message!(OffsetDeleteResponsePartition {
                partition_index: partition.partition_index,
                error_code: outcome.code(),
            })
        });
        message!(OffsetDeleteResponseTopic {
            name: topic.name.clone(),
            partitions: partitions.collect()
        })
    });
    message!(OffsetDeleteResponse {
        topics: topics.collect()
    })
}
