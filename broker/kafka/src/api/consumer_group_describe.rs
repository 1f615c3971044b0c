//! ConsumerGroupDescribe (KIP-848, KIP-1099): the epochs, members and assignments of consumer groups.

use std::collections::HashSet;

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_coordinator::group::{
    self, ConsumerGroupDescription, ConsumerMemberDescription, GroupError, GroupRequest, GroupType,
};
use chronik_core::metadata::{Feature, Image};
use chronik_protocol::message;
use chronik_protocol::{StrBytes, Uuid};
use kafka_wire::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_wire::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse};

use crate::RequestContext;
use crate::common::group_requests::{
    authorize_described_topics, check_enabled, joinable_group, wire, wire_error, wire_option,
};

const CLASSIC_MEMBER: i8 = 0;
const CONSUMER_MEMBER: i8 = 1;

/// Duplicate groups are only answered once, so that a short request cannot cause a huge response.
pub async fn handle(
    context: &RequestContext,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let mut groups = Vec::new();
    let mut seen = HashSet::new();
    for id in request.group_ids.iter().filter(|id| seen.insert(*id)) {
        let mut group = match describe(context, id).await {
            Ok(group) => group,
            Err(error) => {
                let (error_code, error_message) = wire_error(error);
                message!(DescribedGroup {
                    error_code,
                    error_message
                })
            }
        };
        group.group_id = id.clone();
        if request.include_authorized_operations && group.error_code == 0 {
            group.authorized_operations = context.access().operations(Resource::Group(id));
        }
        groups.push(group);
    }
    // Kafka answers for the empty id first.
    groups.sort_by_key(|group| !group.group_id.is_empty());
    message!(ConsumerGroupDescribeResponse { groups })
}

async fn describe(context: &RequestContext, id: &StrBytes) -> Result<DescribedGroup, GroupError> {
    check_enabled(&context.broker, GroupType::Consumer, Feature::Group)?;
    let access = context.access();
    access.authorize_group(AclOperation::Describe, id)?;
    let group = joinable_group(id)?;
    let request = |reply| GroupRequest::ConsumerDescribe(group, reply);
    let groups = &context.broker.groups;
    let group = groups.request_with_timeout(id, request).await??;
    let group = wire_group(group, &context.broker.metadata.image());
    let topics = group
        .members
        .iter()
        .flat_map(|member| [&member.assignment, &member.target_assignment])
        .flat_map(|assignment| &assignment.topic_partitions);
    authorize_described_topics(access, topics.map(|topic| topic.topic_name.as_str()))?;
    Ok(group)
}

fn wire_group(group: ConsumerGroupDescription, image: &Image) -> DescribedGroup {
    let members = group
        .members
        .into_iter()
        .map(|member| wire_member(member, image));
    message!(DescribedGroup {
        group_state: wire(group.state),
        group_epoch: group.epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: wire(group.assignor),
        members: members.collect(),
    })
}

fn wire_member(member: ConsumerMemberDescription, image: &Image) -> Member {
    let metadata = member.metadata;
    message!(Member {
        member_id: wire(&member.id),
        instance_id: wire_option(metadata.instance_id.as_ref()),
        rack_id: wire_option(metadata.rack_id.as_ref()),
        member_epoch: member.epoch,
        client_id: wire(&metadata.client_id),
        client_host: wire(&metadata.client_host),
        subscribed_topic_names: metadata.topics.iter().map(|name| wire(name)).collect(),
        subscribed_topic_regex: Some(wire(&metadata.regex)),
        assignment: wire_assignment(member.assignment, image),
        target_assignment: wire_assignment(member.target, image),
        member_type: metadata.classic.map_or(CONSUMER_MEMBER, |_| CLASSIC_MEMBER),
    })
}

/// Leaves out topics that were deleted.
fn wire_assignment(assignment: group::Assignment, image: &Image) -> Assignment {
    let topics = assignment.into_iter().filter_map(|(id, partitions)| {
        Some(message!(TopicPartitions {
            topic_id: Uuid::from_bytes(id.to_bytes()),
            topic_name: wire(&image.topic_by_id(id)?.name),
            partitions: partitions.into_iter().collect(),
        }))
    });
    message!(Assignment {
        topic_partitions: topics.collect()
    })
}
