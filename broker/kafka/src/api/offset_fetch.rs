//! OffsetFetch (KIP-447, KIP-709, KIP-848): returns the committed offsets of groups.
//!
//! Duplicates in a request are only answered once, so that a short request cannot cause a huge
//! response.
//!
//! With `require_stable`, an offset that an open transaction may change is an error, after which
//! clients retry.

use std::collections::HashSet;
use std::sync::Arc;

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_coordinator::group::{
    CommittedOffset, FetchOffsetsRequest, FetchingMember, GroupRequest, OffsetKey, StableOffsets,
};
use chronik_core::metadata::Image;
use chronik_protocol::message;
use chronik_protocol::{ErrorCode, StrBytes, Uuid};
use kafka_wire::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_wire::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_wire::{OffsetFetchRequest, OffsetFetchResponse};

use crate::RequestContext;
use crate::common::group_requests::{owned, topic, wire};

/// First version with several groups.
const GROUPS_VERSION: i16 = 8;
/// First version with topic ids instead of names.
const TOPIC_IDS_VERSION: i16 = 10;
/// First version with an error code for the whole request.
const TOP_LEVEL_ERROR_VERSION: i16 = 2;
/// Stands for no committed offset.
const NO_OFFSET: i64 = -1;

pub async fn handle(context: &RequestContext, request: OffsetFetchRequest) -> OffsetFetchResponse {
    if context.version >= GROUPS_VERSION {
        let mut groups = Vec::with_capacity(request.groups.len());
        let mut seen = HashSet::new();
        for group in request
            .groups
            .iter()
            .filter(|group| seen.insert(&group.group_id))
        {
            groups.push(fetch_group(context, group, request.require_stable).await);
        }
        return message!(OffsetFetchResponse { groups: groups });
    }
    fetch_single_group(context, request).await
}

/// Whether a request asks for all offsets of a group. Consumers don't: they name their partitions.
pub(super) fn asks_for_all(request: &OffsetFetchRequest, version: i16) -> bool {
    if version >= GROUPS_VERSION {
        request.groups.iter().any(|group| group.topics.is_none())
    } else {
        request.topics.is_none()
    }
}

/// A topic in the request. `name` is `None` if there is no topic with this id.
struct RequestedTopic {
    name: Option<Arc<str>>,
    /// Whether the client may not describe the topic.
    is_denied: bool,
    id: Uuid,
    partitions: Vec<i32>,
}

/// The committed offsets of a topic.
struct TopicOffsets {
    name: Arc<str>,
    id: Uuid,
    partitions: Vec<(i32, Result<Option<CommittedOffset>, ErrorCode>)>,
}

async fn fetch_group(
    context: &RequestContext,
    group: &OffsetFetchRequestGroup,
    require_stable: bool,
) -> OffsetFetchResponseGroup {
    let image = context.broker.metadata.image();
    let by_id = context.version >= TOPIC_IDS_VERSION;
    let requested_topics = group.topics.as_ref().map(|topics| {
        let requested_topics = topics.iter().map(|requested| RequestedTopic {
            name: if by_id {
                topic(&image, "", requested.topic_id, true)
                    .ok()
                    .map(|topic| topic.name.clone())
            } else {
                Some(owned(&requested.name))
            },
            is_denied: false,
            id: requested.topic_id,
            partitions: requested.partition_indexes.clone(),
        });
        requested_topics.collect()
    });
    let found = async {
        context
            .access()
            .authorize_group(AclOperation::Describe, &group.group_id)?;
        validate_member(context, group).await?;
        fetch(context, &group.group_id, requested_topics, require_stable).await
    };
    let found = match found.await {
        Ok(found) => found,
        Err(error) => {
            return message!(OffsetFetchResponseGroup {
                group_id: group.group_id.clone(),
                error_code: error.code()
            });
        }
    };
    let topics = found.into_iter().filter_map(|found| {
        let (name, id) = if by_id {
            (StrBytes::default(), topic_id(&found, &image)?)
        } else {
            (wire(&found.name), Uuid::ZERO)
        };
        let partition =
            |(index, outcome)| group_partition_response(index, of_same_topic(outcome, id));
        let partitions = found.partitions.into_iter().map(partition).collect();
        Some(message!(OffsetFetchResponseTopics {
            name: name,
            topic_id: id,
            partitions: partitions
        }))
    });
    message!(OffsetFetchResponseGroup {
        group_id: group.group_id.clone(),
        topics: topics.collect()
    })
}

/// Checks the member and its epoch, if the request has them.
async fn validate_member(
    context: &RequestContext,
    group: &OffsetFetchRequestGroup,
) -> Result<(), ErrorCode> {
    if group.member_id.is_none() && group.member_epoch < 0 {
        return Ok(());
    }
    let member = FetchingMember {
        group: owned(&group.group_id),
        member_id: group.member_id.as_ref().map(owned),
        epoch: group.member_epoch,
    };
    let request = |reply| GroupRequest::ValidateFetch(member, reply);
    context
        .broker
        .groups
        .request(&group.group_id, request)
        .await?
}

/// The topic id for the response. Deleted topics have none. They are omitted if the client asked
/// for all topics.
fn topic_id(found: &TopicOffsets, image: &Image) -> Option<Uuid> {
    if !found.id.is_zero() || found.name.is_empty() {
        return Some(found.id);
    }
    image
        .topic(&found.name)
        .map(|topic| Uuid::from_bytes(topic.id.to_bytes()))
}

/// Ignores an offset that was committed for a deleted topic with the same name.
fn of_same_topic(
    outcome: Result<Option<CommittedOffset>, ErrorCode>,
    id: Uuid,
) -> Result<Option<CommittedOffset>, ErrorCode> {
    let matches = |value: &CommittedOffset| {
        id.is_zero()
            || value
                .topic_id
                .is_none_or(|committed| committed.to_bytes() == id.to_bytes())
    };
    outcome.map(|value| value.filter(matches))
}

async fn fetch_single_group(
    context: &RequestContext,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    let requested_topics = request.topics.as_ref().map(|topics| {
        let requested_topics = topics.iter().map(|requested| RequestedTopic {
            name: Some(owned(&requested.name)),
            is_denied: false,
            id: Uuid::ZERO,
            partitions: requested.partition_indexes.clone(),
        });
        requested_topics.collect::<Vec<_>>()
    });
    let found = async {
        context
            .access()
            .authorize_group(AclOperation::Describe, &request.group_id)?;
        fetch(
            context,
            &request.group_id,
            requested_topics,
            request.require_stable,
        )
        .await
    };
    let found = match found.await {
        Ok(found) => found,
        Err(error) if context.version >= TOP_LEVEL_ERROR_VERSION => {
            return message!(OffsetFetchResponse {
                error_code: error.code()
            });
        }
        Err(error) => {
            let failed = request
                .topics
                .iter()
                .flatten()
                .map(|requested| TopicOffsets {
                    name: owned(&requested.name),
                    id: Uuid::ZERO,
                    partitions: requested
                        .partition_indexes
                        .iter()
                        .map(|index| (*index, Err(error)))
                        .collect(),
                });
            failed.collect()
        }
    };
    let topics = found.into_iter().map(|found| {
        let partitions = found
            .partitions
            .into_iter()
            .map(|(index, outcome)| partition_response(index, outcome));
        message!(OffsetFetchResponseTopic {
            name: wire(&found.name),
            partitions: partitions.collect()
        })
    });
    message!(OffsetFetchResponse {
        topics: topics.collect()
    })
}

/// Fetches the offsets of these topics, or of all topics if `None`.
async fn fetch(
    context: &RequestContext,
    group: &StrBytes,
    requested_topics: Option<Vec<RequestedTopic>>,
    require_stable: bool,
) -> Result<Vec<TopicOffsets>, ErrorCode> {
    let group_id = owned(group);
    let access = context.access();
    let mut requested_topics = requested_topics.map(remove_duplicates);
    for topic in requested_topics.iter_mut().flatten() {
        let name = topic.name.as_deref();
        topic.is_denied = access
            .authorize_topics(AclOperation::Describe, name)
            .is_err();
    }
    let request = match &requested_topics {
        None => FetchOffsetsRequest::All { group: group_id },
        Some(topics) => {
            let keys = topics
                .iter()
                .filter(|topic| !topic.is_denied)
                .filter_map(|topic| topic.name.as_ref().map(|name| (name, &topic.partitions)));
            let keys = keys.flat_map(|(name, partitions)| {
                partitions.iter().map(|index| OffsetKey {
                    topic: name.clone(),
                    partition: *index,
                })
            });
            FetchOffsetsRequest::Some {
                group: group_id,
                keys: keys.collect(),
            }
        }
    };
    let groups = &context.broker.groups;
    let offsets = groups.fetch_offsets(request, require_stable).await?;
    Ok(match requested_topics {
        None => by_topic(offsets)
            .into_iter()
            .filter(|topic| access.allows(AclOperation::Describe, Resource::Topic(&topic.name)))
            .collect(),
        Some(requested_topics) => in_request_order(requested_topics, offsets),
    })
}

/// Removes duplicate partitions, and topics that have only duplicates.
fn remove_duplicates(mut requested_topics: Vec<RequestedTopic>) -> Vec<RequestedTopic> {
    let mut seen = HashSet::new();
    requested_topics.retain_mut(|topic| {
        let before = topic.partitions.len();
        let (name, id) = (&topic.name, topic.id);
        topic
            .partitions
            .retain(|index| seen.insert((name.clone(), id, *index)));
        before == 0 || !topic.partitions.is_empty()
    });
    requested_topics
}

/// Groups the offsets by topic. They are ordered by topic already.
fn by_topic(offsets: StableOffsets) -> Vec<TopicOffsets> {
    let mut topics: Vec<TopicOffsets> = Vec::new();
    for (key, value) in offsets {
        if topics.last().is_none_or(|last| last.name != key.topic) {
            topics.push(TopicOffsets {
                name: key.topic,
                id: Uuid::ZERO,
                partitions: Vec::new(),
            });
        }
        topics
            .last_mut()
            .expect("one was pushed")
            .partitions
            .push((key.partition, value));
    }
    topics
}

/// Groups the offsets by requested topic. They are in the order of the request, without unknown
/// and forbidden topics.
fn in_request_order(
    requested_topics: Vec<RequestedTopic>,
    offsets: StableOffsets,
) -> Vec<TopicOffsets> {
    let mut offsets = offsets.into_iter();
    let found = requested_topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|index| match topic.name {
            None => (index, Err(ErrorCode::UnknownTopicId)),
            Some(_) if topic.is_denied => (index, Err(ErrorCode::TopicAuthorizationFailed)),
            Some(_) => (
                index,
                offsets
                    .next()
                    .expect("there is an offset for each requested key")
                    .1,
            ),
        });
        let partitions = partitions.collect();
        TopicOffsets {
            name: topic.name.unwrap_or_else(|| "".into()),
            id: topic.id,
            partitions,
        }
    });
    found.collect()
}

/// Returns offset, leader epoch, metadata and error code of a partition.
fn fields(
    outcome: Result<Option<CommittedOffset>, ErrorCode>,
) -> (i64, i32, Option<StrBytes>, i16) {
    match outcome {
        Ok(Some(value)) => (
            value.offset,
            value.leader_epoch,
            Some(wire(&value.metadata)),
            0,
        ),
        Ok(None) => (NO_OFFSET, -1, Some("".into()), 0),
        Err(error) => (NO_OFFSET, -1, Some("".into()), error.code()),
    }
}

fn group_partition_response(
    index: i32,
    outcome: Result<Option<CommittedOffset>, ErrorCode>,
) -> OffsetFetchResponsePartitions {
    let (offset, epoch, metadata, error_code) = fields(outcome);
    message!(OffsetFetchResponsePartitions {
        partition_index: index,
        committed_offset: offset,
        committed_leader_epoch: epoch,
        metadata,
        error_code,
    })
}

fn partition_response(
    index: i32,
    outcome: Result<Option<CommittedOffset>, ErrorCode>,
) -> OffsetFetchResponsePartition {
    let (offset, epoch, metadata, error_code) = fields(outcome);
    message!(OffsetFetchResponsePartition {
        partition_index: index,
        committed_offset: offset,
        committed_leader_epoch: epoch,
        metadata,
        error_code,
    })
}
