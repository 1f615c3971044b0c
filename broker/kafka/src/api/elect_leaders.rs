//! ElectLeaders (KIP-183, KIP-460): elects the preferred leaders or, on request, out-of-sync ones.

use chronik_base::ids::{PartitionIndex, TopicPartition};
use chronik_core::metadata::{Command, ElectionKind, Image};
use chronik_protocol::message;
use chronik_protocol::{ErrorCode, StrBytes};
use kafka_wire::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_wire::{ElectLeadersRequest, ElectLeadersResponse};

use crate::RequestContext;
use crate::common::controller_client::{ControllerClient, RequestDeadline};
use crate::common::errors::{ApiError, error_fields};

/// Responds once this node has applied the result.
pub async fn handle(
    context: &RequestContext,
    request: ElectLeadersRequest,
) -> ElectLeadersResponse {
    respond(
        ControllerClient::new(&context.broker),
        &request,
        context.version,
    )
    .await
}

pub(super) fn error_response(
    request: &ElectLeadersRequest,
    error: &ApiError,
    version: i16,
) -> ElectLeadersResponse {
    let topics = request.topic_partitions.iter().flatten().map(|topic| {
        let partitions = topic.partitions.iter().map(|&partition_id| {
            message!(PartitionResult {
                partition_id,
                error_code: error.code.code(),
                error_message: error.message_field()
            })
        });
        message!(ReplicaElectionResult {
            topic: topic.topic.clone(),
            partition_result: partitions.collect()
        })
    });
    let mut response = message!(ElectLeadersResponse {
        replica_election_results: topics.collect()
    });
    if version >= 1 {
        response.error_code = error.code.code();
    }
    response
}

/// A partition to elect a leader for.
struct ElectionTarget {
    index: i32,
    /// The partition, or an error if it does not exist.
    partition: Result<TopicPartition, ApiError>,
}

async fn respond(
    controller: ControllerClient<'_>,
    request: &ElectLeadersRequest,
    version: i16,
) -> ElectLeadersResponse {
    if request.topic_partitions.as_ref().is_some_and(Vec::is_empty) {
        return ElectLeadersResponse::default();
    }
    let image = controller.metadata.image();
    let all = request.topic_partitions.is_none();
    let topics = if all {
        all_partitions(&image)
    } else {
        requested_partitions(&image, request)
    };
    let elected = elect(
        controller,
        request,
        topics.iter().flat_map(|(_, targets)| targets),
    )
    .await;
    let (outcomes, failure) = match elected {
        Ok(outcomes) => (outcomes, Ok(())),
        Err(error) => (vec![], Err(error)),
    };
    let mut outcomes = outcomes.into_iter();
    let mut results = Vec::new();
    for (topic, targets) in topics {
        let mut partition_result = Vec::new();
        for one in targets {
            let outcome = outcomes.next().unwrap_or_else(|| failure.clone());
            // A request for all partitions omits those that already have the right leader.
            let is_omitted =
                all && matches!(&outcome, Err(error) if error.code == ErrorCode::ElectionNotNeeded);
            if !is_omitted {
                let (error_code, error_message) = error_fields(&outcome);
                partition_result.push(message!(PartitionResult {
                    partition_id: one.index,
                    error_code,
                    error_message
                }));
            }
        }
        results.push(message!(ReplicaElectionResult {
            topic,
            partition_result
        }));
    }
    let mut response = message!(ElectLeadersResponse {
        replica_election_results: results
    });
    if version >= 1 {
        response.error_code = error_fields(&failure).0;
    }
    response
}

/// Returns all partitions, grouped by topic.
fn all_partitions(image: &Image) -> Vec<(StrBytes, Vec<ElectionTarget>)> {
    let topics = image.topics().map(|topic| {
        let partitions = (0..topic.partitions.len() as i32).map(|index| ElectionTarget {
            index,
            partition: Ok(TopicPartition {
                topic: topic.id,
                partition: PartitionIndex::new(index),
            }),
        });
        (StrBytes::from(&*topic.name), partitions.collect())
    });
    topics.collect()
}

fn requested_partitions(
    image: &Image,
    request: &ElectLeadersRequest,
) -> Vec<(StrBytes, Vec<ElectionTarget>)> {
    let topics = request.topic_partitions.iter().flatten().map(|topic| {
        let partitions = topic.partitions.iter().map(|&index| ElectionTarget {
            index,
            partition: find(image, &topic.topic, index),
        });
        (topic.topic.clone(), partitions.collect())
    });
    topics.collect()
}

fn find(image: &Image, topic: &str, index: i32) -> Result<TopicPartition, ApiError> {
    let unknown = |message: String| ApiError::new(ErrorCode::UnknownTopicOrPartition, message);
    let found = image
        .topic(topic)
        .ok_or_else(|| unknown(format!("No such topic as {topic}")))?;
    let known = usize::try_from(index).is_ok_and(|index| index < found.partitions.len());
    if !known {
        return Err(unknown(format!("No such partition as {topic}-{index}")));
    }
    Ok(TopicPartition {
        topic: found.id,
        partition: PartitionIndex::new(index),
    })
}

/// Proposes the election. Returns an error if the whole request fails.
async fn elect(
    controller: ControllerClient<'_>,
    request: &ElectLeadersRequest,
    targets: impl Iterator<Item = &ElectionTarget> + Clone,
) -> Result<Vec<Result<(), ApiError>>, ApiError> {
    let kind = kind(request.election_type)?;
    let deadline = RequestDeadline::from_timeout_ms(request.timeout_ms);
    let partitions = targets
        .clone()
        .filter_map(|one| one.partition.as_ref().ok().copied())
        .collect();
    let mut outcomes = controller
        .propose_each(Command::ElectLeaders { kind, partitions }, deadline)
        .await?
        .into_iter();
    let outcome = |one: &ElectionTarget| {
        one.partition.clone()?;
        outcomes
            .next()
            .expect("there is an outcome for each partition, because `propose_each` checks it")
    };
    Ok(targets.map(outcome).collect())
}

fn kind(election_type: i8) -> Result<ElectionKind, ApiError> {
    match election_type {
        0 => Ok(ElectionKind::Preferred),
        1 => Ok(ElectionKind::Unclean),
        other => Err(ApiError::new(
            ErrorCode::InvalidRequest,
            format!("Unknown election type {other}"),
        )),
    }
}

#[cfg(test)]
mod tests {
    use chronik_protocol::EncodeResponse;
    use kafka_wire::elect_leaders_request::TopicPartitions;

    use super::*;
    use crate::test_controller::TestController;

    async fn send(
        controller: &TestController,
        topics: Option<&[(&str, &[i32])]>,
        election_type: i8,
    ) -> ElectLeadersResponse {
        let named = |(topic, partitions): &(&str, &[i32])| {
            message!(TopicPartitions {
                topic: (*topic).into(),
                partitions: partitions.to_vec()
            })
        };
        let topic_partitions = topics.map(|topics| topics.iter().map(named).collect());
        let request = message!(ElectLeadersRequest {
            election_type,
            topic_partitions,
            timeout_ms: 5000
        });
        for version in 0..=2 {
            let response = respond(controller.client(), &request, version).await;
            response
                .encode(version)
                .unwrap_or_else(|error| panic!("v{version}: {error}"));
        }
        respond(controller.client(), &request, 2).await
    }

    fn codes(response: &ElectLeadersResponse) -> Vec<i16> {
        response
            .replica_election_results
            .iter()
            .flat_map(|topic| &topic.partition_result)
            .map(|it| it.error_code)
            .collect()
    }

    /// All cases that Kafka rejects, with their error codes.
    #[tokio::test]
    async fn error_paths() {
        let controller = TestController::new(&[]);
        controller.create("t", 1).await;
        for (kind, topic, index, expected) in [
            (0, "t", 0, ErrorCode::ElectionNotNeeded),
            (1, "t", 0, ErrorCode::ElectionNotNeeded),
            (0, "none", 0, ErrorCode::UnknownTopicOrPartition),
            (1, "none", 0, ErrorCode::UnknownTopicOrPartition),
            (0, "t", 1, ErrorCode::UnknownTopicOrPartition),
            (0, "t", -1, ErrorCode::UnknownTopicOrPartition),
            (7, "t", 0, ErrorCode::InvalidRequest),
        ] {
            let response = send(&controller, Some(&[(topic, &[index])]), kind).await;
            assert_eq!(
                codes(&response),
                [expected.code()],
                "{kind} {topic}-{index}"
            );
            let whole = if kind == 7 { expected.code() } else { 0 };
            assert_eq!(response.error_code, whole);
        }
    }

    /// The message quotes the name, and must not be longer than a string on the wire either.
    #[tokio::test]
    async fn a_topic_with_the_longest_name_on_the_wire_is_unknown() {
        let name = "x".repeat(i16::MAX as usize);
        let response = send(&TestController::new(&[]), Some(&[(&name, &[0, 1])]), 0).await;
        assert_eq!(
            codes(&response),
            [ErrorCode::UnknownTopicOrPartition.code(); 2]
        );
    }

    #[tokio::test]
    async fn all_partitions_leave_out_those_with_the_leader_they_should_have() {
        let controller = TestController::new(&[]);
        controller.create("t", 2).await;
        let all = send(&controller, None, 0).await;
        assert_eq!(
            codes(&all),
            [0; 0],
            "every topic is named, without partitions"
        );
        assert_eq!(all.replica_election_results.len(), 1);
        assert_eq!(
            send(&controller, Some(&[]), 0)
                .await
                .replica_election_results,
            []
        );
    }

    #[tokio::test]
    async fn the_preferred_leader_is_elected() {
        let controller = TestController::with_nodes(2).await;
        controller.create_with("t", 1, 2).await;
        controller.restart(controller.replicas("t", 0)[0]).await;
        let displaced = controller.registration("t", 0);
        assert_ne!(displaced.leader, displaced.replicas.first().copied());
        // The replica is not in sync yet.
        assert_eq!(
            codes(&send(&controller, None, 0).await),
            [ErrorCode::PreferredLeaderNotAvailable.code()]
        );
        controller.catch_up("t", 0).await;
        assert_eq!(codes(&send(&controller, None, 0).await), [0; 0]);
        let elected = controller.registration("t", 0);
        assert_eq!(elected.leader, elected.replicas.first().copied());
    }
}
