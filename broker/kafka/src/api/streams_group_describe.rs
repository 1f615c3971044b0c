//! StreamsGroupDescribe (KIP-1071): the topology, the members and the tasks of streams groups.

use std::collections::HashSet;
use std::sync::Arc;

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_coordinator::group::streams::{
    ASSIGNOR_NAME, KeyValues, StreamsGroupDescription, StreamsMember, TaskOffsets, TaskRole, Tasks,
    TopicInfo, Topology, by_subtopology,
};
use chronik_coordinator::group::{GroupError, GroupRequest, GroupType};
use chronik_core::metadata::Feature;
use chronik_protocol::StrBytes;
use chronik_protocol::message;
use chronik_protocol::streams_group_describe::StreamsGroupDescribeResponse;
use kafka_wire::{StreamsGroupDescribeRequest, streams_group_describe_response as response};

use crate::RequestContext;
use crate::authorization::Access;
use crate::common::group_requests::{
    authorize_described_topics, check_enabled, joinable_group, wire, wire_error, wire_option,
};

/// The status of a topology description (KIP-1331) that the broker does not have.
const DESCRIPTION_NOT_STORED: i8 = 1;

/// Duplicate groups are only answered once, so that a short request cannot cause a huge response.
pub async fn handle(
    context: &RequestContext,
    request: StreamsGroupDescribeRequest,
) -> StreamsGroupDescribeResponse {
    let mut groups = Vec::new();
    let mut seen = HashSet::new();
    for id in request.group_ids.iter().filter(|id| seen.insert(*id)) {
        groups.push(match describe(context, id).await {
            Ok(found) => (
                group(context.access(), id, &found, &request),
                Some(ASSIGNOR_NAME),
            ),
            Err(error) => {
                let (error_code, error_message) = wire_error(error);
                let failed = message!(response::DescribedGroup {
                    group_id: id.clone(),
                    error_code,
                    error_message,
                });
                (failed, None)
            }
        });
    }
    StreamsGroupDescribeResponse {
        throttle_time_ms: 0,
        groups,
    }
}

async fn describe(
    context: &RequestContext,
    id: &StrBytes,
) -> Result<StreamsGroupDescription, GroupError> {
    check_enabled(&context.broker, GroupType::Streams, Feature::Streams)?;
    let access = context.access();
    access.authorize_group(AclOperation::Describe, id)?;
    let group = joinable_group(id)?;
    let request = |reply| GroupRequest::StreamsDescribe(group, reply);
    let groups = &context.broker.groups;
    let group = groups.request_with_timeout(id, request).await??;
    authorize_described_topics(
        access,
        group.topology.iter().flat_map(Topology::topic_names),
    )?;
    Ok(group)
}

fn group(
    access: Access<'_>,
    id: &StrBytes,
    found: &StreamsGroupDescription,
    request: &StreamsGroupDescribeRequest,
) -> response::DescribedGroup {
    let mut group = message!(response::DescribedGroup {
        group_id: id.clone(),
        group_state: wire(found.state),
        group_epoch: found.epoch,
        assignment_epoch: found.assignment_epoch,
        topology: found.topology.as_ref().map(topology),
        members: found.members.iter().map(member).collect(),
    });
    if request.include_authorized_operations {
        group.authorized_operations = access.operations(Resource::Group(id));
    }
    if request.include_topology_description {
        group.topology_description_status = DESCRIPTION_NOT_STORED;
    }
    group
}

fn topology(topology: &Topology) -> response::Topology {
    let subtopologies = topology.subtopologies.iter().map(|(id, subtopology)| {
        message!(response::Subtopology {
            subtopology_id: wire(id),
            source_topics: sorted_names(&subtopology.source_topics),
            repartition_sink_topics: sorted_names(&subtopology.repartition_sink_topics),
            state_changelog_topics: sorted_topics(&subtopology.changelog_topics),
            repartition_source_topics: sorted_topics(&subtopology.repartition_source_topics),
        })
    });
    message!(response::Topology {
        epoch: topology.epoch,
        subtopologies: Some(subtopologies.collect()),
    })
}

fn sorted_names(names: &[Arc<str>]) -> Vec<StrBytes> {
    let mut names = names.to_vec();
    names.sort();
    names.iter().map(|name| wire(name)).collect()
}

fn sorted_topics(topics: &[TopicInfo]) -> Vec<response::TopicInfo> {
    let mut topics: Vec<_> = topics.iter().collect();
    topics.sort_by_key(|topic| &topic.name);
    let info = |topic: &TopicInfo| {
        message!(response::TopicInfo {
            name: wire(&topic.name),
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            topic_configs: key_values(&topic.configs),
        })
    };
    topics.into_iter().map(info).collect()
}

fn member((id, member): &(Arc<str>, StreamsMember)) -> response::Member {
    let metadata = &member.metadata;
    let endpoint = metadata.endpoint.as_ref().map(|endpoint| {
        message!(response::Endpoint {
            host: wire(&endpoint.host),
            port: endpoint.port
        })
    });
    message!(response::Member {
        member_id: wire(id),
        member_epoch: member.current.epoch,
        instance_id: wire_option(metadata.instance_id.as_ref()),
        rack_id: wire_option(metadata.rack_id.as_ref()),
        client_id: wire(&metadata.client_id),
        client_host: wire(&metadata.client_host),
        topology_epoch: metadata.topology_epoch,
        process_id: wire(&metadata.process_id),
        user_endpoint: endpoint,
        client_tags: key_values(&metadata.client_tags),
        task_offsets: offsets(&member.offsets),
        task_end_offsets: offsets(&member.end_offsets),
        assignment: assignment(&member.current.assigned),
        target_assignment: assignment(&member.target),
    })
}

fn assignment(tasks: &Tasks) -> response::Assignment {
    let ids = |(id, partitions): (&Arc<str>, _)| {
        message!(response::TaskIds {
            subtopology_id: wire(id),
            partitions
        })
    };
    let list = |role| by_subtopology(tasks, role).into_iter().map(ids).collect();
    message!(response::Assignment {
        active_tasks: list(TaskRole::Active),
        standby_tasks: list(TaskRole::Standby),
    })
}

fn offsets(offsets: &TaskOffsets) -> Vec<response::TaskOffset> {
    let offsets = offsets.iter().map(|(task, offset)| {
        message!(response::TaskOffset {
            subtopology_id: wire(&task.subtopology),
            partition: task.partition,
            offset: *offset,
        })
    });
    offsets.collect()
}

fn key_values(pairs: &KeyValues) -> Vec<response::KeyValue> {
    let pairs = pairs.iter().map(|(key, value)| {
        message!(response::KeyValue {
            key: wire(key),
            value: wire(value)
        })
    });
    pairs.collect()
}
