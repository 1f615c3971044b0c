//! CreatePartitions (KIP-195): adds partitions to topics.

use std::collections::{HashMap, HashSet};

use chronik_base::ids::{NodeId, PartitionIndex};
use chronik_base::security::acl::AclOperation;
use chronik_config::Settings;
use chronik_core::metadata::placement::{Replication, place_in};
use chronik_core::metadata::{Command, FullDisks, Image, Topic};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::create_partitions_request::CreatePartitionsTopic;
use kafka_wire::create_partitions_response::CreatePartitionsTopicResult;
use kafka_wire::{CreatePartitionsRequest, CreatePartitionsResponse};

use crate::RequestContext;
use crate::authorization::Access;
use crate::common::controller_client::{ControllerClient, RequestDeadline, respond_once_applied};
use crate::common::errors::{ApiError, error_fields};
use crate::common::mirrors::check_not_mirrored;
use crate::common::topics::{MAX_NEW_PARTITIONS, check_assignment, check_partitions_may_change};

/// Responds once the replicas on this node have been created.
pub async fn handle(
    context: &RequestContext,
    request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let deadline = RequestDeadline::from_timeout_ms(request.timeout_ms);
    let changes = respond(
        ControllerClient::with_quota(context),
        context.access(),
        &request,
        deadline,
    );
    let deadline = (!request.validate_only).then_some(deadline);
    respond_once_applied(&context.broker, deadline, changes).await
}

async fn respond(
    controller: ControllerClient<'_>,
    access: Access<'_>,
    request: &CreatePartitionsRequest,
    deadline: RequestDeadline,
) -> CreatePartitionsResponse {
    let mut counts: HashMap<&str, usize> = HashMap::new();
    for topic in &request.topics {
        *counts.entry(topic.name.as_str()).or_default() += 1;
    }
    let image = controller.metadata.image();
    let additional = |topic: &CreatePartitionsTopic| {
        let existing = image.topic(&topic.name)?.partitions.len() as i64;
        Some((i64::from(topic.count) - existing).max(0))
    };
    let names = request.topics.iter().map(|topic| topic.name.as_str());
    let denied: HashSet<&str> = names
        .filter(|name| access.authorize_topic(AclOperation::Alter, name).is_err())
        .collect();
    let unique = request
        .topics
        .iter()
        .filter(|topic| counts[topic.name.as_str()] == 1 && !denied.contains(topic.name.as_str()));
    let is_excessive = unique.filter_map(additional).sum::<i64>() > MAX_NEW_PARTITIONS;
    let mut results = Vec::new();
    for topic in &request.topics {
        let outcome = match counts.remove(topic.name.as_str()) {
            None => continue, // A duplicate: answered once.
            Some(2..) => Err(ApiError::new(
                ErrorCode::InvalidRequest,
                "Duplicate topic name.",
            )),
            Some(_) if denied.contains(topic.name.as_str()) => Err(ApiError::without_message(
                ErrorCode::TopicAuthorizationFailed,
            )),
            Some(_) if is_excessive => {
                let message = "Excessively large number of additional partitions per request.";
                Err(ApiError::new(ErrorCode::PolicyViolation, message))
            }
            Some(_) => create(controller, &image, topic, request.validate_only, deadline).await,
        };
        let (error_code, error_message) = error_fields(&outcome);
        results.push(message!(CreatePartitionsTopicResult {
            name: topic.name.clone(),
            error_code,
            error_message
        }));
    }
    message!(CreatePartitionsResponse { results })
}

async fn create(
    controller: ControllerClient<'_>,
    image: &Image,
    requested: &CreatePartitionsTopic,
    validate_only: bool,
    deadline: RequestDeadline,
) -> Result<(), ApiError> {
    let command = plan(
        controller.settings,
        image,
        &controller.metadata.full_disks(),
        requested,
    )?;
    if let Command::CreatePartitions { assignment, .. } = &command {
        controller.check_room(image, assignment)?;
    }
    if validate_only {
        return Ok(());
    }
    controller.propose(command, deadline).await
}

/// Checks a topic, in the same order as Kafka, and assigns the replicas. The number of new
/// partitions has been checked before.
fn plan(
    settings: &Settings,
    image: &Image,
    full_disks: &FullDisks,
    requested: &CreatePartitionsTopic,
) -> Result<Command, ApiError> {
    let topic = image
        .topic(&requested.name)
        .ok_or(ApiError::without_message(
            ErrorCode::UnknownTopicOrPartition,
        ))?;
    check_partitions_may_change(settings, image, &topic.name)?;
    check_not_mirrored(image, topic.id, "Add the partitions")?;
    let existing = topic.partitions.len() as i32;
    let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidPartitions, message));
    if requested.count == existing {
        return invalid(format!("Topic already has {existing} partition(s)."));
    }
    if requested.count < existing {
        return invalid(format!(
            "The topic {} currently has {existing} partition(s); {} would not be an increase.",
            topic.name, requested.count
        ));
    }
    let rules = settings.topic_rules(image, &topic.name);
    rules.check_partitions(requested.count as usize)?;
    let additional = (requested.count - existing) as usize;
    Ok(Command::CreatePartitions {
        topic: topic.id,
        existing: PartitionIndex::new(existing),
        assignment: assignment(image, full_disks, topic, requested, additional)?,
    })
}

fn assignment(
    image: &Image,
    full_disks: &FullDisks,
    topic: &Topic,
    requested: &CreatePartitionsTopic,
    additional: usize,
) -> Result<Vec<Vec<NodeId>>, ApiError> {
    let replicas = topic
        .partitions
        .first()
        .map_or(1, |partition| partition.target().len());
    let Some(assignments) = &requested.assignments else {
        return place_in(
            image,
            full_disks,
            additional,
            Replication::of_topic(image, &topic.name, replicas),
            rand::random::<u32>() as usize,
        )
        .map_err(|error| ApiError::new(ErrorCode::InvalidReplicationFactor, error.to_string()));
    };
    if assignments.len() != additional {
        let message = format!(
            "Attempted to add {additional} additional partition(s), but only {} assignment(s) were specified.",
            assignments.len()
        );
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    }
    assignments
        .iter()
        .map(|one| check_assignment(image, &one.broker_ids, Some(replicas)))
        .collect()
}

#[cfg(test)]
mod tests {
    use chronik_protocol::EncodeResponse;
    use kafka_wire::create_partitions_request::CreatePartitionsAssignment;

    use super::*;
    use crate::test_controller::TestController;

    fn to(name: &str, count: i32) -> CreatePartitionsTopic {
        message!(CreatePartitionsTopic {
            name: name.into(),
            count,
            assignments: None
        })
    }

    fn at(name: &str, count: i32, replicas: &[&[i32]]) -> CreatePartitionsTopic {
        let assignment = |ids: &&[i32]| {
            message!(CreatePartitionsAssignment {
                broker_ids: ids.to_vec()
            })
        };
        let mut topic = to(name, count);
        topic.assignments = Some(replicas.iter().map(assignment).collect());
        topic
    }

    async fn send(
        controller: &TestController,
        topics: Vec<CreatePartitionsTopic>,
        validate_only: bool,
    ) -> CreatePartitionsResponse {
        let request = message!(CreatePartitionsRequest {
            topics,
            timeout_ms: 5000,
            validate_only
        });
        respond(
            controller.client(),
            Access::UNRESTRICTED,
            &request,
            RequestDeadline::from_timeout_ms(5000),
        )
        .await
    }

    #[tokio::test]
    async fn a_reassignment_adds_no_replicas_to_new_partitions() {
        let controller = TestController::with_nodes(3).await;
        controller.create_with("t", 1, 1).await;
        let elsewhere = (controller.replicas("t", 0)[0] + 1) % 3;
        controller.reassign("t", 0, &[elsewhere]).await;
        assert_eq!(controller.replicas("t", 0).len(), 2);
        send(&controller, vec![to("t", 2)], false).await;
        assert_eq!(controller.replicas("t", 1).len(), 1);
    }

    /// All cases that Kafka rejects, with their error codes.
    #[tokio::test]
    async fn error_paths() {
        let controller = TestController::new(&[]);
        controller.create("t", 2).await;
        for (topic, expected) in [
            (to("none", 4), ErrorCode::UnknownTopicOrPartition),
            (to("", 4), ErrorCode::UnknownTopicOrPartition),
            (to("t", 2), ErrorCode::InvalidPartitions),
            (to("t", 1), ErrorCode::InvalidPartitions),
            (to("t", -1), ErrorCode::InvalidPartitions),
            (to("t", 10_003), ErrorCode::PolicyViolation),
            (to("t", i32::MAX), ErrorCode::PolicyViolation),
            (
                at("t", 3, &[&[0], &[0]]),
                ErrorCode::InvalidReplicaAssignment,
            ),
            (at("t", 3, &[&[12345]]), ErrorCode::InvalidReplicaAssignment),
            (at("t", 3, &[&[]]), ErrorCode::InvalidReplicaAssignment),
            (at("t", 3, &[&[0, 0]]), ErrorCode::InvalidReplicaAssignment),
        ] {
            let response = send(&controller, vec![topic.clone()], false).await;
            assert_eq!(response.results[0].error_code, expected.code(), "{topic:?}");
        }
    }

    #[tokio::test]
    async fn the_number_of_new_partitions_is_limited_for_the_whole_request() {
        let controller = TestController::new(&[]);
        for name in ["a", "b"] {
            controller.create(name, 1).await;
        }
        for (count, expected) in [
            (5_002, ErrorCode::PolicyViolation),
            (5_001, ErrorCode::None),
        ] {
            let topics = vec![to("a", 5_001), to("b", count)];
            let results = send(&controller, topics, true).await.results;
            let codes: Vec<_> = results.iter().map(|it| it.error_code).collect();
            assert_eq!(codes, [expected.code(); 2], "{count}");
        }
    }

    #[tokio::test]
    async fn partitions_are_added_unless_only_validated() {
        let controller = TestController::new(&[]);
        controller.create("t", 2).await;
        assert_eq!(
            send(&controller, vec![to("t", 8)], true).await.results[0].error_code,
            0
        );
        assert_eq!(
            controller
                .image()
                .topic("t")
                .map(|topic| topic.partitions.len()),
            Some(2)
        );
        let response = send(&controller, vec![to("t", 5), to("x", 1), to("x", 2)], false).await;
        let codes: Vec<_> = response.results.iter().map(|it| it.error_code).collect();
        assert_eq!(codes, [0, ErrorCode::InvalidRequest.code()]);
        assert_eq!(
            controller
                .image()
                .topic("t")
                .map(|topic| topic.partitions.len()),
            Some(5)
        );
        for version in 0..=3 {
            response
                .clone()
                .encode(version)
                .unwrap_or_else(|error| panic!("v{version}: {error}"));
        }
    }
}
