//! DescribeShareGroupOffsets (KIP-932, KIP-1226): the start offsets and the lag of share groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestTopic as RequestTopic;
use kafka_wire::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as ResponseGroup,
    DescribeShareGroupOffsetsResponsePartition as ResponsePartition,
    DescribeShareGroupOffsetsResponseTopic as ResponseTopic,
};
use kafka_wire::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse};

use crate::RequestContext;
use crate::authorization::denial;
use crate::common::group_requests::{owned, wire};
use crate::common::share_requests::{check_enabled, existing_partition, topic_id_or_zero};

/// A group that is named twice is described once, which bounds the response.
pub async fn handle(
    context: &RequestContext,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let (mut groups, mut seen) = (Vec::new(), BTreeSet::new());
    for group in request.groups {
        let id = owned(&group.group_id);
        if seen.insert(id.clone()) {
            let topics = describe(context, &id, group.topics).await;
            groups.push(message!(ResponseGroup {
                group_id: group.group_id,
                error_code: topics.as_ref().err().map_or(0, |error| error.code()),
                topics: topics.unwrap_or_default(),
            }));
        }
    }
    message!(DescribeShareGroupOffsetsResponse { groups })
}

/// As in OffsetFetch, an unknown group or partition is not an error. Its offset is −1.
async fn describe(
    context: &RequestContext,
    group: &Arc<str>,
    topics: Option<Vec<RequestTopic>>,
) -> Result<Vec<ResponseTopic>, ErrorCode> {
    check_enabled(context)?;
    let access = context.access();
    access.authorize_group(AclOperation::Describe, group)?;
    let (topics, denied) = match topics {
        Some(topics) => topics.into_iter().partition(|topic| {
            access
                .authorize_topic(AclOperation::Describe, &topic.topic_name)
                .is_ok()
        }),
        None => (initialized_topics(context, group).await?, Vec::new()),
    };
    let image = context.broker.metadata.image();
    let mut existing = BTreeSet::new();
    for topic in &topics {
        let indexes = topic.partitions.iter();
        existing
            .extend(indexes.filter_map(|it| existing_partition(&image, &topic.topic_name, *it)));
    }
    let asked = Vec::from_iter(existing);
    let offsets = context
        .broker
        .share_groups
        .offsets(group, asked.clone())
        .await?;
    let offsets: BTreeMap<_, _> = asked.into_iter().zip(offsets).collect();
    let topics = topics.iter().map(|topic| {
        let mut seen = BTreeSet::new();
        let indexes = topic.partitions.iter().filter(|index| seen.insert(**index));
        let partitions = indexes.map(|&partition_index| {
            let id = existing_partition(&image, &topic.topic_name, partition_index);
            let offset = id.map_or_default(|id| offsets[&id]);
            message!(ResponsePartition {
                partition_index,
                start_offset: offset.start_offset.map_or(-1, Offset::get),
                leader_epoch: offset.leader_epoch.map_or(0, LeaderEpoch::get),
                lag: offset.lag.unwrap_or(-1),
            })
        });
        message!(ResponseTopic {
            topic_name: topic.topic_name.clone(),
            topic_id: topic_id_or_zero(&image, &topic.topic_name),
            partitions: partitions.collect(),
        })
    });
    Ok(topics.chain(denied.iter().map(denied_topic)).collect())
}

fn denied_topic(topic: &RequestTopic) -> ResponseTopic {
    let error = denial(ErrorCode::TopicAuthorizationFailed);
    let partitions = topic.partitions.iter().map(|&partition_index| {
        message!(ResponsePartition {
            partition_index,
            start_offset: -1,
            error_code: error.code.code(),
            error_message: error.message_field(),
        })
    });
    message!(ResponseTopic {
        topic_name: topic.topic_name.clone(),
        partitions: partitions.collect(),
    })
}

/// The topics that the group has offsets of, and that the client may describe.
async fn initialized_topics(
    context: &RequestContext,
    group: &Arc<str>,
) -> Result<Vec<RequestTopic>, ErrorCode> {
    let initialized = match context.broker.share_groups.describe(group).await {
        Ok(group) => group.initialized,
        Err(error) if error.code == ErrorCode::GroupIdNotFound => BTreeMap::new(),
        Err(error) => return Err(error.code),
    };
    let image = context.broker.metadata.image();
    let existing = initialized
        .into_iter()
        .filter(|(id, _)| image.topic_by_id(*id).is_some())
        .filter(|(_, (name, _))| {
            context
                .access()
                .allows(AclOperation::Describe, Resource::Topic(name))
        });
    let topics = existing.map(|(_, (name, partitions))| {
        message!(RequestTopic {
            topic_name: wire(&name),
            partitions: partitions.into_iter().collect(),
        })
    });
    Ok(topics.collect())
}
