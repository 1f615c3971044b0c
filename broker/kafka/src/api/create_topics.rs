//! CreateTopics (KIP-4, KIP-464, KIP-525): creates topics.

use std::collections::HashMap;

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_config::describe::new_topic_entries;
use chronik_core::metadata::{Image, NewTopic};
use chronik_protocol::message;
use chronik_protocol::{ErrorCode, Uuid};
use kafka_wire::create_topics_request::CreatableTopic;
use kafka_wire::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use kafka_wire::{CreateTopicsRequest, CreateTopicsResponse};

use crate::RequestContext;
use crate::authorization::Access;
use crate::common::controller_client::{ControllerClient, RequestDeadline, respond_once_applied};
use crate::common::errors::ApiError;
use crate::common::topics::{MAX_NEW_PARTITIONS, RequestedTopic};

/// Responds once the replicas on this node have been created.
pub async fn handle(
    context: &RequestContext,
    request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    let deadline = RequestDeadline::from_timeout_ms(request.timeout_ms);
    let changes = respond(
        ControllerClient::with_quota(context),
        context.access(),
        &request,
        context.version,
        deadline,
    );
    let deadline = (!request.validate_only).then_some(deadline);
    respond_once_applied(&context.broker, deadline, changes).await
}

async fn respond(
    controller: ControllerClient<'_>,
    access: Access<'_>,
    request: &CreateTopicsRequest,
    version: i16,
    deadline: RequestDeadline,
) -> CreateTopicsResponse {
    let mut counts: HashMap<&str, usize> = HashMap::new();
    for topic in &request.topics {
        *counts.entry(topic.name.as_str()).or_default() += 1;
    }
    let requested: Vec<RequestedTopic> = request.topics.iter().map(requested_topic).collect();
    let authorize = |topic: &RequestedTopic| access.authorize_topic_creation(&topic.name);
    let allowed: Vec<_> = requested.iter().map(authorize).collect();
    let partitions: i64 = requested
        .iter()
        .zip(&allowed)
        .filter(|(_, allowed)| allowed.is_ok())
        .map(|(topic, _)| topic.partition_count(controller))
        .sum();
    let image = controller.metadata.image();
    let mut results = Vec::with_capacity(requested.len());
    for (topic, allowed) in requested.iter().zip(allowed) {
        let outcome = match counts.remove(topic.name.as_str()) {
            None => continue, // A duplicate: answered once.
            Some(2..) => Err(ApiError::new(
                ErrorCode::InvalidRequest,
                "Duplicate topic name.",
            )),
            Some(_) if allowed.is_err() => Err(ApiError::new(
                ErrorCode::TopicAuthorizationFailed,
                "Authorization failed.",
            )),
            Some(_) if partitions > MAX_NEW_PARTITIONS => {
                let message = "Excessively large number of partitions per request.";
                Err(ApiError::new(ErrorCode::PolicyViolation, message))
            }
            Some(_) => create(controller, &image, topic, request.validate_only, deadline).await,
        };
        results.push(match outcome {
            Ok(created) => created_result(controller, access, &created, version),
            Err(error) => error_result(&topic.name, &error, version),
        });
    }
    message!(CreateTopicsResponse { topics: results })
}

async fn create(
    controller: ControllerClient<'_>,
    image: &Image,
    requested: &RequestedTopic,
    validate_only: bool,
    deadline: RequestDeadline,
) -> Result<NewTopic, ApiError> {
    let topic = requested.plan(controller, image)?;
    if !validate_only {
        let command = requested.command(controller, image, topic.clone());
        controller.propose(command, deadline).await?;
    }
    Ok(topic)
}

fn requested_topic(topic: &CreatableTopic) -> RequestedTopic {
    let text = |value: &chronik_protocol::StrBytes| value.as_str().to_owned();
    RequestedTopic {
        name: text(&topic.name),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: topic
            .assignments
            .iter()
            .map(|it| (it.partition_index, it.broker_ids.clone()))
            .collect(),
        configs: topic
            .configs
            .iter()
            .map(|it| (text(&it.name), it.value.as_ref().map(text)))
            .collect(),
    }
}

fn created_result(
    controller: ControllerClient<'_>,
    access: Access<'_>,
    topic: &NewTopic,
    version: i16,
) -> CreatableTopicResult {
    let mut result = message!(CreatableTopicResult {
        name: topic.name.as_str().into(),
        error_message: None
    });
    if version >= 5 && !access.allows(AclOperation::DescribeConfigs, Resource::Topic(&topic.name)) {
        result.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
        result.configs = Some(Vec::new());
    } else if version >= 5 {
        let own: HashMap<&str, &str> = topic
            .configs
            .iter()
            .map(|(name, value)| (&**name, &**value))
            .collect();
        let layers = controller.settings.layers(&controller.metadata.image());
        let layers = layers.with_replicas(topic.assignment.first().map_or(0, Vec::len));
        let entries = new_topic_entries(&layers, |name| own.get(name).copied());
        result.num_partitions = topic.assignment.len() as i32;
        result.replication_factor = topic
            .assignment
            .first()
            .map_or(-1, |replicas| replicas.len() as i16);
        let config = |entry: chronik_config::describe::ConfigEntry| {
            message!(CreatableTopicConfigs {
                name: entry.definition.name.into(),
                value: entry.value.map(Into::into),
                read_only: entry.read_only,
                config_source: entry.source.wire(),
                is_sensitive: entry.definition.sensitive(),
            })
        };
        result.configs = Some(entries.into_iter().map(config).collect());
    }
    if version >= 7 {
        result.topic_id = Uuid::from_bytes(topic.id.to_bytes());
    }
    result
}

fn error_result(name: &str, error: &ApiError, version: i16) -> CreatableTopicResult {
    let mut result = message!(CreatableTopicResult {
        name: name.into(),
        error_code: error.code.code(),
        error_message: error.message_field(),
    });
    if version >= 5 {
        result.configs = Some(Vec::new());
    }
    result
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use chronik_protocol::EncodeResponse;
    use kafka_wire::create_topics_request::{CreatableReplicaAssignment, CreatableTopicConfig};

    use super::*;
    use crate::test_controller::TestController;

    fn topic(name: &str, partitions: i32, replicas: i16) -> CreatableTopic {
        message!(CreatableTopic {
            name: name.into(),
            num_partitions: partitions,
            replication_factor: replicas
        })
    }

    fn with_config(name: &str, value: Option<&str>) -> CreatableTopic {
        let config = message!(CreatableTopicConfig {
            name: name.into(),
            value: value.map(Into::into)
        });
        let mut topic = topic("c", 1, 1);
        topic.configs.push(config);
        topic
    }

    fn assigned(partitions: &[(i32, &[i32])]) -> CreatableTopic {
        let mut topic = topic("m", -1, -1);
        let assignment = |(partition, replicas): &(i32, &[i32])| {
            message!(CreatableReplicaAssignment {
                partition_index: *partition,
                broker_ids: replicas.to_vec()
            })
        };
        topic.assignments = partitions.iter().map(assignment).collect();
        topic
    }

    async fn send(
        controller: &TestController,
        topics: Vec<CreatableTopic>,
        validate_only: bool,
    ) -> CreateTopicsResponse {
        let request = message!(CreateTopicsRequest {
            topics,
            timeout_ms: 5000,
            validate_only
        });
        respond(
            controller.client(),
            Access::UNRESTRICTED,
            &request,
            7,
            RequestDeadline::after(Duration::from_secs(5)),
        )
        .await
    }

    /// All cases that Kafka rejects, with their error codes.
    #[tokio::test]
    async fn error_paths() {
        let controller = TestController::new(&[]);
        controller.create("exists", 1).await;
        controller.create("a.b", 1).await;
        let mut both = assigned(&[(0, &[0])]);
        both.num_partitions = 1;
        for (topic, expected) in [
            (topic("exists", 0, 0), ErrorCode::TopicAlreadyExists),
            (topic("a_b", 1, 1), ErrorCode::InvalidTopicException),
            (topic("", 1, 1), ErrorCode::InvalidTopicException),
            (topic("a/b", 0, 0), ErrorCode::InvalidTopicException),
            (topic("__meta", 1, 1), ErrorCode::InvalidTopicException),
            (topic("__commit", 1, 1), ErrorCode::InvalidTopicException),
            (topic("__cluster_metadata", 1, 1), ErrorCode::InvalidRequest),
            (topic("__consumer_offsets", 1, 1), ErrorCode::InvalidRequest),
            (
                topic("__transaction_state", 1, 1),
                ErrorCode::InvalidRequest,
            ),
            (
                topic("__share_group_state", -1, -1),
                ErrorCode::InvalidRequest,
            ),
            (topic("n", 0, 1), ErrorCode::InvalidPartitions),
            (topic("n", -2, 1), ErrorCode::InvalidPartitions),
            (topic("n", 1, 0), ErrorCode::InvalidReplicationFactor),
            (topic("n", 1, 99), ErrorCode::InvalidReplicationFactor),
            (topic("n", 10_001, 1), ErrorCode::PolicyViolation),
            (with_config("no.such", Some("1")), ErrorCode::InvalidConfig),
            (
                with_config("retention.ms", Some("soon")),
                ErrorCode::InvalidConfig,
            ),
            (
                with_config("segment.bytes", Some("1")),
                ErrorCode::InvalidConfig,
            ),
            (with_config("retention.ms", None), ErrorCode::InvalidConfig),
            (
                assigned(&[(0, &[12345])]),
                ErrorCode::InvalidReplicaAssignment,
            ),
            (assigned(&[(1, &[0])]), ErrorCode::InvalidReplicaAssignment),
            (
                assigned(&[(0, &[0, 0])]),
                ErrorCode::InvalidReplicaAssignment,
            ),
            (assigned(&[(0, &[])]), ErrorCode::InvalidReplicaAssignment),
            (
                assigned(&[(0, &[0]), (0, &[0])]),
                ErrorCode::InvalidReplicaAssignment,
            ),
            (both, ErrorCode::InvalidRequest),
        ] {
            let response = send(&controller, vec![topic.clone()], false).await;
            let result = &response.topics[0];
            assert_eq!(
                result.error_code,
                expected.code(),
                "{topic:?}: {:?}",
                result.error_message
            );
            assert_eq!((result.num_partitions, result.replication_factor), (-1, -1));
            assert_eq!(result.configs.as_deref(), Some(&[][..]));
        }
        assert_eq!(controller.image().topic_count(), 2);
    }

    #[tokio::test]
    async fn defaults_are_the_brokers() {
        let controller =
            TestController::new(&[("num.partitions", "3"), ("log.retention.hours", "2")]);
        let response = send(&controller, vec![topic("t", -1, -1)], false).await;
        let result = &response.topics[0];
        assert_eq!(
            (
                result.error_code,
                result.num_partitions,
                result.replication_factor
            ),
            (0, 3, 1)
        );
        let configs = result.configs.as_ref().expect("set from version 5 on");
        assert_eq!(configs.len(), 37);
        let retention = configs
            .iter()
            .find(|it| it.name.as_str() == "retention.ms")
            .expect("it is listed");
        assert_eq!(
            (retention.value.as_deref(), retention.config_source),
            (Some("7200000"), 4)
        );
    }

    #[tokio::test]
    async fn one_bad_topic_does_not_spoil_the_others_and_duplicates_are_answered_once() {
        let controller = TestController::new(&[]);
        let topics = vec![
            topic("good", 1, 1),
            topic("bad name", 1, 1),
            topic("twice", 1, 1),
            topic("twice", 2, 1),
        ];
        let codes: Vec<_> = send(&controller, topics, false)
            .await
            .topics
            .into_iter()
            .map(|it| it.error_code)
            .collect();
        assert_eq!(
            codes,
            [
                0,
                ErrorCode::InvalidTopicException.code(),
                ErrorCode::InvalidRequest.code()
            ]
        );
        assert!(
            controller.image().topic("good").is_some()
                && controller.image().topic("twice").is_none()
        );
    }

    #[tokio::test]
    async fn validate_only_creates_nothing() {
        let controller = TestController::new(&[]);
        let response = send(&controller, vec![topic("t", 2, 1)], true).await;
        assert_eq!(
            (
                response.topics[0].error_code,
                response.topics[0].num_partitions
            ),
            (0, 2)
        );
        assert_eq!(controller.image().topic_count(), 0);
    }

    #[tokio::test]
    async fn a_request_without_time_is_carried_out() {
        let controller = TestController::new(&[]);
        let request = message!(CreateTopicsRequest {
            topics: vec![topic("t", 1, 1)],
            timeout_ms: 0
        });
        let response = respond(
            controller.client(),
            Access::UNRESTRICTED,
            &request,
            7,
            RequestDeadline::from_timeout_ms(0),
        )
        .await;
        assert_eq!(response.topics[0].error_code, 0);
        assert_eq!(controller.image().topic_count(), 1);
    }

    #[tokio::test]
    async fn every_version_can_be_encoded() {
        let controller = TestController::new(&[]);
        for version in 2..=7 {
            let topics = vec![topic(&format!("t{version}"), 1, 1), topic("", 1, 1)];
            let request = message!(CreateTopicsRequest {
                topics,
                timeout_ms: 5000
            });
            let response = respond(
                controller.client(),
                Access::UNRESTRICTED,
                &request,
                version,
                RequestDeadline::after(Duration::from_secs(5)),
            )
            .await;
            response
                .encode(version)
                .unwrap_or_else(|error| panic!("v{version}: {error}"));
        }
    }
}
