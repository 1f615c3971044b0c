//! StreamsGroupHeartbeat (KIP-1071): a thread of a Kafka Streams application joins its group, stays
//! in it or leaves it, and learns its tasks. Creates the repartition and changelog topics.

mod request;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use chronik_base::security::acl::AclOperation;
use chronik_coordinator::group::streams::{
    EndpointPartitions, Status, StatusCode, StreamsHeartbeatResult, TaskRole, Tasks, TopicInfo,
    by_subtopology, short_list,
};
use chronik_coordinator::group::{GroupError, GroupRequest, GroupType};
use chronik_core::metadata::Feature;
use chronik_protocol::message;
use kafka_wire::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    streams_group_heartbeat_response as response,
};

use crate::RequestContext;
use crate::authorization::Access;
use crate::common::controller_client::{ControllerClient, RequestDeadline};
use crate::common::errors::{ApiError, shortened};
use crate::common::group_requests::{check_enabled, wire, wire_error};
use crate::common::topics::{MAX_NEW_PARTITIONS, RequestedTopic};

/// How often members report the offsets of their tasks, and the lag up to which they count as
/// caught up. Kafka 4.4 has no public settings for these.
const TASK_OFFSET_INTERVAL_MS: i32 = 60_000;
const ACCEPTABLE_RECOVERY_LAG: i64 = 10_000;
/// How long a heartbeat spends on creating topics. The next one creates the rest.
const CREATION_TIMEOUT: Duration = Duration::from_secs(2);
/// Older clients fail on the status MISSING_CLIENT_TAGS (KAFKA-20744).
const CLIENT_TAGS_VERSION: i16 = 1;

pub async fn handle(
    context: &RequestContext,
    request: StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    heartbeat(context, request).await.unwrap_or_else(|error| {
        let (error_code, error_message) = wire_error(error);
        message!(StreamsGroupHeartbeatResponse {
            error_code,
            error_message
        })
    })
}

async fn heartbeat(
    context: &RequestContext,
    request: StreamsGroupHeartbeatRequest,
) -> Result<StreamsGroupHeartbeatResponse, GroupError> {
    let broker = &context.broker;
    check_enabled(broker, GroupType::Streams, Feature::Streams)?;
    let access = context.access();
    access.authorize_group(AclOperation::Read, &request.group_id)?;
    let heartbeat = Box::new(request::convert(context, request)?);
    let topics = heartbeat.topology.iter().flat_map(|it| it.topic_names());
    access.authorize_topics(AclOperation::Describe, topics)?;
    let (group_id, member_id) = (heartbeat.group_id.clone(), heartbeat.member_id.clone());
    let request =
        |reply| GroupRequest::StreamsHeartbeat(heartbeat, reply).limited(context.client());
    let mut result = broker
        .groups
        .request_with_timeout(&group_id, request)
        .await??;
    let failures = create_topics(
        ControllerClient::with_quota(context),
        access,
        &result.missing_topics,
    )
    .await;
    for status in &mut result.statuses {
        if status.code == StatusCode::MissingInternalTopics && !failures.is_empty() {
            status.detail = format!(
                "Internal topics could not be created: {}",
                short_list(&failures)
            );
        }
    }
    if context.version < CLIENT_TAGS_VERSION {
        result
            .statuses
            .retain(|status| status.code != StatusCode::MissingClientTags);
    }
    Ok(respond(&member_id, result))
}

/// Returns a text for each topic that could not be created.
async fn create_topics(
    controller: ControllerClient<'_>,
    access: Access<'_>,
    topics: &[TopicInfo],
) -> Vec<String> {
    // As in Kafka, no topic is created if one of them is forbidden.
    let denied = topics
        .iter()
        .filter(|topic| access.authorize_topic_creation(&topic.name).is_err());
    let mut failures: Vec<_> = denied
        .map(|topic| format!("{} (not authorized to CREATE it)", topic.name))
        .collect();
    if !failures.is_empty() {
        return failures;
    }
    let deadline = RequestDeadline::after(CREATION_TIMEOUT);
    let mut room = MAX_NEW_PARTITIONS;
    for topic in topics {
        if i64::from(topic.partitions) > room {
            failures.push(format!(
                "{} (a heartbeat creates {MAX_NEW_PARTITIONS} partitions at most)",
                topic.name
            ));
            continue;
        }
        room -= i64::from(topic.partitions);
        let configs = topic.configs.iter();
        let requested = RequestedTopic {
            name: topic.name.to_string(),
            partitions: topic.partitions,
            replication_factor: match topic.replication_factor {
                0 => -1,
                given => given,
            },
            assignments: Vec::new(),
            configs: configs
                .map(|(name, value)| (name.to_string(), Some(value.to_string())))
                .collect(),
        };
        if let Err(ApiError { code, message }) =
            requested.create_if_missing(controller, deadline).await
        {
            let reason = message.unwrap_or_else(|| format!("{code:?}"));
            failures.push(format!("{} ({reason})", topic.name));
        }
        if deadline.has_passed() {
            break;
        }
    }
    failures
}

fn respond(member_id: &str, result: StreamsHeartbeatResult) -> StreamsGroupHeartbeatResponse {
    let status = |status: Status| {
        message!(response::Status {
            status_code: status.code as i8,
            status_detail: shortened(status.detail).into(),
        })
    };
    let tasks = result.tasks.as_ref();
    let endpoints = result
        .endpoints
        .map(|all| all.into_iter().map(endpoint).collect());
    let mut response = message!(StreamsGroupHeartbeatResponse {
        member_id: wire(member_id),
        member_epoch: result.epoch,
        heartbeat_interval_ms: result.heartbeat_interval_ms,
        status: Some(result.statuses.into_iter().map(status).collect()),
        active_tasks: tasks.map(|tasks| task_ids(tasks, TaskRole::Active)),
        standby_tasks: tasks.map(|tasks| task_ids(tasks, TaskRole::Standby)),
        warmup_tasks: tasks.map(|_| Vec::new()),
        endpoint_information_epoch: result.endpoint_epoch,
        partitions_by_user_endpoint: endpoints,
    });
    let has_left = result.epoch < 0;
    if !has_left {
        response.task_offset_interval_ms = TASK_OFFSET_INTERVAL_MS;
        response.acceptable_recovery_lag = ACCEPTABLE_RECOVERY_LAG;
    }
    response
}

fn task_ids(tasks: &Tasks, role: TaskRole) -> Vec<response::TaskIds> {
    let ids = |(id, partitions): (&Arc<str>, _)| {
        message!(response::TaskIds {
            subtopology_id: wire(id),
            partitions
        })
    };
    by_subtopology(tasks, role).into_iter().map(ids).collect()
}

fn endpoint(entry: EndpointPartitions) -> response::EndpointToPartitions {
    let topic = |(name, partitions): (Arc<str>, _)| {
        message!(response::TopicPartition {
            topic: wire(&name),
            partitions
        })
    };
    message!(response::EndpointToPartitions {
        user_endpoint: message!(response::Endpoint {
            host: wire(&entry.endpoint.host),
            port: entry.endpoint.port,
        }),
        active_partitions: entry.active.into_iter().map(topic).collect(),
        standby_partitions: entry.standby.into_iter().map(topic).collect(),
    })
}
