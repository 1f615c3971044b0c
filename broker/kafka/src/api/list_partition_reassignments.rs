//! ListPartitionReassignments (KIP-455): lists the partitions that are being reassigned.

use chronik_base::ids::NodeId;
use chronik_core::metadata::{Image, PartitionRegistration, Topic};
use chronik_protocol::message;
use kafka_wire::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_wire::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse};

use crate::RequestContext;
use crate::common::errors::ApiError;

pub async fn handle(
    context: &RequestContext,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    respond(&context.broker.metadata.image(), &request)
}

pub(super) fn error_response(
    _: &ListPartitionReassignmentsRequest,
    error: &ApiError,
    _: i16,
) -> ListPartitionReassignmentsResponse {
    message!(ListPartitionReassignmentsResponse {
        error_code: error.code.code(),
        error_message: error.message_field()
    })
}

fn respond(
    image: &Image,
    request: &ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let topics: Vec<_> = match &request.topics {
        None => image
            .topics()
            .filter_map(|topic| ongoing(topic, 0..topic.partitions.len() as i32))
            .collect(),
        // Unknown topics are omitted. They are not an error.
        Some(requested) => requested
            .iter()
            .filter_map(|requested| {
                ongoing(
                    image.topic(&requested.name)?,
                    requested.partition_indexes.iter().copied(),
                )
            })
            .collect(),
    };
    message!(ListPartitionReassignmentsResponse {
        error_message: None,
        topics
    })
}

/// Returns the partitions of a topic that are being reassigned, or `None` if there are none.
fn ongoing(
    topic: &Topic,
    partitions: impl Iterator<Item = i32>,
) -> Option<OngoingTopicReassignment> {
    let partitions: Vec<_> = partitions
        .filter_map(|index| {
            let registration = topic.partitions.get(usize::try_from(index).ok()?)?;
            registration
                .reassignment
                .is_some()
                .then(|| moving(index, registration))
        })
        .collect();
    (!partitions.is_empty()).then(|| {
        message!(OngoingTopicReassignment {
            name: topic.name.as_ref().into(),
            partitions
        })
    })
}

fn moving(
    partition_index: i32,
    registration: &PartitionRegistration,
) -> OngoingPartitionReassignment {
    message!(OngoingPartitionReassignment {
        partition_index,
        replicas: registration
            .replicas
            .iter()
            .copied()
            .map(NodeId::get)
            .collect::<Vec<_>>(),
        adding_replicas: registration.adding().map(NodeId::get).collect::<Vec<_>>(),
        removing_replicas: registration.removing().map(NodeId::get).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use chronik_protocol::EncodeResponse;
    use kafka_wire::list_partition_reassignments_request::ListPartitionReassignmentsTopics;

    use super::*;
    use crate::test_controller::TestController;

    fn send(image: &Image, topics: Option<&[(&str, &[i32])]>) -> Vec<(String, Vec<i32>)> {
        let requested = |(name, partitions): &(&str, &[i32])| {
            message!(ListPartitionReassignmentsTopics {
                name: (*name).into(),
                partition_indexes: partitions.to_vec()
            })
        };
        let topics = topics.map(|topics| topics.iter().map(requested).collect());
        let response = respond(
            image,
            &message!(ListPartitionReassignmentsRequest { topics }),
        );
        response.clone().encode(0).expect("version 0 carries it");
        let listed = |topic: &OngoingTopicReassignment| {
            (
                topic.name.as_str().to_owned(),
                topic
                    .partitions
                    .iter()
                    .map(|it| it.partition_index)
                    .collect(),
            )
        };
        response.topics.iter().map(listed).collect()
    }

    #[tokio::test]
    async fn all_or_those_that_are_named_and_no_others() {
        let controller = TestController::with_nodes(3).await;
        controller.create_with("t", 3, 1).await;
        controller.create_with("still", 1, 1).await;
        assert_eq!(send(&controller.image(), None), []);
        let elsewhere =
            [0, 1, 2].map(|partition| [(controller.replicas("t", partition)[0] + 1) % 3]);
        controller.reassign("t", 0, &elsewhere[0]).await;
        controller.reassign("t", 2, &elsewhere[2]).await;
        let image = controller.image();
        let t = |partitions: &[i32]| ("t".to_owned(), partitions.to_vec());
        assert_eq!(send(&image, None), [t(&[0, 2])]);
        assert_eq!(send(&image, Some(&[])), []);
        assert_eq!(
            send(
                &image,
                Some(&[("t", &[2, 1, 9, -1]), ("none", &[0]), ("still", &[0])])
            ),
            [t(&[2])]
        );
        let all = respond(
            &image,
            &message!(ListPartitionReassignmentsRequest { topics: None }),
        );
        let moving = &all.topics[0].partitions[0];
        assert_eq!(moving.adding_replicas, elsewhere[0]);
        assert_eq!(moving.removing_replicas.len(), 1);
        assert_eq!(moving.replicas.len(), 2, "both, while it runs");
    }
}
