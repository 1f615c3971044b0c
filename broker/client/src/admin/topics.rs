//! Topics: their partitions and their reassignments.

use std::sync::Arc;

use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_protocol::{ErrorCode, message};
use kafka_wire::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_wire::create_partitions_request::CreatePartitionsTopic;
use kafka_wire::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_wire::delete_topics_request::DeleteTopicState;
use kafka_wire::{
    AlterPartitionReassignmentsRequest, CreatePartitionsRequest, CreateTopicsRequest,
    DeleteTopicsRequest, ListPartitionReassignmentsRequest, RequestResponsePair,
};
use kafka_wire_core::StrBytes;

use super::super::error::{Needs, check, check_topic};
use super::super::{ClientError, NetworkClient};
use super::single;

/// How long the cluster may take for a change, in ms.
const TIMEOUT_MS: i32 = 30_000;

/// A topic to create. The broker's defaults apply to what is `None`.
#[derive(Debug, Clone)]
pub struct TopicSpec {
    pub name: String,
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
    pub configs: Vec<(String, String)>,
}

/// A new topic as the broker reports it. Both numbers are -1 if the user may not describe the topic's
/// settings, or if the broker is older than Kafka 2.4.
#[derive(Debug, Clone, Copy)]
pub struct CreatedTopic {
    pub partitions: i32,
    pub replication_factor: i16,
}

/// Sends the change of a topic to the node that the next request will ask, because a node answers
/// once it has applied the change. Kafka with ZooKeeper takes it only at its controller.
async fn send_change<R: RequestResponsePair + Sync>(
    client: &NetworkClient,
    request: &R,
    error_code: fn(&R::Response) -> Option<i16>,
) -> Result<R::Response, ClientError> {
    {
        let response = client.any_broker().await?.send(request).await?;
        if error_code(&response) != Some(ErrorCode::NotController.code()) {
            return Ok(response);
        }
    }
    client.controller().await?.send(request).await
}

/// Creates a topic.
pub async fn create_topic(
    client: &Arc<NetworkClient>,
    spec: &TopicSpec,
) -> Result<CreatedTopic, ClientError> {
    let config = |(name, value): &(String, String)| {
        message!(CreatableTopicConfig {
            name: StrBytes::from(name.as_str()),
            value: Some(StrBytes::from(value.as_str())),
        })
    };
    let topic = message!(CreatableTopic {
        name: StrBytes::from(spec.name.as_str()),
        num_partitions: spec.partitions.unwrap_or(-1),
        replication_factor: spec.replication_factor.unwrap_or(-1),
        configs: spec.configs.iter().map(config).collect::<Vec<_>>(),
    });
    let request = message!(CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: TIMEOUT_MS
    });
    let response = send_change(client, &request, |it| Some(it.topics.first()?.error_code)).await?;
    let attempt = || format!("create topic {}", spec.name);
    let result = single(response.topics, attempt)?;
    check_topic(
        &spec.name,
        attempt,
        result.error_code,
        result.error_message.as_deref(),
    )
    .needs(AclOperation::Create, ResourceType::Topic, &spec.name)?;
    Ok(CreatedTopic {
        partitions: result.num_partitions,
        replication_factor: result.replication_factor,
    })
}

/// Deletes a topic and its records.
pub async fn delete_topic(client: &Arc<NetworkClient>, name: &str) -> Result<(), ClientError> {
    let topic = message!(DeleteTopicState {
        name: Some(StrBytes::from(name))
    });
    let request = message!(DeleteTopicsRequest {
        topics: vec![topic],
        timeout_ms: TIMEOUT_MS
    });
    let response = send_change(client, &request, |it| {
        Some(it.responses.first()?.error_code)
    })
    .await?;
    let attempt = || format!("delete topic {name}");
    let result = single(response.responses, attempt)?;
    check_topic(
        name,
        attempt,
        result.error_code,
        result.error_message.as_deref(),
    )
    .needs(AclOperation::Delete, ResourceType::Topic, name)
}

/// Adds partitions to a topic, so that it has `total`.
pub async fn add_partitions(
    client: &NetworkClient,
    name: &str,
    total: i32,
    validate_only: bool,
) -> Result<(), ClientError> {
    let attempt = || format!("add partitions to topic {name}");
    // As in Kafka, brokers allow it for the offsets topic. The number of its partitions decides which
    // one has a group's offsets.
    if client.topic(name).await?.internal {
        return Err(ClientError::internal_topic(attempt()));
    }
    let topic = message!(CreatePartitionsTopic {
        name: StrBytes::from(name),
        count: total,
        assignments: None
    });
    let request = message!(CreatePartitionsRequest {
        topics: vec![topic],
        timeout_ms: TIMEOUT_MS,
        validate_only
    });
    let response = send_change(client, &request, |it| Some(it.results.first()?.error_code)).await?;
    let result = single(response.results, attempt)?;
    check_topic(
        name,
        attempt,
        result.error_code,
        result.error_message.as_deref(),
    )
    .needs(AclOperation::Alter, ResourceType::Topic, name)
}

/// A reassignment in progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionReassignment {
    pub partition: i32,
    /// The nodes that get a replica.
    pub adding: Vec<i32>,
    /// The nodes that lose their replica.
    pub removing: Vec<i32>,
}

/// Moves partitions of a topic to other replicas, of which the first is the preferred leader.
/// `None` cancels a partition's reassignment.
pub async fn alter_reassignments(
    client: &Arc<NetworkClient>,
    topic: &str,
    targets: &[(i32, Option<Vec<i32>>)],
) -> Result<(), ClientError> {
    let partition = |(partition_index, replicas): &(i32, Option<Vec<i32>>)| {
        message!(ReassignablePartition {
            partition_index: *partition_index,
            replicas: replicas.clone()
        })
    };
    let partitions = targets.iter().map(partition).collect();
    let topics = vec![message!(ReassignableTopic {
        name: StrBytes::from(topic),
        partitions
    })];
    let request = message!(AlterPartitionReassignmentsRequest {
        timeout_ms: TIMEOUT_MS,
        topics
    });
    let response = client.controller().await?.send(&request).await?;
    check(
        || format!("reassign topic {topic}"),
        response.error_code,
        response.error_message.as_deref(),
    )
    .needs(AclOperation::Alter, ResourceType::Cluster, "")?;
    for result in response
        .responses
        .iter()
        .flat_map(|topic| &topic.partitions)
    {
        let attempt = || format!("reassign {topic}-{}", result.partition_index);
        check(attempt, result.error_code, result.error_message.as_deref())?;
    }
    Ok(())
}

/// Lists the reassignments of a topic that are in progress.
pub async fn list_reassignments(
    client: &Arc<NetworkClient>,
    topic: &str,
) -> Result<Vec<PartitionReassignment>, ClientError> {
    let request = message!(ListPartitionReassignmentsRequest {
        timeout_ms: TIMEOUT_MS,
        topics: None
    });
    let response = client.controller().await?.send(&request).await?;
    check(
        || format!("list the reassignments of topic {topic}"),
        response.error_code,
        response.error_message.as_deref(),
    )
    .needs(AclOperation::Describe, ResourceType::Cluster, "")?;
    let partitions = response
        .topics
        .into_iter()
        .filter(|it| it.name.as_str() == topic)
        .flat_map(|it| it.partitions);
    let reassignments = partitions.map(|it| PartitionReassignment {
        partition: it.partition_index,
        adding: it.adding_replicas,
        removing: it.removing_replicas,
    });
    Ok(reassignments.collect())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use kafka_wire::delete_topics_response::DeletableTopicResult;
    use kafka_wire::{DeleteTopicsResponse, KafkaRequest};

    use super::*;
    use crate::mock_broker::MockBroker;

    #[tokio::test]
    async fn a_change_that_only_the_controller_takes_is_sent_to_it() {
        let was_refused = AtomicBool::new(false);
        let broker = MockBroker::start(move |request| {
            if request.api != DeleteTopicsRequest::API_KEY {
                return request.respond_with_metadata();
            }
            let code = if was_refused.swap(true, Ordering::Relaxed) {
                ErrorCode::None
            } else {
                ErrorCode::NotController
            };
            request.respond::<DeleteTopicsRequest>(&message!(DeleteTopicsResponse {
                responses: vec![message!(DeletableTopicResult {
                    error_code: code.code()
                })]
            }))
        })
        .await;
        let client = NetworkClient::connect(&broker.address()).await;
        let deleted = delete_topic(&client.expect("connected"), "t").await;
        deleted.expect("the controller takes it");
    }
}
