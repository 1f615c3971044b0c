//! AlterPartitionReassignments (KIP-455, KIP-860): moves partitions to other replicas, or cancels
//! such moves.

use chronik_base::ids::{PartitionIndex, TopicPartition};
use chronik_config::Settings;
use chronik_core::metadata::{Command, Image, Move};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::alter_partition_reassignments_request::ReassignablePartition;
use kafka_wire::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_wire::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};

use crate::RequestContext;
use crate::common::controller_client::{ControllerClient, RequestDeadline};
use crate::common::errors::{ApiError, error_fields};
use crate::common::topics::check_replicas;

/// Starts and cancels reassignments. The controller completes them later.
pub async fn handle(
    context: &RequestContext,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    respond(ControllerClient::new(&context.broker), &request).await
}

pub(super) fn error_response(
    request: &AlterPartitionReassignmentsRequest,
    error: &ApiError,
    _: i16,
) -> AlterPartitionReassignmentsResponse {
    response(request, Err(error.clone()))
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Change {
    Begin(Move),
    Cancel(TopicPartition),
}

async fn respond(
    controller: ControllerClient<'_>,
    request: &AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    if request.topics.is_empty() {
        return message!(AlterPartitionReassignmentsResponse {
            error_message: None
        });
    }
    let image = controller.metadata.image();
    let partitions = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
    let changes: Vec<Result<Change, ApiError>> = partitions
        .map(|(topic, partition)| {
            plan(
                controller.settings,
                &image,
                &topic.name,
                partition,
                request.allow_replication_factor_change,
            )
        })
        .collect();
    response(
        request,
        apply(controller, changes, request.timeout_ms).await,
    )
}

/// `applied` has the outcome of each partition, or the error of the whole request.
fn response(
    request: &AlterPartitionReassignmentsRequest,
    applied: Result<Vec<Result<(), ApiError>>, ApiError>,
) -> AlterPartitionReassignmentsResponse {
    let (outcomes, failure) = match applied {
        Ok(outcomes) => (outcomes, Ok(())),
        Err(error) => (vec![], Err(error)),
    };
    let mut outcomes = outcomes.into_iter();
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            let outcome = outcomes.next().unwrap_or_else(|| failure.clone());
            let (error_code, error_message) = error_fields(&outcome);
            let partition_index = partition.partition_index;
            message!(ReassignablePartitionResponse {
                partition_index,
                error_code,
                error_message
            })
        });
        message!(ReassignableTopicResponse {
            name: topic.name.clone(),
            partitions: partitions.collect::<Vec<_>>()
        })
    });
    let responses = topics.collect();
    let (error_code, error_message) = error_fields(&failure);
    let mut response = message!(AlterPartitionReassignmentsResponse {
        error_code,
        error_message,
        responses
    });
    if failure.is_ok() {
        response.allow_replication_factor_change = request.allow_replication_factor_change;
    }
    response
}

/// Checks one partition, in the same order as Kafka.
fn plan(
    settings: &Settings,
    image: &Image,
    topic: &str,
    requested: &ReassignablePartition,
    may_change_replication_factor: bool,
) -> Result<Change, ApiError> {
    let unknown = |message: String| ApiError::new(ErrorCode::UnknownTopicOrPartition, message);
    let index = requested.partition_index;
    let found = image
        .topic(topic)
        .ok_or_else(|| unknown(format!("Unable to find a topic named {topic}.")))?;
    let registration = usize::try_from(index)
        .ok()
        .and_then(|index| found.partitions.get(index));
    let registration = registration
        .ok_or_else(|| unknown(format!("Unable to find partition {topic}:{index}.")))?;
    let partition = TopicPartition {
        topic: found.id,
        partition: PartitionIndex::new(index),
    };
    let Some(replicas) = &requested.replicas else {
        return match registration.reassignment {
            Some(_) => Ok(Change::Cancel(partition)),
            // Kafka sends no message with this code.
            None => Err(ApiError::without_message(
                ErrorCode::NoReassignmentInProgress,
            )),
        };
    };
    let target = check_replicas(image, replicas)?;
    let current = registration.target().len();
    if !may_change_replication_factor && target.len() != current {
        let message = format!(
            "The replication factor is changed from {current} to {}",
            target.len()
        );
        return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
    }
    let rules = settings.topic_rules(image, topic);
    rules.check_replicas(current, target.len())?;
    // As in Kafka, a later reassignment replaces an earlier one, so the partition epoch is not
    // checked.
    Ok(Change::Begin(Move {
        partition,
        target,
        partition_epoch: None,
    }))
}

/// Applies the changes. Returns an error if the whole request fails.
async fn apply(
    controller: ControllerClient<'_>,
    changes: Vec<Result<Change, ApiError>>,
    timeout_ms: i32,
) -> Result<Vec<Result<(), ApiError>>, ApiError> {
    let deadline = RequestDeadline::from_timeout_ms(timeout_ms);
    let (mut moves, mut cancelled) = (vec![], vec![]);
    for change in changes.iter().flatten() {
        match change {
            Change::Begin(one) => moves.push(one.clone()),
            Change::Cancel(partition) => cancelled.push(*partition),
        }
    }
    let mut begin_outcomes = controller
        .propose_each(Command::BeginReassignment(moves), deadline)
        .await?
        .into_iter();
    let mut cancel_outcomes = controller
        .propose_each(Command::CancelReassignment(cancelled), deadline)
        .await?
        .into_iter();
    let outcome = |change: Result<Change, ApiError>| {
        let answered = match change? {
            Change::Begin(_) => begin_outcomes.next(),
            Change::Cancel(_) => cancel_outcomes.next(),
        };
        answered.expect(
            "there is an outcome for each partition of a command, because `propose_each` checks it",
        )
    };
    Ok(changes.into_iter().map(outcome).collect())
}

#[cfg(test)]
mod tests {
    use chronik_protocol::EncodeResponse;
    use kafka_wire::alter_partition_reassignments_request::ReassignableTopic;

    use super::*;
    use crate::test_controller::TestController;

    fn to(name: &str, partition_index: i32, replicas: Option<&[i32]>) -> ReassignableTopic {
        let replicas = replicas.map(<[i32]>::to_vec);
        let partition = message!(ReassignablePartition {
            partition_index,
            replicas
        });
        message!(ReassignableTopic {
            name: name.into(),
            partitions: vec![partition]
        })
    }

    async fn send(
        controller: &TestController,
        topics: Vec<ReassignableTopic>,
        allow: bool,
    ) -> AlterPartitionReassignmentsResponse {
        let mut request = message!(AlterPartitionReassignmentsRequest {
            timeout_ms: 5000,
            topics
        });
        request.allow_replication_factor_change = allow;
        let response = respond(controller.client(), &request).await;
        if allow {
            response.clone().encode(0).expect("version 0 carries it");
        }
        response.clone().encode(1).expect("version 1 carries it");
        response
    }

    fn codes(response: &AlterPartitionReassignmentsResponse) -> Vec<i16> {
        response
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|it| it.error_code)
            .collect()
    }

    /// All cases that Kafka rejects, with their error codes.
    #[tokio::test]
    async fn error_paths() {
        let controller = TestController::with_nodes(3).await;
        controller.create_with("t", 1, 2).await;
        for (topic, allow, expected) in [
            (
                to("none", 0, Some(&[0])),
                true,
                ErrorCode::UnknownTopicOrPartition,
            ),
            (
                to("t", 1, Some(&[0, 1])),
                true,
                ErrorCode::UnknownTopicOrPartition,
            ),
            (to("t", -1, None), true, ErrorCode::UnknownTopicOrPartition),
            (to("t", 0, None), true, ErrorCode::NoReassignmentInProgress),
            (
                to("t", 0, Some(&[])),
                true,
                ErrorCode::InvalidReplicaAssignment,
            ),
            (
                to("t", 0, Some(&[0, 12345])),
                true,
                ErrorCode::InvalidReplicaAssignment,
            ),
            (
                to("t", 0, Some(&[1, 1])),
                true,
                ErrorCode::InvalidReplicaAssignment,
            ),
            (
                to("t", 0, Some(&[-1, 1])),
                true,
                ErrorCode::InvalidReplicaAssignment,
            ),
            (
                to("t", 0, Some(&[0])),
                false,
                ErrorCode::InvalidReplicationFactor,
            ),
        ] {
            let response = send(&controller, vec![topic.clone()], allow).await;
            assert_eq!(codes(&response), [expected.code()], "{topic:?}");
            let text = &response.responses[0].partitions[0].error_message;
            assert_eq!(
                text.is_none(),
                expected == ErrorCode::NoReassignmentInProgress,
                "{topic:?}"
            );
            assert_eq!(response.error_code, 0);
            assert_eq!(response.allow_replication_factor_change, allow);
        }
    }

    #[tokio::test]
    async fn a_move_begins_is_replaced_and_is_cancelled_beside_others_that_fail() {
        let controller = TestController::with_nodes(3).await;
        controller.create_with("t", 1, 2).await;
        let replicas = controller.replicas("t", 0);
        let other: Vec<i32> = (0..3).filter(|node| !replicas.contains(node)).collect();
        let target = [other[0], replicas[0]];
        let response = send(
            &controller,
            vec![to("none", 0, None), to("t", 0, Some(&target))],
            true,
        )
        .await;
        assert_eq!(
            codes(&response),
            [ErrorCode::UnknownTopicOrPartition.code(), 0]
        );
        let registration = controller.registration("t", 0);
        assert_eq!(
            registration
                .adding()
                .map(chronik_base::ids::NodeId::get)
                .collect::<Vec<_>>(),
            other
        );
        // During a reassignment, the replication factor is that of its target.
        let response = send(&controller, vec![to("t", 0, Some(&[0, 1, 2]))], false).await;
        assert_eq!(
            codes(&response),
            [ErrorCode::InvalidReplicationFactor.code()]
        );
        assert_eq!(
            codes(&send(&controller, vec![to("t", 0, None)], true).await),
            [0]
        );
        assert_eq!(controller.registration("t", 0).reassignment, None);
        assert_eq!(controller.replicas("t", 0), replicas);
    }

    #[tokio::test]
    async fn a_request_without_time_is_carried_out() {
        let controller = TestController::with_nodes(2).await;
        controller.create_with("t", 1, 1).await;
        let topics = vec![to("t", 0, Some(&[0, 1])), to("none", 0, None)];
        let response = respond(
            controller.client(),
            &message!(AlterPartitionReassignmentsRequest {
                topics,
                timeout_ms: 0
            }),
        )
        .await;
        assert_eq!(response.error_code, 0);
        assert_eq!(
            codes(&response),
            [0, ErrorCode::UnknownTopicOrPartition.code()]
        );
        assert!(controller.registration("t", 0).reassignment.is_some());
        let nothing = respond(
            controller.client(),
            &AlterPartitionReassignmentsRequest::default(),
        )
        .await;
        assert_eq!((nothing.error_code, nothing.responses.len()), (0, 0));
    }
}
