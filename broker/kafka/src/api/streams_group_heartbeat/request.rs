//! Checks a heartbeat and converts it to the coordinator's types.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_coordinator::group::GroupError;
use chronik_coordinator::group::streams::{
    CopartitionGroup, Endpoint, KeyValues, StreamsHeartbeat, Subtopology, TaskId, TaskOffsets,
    TaskRole, Tasks, TopicInfo, Topology, invalid_topology,
};
use chronik_protocol::ErrorCode;
use kafka_wire::{StreamsGroupHeartbeatRequest, streams_group_heartbeat_request as sent};

use crate::RequestContext;
use crate::common::group_requests::{client_host, client_id, owned, owned_option};
use crate::common::topics::{check_name, is_internal};

/// The most tasks that a heartbeat may list. A task takes ten times its bytes on the wire.
const MAX_LISTED_TASKS: usize = 250_000;
/// Each record about tasks repeats the ids of their subtopologies. Kafka Streams uses numbers.
const MAX_SUBTOPOLOGY_ID_BYTES: usize = 255;

fn invalid(message: &str) -> GroupError {
    GroupError::new(ErrorCode::InvalidRequest, message)
}

pub(super) fn convert(
    context: &RequestContext,
    request: StreamsGroupHeartbeatRequest,
) -> Result<StreamsHeartbeat, GroupError> {
    let endpoint = |endpoint: &sent::Endpoint| Endpoint {
        host: owned(&endpoint.host),
        port: endpoint.port,
    };
    let heartbeat = StreamsHeartbeat {
        group_id: owned(&request.group_id),
        member_id: owned(&request.member_id),
        epoch: request.member_epoch,
        endpoint_epoch: request.endpoint_information_epoch,
        client_id: client_id(&context.client_id),
        client_host: client_host(context.session.peer.ip()),
        instance_id: owned_option(request.instance_id.as_ref()),
        rack_id: owned_option(request.rack_id.as_ref()),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|timeout| *timeout != -1),
        topology: request.topology.as_ref().map(topology).transpose()?,
        owned: owned_tasks(&request)?,
        process_id: owned_option(request.process_id.as_ref()),
        endpoint: request.user_endpoint.as_ref().map(endpoint),
        client_tags: request.client_tags.as_deref().map(key_values),
        offsets: request.task_offsets.as_deref().map(offsets),
        end_offsets: request.task_end_offsets.as_deref().map(offsets),
        shutdown_application: request.shutdown_application,
    };
    heartbeat.validate()?;
    Ok(heartbeat)
}

fn owned_tasks(request: &StreamsGroupHeartbeatRequest) -> Result<Option<Tasks>, GroupError> {
    // A task that is listed in two roles counts as active, so that no other member gets it.
    let lists = match (
        &request.warmup_tasks,
        &request.standby_tasks,
        &request.active_tasks,
    ) {
        (Some(warmup), Some(standby), Some(active)) => [
            (warmup, TaskRole::Standby),
            (standby, TaskRole::Standby),
            (active, TaskRole::Active),
        ],
        (None, None, None) => return Ok(None),
        _ => {
            return Err(invalid(
                "A member must send all three lists of tasks or none.",
            ));
        }
    };
    let (mut tasks, mut listed) = (Tasks::new(), 0);
    for (list, role) in lists {
        for ids in list {
            listed += ids.partitions.len();
            if listed > MAX_LISTED_TASKS || ids.subtopology_id.len() > MAX_SUBTOPOLOGY_ID_BYTES {
                return Err(invalid("The lists of tasks are too long."));
            }
            let subtopology = owned(&ids.subtopology_id);
            let task = |partition| TaskId {
                subtopology: subtopology.clone(),
                partition,
            };
            tasks.extend(ids.partitions.iter().map(|it| (task(*it), role)));
        }
    }
    Ok(Some(tasks))
}

fn topology(sent: &sent::Topology) -> Result<Arc<Topology>, GroupError> {
    let mut subtopologies = BTreeMap::new();
    for sent in &sent.subtopologies {
        let id = &sent.subtopology_id;
        if id.len() > MAX_SUBTOPOLOGY_ID_BYTES {
            return Err(invalid_topology("The id of a subtopology is too long."));
        }
        if subtopologies
            .insert(owned(id), subtopology(sent)?)
            .is_some()
        {
            return Err(invalid_topology(format!(
                "Two subtopologies have the id {id}."
            )));
        }
    }
    Ok(Arc::new(Topology {
        epoch: sent.epoch,
        subtopologies,
    }))
}

fn subtopology(sent: &sent::Subtopology) -> Result<Subtopology, GroupError> {
    let topic = |topic: &sent::TopicInfo| TopicInfo {
        name: owned(&topic.name),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        configs: key_values(&topic.topic_configs),
    };
    let group = |group: &sent::CopartitionGroup| CopartitionGroup {
        source_topics: group.source_topics.clone(),
        repartition_source_topics: group.repartition_source_topics.clone(),
    };
    let subtopology = Subtopology {
        source_topics: sent.source_topics.iter().map(owned).collect(),
        changelog_topics: sent.state_changelog_topics.iter().map(topic).collect(),
        repartition_sink_topics: sent.repartition_sink_topics.iter().map(owned).collect(),
        repartition_source_topics: sent.repartition_source_topics.iter().map(topic).collect(),
        copartition_groups: sent.copartition_groups.iter().map(group).collect(),
    };
    for name in subtopology
        .required_topics()
        .chain(&subtopology.repartition_sink_topics)
    {
        if is_internal(name) {
            return Err(invalid_topology(format!(
                "A topology must not use the broker's topic {name}."
            )));
        }
        check_name(name).map_err(|error| invalid_topology(error.message.unwrap_or_default()))?;
    }
    if !sent.source_topic_regex.is_empty() {
        return Err(invalid(
            "A streams group cannot subscribe to a pattern. Use group.protocol=classic.",
        ));
    }
    Ok(subtopology)
}

fn offsets(offsets: &[sent::TaskOffset]) -> TaskOffsets {
    let task = |it: &sent::TaskOffset| TaskId {
        subtopology: owned(&it.subtopology_id),
        partition: it.partition,
    };
    offsets.iter().map(|it| (task(it), it.offset)).collect()
}

fn key_values(pairs: &[sent::KeyValue]) -> KeyValues {
    pairs
        .iter()
        .map(|pair| (owned(&pair.key), owned(&pair.value)))
        .collect()
}
