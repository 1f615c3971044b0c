//! ShareGroupDescribe (KIP-932): the members of share groups, with their partitions.

use std::collections::BTreeSet;

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_coordinator::group::GroupError;
use chronik_coordinator::group::share::SIMPLE_ASSIGNOR;
use chronik_protocol::message;
use chronik_protocol::{StrBytes, Uuid};
use kafka_wire::share_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_wire::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};

use crate::RequestContext;
use crate::common::group_requests::{
    authorize_described_topics, joinable_group, wire, wire_error, wire_option,
};
use crate::common::share_requests::check_enabled;

/// A group that is named twice is described once, which bounds the response.
pub async fn handle(
    context: &RequestContext,
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let (mut groups, mut seen) = (Vec::new(), BTreeSet::new());
    for id in &request.group_ids {
        if !seen.insert(id.as_str()) {
            continue;
        }
        let mut group = describe(context, id).await.unwrap_or_else(|error| {
            let (error_code, error_message) = wire_error(error);
            message!(DescribedGroup {
                error_code,
                error_message
            })
        });
        group.group_id = id.clone();
        if request.include_authorized_operations && group.error_code == 0 {
            group.authorized_operations = context.access().operations(Resource::Group(id));
        }
        groups.push(group);
    }
    message!(ShareGroupDescribeResponse { groups })
}

async fn describe(context: &RequestContext, id: &StrBytes) -> Result<DescribedGroup, GroupError> {
    check_enabled(context)?;
    let access = context.access();
    access.authorize_group(AclOperation::Describe, id)?;
    let group = context
        .broker
        .share_groups
        .describe(&joinable_group(id)?)
        .await?;
    let image = context.broker.metadata.image();
    let members = group.members.into_iter().map(|(id, member, assignment)| {
        let topics = assignment
            .partitions
            .into_iter()
            .filter_map(|(topic, partitions)| {
                Some(message!(TopicPartitions {
                    topic_id: Uuid::from_bytes(topic.to_bytes()),
                    topic_name: wire(&image.topic_by_id(topic)?.name),
                    partitions: partitions.into_iter().collect(),
                }))
            });
        message!(Member {
            member_id: wire(&id),
            rack_id: wire_option(member.rack_id.as_ref()),
            member_epoch: assignment.epoch,
            client_id: wire(&member.client_id),
            client_host: wire(&member.client_host),
            subscribed_topic_names: member.topics.iter().map(|name| wire(name)).collect(),
            assignment: message!(Assignment {
                topic_partitions: topics.collect()
            }),
        })
    });
    let members: Vec<Member> = members.collect();
    let topics = members
        .iter()
        .flat_map(|member| &member.assignment.topic_partitions);
    authorize_described_topics(access, topics.map(|topic| topic.topic_name.as_str()))?;
    Ok(message!(DescribedGroup {
        group_state: wire(group.state),
        group_epoch: group.epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: wire(SIMPLE_ASSIGNOR),
        members,
    }))
}
